"""The kernel fence: a lease on a group's client port that expires even if the agent and the watchdog are dead, frozen or swapped out.

The port (actions/port.py) is open exactly until the deadline that the watchdog acknowledged, and is re-armed at each renewal. Before a
promotion, the lease of that epoch is armed and read back. For a proven standby, and during a pause, the port stays open indefinitely,
because nothing writable is behind it or nothing is to be fenced.

This module never decides who leads and never raises. A failure is reported in `problem` for the decision core. The calls take about 70 us
but block while another program rewrites a large packet filter, so they run in their own thread.

Kernel timers stop while the machine is suspended. After it resumes the watchdog, whose clock kept running, does the fencing.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from ipaddress import ip_address, ip_interface
from typing import Protocol

import structlog

from actions.base import ActionError, ActionTooLate
from actions.port import Port, PortExpired, PortFilter, PortFilterState
from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration
from agent.configuration.routing import vips_of
from agent.decision.group import FenceLayer, GroupSpec
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, remaining_s
from agent.toolkit.threads import JobTimeout, Ticket, Worker

log = structlog.get_logger()


MAX_OVERRUN_MS = 50
"""A port that would close more than this after the deadline is closed at once. Time passed between reading the clock and arming."""
MAX_ATTEMPTS = 3
TIMEOUT_S = 0.5


def _no_op() -> None:
    """Do nothing. This is the default callback."""


class PortControl(Protocol):
    """Control of the client port in the packet filter (actions/port.py). All methods raise ActionError."""

    def read(self) -> PortFilter: ...
    def close(self) -> None: ...
    def open_for(self, remaining_ms: int) -> None: ...
    def open_permanently(self) -> None: ...
    def renew(self, remaining_ms: int) -> None: ...
    def uninstall(self) -> None: ...
    def disconnect(self) -> None: ...


class Runner(Protocol):
    """A dedicated worker thread (toolkit/threads.py)."""

    async def run[T](self, work: Callable[[Ticket], T], timeout_s: float) -> T: ...
    def stop(self) -> None: ...


class KernelLease:
    """Manages the port's lease. If `required`, the node takes no lease without it; otherwise rules that fail are removed."""

    def __init__(
        self,
        group: str,
        port: PortControl,
        clock: Clock,
        *,
        required: bool,
        on_expired: Callable[[], None] = _no_op,
        worker: Runner | None = None,
    ) -> None:
        self._group = group
        self._port = port
        self._clock = clock
        self._required = required
        self._on_expired = on_expired
        self._worker = worker or Worker(f"port of {group}")
        self._lock = asyncio.Lock()
        self.is_working = False
        """Whether the packet filter carried out the last request."""
        self.epoch: int | None = None
        """The epoch for which the port is armed, as read back. None if the port is closed, is open permanently, or its state is unknown."""
        self.problem = ""
        """Why the kernel fence is not working. Empty if it works or has not been tried."""

    # ------------------------------------------------------------------ public operations

    async def install(self) -> None:
        """Install the rules with the port closed, unless they exist. Rules that a previous run of the agent left are not changed."""
        await self._run(self._install, None)

    async def arm(self, epoch: int, deadline: Instant) -> None:
        """Open the port until the deadline. If there is a watchdog, it must have acknowledged that deadline."""
        await self._run(lambda: self._arm(deadline), epoch)

    async def open_permanently(self, is_still_wanted: Callable[[], bool] = lambda: True) -> None:
        """Open the port without a deadline, provided that `is_still_wanted` returns True once earlier operations have finished."""
        await self._run(self._open_permanently, None, is_still_wanted)

    async def close(self, is_still_wanted: Callable[[], bool] = lambda: True) -> None:
        """Close the port to clients, provided that `is_still_wanted` returns True once earlier operations have finished."""
        await self._run(self._close_port, None, is_still_wanted)

    async def disconnect(self) -> None:
        """Stop the thread and close the connection to the kernel. The rules stay as they are, and an armed deadline still applies."""
        async with self._lock:
            with contextlib.suppress(JobTimeout):
                await self._worker.run(lambda _: self._port.disconnect(), TIMEOUT_S)
            self._worker.stop()

    # ------------------------------------------------------------------ serialised execution

    async def _run(self, work: Callable[[], bool], epoch: int | None, is_still_wanted: Callable[[], bool] = lambda: True) -> None:
        """Run `work` in the thread and record the result. `work` returns whether the port had already closed by itself."""
        async with self._lock:
            if not is_still_wanted():
                return
            previous_epoch = self.epoch
            self.epoch = previous_epoch if previous_epoch == epoch else None  # during a renewal, the previous deadline still applies
            try:
                had_expired = await self._worker.run(lambda ticket: self._claim_and_run(ticket, work), TIMEOUT_S)
            except (ActionError, JobTimeout) as error:
                self.epoch = None
                await self._handle_failure(error)
                return
            self.epoch = epoch
            self._set_problem("")
        if had_expired and previous_epoch is not None:
            log.warning(
                "port.cut",
                group=self._group,
                reason="the kernel fence closed the client port because its lease expired before it was renewed",
            )
            self._on_expired()

    @staticmethod
    def _claim_and_run(ticket: Ticket, work: Callable[[], bool]) -> bool:
        ticket.claim()
        return work()

    async def _handle_failure(self, error: ActionError | JobTimeout) -> None:
        """Handle a failed operation.

        Faulty rules would block the clients of a healthy primary. Unless this fence is required, they are removed, and the watchdog fences
        alone.
        """
        if isinstance(error, JobTimeout):
            self._set_problem(f"the packet filter did not respond within {TIMEOUT_S:g} s", keep_working=not self.problem)
        elif isinstance(error, ActionTooLate):
            log.warning("port.closed", group=self._group, reason=str(error))
            self._set_problem("")
        else:
            await self._report_and_uninstall(str(error))

    async def _report_and_uninstall(self, sentence: str) -> None:
        self._set_problem(sentence)
        if not self._required:
            try:
                await self._worker.run(lambda _: self._port.uninstall(), TIMEOUT_S)
            except (ActionError, JobTimeout) as error:
                log.warning("port.stuck", group=self._group, reason=str(error))

    def _set_problem(self, problem: str, *, keep_working: bool = False) -> None:
        """Record the kernel fence's current problem, or "" if it has none.

        With `keep_working`, a fence that was working still counts as working. This tolerates a single timeout, while the armed deadline
        still applies.
        """
        if problem and problem != self.problem:
            log.warning("port.unleased", group=self._group, reason=problem)
        self.is_working = not problem or (keep_working and self.is_working)
        self.problem = problem

    # ------------------------------------------------------------------ operations that run in the thread

    def _install(self) -> bool:
        if self._port.read().state is PortFilterState.MISSING:
            self._port.close()
        return False

    def _close_port(self) -> bool:
        previous_state = self._port.read().state
        if previous_state is not PortFilterState.CLOSED:
            self._port.close()
        return previous_state is PortFilterState.CLOSED

    def _open_permanently(self) -> bool:
        previous_state = self._port.read().state
        if previous_state is not PortFilterState.PERMANENT:
            self._port.open_permanently()
        return previous_state is PortFilterState.CLOSED

    def _arm(self, deadline: Instant) -> bool:
        """Arm the port, then read it back and check it against the clock, so that a stall in between cannot leave it open too long.

        An expired port is not renewed. It is opened again in a separate step, from a new reading of the clock.
        """
        try:
            return self._try_to_arm(deadline)
        except ActionTooLate:
            self._port.close()
            raise

    def _try_to_arm(self, deadline: Instant) -> bool:
        had_expired = False
        try:
            self._port.renew(self._remaining_ms(deadline))
        except PortExpired:
            had_expired = self._port.read().state is PortFilterState.CLOSED
        for _ in range(MAX_ATTEMPTS):
            if self._closes_in_time(deadline):
                return had_expired
            self._port.open_for(self._remaining_ms(deadline))
        if not self._closes_in_time(deadline):
            raise ActionTooLate("could not arm the kernel fence in time, so the client port is closed")
        return had_expired

    def _closes_in_time(self, deadline: Instant) -> bool:
        """Return whether the port will close by the deadline. If it would close too late, close it now."""
        port_filter = self._port.read()
        in_time = port_filter.remaining_ms is not None and port_filter.remaining_ms - self._remaining_ms(deadline) <= MAX_OVERRUN_MS
        if port_filter.is_open and not in_time:
            self._port.close()
        return in_time

    def _remaining_ms(self, deadline: Instant) -> int:
        """Return the time left until the deadline, rounded down so that it never exceeds it."""
        return int(remaining_s(deadline, self._clock.now()) * 1000)


