"""A simulated service without data, and its adapters, for `runs: leader` and `runs: everywhere`.

With `runs: leader`, the service is active while any of its processes is alive. With `runs: everywhere`, only the VIP shows which host is
the leader. A marker on the host's disk preserves that across agent restarts, and a fence kills nothing.
"""

from dataclasses import dataclass
from typing import ClassVar

from actions.base import ActionError, Guard
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.view import ServiceState, ServiceView
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.instant import has_passed
from agent.toolkit.polling import Polling
from agent.watchdog.deadline import TargetKind
from tests.simulator.host import Host
from tests.simulator.postgres import Database
from tests.simulator.replication import Replication
from tests.simulator.service import POLL_S, PROMOTE_TIMEOUT_S, SimulatedService


class NoReplication(Replication):
    """The replication of a service without data, which does nothing."""

    def step(self) -> None:
        """Do nothing, because there is no data."""


# ------------------------------------------------------------------ the service


class DatalessService(Database):
    """The base class of simulated services without data."""

    __slots__ = ()

    def describe(self) -> str:
        return ""


@dataclass(slots=True)
class LeaderOnlyService(DatalessService):
    """A service with `runs: leader`. It already has processes while it starts, and a fence finds them."""

    watchdog_poll_s = 0.25

    state: ServiceState = ServiceState.DOWN
    sealed: bool = False
    """A manual start makes it active."""

    @property
    def seems_active(self) -> bool | None:
        return self.is_running

    def is_standby_of(self, leader: str) -> bool:
        del leader
        return not self.is_running

    def start(self) -> None:
        if not self.is_running:
            self.generation += 1
            self.state = ServiceState.PRIMARY

    def end_promotion(self, timeline: int, *, is_requester_running: bool) -> str:
        del timeline, is_requester_running
        self.state = ServiceState.PRIMARY
        self.promoting = None
        return "it is the active one"


@dataclass(slots=True)
class EverywhereService(DatalessService):
    """A service with `runs: everywhere`. `promoted_in_boot` is the boot in which this node was promoted, and is void in any other."""

    is_killed_by_fence: ClassVar[bool] = False

    host: Host
    promoted_in_boot: int | None = None

    @property
    def is_serving(self) -> bool:
        return self.is_running and not self.is_frozen and self.host.vip.is_assigned

    @property
    def seems_active(self) -> bool | None:
        return self.host.vip.is_assigned

    def is_standby_of(self, leader: str) -> bool:
        del leader
        return self.state is ServiceState.STANDBY

    def probe(self) -> tuple[bool, str] | None:
        """Return whether this host's agent reports that it is the leader, and a message, or None if the agent is not running.

        The agent is probed because the service itself does not know whether it runs on the leader.
        """
        agent = self.host.agent
        if agent is None or not agent.is_running:
            return None
        deadline = agent.tools.effective_deadline
        is_before_deadline = deadline is not None and not has_passed(deadline, self.host.now())
        is_leader = is_before_deadline and agent.runtime_state.service.state is ServiceState.PRIMARY
        return is_leader, f"its agent says that it {'leads' if is_leader else 'does not lead'}"

    def start(self) -> None:
        if not self.is_running:
            self.generation += 1
            self.state = ServiceState.PRIMARY if self.promoted_in_boot == self.host.boot_number else ServiceState.STANDBY

    def end_promotion(self, timeline: int, *, is_requester_running: bool) -> str:
        del timeline, is_requester_running
        self.state = ServiceState.PRIMARY
        self.promoting = None
        self.promoted_in_boot = self.host.boot_number
        return "this node may take the VIP"

    def clear_leader_marker(self) -> None:
        """Remove the leader's marker. The service keeps running."""
        self.promoted_in_boot = None
        self.promoting = None
        if self.is_running:
            self.state = ServiceState.STANDBY


# ------------------------------------------------------------------ the adapters


