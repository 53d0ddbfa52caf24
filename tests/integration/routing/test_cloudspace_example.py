"""Tests of the example that routes traffic to the healthy one of two cloudspaces, with five agents, Consul and BIND."""

import asyncio
import signal
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import yaml
from aiohttp import web

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import GroupStatus
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.name_servers import ZONE, BindServer, answers

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
EXAMPLE = Path(__file__).parents[3] / "config/examples/cloudspace-traffic/quorate.yaml"
EAST = {"east1", "east2"}
WEST = {"west1", "west2"}


class Traffic:
    """The example on loopback. Its checks are faster and `failover_after` is longer, so that an outage is short on a busy machine too."""

    def __init__(self, directory: Path, bind: BindServer) -> None:
        self.directory = directory
        self.bind = bind
        self.supervisor = Supervisor()
        self.tree = yaml.safe_load(EXAMPLE.read_text().replace(" on:", " 'on':"))  # YAML 1.1 would read true
        self.down: set[str] = set()
        self.targets: list[str] = []
        """The successive targets of the DNS name."""

    async def respond(self, request: web.BaseRequest) -> web.Response:
        """Respond as either of the two load balancers."""
        return web.Response(status=503 if request.path.strip("/") in self.down else 200)

    def start(self, consul_urls: list[str], balancer_port: int) -> None:
        tree = self.tree
        key = self.directory / "peer.key"
        file = self.directory / "quorate.yaml"
        key.touch(0o600)
        key.write_text("00112233445566778899aabbccddeeff")
        tree |= {"state_dir": str(self.directory / "state"), "coordination": {"consul": {"url": consul_urls}}}
        tree["defaults"] |= {"every": "1s", "fall": 2, "rise": 1}
        tree["groups"]["traffic"]["service"]["failover_after"] = "30s"
        tree["api"] = {"peer_key_file": str(key)}
        for node in tree["nodes"].values():
            node |= {"address": "127.0.0.1", "api": f"127.0.0.1:{free_port()}"}
        for site in ("east", "west"):
            tree["checks"][f"{site}-serves"]["url"] = f"http://127.0.0.1:{balancer_port}/{site}"
        dns = tree["groups"]["traffic"]["follows_leader"][0]["dns"]
        dns |= {"server": f"127.0.0.1:{self.bind.port}", "tsig_file": str(self.bind.key_file)}
        file.write_text(yaml.safe_dump(tree, sort_keys=False))
        for node in tree["nodes"]:
            state = self.directory / "state" / node
            state.mkdir(parents=True, mode=0o700)
            watchdog = [sys.executable, "-m", "agent", "watchdog", "--state-dir", str(state)]
            self.supervisor.start(Program(f"watchdog {node}", watchdog, self.directory / f"{node}.watchdog.log"))
            command = [sys.executable, "-m", "agent", "agent", "--config", str(file), "--node", node]
            self.supervisor.start(Program(node, command, self.directory / f"{node}.log", {"QUORATE_WATCHDOG": "unit"}))

    async def wait_for(self, condition: Callable[[GroupStatus], object]) -> GroupStatus:
        """Wait until the witness's group status meets the condition, and return it. Each poll also records the DNS name's target."""

        async def status() -> GroupStatus | None:
            document = await client.fetch_status(self.tree["nodes"]["witness"]["api"])
            for target in await asyncio.to_thread(answers, self.bind.address, self.bind.port, f"app.{ZONE}", "CNAME", 30):
                self.targets += [target] * (self.targets[-1:] != [target])
            return document.groups[0] if document is not None and document.groups and condition(document.groups[0]) else None

        return await eventually_async(status)

    async def wait_until_settled(self, unhealthy: set[str]) -> GroupStatus:
        """Wait until exactly the members in `unhealthy` are unhealthy and the DNS name points to the leader. Return the group status."""

        def is_settled(group: GroupStatus) -> bool:
            is_routed = any(
                target_status.here for member in group.members if member.name == group.leader for target_status in member.signposts
            )
            return is_routed and {member.name for member in group.members if not member.healthy} == unhealthy

        return await self.wait_for(is_settled)


@pytest.fixture
async def traffic(tmp_path: Path) -> AsyncIterator[Traffic]:
    async with AsyncExitStack() as stack:
        consul = stack.enter_context(loopback_cluster(require_part("Consul"), servers=1))
        bind = stack.enter_context(BindServer(require_part("BIND")))
        secondary = stack.enter_context(BindServer(require_part("BIND"), bind))
        bind.start(also_notify=[secondary])
        secondary.start()
        secondary.wait()
        traffic = Traffic(tmp_path, bind)
        balancers = web.ServerRunner(web.Server(traffic.respond))
        await balancers.setup()
        stack.push_async_callback(balancers.cleanup)
        await web.TCPSite(balancers, "127.0.0.1", 0).start()
        stack.push_async_callback(traffic.supervisor.close)
        traffic.start(list(consul.urls), balancers.addresses[0][1])
        yield traffic


def unhealthy_in(group: GroupStatus) -> set[str]:
    return {member.name for member in group.members if not member.healthy}


async def test_dns_name_follows_the_healthy_cloudspace_and_moves_only_once(traffic: Traffic) -> None:
    east = "lb-east.example.net."
    west = "lb-west.example.net."
    await traffic.wait_until_settled(set())
    assert traffic.targets == [east]

    traffic.down = {"east"}  # a short outage, which ends as soon as an agent has reported it
    await traffic.wait_for(unhealthy_in)
    traffic.down = set()
    await traffic.wait_until_settled(set())
    assert traffic.targets == [east]

    traffic.down = {"east"}  # both fail, and west's checks notice it later
    await traffic.wait_for(unhealthy_in)
    traffic.down = {"east", "west"}
    await traffic.wait_until_settled(EAST | WEST)
    assert traffic.targets == [east]

    traffic.down = {"west"}
    await traffic.wait_until_settled(WEST)
    traffic.down = set()
    await traffic.wait_until_settled(set())
    traffic.down = {"east"}
    await traffic.wait_for(lambda _: west in traffic.targets)
    for down, unhealthy in (({"east"}, EAST), (set(), set()), ({"east"}, EAST), (set(), set())):  # east flaps
        traffic.down = down
        group = await traffic.wait_until_settled(unhealthy)
    assert traffic.targets == [east, west]

    assert group.leader is not None
    await traffic.supervisor.stop(group.leader, signal.SIGKILL)
    after = await traffic.wait_for(lambda current: current.leader not in (None, group.leader))
    await traffic.wait_until_settled({group.leader})
    assert ({group.leader, after.leader}, traffic.targets) == (WEST, [east, west])
