"""Check a Consul server.

liveness: /v1/status/leader responds, with or without a leader. readiness: there is a leader, and the number of servers equals `peers`.
deep: in addition, autopilot's view of all servers, a consistent read of a key, and whether raft_multiplier is still the slow default. Each
check probes one server, so that a partitioned server is detected.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar
from urllib.parse import quote

from pydantic import Field, SecretStr, TypeAdapter, model_validator
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.clients.consul_api import token_header
from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.option_types import Duration
from agent.toolkit.text import clean
from agent.toolkit.units import parse_duration_s
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy
from checks.http_client import BaseUrl, HttpClient, HttpSession, parse_json
from checks.network import ProbeFailed, Progress, Reason, TargetCheck, unless_untestable
from checks.secret_file import at_most_one, secret_of
from checks.tls_trust import TlsCheckOptions

SLOW_RAFT_MULTIPLIER = 5
"""Consul's default, which suits small machines but makes an election take seconds. Production systems use 1."""
_HEARTBEAT_S = 1.0
"""Raft's heartbeat timeout at multiplier 1."""


class ConsulOptions(TlsCheckOptions, DefaultLevelOptions):
    """Options of `type: consul`."""

    url: BaseUrl = "http://127.0.0.1:8500"
    """The URL of one server or agent. Default: the first URL of `coordination.consul`, with its token and TLS settings."""
    token: SecretStr | None = None
    """The ACL token. Prefer token_file. deep needs operator:read, key:read for `read_key`, and agent:read to see raft_multiplier."""
    token_file: Path | None = None
    """A file whose first line is the ACL token. It is read on every run, so the token can be rotated."""
    peers: int | None = Field(default=None, ge=1)
    """The expected number of servers."""
    read_key: str = Field(default="quorate/check", min_length=1)
    """deep: the key for the consistent read. It does not have to exist."""
    slow_after: Duration = 0.5
    """deep: report degraded if the read takes longer than this."""
    slow_raft: bool = False
    """Accept a raft_multiplier of 5 (Consul's default) or more without reporting degraded."""

    @model_validator(mode="after")
    def _validate_combination(self) -> ConsulOptions:
        at_most_one("token", self.token, self.token_file)
        return self


@parsed(frozen=True)
class ServerHealth:
    """One server as autopilot sees it."""

    name: str = Field(alias="Name")
    is_healthy: bool = Field(alias="Healthy")
    is_voter: bool = Field(alias="Voter")
    serf_status: str = Field(alias="SerfStatus")


@parsed(frozen=True)
class Autopilot:
    """/v1/operator/autopilot/health."""

    is_healthy: bool = Field(alias="Healthy")
    failure_tolerance: int = Field(alias="FailureTolerance")
    servers: tuple[ServerHealth, ...] = Field(alias="Servers")


@parsed(frozen=True)
class _RaftTiming:
    heartbeat: str | None = Field(default=None, alias="ConsulRaftHeartbeatTimeout")


@parsed(frozen=True)
class _AgentKind:
    is_server: bool = Field(default=False, alias="Server")


@parsed(frozen=True)
class _AgentSelf:
    kind: _AgentKind = Field(alias="Config")
    timing: _RaftTiming = Field(alias="DebugConfig")


@dataclass(frozen=True, slots=True)
class ConsulFacts(Facts):
    """The measurements of one server. Values that were not requested or may not be read are None."""

    leader: str
    """The leader's address, or empty if the server knows none."""
    peers: tuple[str, ...] = ()
    autopilot: Autopilot | None = None
    read_latency_s: float | None = None
    raft_multiplier: float | None = None


_TEXT = TypeAdapter(str)
_TEXTS = TypeAdapter(tuple[str, ...])
_AUTOPILOT = TypeAdapter(Autopilot)
_SELF = TypeAdapter(_AgentSelf)


MEASUREMENTS: tuple[Measurement[ConsulFacts], ...] = (
    Measurement("has_leader", Unit.NONE, "1 while this server knows a leader.", lambda f: bool(f.leader)),
    Measurement("servers", Unit.NONE, "Raft peers (readiness and deep).", lambda f: len(f.peers) or None, is_key=True),
    Measurement(
        "healthy_servers",
        Unit.NONE,
        "Servers that autopilot considers healthy (deep).",
        lambda f: sum(server.is_healthy for server in f.autopilot.servers) if f.autopilot else None,
    ),
    Measurement(
        "failure_tolerance",
        Unit.NONE,
        "Servers that can fail without a loss of quorum (deep).",
        lambda f: f.autopilot.failure_tolerance if f.autopilot else None,
        is_key=True,
    ),
    Measurement("read", Unit.SECONDS, "Duration of a consistent read (deep).", lambda f: f.read_latency_s, title="read time"),
)


