"""Tests of the remote fence command: which node it fences, and how it reports a failure."""

from dataclasses import dataclass, field

import pytest

from actions.base import ActionError
from agent.decision.command import FenceRemotely
from agent.decision.lease import encode_record, lease_key
from agent.decision.transaction import Operation, Verb
from agent.group.commands.remote_fence import fence_remotely
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.node_harness import SPEC, NodeHarness, first_record

COMMAND = FenceRemotely(7, "pg2", 6)


@dataclass
class FakeRemoteFence:
    """Records the nodes that it fences, or raises `error` if that is set."""

    fenced: list[tuple[str, int]] = field(default_factory=list)
    error: ActionError | None = None

    async def fence(self, node: str, epoch: int) -> str:
        if self.error is not None:
            raise self.error
        self.fenced.append((node, epoch))
        return "killed"


async def test_named_node_is_fenced(harness: NodeHarness) -> None:
    remote_fence = FakeRemoteFence()
    harness.context.remote_fence = remote_fence
    assert await fence_remotely(harness.context, COMMAND) == "remotely fenced pg2, the leader of epoch 6: killed"
    assert remote_fence.fenced == [("pg2", 6)]


async def test_remote_fence_failure_is_raised(harness: NodeHarness) -> None:
    harness.context.remote_fence = FakeRemoteFence(error=ActionError("no answer"))
    with pytest.raises(ActionError, match="no answer"):
        await fence_remotely(harness.context, COMMAND)


async def test_command_fails_if_no_remote_fence_is_configured(harness: NodeHarness) -> None:
    with pytest.raises(ActionError, match="no remote fence is configured"):
        await fence_remotely(harness.context, COMMAND)


async def test_node_that_is_the_leader_again_is_not_fenced(harness: NodeHarness) -> None:
    remote_fence = FakeRemoteFence()
    harness.context.remote_fence = remote_fence
    record = first_record(epoch=8, holder="pg2")
    await harness.coordinator.transact((Operation(Verb.SET, lease_key(SPEC.name), value=encode_record(record)),), 5.0)
    await harness.read()
    with pytest.raises(CoordinationRefused, match="leader again in epoch 8"):
        await fence_remotely(harness.context, COMMAND)
    assert remote_fence.fenced == []
