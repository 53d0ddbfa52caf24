"""Check that a DNS name resolves to the expected addresses, using one name server or those of this host.

NXDOMAIN, a server failure and a timeout are reported separately. Of this host's name servers, the first that responds counts. An
unresponsive server before it delays every lookup, so the status is then degraded.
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
import dns.rdatatype
import dns.resolver
from pydantic import AfterValidator

from agent.toolkit.option_types import Duration
from agent.toolkit.words import clean
from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.network import ProbeFailed, Progress, Reason, TargetCheck, as_written, split_address

PORT = 53
SHARE = 0.9
"""Of the deadline, for the questions: so their own silence is told, and not ours."""


def _name(value: str) -> str:
    try:
        dns.name.from_text(value)
    except dns.exception.DNSException:
        raise ValueError("expected a name such as db.example.test") from None
    return value


def _place(server: str) -> tuple[str, int]:
    """ADDRESS, ADDRESS:PORT or [IPV6]:PORT: a name server that has to be looked up first would prove nothing."""
    host, port = (server, PORT) if server.count(":") != 1 and not server.startswith("[") else split_address(server)
    try:
        return ip_address(host).compressed, port
    except ValueError:
        raise ValueError("expected the server's address, such as 192.0.2.53 or 192.0.2.53:5353") from None


def _address(value: str) -> str:
    try:
        return ip_address(value).compressed
    except ValueError:
        raise ValueError("expected an address such as 192.0.2.10") from None


class DnsOptions(CheckOptions):
    """Options of `type: dns`."""

    name: Annotated[str, AfterValidator(_name)]
    """The name to resolve."""
    expect: tuple[Annotated[str, AfterValidator(_address)], ...] = ()
    """The expected addresses. By default, any address is accepted."""
    server: Annotated[str, as_written(_place)] | None = None
    """The IP address of the name server, with a port if it is not 53. Defaults to the servers in resolv.conf."""
    slow_after: Duration = 0.5
    """Report degraded if the response takes longer than this."""


@dataclass(frozen=True, slots=True)
class DnsFacts(Facts):
    """The resolved addresses and the name server that returned them."""

    server: str
    addresses: tuple[str, ...]


class DnsCheck(TargetCheck[DnsOptions]):
    """Resolves one name."""

    kind: ClassVar[str] = "dns"
    options_model: ClassVar[type[CheckOptions]] = DnsOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS, Level.READINESS})
    asks: ClassVar[str] = "a DNS name: its addresses and the response time"
    example: ClassVar[str] = """\
db-name:
  type: dns                            # needs the Python package dnspython: pip install 'quorate[dns]'
  name: db.example.test
  expect: [192.0.2.10]                 # the expected addresses; by default, any address is accepted
  #server: 192.0.2.53                  # default: the name servers in resolv.conf
  slow_after: 500ms                    # degraded if the response takes longer
"""

    def __init__(self, level: Level, options: DnsOptions) -> None:
        super().__init__(level, options, f"the name {options.name}")

    async def _ask(self, progress: Progress) -> Result:
        servers, timeout_s = await self._servers(), progress.timeout_s
        silent: list[str] = []
        for place, (host, port) in enumerate(servers):
            began_s = progress.elapsed_s
            try:
                found = await self._addresses(host, port, (SHARE * timeout_s - began_s) / (len(servers) - place), progress)
            except dns.exception.Timeout:
                silent.append(host)
            else:
                status, sentence = judge(self.options, found, silent, progress.elapsed_s - began_s)
                return Result(status, sentence, facts=DnsFacts(host, found))
        raise ProbeFailed(
            Reason.TIMEOUT, f"{' and '.join(silent)} did not respond to the query for {self.options.name} within {timeout_s:g} s"
        )

    async def _servers(self) -> tuple[tuple[str, int], ...]:
        if self.options.server is not None:
            return (_place(self.options.server),)
        try:
            known = await asyncio.to_thread(dns.resolver.Resolver)
        except dns.resolver.NoResolverConfiguration:
            raise ProbeFailed(Reason.LOCAL, "this host has no name server in its resolv.conf") from None
        return tuple((str(server), PORT) for server in known.nameservers)

    async def _addresses(self, host: str, port: int, timeout_s: float, progress: Progress) -> tuple[str, ...]:
        """All that it has of the kinds that are expected. Raises dnspython's Timeout, or ProbeFailed."""
        kinds = {dns.rdatatype.AAAA if ":" in address else dns.rdatatype.A for address in self.options.expect}
        found: list[str] = []
        for kind in sorted(kinds or {dns.rdatatype.A, dns.rdatatype.AAAA}):
            progress.enter(f"querying {host} port {port} for {kind.name} records")
            query = dns.message.make_query(self.options.name, kind)
            try:
                answer, _ = await dns.asyncquery.udp_with_fallback(query, host, timeout=timeout_s, port=port)
            except dns.exception.Timeout:
                raise
            except dns.exception.DNSException as error:
                raise ProbeFailed(Reason.GARBAGE, f"{host} sent an invalid DNS response: {clean(str(error))}") from None
            _refuse(host, self.options.name, answer.rcode())
            found += [record.to_text() for records in answer.answer if records.rdtype == kind for record in records]
        return tuple(sorted(found))


def _refuse(host: str, name: str, code: dns.rcode.Rcode) -> None:
    """Raise ProbeFailed for an answer that is none."""
    if code == dns.rcode.NXDOMAIN:
        raise ProbeFailed(Reason.FAILED, f"{name} does not exist according to {host} (NXDOMAIN)")
    if code == dns.rcode.REFUSED:
        raise ProbeFailed(Reason.LOGIN, f"{host} refuses queries from this host (REFUSED)")
    if code != dns.rcode.NOERROR:
        raise ProbeFailed(Reason.FAILED, f"{host} could not resolve {name} ({dns.rcode.to_text(code)})")


def judge(options: DnsOptions, found: tuple[str, ...], silent: Iterable[str], took_s: float) -> tuple[Status, str]:
    """What the answer means. Pure."""
    has = f"{options.name} resolves to {', '.join(found) or 'no address'}"
    lacking = [address for address in options.expect if address not in found]
    if not found or lacking:
        return Status.UNHEALTHY, f"{has}, but not to {', '.join(lacking)}" if found else has
    surplus = [address for address in found if options.expect and address not in options.expect]
    troubles = (
        *([f"unexpected address {', '.join(surplus)}"] if surplus else []),
        *(f"name server {server} is not responding, which delays every lookup" for server in silent),
        *(
            [f"the lookup took {took_s * 1000:.0f} ms (slow_after: {options.slow_after * 1000:g} ms)"]
            if took_s > options.slow_after
            else []
        ),
    )
    return (Status.DEGRADED, f"{has}; {'; '.join(troubles)}") if troubles else (Status.HEALTHY, has)
