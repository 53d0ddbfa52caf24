"""Maintain replication slots for servers outside the group, and drop the slots of former members.

Every member keeps the slots of outside servers (disaster recovery, backups), so that they survive a failover. Slots are not replicated, so
each member creates its own, and a standby advances it to the position of the leader's: it retains what the outside server still needs, and
no more. Before PostgreSQL 15 a standby cannot read that position, so a member creates the slots when it becomes the leader. An unused slot
retains WAL until the disk is full, so the leader drops those of nodes that are no longer members.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

import psycopg
from psycopg.rows import TupleRow
from psycopg.sql import SQL, Identifier

from actions.base import ActionError
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, parse_lsn, slot_name
from actions.postgres.session import PostgresSession, fetch, upstream_connection, with_deadline

SLOT_TIMEOUT_S = 5.0
_LOCAL_SLOTS_QUERY = "SELECT slot_name, restart_lsn FROM pg_replication_slots WHERE slot_type = 'physical' AND slot_name = ANY(%s)"
_FORMER_MEMBER_SLOTS_QUERY = """
SELECT slot_name FROM pg_replication_slots
WHERE slot_type = 'physical' AND NOT active AND starts_with(slot_name, %s) AND slot_name <> ALL(%s)
"""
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
