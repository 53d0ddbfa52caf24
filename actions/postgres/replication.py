"""Stop replication permanently, or follow an upstream. Both use settings and a reload, without a restart.

A standby creates its slot on the upstream if that is missing, over the replication protocol with the replication login, and continues
without one if that fails, so a missing slot never blocks. A member that is itself a standby drops its inactive `quorate_` slots, because
their users have moved. A restart in place keeps them. member_slots.py retains WAL for absent members.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum

import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq import DiagnosticField, ExecStatus
from psycopg.rows import TupleRow

from actions.base import ActionError, Guard, ReinitRequired
from actions.instance_process import POLL_S
from actions.postgres import files, partial_record
from actions.postgres.action import PostgresAction
from actions.postgres.archive import ArchiveHangs
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, parse_lsn, slot_name
from actions.postgres.lifecycle import GroupHistory, Start, Stop
from actions.postgres.session import PostgresSession, as_action_error, fetch, upstream_connection, with_deadline
from actions.postgres.settings import (
    GRACE_POLLS,
    change_settings,
    has_replayed_all,
    is_replay_delayed,
    is_startup_idle,
    read_recovery_status,
    reject_recovery_target,
    wait_for_replay_end,
    wait_for_startup_reload,
)
from actions.postgres.slots import drop_slots
from agent.toolkit.polling import Polling
from agent.toolkit.text import format_lsn
from agent.toolkit.threads import in_thread

RECEIVER_POLLS = 60
"""How many times `is_done` polls, POLL_S apart. A receiver that is writing or flushing is briefly not in its main loop's wait."""
IDLE_POLLS = 30
"""About 0.2 s. If the upstream refuses to stream, it does so within milliseconds."""
FIRST_WAL_TIMEOUT_S = 1.0
UNDEFINED_FILE = b"58P01"
RELOAD_POLLS = 50
"""About 0.25 s. A reload wakes the startup process from wal_retrieve_retry_interval (5 s by default)."""
ARCHIVE_POLLS = 300
"""About 2 s for a restore_command that finds nothing."""
ABANDONED_SLOTS_QUERY = """
SELECT slot_name FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
WHERE EXISTS (SELECT FROM pg_stat_wal_receiver) AND NOT active AND CASE
  WHEN slot_type = 'physical' THEN starts_with(slot_name, %s)
  WHEN current_setting('sync_replication_slots', true) = 'on' THEN (its ->> 'failover')::bool AND NOT (its ->> 'synced')::bool
  ELSE false END
"""
"""Selects the inactive slots that others used while this standby was the primary.

Of the clients' logical slots, it selects only those that block slot synchronisation, which creates slots with the same names. The others
may be used again after a switchover back.
"""
MAX_STALLED_RELOADS = 6
"""About 2 s without replay progress, although each reload made the startup process retry the archive."""


@dataclass(frozen=True, slots=True)
class FinalPosition:
    """A position that cannot move while there is no upstream: the timeline, and how far complete records were flushed or replayed."""

    timeline: int
    lsn: int


