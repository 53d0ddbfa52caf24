"""The settings with which Postgres 17 and later carries logical replication slots across a failover (`logical_slots: failover`).

Standbys copy the slots. That is not enough, because decoding does not wait for a synchronous standby: a consumer could receive changes that
the next primary lacks, and would then skip as much of that primary's WAL. synchronized_standby_slots holds consumers back. It always names
the slots of the members in synchronous_standby_names and changes with it, so it covers every member that may be promoted.
"""

from __future__ import annotations

import contextlib

import psycopg

from actions.postgres.files import LOGICAL_SLOT_MARKER, LOGICAL_SLOT_SETTINGS, read_explicit_settings
from actions.postgres.instance import PostgresInstance, slot_name, stream_name
from actions.postgres.session import PostgresSession
from actions.postgres.settings import reset_settings
from agent.toolkit.threads import in_thread

# Before 17.6, sync_replication_slots with another wal_level stops a standby. Before 17.7, a missing slot makes the list invalid.
_EXISTING_SLOTS_QUERY = """
SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_name = ANY(%s) ORDER BY slot_name)
WHERE current_setting('server_version_num')::int >= 170000 AND current_setting('wal_level') = 'logical'
"""
_STOP_WORKER_QUERY = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'slotsync worker'"


async def wanted_settings(instance: PostgresInstance, session: PostgresSession, synchronous_standby_names: str) -> dict[str, str]:
    """Return the settings that go with this value of synchronous_standby_names. There are none if the server cannot use them."""
    if not instance.keeps_logical_slots:
        return {}
    listed = [
        node for node in instance.other_members if any(f'"{name}"' in synchronous_standby_names for name in (node, stream_name(node)))
    ]
    rows = await session.rows(_EXISTING_SLOTS_QUERY, ([slot_name(node) for node in listed],))
    if not rows:
        return {}
    return {
        LOGICAL_SLOT_MARKER: "failover",
        "hot_standby_feedback": "on",
        "sync_replication_slots": "on",
        "synchronized_standby_slots": ",".join(rows[0][0]),
    }


async def remove_settings(instance: PostgresInstance, session: PostgresSession) -> None:
    """Remove the settings if quorate has made them. A list of slots that nothing updates would stall the consumers."""
    if LOGICAL_SLOT_MARKER in await in_thread(read_explicit_settings, instance.data_dir):
        await reset_settings(instance, session, LOGICAL_SLOT_SETTINGS)


async def stop_slot_synchronisation(session: PostgresSession) -> None:
    """End the worker that copies the slots. A promotion waits for it, and it may be waiting for a dead primary."""
    with contextlib.suppress(psycopg.Error):
        await session.rows(_STOP_WORKER_QUERY)
