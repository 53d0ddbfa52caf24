"""Check a Redis server.

liveness: the server accepts a connection and answers PING. readiness: it has loaded its data and has the expected `role`, a replica's link
is up, and a primary has enough replicas. deep: in addition, replication lag, memory, persistence, latency and (with `write_key`) a test
write on a primary. Each run reconnects, because accepting connections is part of the test and a Redis login is very cheap.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field, model_validator

from agent.toolkit.option_types import Duration, Size
from agent.toolkit.text import pluralise, size_text
from checks.base import CheckOptions, Level, Result, Status
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, extend, healthy, joined, trigger_status_of, unhealthy, worst_first
from checks.network import ProbeFailed, Progress, Reason, parse_host, unless_untestable, validated_by
from checks.redis.access import AccessCheck, AccessOptions
from checks.redis.client import DEFAULT_PORT, Refused, Session, Target, network_target, parse_url
from checks.redis.cluster import cluster_findings
from checks.redis.facts import LinkFacts, MemoryFacts, RedisFacts, Role
from checks.redis.queue import QUEUE_LENGTH, read_queue
from checks.redis.statistics import MEASUREMENTS, MeasuredFacts, parse_measured
from checks.thresholds import Thresholds, add_value, with_value

ALMOST_FULL_SHARE = 0.9
"""The share of maxclients in use that counts as degraded, and of maxmemory unless any key may be evicted."""
WRITTEN_KEY_TTL_S = 60
_NONFATAL_PING_ERRORS = frozenset({"MISCONF", "MASTERDOWN", "NOREPLICAS"})
"""The errors with which a server that is alive, but impaired, may reply to PING."""


class RedisOptions(AccessOptions, Thresholds, DefaultLevelOptions):
    """Options of `type: redis`."""

    url: Annotated[str, validated_by(parse_url)] | None = None
    """redis://HOST:PORT/DB, rediss:// for TLS, or unix:///PATH, without credentials. Alternatively, set host, port, db and tls."""
    host: Annotated[str, AfterValidator(parse_host)] | None = None
    port: int = Field(default=DEFAULT_PORT, ge=1, le=65535)
    db: int = Field(default=0, ge=0)
    tls: bool = False
    role: Role = Role.ANY
    """The role that the server must have to be ready."""
    min_replicas: int = Field(default=0, ge=0)
    """Report degraded if a primary has fewer replicas online."""
    max_lag: Size = 16 << 20
    """deep: report degraded if a replica's replication lag exceeds this size."""
    silent_after: Duration = 15.0
    """The longest allowed silence on a replication link. A primary sends a ping every 10 s, and a replica every second."""
    slow_after: Duration = 0.5
    """deep: report degraded if PING takes longer than this."""
    write_key: str | None = Field(default=None, min_length=1)
    """deep: a dedicated key for a test write on a primary, with a short TTL. Without it, nothing is written."""
    queue: str | None = Field(default=None, min_length=1, max_length=1024)
    """The key of a list, set, sorted set, hash or stream. Its length is read at every level, and the thresholds apply to it."""

    @model_validator(mode="after")
    def _validate_combination(self) -> RedisOptions:
        if (self.url is None) == (self.host is None):
            raise ValueError("expected either url or host")
        if self.url is not None and {"port", "db", "tls"} & self.model_fields_set and not self.url.startswith("unix:"):
            raise ValueError("port, db and tls cannot be combined with url; put them in the URL, or use host instead")
        self.validate_limits("queue")
        return self


