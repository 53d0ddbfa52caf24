"""The DNS check against a real BIND, and against a small server for faults that BIND cannot be made to show."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from itertools import count
from types import SimpleNamespace

import dns.message
import dns.rcode
import dns.rdatatype
import dns.resolver
import dns.rrset
import pytest
from pydantic import ValidationError

from checks.base import Level, Result, RunLog, Status
from checks.dns import DnsCheck, DnsFacts, DnsOptions, _exchange, evaluate
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.name_servers import ZONE, BindServer

NAME = f"ns1.{ZONE}"


@pytest.fixture(scope="module")
def server() -> Iterator[BindServer]:
    with BindServer(require_part("BIND")) as bind:
        bind.start()
        yield bind


async def probe(timeout_s: float = 10.0, **options: object) -> Result:
    return await DnsCheck(Level.READINESS, DnsOptions.model_validate(options)).probe(timeout_s, RunLog())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "status", "message"),
    [
        ({"name": NAME}, Status.HEALTHY, f"{NAME} resolves to 127.0.0.1"),
        ({"name": NAME, "expect": ["127.0.0.1"]}, Status.HEALTHY, "resolves to 127.0.0.1"),
        ({"name": f"ns2.{ZONE}", "expect": ["0:0::1"]}, Status.HEALTHY, "resolves to ::1"),
        ({"name": NAME, "expect": ["192.0.2.1"]}, Status.UNHEALTHY, "resolves to 127.0.0.1, but not to 192.0.2.1"),
        ({"name": ZONE}, Status.UNHEALTHY, "no address"),
        ({"name": f"nobody.{ZONE}"}, Status.UNHEALTHY, "NXDOMAIN"),
        ({"name": "elsewhere.test"}, Status.UNKNOWN, "REFUSED"),
    ],
)
async def test_responses_of_a_real_server_are_evaluated(
    server: BindServer, options: dict[str, object], status: Status, message: str
) -> None:
    result = await probe(server=f"{server.address}:{server.port}", slow_after="60s", **options)
    assert (result.status, message in result.sentence) == (status, True), result.sentence


@pytest.mark.slow
async def test_hosts_configured_resolvers_are_tried_in_order(server: BindServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """A silent server delays every client, so it is reported even though the next one responds."""
    monkeypatch.setattr("checks.dns.PORT", server.port)
    monkeypatch.setattr(dns.resolver, "Resolver", lambda: SimpleNamespace(nameservers=["127.0.0.2", server.address]))
    monkeypatch.setattr("checks.network.Progress.elapsed_s", 0.0)  # a stall must not use up the second server's share
    result = await probe(6.0, name=NAME, slow_after="60s")
    assert (result.status, "127.0.0.2 is not responding" in result.sentence) == (Status.DEGRADED, True), result.sentence


@pytest.mark.parametrize("share", [0.1, 1000], ids=["the query times out first", "the whole probe times out first"])
async def test_silent_server_is_unhealthy(share: float, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("checks.dns.TIMEOUT_SHARE", share)
    result = await probe(0.2, name=NAME, server="127.0.0.2:9")
    assert (result.status, "127.0.0.2 did not respond" in result.sentence) == (Status.UNHEALTHY, True), result.sentence


Responder = Callable[[dns.message.Message], bytes | None]


@asynccontextmanager
async def name_server(respond: Responder, host: str = "127.0.0.1", port: int = 0) -> AsyncIterator[int]:
    """Run a name server and yield its port. A query for which `respond` returns None is dropped."""

    class Protocol(asyncio.DatagramProtocol):
        def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
            if (response := respond(dns.message.from_wire(data))) is not None:
                transport.sendto(response, addr)

    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Protocol, local_addr=(host, port))
    try:
        yield transport.get_extra_info("sockname")[1]
    finally:
        transport.close()


def response_to(query: dns.message.Message, code: dns.rcode.Rcode = dns.rcode.NOERROR) -> bytes:
    response = dns.message.make_response(query)
    response.set_rcode(code)
    if is_a(query) and code == dns.rcode.NOERROR:
        response.answer.append(dns.rrset.from_text(query.question[0].name, 5, "IN", "A", "192.0.2.10"))
    return response.to_wire()


def is_a(query: dns.message.Message) -> bool:
    return query.question[0].rdtype == dns.rdatatype.A


async def test_a_lost_query_is_sent_again() -> None:
    queries = count()
    async with name_server(lambda query: response_to(query) if next(queries) else None) as port:
        result = await probe(WAIT_LIMIT_S, name=NAME, server=f"127.0.0.1:{port}", expect=["192.0.2.10"], slow_after="60s")
    assert (result.status, result.sentence) == (Status.HEALTHY, f"{NAME} resolves to 192.0.2.10")


@pytest.mark.parametrize(
    ("code", "expect", "status", "cause"),
    [
        (dns.rcode.SERVFAIL, [], Status.DEGRADED, "(SERVFAIL)"),
        (dns.rcode.NXDOMAIN, [], Status.DEGRADED, "(NXDOMAIN)"),
        (None, [], Status.DEGRADED, "the AAAA query failed"),
        (dns.rcode.SERVFAIL, ["192.0.2.10"], Status.HEALTHY, "192.0.2.10"),
        (dns.rcode.SERVFAIL, ["192.0.2.10", "2001:db8::10"], Status.UNHEALTHY, "(SERVFAIL)"),
    ],
)
async def test_failed_aaaa_query_alone_is_unhealthy_only_if_ipv6_is_expected(
    code: dns.rcode.Rcode | None, expect: list[str], status: Status, cause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def exchange(query, host, port, timeout_s):
        """Shorten only the wait for the answer that never comes."""
        return _exchange(query, host, port, timeout_s if code or is_a(query) else 0.05)

    monkeypatch.setattr("checks.dns._exchange", exchange)
    async with name_server(lambda query: response_to(query) if is_a(query) else code and response_to(query, code)) as port:
        result = await probe(WAIT_LIMIT_S, name=NAME, server=f"127.0.0.1:{port}", expect=expect, slow_after="60s")
    assert result.status is status
    assert cause in result.sentence


@pytest.mark.parametrize(
    ("code", "status"),
    [(dns.rcode.SERVFAIL, Status.DEGRADED), (dns.rcode.REFUSED, Status.DEGRADED), (dns.rcode.NXDOMAIN, Status.UNHEALTHY)],
)
async def test_nxdomain_is_unhealthy_but_other_errors_fall_back_to_the_next_resolver(
    code: dns.rcode.Rcode, status: Status, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with name_server(response_to) as port, name_server(lambda query: response_to(query, code), "127.0.0.2", port):
        monkeypatch.setattr("checks.dns.PORT", port)
        monkeypatch.setattr(dns.resolver, "Resolver", lambda: SimpleNamespace(nameservers=["127.0.0.2", "127.0.0.1"]))
        result = await probe(name=NAME, slow_after="60s")
    assert result.status is status
    assert dns.rcode.to_text(code) in result.sentence


@pytest.mark.extended
async def test_a_damaged_response_is_never_an_internal_error() -> None:
    rng = random.Random(1)  # noqa: S311 - seeded test data
    statuses = set()

    def damaged(query: dns.message.Message) -> bytes:
        wire = bytearray(response_to(query))
        wire[rng.randrange(3, len(wire))] = rng.randrange(256)  # byte 2 has the flag that asks for TCP
        return bytes(wire[: rng.choice([len(wire), rng.randrange(1, len(wire))])])

    async with name_server(damaged) as port:
        check = DnsCheck(Level.READINESS, DnsOptions(name=NAME, server=f"127.0.0.1:{port}", expect=("192.0.2.10",), slow_after=60.0))
        for _ in range(200):
            log = RunLog()
            statuses.add((await check.probe(30.0, log)).status)
            assert log.error is None
    assert {Status.HEALTHY, Status.UNHEALTHY} <= statuses


def test_unexpected_address_and_slow_lookup_are_degraded() -> None:
    options = DnsOptions.model_validate({"name": NAME, "expect": ["192.0.2.1"]})
    result = evaluate(options, DnsFacts("", ("192.0.2.1", "192.0.2.2"), 0.7), ())
    assert result.causes == ("unexpected_address", "slow_response")
    assert (result.status, result.sentence) == (
        Status.DEGRADED,
        f"{NAME} resolves to 192.0.2.1, 192.0.2.2; unexpected address 192.0.2.2; the lookup took 700 ms (slow_after: 500 ms)",
    )


@pytest.mark.parametrize("options", [{"name": "a..b"}, {"name": NAME, "expect": ["db1"]}, {"name": NAME, "server": "ns1.example.test"}])
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(ValidationError, match="expected"):
        DnsOptions.model_validate(options)
