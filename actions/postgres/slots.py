"""Keep the physical replication slots of consumers outside the group, and drop the slots of former members.

Slots are not replicated, so each standby has a copy of every such slot of the primary, and advances it to the primary's position: it
retains what the consumer still needs, and no more. A file in the slot's directory marks it as the group's, and disappears with the slot. A
slot that was created on a standby has no such file, and is left to its own consumer.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from math import inf
from pathlib import Path

import psycopg
from psycopg.pq import ExecStatus
from psycopg.sql import SQL, Identifier

from actions.base import ActionError, ActionTimeout
from actions.instance_process import POLL_S
from actions.postgres.files import write_durably
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, slot_name
from actions.postgres.session import Connection, PostgresSession, fetch, local_replication_connection, upstream_connection, with_deadline
from agent.toolkit.polling import Polling
from agent.toolkit.text import format_lsn
from agent.toolkit.threads import in_thread

SLOT_TIMEOUT_S = 5.0
MARKER = "quorate.kept"
_OUTSIDE_SLOTS_QUERY = """
SELECT slot_name::text, (restart_lsn - '0/0')::bigint FROM pg_replication_slots
WHERE slot_type = 'physical' AND NOT temporary AND NOT starts_with(slot_name, %s)
"""
_CREATE_QUERY = "SELECT pg_create_physical_replication_slot(%s, %s)"
_ADVANCE_QUERY = """
SELECT pg_replication_slot_advance(slot_name, target) FROM pg_replication_slots, CAST(%s AS pg_lsn) AS target
WHERE slot_name = %s AND NOT active AND restart_lsn < target
"""
_WAL_END_QUERY = "SELECT (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0')::bigint"
_FORMER_MEMBER_SLOTS_QUERY = """
SELECT slot_name FROM pg_replication_slots
WHERE slot_type = 'physical' AND NOT active AND starts_with(slot_name, %s) AND slot_name <> ALL(%s)
"""
_SLOTS_WITH_XMIN_QUERY = """
SELECT slot_name, pg_last_wal_replay_lsn() FROM pg_replication_slots
WHERE pg_is_in_recovery() AND slot_type = 'physical' AND NOT active AND slot_name = ANY(%s) AND coalesce(xmin, catalog_xmin) IS NOT NULL
"""
_HAS_XMIN_QUERY = "SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND coalesce(xmin, catalog_xmin) IS NOT NULL"
_FEEDBACK_WITHOUT_XMIN = b"h" + bytes(24)
"""The replication protocol's hot standby feedback message, with zero for its time, xmin, catalog_xmin and their epochs."""
_INACTIVE_SLOTS_QUERY = "SELECT slot_name FROM pg_replication_slots WHERE NOT active AND slot_name = ANY(%s)"


async def drop_slots(session: PostgresSession, query: str, arguments: Iterable[object]) -> bool:
    """Drop the slots that a query returns, and return whether any was dropped. Best effort: a slot that is active again stays."""
    has_dropped = False
    with contextlib.suppress(ActionError, psycopg.Error):
        for row in await session.rows(query, tuple(arguments)):
            with contextlib.suppress(psycopg.Error):
                await session.rows("SELECT pg_drop_replication_slot(%s)", (row[0],))
                has_dropped = True
    return has_dropped


async def drop_slots_of_former_members(session: PostgresSession, members: Iterable[str]) -> None:
    """Drop the leader's inactive slots of nodes that are not in `members`."""
    await drop_slots(session, _FORMER_MEMBER_SLOTS_QUERY, (SLOT_PREFIX, [slot_name(node) for node in members]))


async def drop_kept_slots(instance: PostgresInstance, session: PostgresSession) -> list[str]:
    """Drop a standby's copies of the primary's slots, because nothing would advance them without its agent. Return those that remain."""
    copies = await _marked(instance, await _outside_slots(session))
    await drop_slots(session, _INACTIVE_SLOTS_QUERY, (copies,))
    return [name for (name,) in await session.rows(_INACTIVE_SLOTS_QUERY, (copies,))]


async def _outside_slots(session: PostgresSession) -> dict[str, int | None]:
    """Return the restart LSN of each local slot for a consumer outside the group, or None if it retains no WAL."""
    return dict(await session.rows(_OUTSIDE_SLOTS_QUERY, (SLOT_PREFIX,)))


async def _marked(instance: PostgresInstance, names: Iterable[str]) -> list[str]:
    return await in_thread(lambda: [name for name in names if name in instance.kept_slots or _marker(instance, name).exists()])


def _marker(instance: PostgresInstance, name: str) -> Path:
    return instance.data_dir / "pg_replslot" / name / MARKER