class LeaderOnlyAdapter(SimulatedService):
    """The adapter for `runs: leader`. `_is_ready` means that this agent process prepared the service, and nothing has changed since."""

    guarded_as = TargetKind.FOLDER
    suspend = None  # type: ignore[assignment]  # so that it does not implement SupportsSuspension
    _is_ready = False

    async def read(self, timeout_s: float) -> ServiceView:  # noqa: ARG002 - nothing can time out
        if self._database.is_running:
            self._is_ready = False
            return self._view_of(ServiceState.PRIMARY)
        return self._view_of(ServiceState.STANDBY if self._is_ready else ServiceState.DOWN)

    @staticmethod
    def _view_of(state: ServiceState) -> ServiceView:
        return ServiceView(state, position=FIXED_POSITION, sealed=True)

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:  # noqa: ARG002 - nothing is started
        self._is_ready = True

    async def stop(self, guard: Guard) -> Position | None:
        """Stop the service, by force if it does not exit by itself."""
        await guard.step("stop")
        self._is_ready = False
        await self._sleep_between(0.01, 0.3)
        self._host.kill_service("stopped")
        return None if self._host.refuses_to_stop else FIXED_POSITION

    async def fence(self, guard: Guard) -> None:
        self._is_ready = False
        await super().fence(guard)

    async def stop_receiving(self, guard: Guard) -> Position:  # noqa: ARG002 - there is nothing to stop
        return FIXED_POSITION

    async def follow(self, leader: str, guard: Guard) -> None:
        """Do nothing, because there is no replication."""

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:  # noqa: ARG002
        raise ActionError("a service without data cannot be rebuilt")

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        del sync_names, promotions, may_start_alone
        guard.permit()
        await guard.step("promote")
        await self._activate()
        try:
            guard.permit()
        except ActionError:
            await self.fence(guard)
            raise

    async def _activate(self) -> None:
        """Start the service, and wait until it is running."""
        database = self._database
        self._maybe_fail("the start")
        if not database.is_running:
            database.state = ServiceState.STARTING
            self._host.begin_promotion(0, self._agent)
        await Polling(PROMOTE_TIMEOUT_S, POLL_S).until(lambda: database.promoting is None)
        if database.state is not ServiceState.PRIMARY:
            raise ActionError("it was started and does not run")
        self._is_ready = False

    async def seal(self, guard: Guard) -> None:
        """Do nothing, because it always counts as sealed."""

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        """Do nothing, because there are no commits that could wait."""


class EverywhereAdapter(LeaderOnlyAdapter):
    """The adapter for `runs: everywhere`, where promotion only sets a marker."""

    guarded_as = TargetKind.ADDRESSES

    @property
    def _service(self) -> EverywhereService:
        service = self._host.database
        assert isinstance(service, EverywhereService)
        return service

    async def read(self, timeout_s: float) -> ServiceView:  # noqa: ARG002 - nothing can time out
        if not self._service.is_running:
            self._is_ready = False
            return self._view_of(ServiceState.DOWN)
        if self._service.state is ServiceState.PRIMARY:
            return self._view_of(ServiceState.PRIMARY)
        return self._view_of(ServiceState.STANDBY if self._is_ready else ServiceState.DOWN)

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:
        del finish_recovery
        if not self._service.is_running:
            await guard.step("start")
            await self._sleep_between(0.1, 0.5)
            self._maybe_fail("the start")
            self._service.start()
        self._is_ready = True

    async def stop(self, guard: Guard) -> Position | None:
        await guard.step("stop")
        self._demote()
        return FIXED_POSITION

    async def fence(self, guard: Guard) -> None:  # noqa: ARG002 - always permitted
        self._demote()

    def _demote(self) -> None:
        self._is_ready = False
        self._service.clear_leader_marker()

    async def _activate(self) -> None:
        if self._service.is_running:
            self._cluster.log_event(self._host.name, "service.promoted", self._service.end_promotion(0, is_requester_running=True))
            self._invariants.on_promotion(self._host, self._agent)
        else:
            self._service.promoted_in_boot = self._host.boot_number
