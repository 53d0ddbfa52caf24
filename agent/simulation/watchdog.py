"""A simulated watchdog that uses the real deadline rules (agent/watchdog/deadline.py), and an agent's connection to it.

Only the process is simulated. It can be dead or frozen, a fence takes some time within fence_budget, and a service that must not be
writable is polled. The watchdog outlives the agent.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

from agent.group.fences.watchdog_client import Armed
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant
from agent.watchdog import deadline as rules
from agent.watchdog.deadline import Deadline, GroupState, Kind, Moment, Refusal, Target

if TYPE_CHECKING:
    from agent.simulation.host import Host
    from agent.simulation.life import AgentProcess

RESTART_S = 0.1
FENCE_S = (0.001, 0.03)
TIMEOUT_S = 2.0
FOUND_S = 0.2


class HostWatchdog:
    """The watchdog process. It guards only registered services, and remembers registrations across its own restart."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._world = host.world
        self.state: GroupState | None = None
        self.is_alive = True
        self.is_frozen = False
        self.number = 0
        """A counter that increases with each restart."""
        self._fencing = False
        self._is_on_trial = False
        self.acknowledged: Instant | None = None
        """The last deadline that the agent handed over in this boot."""

    # ------------------------------------------------------------------ lifecycle

    def kill(self) -> None:
        """Kill the process (SIGKILL). Its supervisor restarts it with its registration and any pause, but without a deadline."""
        self.is_alive = False
        self.is_frozen = False
        self._fencing = False
        self.number += 1
        number = self.number
        self._world.after(RESTART_S, lambda: self.start() if self.number == number and self._host.is_up else None)

    def start(self) -> None:
        self.is_alive = True
        self._is_on_trial = False
        if self.state is not None:
            pause = self.state.deadline if self.state.suspended else None
            self.state = GroupState(self.state.target) if pause is None else rules.recall_pause(GroupState(self.state.target), pause)
            self._look_later()
        self._tell_agent()

    def _tell_agent(self) -> None:
        """Let the agent find the watchdog at its next connection attempt."""
        life = self._host.life
        if life is not None:
            self._world.after(self._world.rng.uniform(0.0, FOUND_S), lambda: life.deliver(life.watchdog_started))

    def tell_agent_later(self) -> None:
        """Let the agent reconnect some time after it has dropped a connection."""
        self._world.after(self._world.rng.uniform(0.1, 1.0), self._tell_agent)

    def reboot(self) -> None:
        """Reset the watchdog after a boot of the host. Only the registration remains."""
        self.number += 1
        self.is_alive = True
        self.is_frozen = False
        self._fencing = False
        self.acknowledged = None
        self._is_on_trial = False
        if self.state is not None:
            self.state = GroupState(self.state.target)

    def thaw(self) -> None:
        self.is_frozen = False
        self.turn()

    @property
    def works(self) -> bool:
        return self.is_alive and not self.is_frozen and self._host.is_up and not self._host.is_frozen

    def now(self) -> Moment:
        here = self._host.now()
        return Moment(here.boot_ns, here.raw_ns)

    # ------------------------------------------------------------------ fencing

    def turn(self) -> None:
        """Fence the service if its deadline has passed, or if it is writable without a valid deadline."""
        if not self.works or self.state is None:
            return
        self.state = rules.expire(self.state, self.now())
        if self.state.latched:
            self._fence("its deadline passed")
        elif rules.must_hold(self.state, self.now()) and self._host.database.seems_active:
            self.state = rules.demand_fence(self.state)
            self._fence("it was writable without a valid deadline")

    def _fence(self, cause: str) -> None:
        if self._fencing:
            return
        self._fencing = True
        budget_s = self.state.target.fence_budget_s if self.state is not None else 0.3
        low, high = FENCE_S
        took_s = self._world.rng.uniform(low, budget_s * 0.9 if self._world.plan.slow_fences else high)
        number = self.number
        self._world.after(self._host.clocks.world_delay_s(took_s), lambda: self._strike(cause, number))

    def _strike(self, cause: str, number: int) -> None:
        if self.number != number or self.state is None:
            return
        if not self.works:
            self._fencing = False
            return
        self._fencing = False
        if self._host.database.falls_by_fence:
            self._host.fence_service(f"the watchdog: {cause}")
        self._host.take_address("the watchdog")
        self.state = rules.prove_fenced(self.state)

    def _look_later(self) -> None:
        self._world.after(self._host.database.looked_at_every_s, self.turn)

    def service_is_writable(self) -> None:
        """Schedule a poll, which will notice that the service has become writable."""
        if self.state is not None:
            self._look_later()

    def _wait_for_deadline(self) -> None:
        if self.state is None or self.state.deadline is None:
            return
        moment = Instant(*self.state.deadline.at)
        self._world.after(max(0.0, self._host.clocks.until_s(moment, self._world.now_s)) + 0.0005, self.turn)

    # ------------------------------------------------------------------ requests from the agent

    @property
    def _proven(self) -> bool:
        return self._host.database.seems_active is False

    def register(self, target: Target, first: Deadline | None) -> GroupState | Refusal:
        if first is not None:
            result = Refusal.NOT_PROVEN if self.state is not None else rules.adopt(GroupState(target), first, self.now())
            if not isinstance(result, Refusal):
                self.state = result
                self._is_on_trial = True
                self.acknowledged = Instant(*first.at)
                self._wait_for_deadline()
            return result
        self._is_on_trial = False
        if self.state is None:
            self.state = GroupState(target)
            self._look_later()
        else:
            self.state = self.state._replace(target=target)
        return self.state

    def hand_over(self, new: Deadline) -> GroupState | Refusal:
        if self.state is None:
            return Refusal.UNKNOWN_GROUP
        result = rules.hand_over(self.state, new, self.now(), proven_not_writable=self._proven)
        if not isinstance(result, Refusal):
            self.state = result
            self._is_on_trial = False
            self.acknowledged = Instant(*new.at)
            self._wait_for_deadline()
        return result

    def suspend(self, epoch: int) -> GroupState | Refusal:
        if self.state is None:
            return Refusal.UNKNOWN_GROUP
        result = rules.suspend(self.state, epoch, self.now())
        if not isinstance(result, Refusal):
            self.state = result
        return result

    def release(self) -> GroupState | Refusal:
        if self.state is None:
            return Refusal.UNKNOWN_GROUP
        if self._is_on_trial and not self.state.latched:
            left = self.state
            self.state = None
            self.acknowledged = None
            return left
        result = rules.disarm(self.state, self.now(), proven_not_writable=self._proven)
        if not isinstance(result, Refusal):
            self.state = result
        return result


