"""Tests of the tcp check with real sockets."""

import pytest

from checks.base import Level, RunLog, Status
from checks.tcp import TcpCheck, TcpFacts, TcpOptions
from tests.servers.misbehaving import blackhole, hung


def make_check(address: str) -> TcpCheck:
    return TcpCheck(Level.LIVENESS, TcpOptions(address=address))


async def test_port_that_accepts_connections_is_healthy_without_a_response() -> None:
    async with hung() as port:
        result = await make_check(f"127.0.0.1:{port}").probe(2.0, RunLog())
    assert (result.status, result.facts) == (Status.HEALTHY, TcpFacts("127.0.0.1"))


async def test_host_name_is_resolved() -> None:
    async with hung() as port:
        result = await make_check(f"localhost:{port}").probe(2.0, RunLog())
    assert result.status is Status.HEALTHY


async def test_one_reachable_address_out_of_several_is_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(_: str) -> list[str]:
        return ["127.0.0.2", "127.0.0.1"]

    monkeypatch.setattr("checks.tcp.RESOLVER.resolve", resolve)
    async with hung() as port:
        result = await make_check(f"db.example.test:{port}").probe(2.0, RunLog())
    assert (result.status, result.facts) == (Status.HEALTHY, TcpFacts("127.0.0.1"))


async def test_hanging_address_uses_only_its_share_of_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(_: str) -> list[str]:
        return ["127.0.0.1", "127.0.0.2"]

    monkeypatch.setattr("checks.tcp.RESOLVER.resolve", resolve)
    with blackhole() as port:
        result = await make_check(f"db.example.test:{port}").probe(1.0, RunLog())
    assert "refuses connections" in result.sentence  # that is the second address: the first one had half a second
