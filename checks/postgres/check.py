"""Check a PostgreSQL server.

liveness: the server accepts a connection and answers `SELECT 1`. readiness: it has the expected `role` and free non-reserved connections.
deep: the role, the three measures of replication lag, no query older than `slow_after`, free connections, and the state of WAL archiving,
replication slots and transaction IDs (maintenance.py). The connection is reused between runs (pool.py), so each liveness run also tests
that a new connection would be accepted.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from dataclasses import fields, replace
from enum import StrEnum
from pathlib import Path
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field, SecretStr, model_validator

from agent.toolkit.clients.postgres_sessions import bounded_sql
from agent.toolkit.option_types import Duration, Size
from agent.toolkit.text import pluralise, size_text
from checks.base import CheckOptions, Level, Result, Status
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, extend, healthy, joined, trigger_status_of, unhealthy
from checks.network import ProbeFailed, Progress, Reason, TargetCheck, unless_untestable
from checks.postgres.client import Connection, Target, accepts_new_connections, parse_target, query_value
from checks.postgres.facts import USABLE_CONNECTIONS_SQL, PostgresFacts, ReceiverFacts
from checks.postgres.maintenance import maintenance_findings
from checks.postgres.pool import PooledConnection
from checks.postgres.query import QUERY_VALUE, run_query
from checks.postgres.statistics import MEASUREMENTS, DeepFacts, read_database_sizes, read_statistics, read_status
from checks.secret_file import at_most_one, secret_of
from checks.thresholds import Thresholds, add_value, with_value

_READINESS_SQL = f"""SELECT ARRAY[pg_is_in_recovery(), current_setting('default_transaction_read_only') = 'on',
    (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend') >= {USABLE_CONNECTIONS_SQL}]"""  # noqa: S608 (made of constants)
"""Whether the server is in recovery, is read-only, and has no non-reserved connection left (as far as this role can see)."""
_READ_ONLY_SQL = """SELECT source IN ('configuration file', 'command line') AND NOT EXISTS (SELECT subname FROM pg_subscription)
    FROM pg_settings WHERE name = 'default_transaction_read_only'"""
"""Whether a read-only primary is so for every client. A monitoring role, an archived database and a logical replica are so by design."""
LINK_SILENCE_SHARE = 0.75
"""The share of wal_receiver_timeout without a message that counts as silence. A working link has a message by half of it."""
SIZES_INTERVAL_S = 60.0


class Role(StrEnum):
    """The expected role of the server."""

    ANY = "any"
    PRIMARY = "primary"
    STANDBY = "standby"


def _validate_dsn(value: str) -> str:
    if parse_target(value).password is not None:
        raise ValueError("expected a dsn without a password; use password or password_file")
    return value


class PostgresOptions(Thresholds, DefaultLevelOptions):
    """Options of `type: postgres`."""

    dsn: Annotated[str, AfterValidator(_validate_dsn)]
    """A libpq connection string for one host or socket directory, without a password."""
    password: SecretStr | None = None
    """The password of the role. Prefer password_file."""
    password_file: Path | None = None
    """A file whose first line is the password. It is read on every run, so the password can be rotated."""
    role: Role = Role.ANY
    """The role that the server must have to be ready."""
    min_standbys: int = Field(default=0, ge=0)
    """deep: report degraded if the server is a primary and fewer standbys are streaming from it."""
    max_lag: Size = 16 << 20
    """deep: report degraded if a standby's replication lag exceeds this size."""
    slow_after: Duration = 5.0
    """deep: report degraded if a query has been running for longer than this."""
    query: str | None = Field(default=None, min_length=1, max_length=16 << 10, pattern=r"^[^\x00]*$")
    """A read-only query that returns one number, interval or boolean. It runs at every level, and the thresholds apply to its result."""

    @model_validator(mode="after")
    def _validate_combination(self) -> PostgresOptions:
        at_most_one("password", self.password, self.password_file)
        self.validate_limits("query")
        return self


class PostgresCheck(TargetCheck[PostgresOptions]):
    """Probes one PostgreSQL server."""

    kind: ClassVar[str] = "postgres"
    options_model: ClassVar[type[CheckOptions]] = PostgresOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "database"
    option_levels: ClassVar = {Level.READINESS: ("role",), Level.DEEP: ("min_standbys", "max_lag", "slow_after")}
    measurements = with_value(MEASUREMENTS, QUERY_VALUE)
    asks: ClassVar[str] = "a PostgreSQL server or pooler: availability, role, replication lag, resource limits and your own query"
    example: ClassVar[str] = """\
pg-lag:
  type: postgres
  level: deep
  on: [pg1, pg2]
  dsn: host=127.0.0.1 port=5432 user=quorate dbname=postgres   # a libpq connection string for one server, without a password
  #password: secret                  # prefer password_file
  #password_file: /etc/quorate/monitor.password
  role: any                          # readiness: primary, standby or any
  min_standbys: 0                    # deep: degraded if a primary has fewer streaming standbys
  max_lag: 16MiB                     # deep: degraded if a standby's replication lag is larger
  slow_after: 5s                     # deep: degraded if a query runs for longer
  #query: SELECT count(*) FROM jobs  # one number, interval (in seconds) or boolean; runs read-only, within timeout
  #degraded_above: 100               # thresholds for its result
  #unhealthy_above: 1000
  #degraded_below: 10
  #unhealthy_below: 1
  requires: [gateway]
"""

    def __init__(self, level: Level, options: PostgresOptions) -> None:
        self._target = parse_target(options.dsn)
        super().__init__(level, options, self._target.name)
        self._pooled = PooledConnection(accepts_new_connections if level is Level.LIVENESS or options.has_default_level else None)
        self._sizes: Mapping[str, int | None] | None = None
        self._sizes_due_s = 0.0
        self._may_reject_writes = False
        """This run has found a read-only primary, and `role` does not decide whether that is wrong."""

    async def close(self) -> None:
        await self._pooled.close()

    async def _probe_target(self, progress: Progress) -> Result:
        target = replace(self._target, password=secret_of("password_file", self.options.password, self.options.password_file))
        return await self._pooled.run(target, progress, lambda connection: self._probe_connection(connection, target, progress))

    async def _probe_connection(self, connection: Connection, target: Target, progress: Progress) -> Result:
        options = self.options
        progress.trigger_status = None  # this may be a second attempt, on a new connection
        self._may_reject_writes = False
        is_staged = options.tests_liveness_first(self.level)
        result = await self._probe_level(Level.LIVENESS if is_staged else self.level, connection, target, progress)
        value = None
        if options.query is not None and result.status is not Status.UNHEALTHY:
            value = await run_query(connection, options.query, options, target.name, progress)
        if is_staged:
            liveness = add_value(result, value)
            progress.trigger_status = trigger_status_of(liveness)
            if liveness.status is Status.UNHEALTHY:
                return liveness
            result = await options.after_liveness(result, self._probe_level(self.level, connection, target, progress))
        result = add_value(result, value)
        if self._may_reject_writes:
            progress.trigger_status = progress.trigger_status or trigger_status_of(result)
            if await unless_untestable(_is_read_only_for_all(connection, target, progress)) is True:
                sentence = "writes are rejected because default_transaction_read_only is on for the whole server"
                return extend(result, unhealthy(Cause.READ_ONLY, sentence), result.facts)
        return result

    async def _probe_level(self, level: Level, connection: Connection, target: Target, progress: Progress) -> Result:
        probe = {Level.LIVENESS: _probe_liveness, Level.READINESS: self._probe_readiness, Level.DEEP: self._probe_deep}[level]
        outcome = await unless_untestable(probe(connection, target, progress))
        return outcome.result() if isinstance(outcome, Finding) else outcome

    async def _probe_readiness(self, connection: Connection, target: Target, progress: Progress) -> Result:
        progress.enter("querying the role")
        in_recovery, read_only, is_full = await query_value(connection, bounded_sql(_READINESS_SQL, progress.timeout_s), target.name)
        role = self._role_finding(target.name, in_recovery=in_recovery, read_only=read_only)
        if not is_full or role.status is Status.UNHEALTHY:
            return role.result()
        return degraded(Cause.CONNECTIONS_EXHAUSTED, f"{role.sentence}; only reserved connections are left").result()

    def _role_finding(self, name: str, *, in_recovery: bool, read_only: bool) -> Finding:
        role = self.options.role
        self._may_reject_writes = role is Role.ANY and read_only and not in_recovery
        primary = "a read-only primary" if read_only else "a primary"
        actual = "a standby" if in_recovery else primary
        is_writable_primary = not in_recovery and not read_only
        is_expected = role is Role.ANY or (role is Role.STANDBY and in_recovery) or (role is Role.PRIMARY and is_writable_primary)
        return healthy(f"{name} is {actual}") if is_expected else unhealthy(Cause.WRONG_ROLE, f"{name} is {actual} (expected role: {role})")

    async def _probe_deep(self, connection: Connection, target: Target, progress: Progress) -> Result:
        facts = await unless_untestable(self._read_deep_facts(connection, target.name, progress))
        if isinstance(facts, Finding):
            return extend(await self._probe_readiness(connection, target, progress), facts, None)
        role = self._role_finding(target.name, in_recovery=facts.in_recovery, read_only=facts.default_read_only)
        findings = tuple(self._findings(facts))
        if findings and role.status is Status.HEALTHY:
            return conclude(findings, f"{target.name} ({'standby' if facts.in_recovery else 'primary'}): {joined(findings)}", facts)
        return conclude((role, *findings), f"{role.sentence}; {joined(findings) or _summary(facts)}", facts)

    async def _read_deep_facts(self, connection: Connection, name: str, progress: Progress) -> DeepFacts:
        status, activity, maintenance = await read_status(connection, name, progress)
        if not status.sees_all:
            message = f"{name} hides replication and activity statistics from this role; grant pg_monitor to the role"
            raise ProbeFailed(Reason.LOGIN, message, Cause.PERMISSION_DENIED)
        statistics = await read_statistics(connection, name, progress)
        if time.monotonic() >= self._sizes_due_s:
            self._sizes = None
            self._sizes_due_s = time.monotonic() + SIZES_INTERVAL_S
            self._sizes = await read_database_sizes(connection, name, progress)
        values = {field.name: getattr(status, field.name) for field in fields(status)}
        return DeepFacts(**values, activity=activity, maintenance=maintenance, statistics=statistics, database_bytes=self._sizes)

    def _findings(self, facts: DeepFacts) -> Iterator[Finding]:
        options = self.options
        activity = facts.activity
        if facts.is_replay_paused:
            yield degraded(Cause.REPLAY_PAUSED, "WAL replay is paused. To resume it, run SELECT pg_wal_replay_resume()")
        if not facts.in_recovery and activity.standbys < options.min_standbys:
            yield degraded(
                Cause.TOO_FEW_STANDBYS, f"{pluralise(activity.standbys, 'standby')} streaming (min_standbys: {options.min_standbys})"
            )
        if facts.in_recovery and facts.primary_conninfo:
            yield from self._link_findings(facts)
        for replica in facts.replicas:
            standby = f"standby {replica.application_name}"
            if not replica.is_streaming:
                yield degraded(Cause.REPLICATION_LAG, f"{standby} is not streaming yet (state {replica.state})")
            elif replica.lag_bytes is None or replica.lag_bytes > options.max_lag:
                lag = "unknown" if replica.lag_bytes is None else size_text(replica.lag_bytes)
                yield degraded(Cause.REPLICATION_LAG, f"replication lag of {standby} is {lag} (max_lag: {size_text(options.max_lag)})")
        if activity.longest_query_s > options.slow_after:
            message = f"a query has been running for {activity.longest_query_s:.1f} s (slow_after: {options.slow_after:g} s)"
            yield degraded(Cause.SLOW_QUERY, message)
        yield from maintenance_findings(facts.maintenance)

    def _link_findings(self, facts: DeepFacts) -> Iterator[Finding]:
        receiver = facts.receiver
        max_lag = self.options.max_lag
        if receiver is None or not receiver.is_streaming:
            yield degraded(Cause.REPLICATION_BROKEN, f"not streaming from its upstream{_replay_age_suffix(facts)}")
            return
        if _is_silent(receiver, facts.activity.receiver_timeout_s):
            yield degraded(
                Cause.REPLICATION_BROKEN, f"no message from the upstream for {receiver.last_message_age_s:.1f} s{_replay_age_suffix(facts)}"
            )
        if facts.behind_bytes is not None and facts.behind_bytes > max_lag:
            message = f"replication lag is {size_text(facts.behind_bytes)} (max_lag: {size_text(max_lag)}){_replay_age_suffix(facts)}"
            yield degraded(Cause.REPLICATION_LAG, message)


async def _probe_liveness(connection: Connection, target: Target, progress: Progress) -> Result:
    progress.enter("running SELECT 1")
    if await query_value(connection, bounded_sql("SELECT 1", progress.timeout_s), target.name) != 1:
        raise ProbeFailed(Reason.GARBAGE, f"{target.name} returned an unexpected result for SELECT 1")
    return Result(Status.HEALTHY, f"{target.name} is responding")


async def _is_read_only_for_all(connection: Connection, target: Target, progress: Progress) -> bool:
    progress.enter("querying why the server is read-only")
    return bool(await query_value(connection, bounded_sql(_READ_ONLY_SQL, progress.timeout_s), target.name))


def _is_silent(receiver: ReceiverFacts, timeout_s: float) -> bool:
    limit_s = LINK_SILENCE_SHARE * (timeout_s or 60.0)
    return receiver.last_message_age_s is not None and receiver.last_message_age_s > limit_s


def _replay_age_suffix(facts: PostgresFacts) -> str:
    return "" if facts.replay_age_s is None else f", and the last replayed commit is {facts.replay_age_s:.1f} s old"


def _summary(facts: DeepFacts) -> str:
    if facts.in_recovery:
        return "no upstream is configured" if not facts.primary_conninfo else f"replication lag is {size_text(facts.behind_bytes or 0)}"
    return f"{pluralise(facts.activity.standbys, 'standby')} streaming"
