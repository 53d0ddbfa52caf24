"""Check one Redis Sentinel.

liveness: the Sentinel accepts a connection and answers PING. readiness: it monitors the master, considers it up, and is not in TILT mode.
deep: in addition, there are enough Sentinels to authorise a failover, their number is odd, and a replica is eligible for promotion. Whether
several Sentinels agree on the master is tested by a group with engine `sentinel`, not by this check.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar

from pydantic import AfterValidator, Field

from checks.base import CheckOptions, Level, Result, Status
from checks.network import ProbeFailed, Progress, Reason, host_alone
from checks.redis.access import AccessCheck, AccessOptions
from checks.sentinel.client import DEFAULT_PORT, read_facts, target_at
from checks.sentinel.facts import SentinelFacts


class SentinelOptions(AccessOptions):
    """Options of `type: sentinel`."""

    host: Annotated[str, AfterValidator(host_alone)]
    port: int = Field(default=DEFAULT_PORT, ge=1, le=65535)
    master: str = Field(default="mymaster", min_length=1)
    """The master's name in sentinel.conf."""
    tls: bool = False


class SentinelCheck(AccessCheck[SentinelOptions]):
    """Probes one Sentinel about one master."""

    kind: ClassVar[str] = "sentinel"
    options_model: ClassVar[type[CheckOptions]] = SentinelOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    part: ClassVar[str] = "redis"
    asks: ClassVar[str] = "a Redis Sentinel: the state of its master, and whether a failover is possible"
    example: ClassVar[str] = """\
cache-sentinel:
  type: sentinel                     # needs the Python package redis, too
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

    async def _ask(self, progress: Progress) -> Result:
        async with self._session(progress) as session:
            if self.level is Level.LIVENESS:
                progress.enter("sending PING")
                if await session.ask("PING") != "PONG":
                    raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Sentinel response")
                return Result(Status.HEALTHY, f"{session.name} is responding")
            progress.enter(f"querying master {self.options.master}")
            facts = await read_facts(session, self.options.master)
        return self._judge(facts)

    def _judge(self, facts: SentinelFacts) -> Result:
        name, master = self._target.name, self.options.master
        if facts.is_down:
            return Result(
                Status.UNHEALTHY, f"{name} reports that a quorum of Sentinels considers {master} at {facts.master} down", facts=facts
            )
        if facts.is_tilted:
            words = f"{name} is in TILT mode after a clock jump and takes no part in failovers for 30 s"
            return Result(Status.DEGRADED, words, facts=facts)
        complaints = list(complaints_of(facts)) if self.level is Level.DEEP else []
        status = Status.DEGRADED if complaints else Status.HEALTHY
        return Result(status, "; ".join((f"{name} reports {facts.master} as the master of {master}", *complaints)), facts=facts)


def complaints_of(facts: SentinelFacts) -> Iterator[str]:
    """What would keep a failover from being agreed upon or done."""
    if facts.refusal:
        yield f"a failover cannot be authorised: {facts.refusal}"
    if facts.sentinels % 2 == 0:
        yield f"there are {facts.sentinels} Sentinels, and an even number tolerates no more failures than one fewer"
    if not any(each.priority and not each.is_stale and not each.is_down for each in facts.instances[1:]):
        yield "no replica is eligible for promotion"
