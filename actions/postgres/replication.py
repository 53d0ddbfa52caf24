"""Stop replication permanently, or follow an upstream. Both use settings and a reload, without a restart.

Slots are handled in the simplest correct way: a standby creates its own slot on the upstream that it is about to follow, over the
replication protocol with the replication login, and continues without one if that fails. A slot therefore exists only where a standby
follows, no list of members is needed, and a missing slot never blocks. A member that is itself a standby drops its inactive `quorate_`
slots, because their users have moved and an old slot would retain WAL indefinitely. A restart in place keeps them. A dead standby, or the
client of a logical slot that stays here, retains WAL; the operator's `max_slot_wal_keep_size` limits that.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum

import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq import DiagnosticField, ExecStatus
from psycopg.rows import TupleRow
from psycopg.sql import SQL, Identifier

from actions.base import ActionError, Guard, ReinitRequired
from actions.instance_process import POLL_S
from actions.postgres import files, half_record
from actions.postgres.action import PostgresAction
from actions.postgres.archive import ArchiveHangs
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, parse_lsn, slot_name
from actions.postgres.lifecycle import GroupHistory, Start, Stop
from actions.postgres.session import PostgresSession, fetch, upstream_connection, within, words_of
from actions.postgres.settings import (
    GRACE_POLLS,
    change_settings,
    has_replayed_all,
    read_recovery_status,
    refuse_target,
    replay_is_at_the_end,
    replay_is_delayed,
    startup_has_taken,
    startup_is_idle,
)
from actions.postgres.slots import drop_slots
from agent.toolkit.words import format_lsn

UPSTREAM_S = 2.0
LOOKS = 60
"""How many times `is_done` polls, POLL_S apart. A receiver that is writing or flushing is briefly not in its main loop's wait."""
ASK_AGAIN_S = 0.1
CALM_POLLS = 30
"""About 0.2 s. If the upstream refuses to stream, it does so within milliseconds."""
FIRST_WAL_S = 1.0
FILE_IS_GONE = b"58P01"
NUDGE_POLLS = 50
"""About 0.25 s. A reload wakes the startup process from wal_retrieve_retry_interval (5 s by default)."""
ARCHIVE_POLLS = 300
"""About 2 s for a restore_command that finds nothing."""
LEFT_SLOTS = """
SELECT slot_name FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
WHERE pg_is_in_recovery() AND NOT active AND CASE
  WHEN slot_type = 'physical' THEN starts_with(slot_name, %s)
  WHEN current_setting('sync_replication_slots', true) = 'on' THEN (its ->> 'failover')::bool AND NOT (its ->> 'synced')::bool
  ELSE false END
"""
"""Selects the inactive slots that others used while this standby was the primary.

Of the clients' logical slots, it selects only those that block slot synchronisation, which creates slots with the same names. The others
may be used again after a switchover back.
"""
STRANDED_NUDGES = 6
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
        self._starts_anew = False

    async def _apply(self, guard: Guard) -> FinalPosition:
        if not (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot stop replication: Postgres is a primary")
        await refuse_target(self.instance, self.session)
        await guard.step("stop_receiving")
        await change_settings(self.instance, self.session, {"primary_conninfo": "", "primary_slot_name": ""})
        try:
            await startup_has_taken(self.instance, self.session)
        except ArchiveHangs:
            await self._start_anew(guard, has_archive=False)
        reached = (await read_recovery_status(self.session)).position_lsn
        await asyncio.to_thread(files.complete_first_segment, self.instance.data_dir, reached)
        position = await self._position()
        futures = await asyncio.to_thread(files.unreached_futures, self.instance.data_dir, position.timeline, position.lsn)
        if futures:
            await self._start_anew(guard, futures)
            position = await self._position()
        return position

    async def _position(self) -> FinalPosition:
        return await final_position(self.instance, self.session, self.goes_on, GRACE_POLLS)

    async def _start_anew(self, guard: Guard, futures: tuple[int, ...] = (), *, has_archive: bool = True) -> None:
        """Restart the server without the history files of `unreached_timelines`. The deadline is extended for the replay at startup."""
        self._starts_anew = True
        await Stop(self.instance, self.session).apply(guard)
        await asyncio.to_thread(files.forget_futures, self.instance.data_dir, futures)
        self.goes_on()
        await Start(self.instance, self.session, has_archive=has_archive).apply(guard)

    def lateness(self) -> str:
        if self._starts_anew:
            return "Postgres is restarting to get past a hung archive or the history of a timeline that it never reached"
        return "WAL replay is busy or blocked, so the WAL receiver has not stopped"


async def final_position(
    instance: PostgresInstance, session: PostgresSession, goes_on: Callable[[], None], archive_polls: int = ARCHIVE_POLLS
) -> FinalPosition:
    """Return a standby's position. The timeline comes from WAL file names, because pg_control changes only at the next restartpoint.

    A standby that has received nothing since it started may have more WAL than it has replayed. If its position were underestimated, it
    could follow a leader that it is ahead of, and its flush reports would release commits that it does not have. Its replay is therefore
    awaited, and `on_progress` is called as it advances.
    """
    standing = await read_recovery_status(session)
    if standing.in_recovery and not standing.received_lsn:
        await replay_is_at_the_end(instance, session, goes_on)
        standing = await read_recovery_status(session)
    lsn = standing.position_lsn
    if lsn > standing.replayed_lsn and await has_replayed_all(instance, session, archive_polls):
        lsn = (await read_recovery_status(session)).replayed_lsn
    return FinalPosition(await asyncio.to_thread(files.newest_timeline, instance.data_dir), lsn)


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


async def ask_upstream(instance: PostgresInstance, upstream: Upstream, timeout_s: float = UPSTREAM_S) -> UpstreamFacts:
    """Read the upstream's identity, position and history, and create this node's slot there if possible. Raises ActionError."""
    try:
        async with upstream_connection(instance, upstream, instance.replication, timeout_s, replication=True) as connection:
            return await within(connection, _ask(connection, slot_name(instance.node)), timeout_s)
    except psycopg.Error as error:
        raise ActionError(f"cannot read the replication position of {upstream.node}: {words_of(error)}") from None


async def _ask(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> UpstreamFacts:
    system, timeline, lsn = (_text(value) for value in (await fetch(connection, "IDENTIFY_SYSTEM"))[0][:3])
    history = b""
    if int(timeline) > 1:
        content = (await fetch(connection, SQL("TIMELINE_HISTORY {}").format(SQL(str(int(timeline))))))[0][1]
        history = content.encode() if isinstance(content, str) else bytes(content)
    return UpstreamFacts(system, int(timeline), parse_lsn(lsn), history, await _make_slot(connection, slot))


async def _make_slot(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> str:
    """Create the slot with reserved WAL unless a valid one exists, and return its name.

    Return an empty string if no slot is free or the permission is missing. Streaming works without a slot.
    """
    create = SQL("CREATE_REPLICATION_SLOT {} PHYSICAL RESERVE_WAL").format(Identifier(slot))
    try:
        try:
            await fetch(connection, create)
        except psycopg.errors.DuplicateObject:
            if await _was_given_up(connection, slot):
                await fetch(connection, SQL("DROP_REPLICATION_SLOT {}").format(Identifier(slot)))
                await fetch(connection, create)
    except psycopg.Error:
        return ""
    return slot


async def _was_given_up(connection: psycopg.AsyncConnection[TupleRow], slot: str) -> bool:
    """Return whether the upstream has invalidated a slot, because it retained too much WAL or was idle for too long.

    From 18 on, such a slot cannot be used again. Earlier versions allow it, but retain no WAL until it is used, and before 15 its state
    cannot be queried. Version 18 may still report a position for the slot, so the test is to request a timeline that does not exist: an
    invalid slot is rejected first.
    """
    version = connection.info.server_version
    if version < 180000:
        return version >= 150000 and (await fetch(connection, SQL("READ_REPLICATION_SLOT {}").format(Identifier(slot))))[0][1] is None
    try:
        await fetch(connection, SQL("START_REPLICATION SLOT {} PHYSICAL 0/0 TIMELINE 4294967295").format(Identifier(slot)))
    except psycopg.errors.ObjectNotInPrerequisiteState:
        return True
    except psycopg.Error:
        return False
    return False


def _text(value: object) -> str:
    return value.decode() if isinstance(value, bytes) else str(value)


def why_not_a_descendant(own: FinalPosition, upstream: Upstream, facts: UpstreamFacts) -> str:
    """Return why a standby cannot stream from `upstream`, or an empty string if it can. `local` must have been read before `facts`."""
    if facts.timeline < own.timeline:
        return f"{upstream.node} is on timeline {facts.timeline}, which is older than the local timeline {own.timeline}"
    if facts.timeline == own.timeline:
        ahead = f"{upstream.node} is at {format_lsn(facts.lsn)}, behind this standby at {format_lsn(own.lsn)}"
        return ahead if own.lsn > facts.lsn else ""
    switch = dict(facts.history).get(own.timeline)
    if switch is None:
        return (
            f"the local timeline {own.timeline} is not an ancestor of timeline {facts.timeline} of {upstream.node}, so this standby "
            "must rejoin"
        )
    if own.lsn > switch:
        left = f"{upstream.node} left timeline {own.timeline} at {format_lsn(switch)}"
        return f"{left}, but this standby continued to {format_lsn(own.lsn)} and needs a rewind"
    return ""


class Receiver(Enum):
    """The state of the local WAL receiver at one poll."""

    ABSENT = "absent"
    """No receiver for this upstream has the status `streaming`."""
    BUSY = "busy"
    """Its status is `streaming`, which proves nothing yet: it may still be requesting WAL, or be writing what it received."""
    STREAMS = "streams"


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
        self._why = ""
        self._flushed = 0
        self._calm_polls = 0
        self._timeline = 0
        self._upstream_lsn = 0
        self._replayed = 0
        self._vain_nudges = 0

    async def is_done(self) -> bool:
        settings = await asyncio.to_thread(files.read_role_settings, self.instance.data_dir)
        if settings["primary_conninfo"] != self.instance.primary_conninfo(self.upstream):
            return False
        for _ in range(LOOKS):
            if (seen := await self._look_at_receiver()) is not Receiver.BUSY:
                return seen is Receiver.STREAMS
            await asyncio.sleep(POLL_S)
        return False

    async def _apply(self, guard: Guard) -> None:
        if not (await read_recovery_status(self.session)).in_recovery:
            raise ActionError(f"cannot follow {self.upstream.node}: the local Postgres is a primary")
        await refuse_target(self.instance, self.session)
        async with guard.patience.lasts():
            facts = await self._look()
            while facts is None:  # the upstream's identity and position must be checked before any WAL is received
                await asyncio.sleep(ASK_AGAIN_S)
                facts = await self._look()
        if await self.is_done():
            return
        await guard.step("follow")
        await self._leave_half_a_record(facts, guard)
        await asyncio.to_thread(self._prepare)
        settings = {"primary_conninfo": self.instance.primary_conninfo(self.upstream), "primary_slot_name": facts.slot}
        await change_settings(self.instance, self.session, settings)
        async with guard.patience.lasts():
            await self._wait()
        await drop_slots(self.session, LEFT_SLOTS, (SLOT_PREFIX,))

    async def _leave_half_a_record(self, facts: UpstreamFacts, guard: Guard) -> None:
        """Restart on the upstream's timeline if Postgres would wait for the rest of a record that the upstream's history lacks."""
        data_dir = self.instance.data_dir
        own = await asyncio.to_thread(files.newest_timeline, data_dir)
        switch = dict(facts.history).get(own)
        if switch is None or not await asyncio.to_thread(half_record.leaves_its_file, data_dir, own, switch):
            return
        await Stop(self.instance, self.session).apply(guard)
        child = next((timeline for timeline, _ in facts.history if timeline > own), facts.timeline)
        await asyncio.to_thread(files.write_durably, files.history_path(data_dir, facts.timeline), facts.history_file)
        # This is done last, because a retry that finds the segment skips this method.
        await asyncio.to_thread(half_record.begin_timeline, data_dir, own, switch, child)
        self.goes_on()
        await Start(self.instance, self.session, group=facts.group).apply(guard)

    def _prepare(self) -> None:
        files.remove_placeholders(self.instance.data_dir)
        files.write_passfile(self.instance)

    async def _look(self) -> UpstreamFacts | None:
        """Query the upstream, and raise ActionError if this standby cannot follow it.

        If it does not respond, store the reason and return None.
        """
        before = await self._position()
        try:
            facts = await ask_upstream(self.instance, self.upstream)
        except ActionError as error:
            self._why = str(error)
            return None
        own_system = (await self.session.rows("SELECT system_identifier::text FROM pg_control_system()"))[0][0]
        if own_system != facts.system_identifier:
            raise ActionError(
                f"{self.upstream.node} belongs to a different cluster: its system identifier is {facts.system_identifier}, not {own_system}"
            )
        own = await self._position()
        if refusal := why_not_a_descendant(before if facts.timeline == own.timeline else own, self.upstream, facts):
            raise ActionError(refusal)
        self._timeline = facts.timeline
        self._upstream_lsn = self._upstream_lsn or facts.lsn
        self._why = f"{self.upstream.node} is reachable, but this standby is not streaming from it. See the Postgres log"
        return facts

    async def _position(self) -> FinalPosition:
        """Return the local position. After the first successful check, it is limited to the replayed LSN.

        A receiver may be running by then, and a partial record from before would look like complete WAL.
        """
        own = await final_position(self.instance, self.session, self.goes_on)
        if not self._timeline:
            return own
        return replace(own, lsn=min(own.lsn, (await read_recovery_status(self.session)).replayed_lsn))

    async def _wait(self) -> None:
        polls = 0
        while await self._look_at_receiver() is not Receiver.STREAMS:
            await asyncio.sleep(POLL_S)
            polls += 1
            if polls % NUDGE_POLLS == 0:
                await self._look_at_replay()
                await self._look()
                await self.session.rows("SELECT pg_reload_conf()")

    async def _look_at_replay(self) -> None:
        """Extend the deadline while replay advances towards the upstream's initial position. Raises ReinitRequired if WAL is missing."""
        before = self._replayed
        self._replayed = (await read_recovery_status(self.session)).replayed_lsn
        self._vain_nudges = 0 if self._replayed > before else self._vain_nudges + 1
        if before < self._replayed <= self._upstream_lsn or await replay_is_delayed(self.session):
            self.goes_on()
        if self._vain_nudges >= STRANDED_NUDGES and await startup_is_idle(self.session):
            await self._refuse_when_stranded()

    async def _refuse_when_stranded(self) -> None:
        """Raise ReinitRequired if the upstream has removed the next WAL segment. The caller has seen that the archive lacks it too."""
        own = await final_position(self.instance, self.session, self.goes_on)
        segment = int((await self.session.rows("SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'"))[0][0])
        async with upstream_connection(self.instance, self.upstream, self.instance.replication, UPSTREAM_S, replication=True) as connection:
            if await sends_wal_from(connection, own.timeline, own.lsn - own.lsn % segment):
                return
        raise ReinitRequired(
            f"{self.upstream.node} no longer has the WAL after {format_lsn(own.lsn)}, so this standby needs a new base backup"
        )

    async def _look_at_receiver(self) -> Receiver:
        rows = await self.session.rows(
            "SELECT r.conninfo, r.received_tli, r.flushed_lsn, a.wait_event, r.written_lsn > r.receive_start_lsn"
            " FROM pg_stat_wal_receiver AS r JOIN pg_stat_activity AS a USING (pid)"
            " WHERE r.status = 'streaming' AND current_setting('primary_slot_name') IN ('', r.slot_name)"
        )
        if not rows or not self._is_asked_for(str(rows[0][0])):
            self._calm_polls = 0
            return Receiver.ABSENT
        _, received_timeline, flushed_lsn, wait_event, has_received = rows[0]
        flushed = 0 if flushed_lsn is None else parse_lsn(str(flushed_lsn))
        moved = 0 < self._flushed < flushed
        self._flushed = flushed
        is_calm = wait_event == "WalReceiverMain" and int(received_timeline or 0) >= self._timeline
        self._calm_polls += is_calm
        is_settled = is_calm and (has_received or self._calm_polls >= CALM_POLLS)
        return Receiver.STREAMS if moved or is_settled else Receiver.BUSY

    def _is_asked_for(self, conninfo: str) -> bool:
        """Return whether the receiver uses the current settings. An older one keeps streaming until the startup process stops it.

        Postgres shows the values without quotes, so they cannot be parsed. Once the receiver has switched timelines within its connection,
        it shows the setting itself instead. A receiver's database is always "replication".
        """
        asked = self.instance.primary_conninfo(self.upstream)
        wanted = {key: value for key, value in conninfo_to_dict(asked).items() if key != "dbname"}
        return conninfo == asked or all(f" {key}={value} " in f" {conninfo} " for key, value in wanted.items())

    def lateness(self) -> str:
        return self._why


async def sends_wal_from(connection: psycopg.AsyncConnection[TupleRow], timeline: int, lsn: int) -> bool:
    """Return whether an upstream still has this WAL, by requesting it as a receiver does. False only if it reports a missing file.

    psycopg does not support streaming replication, so libpq is used directly. The connection is unusable afterwards.
    """
    wire = connection.pgconn
    command = f"START_REPLICATION PHYSICAL {format_lsn(lsn)} TIMELINE {timeline}"
    wire.send_query(command.encode())
    with contextlib.suppress(TimeoutError):  # neither WAL nor an error: the upstream is waiting for new WAL
        async with asyncio.timeout(FIRST_WAL_S):
            while True:
                wire.consume_input()
                if not wire.is_busy():
                    result = wire.get_result()
                    if result is None or result.status != ExecStatus.COPY_BOTH:
                        return result is None or result.error_field(DiagnosticField.SQLSTATE) != FILE_IS_GONE
                    size, _ = wire.get_copy_data(1)
                    if size > 0:
                        return True
                await asyncio.sleep(POLL_S)
    return True
