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
from typing import Protocol, TypeVar

import structlog

from actions.base import ActionError, ActionTooLate
from actions.port import Port, PortExpired, PortFilter, PortFilterState
from agent.configuration.engine_section import instance_of
from agent.configuration.followers import vips_of
from agent.configuration.model import Configuration
from agent.decision.group import FenceLayer, GroupSpec
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, remaining_s
from agent.toolkit.threads import LateAnswer, Ticket, Worker

log = structlog.get_logger()

T = TypeVar("T")

LATE_MS = 50
"""A port that would close more than this after the deadline is closed at once. Time passed between reading the clock and arming."""
ATTEMPTS = 3
TIMEOUT_S = 0.5


def _nothing() -> None:
    """Do nothing. This is the default callback."""


class PortControl(Protocol):
    """Control of the client port in the packet filter (actions/port.py). All methods raise ActionError."""

    def read(self) -> PortFilter: ...
    def close(self) -> None: ...
    def open_for(self, left_ms: int) -> None: ...
    def open_standing(self) -> None: ...
    def renew(self, left_ms: int) -> None: ...
    def undo(self) -> None: ...
    def hang_up(self) -> None: ...


class Runner(Protocol):
    """A dedicated worker thread (toolkit/threads.py)."""

    async def run(self, work: Callable[[Ticket], T], timeout_s: float) -> T: ...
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
        on_cut: Callable[[], None] = _nothing,
        worker: Runner | None = None,
    ) -> None:
        self._group = group
        self._port = port
        self._clock = clock
        self._required = required
        self._on_cut = on_cut
        self._worker = worker or Worker(f"port of {group}")
        self._turn = asyncio.Lock()
        self.stands = False
        """Whether the packet filter carried out the last request."""
        self.epoch: int | None = None
        """The epoch for which the port is armed, as read back. None if the port is closed, is open permanently, or its state is unknown."""
        self.problem = ""
        """Why the kernel fence is not working. Empty if it works or has not been tried."""

    # ------------------------------------------------------------------ public operations

    async def begin(self) -> None:
        """Install the rules with the port closed, unless they exist. Rules that a previous run of the agent left are not changed."""
        await self._do(self._put_in_place, None)

    async def arm(self, epoch: int, deadline: Instant) -> None:
        """Open the port until the deadline. If there is a watchdog, it must have acknowledged that deadline."""
        await self._do(lambda: self._lease(deadline), epoch)

    async def stand(self, still: Callable[[], bool] = lambda: True) -> None:
        """Open the port without a deadline, provided that `is_still_wanted` returns True once earlier operations have finished."""
        await self._do(self._open_standing, None, still)

    async def close(self, still: Callable[[], bool] = lambda: True) -> None:
        """Close the port to clients, provided that `is_still_wanted` returns True once earlier operations have finished."""
        await self._do(self._shut, None, still)

    async def hang_up(self) -> None:
        """Stop the thread and close the connection to the kernel. The rules stay as they are, and an armed deadline still applies."""
        async with self._turn:
            with contextlib.suppress(LateAnswer):
                await self._worker.run(lambda _: self._port.hang_up(), TIMEOUT_S)
            self._worker.stop()

    # ------------------------------------------------------------------ serialised execution

    async def _do(self, work: Callable[[], bool], epoch: int | None, still: Callable[[], bool] = lambda: True) -> None:
        """Run `work` in the thread and record the result. `work` returns whether the port had already closed by itself."""
        async with self._turn:
            if not still():
                return
            before = self.epoch
            self.epoch = before if before == epoch else None  # during a renewal, the previous deadline still applies
            try:
                was_cut = await self._worker.run(lambda ticket: self._claimed(ticket, work), TIMEOUT_S)
            except (ActionError, LateAnswer) as error:
                self.epoch = None
                await self._not_done(error)
                return
            self.epoch = epoch
            self._note("")
        if was_cut and before is not None:
            log.warning(
                "port.cut",
                group=self._group,
                reason="the kernel fence closed the client port because its lease expired before it was renewed",
            )
            self._on_cut()

    @staticmethod
    def _claimed(ticket: Ticket, work: Callable[[], bool]) -> bool:
        ticket.claim()
        return work()

    async def _not_done(self, error: ActionError | LateAnswer) -> None:
        """Handle a failed operation.

        Faulty rules would block the clients of a healthy primary. Unless this fence is required, they are removed, and the watchdog fences
        alone.
        """
        if isinstance(error, LateAnswer):
            self._note(f"the packet filter did not respond within {TIMEOUT_S:g} s", keeps_standing=not self.problem)
        elif isinstance(error, ActionTooLate):
            log.warning("port.closed", group=self._group, reason=str(error))
            self._note("")
        else:
            await self._give_way(str(error))

    async def _give_way(self, sentence: str) -> None:
        self._note(sentence)
        if not self._required:
            try:
                await self._worker.run(lambda _: self._port.undo(), TIMEOUT_S)
            except (ActionError, LateAnswer) as error:
                log.warning("port.stuck", group=self._group, reason=str(error))

    def _note(self, problem: str, *, keeps_standing: bool = False) -> None:
        """Record the current problem, or "" for none. `keep_working` tolerates a single timeout, while the armed deadline still applies."""
        if problem and problem != self.problem:
            log.warning("port.unleased", group=self._group, reason=problem)
        self.stands = not problem or (keeps_standing and self.stands)
        self.problem = problem

    # ------------------------------------------------------------------ operations that run in the thread

    def _put_in_place(self) -> bool:
        if self._port.read().state is PortFilterState.MISSING:
            self._port.close()
        return False

    def _shut(self) -> bool:
        before = self._port.read().state
        if before is not PortFilterState.CLOSED:
            self._port.close()
        return before is PortFilterState.CLOSED

    def _open_standing(self) -> bool:
        before = self._port.read().state
        if before is not PortFilterState.STANDING:
            self._port.open_standing()
        return before is PortFilterState.CLOSED

    def _lease(self, deadline: Instant) -> bool:
        """Arm the port, then read it back and check it against the clock, so that a stall in between cannot leave it open too long.

        An expired port is not renewed. It is opened again in a separate step, from a new reading of the clock.
        """
        try:
            return self._try_to_lease(deadline)
        except ActionTooLate:
            self._port.close()
            raise

    def _try_to_lease(self, deadline: Instant) -> bool:
        was_cut = False
        try:
            self._port.renew(self._left_ms(deadline))
        except PortExpired:
            was_cut = self._port.read().state is PortFilterState.CLOSED
        for _ in range(ATTEMPTS):
            if self._closes_in_time(deadline):
                return was_cut
            self._port.open_for(self._left_ms(deadline))
        if not self._closes_in_time(deadline):
            raise ActionTooLate("could not arm the kernel fence in time, so the client port is closed")
        return was_cut

    def _closes_in_time(self, deadline: Instant) -> bool:
        """Return whether the port will close by the deadline. If it would close too late, close it now."""
        door = self._port.read()
        in_time = door.left_ms is not None and door.left_ms - self._left_ms(deadline) <= LATE_MS
        if door.is_open and not in_time:
            self._port.close()
        return in_time

    def _left_ms(self, deadline: Instant) -> int:
        """Return the time left until the deadline, rounded down so that it never exceeds it."""
        return int(remaining_s(deadline, self._clock.now()) * 1000)


