"""A simulated Redis and its adapter. The primary role exists only in memory; the configuration file always makes it a replica.

A primary acknowledges a write before any replica has it, unless its replies are held. A replica continues its primary's stream if its
replication ID and offset allow that, and otherwise discards its data for a full synchronisation. Unsaved data is lost when a server stops,
and so is the replication ID if nothing was saved.

With an append-only file, all data survives except the last writes before a power cut, but the replication ID does not. The agent records
the position next to that file, with a short delay.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionError, Guard
from agent.decision.command import RejoinMode
from agent.decision.group import Durability
from agent.decision.lease import Position, Promotion
from agent.decision.view import Branch, Replica, ServiceState, ServiceView
from agent.toolkit.polling import Polling
from agent.watchdog.deadline import TargetKind
from tests.simulator.clocks import UNIX_TIME_S
from tests.simulator.postgres import Database
from tests.simulator.replication import Replication
from tests.simulator.service import POLL_S, SimulatedService, committed_lsn

CATCH_UP_TIMEOUT_S = 1.5
PAUSE_S = 60.0
FULL_SYNC_TIMEOUT_S = 6.0
FULL_SYNC_PROBABILITY = 0.3
"""The probability that a full synchronisation finishes in one step."""
RECORD_INTERVAL_S = 1.0
MAX_RECORDED_POSITIONS = 8
MAX_HELD_WRITES = 8
"""The holder pauses writes when this many wait for the standby."""
MAX_UNSYNCED_WRITES = 10
"""The most writes that a power cut can lose, because the append-only file is synced every second."""


class DataSet(NamedTuple):
    """A data set in memory or in a file. `origin` identifies the empty server on which it began."""

    log: tuple[int, ...]
    replication_id: int
    previous_stream: tuple[int, int]
    """The previous replication ID, and the offset up to which it is the same stream."""
    timeline: int
    history: tuple[Branch, ...]
    origin: int


@dataclass(slots=True)
class RedisServer(Database):
    """A Redis server. `timeline` is the group's number for its replication ID, or 0 if it has none. Offsets count writes."""

    may_lose_data_on_restart = True
    watchdog_poll_s = 0.25

    log: list[int] = field(default_factory=list)
    timeline: int = 0
    replication_id: int = 0
    previous_stream: tuple[int, int] = (0, 0)
    origin: int = 0
    saved: DataSet | None = None
    recorded_role: ServiceState | None = None
    """The role that the agent has recorded for this process, for the watchdog."""
    recorded_positions: list[Position] = field(default_factory=list)
    """The positions that the agent recorded for the append-only file, oldest first."""
    final_position: Position | None = None
    """The position at which it last shut down as the primary."""
    is_reloaded: bool = False
    """Whether its data was loaded from the append-only file, which gives it a new replication ID."""
    is_unloadable: bool = False
    """Whether the append-only file is damaged, so that it cannot start."""
    received_s: float | None = None
    """When this process last had a link to its primary, in world time."""
    paused_until_s: float = 0.0
    """The writes of its clients are blocked until then, in world time."""

    @property
    def can_write_wal(self) -> bool:
        is_paused = self.host.scheduler.now_s < self.paused_until_s or self.is_waiting
        return super(RedisServer, self).can_write_wal and not is_paused and not self.is_stopping

    @property
    def is_waiting(self) -> bool:
        """Whether the holder has paused writes, because the synchronous standby is absent or late."""
        senders = (self.senders.get(name) for name in self.sync_names if self.is_writable)
        return any(sender is None or self.lsn - sender.flushed_lsn >= MAX_HELD_WRITES for sender in senders)

    def probe(self) -> tuple[bool, str] | None:
        return None if self.is_waiting and self.is_serving else super(RedisServer, self).probe()

    def replicas(self) -> Iterator[Replica]:
        for replica in super(RedisServer, self).replicas():
            has_all = replica.flushed_lsn >= max(self.acknowledged_lsn, self.effective_lsn or 0)
            run_id = str(self.senders[replica.name].generation)
            yield replace(replica, is_sync=replica.is_sync and has_all, run_id=run_id, reply_stamp="")  # only progress is a sign of life

    @property
    def streamed_writes(self) -> list[int]:
        return [] if self.received_s is None else self.log

    @property
    def seems_active(self) -> bool | None:
        """Whether the role that was recorded for the watchdog is primary, or None if no role was recorded for this process."""
        if not self.is_running:
            return False
        return None if self.recorded_role is None else self.recorded_role is ServiceState.PRIMARY

    @property
    def is_blank(self) -> bool:
        return self.timeline == 0 and self.recorded_position is None

    @property
    def recorded_position(self) -> Position | None:
        """A lower bound for the position of a server that has loaded its append-only file.

        It is None if the server loaded no such file, or the position is unknown.
        """
        positions = (position for position in reversed(self.recorded_positions) if position.lsn <= self.lsn)
        return next(positions, None) if self.is_reloaded and not self.is_unloadable else None

    @property
    def known_position(self) -> Position:
        """The position that its agent reports: the recorded one if there is one, and otherwise the server's own."""
        return self.recorded_position or self.position

    @property
    def _is_append_only(self) -> bool:
        return self.host.scheduler.plan.appends

    @property
    def writes_in_files(self) -> set[int]:
        if self._is_append_only:
            return set(self.log)
        return set() if self.saved is None else set(self.saved.log)

    @property
    def role_in_file(self) -> ServiceState:
        """The role in Redis's configuration file, in which the server starts regardless of what starts it."""
        return ServiceState.STANDBY

    # ------------------------------------------------------------------ processes

    def save(self) -> None:
        """Save all data to the dump file."""
        self.saved = DataSet(tuple(self.log), self.replication_id, self.previous_stream, self.timeline, self.history, self.origin)

    def shut_down(self) -> None:
        """Save once more, if periodic saves are enabled."""
        self.final_position = self.position if self.is_writable and self.timeline else None
        if self.host.scheduler.plan.saves_every_s is not None and not self.is_full:
            self.save()

    def kill(self) -> None:
        """Kill the process. Only saved data remains."""
        if self.is_running:
            super(RedisServer, self).kill()
            self.recorded_role = None
            self.sync_names = ()
            self.received_s = None
            self.paused_until_s = 0.0
            if self._is_append_only:
                self._load(DataSet(tuple(self.log), self._new_id(), (0, 0), 0, (), self.origin))
                self.is_reloaded = True
            else:
                self._load(self.saved or self._empty_data_set())

    def lose_power(self) -> None:
        self.kill()
        if self._is_append_only:
            del self.log[max(1, self.lsn - self.host.scheduler.rng.randint(0, MAX_UNSYNCED_WRITES)) :]

    def discard_data(self) -> None:
        """Discard the data that the server could not load, and start again from an empty data set."""
        self._load(self._empty_data_set())
        self.recorded_positions.clear()
        self.is_reloaded = self.is_unloadable = False

    def _empty_data_set(self) -> DataSet:
        return DataSet((), self._new_id(), (0, 0), 0, (), self._new_id())

    def _new_id(self) -> int:
        return self.host.scheduler.next_number()

    def _load(self, data: DataSet) -> None:
        log, self.replication_id, self.previous_stream, self.timeline, self.history, self.origin = data
        self.log = list(log)

    def start(self) -> None:
        if self.is_running or self.is_unloadable:
            return
        self.generation += 1
        self.state = self.role_in_file
        self.acknowledged_lsn = self.lsn
        if self.state is ServiceState.PRIMARY:  # it starts with a replication ID that the group does not know
            self.upstream = None
            self._start_stream(0)

    def end_promotion(self, timeline: int, *, is_requester_running: bool) -> str:
        """Finish a promotion in memory only. The configuration file still makes it a replica."""
        del is_requester_running
        self._start_stream(timeline)
        self.state = ServiceState.PRIMARY
        self.promoting = None
        self.upstream = None
        self.receiving = False
        self.effective_lsn = self.lsn
        self.acknowledged_lsn = 0 if self.sync_names else self.lsn  # clients may read whatever the standby confirms
        return f"to timeline {timeline}, with {self.lsn - 1} writes"

    def demote(self) -> None:
        """Become a replica without an upstream, with the same data and replication ID."""
        self.state = ServiceState.STANDBY
        self.sync_names = ()
        self.senders.clear()

    def _start_stream(self, timeline: int) -> None:
        self.log = self.log or [0]
        self.previous_stream = (self.replication_id, self.lsn)
        self.replication_id = self._new_id()
        parent = self.known_position
        self.history = (Branch(parent.timeline, parent.lsn),)
        self.timeline = timeline
        self.is_reloaded = False

    # ------------------------------------------------------------------ streaming

    @property
    def can_send_wal(self) -> bool:
        """Whether a replica can stream from this server.

        If this server is itself a replica, it sends nothing while its link to the primary is down.
        """
        return not self.is_stopped and (self.state is ServiceState.PRIMARY or (self.is_running and self.receiving))

    def accepts_standby(self, standby: Database) -> bool:
        """Return whether the replica can continue with a partial resynchronisation."""
        assert isinstance(standby, RedisServer)
        if standby.replication_id == self.replication_id:
            return standby.lsn <= self.lsn
        return standby.replication_id == self.previous_stream[0] and standby.lsn <= self.previous_stream[1]

    def receive_from(self, source: Database) -> None:
        assert isinstance(source, RedisServer)
        data = DataSet(tuple(source.log), source.replication_id, source.previous_stream, source.timeline, source.history, source.origin)
        self._load(data)
        self.is_reloaded = False

    def copy_from(self, source: Database) -> None:
        """Perform a full synchronisation. The transferred dump file is kept, and the append-only file is rewritten."""
        self.receive_from(source)
        self.recorded_positions.clear()
        self.save()


