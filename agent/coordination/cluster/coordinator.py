"""What the preconditions and commands may ask a coordinator that runs on several servers, beyond the contract."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from agent.coordination.coordinator import Coordinator
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError

DEFAULT_TIMEOUT_S = 5.0
"""The timeout of calls that have no timeout parameter."""
IDENTITY_KEY = "_identity"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""


@dataclass(frozen=True, slots=True)
class Voter:
    """A server that counts towards the coordinator's quorum."""

    identity: str
    name: str
    host: str
    is_healthy: bool


@runtime_checkable
class ClusterCoordinator(Coordinator, Protocol):
    """Consul or etcd."""

    async def servers(self) -> tuple[str, ...]:
        """Return the hosts of the servers."""

    async def voters(self) -> tuple[Voter, ...]:
        """Return the voting servers. A refusal does not change the address that the lease uses."""

    async def is_readable_anonymously(self) -> bool:
        """Return whether a client without a token or a password may read quorate's keys."""


async def stored_identity(coordinator: Coordinator, read: Callable[[], Awaitable[bytes | None]], new_identity: str) -> str:
    """Return the store's ID, which is `new_identity` if it has none yet. `read` returns the value of IDENTITY_KEY.

    The ID is stored with the data. A restored store therefore keeps it (the epochs show its age), and a recreated store gets a new one.
    """
    value = await read()
    if value is None:
        create = (Operation(Verb.CHECK_NOT_EXISTS, IDENTITY_KEY), Operation(Verb.SET, IDENTITY_KEY, value=new_identity.encode()))
        await coordinator.transact(create, DEFAULT_TIMEOUT_S)
        value = await read()
    if not value:
        raise CoordinationError(f"the coordinator's key {IDENTITY_KEY} disappeared right after it was written")
    return value.decode("utf-8", errors="replace")
