"""The PostgreSQL adapter: implements engines/contract.py with the status reader and the actions in actions/postgres."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import partial
from pathlib import Path

import psycopg

from actions.base import ActionError, Guard, ReinitRequired
from actions.postgres import rejoin
from actions.postgres.archive import configured_restore_command, latest_timeline
from actions.postgres.certificates import unusable_certificate
from actions.postgres.file_modes import correct_modes
from actions.postgres.files import is_initialised, newest_timeline, restore_partial_segment
from actions.postgres.handover import FetchWal, StopForHandover, finish_exit, wait_for_stream_end
from actions.postgres.instance import APPLICATION, PostgresInstance, Upstream
from actions.postgres.invalid_lines import invalid_lines
from actions.postgres.isolated_start import StartIsolated
from actions.postgres.lifecycle import UNKNOWN_GROUP, Fence, GroupHistory, Seal, Start, Stop, Unseal, flush, is_isolated, restart_reason
from actions.postgres.logical_slots import stop_slot_synchronisation
from actions.postgres.member_slots import create_member_slots
from actions.postgres.promotion import OPTIONAL_WAIT_S, Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.restart_in_place import StartInSameRole
from actions.postgres.session import PostgresSession, as_action_error, query_once
from actions.postgres.sync_names import CommitWaits, SetSyncNames
from agent.configuration.model import Configuration
from agent.decision.command import RejoinMode
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, LeaseState, Position, Promotion
from agent.decision.replication.durability import NO_STANDBY
from agent.decision.view import Inventory, RebuildProgress, ServiceState, ServiceView, Storage
from agent.engines.contract import LoginResults
from agent.engines.instances import upstream_of
from agent.engines.postgres.archive_audit import ArchiveAudit
from agent.engines.postgres.commit_settings import CommitPolicy, CommitSettings
from agent.engines.postgres.inspection import Inspection
from agent.engines.postgres.logical_slots import LogicalSlotKeeper
from agent.engines.postgres.managed_settings import ManagedSettings
from agent.engines.postgres.reader import PostgresReader
from agent.engines.postgres.rules import safe_beyond
from agent.engines.postgres.settings import commit_policy, instance_and_upstreams
from agent.engines.postgres.upkeep import Upkeep
from agent.engines.postgres.wanted_settings import WantedSettings, wanted_settings
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.restarting import repeat
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.deadline import TargetKind
from checks.network import ProbeFailed
lazy from actions.postgres.clone import Clone
lazy from agent.engines.postgres.backups import stanza_of

DISCONNECT = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE pg_is_in_recovery() AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND client_addr IS NOT NULL
  AND backend_start < now() - make_interval(secs => %s) AND application_name NOT LIKE %s
"""
AGENT_START_TIMEOUT_S = 10.0
COMMIT_SETTINGS_TIMEOUT_S = 0.2
ARCHIVE_TIMEOUT_S = 3.0
"""How long the promotion of an isolated server waits for the WAL archive."""
CHECKPOINT_TIMEOUT_S = 60.0
"""How long a planned stop may wait for a checkpoint while the server still serves. Pages still dirty are written during the outage."""