class RedisReplication(Replication):
    """Redis replication. A replica that cannot continue the stream gets a full sync, even if that destroys data."""

    def step(self) -> None:
        super().step()
        every_s = self.cluster.plan.saves_every_s
        for host in self.cluster.members:
            server = host.database
            is_due = every_s is not None and self.cluster.now_s % every_s < 0.1
            if is_due and isinstance(server, RedisServer) and server.is_running and not server.is_stopped and not server.is_full:
                server.save()

    def _connect(self, database: Database, source: Database) -> bool:
        assert isinstance(database, RedisServer)
        assert isinstance(source, RedisServer)
        if not source.accepts_standby(database):
            if self.cluster.rng.random() >= FULL_SYNC_PROBABILITY:
                return False
            self.invariants.on_full_resync(database, source, source_restarted_empty=database.lsn > 1 and source.origin > database.origin)
            database.copy_from(source)
        database.received_s = self.cluster.now_s
        return True


class SimulatedRedisAdapter(SimulatedService):
    """The Redis adapter of one agent process."""

    guarded_as = TargetKind.NOTED
    _stopped_at: Position | None = None
    """The position at which it was stopped cleanly, until it runs again."""
    _is_promoting = False
    _has_ended_old_pause = False
    _last_recorded_s = -RECORD_INTERVAL_S
    _last_primary_position: Position | None = None
    _start_error = ""
    """Why it failed to start, until it responds again."""

    async def read(self, timeout_s: float) -> ServiceView:
        view = await super().read(timeout_s)
        if not self._has_ended_old_pause and view.state is not ServiceState.HUNG:
            self._has_ended_old_pause = True
            assert isinstance(self._database, RedisServer)
            self._database.paused_until_s = 0.0
        if view.state is ServiceState.STANDBY and not self._is_promoting:
            self._record_role(ServiceState.STANDBY)
        self._record_position()
        can_hold = self._host.name not in self._cluster.plan.cannot_hold if self._host.spec.durability is Durability.SYNC else None
        return replace(view, is_append_only=self._cluster.plan.appends, can_hold_replies=can_hold, inventory=self._host.inventory)

    def _record_position(self) -> None:
        """Record the position of the append-only file, if the group knows the server's replication ID."""
        server = self._database
        now_s = self._cluster.now_s
        assert isinstance(server, RedisServer)
        is_due = self._cluster.plan.appends and now_s - self._last_recorded_s >= RECORD_INTERVAL_S
        if is_due and server.is_running and not server.is_stopped and server.timeline:
            self._last_recorded_s = now_s
            server.recorded_positions = [*server.recorded_positions[1 - MAX_RECORDED_POSITIONS :], server.position]
        if self._last_primary_position is not None and not server.is_running:
            server.recorded_positions = [*server.recorded_positions[1 - MAX_RECORDED_POSITIONS :], self._last_primary_position]
        if not server.is_stopped:
            self._last_primary_position = server.position if self._cluster.plan.appends and server.is_writable else None

    def _record_role(self, role: ServiceState) -> None:
        server = self._database
        assert isinstance(server, RedisServer)
        if server.is_running:
            server.recorded_role = role

    def _view(self, database: Database, state: ServiceState) -> ServiceView:
        """Return the server's view. A stopped server has a position only if it was stopped cleanly."""
        assert isinstance(database, RedisServer)
        if state is ServiceState.DOWN:
            return ServiceView(state, position=self._stopped_at, sealed=True, unhealthy_reason=self._start_error)
        self._stopped_at = None
        self._start_error = ""
        if state is ServiceState.HUNG:
            return ServiceView(state, is_busy=database.is_busy)
        if database.is_stopping and state is not ServiceState.PRIMARY:
            return ServiceView(ServiceState.STARTING, is_stopping=True)
        return ServiceView(
            state,
            is_stopping=database.is_stopping,
            position=database.known_position,
            is_reloaded=database.is_reloaded,
            is_position_final=database.is_reloaded and database.known_position == database.final_position,
            history=database.history if database.timeline else (),
            upstream=database.upstream,
            receiving=database.receiving,
            sealed=True,
            replicas=tuple(database.replicas()) if state is ServiceState.PRIMARY else (),
            last_write_wall_s=self._received_wall_s(database) if state is ServiceState.STANDBY else None,
            committed_lsn=self._committed_lsn(database) if state is ServiceState.PRIMARY else None,
            run_id=str(database.generation),
            sync_names=database.sync_names if state is ServiceState.PRIMARY else (),
            sync_effective_lsn=database.effective_lsn,
        )

    def _committed_lsn(self, server: RedisServer) -> int:
        confirmed_lsn = max(server.acknowledgeable_lsn(), server.effective_lsn or 0) if server.sync_names else server.lsn
        return min(committed_lsn(server), confirmed_lsn)

    def _received_wall_s(self, server: RedisServer) -> float | None:
        return None if server.received_s is None else UNIX_TIME_S + server.received_s + self._host.clocks.wall_offset_s

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:
        await super().start_isolated(guard, finish_recovery=finish_recovery)
        if not self._database.is_running:
            self._start_error = "it does not start: its append-only file is damaged"
            raise ActionError(self._start_error)

    async def stop(self, guard: Guard) -> Position | None:
        server = self._database
        assert isinstance(server, RedisServer)
        server.final_position = None if server.is_running else server.final_position
        self._stopped_at = await super().stop(guard)
        if self._cluster.plan.appends and server.final_position is not None:
            self._last_primary_position = server.final_position
            self._record_position()
        return self._stopped_at

    async def hand_over(self, successor: str, withdraw: Callable[[], Awaitable[None]], guard: Guard) -> Position | None:
        """Block writes, and demote the primary if the successor catches up. If the agent dies, the next one ends the pause."""
        await guard.step("stop")
        server = self._require_running()
        assert isinstance(server, RedisServer)
        if self._host.refuses_to_stop:
            raise ActionError("it does not stop")
        server.paused_until_s = self._cluster.now_s + PAUSE_S
        try:
            if not await Polling(CATCH_UP_TIMEOUT_S, POLL_S).until(lambda: self._has_every_write(successor)):
                raise ActionError(f"{successor} did not receive the last writes")
            position = server.position
            await guard.step("demote")
        except ActionError, asyncio.CancelledError:
            if self._host.agent is self._agent:
                server.paused_until_s = 0.0
            raise
        await withdraw()
        await self._sleep_between(0.001, 0.01)
        if not await self._demote(server, guard):
            self._host.kill_service("killed after a doubtful demotion")
            self._stopped_at = position
        return position

    async def _demote(self, server: RedisServer, guard: Guard) -> bool:
        """Return whether the server is verified to be a replica."""
        if not server.is_running or server.is_stopped or self._cluster.rng.random() < self._cluster.action_failures:
            return False
        server.demote()
        await guard.step("unpause")
        self._record_role(ServiceState.STANDBY)
        server.paused_until_s = 0.0
        return True

    def _has_every_write(self, member: str) -> bool:
        sender = self._database.senders.get(member)
        return sender is not None and sender.flushed_lsn >= self._database.lsn

    async def keep_files(self) -> Path | None:
        server = self._database
        assert isinstance(server, RedisServer)
        server.preserved_writes.update(server.writes_in_files)
        return self.data_dir

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        """Follow the leader, and wait until the full synchronisation has finished."""
        del mode
        server = self._database
        assert isinstance(server, RedisServer)
        if not server.is_running:
            if server.is_unloadable:
                server.discard_data()
            await self.start(guard)
        await self.follow(leader, guard)
        if not await Polling(FULL_SYNC_TIMEOUT_S, POLL_S).until(lambda: self._require_running().receiving):
            raise ActionError(f"its link to {leader} does not come up")

    async def _run_promotion(self, database: Database, timeline: int, guard: Guard) -> None:
        """Promote the server, which must have no upstream. The new role is recorded for the watchdog first."""
        if database.upstream is not None:
            raise ActionError("it is still replicating, so it was not promoted")
        self._record_role(ServiceState.PRIMARY)
        self._is_promoting = True
        try:
            await super()._run_promotion(database, timeline, guard)
        finally:
            self._is_promoting = False

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        self._require_holder(() if may_start_alone else sync_names or ())
        can_hold = self._host.name not in self._cluster.plan.cannot_hold
        await super().promote(sync_names if can_hold else (), promotions, guard, may_start_alone=may_start_alone)

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        self._require_holder(names)
        await super().set_sync_names(names, guard)

    def _require_holder(self, names: tuple[str, ...]) -> None:
        if names and self._host.name in self._cluster.plan.cannot_hold:
            raise ActionError("this host cannot hold replies")
