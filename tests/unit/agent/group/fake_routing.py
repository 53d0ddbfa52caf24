"""In-memory fakes of a VIP and of an endpoint, for tests of the code that points them to the leader."""

import asyncio
from dataclasses import dataclass, field

from actions.base import ActionError, Guard, Lifetime
from actions.endpoint import POLL_INTERVAL_S, EndpointState, Leader


@dataclass
class FakeVip:
    """A VIP in memory. By call name, `errors` has the exception to raise, and `gates` has an event to wait for first."""

    name: str = "vip 192.0.2.100"
    address: str | None = "192.0.2.100/24"
    is_assigned: bool = False
    conflicting_mac: str | None = None
    calls: list[str] = field(default_factory=list)
    lifetimes_s: list[float | None] = field(default_factory=list)
    errors: dict[str, ActionError] = field(default_factory=dict)
    gates: dict[str, asyncio.Event] = field(default_factory=dict)

    async def _record_call(self, call: str) -> None:
        if call != "look":
            self.calls.append(call)
        if call in self.gates:
            await self.gates[call].wait()
        if call in self.errors:
            raise self.errors[call]

    async def is_present(self) -> bool:
        await self._record_call("look")
        return self.is_assigned

    async def probe_conflict(self) -> str | None:
        await self._record_call("ask")
        return self.conflicting_mac

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        await self._record_call("raise")
        guard.permit()
        self.lifetimes_s.append(lifetime())
        self.is_assigned = True

    async def renew(self, lifetime: Lifetime) -> bool:
        await self._record_call("renew")
        if self.is_assigned:
            self.lifetimes_s.append(lifetime())
        return self.is_assigned

    async def remove(self) -> None:
        await self._record_call("drop")
        self.is_assigned = False

    async def announce(self) -> None:
        await self._record_call("announce")


LEADER = Leader("pg-main", 0, "pg1", "192.0.2.11", 5432)


@dataclass
class FakeEndpoint:
    """An endpoint in memory, such as a DNS record.

    `updated_epoch` is the epoch of its last update. `errors` has the exception to raise, by call name. `stale_reads` is the number of reads
    after an update that do not show it yet.
    """

    name: str = "dns db"
    updated_epoch: int | None = None
    errors: dict[str, Exception] = field(default_factory=dict)
    hangs: bool = False
    hanging_reads: int = 0
    """The number of initial reads that never return."""
    stale_reads: int = 0
    read_count: int = 0
    update_count: int = 0
    closed: bool = False
    watches_for_late_updates = False
    poll_interval_s = POLL_INTERVAL_S
    timeout_s = 0.0

    async def _record_call(self, call: str) -> None:
        if self.hangs:
            await asyncio.Event().wait()
        if call in self.errors:
            raise self.errors[call]

    async def read_state(self, leader: Leader) -> EndpointState:
        self.read_count += 1
        if self.read_count <= self.hanging_reads:
            await asyncio.Event().wait()
        await self._record_call("look")
        is_stale = self.update_count > 0 and self.stale_reads > 0
        self.stale_reads -= is_stale
        points_here = self.updated_epoch == leader.epoch and not is_stale
        return EndpointState(points_here, self.updated_epoch, "" if points_here else "it points to pg9")

    async def update(self, leader: Leader, guard: Guard) -> None:
        self.update_count += 1
        await self._record_call("turn")
        guard.permit()
        self.updated_epoch = leader.epoch

    async def withdraw(self, _: Leader) -> None:
        await self._record_call("withdraw")
        self.updated_epoch = None

    async def close(self) -> None:
        await self._record_call("close")
        self.closed = True
