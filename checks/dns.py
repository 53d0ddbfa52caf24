"""Check that a DNS name resolves to the expected addresses, using one name server or those of this host.

NXDOMAIN, a server failure and a timeout are reported separately. As in a resolver, an unanswered query is sent again, and the
next name server is tried after any failure except NXDOMAIN. A failing server delays every lookup, so the status is then degraded.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Annotated, ClassVar

import dns.asyncquery
import dns.exception
import dns.message
import dns.name
import dns.rcode
import dns.rdataclass
import dns.rdatatype
import dns.resolver
from pydantic import AfterValidator

from agent.toolkit.option_types import Duration
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.findings import Cause, conclude, degraded, healthy, joined, unhealthy
from checks.network import Failure, ProbeFailed, Progress, Reason, TargetCheck, explain_os_error, split_address, validated_by

PORT = 53
TIMEOUT_SHARE = 0.9
"""The queries get this share of the timeout, so that the message can name the servers that did not respond."""
ATTEMPTS = 3
MAX_RESEND_DELAY_S = 1.0


def _validate_name(value: str) -> str:
    try:
        dns.name.from_text(value)
    except dns.exception.DNSException:
        raise ValueError("expected a name such as db.example.test") from None
    return value


def _parse_server(server: str) -> tuple[str, int]:
    """Parse ADDRESS, ADDRESS:PORT or [IPV6]:PORT. A name is rejected, because a server that must be looked up first proves nothing."""
    host, port = (server, PORT) if server.count(":") != 1 and not server.startswith("[") else split_address(server)
    try:
        return ip_address(host).compressed, port
    except ValueError:
        raise ValueError("expected the server's address, such as 192.0.2.53 or 192.0.2.53:5353") from None


def _validate_address(value: str) -> str:
    try:
        return ip_address(value).compressed
    except ValueError:
        raise ValueError("expected an address such as 192.0.2.10") from None


class DnsOptions(CheckOptions):
    """Options of `type: dns`."""

    name: Annotated[str, AfterValidator(_validate_name)]
    """The name to resolve."""
    expect: tuple[Annotated[str, AfterValidator(_validate_address)], ...] = ()
    """The expected addresses. By default, any address is accepted."""
    server: Annotated[str, validated_by(_parse_server)] | None = None
    """The IP address of the name server, with a port if it is not 53. Defaults to the servers in resolv.conf."""
    slow_after: Duration = 0.5
    """Report degraded if the response takes longer than this."""


@dataclass(frozen=True, slots=True)
class DnsFacts(Facts):
    """The resolved addresses and the name server that returned them."""

    server: str
    addresses: tuple[str, ...]
    took_s: float = 0.0


@dataclass(frozen=True, slots=True)
class _Answer:
    """The outcome of the query for one record type."""

    addresses: tuple[str, ...] = ()
    failure: Failure | None = None
    is_nxdomain: bool = False


MEASUREMENTS: tuple[Measurement[DnsFacts], ...] = (
    Measurement("addresses", Unit.NONE, "Addresses in the response.", lambda f: len(f.addresses), is_key=True),
    Measurement("lookup", Unit.SECONDS, "Response time of the name server that answered.", lambda f: f.took_s, title="lookup time"),
)


class DnsCheck(TargetCheck[DnsOptions]):
    """Resolves one name."""

    kind: ClassVar[str] = "dns"
    options_model: ClassVar[type[CheckOptions]] = DnsOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS, Level.READINESS})
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a DNS name: its addresses and the response time"
    example: ClassVar[str] = """\
db-name:
  type: dns                            # needs the extra dns
  name: db.example.test
  expect: [192.0.2.10]                 # the expected addresses; by default, any address is accepted
  #server: 192.0.2.53                  # default: the name servers in resolv.conf
  slow_after: 500ms                    # degraded if the response takes longer
