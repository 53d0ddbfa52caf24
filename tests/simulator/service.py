"""The adapter for the simulated Postgres (`agent.engines.contract.Service`). It follows the steps of the real actions in order.

Each action takes time, may fail at random, and changes the database only while this agent process is alive. The exception is a promotion,
which finishes by itself once it was requested.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from actions.base import ActionError, Guard
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.polling import Polling
from agent.watchdog.deadline import TargetKind
from tests.simulator.agent_process import AgentProcess
from tests.simulator.host import Host
from tests.simulator.postgres import SYSTEM_IDENTIFIER, Database
from tests.simulator.replication import Replication

POLL_S = 0.05
PROMOTE_TIMEOUT_S = 10.0
STOP_TIMEOUT_S = 3.0
STREAM_END_WAIT_S = 1.0
FETCH_TIMEOUT_S = 1.0
DISK_TIMEOUT_S = 60.0
SYNC_NAMES_TIMEOUT_S = 5.0
FOLLOW_TIMEOUT_S = 10.0
WAL_STALL_S = 10.0
OUTDATED_MESSAGE = "its settings are too low"


def committed_lsn(database: Database) -> int:
    """Return the position after the last write of a client."""
    return next((lsn for lsn in range(database.lsn, 0, -1) if database.log[lsn - 1] >= 0), 0)


class SimulatedService:
    """The Postgres adapter of one agent process."""

    data_dir = Path("/data")
    owner_uid = 1000
    guarded_as = TargetKind.POSTGRES

    def __init__(self, replication: Replication, host: Host, agent: AgentProcess) -> None:
        self._replication = replication
        self._cluster = replication.cluster
        self._invariants = replication.invariants
        self._host = host
        self._agent = agent
        self._wrote_to: Position | None = None
        """As in the real adapter, the last position at which it was seen as a primary, unless it was seen as a standby since."""

    @property
    def _database(self) -> Database:
        return self._host.database

    def main_pid(self) -> int | None:
        """Return None, because the world reports the server's exit."""
        return None

    async def close(self) -> None:
        """Do nothing, because there is no connection to close."""

    # ------------------------------------------------------------------ state

    async def read(self, timeout_s: float) -> ServiceView:
        database = self._database
        if database.is_stopped:
            await asyncio.sleep(timeout_s)
            if self._database.is_stopped:
                return self._view(database, ServiceState.HUNG)
        return self._view(database, database.state)

    def _view(self, database: Database, state: ServiceState) -> ServiceView:
        is_responding = state in (ServiceState.STANDBY, ServiceState.PRIMARY)
        if not database.initialised:
            return ServiceView(ServiceState.DOWN, initialised=False)
        if state is ServiceState.HUNG:
            return ServiceView(state, is_busy=database.is_busy)
        if state is ServiceState.STARTING:
            return ServiceView(state, restart_reason="it needs WAL before it accepts connections")
        if database.is_stopping:
            return ServiceView(ServiceState.STARTING, is_stopping=True)
        if is_responding:
            self._wrote_to = database.position if state is ServiceState.PRIMARY else None
        outdated_reason = OUTDATED_MESSAGE if database.is_outdated and is_responding else ""
        stalled_s = 0.0 if database.stalled_since_s is None else self._cluster.now_s - database.stalled_since_s
        is_wal_stalled = state is ServiceState.PRIMARY and stalled_s >= WAL_STALL_S
        disk_problem = "its disk is full" if database.is_full else "its disk hangs" * is_wal_stalled
        return ServiceView(
            state=state,
            is_waiting_for_disk=is_wal_stalled or (state is ServiceState.DOWN and database.stalled_since_s is not None),
            position=database.position if is_responding else self._position_offline(database),
            is_position_final=state is ServiceState.DOWN and database.checkpoint == database.lsn,
            history=database.history,
            system_identifier=SYSTEM_IDENTIFIER,
            upstream=database.upstream if is_responding else None,
            receiving=database.receiving and is_responding,
            sealed=database.sealed,
            sync_names=database.sync_names if is_responding else (),
            is_delayed=database.is_delayed and state is ServiceState.STANDBY,
            sync_effective_lsn=database.effective_lsn,
            has_unprotected_commits=self._cluster.plan.commits_locally,
            impersonated=database.impersonated if state is ServiceState.PRIMARY else (),
            replicas=tuple(database.replicas()) if is_responding else (),
            unhealthy_reason=disk_problem or outdated_reason,
            restart_reason=outdated_reason,
            pending_restore="a point-in-time restore is not finished" if database.has_pending_restore else "",
            last_write_wall_s=self._cluster.written_wall_s.get(database.log[-1]) if state is ServiceState.STANDBY else None,
            committed_lsn=committed_lsn(database) if state is ServiceState.PRIMARY else None,
        )

    def _position_offline(self, database: Database) -> Position:
        """Return the position of the last checkpoint, or a later one if this agent process saw the server write more."""
        position = Position(database.timeline, database.checkpoint)
        last_seen = self._wrote_to
        return position if last_seen is None or last_seen.timeline != position.timeline else max(last_seen, position)

    # ------------------------------------------------------------------ actions

    async def _sleep_between(self, low_s: float, high_s: float) -> None:
        await asyncio.sleep(self._cluster.rng.uniform(low_s, high_s))

    async def _wait_while(self, condition: Callable[[], bool], timeout_s: float) -> None:
        """Wait until the condition is false. Raises ActionError on timeout."""
        if not await Polling(timeout_s, POLL_S).until(lambda: not condition()):
            raise ActionError(f"timed out after {timeout_s:g} s")

    def _maybe_fail(self, action: str) -> None:
        if self._cluster.rng.random() < self._cluster.action_failures:
            raise ActionError(f"injected failure: {action}")

    def _require_running(self) -> Database:
        database = self._database
        if not database.is_running or database.is_stopped:
            raise ActionError("it does not answer")
        return database

    async def start(self, guard: Guard) -> None:
        database = self._database
        archive = None if database.is_running else database.archive
        await self.start_isolated(guard, finish_recovery=False)
        if archive is not None and database.is_running and database.timeline < archive.timeline:
            self._invariants.losses.on_overwrite(self._database, archive)
            database.copy_from(archive)

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:  # noqa: ARG002 - recovery always finishes here
        database = self._database
        if database.is_running:
            return
        await guard.step("seal")
        database.sealed = True
        await guard.step("start")
        await self._sleep_between(0.1, 0.5)
        if not database.initialised:
            raise ActionError("there is no data to start")
        self._maybe_fail("the start")
        await self._wait_while(lambda: database.stalled_since_s is not None, DISK_TIMEOUT_S)
        if not database.is_running:
            database.upstream = None
            database.start()

    async def flush(self) -> None:
        if self._cluster.plan.has_slow_shutdowns and self._database.is_writable:
            await self._sleep_between(0.8 * self._host.checkpoint_s, self._host.checkpoint_s)

    async def stop(self, guard: Guard) -> Position | None:
        """Stop the server cleanly, after its standbys have received everything.

        Return the final position, or None if they did not catch up in time.
        """
        database = self._database
        await guard.step("stop")
        if self._host.refuses_to_stop:
            raise ActionError("it does not stop")
        await self._wait_while(lambda: database.is_running and database.stalled_since_s is not None, DISK_TIMEOUT_S)
        if database.is_stopped:
            await asyncio.sleep(STOP_TIMEOUT_S)
        is_slow = self._cluster.plan.has_slow_shutdowns and database.is_serving
        if is_slow:
            self._host.begin_stop(self._host.shutdown_s + 2 * STOP_TIMEOUT_S)
            await self._sleep_between(0.5 * self._host.shutdown_s, self._host.shutdown_s)
        is_clean = database.is_running and not database.is_stopped
        if is_clean:
            await Polling(STOP_TIMEOUT_S, POLL_S).until(lambda: not self._has_lagging_standby(database))
        is_clean = is_clean and database.is_running and not self._has_lagging_standby(database)
        position = database.position
        if database.is_running and not database.is_stopped:
            database.shut_down()
        standbys = [self._cluster.hosts[name] for name in database.senders] if is_slow else []
        self._host.kill_service("stopped")
        for standby in standbys:
            if standby.database.upstream == self._host.name:
                standby.database.receiving = False
                standby.notify_agent_of_exit()
        return position if is_clean else None

    def _has_lagging_standby(self, database: Database) -> bool:
        return any(sender.flushed_lsn < database.lsn for sender in database.senders.values())

    async def fence(self, guard: Guard) -> None:  # noqa: ARG002 - nothing may delay a fence
        await self._sleep_between(0.002, 0.03)
        self._host.fence_service("its agent")

    async def suspend(self) -> None:
        await self._sleep_between(0.002, 0.03)
        self._database.is_suspended = self._database.is_running
        self._invariants.on_fence(self._host, "suspended by its agent")

    async def stop_receiving(self, guard: Guard) -> Position:
        database = self._require_running()
        await guard.step("stop_receiving")
        await self._sleep_between(0.01, 0.08)
        if self._require_running() is not database or database.state is not ServiceState.STANDBY:
            raise ActionError("the server is not a standby")
        database.upstream = None
        database.receiving = False
        return database.position

    async def follow(self, leader: str, guard: Guard) -> None:
        database = self._require_running()
        await guard.step("follow")
        await self._sleep_between(0.02, 0.15)
        if self._require_running().state is not ServiceState.STANDBY:
            raise ActionError("the server is not a standby")
        self._maybe_fail("to follow")
        database.upstream = leader
        database.receiving = False
        async with guard.wait.scope():
            if not await Polling(FOLLOW_TIMEOUT_S, POLL_S).until(lambda: self._require_running().receiving):
                raise ActionError(f"no stream from {leader} within {FOLLOW_TIMEOUT_S:g} s")

    async def wait_for_stream_end(self) -> bool:
        return await Polling(STREAM_END_WAIT_S, POLL_S).until(lambda: not self._require_running().receiving)

    async def fetch_wal(self, source: str, lsn: int, guard: Guard) -> bool:
        database = self._require_running()
        await guard.step("fetch")
        await self._sleep_between(0.01, 0.08)
        self._maybe_fail("to fetch WAL")
        self._require_running().upstream = source
        return await Polling(FETCH_TIMEOUT_S, POLL_S).until(lambda: database.lsn >= lsn)

    async def prepare_promotion(self, sync_names: tuple[str, ...] | None) -> None:
        await self._sleep_between(0.01, 0.06)
        database = self._database
        if database.state is ServiceState.STANDBY and not database.is_stopped and not database.is_checkpointer_busy:
            database.sync_names = sync_names or ()

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        if mode is RejoinMode.REWIND:
            await self._rewind(leader, guard)
        else:
            await self._copy(leader, guard)

    async def _rewind(self, leader: str, guard: Guard) -> None:
        database = self._database
        self._require_primary(leader)
        await guard.step("recover")
        self._host.kill_service("stopped for a rewind")
        await guard.step("rewind")
        source = self._require_primary(leader)
        if source.timeline != database.timeline:
            self._invariants.losses.on_overwrite(self._database, source)
        database.initialised = False  # if the rewind is interrupted from here on, only a new base backup helps
        await self._sleep_between(0.3, 1.5)
        source = self._require_primary(leader)
        self._maybe_fail("the rewind")
        if source.timeline != database.timeline:  # for the same timeline number, pg_rewind reports that no rewind is required
            database.copy_from(source)
        database.initialised = True
        await guard.step("settings")
        await self._start_as_standby_of(leader, guard)

    async def _copy(self, leader: str, guard: Guard) -> None:
        database = self._database
        await guard.step("stop")
        self._host.kill_service("stopped for a copy")
        await guard.step("fetch")
        await self._sleep_between(0.8, 3.0)
        source = self._require_primary(leader)
        self._maybe_fail("the copy")
        await guard.step("swap")
        self._invariants.losses.on_overwrite(self._database, source)
        database.initialised = False
        await self._sleep_between(0.01, 0.05)
        database.copy_from(source)
        await self._start_as_standby_of(leader, guard)

    async def _start_as_standby_of(self, leader: str, guard: Guard) -> None:
        await guard.step("start")
        await self._sleep_between(0.1, 0.3)
        await self._wait_while(lambda: self._database.stalled_since_s is not None, DISK_TIMEOUT_S)
        self._database.sealed = True
        self._database.start()
        await guard.step("follow")
        self._database.upstream = leader

    def _require_primary(self, leader: str) -> Database:
        host = self._cluster.hosts[leader]
        is_reachable = host.is_up and not host.is_frozen and self._cluster.network.are_linked(self._host.name, leader)
        if not is_reachable or host.database.state is not ServiceState.PRIMARY or host.database.is_stopped or host.database.is_stopping:
            raise ActionError(f"{leader} does not answer as a primary")
        return host.database

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        database = self._require_running()
        generation = database.generation
        await guard.step("set_sync_names")
        await self._sleep_between(0.01, 0.06)
        if sync_names and may_start_alone and database.is_checkpointer_busy:
            sync_names = ()
        await self._wait_while(lambda: bool(sync_names) and database.is_checkpointer_busy, PROMOTE_TIMEOUT_S)
        self._require_running().sync_names = sync_names or ()
        database.effective_lsn = None
        if database.state is ServiceState.STANDBY:
            await guard.step("place_history")
            await guard.step("promote")
            guard.permit()
            if self._require_running().generation != generation:
                raise ActionError("the server has restarted since the watchdog was armed")
            self._maybe_fail("the promotion")
            if database.is_full:
                raise ActionError("the promotion failed: no space left on device")
            if database.is_outdated:
                self._host.kill_service("it could not be promoted as it was started")
                raise ActionError("it went down while it was promoted")
            timeline = max([database.timeline, *(promotion.timeline for promotion in promotions)]) + 1
            await self._run_promotion(database, timeline, guard)
        await guard.step("seal")
        database.sealed = True
        self._kill_unless_permitted(guard)

    async def _run_promotion(self, database: Database, timeline: int, guard: Guard) -> None:
        self._host.begin_promotion(timeline, self._agent)
        waited_s = 0.0
        while database.promoting is not None:
            self._kill_unless_permitted(guard)
            await asyncio.sleep(POLL_S)
            waited_s += 0.0 if self._host.is_promotion_stuck else POLL_S
            if waited_s > PROMOTE_TIMEOUT_S:
                self._host.kill_service("its promotion came too late")
                raise ActionError("the promotion did not end in time")
        self._kill_unless_permitted(guard)
        if not database.is_writable:
            raise ActionError("it went down while it was promoted")

    def _kill_unless_permitted(self, guard: Guard) -> None:
        try:
            guard.permit()
        except BaseException:
            self._host.kill_service("the promotion was no longer permitted")
            raise

    async def seal(self, guard: Guard) -> None:
        await guard.step("seal")
        self._database.sealed = True

    async def unseal(self, guard: Guard) -> None:
        await guard.step("unseal")
        self._database.sealed = False

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        database = self._require_running()
        await guard.step("set_sync_names")
        guard.permit()
        await self._sleep_between(0.005, 0.05)
        await self._wait_while(lambda: bool(names) != bool(database.sync_names) and database.is_checkpointer_busy, SYNC_NAMES_TIMEOUT_S)
        if self._require_running().state is not ServiceState.PRIMARY:
            raise ActionError("the server is read-only")
        database.sync_names = names
        database.effective_lsn = database.lsn
        self._replication.acknowledge(database)