class ConsulCheck(TargetCheck[ConsulOptions]):
    """Probes one Consul server."""

    kind: ClassVar[str] = "consul"
    options_model: ClassVar[type[CheckOptions]] = ConsulOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "leadership"
    option_levels: ClassVar = {Level.READINESS: ("peers",), Level.DEEP: ("read_key", "slow_after")}
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Consul server: leader election, peers and read latency"
    example: ClassVar[str] = """\
consul:
  type: consul
  level: deep
  url: http://127.0.0.1:8500         # one check for each server detects a partitioned one; default: as in coordination.consul
  #token: secret                     # prefer token_file; deep needs operator:read, agent:read and key:read for read_key
  #token_file: /etc/quorate/consul-check.token
  #peers: 3                          # readiness: the expected number of servers
  read_key: quorate/check            # deep: the key for a consistent read; it does not have to exist
  slow_after: 500ms                  # deep: degraded if the read takes longer
  slow_raft: false                   # deep: true accepts a raft_multiplier of 5 (Consul's default) or more
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
"""

    def __init__(self, level: Level, options: ConsulOptions) -> None:
        super().__init__(level, options, f"Consul at {options.url}")
        self._client = HttpClient(self._target_name, options.url, options.client_tls)

    async def _probe_target(self, progress: Progress) -> Result:
        token = secret_of("token_file", self.options.token, self.options.token_file)
        headers = token_header(None if token is None else token.get_secret_value())
        async with self._client.open(progress, headers) as session:
            leader = await _leader(session)
            facts = ConsulFacts(leader)
            liveness = Result(Status.HEALTHY, f"{session.name} is responding{'' if leader else ', but has no leader'}", facts=facts)
            if self.level is Level.LIVENESS:
                return liveness
            if self.options.has_default_level:
                progress.trigger_status = Status.HEALTHY
            if not leader:
                return unhealthy(Cause.NO_LEADER, f"{session.name} has no leader and cannot accept writes").result(facts)
            return await self.options.after_liveness(liveness, self._probe_cluster(session, leader))

    async def _probe_cluster(self, session: HttpSession, leader: str) -> Result:
        peers = _parse(_TEXTS, await session.get("/v1/status/peers"), session.name)
        if self.level is Level.READINESS:
            return self._evaluate(ConsulFacts(leader, peers))
        latency_s = await unless_untestable(self._time_consistent_read(session))
        autopilot = await unless_untestable(_autopilot(session))
        facts = ConsulFacts(
            leader,
            peers,
            None if isinstance(autopilot, Finding) else autopilot,
            None if isinstance(latency_s, Finding) else latency_s,
            await _raft_multiplier(session),
        )
        return self._evaluate(facts, *(part for part in (latency_s, autopilot) if isinstance(part, Finding)))

    async def _time_consistent_read(self, session: HttpSession) -> float:
        """Return the duration of a consistent read, which the leader confirms with a majority."""
        key = posixpath.normpath(f"/{self.options.read_key}").lstrip("/")  # Consul would answer any other spelling with a redirect
        response = await session.get(f"/v1/kv/{quote(key)}?consistent")
        _require_status(response, session.name, also_accepted=404)
        return response.took_s

    def _evaluate(self, facts: ConsulFacts, *untested: Finding) -> Result:
        summary = f"{self._client.name} reports leader {clean(facts.leader, 80)} and {len(facts.peers)} server(s)"
        findings = (*untested[:1], healthy(summary), *self._findings(facts))
        return conclude(findings, joined(findings), facts)

    def _findings(self, facts: ConsulFacts) -> Iterator[Finding]:
        options = self.options
        if options.peers is not None and len(facts.peers) != options.peers:
            yield degraded(Cause.WRONG_NUMBER_OF_SERVERS, f"the number of servers differs from the expected one (peers: {options.peers})")
        if facts.autopilot is not None:
            for server in facts.autopilot.servers:
                if not server.is_healthy:
                    yield degraded(
                        Cause.SERVER_UNHEALTHY, f"server {clean(server.name, 80)} is not healthy ({clean(server.serf_status, 40)})"
                    )
            if facts.autopilot.failure_tolerance < 1 and (options.peers or len(facts.peers)) > 2:
                yield degraded(Cause.QUORUM_AT_RISK, "failure tolerance is 0, so Consul loses its quorum if another server fails")
        if facts.read_latency_s is not None and facts.read_latency_s > options.slow_after:
            yield degraded(
                Cause.SLOW_RESPONSE,
                f"a consistent read took {facts.read_latency_s * 1000:.0f} ms (slow_after: {options.slow_after * 1000:g} ms)",
            )
        if facts.raft_multiplier is not None and facts.raft_multiplier >= SLOW_RAFT_MULTIPLIER and not options.slow_raft:
            yield degraded(
                Cause.CONFIGURATION_ERROR,
                f"raft_multiplier is {facts.raft_multiplier:g}, so leader elections take seconds. Set performance.raft_multiplier to 1",
            )


async def _leader(session: HttpSession) -> str:
    """Return the leader's address, or "" if there is none. A server without a leader may also report that with HTTP 500."""
    response = await session.get("/v1/status/leader")
    if response.status == 500 and "leader" in response.text.lower():
        return ""
    return _parse(_TEXT, response, session.name)


async def _autopilot(session: HttpSession) -> Autopilot:
    return _parse(_AUTOPILOT, await session.get("/v1/operator/autopilot/health"), session.name, also_accepted=429)


async def _raft_multiplier(session: HttpSession) -> float | None:
    """Return raft_multiplier from the agent's configuration, or None if that may not be read or the agent is not a server."""
    response = await session.get("/v1/agent/self")
    if response.status != 200:
        return None
    agent = parse_json(_SELF, response, session.name)
    if not agent.kind.is_server or agent.timing.heartbeat is None:
        return None
    try:
        return parse_duration_s(agent.timing.heartbeat) / _HEARTBEAT_S
    except ValueError:
        return None


def _parse[T](adapter: TypeAdapter[T], response: HttpResponse, name: str, also_accepted: int = 200) -> T:
    _require_status(response, name, also_accepted)
    return parse_json(adapter, response, name)


def _require_status(response: HttpResponse, name: str, also_accepted: int = 200) -> None:
    """Raise ProbeFailed unless the status is 200 or `also_accepted`."""
    if response.status in {200, also_accepted}:
        return
    body = clean(response.text, 120)
    if response.status in {401, 403}:
        raise ProbeFailed(Reason.LOGIN, f"{name} denied access to this token: {body}")
    raise ProbeFailed(Reason.FAILED, f"{name} returned HTTP {response.status}: {body}")
