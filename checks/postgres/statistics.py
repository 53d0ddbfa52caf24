"""What only the deep check reads from PostgreSQL, and the measurements that it exports. Needs PostgreSQL 13 or later, and pg_monitor.

The activity decides the status. The statistics and database sizes are only exported, so a failure to read them never fails the check.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache

from pydantic import TypeAdapter

from agent.toolkit.clients.postgres_sessions import bounded_sql
from checks.base import Measurement, Unit
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.client import Connection
from checks.postgres.facts import FACTS_SQL, USABLE_CONNECTIONS_SQL, PostgresFacts, query_json
from checks.postgres.maintenance import MAINTENANCE_SQL, MAX_TRANSACTION_AGE, MaintenanceFacts

OPTIONAL_SHARE = 0.25
"""The share of the remaining time that an optional query may take."""


@dataclass(frozen=True, slots=True)
class ActivityFacts:
    """The sessions of clients and standbys. The check's own session counts as a connection, but has no age."""

    longest_query_s: float
    connections: int
    max_connections: int
    """max_connections without the reserved connections."""
    receiver_timeout_s: float
    standbys: int = 0
    """Streaming physical standbys, so neither logical subscribers nor pg_receivewal."""
    longest_transaction_s: float = 0.0
    longest_idle_in_transaction_s: float = 0.0
    active: int = 0
    idle: int = 0
    idle_in_transaction: int = 0
    blocked: int = 0


@dataclass(frozen=True, slots=True)
class DatabaseStatistics:
    """A row of pg_stat_database."""

    name: str
    commits: int
    rollbacks: int
    deadlocks: int
    cache_hits: int
    cache_misses: int
    temporary_bytes: int


@dataclass(frozen=True, slots=True)
class SlotStatistics:
    """A row of pg_replication_slots. `allowance` is the unused share of max_slot_wal_keep_size, or None without that limit."""

    name: str
    is_active: bool
    retained_bytes: int
    allowance: float | None


