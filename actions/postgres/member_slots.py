"""Retain the WAL that an absent member will need, across a change of primary and within bounds.

The primary has a slot for every member. Slots are not replicated, so each standby has one temporary slot that follows the oldest of the
primary's, and creates the members' slots from it just before its promotion. The temporary slot ends with the agent's session, so a server
whose agent is stopped or removed retains nothing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

import psycopg

from actions.base import ActionError
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream, slot_name
from actions.postgres.session import PostgresSession, fetch, upstream_connection, with_deadline
from actions.postgres.slots import SLOT_TIMEOUT_S, drop_slots

RESERVE_SLOT = f"{SLOT_PREFIX}_reserve"
"""No member's slot has this name, because `slot_name` doubles each underscore."""
CREATE_TIMEOUT_S = 0.5
"""A promotion waits for this. On a slow disk, the statement continues after the timeout."""
_OLDEST_MEMBER_SLOT_QUERY = "SELECT min(restart_lsn)::text FROM pg_replication_slots WHERE slot_name = ANY(%s)"
_CREATE_RESERVE_QUERY = """
SELECT pg_create_physical_replication_slot(%s, true, true) WHERE pg_is_in_recovery()
  AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = %s)
"""
_ADVANCE_RESERVE_QUERY = """
SELECT pg_replication_slot_advance(slot_name, target)
FROM pg_replication_slots, pg_last_wal_replay_lsn() AS replayed,
  CAST(greatest(0, replayed - '0/0' - %s::numeric) AS bigint) AS affordable,
  least(replayed, greatest(%s::pg_lsn, (to_hex(affordable >> 32) || '/' || to_hex(affordable & 4294967295))::pg_lsn)) AS target
WHERE slot_name = %s AND restart_lsn < target
"""
"""Postgres 13 cannot subtract a number from an LSN."""
_CREATE_MEMBER_SLOTS_QUERY = """
SELECT CASE WHEN (SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = %s) < (pg_control_checkpoint()).redo_lsn
  THEN (pg_copy_physical_replication_slot(%s, name::name, false)).slot_name
  ELSE (pg_create_physical_replication_slot(name::name, true)).slot_name END
FROM unnest(%s::text[]) AS name WHERE name NOT IN (SELECT slot_name FROM pg_replication_slots)
"""
_OVERSIZED_SLOTS_QUERY = """
SELECT slot_name FROM pg_replication_slots
WHERE slot_type = 'physical' AND NOT active AND starts_with(slot_name, %s)
  AND pg_current_wal_lsn() - restart_lsn > least(
    %s::numeric,
    CASE WHEN current_setting('max_slot_wal_keep_size') = '-1'
      THEN greatest(%s::numeric, 2 * pg_size_bytes(current_setting('max_wal_size'))) END)
"""


async def reserve_wal(instance: PostgresInstance, session: PostgresSession, upstream: Upstream, others: list[str], free_bytes: int) -> None:
    """On a standby, retain the WAL that the upstream retains for the `others`, but never more than `free_bytes`.

    `session` must stay open, because it owns the slot. Raises ActionError and psycopg.Error.
    """
    oldest_lsn = "0/0"
    with contextlib.suppress(ActionError, psycopg.Error):  # the limit applies even if the upstream cannot be queried
        async with upstream_connection(instance, upstream, instance.rewind or instance.replication, SLOT_TIMEOUT_S) as connection:
            query = fetch(connection, _OLDEST_MEMBER_SLOT_QUERY, ([slot_name(node) for node in others],))
            oldest_lsn = (await with_deadline(connection, query, SLOT_TIMEOUT_S))[0][0] or "FFFFFFFF/0"
        await session.rows(_CREATE_RESERVE_QUERY, (RESERVE_SLOT, RESERVE_SLOT))
    await session.rows(_ADVANCE_RESERVE_QUERY, (free_bytes, oldest_lsn, RESERVE_SLOT))


async def create_member_slots(session: PostgresSession, members: Iterable[str]) -> None:
    """Before a promotion, create the missing slots of the other members. Best effort, because a missing slot costs only a base backup.

    They retain the reserved WAL, and at least the WAL since the last restartpoint, which the old primary needs after a rewind. A
    standby that follows may create its own slot meanwhile, which aborts the statement. It is then repeated for the remaining members.
    """
    names = [slot_name(node) for node in members]
    with contextlib.suppress(ActionError, psycopg.Error):
        for _ in names:
            with contextlib.suppress(psycopg.errors.DuplicateObject):
                await session.rows(_CREATE_MEMBER_SLOTS_QUERY, (RESERVE_SLOT, RESERVE_SLOT, names), timeout_s=CREATE_TIMEOUT_S)
                return


async def drop_oversized_slots(session: PostgresSession, free_bytes: int, data_bytes: int) -> bool:
    """On the primary, drop the slots of absent members that retain too much WAL, and return whether there were any.

    A slot may retain as much as the disk still has free. Unless max_slot_wal_keep_size is set, it is also dropped once a base backup is
    less work than the replay.
    """
    return await drop_slots(session, _OVERSIZED_SLOTS_QUERY, (SLOT_PREFIX, free_bytes, data_bytes))