class RedisCheck(AccessCheck[RedisOptions]):
    """Probes one Redis server."""

    kind: ClassVar[str] = "redis"
    options_model: ClassVar[type[CheckOptions]] = RedisOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "redis"
    option_levels: ClassVar = {
        Level.READINESS: ("role", "min_replicas", "silent_after"),
        Level.DEEP: ("max_lag", "slow_after", "write_key"),
    }
    measurements = with_value(MEASUREMENTS, QUEUE_LENGTH)
    asks: ClassVar[str] = "a Redis or Valkey server: availability, role, replication, memory, persistence, cluster state and queue length"
    example: ClassVar[str] = """\
cache:
  type: redis
  level: deep
  #url: redis://127.0.0.1:6379/0     # or rediss:// for TLS, or unix:///run/redis/redis.sock; instead of host, port, db and tls
  host: 127.0.0.1
  port: 6379
  db: 0
  tls: false
  #user: quorate                     # default: the user named default
  #password: secret                  # prefer password_file
  #password_file: /etc/quorate/redis.password
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
  role: any                          # readiness: master, replica or any
  min_replicas: 0                    # readiness: degraded if a primary has fewer replicas online
  max_lag: 16MiB                     # deep: degraded if a replica's replication lag is larger
  silent_after: 15s                  # readiness: a replica that is silent for longer is not online; deep: degraded
  slow_after: 500ms                  # deep: degraded if PING takes longer
  #write_key: quorate:check          # deep: a dedicated key for a test write on a primary; without it, nothing is written
  #queue: bull:mail:wait             # a list, set, sorted set, hash or stream whose length is read
  #degraded_above: 100               # thresholds for that length
  #unhealthy_above: 1000
  #degraded_below: 10
  #unhealthy_below: 1
"""

    def __init__(self, level: Level, options: RedisOptions) -> None:
        super().__init__(level, options, target_of(options))

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        is_staged = options.tests_liveness_first(self.level)
        async with self._session(progress) as session:
            result = await (_probe_liveness if is_staged or self.level is Level.LIVENESS else self._probe_readiness)(session, progress)
            length = None
            if options.queue is not None and result.status is not Status.UNHEALTHY:
                length = await read_queue(session, options.queue, options, progress)
            if is_staged or self.level is Level.READINESS:
                first = add_value(result, length)
                progress.trigger_status = trigger_status_of(first)
                if first.status is Status.UNHEALTHY:
                    return first
            if is_staged:
                result = await options.after_liveness(result, self._probe_above_liveness(session, progress))
            elif self.level is Level.READINESS:
                result = await _with_write_findings(result, session, progress)
        return add_value(result, length)

    async def _probe_above_liveness(self, session: Session, progress: Progress) -> Result:
        result = await self._probe_readiness(session, progress)
        return await _with_write_findings(result, session, progress) if self.level is Level.READINESS else result

    async def _probe_readiness(self, session: Session, progress: Progress) -> Result:
        """Probe at readiness or deep. At readiness, rejected writes are left to the caller, because they must cause no action."""
        facts = await unless_untestable(_read_facts(session, progress))
        if isinstance(facts, Finding):
            return facts.result()
        readiness = self._readiness_finding(facts)
        if readiness.status is Status.UNHEALTHY:
            return readiness.result(facts)
        findings = await cluster_findings(session, progress) if facts.statistics.cluster_enabled else []
        if self.level is Level.READINESS:
            return conclude((readiness, *findings), joined((readiness, *findings)), facts)
        findings += await self._deep_findings(session, facts, progress)
        return conclude((readiness, *findings), f"{readiness.sentence}; {joined(findings) or _summary(facts)}", facts)

    def _readiness_finding(self, facts: RedisFacts) -> Finding:
        """Return the finding on whether the server is ready to serve in the expected role."""
        name = self._target.name
        role = self.options.role
        if facts.is_loading:
            remaining = "" if facts.loading_left_s is None else f" (about {facts.loading_left_s:g} s left)"
            return unhealthy(Cause.STARTING_UP, f"{name} is loading its dataset and cannot serve requests yet{remaining}")
        if role not in {Role.ANY, facts.role}:
            return unhealthy(Cause.WRONG_ROLE, f"{name} is a {_role_text(facts.role)} (expected role: {role})")
        if facts.link is not None and not facts.link.is_up:
            return unhealthy(Cause.REPLICATION_BROKEN, f"{name} is a replica, but {_describe_link_down(facts.link)}")
        # A dead replica stays online until repl-timeout.
        online = sum(replica.is_online and replica.silent_s <= self.options.silent_after for replica in facts.replicas)
        if facts.role is Role.MASTER and online < self.options.min_replicas:
            message = f"{name} is a primary with {pluralise(online, 'replica')} online (min_replicas: {self.options.min_replicas})"
            return degraded(Cause.TOO_FEW_STANDBYS, message)
        return healthy(f"{name} is a {_role_text(facts.role)}")

    async def _deep_findings(self, session: Session, facts: MeasuredFacts, progress: Progress) -> list[Finding]:
        latency_s, refusal = await _ping(session, progress)
        findings = worst_first((*_write_findings(facts, refusal), *self._findings(facts, latency_s)))
        rejects_writes = any(finding.status is Status.UNHEALTHY for finding in findings)
        if self.options.write_key is not None and facts.role is Role.MASTER and not rejects_writes:
            progress.enter("writing write_key")
            try:
                await session.execute("SET", self.options.write_key, "quorate", "EX", WRITTEN_KEY_TTL_S)
            except Refused as error:
                findings.insert(0, error.failure.finding)
        return findings

    def _findings(self, facts: MeasuredFacts, latency_s: float) -> Iterator[Finding]:
        yield from self._lag_findings(facts)
        memory = facts.memory
        statistics = facts.statistics
        is_almost_full = memory.limit_bytes and not memory.evicts and memory.used_bytes > memory.limit_bytes * ALMOST_FULL_SHARE
        if is_almost_full and not facts.is_out_of_memory:
            yield degraded(Cause.MEMORY_ALMOST_FULL, f"memory is almost full: {_memory_text(memory)}")
        if statistics.maxclients and (statistics.connected_clients or 0) > statistics.maxclients * ALMOST_FULL_SHARE:
            message = f"{statistics.connected_clients} of {statistics.maxclients} connections are in use. Raise maxclients"
            yield degraded(Cause.CONNECTIONS_ALMOST_EXHAUSTED, message)
        for file_kind in facts.failed_saves:
            yield degraded(Cause.PERSISTENCE_FAILED, f"{file_kind} could not be written to disk")
        if latency_s > self.options.slow_after:
            yield degraded(Cause.SLOW_RESPONSE, f"PING took {latency_s * 1000:.0f} ms (slow_after: {self.options.slow_after * 1000:g} ms)")

    def _lag_findings(self, facts: RedisFacts) -> Iterator[Finding]:
        options = self.options
        link = facts.link
        silent_after = f"(silent_after: {options.silent_after:g} s)"
        max_lag = f"(max_lag: {size_text(options.max_lag)})"
        for replica in facts.replicas:
            name = f"replica {replica.address}"
            if not replica.is_online:
                yield degraded(Cause.REPLICATION_LAG, f"{name} is not online yet (state {replica.state})")
            elif replica.silent_s > options.silent_after:
                yield degraded(Cause.REPLICATION_BROKEN, f"{name} has sent no acknowledgement for {replica.silent_s:g} s {silent_after}")
            elif replica.lag_bytes > options.max_lag:
                yield degraded(Cause.REPLICATION_LAG, f"replication lag of {name} is {size_text(replica.lag_bytes)} {max_lag}")
        if link is not None and link.silent_s is not None and link.silent_s > options.silent_after:
            yield degraded(Cause.REPLICATION_BROKEN, f"no data from the primary for {link.silent_s:g} s {silent_after}")
        if link is not None and link.unapplied_bytes > options.max_lag:
            yield degraded(Cause.REPLICATION_LAG, f"{size_text(link.unapplied_bytes)} of received data is not applied yet {max_lag}")