class WatchdogLine:
    """An agent's connection to the watchdog (`agent.group.tools.Watchdog`). It breaks when that watchdog process exits."""

    def __init__(self, life: AgentProcess) -> None:
        self._life = life
        self._watchdog = life.host.watchdog
        self._number = self._watchdog.number

    @property
    def alive(self) -> bool:
        return self._watchdog.is_alive and self._watchdog.number == self._number

    def connect(self) -> bool:
        """Reconnect, and return whether the watchdog is alive."""
        self._number = self._watchdog.number
        return self._watchdog.is_alive

    async def _reach(self, timeout_s: float) -> None:
        """Simulate the transfer of a request. Raise `WatchdogError` if the watchdog is dead, or is frozen until the timeout."""
        await asyncio.sleep(0.0002)
        if self.alive and self._watchdog.is_frozen:
            await asyncio.sleep(timeout_s)
            self._number = -1
            self._watchdog.tell_agent_later()
        if not self.alive:
            raise WatchdogError("there is no connection to the watchdog")

    @staticmethod
    def _refuse(result: GroupState | Refusal) -> None:
        if isinstance(result, Refusal):
            raise WatchdogError(f"the watchdog refused: {result.value}")

    async def register(
        self,
        group: str,  # noqa: ARG002
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: Kind = Kind.POSTGRES,
        first: Armed | None = None,
    ) -> None:
        await self._reach(TIMEOUT_S)
        deadline = None if first is None else Deadline(first.epoch, Moment(first.deadline.boot_ns, first.deadline.raw_ns), first.nonce)
        self._refuse(self._watchdog.register(Target(str(data_dir), uid, fence_budget_s, addresses, kind.value), deadline))

    async def adopt(self, group: str) -> Armed | None:  # noqa: ARG002
        await self._reach(TIMEOUT_S)
        state = self._watchdog.state
        if state is None or state.latched or state.deadline is None:
            return None
        return Armed(state.deadline.epoch, Instant(*state.deadline.at), state.deadline.nonce, state.suspended)

    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:  # noqa: ARG002
        await self._reach(timeout_s)
        self._refuse(self._watchdog.hand_over(Deadline(epoch, Moment(deadline.boot_ns, deadline.raw_ns), nonce)))
        return Armed(epoch, deadline, nonce)

    async def suspend(self, group: str, epoch: int) -> None:  # noqa: ARG002
        await self._reach(TIMEOUT_S)
        self._refuse(self._watchdog.suspend(epoch))

    async def release(self, group: str) -> None:  # noqa: ARG002
        await self._reach(TIMEOUT_S)
        self._refuse(self._watchdog.release())
