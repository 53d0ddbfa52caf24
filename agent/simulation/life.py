"""One simulated agent process: the real control loop and executors, wired as in app.py to simulated I/O.

A process that has exited never runs again. Its tasks are kept until the world is discarded, because closing them would run their cleanup
code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.decision.command import Finished, RenewLease
from agent.decision.decide import Decision
from agent.decision.failsafe import PromiseReply, Question
from agent.decision.group import FenceLayer
from agent.decision.view import View
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import Writer
from agent.group.failsafe_voter import FailsafeVoter, recall
from agent.group.fences.kernel_lease import KernelLease
from agent.group.loop import GroupLoop, Reports
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.routing.vips import Vips
from agent.simulation.clocks import SimulatedClock
from agent.simulation.consul import SimulatedCoordinator
from agent.simulation.disk import JournalOfLife, StateFolderOfLife
from agent.simulation.kernel import InlineRunner, VipFollower
from agent.simulation.loop import VirtualLoop
from agent.simulation.watchdog import WatchdogLine
from agent.toolkit.errors import PeerError
from agent.toolkit.instant import Instant

if TYPE_CHECKING:
    from agent.simulation.host import Host


class NoWatch:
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
        self.has_ended = False
        self.is_frozen = False
        self._inbox: list[Callable[[], None]] = []
        self._turn_at_s = float("inf")
        self.loop = VirtualLoop(host.monotonic_s)  # type: ignore[abstract]  # it implements only what the agent uses
        self.incarnation = f"{host.name}.{host.boot}-{number}"
        self._build()

    def _build(self) -> None:
        host = self.host
        world = self.world
        clock = SimulatedClock(host.clocks, lambda: world.now_s, world.next_number, world.rng.random)
        folder = StateFolderOfLife(self, Writer(f"{host.name}.{host.boot}", host.name, self.incarnation))
        remembered = PersistentGroupState(folder, host.spec.name)
        highest = remembered.state.highest
        self.knowledge = GroupRuntimeState(host.name, self.incarnation, host.spec, highest)
        self.knowledge.own_timelines = remembered.own_timelines
        self.knowledge.took_writes = remembered.state.took_writes
        recall(self.knowledge, remembered.state, clock.now())
        self.watchdog = WatchdogLine(self)
        with_service = host.is_member
        kernel = None
        if with_service and world.plan.has_kernel_layer:
            kernel = KernelLease(host.spec.name, host.port, clock, required=False, worker=InlineRunner())
        by_site = {site: SimulatedCoordinator(world, self, consul) for site, consul in world.consuls.items()}
        active_site = self.knowledge.group.active_site
        self.tools = ExecutorContext(
            clock=clock,
            coordinator=next(iter(by_site.values())) if active_site is None else ActiveSiteCoordinator(by_site, active_site),
            knowledge=self.knowledge,
            remembered=remembered,
            journal=JournalOfLife(self),
            service=world.parts.service(self) if with_service else None,
            watchdog=self.watchdog if with_service and FenceLayer.WATCHDOG in host.spec.required_fences else None,
            crash_point=self,
            kernel=kernel,
            peers=self,
        )
        self.desk = FailsafeVoter(self.knowledge, remembered, clock)
        self.group = GroupLoop(self.tools, self, Reports(decided=(self._decided,), finished=(self._finished,)), NoWatch())
        if with_service and world.plan.has_vip:
            self.tools.vips = Vips((VipFollower(self),), clock, self.group.vips_changed)

    # ------------------------------------------------------------------ lifecycle

    @property
    def runs(self) -> bool:
        return not self.has_ended and not self.is_frozen and self.host.is_running

    def start(self) -> None:
        self.loop.create_task(self.group.start(), name="start")
        self.turn()

    def watchdog_started(self) -> None:
        """Reconnect to a restarted watchdog, as app.py does. The old watchdog's deadline is no longer armed."""
        if self.tools.watchdog is not None and not self.watchdog.alive and self.watchdog.connect():
            self.loop.create_task(self.group.watchdog_came_back(), name="watchdog came back")

    def end(self) -> None:
        """Mark the process as killed."""
        self.has_ended = True
        self.world.graveyard.append(self)

    def deliver(self, callback: Callable[..., None], *args: object) -> None:
        """Run a callback in this process. A frozen process runs it when it resumes."""
        if self.has_ended:
            return
        if not self.runs:
            if len(self._inbox) < 1000:
                self._inbox.append(lambda: callback(*args))
            return
        self.loop.call_soon(callback, *args)
        if not self.loop.is_turning:
            self.turn()

    def after(self, seconds: float, callback: Callable[[], None]) -> None:
        """Run a callback in this process after `seconds` on the host's clock."""
        self.world.after(self.host.clocks.world_delay_s(seconds), lambda: self.deliver(callback))

    def catch_up(self) -> None:
        """Run the callbacks that arrived, and the timers that became due, while the process was frozen."""
        if not self.runs:
            return
        inbox = self._inbox
        self._inbox = []
        for callback in inbox:
            self.loop.call_soon(callback)
        self.turn()

    def turn(self) -> None:
        """Run everything that is due, and schedule the next run."""
        if not self.runs:
            return
        self.loop.turn()
        if self.loop.troubles:
            raise AssertionError(f"{self.host.name}: {self.loop.troubles[0]}")
        self._turn_later()

    def check(self) -> None:
        """Raise the exception with which one of the control loop's tasks failed, if any."""
        failed = self.group.failed
        if failed is not None:
            raise failed

    def _turn_later(self) -> None:
        next_at = self.loop.next_at()
        if next_at is None:
            return
        now_s = self.world.now_s
        at_s = now_s + max(0.0, (next_at - self.loop.turned_at_s) / self.host.clocks.raw_rate)
        if at_s < self._turn_at_s - 1e-9 or self._turn_at_s <= now_s:
            self._turn_at_s = at_s
            self.world.at(at_s, self._timer)

    def _timer(self) -> None:
        if self._turn_at_s <= self.world.now_s + 1e-9:
            self._turn_at_s = float("inf")
            self.turn()

    # ------------------------------------------------------------------ events and probes

    def service_died(self) -> None:
        self.group.service_died()

    async def ask(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Implement `LeaderProbe`: return whether that member's service accepts writes, as seen from this host."""
        target = self.world.hosts[node]
        linked = self.world.network.are_linked(self.host.name, node)
        is_reachable = linked and target.is_running and not target.is_out_of_reach
        answer = target.database.answer() if is_reachable else None
        if answer is None:
            await asyncio.sleep(timeout_s)
            return False, "no answer"
        return answer

    async def ask_promise(self, node: str, question: Question, timeout_s: float) -> PromiseReply:
        """Implement `PeerTransport`: return the other agent's reply, or raise `PeerError` after the timeout."""
        future: asyncio.Future[PromiseReply | None] = self.loop.create_future()
        self.loop.call_later(timeout_s, _settle, future, None)
        here = self.host.name
        network = self.world.network

        def arrive() -> None:
            life = self.world.hosts[node].life
            if life is not None:
                life.deliver(life.answer_later, question, reply)

        def reply(answer: PromiseReply) -> None:
            network.send(node, here, lambda: self.deliver(_settle, future, answer))

        network.send(here, node, arrive)
        answer = await future
        if answer is None:
            raise PeerError(f"{node} does not answer")
        return answer

    def answer_later(self, question: Question, reply: Callable[[PromiseReply], None]) -> None:
        """Handle a peer's request for a failsafe acknowledgement in a new task."""

        async def answer() -> None:
            reply(await self.desk.answer(question))

        self.loop.create_task(answer(), name="answer")

    # ------------------------------------------------------------------ callbacks

    def passing(self, command: str, step: str) -> None:
        """Report that a command is about to run a step, so that a fault can kill the agent between any two steps."""
        self.world.passing(self.host, command, step)

    def _decided(self, view: View, decision: Decision, now: Instant) -> None:  # noqa: ARG002
        self.world.decided(self.host, decision)

    def _finished(self, finished: Finished) -> None:
        if not isinstance(finished.command, RenewLease) or not finished.ok:
            self.world.say(self.host.name, f"{'done' if finished.ok else 'FAILED'} {finished.command.stored_as}", finished.sentence)


def _settle(future: asyncio.Future[PromiseReply | None], answer: PromiseReply | None) -> None:
    if not future.done():
        future.set_result(answer)