class StopReceiving(PostgresAction[FinalPosition]):
    """Stop replication permanently and return this standby's position. Replay may continue; the received WAL counts.

    A hung archive is not waited for: the server is restarted without it. It is also restarted if the upstream failed just as a timeline
    began, and this standby knows that timeline's history without having reached its start; Postgres would otherwise write a false history
    at the next promotion. Both cases are rare and take as long as a start.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession) -> None:
        super().__init__(instance, session)
        self.timeout_s = instance.stop_receiving_timeout_s
        self._is_restarting = False

    async def _apply(self, guard: Guard) -> FinalPosition:
        if not (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot stop replication: Postgres is a primary")
        await reject_recovery_target(self.instance, self.session)
        await guard.step("stop_receiving")
        await change_settings(self.instance, self.session, {"primary_conninfo": "", "primary_slot_name": ""})
        try:
            await wait_for_startup_reload(self.instance, self.session)
        except ArchiveHangs:
            await self._restart(guard, has_archive=False)
        reached_lsn = (await read_recovery_status(self.session)).position_lsn
        await in_thread(files.complete_first_segment, self.instance.data_dir, reached_lsn)
        position = await self._position()
        unreached_timelines = await in_thread(files.unreached_timelines, self.instance.data_dir, position.timeline, position.lsn)
        if unreached_timelines:
            await self._restart(guard, unreached_timelines)
            position = await self._position()
        return position

    async def _position(self) -> FinalPosition:
        return await final_position(self.instance, self.session, self.extend_deadline, GRACE_POLLS)

    async def _restart(self, guard: Guard, unreached_timelines: tuple[int, ...] = (), *, has_archive: bool = True) -> None:
        """Restart the server without the history files of `unreached_timelines`. The deadline is extended for the replay at startup."""
        self._is_restarting = True
        await Stop(self.instance, self.session).apply(guard)
        await in_thread(files.remove_history_files, self.instance.data_dir, unreached_timelines)
        self.extend_deadline()
        await Start(self.instance, self.session, has_archive=has_archive).apply(guard)

    def timeout_reason(self) -> str:
        if self._is_restarting:
            return "Postgres is restarting to get past a hung archive or the history of a timeline that it never reached"
        return "WAL replay is busy or blocked, so the WAL receiver has not stopped"


async def final_position(
    instance: PostgresInstance, session: PostgresSession, on_progress: Callable[[], None], archive_polls: int = ARCHIVE_POLLS
) -> FinalPosition:
    """Return a standby's position. The timeline comes from WAL file names, because pg_control changes only at the next restartpoint.

    A standby that has received nothing since it started may have more WAL than it has replayed. If its position were underestimated, it
    could follow a leader that it is ahead of, and its flush reports would release commits that it does not have. Its replay is therefore
    awaited, and `on_progress` is called as it advances.
    """
    status = await read_recovery_status(session)
    if status.in_recovery and not status.received_lsn:
        await wait_for_replay_end(instance, session, on_progress)
        status = await read_recovery_status(session)
    lsn = status.position_lsn
    if lsn > status.replayed_lsn and await has_replayed_all(instance, session, archive_polls):
        lsn = (await read_recovery_status(session)).replayed_lsn
    return FinalPosition(await in_thread(files.newest_timeline, instance.data_dir), lsn)


# ------------------------------------------------------------------ the upstream


@dataclass(frozen=True, slots=True)
class UpstreamFacts:
    """An upstream's status, read over the replication protocol. `slot` is this node's slot there, or empty if it has none."""

    system_identifier: str
    timeline: int
    lsn: int
    history_file: bytes
    slot: str

    @property
    def history(self) -> tuple[tuple[int, int], ...]:
        """The ancestors of its timeline, oldest first, each with its switch LSN."""
        return files.parse_history(self.history_file)

    @property
    def group(self) -> GroupHistory:
        return GroupHistory(frozenset({self.timeline, *(timeline for timeline, _ in self.history)}))


async def query_upstream(instance: PostgresInstance, upstream: Upstream) -> UpstreamFacts:
    """Read the upstream's identity, position and history, and create this node's slot there if possible. Raises ActionError."""
    with as_action_error(f"cannot read the replication position of {upstream.node}"):
        async with upstream_connection(instance, upstream, instance.replication, replication=True) as connection:
            return await with_deadline(connection, _query_facts(connection, slot_name(instance.node)), instance.query_timeout_s)


async def _query_facts(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> UpstreamFacts:
    system_identifier, timeline, lsn = (_text(value) for value in (await fetch(connection, "IDENTIFY_SYSTEM"))[0][:3])
    history = b""
    if int(timeline) > 1:
        content = (await fetch(connection, t"TIMELINE_HISTORY {int(timeline):l}"))[0][1]
        history = content.encode() if isinstance(content, str) else bytes(content)
    return UpstreamFacts(system_identifier, int(timeline), parse_lsn(lsn), history, await _ensure_slot(connection, slot))


async def _ensure_slot(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> str:
    """Create the slot with reserved WAL unless a valid one exists, and return its name.

    Return an empty string if no slot is free or the permission is missing. Streaming works without a slot.
    """
    create = t"CREATE_REPLICATION_SLOT {slot:i} PHYSICAL RESERVE_WAL"
    try:
        try:
            await fetch(connection, create)
        except psycopg.errors.DuplicateObject:
            if await _is_slot_invalidated(connection, slot):
                await fetch(connection, t"DROP_REPLICATION_SLOT {slot:i}")
                await fetch(connection, create)
    except psycopg.Error:
        return ""
    return slot


async def _is_slot_invalidated(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> bool:
    """Return whether the upstream has invalidated a slot, because it retained too much WAL or was idle for too long.

    From 18 on, such a slot cannot be used again. Earlier versions allow it, but retain no WAL until it is used, and before 15 its state
    cannot be queried. Version 18 may still report a position for the slot, so the test is to request a timeline that does not exist: an
    invalid slot is rejected first.
    """
    version = connection.info.server_version
    if version < 180000:
        return version >= 150000 and (await fetch(connection, t"READ_REPLICATION_SLOT {slot:i}"))[0][1] is None
    try:
        await fetch(connection, t"START_REPLICATION SLOT {slot:i} PHYSICAL 0/0 TIMELINE 4294967295")
    except psycopg.errors.ObjectNotInPrerequisiteState:
        return True
    except psycopg.Error:
        return False
    return False


def _text(value: object) -> str:
    return value.decode() if isinstance(value, bytes) else str(value)


def divergence_reason(local: FinalPosition, upstream: Upstream, facts: UpstreamFacts) -> str:
    """Return why a standby cannot stream from `upstream`, or an empty string if it can. `local` must have been read before `facts`."""
    if facts.timeline < local.timeline:
        return f"{upstream.node} is on timeline {facts.timeline}, which is older than the local timeline {local.timeline}"
    if facts.timeline == local.timeline:
        message = f"{upstream.node} is at {format_lsn(facts.lsn)}, behind this standby at {format_lsn(local.lsn)}"
        return message if local.lsn > facts.lsn else ""
    switch_lsn = dict(facts.history).get(local.timeline)
    if switch_lsn is None:
        return (
            f"the local timeline {local.timeline} is not an ancestor of timeline {facts.timeline} of {upstream.node}, so this standby "
            "must rejoin"
        )
    if local.lsn > switch_lsn:
        fork = f"{upstream.node} left timeline {local.timeline} at {format_lsn(switch_lsn)}"
        return f"{fork}, but this standby continued to {format_lsn(local.lsn)} and needs a rewind"
    return ""


class ReceiverState(Enum):
    """The state of the local WAL receiver at one poll."""

    ABSENT = "absent"
    """No receiver for this upstream has the status `streaming`."""
    BUSY = "busy"
    """Its status is `streaming`, which proves nothing yet: it may still be requesting WAL, or be writing what it received."""
    STREAMING = "streams"


class Follow(PostgresAction[None]):
    """Replicate from `upstream`. Done when the standby is really streaming, on the upstream's timeline or on the way to it.

    pg_stat_wal_receiver shows "streaming" before the request has even been sent, so the receiver must be seen in its main loop after it has
    received something. (It is also there just before it learns that the requested WAL is gone.) If there is nothing to receive because both
    servers are at the start of a segment, it must stay there for a while.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession, upstream: Upstream) -> None:
        super().__init__(instance, session)
        self.upstream = upstream
        self.timeout_s = instance.follow_timeout_s
        self._timeout_reason = ""
        self._flushed_lsn = 0
        self._idle_polls = 0
        self._timeline = 0
        self._upstream_lsn = 0
        self._replayed_lsn = 0
        self._stalled_reloads = 0

    async def is_done(self) -> bool:
        settings = await in_thread(files.read_role_settings, self.instance.data_dir)
        if settings["primary_conninfo"] != self.instance.primary_conninfo(self.upstream):
            return False
        for _ in range(RECEIVER_POLLS):
            if (state := await self._poll_receiver()) is not ReceiverState.BUSY:
                return state is ReceiverState.STREAMING
            await asyncio.sleep(POLL_S)
        return False

    async def _apply(self, guard: Guard) -> None:
        if not (await read_recovery_status(self.session)).in_recovery:
            raise ActionError(f"cannot follow {self.upstream.node}: the local Postgres is a primary")
        await reject_recovery_target(self.instance, self.session)
        async with guard.wait.scope():
            async for _ in Polling(None):  # the upstream's identity and position must be checked before any WAL is received
                if (facts := await self._check_upstream()) is not None:
                    break
        assert facts is not None
        if await self.is_done():
            return
        await guard.step("follow")
        await self._skip_partial_record(facts, guard)
        await in_thread(self._prepare)
        settings = {"primary_conninfo": self.instance.primary_conninfo(self.upstream), "primary_slot_name": facts.slot}
        await change_settings(self.instance, self.session, settings)
        async with guard.wait.scope():
            await self._wait_until_streaming()
        await drop_abandoned_slots(self.session)

    async def _skip_partial_record(self, facts: UpstreamFacts, guard: Guard) -> None:
        """Restart on the upstream's timeline if Postgres would wait for the rest of a record that the upstream's history lacks."""
        data_dir = self.instance.data_dir
        local_timeline = await in_thread(files.newest_timeline, data_dir)
        switch_lsn = dict(facts.history).get(local_timeline)
        if switch_lsn is None or not await in_thread(partial_record.record_spans_segments, data_dir, local_timeline, switch_lsn):
            return
        await Stop(self.instance, self.session).apply(guard)
        child = next((timeline for timeline, _ in facts.history if timeline > local_timeline), facts.timeline)
        await in_thread(files.write_durably, files.history_path(data_dir, facts.timeline), facts.history_file)
        # This is done last, because a retry that finds the segment skips this method.
        await in_thread(partial_record.create_first_segment, data_dir, local_timeline, switch_lsn, child)
        self.extend_deadline()
        await Start(self.instance, self.session, group=facts.group).apply(guard)

    def _prepare(self) -> None:
        files.remove_placeholders(self.instance.data_dir)
        files.write_passfile(self.instance)

    async def _check_upstream(self) -> UpstreamFacts | None:
        """Query the upstream, and raise ActionError if this standby cannot follow it.

        If it does not respond, store the reason and return None.
        """
        before = await self._position()
        try:
            facts = await query_upstream(self.instance, self.upstream)
        except ActionError as error:
            self._timeout_reason = str(error)
            return None
        local_identifier = (await self.session.rows("SELECT system_identifier::text FROM pg_control_system()"))[0][0]
        if local_identifier != facts.system_identifier:
            raise ActionError(
                f"{self.upstream.node} belongs to a different cluster: "
                f"its system identifier is {facts.system_identifier}, not {local_identifier}"
            )
        local = await self._position()
        if reason := divergence_reason(before if facts.timeline == local.timeline else local, self.upstream, facts):
            raise ActionError(reason)
        self._timeline = facts.timeline
        self._upstream_lsn = self._upstream_lsn or facts.lsn
        self._timeout_reason = f"{self.upstream.node} is reachable, but this standby is not streaming from it. See the Postgres log"
        return facts

    async def _position(self) -> FinalPosition:
        """Return this standby's WAL position.

        After the first successful check of the upstream, the result is capped at the replayed LSN. A WAL receiver may be running by then,
        and a record that was only partly received earlier would look like complete WAL.
        """
        local = await final_position(self.instance, self.session, self.extend_deadline)
        if not self._timeline:
            return local
        return replace(local, lsn=min(local.lsn, (await read_recovery_status(self.session)).replayed_lsn))

    async def _wait_until_streaming(self) -> None:
        polls = 0
        while await self._poll_receiver() is not ReceiverState.STREAMING:
            await asyncio.sleep(POLL_S)
            polls += 1
            if polls % RELOAD_POLLS == 0:
                is_reachable = await self._check_upstream() is not None
                if is_reachable and polls <= (MAX_STALLED_RELOADS + 1) * RELOAD_POLLS:
                    self.extend_deadline()  # on a slow link, the rounds that show WAL to be missing take longer than the timeout
                await self._poll_replay()
                await self.session.rows("SELECT pg_reload_conf()")

    async def _poll_replay(self) -> None:
        """Extend the deadline while replay advances towards the upstream's initial position. Raises ReinitRequired if WAL is missing."""
        before = self._replayed_lsn
        self._replayed_lsn = (await read_recovery_status(self.session)).replayed_lsn
        self._stalled_reloads = 0 if self._replayed_lsn > before else self._stalled_reloads + 1
        if before < self._replayed_lsn <= self._upstream_lsn or await is_replay_delayed(self.session):
            self.extend_deadline()
        if self._stalled_reloads >= MAX_STALLED_RELOADS and await is_startup_idle(self.session):
            await self._require_upstream_wal()

    async def _require_upstream_wal(self) -> None:
        """Raise ReinitRequired if the upstream has removed the next WAL segment. The caller has seen that the archive lacks it too."""
        local = await final_position(self.instance, self.session, self.extend_deadline)
        segment_bytes = int((await self.session.rows("SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'"))[0][0])
        async with upstream_connection(self.instance, self.upstream, self.instance.replication, replication=True) as connection:
            if await has_wal_from(connection, local.timeline, local.lsn - local.lsn % segment_bytes):
                return
        raise ReinitRequired(
            f"{self.upstream.node} no longer has the WAL after {format_lsn(local.lsn)}, so this standby needs a new base backup"
        )

    async def _poll_receiver(self) -> ReceiverState:
        rows = await self.session.rows(
            "SELECT r.conninfo, r.received_tli, r.flushed_lsn, a.wait_event, r.written_lsn > r.receive_start_lsn"
            " FROM pg_stat_wal_receiver AS r JOIN pg_stat_activity AS a USING (pid)"
            " WHERE r.status = 'streaming' AND current_setting('primary_slot_name') IN ('', r.slot_name)"
        )
        if not rows or not self._has_current_conninfo(str(rows[0][0])):
            self._idle_polls = 0
            return ReceiverState.ABSENT
        _, received_timeline, flushed_lsn, wait_event, has_received = rows[0]
        flushed = 0 if flushed_lsn is None else parse_lsn(str(flushed_lsn))
        has_advanced = 0 < self._flushed_lsn < flushed
        self._flushed_lsn = flushed
        is_idle = wait_event == "WalReceiverMain" and int(received_timeline or 0) >= self._timeline
        self._idle_polls += is_idle
        is_settled = is_idle and (has_received or self._idle_polls >= IDLE_POLLS)
        return ReceiverState.STREAMING if has_advanced or is_settled else ReceiverState.BUSY

    def _has_current_conninfo(self, conninfo: str) -> bool:
        """Return whether `conninfo`, as reported by the WAL receiver, matches the wanted primary_conninfo.

        A receiver with old settings keeps streaming until the startup process stops it. Postgres shows the values without quotes, so
        `conninfo` cannot be parsed. Once the receiver has switched timelines within its connection, Postgres shows the text of
        primary_conninfo instead. The database name is ignored, because for a receiver it is always "replication".
        """
        expected = self.instance.primary_conninfo(self.upstream)
        parameters = {key: value for key, value in conninfo_to_dict(expected).items() if key != "dbname"}
        return conninfo == expected or all(f" {key}={value} " in f" {conninfo} " for key, value in parameters.items())

    def timeout_reason(self) -> str:
        return self._timeout_reason


