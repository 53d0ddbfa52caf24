"""Maintenance problems that can stop PostgreSQL later: failing WAL archiving, WAL retained by slots, and transaction ID wraparound.

These are read less often than the status that a failover needs. Needs PostgreSQL 13 or later, and a superuser or pg_monitor.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from pydantic import TypeAdapter

from agent.toolkit.text import size_text
from checks.findings import Cause, Finding, degraded
from checks.postgres.client import Connection, bounded_sql
from checks.postgres.facts import USABLE_CONNECTIONS_SQL, query_json

ARCHIVE_LATE_S = 30.0
"""A WAL file that has waited longer than this to be archived is late."""
MAX_RETAINED_BYTES = 128 << 20
"""How much WAL an inactive slot may retain without a warning. Its consumer may only be restarting."""
MAX_TRANSACTION_AGE = 2_146_483_647
"""The transaction ID age at which Postgres stops accepting writes to prevent wraparound."""
MIN_TRANSACTIONS_LEFT = 500_000_000
ALMOST_FULL_SHARE = 0.9


@dataclass(frozen=True, slots=True)
class IdleSlot:
    """An inactive replication slot."""

    name: str
    held_bytes: int
    wal_status: str | None


@dataclass(frozen=True, slots=True)
class MaintenanceFacts:
    """The status of archiving, replication slots, transaction IDs and connections."""

    archive_fails: bool
    archive_waits_s: float
    """How long the oldest WAL file has been waiting to be archived, or 0 if none is waiting."""
    idle_slots: tuple[IdleSlot, ...]
    oldest_transaction: int
    """The age of the oldest unfrozen transaction ID."""
    connections: int
    places: int
    """The number of connections that are available to ordinary roles. `connections` is the number in use."""


MAINTENANCE_SQL = f"""
SELECT json_build_object(
  'archive_fails', current_setting('archive_mode') <> 'off' AND EXISTS (
    SELECT FROM pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity')),
  'archive_waits_s', CASE WHEN current_setting('archive_mode') = 'off' OR pg_is_in_recovery() THEN 0 ELSE (
    SELECT coalesce(max(extract(epoch FROM clock_timestamp() - modification)), 0)
    FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') END::float8,
  'idle_slots', (SELECT coalesce(json_agg(json_build_object(
      'name', slot_name,
      'held_bytes', greatest(0, coalesce(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END
        - restart_lsn, 0))::bigint,
      'wal_status', wal_status) ORDER BY slot_name), '[]'::json)
    FROM pg_replication_slots WHERE NOT active),
  'oldest_transaction', (SELECT max(age(datfrozenxid)) FROM pg_database),
  'connections', (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'),
  'places', {USABLE_CONNECTIONS_SQL}
)::text
"""  # noqa: S608 (made of constants)
_TYPE = TypeAdapter(MaintenanceFacts)


async def read_maintenance_facts(connection: Connection, timeout_s: float) -> MaintenanceFacts:
    """Read the facts that change slowly, in one round trip. Raises ProbeFailed; after a timeout the connection must be closed."""
    return await query_json(connection, bounded_sql(MAINTENANCE_SQL, timeout_s), timeout_s, "Postgres", _TYPE)


def maintenance_warnings(facts: MaintenanceFacts) -> Iterator[str]:
    """Yield the messages of `maintenance_findings`."""
    return (finding.sentence for finding in maintenance_findings(facts))


def maintenance_findings(facts: MaintenanceFacts) -> Iterator[Finding]:
    """Yield the problems in these facts, each with its remedy."""
    if facts.archive_fails:
        message = "archive_command is failing, so WAL accumulates on this server. See the server log for the cause"
        yield degraded(Cause.ARCHIVING_FAILED, message)
    elif facts.archive_waits_s > ARCHIVE_LATE_S:
        message = f"a WAL file has been waiting to be archived for {facts.archive_waits_s:.0f} s. Check archive_command"
        yield degraded(Cause.ARCHIVING_LATE, message)
    for slot in facts.idle_slots:
        if slot.wal_status == "lost":
            message = f"replication slot {slot.name} has lost WAL that its consumer needs. Drop the slot and reinitialise the consumer"
            yield degraded(Cause.SLOT_LOST_WAL, message)
        elif slot.held_bytes >= MAX_RETAINED_BYTES:
            message = (
                f"inactive replication slot {slot.name} retains {size_text(slot.held_bytes)} of WAL. Drop it if it is no longer needed"
            )
            yield degraded(Cause.SLOT_RETAINS_WAL, message)
    if facts.connections >= facts.places * ALMOST_FULL_SHARE:
        message = f"{facts.connections} of {facts.places} non-reserved connections are in use. Raise max_connections or use a pooler"
        yield degraded(Cause.CONNECTIONS_EXHAUSTED if facts.connections >= facts.places else Cause.CONNECTIONS_ALMOST_EXHAUSTED, message)
    if (remaining := MAX_TRANSACTION_AGE - facts.oldest_transaction) < MIN_TRANSACTIONS_LEFT:
        message = f"{max(0, remaining) // 1_000_000} million transaction IDs are left before wraparound protection blocks writes"
        yield degraded(Cause.TRANSACTION_IDS_ALMOST_EXHAUSTED, f"{message}. VACUUM the oldest tables")
