"""Check an etcd server. This needs no user, because it reads only /version, /health and /metrics.

liveness: the server responds, with or without a leader. readiness: it has a leader and no alarm, and completes a request through the
quorum. deep: in addition, the time that this takes, the number of connected servers and the size of the database. Each check probes one
server, so that a partitioned server is detected.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from pydantic import Field, TypeAdapter
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.clients.etcd_api import METRIC_PREFIXES, ServerMetrics, parse_metrics
from agent.toolkit.option_types import Duration
from agent.toolkit.text import clean, pluralise, size_text
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy
from checks.http_client import BaseUrl, HttpClient, HttpSession, parse_json
from checks.network import ProbeFailed, Progress, Reason, TargetCheck
from checks.tls_trust import TlsCheckOptions


class EtcdOptions(TlsCheckOptions, DefaultLevelOptions):
    """Options of `type: etcd`."""

    url: BaseUrl = "http://127.0.0.1:2379"
    """The client URL of one server. Default: the first URL of `coordination.etcd`, with its TLS settings."""
    peers: int | None = Field(default=None, ge=1)
    """deep: the expected number of servers, including this one."""
    slow_after: Duration = 0.5
    """deep: report degraded if a request through the quorum takes longer than this."""


@parsed(frozen=True)
class _Version:
    etcdserver: str


@parsed(frozen=True)
class _Health:
    health: str
    reason: str = ""
    """Sent from etcd 3.5 on."""


@dataclass(frozen=True, slots=True)
class EtcdFacts(Facts):
    """The measurements of one server. Values that were not requested are None."""

    metrics: ServerMetrics | None = None
    read_latency_s: float | None = None


_VERSION = TypeAdapter(_Version)
_HEALTH = TypeAdapter(_Health)

MEASUREMENTS: tuple[Measurement[EtcdFacts], ...] = (
    Measurement(
        "has_leader",
        Unit.NONE,
        "1 while this server knows a leader (readiness and deep).",
        lambda f: f.metrics.has_leader if f.metrics else None,
    ),
    Measurement(
        "servers",
        Unit.NONE,
        "This server and those that are connected to it (readiness and deep).",
        lambda f: len(f.metrics.connected_servers) if f.metrics else None,
        is_key=True,
    ),
    Measurement(
        "size",
        Unit.BYTES,
        "Size of the database file (readiness and deep).",
        lambda f: f.metrics.size_bytes if f.metrics else None,
        is_key=True,
    ),
    Measurement(
        "quota", Unit.BYTES, "Size at which writes stop (readiness and deep).", lambda f: f.metrics.quota_bytes if f.metrics else None
    ),
    Measurement(
        "read",
        Unit.SECONDS,
        "Duration of /health (readiness and deep).",
        lambda f: f.read_latency_s,
        title="read time",
    ),
)


class EtcdCheck(TargetCheck[EtcdOptions]):
    """Probes one etcd server."""

    kind: ClassVar[str] = "etcd"
    options_model: ClassVar[type[CheckOptions]] = EtcdOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "leadership"
    option_levels: ClassVar = {Level.DEEP: ("peers", "slow_after")}
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "an etcd server: leader election, alarms, peers and database size"
    example: ClassVar[str] = """\
etcd:
  type: etcd
  level: deep
  url: http://127.0.0.1:2379         # one check for each server detects a partitioned one; default: as in coordination.etcd
  #peers: 3                          # deep: the expected number of servers
  slow_after: 500ms                  # deep: degraded if a request through the quorum takes longer
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
"""

    def __init__(self, level: Level, options: EtcdOptions) -> None:
        super().__init__(level, options, f"etcd at {options.url}")
        self._client = HttpClient(self._target_name, options.url, options.client_tls)

    async def _probe_target(self, progress: Progress) -> Result:
        async with self._client.open(progress) as session:
            if self.level is Level.LIVENESS:
                return await _probe_liveness(session)
            if not self.options.has_default_level:
                return await self._probe_cluster(session)
            liveness = await _probe_liveness(session)
            progress.trigger_status = Status.HEALTHY
            return await self.options.after_liveness(liveness, self._probe_cluster(session))

    async def _probe_cluster(self, session: HttpSession) -> Result:
        metrics = await _metrics(session)
        if not metrics.has_leader:
            return unhealthy(Cause.NO_LEADER, f"{session.name} has no leader and cannot accept writes").result(EtcdFacts(metrics))
        response = await session.get("/health")
        health = parse_json(_HEALTH, response, session.name)
        facts = EtcdFacts(metrics, response.took_s)
        if health.health != "true":
            return self._failure(health, metrics).result(facts)
        summary = healthy(f"{session.name} has a leader and {pluralise(len(metrics.connected_servers), 'connected server')}")
        findings = (summary, *(self._findings(metrics, response.took_s) if self.level is Level.DEEP else ()))
        return conclude(findings, joined(findings), facts)

    def _failure(self, health: _Health, metrics: ServerMetrics) -> Finding:
        if "NOSPACE" in health.reason or (not health.reason and metrics.is_almost_full):
            return unhealthy(Cause.DISK_FULL, f"{self._client.name} accepts no writes, because {_size(metrics)}")
        reason = clean(health.reason, 120) or "it has an alarm or no quorum; run `etcdctl alarm list`"
        return unhealthy(Cause.SERVER_UNHEALTHY, f"{self._client.name} reports that it is not healthy: {reason}")

    def _findings(self, metrics: ServerMetrics, latency_s: float) -> Iterator[Finding]:
        options = self.options
        connected = len(metrics.connected_servers)
        if options.peers is not None and connected < options.peers and connected <= options.peers // 2 + 1:
            yield degraded(Cause.QUORUM_AT_RISK, f"etcd loses its quorum if another server fails (peers: {options.peers})")
        elif options.peers is not None and connected != options.peers:
            yield degraded(Cause.WRONG_NUMBER_OF_SERVERS, f"the number of servers differs from the expected one (peers: {options.peers})")
        if metrics.is_almost_full:
            yield degraded(Cause.DISK_ALMOST_FULL, _size(metrics))
        elif metrics.has_large_history:
            sentence = f"it keeps {metrics.kept_revisions:,} revisions, and {_size(metrics)}. Enable compaction (docs/etcd.md#compaction)"
            yield degraded(Cause.CONFIGURATION_ERROR, sentence)
        if latency_s > options.slow_after:
            sentence = f"a request through the quorum took {latency_s * 1000:.0f} ms (slow_after: {options.slow_after * 1000:g} ms)"
            yield degraded(Cause.SLOW_RESPONSE, sentence)


async def _probe_liveness(session: HttpSession) -> Result:
    version = parse_json(_VERSION, await session.get("/version"), session.name).etcdserver
    return healthy(f"{session.name} is responding (version {clean(version, 40)})").result(EtcdFacts())


def _size(metrics: ServerMetrics) -> str:
    return f"its database takes {size_text(metrics.size_bytes)} of the quota of {size_text(metrics.quota_bytes)}"


async def _metrics(session: HttpSession) -> ServerMetrics:
    response = await session.get_lines("/metrics", *(prefix.encode() for prefix in METRIC_PREFIXES))
    try:
        return parse_metrics(response.text)
    except KeyError, ValueError:
        raise ProbeFailed(
            Reason.FAILED, f"{session.name} did not return etcd's metrics (HTTP {response.status}); use a client URL"
        ) from None