def target_of(options: RedisOptions) -> Target:
    if options.url is not None:
        return parse_url(options.url)
    return network_target(options.host or "", options.port, tls=options.tls, db=options.db)


async def _probe_liveness(session: Session, progress: Progress) -> Result:
    _, refusal = await _ping(session, progress)
    if refusal is None:
        return Result(Status.HEALTHY, f"{session.name} is responding")
    return refusal._replace(status=Status.DEGRADED).result()


async def _with_write_findings(result: Result, session: Session, progress: Progress) -> Result:
    """Return the result with the reasons for which the server rejects writes. A user that may not send PING reveals fewer."""
    facts = result.facts
    if isinstance(facts, MeasuredFacts) and result.status is not Status.UNHEALTHY:
        reply = await unless_untestable(_ping(session, progress))
        for finding in _write_findings(facts, None if isinstance(reply, Finding) else reply[1]):
            result = extend(result, finding, facts)
    return result


def _write_findings(facts: MeasuredFacts, refusal: Finding | None) -> Iterator[Finding]:
    """Yield each reason for which the server rejects writes. `refusal` is its error in reply to PING."""
    if refusal is not None:
        yield refusal._replace(status=Status.DEGRADED) if facts.role is Role.REPLICA else refusal  # a replica accepts no writes anyway
    if facts.is_out_of_memory:
        yield unhealthy(Cause.OUT_OF_MEMORY, f"out of memory, so writes are rejected: {_memory_text(facts.memory)}")
    if facts.role is Role.MASTER and facts.statistics.min_slaves_good_slaves == 0:
        yield unhealthy(Cause.TOO_FEW_STANDBYS, "writes are rejected because no replica is current (min-replicas-to-write)")


async def _ping(session: Session, progress: Progress) -> tuple[float, Finding | None]:
    """Send PING. Return how long the reply took, and a finding if a live server sent an error instead of PONG."""
    progress.enter("sending PING")
    started_s = progress.elapsed_s
    refusal = None
    try:
        if await session.execute("PING") != "PONG":
            raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Redis response to PING")
    except Refused as error:
        if error.code not in _NONFATAL_PING_ERRORS:
            raise
        refusal = error.failure.finding
    return progress.elapsed_s - started_s, refusal


async def _read_facts(session: Session, progress: Progress) -> MeasuredFacts:
    progress.enter("reading INFO")
    reply = await session.execute("INFO")
    try:
        return parse_measured(reply)
    except ValueError, KeyError:
        raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Redis response to INFO") from None


def _role_text(role: Role) -> str:
    return "primary" if role is Role.MASTER else role.value


def _memory_text(memory: MemoryFacts) -> str:
    return f"{size_text(memory.used_bytes)} used, maxmemory {size_text(memory.limit_bytes)}, policy {memory.policy}"


def _describe_link_down(link: LinkFacts) -> str:
    upstream = f"its primary {link.host}:{link.port}"
    if link.is_syncing:
        return f"a full synchronisation from {upstream} is still in progress"
    since = "" if link.down_s is None else f" for {link.down_s:g} s"
    return f"its link to {upstream} has been down{since}" if since else f"it has never connected to {upstream}"


def _summary(facts: RedisFacts) -> str:
    if facts.link is not None:
        return f"its link to {facts.link.host}:{facts.link.port} is up"
    return f"{pluralise(len(facts.replicas), 'replica')} online"