def build_kernel_lease(
    configuration: Configuration, spec: GroupSpec, node: str, clock: Clock, on_expired: Callable[[], None] = _no_op
) -> tuple[KernelLease | None, str]:
    """Return the kernel lease for the port of `node`'s instance. If it is wanted but unavailable, return None and the reason.

    `auto` uses none with the local coordinator, because its clients connect over the loopback interface, which is never blocked.
    """
    fence_setting = configuration.groups[spec.name].fence
    is_local = configuration.coordination.local is not None
    is_disabled = is_local if fence_setting == "auto" else FenceLayer.KERNEL not in fence_setting
    if is_disabled:
        return None, ""
    try:
        port = build_port(configuration, spec, node)
    except ValueError as error:
        return None, f"the packet filter needs IP addresses, not host names ({error})"
    if port is None:
        return None, "the service has no port that can be blocked"
    return KernelLease(spec.name, port, clock, required=fence_setting != "auto", on_expired=on_expired), ""


def build_port(configuration: Configuration, spec: GroupSpec, node: str) -> Port | None:
    """Return the packet filter control for the port of `node`'s instance, or None if it has no port.

    Raises ValueError if a node's address is a host name, because fencing must never wait for DNS.
    """
    group = configuration.groups[spec.name]
    peers = tuple(ip_address(configuration.nodes[name].address) for name in spec.nodes if name != node)
    port = instance_of(group, node).fenced_port
    if port is None:
        return None
    return Port(spec.name, node, port, peers, tuple(ip_interface(vip.address).ip for vip in vips_of(group)))


def remove_stale_rules(configuration: Configuration, spec: GroupSpec, node: str) -> str:
    """Remove the rules that an earlier configuration installed, because nothing would open the port again.

    Return the name of their table if this user cannot remove it, or "" otherwise.
    """
    with contextlib.suppress(ActionError, ValueError):
        port = build_port(configuration, spec, node)
        if port is None:
            return ""
        try:
            port.uninstall()
        except ActionError:
            return port.table
        finally:
            port.disconnect()
    return ""
