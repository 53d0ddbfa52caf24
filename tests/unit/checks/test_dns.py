"""Asked of a real BIND, and judged."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace

import dns.resolver
import pytest
from pydantic import ValidationError

from checks.base import Level, Result, RunLog, Status
from checks.dns import DnsCheck, DnsOptions, judge
from tests.plugins.left_out import require_part
from tests.servers.name_servers import ZONE, BindServer

NAME = f"ns1.{ZONE}"


@pytest.fixture(scope="module")
def server() -> Iterator[BindServer]:
    with BindServer(require_part("BIND")) as one:
        one.start()
        yield one


async def asked(timeout_s: float = 10.0, **options: object) -> Result:
    return await DnsCheck(Level.READINESS, DnsOptions.model_validate(options)).probe(timeout_s, RunLog())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "status", "words"),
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
async def test_what_a_real_server_says(server: BindServer, options: dict[str, object], status: Status, words: str) -> None:
    result = await asked(server=f"{server.address}:{server.port}", slow_after="60s", **options)
    assert (result.status, words in result.sentence) == (status, True), result.sentence


@pytest.mark.slow
async def test_this_hosts_own_servers_are_asked_in_turn(server: BindServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """One that is silent holds up everybody: that shows although the next one answers."""
    monkeypatch.setattr("checks.dns.PORT", server.port)
    monkeypatch.setattr(dns.resolver, "Resolver", lambda: SimpleNamespace(nameservers=["127.0.0.2", server.address]))
    result = await asked(2.0, name=NAME, slow_after="60s")
    assert (result.status, "127.0.0.2 is not responding" in result.sentence) == (Status.DEGRADED, True), result.sentence


async def test_silence_is_no_answer() -> None:
    result = await asked(0.2, name=NAME, server="127.0.0.2:9")
    assert (result.status, "127.0.0.2 did not respond" in result.sentence) == (Status.UNHEALTHY, True), result.sentence


def test_more_than_expected_and_late_is_degraded() -> None:
    options = DnsOptions.model_validate({"name": NAME, "expect": ["192.0.2.1"]})
    assert judge(options, ("192.0.2.1", "192.0.2.2"), (), 0.7) == (
        Status.DEGRADED,
        f"{NAME} resolves to 192.0.2.1, 192.0.2.2; unexpected address 192.0.2.2; the lookup took 700 ms (slow_after: 500 ms)",
    )


@pytest.mark.parametrize("options", [{"name": "a..b"}, {"name": NAME, "expect": ["db1"]}, {"name": NAME, "server": "ns1.example.test"}])
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(ValidationError, match="expected"):
        DnsOptions.model_validate(options)