async def drop_abandoned_slots(session: PostgresSession) -> None:
    """On a standby that is streaming, drop the slots that remain from when it was, or was about to become, the primary."""
    await drop_slots(session, ABANDONED_SLOTS_QUERY, (SLOT_PREFIX,))


async def has_wal_from(connection: psycopg.AsyncConnection[TupleRow], timeline: int, lsn: int) -> bool:
    """Return whether an upstream still has this WAL, by requesting it as a receiver does. False only if it reports a missing file.

    psycopg does not support streaming replication, so libpq is used directly. The connection is unusable afterwards.
    """
    pgconn = connection.pgconn
    command = f"START_REPLICATION PHYSICAL {format_lsn(lsn)} TIMELINE {timeline}"
    pgconn.send_query(command.encode())
    async for _ in Polling(FIRST_WAL_TIMEOUT_S, POLL_S):
        pgconn.consume_input()
        if not pgconn.is_busy():
            result = pgconn.get_result()
            if result is None or result.status != ExecStatus.COPY_BOTH:
                return result is None or result.error_field(DiagnosticField.SQLSTATE) != UNDEFINED_FILE
            size, _data = pgconn.get_copy_data(1)
            if size > 0:
                return True
    return True  # neither WAL nor an error: the upstream is waiting for new WAL