class PostgresAdapter:
    """Controls the local PostgreSQL instance."""

    guarded_as = TargetKind.POSTGRES

    def __init__(
        self,
        instance: PostgresInstance,
        upstreams: Mapping[str, Upstream],
        fence_budget_s: float,
        clone: Callable[[PostgresSession, Upstream], Copy] | None = None,
        wanted: WantedSettings | None = None,
        *,
        policy: CommitPolicy | None = None,
    ) -> None:
        """`clone` replaces the base backup of a member that has no data."""
        self._clone = clone
        self._instance = instance
        self.data_dir = instance.data_dir.resolve()
        self._upstreams = upstreams
        self._fence_budget_s = fence_budget_s
        self._session = PostgresSession(instance)
        self.ask_other_nodes: Callable[[], Awaitable[LoginResults]] | None = None
        self._settings = ManagedSettings(instance, wanted, self._ask_other_nodes)
        self._commit_settings = CommitSettings(policy)
        self._audit = ArchiveAudit(instance)
        self._meter = StorageMeter(instance)
        self._commit_waits = CommitWaits(instance)
        self._upkeep = Upkeep(instance, upstreams, self._commit_waits, self._meter.data_bytes, SystemClock())
        self._logical_slots = LogicalSlotKeeper(instance, self._commit_waits)
        self._rejoining: Rewind | Copy | None = None
        self._stuck_start = StuckStart(instance, SystemClock())
        self._record: LeaseRecord | None = None
        self._backed_up_timeline = 0
        self._has_retried_archive = False
        self._reader = PostgresReader(instance, upstreams)
        self._inspection = Inspection(instance, upstreams, self._reader, self._settings, self._commit_settings)
        self._loops: list[asyncio.Task[None]] = []

    @property
    def owner_uid(self) -> int:
        return self._instance.owner_uid

    # ------------------------------------------------------------------ status

    async def read(self, timeout_s: float) -> ServiceView:
        self._reader.backup_volume = self._meter.volume
        view = await self._reader.read(timeout_s)
        if (files := self._reader.files) is not None:
            self.data_dir = files.real_data_dir
        if view.is_stopping:  # a smart shutdown would wait for them
            for session in (self._session, self._upkeep.session, self._logical_slots.session):
                await session.disconnect_if_idle()
        self._inspection.observe(view)
        self._upkeep.observe(view)
        self._logical_slots.observe(view)
        gap = self._audit.gap(view)
        stuck_reason = self._stuck_start.reason(view, self._group_history() if view.state is ServiceState.STARTING else UNKNOWN_GROUP)
        return replace(
            view,
            storage=view.storage if files is None else self._meter.storage(files.free_bytes),
            restart_reason=view.restart_reason or stuck_reason,
            archived_timeline=max(self._inspection.archived_timeline, self._backed_up_timeline),
            rebuild=None if self._rejoining is None else RebuildProgress(*self._rejoining.progress()),
            logical_slots=self._logical_slots.state,
            has_unprotected_commits=view.has_unprotected_commits or self._commit_settings.has_unprotected_commits,
            inventory=self._inspection.inventory,
            archive_gap=gap,
            findings=self._inspection.findings(gap),
        )

    def start_upkeep(self) -> None:
        measuring = repeat(self._meter.measure, "measure the data")
        self._loops = [*self._inspection.start(), self._upkeep.start(), self._logical_slots.start(), measuring]

    def use_backups(self, newest_timeline: int | None) -> None:
        self._audit.is_enabled = newest_timeline is None
        self._backed_up_timeline = newest_timeline or 0

    def main_pid(self) -> int | None:
        return self._reader.server.main_pid()

    def crash_indicator_pid(self) -> int | None:
        return self._reader.crash_indicator_pid()

    def set_group(self, _group: GroupSpec, record: LeaseRecord | None) -> None:
        self._record = record

    def _group_history(self) -> GroupHistory:
        record = self._record
        if record is None:
            return UNKNOWN_GROUP
        timelines = frozenset(promotion.timeline for promotion in record.promotions if not promotion.is_reserved)
        has_leader = record.state is LeaseState.HELD and record.holder in self._upstreams
        return GroupHistory(
            timelines, safe_beyond(record, self._instance.node), upstream_of(self._upstreams, record.holder) if has_leader else None
        )

    # ------------------------------------------------------------------ actions

    async def start(self, guard: Guard) -> None:
        await finish_exit(self._reader.server.exiting)
        await self._settings.start(lambda: Start(self._instance, self._session, group=self._group_history(), stuck_s=STUCK_S).apply(guard))

    async def apply_settings(self, configuration: Configuration) -> tuple[str, ...]:
        notes = await self._settings.change(wanted_settings(configuration, self._instance.group, self._instance.node))
        self._commit_settings.policy = commit_policy(configuration, self._instance.group, self._instance.node)
        self._inspection.examine_soon()
        return notes

    async def _ask_other_nodes(self) -> LoginResults:
        async for _ in Polling(AGENT_START_TIMEOUT_S):
            if self.ask_other_nodes is not None:
                return await self.ask_other_nodes()
        return {}

    async def start_failure(self) -> str:
        return await self._settings.start_failure()

    async def restart_obstacle(self) -> str:
        try:
            async with PostgresSession(self._instance) as session:
                for path, line in (await invalid_lines(session)).items():
                    return f"Postgres rejects line {line} of {path}"
                return await unusable_certificate(self._instance, session)
        except ActionError, psycopg.Error:  # a restart may be the cure for a server that does not respond
            return ""

    async def read_inventory(self) -> Inventory | None:
        await self._inspection.refresh_inventory()
        return self._inspection.inventory

    async def uncopied_slots(self, *, refresh: bool) -> tuple[str, ...] | None:
        if refresh:
            await self._inspection.refresh_slots()
        return self._inspection.uncopied_slots

    async def restart_primary(self, holding_clients: AbstractAsyncContextManager[None]) -> None:
        session = PostgresSession(self._instance)
        await self.flush()
        try:
            async with holding_clients:
                await Stop(self._instance, session).apply(Guard())
                await self._settings.start(lambda: StartInSameRole(self._instance, session).apply(Guard()))
        finally:
            self._inspection.inventory = None
            await session.disconnect()

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:
        await finish_exit(self._reader.server.exiting)
        timeline_ends = self._group_history().safe_beyond
        action = partial(StartIsolated, self._instance, self._session, timeline_ends, finish_recovery=finish_recovery, stuck_s=STUCK_S)
        await self._settings.start(lambda: action().apply(guard))

    async def flush(self) -> None:
        await flush(PostgresSession(self._instance), CHECKPOINT_TIMEOUT_S)

    async def stop(self, guard: Guard) -> Position | None:
        action = StopForHandover(self._instance, self._session)
        stopped = await action.apply(guard)
        self._reader.server.exiting = action.exiting
        return Position(stopped.timeline, stopped.at_least_lsn) if stopped.clean else None

    async def suspend(self) -> None:
        await self._reader.server.suspend(self._fence_budget_s)

    async def fence(self, guard: Guard) -> None:
        await Fence(self._instance, self._session, self._fence_budget_s).apply(guard)

    async def stop_receiving(self, guard: Guard) -> Position:
        final = await StopReceiving(self._instance, self._session).apply(guard)
        return Position(final.timeline, final.lsn)

    async def follow(self, leader: str, guard: Guard) -> None:
        try:
            await Follow(self._instance, self._session, upstream_of(self._upstreams, leader)).apply(guard)
        except ReinitRequired:
            if self._has_retried_archive or not await self._has_stale_restore_command():
                raise
            self._has_retried_archive = True  # the group's timelines may be known by now, which saves a base backup
            await self.stop(guard)
            await self.start(guard)
            await Follow(self._instance, self._session, upstream_of(self._upstreams, leader)).apply(guard)
        self._has_retried_archive = False
        await self.prepare_promotion(None)

    async def wait_for_stream_end(self) -> bool:
        return await wait_for_stream_end(self._session)

    async def fetch_wal(self, source: str, lsn: int, guard: Guard) -> bool:
        return await FetchWal(self._instance, self._session, upstream_of(self._upstreams, source), lsn).apply(guard)

    async def prepare_promotion(self, sync_names: tuple[str, ...] | None) -> None:
        """Without `sync_names`, set those with which an unplanned promotion never depends on the checkpointer (sync_names.py).

        In strict mode, commits must then wait from the start. Otherwise they must not wait if the new primary has no standby.
        """
        self._upkeep.keeps_member_slots = sync_names is not None
        unplanned_names = (NO_STANDBY,) if self._instance.is_strict else ()
        with contextlib.suppress(ActionError, psycopg.Error, TimeoutError):
            await self._commit_waits.set_names(self._session, self._replica_names_of(sync_names or unplanned_names))
            if sync_names is not None:
                await create_member_slots(self._session, self._upstreams)
                await asyncio.wait_for(self._commit_waits.wait_until_enabled(self._session), OPTIONAL_WAIT_S)

    async def _has_stale_restore_command(self) -> bool:
        """Return whether the server runs with another restore_command than the configured one, as after a start without the archive."""
        with contextlib.suppress(psycopg.Error):
            running = (await self._session.rows("SHOW restore_command"))[0][0]
            return bool(running != await configured_restore_command(self._instance, self._session))
        return False

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        await correct_modes(self._instance)
        args = self._instance, self._session, upstream_of(self._upstreams, leader)
        if self._clone is not None and mode is RejoinMode.COPY and not await in_thread(is_initialised, self._instance.data_dir):
            self._rejoining = self._clone(*args[1:])
        else:
            self._rejoining = Rewind(*args) if mode is RejoinMode.REWIND else Copy(*args, deletes_first=mode is RejoinMode.REPLACE)
        try:
            await self._rejoining.apply(guard)
        finally:
            self._rejoining = None
            self._settings.note_replaced_files()
        await self.prepare_promotion(None)

    def _replica_names_of(self, members: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(self._reader.streams.name_of(member) for member in members)

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        highest = max([self._inspection.archived_timeline, self._backed_up_timeline, *(promotion.timeline for promotion in promotions)])
        if await in_thread(is_isolated, self._instance.data_dir):
            highest = await self._latest_archived_timeline(highest)
        await create_member_slots(self._session, self._upstreams)
        if self._instance.keeps_logical_slots:
            await stop_slot_synchronisation(self._session)
        names = self._replica_names_of(sync_names or ())
        action = Promote(self._instance, self._session, names, highest, commit_waits=self._commit_waits, may_start_alone=may_start_alone)
        self._reader.effective_sync = None  # forget an earlier promotion's value: the same names may be set again, and take effect later
        promoted = await action.apply(guard)
        with contextlib.suppress(ActionError, OSError):  # a failure costs an absent member a base backup
            await in_thread(restore_partial_segment, self._instance.data_dir, promoted.timeline)
        if promoted.waited_from_start:  # whatever was acknowledged before this promotion is below its switch point
            self._reader.effective_sync = (sync_names or (), promoted.switch_lsn)
        with contextlib.suppress(ActionError, ProbeFailed):  # for the history, because the old primary may not have seen a recent change
            await self._commit_settings.read(await self._session.connection(COMMIT_SETTINGS_TIMEOUT_S), COMMIT_SETTINGS_TIMEOUT_S)

    async def _latest_archived_timeline(self, timeline: int) -> int:
        """Return the latest timeline in the WAL archive, or `timeline` if the archive cannot be read.

        Postgres skips the timeline numbers that are taken in the archive, but an isolated server cannot see them.
        """
        with contextlib.suppress(ActionError, psycopg.Error, TimeoutError):
            async with asyncio.timeout(ARCHIVE_TIMEOUT_S):
                if command := await configured_restore_command(self._instance, self._session):
                    local_timeline = await in_thread(newest_timeline, self._instance.data_dir)
                    return await latest_timeline(self._instance, command, max(local_timeline, timeline))
        return timeline

    async def disconnect_clients(self, older_than_s: float) -> int:
        with as_action_error("cannot disconnect the clients of Postgres"):
            return len(await query_once(self._instance, DISCONNECT, (older_than_s, f"{APPLICATION}%")))

    async def seal(self, guard: Guard) -> None:
        await Seal(self._instance, self._session).apply(guard)

    async def unseal(self, guard: Guard) -> None:
        await Unseal(self._instance, self._session).apply(guard)

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        effective_lsn = await SetSyncNames(self._instance, self._session, self._replica_names_of(names), self._commit_waits).apply(guard)
        self._reader.effective_sync = (names, effective_lsn)

    async def close(self) -> None:
        await cancel_and_wait(*self._loops)
        await finish_exit(self._reader.server.exiting)
        await self._stuck_start.close()
        await self._audit.close()
        await self._upkeep.close()
        await self._logical_slots.close()
        await self._session.disconnect()
        await self._reader.close()


def postgres_service(configuration: Configuration, group: str, node: str) -> PostgresAdapter:
    """Build the adapter of the instance that `node` runs for `group`."""
    instance, upstreams = instance_and_upstreams(configuration, group, node)
    section = configuration.groups[group]
    wanted = wanted_settings(configuration, group, node)
    policy = commit_policy(configuration, group, node)
    if section.backups is None or section.backups.clone != "backup":
        return PostgresAdapter(instance, upstreams, section.lease.fence_budget, wanted=wanted, policy=policy)
    clone = partial(Clone, stanza_of(configuration, group, node))
    return PostgresAdapter(instance, upstreams, section.lease.fence_budget, clone, wanted, policy=policy)


# ------------------------------------------------------------------ a start that is stuck
#
# Detects a Postgres that stays in recovery without accepting connections, and that a restart would bring up.

STUCK_S = 5.0


class StuckStart:
    """Watches one instance. A start gets stuck when Postgres restarts itself, or was started before the agent knew the leader."""

    def __init__(self, instance: PostgresInstance, clock: Clock) -> None:
        self._instance = instance
        self._clock = clock
        self._checked: Instant | None = None
        self._check: asyncio.Task[None] | None = None
        self._reason = ""

    def reason(self, service: ServiceView, group: GroupHistory) -> str:
        """Return why the server has to be restarted, or "". The WAL is read in the background, at most once every STUCK_S."""
        now = self._clock.now()
        if service.state is not ServiceState.STARTING or service.is_stopping:
            if self._check is not None:
                self._check.cancel()
            self._checked = None
            self._reason = ""
        elif self._checked is None:
            self._checked = now
        elif observer_elapsed_s(self._checked, now) >= STUCK_S and (self._check is None or self._check.done()):
            self._check = asyncio.create_task(self._read_reason(group))
            self._checked = now
        return self._reason

    async def _read_reason(self, group: GroupHistory) -> None:
        self._reason = await restart_reason(self._instance, group)

    async def close(self) -> None:
        await cancel_and_wait(self._check)


# ------------------------------------------------------------------ space for a base backup
#
# Measures the space that a base backup of this member needs and the space that is free, as actions/postgres/rejoin.py does.

MEBIBYTE = 1 << 20


class StorageMeter:
    """The size of the data is measured in the background. The free space in `volume` comes from each poll."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._data_bytes: int | None = None
        self.volume = instance.data_dir

    def storage(self, free_space: Mapping[Path, int]) -> Storage | None:
        """Return the data size and the free space, or None until the first measurement.

        Both values are rounded to the safe side, so that they seldom change.
        """
        data_bytes = self._data_bytes
        if data_bytes is None or (free_bytes := free_space.get(self.volume)) is None:
            return None
        return Storage(data_bytes + -data_bytes % MEBIBYTE, free_bytes - free_bytes % MEBIBYTE, rejoin.SPARE_BYTES)

    def data_bytes(self) -> int | None:
        return self._data_bytes

    async def measure(self) -> None:
        with contextlib.suppress(OSError):
            self.volume = await in_thread(rejoin.backup_volume, self._instance.data_dir)
            self._data_bytes = await self._read_data_bytes()

    async def _read_data_bytes(self) -> int:
        try:
            return int((await query_once(self._instance, rejoin.SIZE_QUERY))[0][0])
        except ActionError, psycopg.Error:
            return await in_thread(rejoin.tables_bytes, self._instance.data_dir)
