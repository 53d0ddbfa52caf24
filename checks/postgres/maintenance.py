"""Maintenance problems that can stop PostgreSQL later: failing WAL archiving, WAL retained by slots, and the wraparound of IDs.

These are read less often than the status that a failover needs. Needs PostgreSQL 13 or later, and a superuser or pg_monitor.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

from pydantic import TypeAdapter

from agent.toolkit.clients.postgres_sessions import bounded_sql
from agent.toolkit.text import clean, size_text
from checks.findings import Cause, Finding, degraded
from checks.postgres.client import Connection
from checks.postgres.facts import USABLE_CONNECTIONS_SQL, query_json

ARCHIVE_LATE_S = 30.0
"""A WAL file that has waited longer than this to be archived is late."""
MAX_RETAINED_BYTES = 128 << 20
"""How much WAL an inactive slot may retain without a warning. Its consumer may only be restarting."""
MEMBER_SLOT_PREFIX = "quorate_"
"""The group limits the slots of its members itself, and reports a member that is absent. Without its slot, that would need a new copy."""
MAX_TRANSACTION_AGE = 2_146_483_647
"""The age of a transaction or multixact ID at which Postgres stops assigning new ones, to prevent wraparound."""
MIN_TRANSACTIONS_LEFT = 500_000_000
ALMOST_FULL_SHARE = 0.9


@dataclass(frozen=True, slots=True)
class IdleSlot:
    """An inactive replication slot."""

    name: str
    held_bytes: int
    wal_status: str | None


@dataclass(frozen=True, slots=True)
class Holder:
    """What holds the oldest transaction ID. VACUUM neither removes nor freezes any later row."""

    kind: Literal["session", "prepared_transaction", "slot", "standby"]
    name: str
    age: int

    @property
    def advice(self) -> str:
        subject, remedy = _HOLDERS[self.kind]
        if self.kind == "slot" and self.name.startswith(MEMBER_SLOT_PREFIX):
            remedy = "Check the sessions on that member. If it is absent, bring it back or remove it from the group"
        return f"{subject.format(clean(self.name, 80))} holds back VACUUM by {self.age} transactions. {remedy}"


_HOLDERS = {
    "session": ("session {}", "End it with pg_terminate_backend"),
    "prepared_transaction": ("prepared transaction {}", "Run COMMIT PREPARED or ROLLBACK PREPARED"),
    "slot": ("replication slot {}", "Check its consumer, or drop it"),
    "standby": ("the feedback of standby {}", "Check the sessions and slots there"),
}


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
    oldest_multixact: int = 0
    """The age of the oldest multixact ID."""
    oldest_holder: Holder | None = None
    freeze_max_age: int = 200_000_000
    """autovacuum_freeze_max_age. With an older holder, autovacuum keeps repeating work that it cannot finish."""


# Every snapshot is as old as the oldest open transaction, so among equals that is the holder. A running VACUUM holds back no other.
MAINTENANCE_SQL = f"""
SELECT json_build_object(
  'archive_fails', current_setting('archive_mode') IN ('always', CASE WHEN pg_is_in_recovery() THEN '' ELSE 'on' END) AND EXISTS (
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
  'oldest_multixact', (SELECT max(mxid_age(datminmxid)) FROM pg_database),
  'oldest_holder', (SELECT to_json(holder) FROM (
      SELECT CASE WHEN backend_type = 'walsender' AND datid IS NULL THEN 'standby' ELSE 'session' END AS kind,
        CASE WHEN backend_type = 'walsender' AND datid IS NULL THEN application_name ELSE concat(pid, ' of ' || usename) END AS name,
        greatest(age(backend_xmin), age(backend_xid)) AS age, backend_xid IS NULL AS only_reads
      FROM pg_stat_activity
      WHERE pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
      UNION ALL SELECT 'prepared_transaction', gid, age(transaction), false FROM pg_prepared_xacts
      UNION ALL SELECT 'slot', slot_name::text, greatest(age(xmin), age(catalog_xmin)), true FROM pg_replication_slots
    ) AS holder WHERE age > 0 ORDER BY age DESC, only_reads LIMIT 1),
  'freeze_max_age', current_setting('autovacuum_freeze_max_age')::int,
  'connections', (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'),
  'places', {USABLE_CONNECTIONS_SQL}
)::text
"""  # noqa: S608 (made of constants)
_TYPE = TypeAdapter(MaintenanceFacts)


async def read_maintenance_facts(connection: Connection, timeout_s: float) -> MaintenanceFacts:
    """Read the facts that change slowly, in one round trip. Raises ProbeFailed; after a timeout the connection must be closed."""
    return await query_json(connection, bounded_sql(MAINTENANCE_SQL, timeout_s), timeout_s, "Postgres", _TYPE)


def maintenance_findings(facts: MaintenanceFacts) -> Iterator[Finding]:
    """Yield the problems in these facts, each with its remedy."""
    if facts.archive_fails:
        message = "archive_command is failing, so WAL accumulates on this server. See the server log for the cause"
        yield degraded(Cause.ARCHIVING_FAILED, message)
    elif facts.archive_waits_s > ARCHIVE_LATE_S:
        message = f"a WAL file has been waiting to be archived for {facts.archive_waits_s:.0f} s. Check archive_command"
        yield degraded(Cause.ARCHIVING_LATE, message)
    for slot in (slot for slot in facts.idle_slots if not slot.name.startswith(MEMBER_SLOT_PREFIX)):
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
    yield from _wraparound_findings(facts)


def _wraparound_findings(facts: MaintenanceFacts) -> Iterator[Finding]:
    if facts.oldest_holder is not None and facts.oldest_holder.age > facts.freeze_max_age:
        yield degraded(Cause.VACUUM_HELD_BACK, facts.oldest_holder.advice)
    if (remaining := MAX_TRANSACTION_AGE - facts.oldest_transaction) < MIN_TRANSACTIONS_LEFT:
        message = f"{max(0, remaining) // 1_000_000} million transaction IDs are left before wraparound protection blocks writes"
        yield degraded(Cause.TRANSACTION_IDS_ALMOST_EXHAUSTED, f"{message}. VACUUM the oldest tables")
    if (remaining := MAX_TRANSACTION_AGE - facts.oldest_multixact) < MIN_TRANSACTIONS_LEFT:
        message = f"{max(0, remaining) // 1_000_000} million multixact IDs are left before writes that share a row lock fail"
        yield degraded(Cause.MULTIXACT_IDS_ALMOST_EXHAUSTED, f"{message}. VACUUM the tables with the oldest relminmxid")