async def _mark(instance: PostgresInstance, name: str) -> None:
    with contextlib.suppress(FileNotFoundError):  # the slot was dropped meanwhile
        await in_thread(write_durably, _marker(instance, name), b"")


async def claim_slots(instance: PostgresInstance, session: PostgresSession) -> None:
    """On the primary, create the missing `kept_slots`, and mark every slot as the group's. Raises ActionError, OSError, psycopg.Error."""
    slots = await _outside_slots(session)
    for name in {*instance.kept_slots} - slots.keys():
        await session.rows(_CREATE_QUERY, (name, True))
    for name in slots.keys() - await _marked(instance, slots):
        await _mark(instance, name)


async def copy_slots(instance: PostgresInstance, session: PostgresSession, upstream: Upstream) -> tuple[str, ...]:
    """On a standby, create, advance and drop the copies of the upstream's slots. Raises ActionError, OSError and psycopg.Error.

    Return the slots whose copy lacks WAL that the original retains. A new copy begins only at the last restartpoint.
    """
    async with upstream_connection(instance, upstream, instance.monitor, SLOT_TIMEOUT_S) as connection:
        if (await with_deadline(connection, fetch(connection, "SELECT pg_is_in_recovery()"), SLOT_TIMEOUT_S))[0][0]:
            raise ActionError(f"{upstream.node} is a standby, which may lack some of the slots")
        rows = await with_deadline(connection, fetch(connection, _OUTSIDE_SLOTS_QUERY, (SLOT_PREFIX,)), SLOT_TIMEOUT_S)
    originals: dict[str, int | None] = dict(rows)
    local = await _outside_slots(session)
    copies = await _marked(instance, local)
    obsolete = [name for name in copies if name not in originals or (local[name] is None and originals[name] is not None)]
    await drop_slots(session, _INACTIVE_SLOTS_QUERY, (obsolete,))
    local = await _outside_slots(session)
    for name, lsn in originals.items():
        if name not in local:
            with contextlib.suppress(psycopg.errors.ConfigurationLimitExceeded):  # max_replication_slots; it is returned as missing
                await session.rows(_CREATE_QUERY, (name, lsn is not None))
                await _mark(instance, name)
        if lsn is not None and (name in copies or name not in local):
            await session.rows(_ADVANCE_QUERY, (format_lsn(lsn), name))
    await _release_old_rows(instance, session, copies)
    local = await _outside_slots(session)
    return tuple(name for name, lsn in sorted(originals.items()) if name not in local or (lsn is not None and (local[name] or inf) > lsn))


async def limit_slots(session: PostgresSession, free_bytes: int) -> None:
    """Advance each unused slot that retains more WAL than the disk has free. Its consumer then fails, instead of this server."""
    if slots := await _outside_slots(session):
        ((end_lsn,),) = await session.rows(_WAL_END_QUERY)
        for name in slots if end_lsn > free_bytes else ():
            await session.rows(_ADVANCE_QUERY, (format_lsn(end_lsn - free_bytes), name))


async def _release_old_rows(instance: PostgresInstance, session: PostgresSession, names: list[str]) -> None:
    """Clear the xmin that a former primary's slot has from its consumer. hot_standby_feedback would pass it on for ever."""
    for name, replayed_lsn in await session.rows(_SLOTS_WITH_XMIN_QUERY, (names,)):
        try:
            async with asyncio.timeout(SLOT_TIMEOUT_S), await local_replication_connection(instance) as connection:
                await _clear_xmin(session, connection, str(name), str(replayed_lsn))
        except TimeoutError:
            raise ActionTimeout(f"slot {name} still holds back VACUUM after {SLOT_TIMEOUT_S:g} s") from None


async def _clear_xmin(session: PostgresSession, connection: Connection, name: str, lsn: str) -> None:
    """Use the slot as a consumer that needs no old rows, and confirms no WAL.

    No SQL function does this: advancing or copying a slot keeps its xmin, and a new slot would lack the WAL before the last restartpoint.
    """
    sender = connection.pgconn
    sender.send_query(SQL("START_REPLICATION SLOT {} PHYSICAL ").format(Identifier(name)).as_bytes(connection) + lsn.encode())

    def has_responded() -> bool:
        sender.flush()
        sender.consume_input()
        return not sender.is_busy()

    async def is_cleared() -> bool:
        sender.flush()
        return not await session.rows(_HAS_XMIN_QUERY, (name,))

    try:
        await Polling(None, POLL_S).until(has_responded)
        if (result := sender.get_result()) is None or result.status != ExecStatus.COPY_BOTH:
            raise ActionError(f"slot {name} holds back VACUUM, and cannot be reset: {sender.get_error_message()}")
        sender.put_copy_data(_FEEDBACK_WITHOUT_XMIN)
        await Polling(None, POLL_S).until(is_cleared)
    finally:
        await connection.close()
