"""The process of a simulated agent: its event loop, which stops while it or its host is frozen. agent_wiring.py fills it.

A process that has exited never runs again.
"""

import abc
from collections.abc import Callable

from agent.decision.promise import PromiseReply, PromiseRequest
from agent.group.context import ExecutorContext
from agent.group.failsafe_voter import FailsafeVoter
from agent.group.loop import GroupLoop
from agent.group.runtime_state import GroupRuntimeState
from tests.simulator.loop import VirtualLoop
from tests.simulator.machine import Machine


class AgentProcess(abc.ABC):
    """An agent process from its start to its exit. `is_running` is true while it is alive and not frozen."""

    runtime_state: GroupRuntimeState
    tools: ExecutorContext
    group: GroupLoop
    failsafe_voter: FailsafeVoter

    def __init__(self, host: Machine, number: int) -> None:
        self.host = host
        self.scheduler = host.scheduler
        self.number = number
        self.has_exited = False
        self.is_frozen = False
        self._inbox: list[Callable[[], None]] = []
        self._next_run_s = float("inf")
        self.loop = VirtualLoop(host.monotonic_s)  # type: ignore[abstract]  # it implements only what the agent uses
        self.incarnation = f"{host.name}.{host.boot_number}-{number}"

    # ------------------------------------------------------------------ lifecycle

    @property
    def is_running(self) -> bool:
        return not self.has_exited and not self.is_frozen and self.host.is_running

    def start(self) -> None:
        self.loop.create_task(self.group.start(), name="start")
        self.run_due()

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
        self.scheduler.after(self.host.clocks.world_delay_s(seconds), lambda: self.deliver(callback))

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
        now_s = self.scheduler.now_s
        at_s = now_s + max(0.0, (next_at - self.loop.last_run_s) / self.host.clocks.raw_rate)
        if at_s < self._next_run_s - 1e-9 or self._next_run_s <= now_s:
            self._next_run_s = at_s
            self.scheduler.at(at_s, self._on_timer)

    def _on_timer(self) -> None:
        if self._next_run_s <= self.scheduler.now_s + 1e-9:
            self._next_run_s = float("inf")
            self.run_due()

    # ------------------------------------------------------------------ events

    @abc.abstractmethod
    def on_watchdog_started(self) -> None:
        """Reconnect to a restarted watchdog, as daemon/groups.py does."""

    def on_service_exit(self) -> None:
        self.group.on_service_exit()

    def handle_promise_request(self, request: PromiseRequest, reply: Callable[[PromiseReply], None]) -> None:
        """Handle a peer's request for a failsafe acknowledgement in a new task."""

        async def answer() -> None:
            reply(await self.failsafe_voter.handle_request(request))

        self.loop.create_task(answer(), name="answer")
