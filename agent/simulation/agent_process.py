"""One simulated agent process: the real control loop and executors, wired as in app.py to simulated I/O.

A process that has exited never runs again. Its tasks are kept until the world is discarded, because closing them would run their cleanup
code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.decision.command import CommandResult, RenewLease
from agent.decision.decide import Decision
from agent.decision.failsafe import PromiseReply, PromiseRequest
from agent.decision.group import FenceLayer
from agent.decision.view import View
from agent.group.context import ExecutorContext
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import Writer
from agent.group.failsafe_voter import FailsafeVoter, restore_saved_state
from agent.group.fences.kernel_lease import KernelLease
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.group.runtime_state import GroupRuntimeState
from agent.routing.vips import Vips
from agent.simulation.clocks import SimulatedClock
from agent.simulation.consul import SimulatedCoordinator
from agent.simulation.disk import SimulatedJournal, SimulatedStateStorage
from agent.simulation.kernel import InlineRunner, SimulatedVipDriver
from agent.simulation.loop import VirtualLoop
from agent.simulation.watchdog import WatchdogConnection
from agent.toolkit.errors import PeerError
from agent.toolkit.instant import Instant

if TYPE_CHECKING:
    from agent.simulation.host import Host


class NullProcessWatch:
    """A process watch that does nothing, because the world reports process exits."""

    def watch(self, pid: int, callback: Callable[[], None], start_time_ticks: int | None = None) -> Callable[[], None]:  # noqa: ARG002
        return lambda: None

    def close(self) -> None:
        """Do nothing, because no process is watched."""


class AgentProcess:
    """An agent process from its start to its exit. `is_running` is true while it is alive and not frozen."""

    def __init__(self, host: Host, number: int) -> None:
        self.host = host
        self.world = host.world
        self.number = number
        self.has_exited = False
        self.is_frozen = False
        self._inbox: list[Callable[[], None]] = []
        self._next_run_s = float("inf")
        self.loop = VirtualLoop(host.monotonic_s)  # type: ignore[abstract]  # it implements only what the agent uses
        self.incarnation = f"{host.name}.{host.boot_number}-{number}"
        self._build()

    def _build(self) -> None:
        host = self.host
        world = self.world
        clock = SimulatedClock(host.clocks, lambda: world.now_s, world.next_number, world.rng.random)
        storage = SimulatedStateStorage(self, Writer(f"{host.name}.{host.boot_number}", host.name, self.incarnation))
        persistent_state = PersistentGroupState(storage, host.spec.name)
        highest = persistent_state.state.highest
        self.runtime_state = GroupRuntimeState(host.name, self.incarnation, host.spec, highest)
        self.runtime_state.own_timelines = persistent_state.own_timelines
        self.runtime_state.took_writes = persistent_state.state.took_writes
        restore_saved_state(self.runtime_state, persistent_state.state, clock.now())
        self.watchdog = WatchdogConnection(self)
        has_service = host.is_member
        kernel = None
        if has_service and world.plan.has_kernel_layer:
            kernel = KernelLease(host.spec.name, host.port, clock, required=False, worker=InlineRunner())
        by_site = {site: SimulatedCoordinator(world, self, consul) for site, consul in world.consuls.items()}
        active_site = self.runtime_state.group.active_site
        self.tools = ExecutorContext(
            clock=clock,
            coordinator=next(iter(by_site.values())) if active_site is None else ActiveSiteCoordinator(by_site, active_site),
            runtime_state=self.runtime_state,
            persistent_state=persistent_state,
            journal=SimulatedJournal(self),
            service=world.parts.service(self) if has_service else None,
            watchdog=self.watchdog if has_service and FenceLayer.WATCHDOG in host.spec.required_fences else None,
            crash_point=self,
            kernel=kernel,
            peers=self,
        )
        self.failsafe_voter = FailsafeVoter(self.runtime_state, persistent_state, clock)
        self.group = GroupLoop(
            self.tools, self, LoopCallbacks(on_decision=(self._on_decision,), on_finished=(self._on_command_finished,)), NullProcessWatch()
        )
        if has_service and world.plan.has_vip:
            self.tools.vips = Vips((SimulatedVipDriver(self),), clock, self.group.on_vips_changed)

    # ------------------------------------------------------------------ lifecycle

    @property
    def is_running(self) -> bool:
        return not self.has_exited and not self.is_frozen and self.host.is_running

    def start(self) -> None:
        self.loop.create_task(self.group.start(), name="start")
        self.run_due()

    def on_watchdog_started(self) -> None:
        """Reconnect to a restarted watchdog, as app.py does."""
        if self.tools.watchdog is not None and not self.watchdog.alive and self.watchdog.connect():
            self.loop.create_task(self.group.on_watchdog_restart(), name="watchdog came back")

    def terminate(self) -> None:
        """Mark the process as killed."""
        self.has_exited = True
        self.world.exited_agents.append(self)

    def deliver(self, callback: Callable[..., None], *args: object) -> None:
        """Run a callback in this process. A frozen process runs it when it resumes."""
        if self.has_exited:
            return
        if not self.is_running:
            if len(self._inbox) < 1000:
                self._inbox.append(lambda: callback(*args))
            return
        self.loop.call_soon(callback, *args)
        if not self.loop.is_dispatching:
            self.run_due()

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Run a callback in this process after `seconds` on the host's clock."""
        self.world.after(self.host.clocks.world_delay_s(seconds), lambda: self.deliver(callback))

    def catch_up(self) -> None:
        """Run the callbacks that arrived, and the timers that became due, while the process was frozen."""
        if not self.is_running:
            return
        inbox = self._inbox
        self._inbox = []
        for callback in inbox:
            self.loop.call_soon(callback)
        self.run_due()

    def run_due(self) -> None:
        """Run everything that is due, and schedule the next run."""
        if not self.is_running:
            return
        self.loop.run_due()
        if self.loop.errors:
            raise AssertionError(f"{self.host.name}: {self.loop.errors[0]}")
        self._schedule_next_run()

    def raise_if_failed(self) -> None:
        """Raise the exception with which one of the control loop's tasks failed, if any."""
        error = self.group.task_error
        if error is not None:
            raise error

    def _schedule_next_run(self) -> None:
        next_at = self.loop.next_timer_s()
        if next_at is None:
            return
        now_s = self.world.now_s
        at_s = now_s + max(0.0, (next_at - self.loop.last_run_s) / self.host.clocks.raw_rate)
        if at_s < self._next_run_s - 1e-9 or self._next_run_s <= now_s:
            self._next_run_s = at_s
            self.world.at(at_s, self._on_timer)

    def _on_timer(self) -> None:
        if self._next_run_s <= self.world.now_s + 1e-9:
            self._next_run_s = float("inf")
            self.run_due()

    # ------------------------------------------------------------------ events and probes

    def on_service_exit(self) -> None:
        self.group.on_service_exit()

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Implement `LeaderProbe`: return whether that member's service accepts writes, as seen from this host."""
        target = self.world.hosts[node]
        is_linked = self.world.network.are_linked(self.host.name, node)
        is_reachable = is_linked and target.is_running and not target.is_out_of_reach
        answer = target.database.probe() if is_reachable else None
        if answer is None:
            await asyncio.sleep(timeout_s)
            return False, "no answer"
        return answer

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:
        """Implement `PeerTransport`: return the other agent's reply, or raise `PeerError` after the timeout."""
        future: asyncio.Future[PromiseReply | None] = self.loop.create_future()
        self.loop.call_later(timeout_s, _resolve, future, None)
        local_name = self.host.name
        network = self.world.network

        def on_arrival() -> None:
            peer = self.world.hosts[node].agent
            if peer is not None:
                peer.deliver(peer.handle_promise_request, request, reply)

        def reply(answer: PromiseReply) -> None:
            network.send(node, local_name, lambda: self.deliver(_resolve, future, answer))

        network.send(local_name, node, on_arrival)
        answer = await future
        if answer is None:
            raise PeerError(f"{node} does not answer")
        return answer

    def handle_promise_request(self, request: PromiseRequest, reply: Callable[[PromiseReply], None]) -> None:
        """Handle a peer's request for a failsafe acknowledgement in a new task."""

        async def answer() -> None:
            reply(await self.failsafe_voter.handle_request(request))

        self.loop.create_task(answer(), name="answer")

    # ------------------------------------------------------------------ callbacks

    def before_step(self, command: str, step: str) -> None:
        """Report that a command is about to run a step, so that a fault can kill the agent between any two steps."""
        self.world.before_step(self.host, command, step)

    def _on_decision(self, view: View, decision: Decision, now: Instant) -> None:  # noqa: ARG002
        self.world.on_decision(self.host, decision)

    def _on_command_finished(self, finished: CommandResult) -> None:
        if not isinstance(finished.command, RenewLease) or not finished.ok:
            self.world.log_event(self.host.name, f"{'done' if finished.ok else 'FAILED'} {finished.command.stored_as}", finished.sentence)


def _resolve(future: asyncio.Future[PromiseReply | None], answer: PromiseReply | None) -> None:
    if not future.done():
        future.set_result(answer)
