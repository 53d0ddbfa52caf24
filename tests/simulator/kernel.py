"""The fences that a host's kernel enforces without any process: the port filter, and the lifetime of the VIP."""

import math
from collections.abc import Callable

from actions.base import ActionTooLate
from actions.port import MIN_LEASE_MS, PortExpired, PortFilter, PortFilterState
from agent.toolkit.threads import Ticket
from tests.simulator.machine import Machine


class InlineRunner:
    """An `agent.group.fences.kernel_lease.Runner` without a thread, because the kernel responds in under 0.1 ms."""

    async def run[T](self, work: Callable[[Ticket], T], timeout_s: float) -> T:  # noqa: ARG002
        return work(Ticket())

    def stop(self) -> None:
        """Do nothing, because there is no thread to stop."""


class SimulatedPort:
    """A host's port filter (`agent.group.fences.kernel_lease.PortControl`). Its timers stop while the host is suspended."""

    def __init__(self, host: Machine) -> None:
        self._host = host
        self.is_installed = False
        self._is_open = False
        self._expires_s: float | None = None
        """When the port closes, on the host's monotonic clock, or None if it stays open."""

    def reboot(self) -> None:
        self.is_installed = False
        self._is_open = False
        self._expires_s = None

    @property
    def admits_clients(self) -> bool:
        """Whether a remote client can connect."""
        return not self.is_installed or self._is_open_now

    @property
    def _is_open_now(self) -> bool:
        return self._is_open and (self._expires_s is None or self._host.monotonic_s() < self._expires_s)

    def read(self) -> PortFilter:
        if not self.is_installed:
            return PortFilter(PortFilterState.MISSING)
        if not self._is_open_now:
            return PortFilter(PortFilterState.CLOSED)
        if self._expires_s is None:
            return PortFilter(PortFilterState.PERMANENT)
        return PortFilter(PortFilterState.LEASED, int((self._expires_s - self._host.monotonic_s()) * 1000))

    def close(self) -> None:
        self.is_installed = True
        self._is_open = False

    def open_for(self, remaining_ms: int) -> None:
        if remaining_ms < MIN_LEASE_MS:
            raise ActionTooLate(f"too little of the lease is left ({remaining_ms} ms)")
        self.is_installed = True
        self._is_open = True
        self._expires_s = self._host.monotonic_s() + remaining_ms / 1000

    def open_permanently(self) -> None:
        self.is_installed = True
        self._is_open = True
        self._expires_s = None

    def renew(self, remaining_ms: int) -> None:
        if remaining_ms < MIN_LEASE_MS:
            raise ActionTooLate(f"too little of the lease is left ({remaining_ms} ms)")
        if not self.is_installed or not self._is_open_now:
            raise PortExpired("the kernel's lease has expired: nothing was renewed")
        self._expires_s = self._host.monotonic_s() + remaining_ms / 1000

    def uninstall(self) -> None:
        self.reboot()

    def disconnect(self) -> None:
        """Do nothing, because there is no netlink connection to close."""


class HostVip:
    """The VIP on one host."""

    def __init__(self, host: Machine) -> None:
        self._host = host
        self._was_assigned = False
        self._expires_s: float | None = None

    @property
    def is_assigned(self) -> bool:
        return self._was_assigned and self._host.is_up and (self._expires_s is None or self._host.monotonic_s() < self._expires_s)

    def assign(self, lifetime_s: float | None) -> None:
        """Assign the VIP. The lifetime is rounded up to whole seconds, as `valid_lft` requires."""
        self._was_assigned = True
        self._expires_s = None if lifetime_s is None else self._host.monotonic_s() + max(1, math.ceil(lifetime_s))

    def remove(self) -> None:
        self._was_assigned = False
