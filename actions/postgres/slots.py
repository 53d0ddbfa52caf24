"""Maintain replication slots for servers outside the group, and drop the slots of former members.

Every member keeps the slots of outside servers (disaster recovery, backups), so that they survive a failover. Slots are not replicated, so
each member creates its own, and a standby advances it to the position of the leader's: it retains what the outside server still needs, and
no more. Before PostgreSQL 15 a standby cannot read that position, so a member creates the slots when it becomes the leader. An unused slot
retains WAL until the disk is full, so the leader drops those of nodes that are no longer members.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable

import psycopg
from psycopg.pq import ExecStatus
from psycopg.rows import TupleRow
from psycopg.sql import SQL, Identifier

from actions.base import ActionError, ActionTimeout
from actions.instance_process import POLL_S
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, parse_lsn, slot_name
from actions.postgres.session import Connection, PostgresSession, fetch, local_replication_connection, upstream_connection, with_deadline
from agent.toolkit.polling import Polling

SLOT_TIMEOUT_S = 5.0
_LOCAL_SLOTS_QUERY = "SELECT slot_name, restart_lsn FROM pg_replication_slots WHERE slot_type = 'physical' AND slot_name = ANY(%s)"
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


async def drop_kept_slots(instance: PostgresInstance, session: PostgresSession) -> None:
    """Drop a standby's copies of the leader's slots when its agent stops managing it, because nothing would advance them."""
    await drop_slots(session, _INACTIVE_SLOTS_QUERY, (list(instance.kept_slots),))


async def maintain_kept_slots(instance: PostgresInstance, session: PostgresSession, upstream: Upstream | None) -> None:
    """Create the instance's `kept_slots` and advance them to their positions on `upstream`, which is None on the leader.

    A former primary's slot has the last xmin of its consumer. hot_standby_feedback would pass that on for ever, so it is cleared.
    Raises ActionError and psycopg.Error.
    """
    names = list(instance.kept_slots)
    desired = dict.fromkeys(names) if upstream is None else await _read_slots(instance, upstream, names)
    local_slots = {str(name): lsn for name, lsn in await session.rows(_LOCAL_SLOTS_QUERY, (names,))}
    for name, lsn in desired.items():
        if name not in local_slots:
            await session.rows("SELECT pg_create_physical_replication_slot(%s, true)", (name,))
        elif lsn is not None and local_slots[name] is not None and parse_lsn(str(local_slots[name])) < parse_lsn(lsn):
            await session.rows("SELECT pg_replication_slot_advance(%s, %s::pg_lsn)", (name, lsn))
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


async def _read_slots(instance: PostgresInstance, upstream: Upstream, names: list[str]) -> dict[str, str | None]:
    """Return the restart LSN of each of the slots that the upstream has."""
    async with upstream_connection(instance, upstream, instance.replication, SLOT_TIMEOUT_S, replication=True) as connection:
        if connection.info.server_version < 150000:
            return {}
        positions = {name: await with_deadline(connection, _read_slot(connection, name), SLOT_TIMEOUT_S) for name in names}
    return {name: lsn for name, lsn in positions.items() if lsn is not None}


async def _read_slot(connection: psycopg.AsyncConnection[TupleRow], name: str) -> str | None:
    kind, lsn, _ = (await fetch(connection, SQL("READ_REPLICATION_SLOT {}").format(Identifier(name))))[0][:3]
    lsn_text = lsn.decode() if isinstance(lsn, bytes) else lsn
    return None if kind is None or lsn_text is None else str(lsn_text)
