"""The fences that a host's kernel enforces without any process: the port filter, and the lifetime of the VIP."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from actions.base import ActionTooLate, Guard, Lifetime
from actions.port import SHORTEST_MS, PortExpired, PortFilter, PortFilterState
from agent.toolkit.threads import Ticket

if TYPE_CHECKING:
    from agent.simulation.host import Host
    from agent.simulation.life import AgentProcess

T = TypeVar("T")

VIP = "192.0.2.100/24"


class InlineRunner:
    """An `agent.group.fences.kernel_lease.Runner` without a thread, because the kernel responds in under 0.1 ms."""

    async def run(self, work: Callable[[Ticket], T], timeout_s: float) -> T:  # noqa: ARG002
        return work(Ticket())

    def stop(self) -> None:
        """Do nothing, because there is no thread to stop."""


class SimulatedPort:
    """A host's port filter (`agent.group.fences.kernel_lease.PortControl`). Its timers stop while the host is suspended."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.is_in_place = False
        self._is_open = False
        self._ends_s: float | None = None
        """When the port closes, on the host's monotonic clock, or None if it stays open."""

    def reboot(self) -> None:
        self.is_in_place = False
        self._is_open = False
        self._ends_s = None

    @property
    def lets_clients_in(self) -> bool:
        """Whether a remote client can connect."""
        return not self.is_in_place or self._stands

    @property
    def _stands(self) -> bool:
        return self._is_open and (self._ends_s is None or self._host.monotonic_s() < self._ends_s)

    def read(self) -> PortFilter:
        if not self.is_in_place:
            return PortFilter(PortFilterState.MISSING)
        if not self._stands:
            return PortFilter(PortFilterState.CLOSED)
        if self._ends_s is None:
            return PortFilter(PortFilterState.STANDING)
        return PortFilter(PortFilterState.LEASED, int((self._ends_s - self._host.monotonic_s()) * 1000))

    def close(self) -> None:
        self.is_in_place = True
        self._is_open = False

    def open_for(self, left_ms: int) -> None:
        if left_ms < SHORTEST_MS:
            raise ActionTooLate(f"too little of the lease is left ({left_ms} ms)")
        self.is_in_place = True
        self._is_open = True
        self._ends_s = self._host.monotonic_s() + left_ms / 1000

    def open_standing(self) -> None:
        self.is_in_place = True
        self._is_open = True
        self._ends_s = None

    def renew(self, left_ms: int) -> None:
        if left_ms < SHORTEST_MS:
            raise ActionTooLate(f"too little of the lease is left ({left_ms} ms)")
        if not self.is_in_place or not self._stands:
            raise PortExpired("the kernel's lease has expired: nothing was renewed")
        self._ends_s = self._host.monotonic_s() + left_ms / 1000

    def undo(self) -> None:
        self.reboot()

    def hang_up(self) -> None:
        """Do nothing, because there is no netlink connection to close."""


class Address:
    """The VIP on one host."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._is_up = False
        self._ends_s: float | None = None

    @property
    def stands(self) -> bool:
        return self._is_up and self._host.is_up and (self._ends_s is None or self._host.monotonic_s() < self._ends_s)

    def put(self, lifetime_s: float | None) -> None:
        """Assign the VIP. The lifetime is rounded up to whole seconds, as `valid_lft` requires."""
        self._is_up = True
        self._ends_s = None if lifetime_s is None else self._host.monotonic_s() + max(1, math.ceil(lifetime_s))

    def take(self) -> None:
        self._is_up = False


class VipFollower:
    """The `agent.routing.vips.VipDriver` of one agent process."""

    name = "vip 192.0.2.100"
    address = VIP

    def __init__(self, life: AgentProcess) -> None:
        self._life = life
        self._world = life.world
        self._here = life.host.address

    async def points_here(self) -> bool:
        return self._here.stands

    async def rival(self) -> str | None:
        """Return the name of another host that answers for the VIP, or None. Only hosts that are reachable in both directions count."""
        await asyncio.sleep(0.08)
        for other in self._world.hosts.values():
            linked = self._world.network.are_linked(self._life.host.name, other.name)
            if other is not self._life.host and other.address.stands and linked:
                return other.name
        return None

    async def raise_here(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        self._here.put(lifetime())
        self._world.invariants.address_raised(self._life.host)
        guard.permit()

    async def renew(self, lifetime: Lifetime) -> bool:
        if not self._here.stands:
            return False
        self._here.put(lifetime())
        return True

    async def drop(self) -> None:
        await asyncio.sleep(0.003)
        self._here.take()

    async def announce(self) -> None:
        """Do nothing, because ARP caches are not simulated."""
