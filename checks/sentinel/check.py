"""Check one Redis Sentinel.

liveness: the Sentinel accepts a connection and answers PING. readiness: it monitors the master, considers it up, and is not in TILT mode.
deep: in addition, there are enough Sentinels to authorise a failover, their number is odd, and a replica is eligible for promotion. Whether
several Sentinels agree on the master is tested by a group with engine `sentinel`, not by this check.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field

from agent.toolkit.text import clean
from checks.base import CheckOptions, Level, Measurement, Result, Status, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, alert_only, conclude, degraded, healthy, joined, unhealthy
from checks.network import ProbeFailed, Progress, Reason, parse_host
from checks.redis.access import AccessCheck, AccessOptions
from checks.redis.client import Session
from checks.sentinel.client import DEFAULT_PORT, read_facts, read_master_names, target_at
from checks.sentinel.facts import SentinelFacts


class SentinelOptions(AccessOptions, DefaultLevelOptions):
    """Options of `type: sentinel`."""

    host: Annotated[str, AfterValidator(parse_host)]
    port: int = Field(default=DEFAULT_PORT, ge=1, le=65535)
    master: str = Field(default="mymaster", min_length=1)
    """The master's name in sentinel.conf. A check with neither this key nor `level` tests every master."""
    tls: bool = False


MEASUREMENTS: tuple[Measurement[SentinelFacts], ...] = (
    Measurement("master_down", Unit.NONE, "1 while a quorum of Sentinels considers the master down.", lambda f: f.is_down),
    Measurement("sentinels", Unit.NONE, "Sentinels that this one knows of, including itself.", lambda f: f.sentinels, is_key=True),
    Measurement("quorum", Unit.NONE, "Sentinels that must agree that the master is down.", lambda f: f.quorum),
    Measurement("replicas", Unit.NONE, "Known replicas of the master.", lambda f: len(f.instances) - 1),
    Measurement("eligible_replicas", Unit.NONE, "Replicas that could be promoted.", lambda f: f.eligible_replicas, is_key=True),
    Measurement("epoch", Unit.NONE, "The master's configuration epoch, which rises with each failover.", lambda f: f.epoch),
)


class SentinelCheck(AccessCheck[SentinelOptions]):
    """Probes one Sentinel about one master."""

    kind: ClassVar[str] = "sentinel"
    options_model: ClassVar[type[CheckOptions]] = SentinelOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "redis"
    option_levels: ClassVar = {Level.READINESS: ("master",)}
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a Redis Sentinel: the state of its master, and whether a failover is possible"
    example: ClassVar[str] = """\
cache-sentinel:
  type: sentinel
  level: deep
  host: 127.0.0.1                    # define one check for each Sentinel
  port: 26379
  master: mymaster                   # the master's name in sentinel.conf
  tls: false
  #user: quorate                     # default: the user named default
  #password: secret                  # prefer password_file
  #password_file: /etc/quorate/sentinel.password
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
"""

    def __init__(self, level: Level, options: SentinelOptions) -> None:
        super().__init__(level, options, target_at(options.host, options.port, tls=options.tls))

    async def _probe_target(self, progress: Progress) -> Result:
        async with self._session(progress) as session:
            if self.level is Level.LIVENESS:
                return await _probe_liveness(session, progress)
            if not self.options.has_default_level:
                return await self._probe_master(session, self.options.master, progress)
            liveness = await _probe_liveness(session, progress)
            progress.trigger_status = liveness.status
            return await self.options.after_liveness(liveness, self._probe_masters(session, progress))

    async def _probe_masters(self, session: Session, progress: Progress) -> Result:
        """Probe `master`. If that is not set, return the worst result of the masters that the Sentinel monitors."""
        progress.enter("listing the masters")
        listed = [] if "master" in self.options.model_fields_set else await read_master_names(session)
        results = [await self._probe_master(session, master, progress) for master in listed or [self.options.master]]
        return min(results, key=lambda result: (result.status is not Status.UNHEALTHY, result.status is Status.HEALTHY))

    async def _probe_master(self, session: Session, master: str, progress: Progress) -> Result:
        progress.enter(f"querying master {clean(master)}")
        return self._evaluate(clean(master), await read_facts(session, master))

    def _evaluate(self, master: str, facts: SentinelFacts) -> Result:
        name = self._target.name
        if facts.is_down:
            message = f"{name} reports that a quorum of Sentinels considers {master} at {facts.master} down"
            return unhealthy(Cause.PRIMARY_DOWN, message).result(facts)
        if any(instance.is_down and instance.address == facts.master for instance in facts.instances):
            message = f"{name} cannot reach {master} at {facts.master}, and no quorum of Sentinels has confirmed that it is down"
            return alert_only(Cause.PRIMARY_DOWN, message).result(facts)
        if facts.is_tilted:
            message = f"{name} is in TILT mode after a clock jump and takes no part in failovers for 30 s"
            return degraded(Cause.QUORUM_AT_RISK, message).result(facts)
        findings = [healthy(f"{name} reports {facts.master} as the master of {master}")]
        findings += _failover_findings(facts) if self.level is Level.DEEP else ()
        return conclude(findings, joined(findings), facts)


async def _probe_liveness(session: Session, progress: Progress) -> Result:
    progress.enter("sending PING")
    if await session.execute("PING") != "PONG":
        raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Sentinel response")
    return Result(Status.HEALTHY, f"{session.name} is responding")


def _failover_findings(facts: SentinelFacts) -> Iterator[Finding]:
    if facts.refusal:
        yield degraded(Cause.FAILOVER_IMPOSSIBLE, f"a failover cannot be authorised: {facts.refusal}")
    if facts.sentinels % 2 == 0:
        message = f"there are {facts.sentinels} Sentinels, and an even number tolerates no more failures than one fewer"
        yield degraded(Cause.WRONG_NUMBER_OF_SERVERS, message)
    if not facts.eligible_replicas:
        yield degraded(Cause.FAILOVER_IMPOSSIBLE, "no replica is eligible for promotion")
