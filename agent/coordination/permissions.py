"""Checks that this node's credentials can read and write a group's keys, for `quorate config check --node`."""

from __future__ import annotations

from agent.coordination.coordinator import Coordinator
from agent.decision.lease import group_prefix, member_key
from agent.decision.transaction import Operation, Verb

TIMEOUT_S = 5.0
NO_SUCH_INDEX = 1 << 62


async def check_permissions(coordinator: Coordinator, group: str, node: str) -> None:
    """Raise CoordinationRefused if the coordinator denies access, and CoordinationError if it does not respond. Nothing is changed.

    Consul and etcd check privileges before they compare the index, so a write that can never match tests the write permission.
    """
    await coordinator.read(group_prefix(group), TIMEOUT_S)
    await coordinator.transact((Operation(Verb.CAS, member_key(group, node), index=NO_SUCH_INDEX, value=b""),), TIMEOUT_S)