"""

    def __init__(self, level: Level, options: DnsOptions) -> None:
        server = "this host's name server" if options.server is None else f"name server {_parse_server(options.server)[0]}"
        super().__init__(level, options, server)

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        servers = await self._servers()
        expected_kinds = {dns.rdatatype.AAAA if ":" in address else dns.rdatatype.A for address in options.expect}
        kinds = sorted(expected_kinds or {dns.rdatatype.A, dns.rdatatype.AAAA})
        failures: list[Failure] = []
        for index, (host, port) in enumerate(servers):
            progress.enter(f"querying {host} port {port} for {' and '.join(kind.name for kind in kinds)} records")
            started_s = progress.elapsed_s
            timeout_s = (TIMEOUT_SHARE * progress.timeout_s - started_s) / (len(servers) - index)
            answers = await asyncio.gather(*(_query(options.name, kind, host, port, timeout_s) for kind in kinds))
            addresses = tuple(sorted(address for answer in answers for address in answer.addresses))
            failed = [(kind, answer.failure) for kind, answer in zip(kinds, answers, strict=True) if answer.failure is not None]
            if not failed or (addresses and not options.expect):
                problems = [f"{earlier.sentence}, which delays every lookup" for earlier in failures]
                problems += [f"the {kind.name} query failed because {failure.sentence}" for kind, failure in failed]
                return evaluate(options, DnsFacts(host, addresses, progress.elapsed_s - started_s), problems)
            if any(answer.is_nxdomain for answer in answers):
                raise ProbeFailed(Reason.FAILED, _nxdomain(options.name, host), Cause.NOT_FOUND)
            failures.append(failed[0][1])
        hosts = " and ".join(host for host, _ in servers)
        timeout = Failure(Reason.TIMEOUT, f"{hosts} did not respond to the query for {options.name} within {progress.timeout_s:g} s")
        raise next((earlier for earlier in failures if earlier.reason is not Reason.TIMEOUT), timeout).error

    async def _servers(self) -> tuple[tuple[str, int], ...]:
        if self.options.server is not None:
            return (_parse_server(self.options.server),)
        try:
            resolver = await in_thread(dns.resolver.Resolver)
        except dns.resolver.NoResolverConfiguration:
            raise ProbeFailed(Reason.LOCAL, "this host has no name server in its resolv.conf") from None
        return tuple((str(server), PORT) for server in resolver.nameservers)


async def _query(name: str, kind: dns.rdatatype.RdataType, host: str, port: int, timeout_s: float) -> _Answer:
    try:
        response = await _exchange(dns.message.make_query(name, kind), host, port, timeout_s)
    except TimeoutError:
        return _Answer(failure=Failure(Reason.TIMEOUT, f"name server {host} is not responding"))
    except OSError as error:
        return _Answer(failure=explain_os_error(error, f"name server {host}"))
    except (dns.exception.DNSException, EOFError) as error:
        return _Answer(failure=Failure(Reason.GARBAGE, f"{host} sent an invalid DNS response: {clean(str(error))}"))
    code = response.rcode()
    if code == dns.rcode.NXDOMAIN:
        return _Answer(failure=Failure(Reason.FAILED, _nxdomain(name, host)), is_nxdomain=True)
    if code == dns.rcode.REFUSED:
        return _Answer(failure=Failure(Reason.LOGIN, f"{host} refuses queries from this host (REFUSED)", Cause.PERMISSION_DENIED))
    if code != dns.rcode.NOERROR:
        return _Answer(failure=Failure(Reason.FAILED, f"{host} could not resolve {name} ({dns.rcode.to_text(code)})"))
    matching = (records for records in response.answer if (records.rdclass, records.rdtype) == (dns.rdataclass.IN, kind))
    return _Answer(tuple(record.to_text() for records in matching for record in records))


async def _exchange(query: dns.message.Message, host: str, port: int, timeout_s: float) -> dns.message.Message:
    """Send the DNS query, resending it at intervals, and return the first response.

    Earlier attempts are not cancelled when the query is resent, because the server may only be slow.
    """

    async def send(attempt: int) -> dns.message.Message:
        await asyncio.sleep(attempt * min(timeout_s / ATTEMPTS, MAX_RESEND_DELAY_S))
        response, _ = await dns.asyncquery.udp_with_fallback(query, host, port=port)
        return response

    attempts = [asyncio.create_task(send(attempt)) for attempt in range(ATTEMPTS)]
    try:
        done, _ = await asyncio.wait(attempts, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_and_wait(*attempts)
    if not done:
        raise TimeoutError
    return done.pop().result()


def _nxdomain(name: str, host: str) -> str:
    return f"{name} does not exist according to {host} (NXDOMAIN)"


def evaluate(options: DnsOptions, facts: DnsFacts, failures: Iterable[str]) -> Result:
    """Return the check result for the addresses that the lookup found.

    `failures` are the messages about the name servers that failed, and each makes the result at least degraded. This function does no I/O.
    """
    addresses = facts.addresses
    summary = f"{options.name} resolves to {', '.join(addresses) or 'no address'}"
    if not addresses:
        return unhealthy(Cause.NOT_FOUND, summary).result(facts)
    if missing := [address for address in options.expect if address not in addresses]:
        return unhealthy(Cause.UNEXPECTED_ADDRESS, f"{summary}, but not to {', '.join(missing)}").result(facts)
    findings = [healthy(summary)]
    if unexpected := [address for address in addresses if options.expect and address not in options.expect]:
        findings.append(degraded(Cause.UNEXPECTED_ADDRESS, f"unexpected address {', '.join(unexpected)}"))
    findings += (degraded(Cause.NAME_SERVER_FAILING, failure) for failure in failures)
    if facts.took_s > options.slow_after:
        message = f"the lookup took {facts.took_s * 1000:.0f} ms (slow_after: {options.slow_after * 1000:g} ms)"
        findings.append(degraded(Cause.SLOW_RESPONSE, message))
    return conclude(findings, joined(findings), facts)
