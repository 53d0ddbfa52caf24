"""The contract of a service that the agent controls: what every engine's adapter promises.

All methods are idempotent, end within their own deadline, and raise ActionError with one sentence. None of them looks at leases: the
Guard that they are handed does.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, runtime_checkable

from actions.base import Guard
from agent.decision.command import RejoinMode
from agent.decision.lease import LeaseRecord, Position, Promotion
from agent.decision.view import ServiceView
from agent.watchdog.deadline import Kind
from checks.base import Status


@dataclass(frozen=True, slots=True)
class Findings:
    """What running servers say to a configuration, one line each: what is wrong with the node's own, and what somebody should know."""

    faults: tuple[str, ...] = ()
    cautions: tuple[str, ...] = ()


@runtime_checkable
class Judged(Protocol):
    """What a service has, too, whose health is what checks of the catalogue say."""

    def hear(self, check: str, status: Status, sentence: str) -> bool:
        """Take the verdict of one check; whether it is about this service, which then had better be read anew."""
        ...


@runtime_checkable
class Acquainted(Protocol):
    """What a service has, too, that has to know the other members' streams apart from strangers'."""

    def meet(self, streams: Mapping[str, str], record: LeaseRecord | None) -> None:
        """Take under which name each other node's service receives; empty: under its node's, because its agent is of an older version.

        `record` tells a start which timelines are the group's, and who leads; None: not read yet.
        """
        ...


@runtime_checkable
class ServesReads(Protocol):
    """A service whose standbys accept clients."""

    async def disconnect_clients(self, older_than_s: float) -> int:
        """Close a standby's network connections from clients that are older than this. Returns how many."""
        ...


@runtime_checkable
class Flushes(Protocol):
    """What a service has, too, that writes much as it ends."""

    async def flush(self) -> None:
        """Have it write that while it still serves. Best effort, and bounded."""
        ...


class Service(Protocol):
    """One instance of a service on this node."""

    @property
    def data_dir(self) -> Path | None:
        """Where its processes are found, as `guarded_as` says: the folder that they stand in, or their cgroup; None: it is not killed."""
        ...

    @property
    def guarded_as(self) -> Kind:
        """What the watchdog has to fence."""
        ...

    @property
    def owner_uid(self) -> int:
        """The system user that its processes run as."""
        ...

    async def read(self, timeout_s: float) -> ServiceView:
        """Facts of the moment. Never raises for what the service does; `since` and `stopped_for_epoch` are left to the caller."""
        ...

    def main_pid(self) -> int | None:
        """The first process of the running service, to be told of its death at once; None when it does not run."""
        ...

    async def start(self, guard: Guard) -> None:
        """Start read-only, following nobody, sealed."""
        ...

    async def stop(self, guard: Guard) -> Position | None:
        """Stop cleanly, by force when that takes too long. The exact position at which it ended, when it ended cleanly."""
        ...

    async def fence(self, guard: Guard) -> None:
        """Kill every process of it and see that none is left."""
        ...

    async def stop_receiving(self, guard: Guard) -> Position:
        """Stop the receiver for good; the final position."""
        ...

    async def follow(self, leader: str, guard: Guard) -> None:
        """Receive from `leader`."""
        ...

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        """Bring a diverged instance back as a standby of `leader`."""
        ...

    async def promote(self, sync_names: tuple[str, ...] | None, known: tuple[Promotion, ...], guard: Guard) -> None:
        """Make it writable, and sealed. The guard is asked right before and right after."""
        ...

    async def seal(self, guard: Guard) -> None:
        """Have every restart by anybody come up read-only."""
        ...

    async def unseal(self, guard: Guard) -> None:
        """Have a restart by anybody come up as it was. Only what survives a crash is ever asked."""
        ...

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        """Tell it whose acknowledgement each commit waits for; returns when that is in force."""
        ...

    async def close(self) -> None:
        """Free connections. The service itself runs on."""
        ...


class LeaderProbe(Protocol):
    """Asks, over the network, whether another member's service takes writes."""

    async def ask(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """True, False, or None when it cannot be told; and a sentence."""
        ...