def kernel_lease_of(
    configuration: Configuration, spec: GroupSpec, node: str, clock: Clock, on_cut: Callable[[], None] = _nothing
) -> tuple[KernelLease | None, str]:
    """Return the kernel lease for the port of `node`'s instance. If it is wanted but unavailable, return None and the reason.

    `auto` uses none with the local coordinator, because its clients connect over the loopback interface, which is never blocked.
    """
    wanted = configuration.groups[spec.name].fence
    local = configuration.coordination.local is not None
    is_disabled = local if wanted == "auto" else FenceLayer.KERNEL not in wanted
    if is_disabled:
        return None, ""
    try:
        door = port_of(configuration, spec, node)
    except ValueError as error:
        return None, f"the packet filter needs IP addresses, not host names ({error})"
    if door is None:
        return None, "the service has no port that can be blocked"
    return KernelLease(spec.name, door, clock, required=wanted != "auto", on_cut=on_cut), ""


def port_of(configuration: Configuration, spec: GroupSpec, node: str) -> Port | None:
    """Return the packet filter control for the port of `node`'s instance, or None if it has no port.

    Raises ValueError if a node's address is a host name, because fencing must never wait for DNS.
    """
    group = configuration.groups[spec.name]
    peers = tuple(ip_address(configuration.nodes[name].address) for name in spec.nodes if name != node)
    port = instance_of(group, node).shut_port
    if port is None:
        return None
    return Port(spec.name, node, port, peers, tuple(ip_interface(vip.address).ip for vip in vips_of(group)))


def take_away(configuration: Configuration, spec: GroupSpec, node: str) -> str:
    """Remove the rules that an earlier configuration installed, because nothing would open the port again.

    Return the name of their table if this user cannot remove it, or "" otherwise.
    """
    with contextlib.suppress(ActionError, ValueError):
        door = port_of(configuration, spec, node)
        if door is None:
            return ""
        try:
            door.undo()
        except ActionError:
            return door.table
        finally:
            door.hang_up()
    return ""
