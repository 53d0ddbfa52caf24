"""Each engine's real probe of a member whose name has never resolved, against real sockets."""

import socket
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, replace

import pytest

from agent.configuration.loader import parse
from agent.coordination.reading import EMPTY_READING
from agent.daemon.lost_names import LostNameProbe, probed_endpoints
from agent.decision.view import MemberView, ServiceState
from agent.engines.parts import parts_of
from agent.toolkit import resolver
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.fake_resolver import NameService
from tests.unit.agent.node_harness import NodeHarness, node_harness

CONFIG = """\
coordination: {{consul: {{url: "http://127.0.0.1:8500"}}}}
nodes:
  pg1: {{address: pg1.example.test, api: "pg1.example.test:{port}"}}
  pg2: {{address: pg2.example.test, api: "pg2.example.test:{port}"}}
groups:
  main: {{members: {{pg1: {{}}, pg2: {{}}}}, {engine}}}
"""
ENGINES = {
    "postgres": "engine: postgres, postgres: {{data_dir: /srv/main, socket_dir: /run/postgresql, port: {port}}}",
    "redis": "engine: redis, redis: {{data_dir: /srv/main, config_file: /etc/redis.conf, port: {port}}}",
    "service": "engine: service, service: {{runs: leader, program: [/bin/true], directory: /srv/main, port: {port}}}",
    "service without a port": "engine: service, service: {{runs: leader, program: [/bin/true], directory: /srv/main}}",
}
OWN_ADDRESS = "127.0.0.2"


@dataclass
class Voter:
    """The node pg1, which probes pg2."""

    harness: NodeHarness
    probe: LostNameProbe

    async def result(self, *addresses: str, heartbeat_age_s: float = 600) -> bool | None:
        member = MemberView("pg2", self.harness.clock.now().after(-heartbeat_age_s), "i", ServiceState.PRIMARY, addresses=addresses)
        self.harness.runtime_state.reading = replace(EMPTY_READING, members={"pg2": member})
        return (await self.probe.probe_writable("pg2", WAIT_LIMIT_S))[0]


@pytest.fixture
def port() -> Iterator[socket.socket]:
    """A port that refuses connections until it listens."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


@pytest.fixture(params=ENGINES)
async def voter(request: pytest.FixtureRequest, port: socket.socket, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Voter]:
    NameService(monkeypatch).is_away = True
    monkeypatch.setattr(resolver.RESOLVER, "_lookup", lambda _: [OWN_ADDRESS])
    number = port.getsockname()[1]
    api_port = number if request.param == "service without a port" else 8480
    configuration = parse(CONFIG.format(port=api_port, engine=ENGINES[request.param].format(port=number)), "quorate.yaml", {})
    async with node_harness() as harness:
        engine_probe = parts_of(configuration, "main").probe(configuration, "main")
        probe = LostNameProbe(engine_probe, probed_endpoints(configuration, "main"), harness.runtime_state, harness.clock)
        await eventually_async(lambda: harness.runtime_state.addresses)
        yield Voter(harness, probe)
        await probe.close()


async def test_only_a_member_that_is_silent_in_its_heartbeat_and_at_its_address_is_down(voter: Voter, port: socket.socket) -> None:
    assert voter.harness.runtime_state.build_heartbeat(voter.harness.clock.now()).member.addresses == (OWN_ADDRESS,)
    assert await voter.result("127.0.0.1") is False
    assert await voter.result("127.0.0.1", heartbeat_age_s=0) is None
    assert await voter.result() is None
    assert await voter.result("localhost") is None
    port.listen()
    assert await voter.result("127.0.0.3", "127.0.0.1") is None
    connection, _ = port.accept()
    with connection:
        assert connection.recv(1) == b"", "nothing is sent to an address from the coordinator"


async def test_member_is_down_if_another_member_has_been_given_its_address(voter: Voter, port: socket.socket) -> None:
    with socket.create_server((OWN_ADDRESS, port.getsockname()[1])):
        assert await voter.result(OWN_ADDRESS) is False
