"""A simulated watchdog that uses the real deadline rules (agent/watchdog/deadline.py), and an agent's connection to it.

Only the process is simulated. It can be dead or frozen, a fence takes some time within fence_budget, and a service that must not be
writable is polled. The watchdog outlives the agent.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from agent.group.fences.watchdog_client import Armed
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant
from agent.watchdog import deadline as rules
from agent.watchdog.deadline import Deadline, GroupState, Moment, Refusal, Target, TargetKind
from tests.simulator.agent_process import AgentProcess
from tests.simulator.machine import Machine
from tests.simulator.postgres import Database

RESTART_S = 0.1
SUSPENSION_POLL_S = 0.075
FENCE_DURATION_S = (0.001, 0.03)
TIMEOUT_S = 2.0
MAX_RECONNECT_DELAY_S = 0.2


class HostWatchdog:
    """The watchdog process. It guards only registered services, and remembers registrations across its own restart."""

    def __init__(
        self,
        host: Machine,
        database: Database,
        fence: Callable[[str], None],
        change_suspension: Callable[[bool], None],
        agent: Callable[[], AgentProcess | None],
    ) -> None:
        self._host = host
        self._scheduler = host.scheduler
        self._database = database
        self._fence_host = fence
        self._change_suspension = change_suspension
        self._current_agent = agent
        self.state: GroupState | None = None
        self.is_alive = True
        self.is_frozen = False
        self.can_suspend = True
        """False for a watchdog without the privilege."""
        self.generation = 0
        """A counter that increases with each restart."""
        self._is_fencing = False
        self._has_suspended = False
        self._is_poll_scheduled = False
        self._is_provisional = False
        self.last_deadline: Instant | None = None
        """The last deadline that the agent handed over in this boot."""

    # ------------------------------------------------------------------ lifecycle

    def kill(self, restart_s: float = RESTART_S) -> None:
        """Kill the process (SIGKILL). Its supervisor restarts it with its registration, and any pause or unexpired deadline."""
        self.is_alive = False
        self.is_frozen = False
        self._is_fencing = False
        self.generation += 1
        generation = self.generation
        self._scheduler.after(restart_s, lambda: self.start() if self.generation == generation and self._host.is_up else None)

    def start(self) -> None:
        self.is_alive = True
        previous = self.state
        was_provisional = self._is_provisional
        self._is_provisional = False
        if previous is not None:
            self.state = GroupState(previous.target)
            if previous.deadline is not None and previous.paused:
                self.state = rules.restore_pause(self.state, previous.deadline)
            elif previous.deadline is not None and rules.is_counting_down(previous) and not was_provisional:
                self.state = rules.restore_deadline(self.state, previous.deadline, self.now())
                self._schedule_deadline_check()
            self._schedule_poll()
        self._notify_agent()

    def _notify_agent(self) -> None:
        """Notify the agent that the watchdog has started, after a random delay that simulates its next connection attempt."""
        agent = self._current_agent()
        if agent is not None:
            self._scheduler.after(self._scheduler.rng.uniform(0.0, MAX_RECONNECT_DELAY_S), lambda: agent.deliver(agent.on_watchdog_started))

    def notify_agent_later(self) -> None:
        """Let the agent reconnect some time after it has dropped a connection."""
        self._scheduler.after(self._scheduler.rng.uniform(0.1, 1.0), self._notify_agent)

    def reboot(self) -> None:
        """Reset the watchdog after a boot of the host. Only the registration remains."""
        self.generation += 1
        self.is_alive = True
        self.is_frozen = False
        self._is_fencing = False
        self.last_deadline = None
        self._is_provisional = False
        if self.state is not None:
            self.state = GroupState(self.state.target)

    def thaw(self) -> None:
        self.is_frozen = False
        self.enforce()

    @property
    def is_working(self) -> bool:
        return self.is_alive and not self.is_frozen and self._host.is_up and not self._host.is_frozen

    def now(self) -> Moment:
        instant = self._host.now()
        return Moment(instant.boot_ns, instant.raw_ns)

    # ------------------------------------------------------------------ fencing

    def enforce(self) -> None:
        """Fence the service if its deadline has passed, or if it is writable without a valid deadline."""
        if not self.is_working or self.state is None:
            return
        self.state = rules.expire(self.state, self.now())
        if self._current_agent() is None:
            self.state = rules.abandon_suspension(self.state)
        if self.state.latched:
            self._fence("its deadline passed")
        elif self.state.suspended_until is not None:
            self._keep_suspended(self.state)
        elif rules.must_hold(self.state, self.now()) and self._database.seems_active:
            self.state = rules.begin_fence(self.state)
            self._fence("it was writable without a valid deadline")

    def _keep_suspended(self, state: GroupState) -> None:
        """Suspend the service, or verify that it is still suspended. Otherwise kill it."""
        database = self._database
        if database.is_running and not database.has_closed_sockets and not self._has_suspended:
            self._has_suspended = True
            self._change_suspension(True)  # noqa: FBT003
        if not (database.is_suspended and database.has_closed_sockets):
            self.state = rules.begin_fence(state)
            self._fence("it was not stopped during its suspension")
        elif not self._is_poll_scheduled:
            self._is_poll_scheduled = True
            self._scheduler.after(SUSPENSION_POLL_S, self._poll_suspended_service)

    def _poll_suspended_service(self) -> None:
        self._is_poll_scheduled = False
        self.enforce()

    def _fence(self, cause: str) -> None:
        if self._is_fencing:
            return
        self._is_fencing = True
        budget_s = self.state.target.fence_budget_s if self.state is not None else 0.3
        low, high = FENCE_DURATION_S
        duration_s = self._scheduler.rng.uniform(low, budget_s * 0.9 if self._scheduler.plan.slow_fences else high)
        generation = self.generation
        self._scheduler.after(self._host.clocks.world_delay_s(duration_s), lambda: self._finish_fence(cause, generation))

    def _finish_fence(self, cause: str, generation: int) -> None:
        if self.generation != generation or self.state is None:
            return
        if not self.is_working:
            self._is_fencing = False
            return
        self._is_fencing = False
        self._fence_host(cause)
        self.state = rules.mark_fenced(self.state)

    def _schedule_poll(self) -> None:
        self._scheduler.after(self._database.watchdog_poll_s, self.enforce)

    def on_service_writable(self) -> None:
        """Schedule a poll, which will notice that the service has become writable."""
        if self.state is not None:
            self._schedule_poll()

    def _schedule_deadline_check(self) -> None:
        if self.state is None or self.state.deadline is None:
            return
        moment = Instant(*self.state.deadline.at)
        self._scheduler.after(max(0.0, self._host.clocks.until_s(moment, self._scheduler.now_s)) + 0.0005, self.enforce)

    # ------------------------------------------------------------------ requests from the agent

    @property
    def _is_proven_not_writable(self) -> bool:
        return self._database.seems_active is False

    def register(self, target: Target, initial: Deadline | None) -> GroupState | Refusal:
        if initial is not None:
            result = Refusal.NOT_PROVEN if self.state is not None else rules.adopt(GroupState(target), initial, self.now())
            if not isinstance(result, Refusal):
                self.state = result
                self._is_provisional = True
                self.last_deadline = Instant(*initial.at)
                self._schedule_deadline_check()
            return result
        self._is_provisional = False
        if self.state is None:
            self.state = GroupState(target)
            self._schedule_poll()
        else:
            self.state = self.state._replace(target=target)
        return self.state

    def hand_over(self, deadline: Deadline) -> GroupState | Refusal:
        if self.state is None:
            return Refusal.UNKNOWN_GROUP
        return self._move_deadline(rules.hand_over(self.state, deadline, self.now(), proven_not_writable=self._is_proven_not_writable))

    def end_suspension(self, deadline: Deadline) -> GroupState | Refusal:
        return Refusal.UNKNOWN_GROUP if self.state is None else self._move_deadline(rules.end_suspension(self.state, deadline, self.now()))

    def _move_deadline(self, result: GroupState | Refusal) -> GroupState | Refusal:
        if isinstance(result, Refusal):
            return result
        assert self.state is not None
        assert result.deadline is not None
        was_suspended = self.state.suspended_until is not None
        self.state = result
        self._is_provisional = self._has_suspended = False
        self.last_deadline = Instant(*result.deadline.at)
        self._schedule_deadline_check()
        if was_suspended:
            self._change_suspension(False)  # noqa: FBT003
        return result

    def apply(self, transition: Callable[[GroupState, Moment], GroupState | Refusal]) -> GroupState | Refusal:
        """Carry out a request that changes only the state, and then enforce that state."""
        result = Refusal.UNKNOWN_GROUP if self.state is None else transition(self.state, self.now())
        if not isinstance(result, Refusal):
            self.state = result
            if result.latched or result.suspended_until is not None:
                self.enforce()
        return result

    def abandon_suspension(self) -> None:
        self.apply(lambda state, _: rules.abandon_suspension(state))

    def release(self) -> GroupState | Refusal:
        if self.state is None:
            return Refusal.UNKNOWN_GROUP
        if self._is_provisional and not self.state.latched:
            released_state = self.state
            self.state = None
            self.last_deadline = None
            return released_state
        self.abandon_suspension()
        result = rules.disarm(self.state, self.now(), proven_not_writable=self._is_proven_not_writable)
        if not isinstance(result, Refusal):
            self.state = result
        return result


class WatchdogConnection:
    """An agent's connection to the watchdog (`agent.group.context.Watchdog`). It breaks when that watchdog process exits."""

    def __init__(self, watchdog: HostWatchdog) -> None:
        self._watchdog = watchdog
        self._generation = self._watchdog.generation

    @property
    def alive(self) -> bool:
        return self._watchdog.is_alive and self._watchdog.generation == self._generation

    def connect(self) -> bool:
        """Reconnect, and return whether the watchdog is alive."""
        self._generation = self._watchdog.generation
        return self._watchdog.is_alive

    async def _send(self, timeout_s: float) -> None:
        """Simulate the transfer of a request. Raise `WatchdogError` if the watchdog is dead, or is frozen until the timeout."""
        await asyncio.sleep(0.0002)
        if self.alive and self._watchdog.is_frozen:
            await asyncio.sleep(timeout_s)
            self._generation = -1
            self._watchdog.notify_agent_later()
        if not self.alive:
            raise WatchdogError("there is no connection to the watchdog")

    @staticmethod
    def _raise_if_refused(result: GroupState | Refusal) -> None:
        if isinstance(result, Refusal):
            raise WatchdogError(f"the watchdog refused: {result.value}")

    async def register(
        self,
        group: str,  # noqa: ARG002
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: TargetKind = TargetKind.POSTGRES,
        initial: Armed | None = None,
    ) -> None:
        await self._send(TIMEOUT_S)
        deadline = (
            None if initial is None else Deadline(initial.epoch, Moment(initial.deadline.boot_ns, initial.deadline.raw_ns), initial.nonce)
        )
        self._raise_if_refused(self._watchdog.register(Target(str(data_dir), uid, fence_budget_s, addresses, kind.value), deadline))

    async def adopt(self, group: str) -> Armed | None:  # noqa: ARG002
        await self._send(TIMEOUT_S)
        self._watchdog.abandon_suspension()
        state = self._watchdog.state
        if state is None or state.latched or state.deadline is None:
            return None
        return Armed(state.deadline.epoch, Instant(*state.deadline.at), state.deadline.nonce, state.paused)

    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:  # noqa: ARG002
        await self._send(timeout_s)
        self._raise_if_refused(self._watchdog.hand_over(Deadline(epoch, Moment(deadline.boot_ns, deadline.raw_ns), nonce)))
        return Armed(epoch, deadline, nonce)

    async def pause(self, group: str, epoch: int) -> None:  # noqa: ARG002
        await self._send(TIMEOUT_S)
        self._raise_if_refused(self._watchdog.apply(lambda state, now: rules.pause(state, epoch, now)))

    async def allow_suspension(self, group: str, epoch: int, limit_s: float, spared: tuple[str, ...], timeout_s: float) -> None:  # noqa: ARG002
        await self._send(timeout_s)
        if not self._watchdog.can_suspend:
            raise WatchdogError("the watchdog cannot suspend the service")
        limit_ns = int(limit_s * rules.NANOSECONDS)
        self._raise_if_refused(self._watchdog.apply(lambda state, now: rules.allow_suspension(state, epoch, limit_ns, now)))

    async def suspend(self, group: str, epoch: int, timeout_s: float) -> None:  # noqa: ARG002
        await self._send(timeout_s)
        self._raise_if_refused(self._watchdog.apply(lambda state, now: rules.suspend(state, epoch, now)))

    async def end_suspension(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:  # noqa: ARG002
        await self._send(timeout_s)
        self._raise_if_refused(self._watchdog.end_suspension(Deadline(epoch, Moment(deadline.boot_ns, deadline.raw_ns), nonce)))
        return Armed(epoch, deadline, nonce)

    async def unregister(self, group: str) -> None:
        raise AssertionError(f"every simulated agent is admitted to {group}")

    async def release(self, group: str) -> None:  # noqa: ARG002
        await self._send(TIMEOUT_S)
        self._raise_if_refused(self._watchdog.release())
