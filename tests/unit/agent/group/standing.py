"""In-memory fakes of a VIP and of an endpoint, for tests of the code that points them to the leader."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from actions.base import ActionError, Guard, Lifetime
from actions.endpoint import EndpointState, Leader


@dataclass
class StandInFollower:
    """A VIP in memory. By call name, `errors` has the exception to raise, and `gates` has an event to wait for first."""

    name: str = "vip 192.0.2.100"
    address: str | None = "192.0.2.100/24"
    here: bool = False
    other: str | None = None
    calls: list[str] = field(default_factory=list)
    lifetimes_s: list[float | None] = field(default_factory=list)
    errors: dict[str, ActionError] = field(default_factory=dict)
    wait: dict[str, asyncio.Event] = field(default_factory=dict)

    async def _do(self, call: str) -> None:
        if call != "look":
            self.calls.append(call)
        if call in self.wait:
            await self.wait[call].wait()
        if call in self.errors:
            raise self.errors[call]

    async def is_present(self) -> bool:
        await self._do("look")
        return self.here

    async def probe_conflict(self) -> str | None:
        await self._do("ask")
        return self.other

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        await self._do("raise")
        guard.permit()
        self.lifetimes_s.append(lifetime())
        self.here = True

    async def renew(self, lifetime: Lifetime) -> bool:
        await self._do("renew")
        if self.here:
            self.lifetimes_s.append(lifetime())
        return self.here

    async def remove(self) -> None:
        await self._do("drop")
        self.here = False

    async def announce(self) -> None:
        await self._do("announce")


LEADER = Leader("pg-main", 0, "pg1", "192.0.2.11", 5432)


@dataclass
class StandInEndpoint:
    """An endpoint in memory, such as a DNS record.

    `updated_epoch` is the epoch of its last update. `errors` has the exception to raise, by call name. `stale_reads` is the number of reads
    after an update that do not show it yet.
    """

    name: str = "dns db"
    turned: int | None = None
    errors: dict[str, Exception] = field(default_factory=dict)
    hangs: bool = False
    slow_looks: int = 0
    """The number of initial reads that never return."""
    deaf: int = 0
    looks: int = 0
    turns: int = 0
    closed: bool = False

    async def _do(self, call: str) -> None:
        if self.hangs:
            await asyncio.Event().wait()
        if call in self.errors:
            raise self.errors[call]

    async def read_state(self, leader: Leader) -> EndpointState:
        self.looks += 1
        if self.looks <= self.slow_looks:
            await asyncio.Event().wait()
        await self._do("look")
        late = self.turns > 0 and self.deaf > 0
        self.deaf -= late
        here = self.turned == leader.epoch and not late
        return EndpointState(here, self.turned, "" if here else "it points to pg9")

    async def update(self, leader: Leader, guard: Guard) -> None:
        self.turns += 1
        await self._do("turn")
        guard.permit()
        self.turned = leader.epoch

    async def close(self) -> None:
        await self._do("close")
        self.closed = True
