"""Check that a host answers ICMP echo requests, over IPv4 or IPv6."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, ClassVar

from icmplib import AsyncSocket, ICMPRequest, ICMPSocketError, ICMPv4Socket, ICMPv6Socket
from pydantic import AfterValidator, Field

from agent.toolkit.connections import first_reachable
from agent.toolkit.option_types import Duration
from checks.base import CheckOptions, Facts, Level, Measurement, Result, RunLog, Unit
from checks.findings import Cause, conclude, degraded, healthy, joined, unhealthy
from checks.network import RESOLVER, Failure, ProbeFailed, Progress, Reason, TargetCheck, attempt, parse_host, run_probe

INTERVAL_S = 0.05
TIMEOUT_SHARE = 0.9
"""The wait for replies ends before the run does, so that the check can report those that it has received."""
ECHO_REPLIES = (0, 129)
"""The types of a reply in ICMP and in ICMPv6."""


class PingOptions(CheckOptions):
    """Options of `type: ping`."""

    host: Annotated[str, AfterValidator(parse_host)]
    """A host name or IP address. If a name has several addresses, the first one with a route is used."""
    count: int = Field(default=3, ge=1, le=20)
    """The number of echo requests in one run."""
    max_loss_percent: float = Field(default=50.0, ge=0, le=100)
    """Report degraded if more of them get no reply."""
    slow_after: Duration | None = None
    """Report degraded if the average round trip takes longer than this."""


@dataclass(frozen=True, slots=True)
class PingFacts(Facts):
    """The replies of one run."""

    address: str
    loss_ratio: float
    round_trip_s: float | None


MEASUREMENTS: tuple[Measurement[PingFacts], ...] = (
    Measurement("round_trip", Unit.SECONDS, "The average round-trip time.", lambda f: f.round_trip_s, is_key=True),
    Measurement("loss", Unit.RATIO, "The share of requests without a reply.", lambda f: f.loss_ratio, is_key=True),
)


class PingCheck(TargetCheck[PingOptions]):
    """Pings one host."""

    kind: ClassVar[str] = "ping"
    options_model: ClassVar[type[CheckOptions]] = PingOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS})
    default_level: ClassVar[Level] = Level.LIVENESS
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a host: whether it answers ICMP echo requests, with packet loss and round-trip time"
    example: ClassVar[str] = """\
router:
  type: ping
  host: 192.0.2.1
  count: 3                           # echo requests in one run
  max_loss_percent: 50               # degraded if more of them get no reply; unhealthy if none does
  #slow_after: 100ms                 # degraded if the average round trip takes longer
"""

    def __init__(self, level: Level, options: PingOptions) -> None:
        super().__init__(level, options, options.host)

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        # Each step has its own deadline. One for the whole probe would discard the replies if this process were late to see it.
        progress = Progress(log, timeout_s=timeout_s)
        return await run_probe(self.options.host, math.inf, progress, self._probe_target(progress))

    async def _open_socket(self) -> tuple[str, AsyncSocket]:
        return await first_reachable(await RESOLVER.resolve(self.options.host), _socket_for)

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
        opened = await attempt(options.host, progress.timeout_s, progress, self._open_socket())
        if isinstance(opened, Failure):
            return opened.finding.result()
        address, connected = opened
        progress.enter(f"pinging {address}")
        with connected, _system_errors():
            sent, round_trips_s = await _ping(connected, address, options.count, TIMEOUT_SHARE * progress.remaining_s)
        if not round_trips_s:
            sentence = f"{options.host} did not respond to ping within {progress.timeout_s:g} s"
            return unhealthy(Cause.TIMEOUT, sentence).result(PingFacts(address, 1.0, None))
        average_s = sum(round_trips_s) / len(round_trips_s)
        lost = sent - len(round_trips_s)
        findings = [healthy(f"{options.host} answered {len(round_trips_s)} of {sent} pings in {average_s * 1000:.1f} ms")]
        if 100 * lost > options.max_loss_percent * sent:
            findings.append(degraded(Cause.PACKET_LOSS, f"too many were lost (max_loss_percent: {options.max_loss_percent:g})"))
        if options.slow_after is not None and average_s > options.slow_after:
            findings.append(degraded(Cause.SLOW_RESPONSE, f"that is too slow (slow_after: {options.slow_after * 1000:g} ms)"))
        return conclude(findings, joined(findings), PingFacts(address, lost / sent, average_s))


async def _socket_for(address: str) -> tuple[str, AsyncSocket]:
    """Open a ping socket, or else a raw one. It is connected, so that it fails without a route and receives only from this address."""
    for is_raw in (False, True):
        with contextlib.suppress(PermissionError), _system_errors(), contextlib.ExitStack() as stack:
            icmp = stack.enter_context(AsyncSocket((ICMPv6Socket if ":" in address else ICMPv4Socket)(privileged=is_raw)))
            icmp.sock.connect((address, 0))
            stack.pop_all()
            return address, icmp
    raise ProbeFailed(
        Reason.LOCAL,
        f"this user may not ping {address}. Add group {os.getegid()} to the sysctl net.ipv4.ping_group_range, or grant CAP_NET_RAW",
        Cause.PERMISSION_DENIED,
    )


@contextlib.contextmanager
def _system_errors() -> Iterator[None]:
    """Raise the OSError behind an error of icmplib, because its number gives the cause."""
    try:
        yield
    except ICMPSocketError as error:
        raise error.__context__ or error from None


async def _ping(icmp: AsyncSocket, address: str, count: int, timeout_s: float) -> tuple[int, list[float]]:
    """Send up to `count` echo requests within `timeout_s`. Return their number, and the round-trip time of each that was answered.

    icmplib's `async_ping` would hide errors, time the replies by the wall clock, and discard those that a stalled process reads late.
    """
    interval_s = min(INTERVAL_S, timeout_s / (2 * count))
    started_s = time.monotonic()
    identifier = int(started_s * 1e6) & 0xFFFF  # a raw socket also receives the replies to other runs and programs
    sent_s: dict[tuple[int, int], float] = {}
    round_trips_s: dict[int, float] = {}

    async def receive() -> None:
        while len(round_trips_s) < count:
            reply = await icmp.receive(timeout=math.inf)
            if reply.type in ECHO_REPLIES and (reply.id, reply.sequence) in sent_s:
                round_trips_s.setdefault(reply.sequence, time.monotonic() - sent_s[reply.id, reply.sequence])

    receiving = asyncio.create_task(receive())
    try:
        while not sent_s or (not receiving.done() and time.monotonic() < started_s + timeout_s):
            if len(sent_s) < count:
                request = ICMPRequest(address, identifier, len(sent_s))
                now_s = time.monotonic()
                icmp.send(request)
                sent_s[request.id, request.sequence] = now_s  # a ping socket has replaced the identifier
            due_s = started_s + (len(sent_s) * interval_s if len(sent_s) < count else timeout_s)
            await asyncio.wait((receiving,), timeout=due_s - time.monotonic())
        if (await asyncio.wait((receiving,), timeout=0))[0]:  # also reads what has arrived during a stall
            receiving.result()
    finally:
        receiving.cancel()
        await asyncio.wait((receiving,))
    return len(sent_s), list(round_trips_s.values())