@dataclass(frozen=True, slots=True)
class Statistics:
    """Cumulative statistics. The archiver's are None while archive_mode is off."""

    started_wall_s: float
    archived_files: int | None
    archive_failures: int | None
    standby_lag_s: Mapping[str, float]
    slots: tuple[SlotStatistics, ...]
    databases: tuple[DatabaseStatistics, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class DeepFacts(PostgresFacts):
    """Everything that one run of the deep check has read."""

    activity: ActivityFacts
    maintenance: MaintenanceFacts
    statistics: Statistics | None = None
    database_bytes: Mapping[str, int | None] | None = None

    @property
    def headroom(self) -> Mapping[str, float | None]:
        slots = () if self.statistics is None else self.statistics.slots
        return {
            "connections": 1 - self.activity.connections / max(1, self.activity.max_connections),
            "transaction_ids": 1 - self.maintenance.oldest_transaction / MAX_TRANSACTION_AGE,
            "multixact_ids": 1 - self.maintenance.oldest_multixact / MAX_TRANSACTION_AGE,
            "slot_wal": min((slot.allowance for slot in slots if slot.allowance is not None), default=None),
        }


_LONGEST = """greatest(0, max(extract(epoch FROM statement_timestamp() - {})) FILTER (WHERE {} AND pid <> pg_backend_pid()))::float8"""
_IDLE_IN_TRANSACTION = "state LIKE 'idle in transaction%'"
_ACTIVITY = f"""
SELECT json_build_object(
  'longest_query_s', {_LONGEST.format("query_start", "state = 'active' AND application_name <> 'pg_dump'")},
  'longest_transaction_s', {_LONGEST.format("xact_start", "true")},
  'longest_idle_in_transaction_s', {_LONGEST.format("state_change", _IDLE_IN_TRANSACTION)},
  'connections', count(*),
  'active', count(*) FILTER (WHERE state = 'active'),
  'idle', count(*) FILTER (WHERE state = 'idle'),
  'idle_in_transaction', count(*) FILTER (WHERE {_IDLE_IN_TRANSACTION}),
  'blocked', count(*) FILTER (WHERE wait_event_type = 'Lock'),
  'max_connections', {USABLE_CONNECTIONS_SQL},
  'standbys', (SELECT count(*) FROM pg_stat_replication AS sender JOIN pg_stat_activity AS process USING (pid)
    WHERE sender.state = 'streaming' AND sender.replay_lsn IS NOT NULL AND process.datid IS NULL),
  'receiver_timeout_s', extract(epoch FROM current_setting('wal_receiver_timeout')::interval)::float8
)::text
FROM pg_stat_activity WHERE backend_type = 'client backend'
"""  # noqa: S608 (made of constants)
_STATUS = f"SELECT concat('[', ({FACTS_SQL}), ',', ({_ACTIVITY}), ',', ({MAINTENANCE_SQL}), ']')"
_Status = tuple[PostgresFacts, ActivityFacts, MaintenanceFacts]
_DATABASES = "(SELECT oid, datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY oid LIMIT 100) AS listed"
_STATISTICS = f"""
SELECT json_build_object(
  'started_wall_s', extract(epoch FROM pg_postmaster_start_time())::float8,
  'archived_files', CASE WHEN current_setting('archive_mode') <> 'off' THEN archived_count END,
  'archive_failures', CASE WHEN current_setting('archive_mode') <> 'off' THEN failed_count END,
  'standby_lag_s', (SELECT coalesce(json_object_agg(application_name, lag_s), '{{}}') FROM (
    SELECT application_name, coalesce(extract(epoch FROM max(replay_lag)), 0)::float8 AS lag_s
    FROM pg_stat_replication WHERE replay_lsn IS NOT NULL GROUP BY 1) AS standbys),
  'slots', (SELECT coalesce(json_agg(json_build_object(
      'name', slot_name,
      'is_active', active,
      'retained_bytes', greatest(0, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END
        - restart_lsn)::bigint,
      'allowance', CASE WHEN wal_status = 'lost' THEN 0
        ELSE safe_wal_size::float8 / greatest(1, pg_size_bytes(current_setting('max_slot_wal_keep_size'))) END) ORDER BY slot_name), '[]')
    FROM pg_replication_slots),
  'databases', (SELECT coalesce(json_agg(json_build_object(
      'name', listed.datname,
      'commits', xact_commit,
      'rollbacks', xact_rollback,
      'deadlocks', deadlocks,
      'cache_hits', blks_hit,
      'cache_misses', blks_read,
      'temporary_bytes', temp_bytes) ORDER BY datid), '[]')
    FROM {_DATABASES} JOIN pg_stat_database ON datid = listed.oid)
)::text
FROM pg_stat_archiver
"""  # noqa: S608 (made of constants)
_SIZES = f"SELECT coalesce(json_object_agg(datname, pg_database_size(oid)), '{{}}')::text FROM {_DATABASES}"  # noqa: S608 (made of constants)


@cache
def _adapter[T](kind: type[T]) -> TypeAdapter[T]:
    """Return a cached adapter. It is built on first use, because an agent with a check worker imports this module but runs no query."""
    return TypeAdapter(kind)


async def read_status(connection: Connection, name: str, progress: Progress) -> _Status:
    """Read everything that decides the check's status, in one round trip. Raises ProbeFailed."""
    progress.enter("reading the status of replication, sessions, archiving, slots and transaction IDs")
    adapter: TypeAdapter[_Status] = _adapter(_Status)
    return await query_json(connection, bounded_sql(_STATUS, progress.timeout_s), progress.timeout_s, name, adapter)


async def read_statistics(connection: Connection, name: str, progress: Progress) -> Statistics | None:
    """Read the cumulative statistics. Return None if the server rejects the query or is too slow."""
    progress.enter("reading the statistics")
    return await _read_optional(connection, _STATISTICS, name, progress, _adapter(Statistics))


async def read_database_sizes(connection: Connection, name: str, progress: Progress) -> Mapping[str, int | None] | None:
    """Read the size of each database. Return None if the server rejects the query or is too slow.

    The server examines every data file, so do not call this on every run.
    """
    progress.enter("reading the database sizes")
    return await _read_optional(connection, _SIZES, name, progress, _adapter(dict[str, int | None]))


async def _read_optional[T](connection: Connection, sql: str, name: str, progress: Progress, adapter: TypeAdapter[T]) -> T | None:
    limit_s = progress.remaining_s * OPTIONAL_SHARE
    try:
        return await query_json(connection, bounded_sql(sql, limit_s), progress.timeout_s, name, adapter)
    except ProbeFailed as error:
        if error.failure.reason in {Reason.CLOSED, Reason.STOPPING}:
            raise
        progress.log.add(f"skipped: {error.failure.sentence}")
        return None


def _sessions(facts: DeepFacts) -> Mapping[str, int]:
    return {"active": facts.activity.active, "idle": facts.activity.idle, "idle_in_transaction": facts.activity.idle_in_transaction}


def _standby_lag_bytes(facts: DeepFacts) -> Mapping[str, int | None]:
    """Return the lag of each standby. If several have the same name, the largest lag counts."""
    replaying = sorted(
        (standby for standby in facts.replicas if standby.replayed_lsn is not None), key=lambda standby: standby.lag_bytes or 0
    )
    return {replica.application_name: replica.lag_bytes for replica in replaying}


def _replication_lag_s(facts: DeepFacts) -> float | None:
    is_current = facts.receiver is not None and facts.receiver.is_streaming and facts.behind_bytes == 0
    if is_current:
        return 0.0
    return None if facts.replay_age_s is None else max(0.0, facts.replay_age_s)


def _optional[T](read: Callable[[Statistics], T]) -> Callable[[DeepFacts], T | None]:
    return lambda facts: None if facts.statistics is None else read(facts.statistics)


def _per_database(name: str, summary: str, field: str = "", unit: Unit = Unit.NONE) -> Measurement[DeepFacts]:
    read = _optional(lambda statistics: {database.name: getattr(database, field or name) for database in statistics.databases})
    return Measurement(name, unit, summary, read, labels=("database",), is_counter=True)


MEASUREMENTS: tuple[Measurement[DeepFacts], ...] = (
    Measurement("in_recovery", Unit.NONE, "1 on a standby, 0 on a primary.", lambda f: f.in_recovery),
    Measurement("start", Unit.TIMESTAMP, "When the server started.", _optional(lambda s: s.started_wall_s), title="started"),
    Measurement("connections", Unit.NONE, "Client connections.", lambda f: f.activity.connections, is_key=True),
    Measurement("max_connections", Unit.NONE, "max_connections, less the reserved connections.", lambda f: f.activity.max_connections),
    Measurement("sessions", Unit.NONE, "Client sessions that are active, idle or idle in a transaction.", _sessions, labels=("state",)),
    Measurement("blocked_sessions", Unit.NONE, "Client sessions that wait for a lock.", lambda f: f.activity.blocked),
    Measurement("longest_query", Unit.SECONDS, "Age of the oldest running query.", lambda f: f.activity.longest_query_s),
    Measurement("longest_transaction", Unit.SECONDS, "Age of the oldest open transaction.", lambda f: f.activity.longest_transaction_s),
    Measurement(
        "longest_idle_in_transaction",
        Unit.SECONDS,
        "Longest time for which a session has been idle in a transaction.",
        lambda f: f.activity.longest_idle_in_transaction_s,
    ),
    Measurement(
        "standbys",
        Unit.NONE,
        "Physical standbys that stream from this server. Absent on a standby that has none.",
        lambda f: f.activity.standbys if f.activity.standbys or not f.in_recovery else None,
        is_key=True,
    ),
    Measurement("standby_lag", Unit.BYTES, "WAL that a standby of this server has not replayed.", _standby_lag_bytes, labels=("standby",)),
    Measurement(
        "standby_lag", Unit.SECONDS, "replay_lag of a standby of this server.", _optional(lambda s: s.standby_lag_s), labels=("standby",)
    ),
    Measurement(
        "replication_lag", Unit.BYTES, "WAL that this standby has not replayed.", lambda f: f.behind_bytes, is_key=True, title="lag"
    ),
    Measurement("replication_lag", Unit.SECONDS, "Age of the last replayed commit, or 0 if this standby is current.", _replication_lag_s),
    Measurement("replay_paused", Unit.NONE, "1 while replay is paused.", lambda f: f.is_replay_paused if f.in_recovery else None),
    Measurement("wal", Unit.BYTES, "The WAL position.", lambda f: f.lsn, is_counter=True, title="WAL position"),
    Measurement("archived_files", Unit.NONE, "WAL files that were archived.", _optional(lambda s: s.archived_files), is_counter=True),
    Measurement("archive_failures", Unit.NONE, "Failed attempts to archive.", _optional(lambda s: s.archive_failures), is_counter=True),
    Measurement("archive_wait", Unit.SECONDS, "Age of the oldest unarchived WAL file.", lambda f: f.maintenance.archive_waits_s),
    Measurement(
        "transaction_id_age",
        Unit.NONE,
        "Age of the oldest unfrozen transaction ID.",
        lambda f: f.maintenance.oldest_transaction,
        title="transaction ID age",
    ),
    Measurement(
        "multixact_id_age", Unit.NONE, "Age of the oldest multixact ID.", lambda f: f.maintenance.oldest_multixact, title="multixact ID age"
    ),
    Measurement(
        "xmin_age",
        Unit.NONE,
        "Age of the oldest transaction ID that a `session`, `prepared_transaction`, `slot` or `standby` holds.",
        lambda f: {} if (holder := f.maintenance.oldest_holder) is None else {holder.kind: holder.age},
        labels=("holder",),
    ),
    Measurement(
        "slot_retained",
        Unit.BYTES,
        "WAL that a replication slot retains.",
        _optional(lambda s: {slot.name: slot.retained_bytes for slot in s.slots}),
        labels=("slot",),
        title="WAL retained",
    ),
    Measurement(
        "slot_active",
        Unit.NONE,
        "1 while a replication slot is in use.",
        _optional(lambda s: {slot.name: slot.is_active for slot in s.slots}),
        labels=("slot",),
    ),
    # These come last, so that they are the ones to be omitted on a server with very many databases.
    Measurement("database_size", Unit.BYTES, "Size on disk, read once a minute.", lambda f: f.database_bytes, labels=("database",)),
    _per_database("deadlocks", "Deadlocks that were detected."),
    _per_database("commits", "Committed transactions."),
    _per_database("rollbacks", "Transactions that were rolled back."),
    _per_database("cache_hits", "Blocks that were found in shared buffers."),
    _per_database("cache_misses", "Blocks that were read from the operating system."),
    _per_database("temporary_files", "Data written to temporary files.", "temporary_bytes", Unit.BYTES),
)
