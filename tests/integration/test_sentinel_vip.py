"""Tests of how soon a VIP follows the master, on three hosts with Redis, Sentinel and an agent each."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.lab.network import ROOT, Host, Network, why_impossible
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually, limit_s
from tests.servers.sentinel import MASTER

pytestmark = pytest.mark.slow

VIP = "192.0.2.100"
CLIENT = Path(__file__).parent / "agents" / "redis_client.py"
LATEST_S = 2.0
"""The limit from the first `+switch-master` to the first response of the new master at the VIP."""
REDIS = "port 6379\nbind 0.0.0.0\nprotected-mode no\nsave ''\nrepl-diskless-sync-delay 0\ndir {folder}\n"
SENTINEL = """port 26379
bind 0.0.0.0
protected-mode no
dir {folder}
sentinel monitor {master} 192.0.2.11 6379 2
sentinel down-after-milliseconds {master} 1500
sentinel failover-timeout {master} 3000
"""


@dataclass
class Site:
    """The hosts, and the events that the client has logged so far."""

    network: Network
    redis: Path
    hosts: dict[str, Host]
    client: Host

    def begin(self, name: str, replica_of: str | None = None) -> None:
        """Start the host's Redis with a fresh configuration file, so that it does not keep its former role."""
        folder = self.network.folder / name
        folder.mkdir(exist_ok=True)
        file = folder / f"{name}.conf"
        file.write_text(REDIS.format(folder=folder) + (f"replicaof {self.hosts[replica_of].address} 6379\n" if replica_of else ""))
        self.hosts[name].keep("redis", [str(self.redis), str(file)], folder / "redis.log", restart=False)

    def begin_sentinel(self, name: str, more: str = "") -> None:
        folder = self.network.folder / f"{name}-sentinel"
        folder.mkdir()
        file = folder / "sentinel.conf"
        file.write_text(SENTINEL.format(folder=folder, master=MASTER) + more)
        self.hosts[name].keep("sentinel", [str(self.redis), str(file), "--sentinel"], folder / "log", restart=False)

    def agent(self, name: str, *words: str) -> list[str]:
        return [sys.executable, "-m", "agent", *words, "--config", str(self.network.folder / "quorate.yaml"), "--node", name]

    def noted(self, kind: str) -> list[tuple[float, str]]:
        lines = (self.network.folder / "client").read_text().splitlines()
        return [(float(at), what) for word, at, what in (line.split() for line in lines) if word == kind]

    @property
    def master(self) -> str:
        """Return the node that currently responds at the VIP."""
        return self.noted("answers")[-1][1].removesuffix(".conf")

    def has_it(self, name: str) -> bool:
        """Return whether the VIP is assigned to this host."""
        return f"{VIP}/" in self.hosts[name].run(["ip", "-o", "-4", "addr", "show"]).stdout

    def ask(self, name: str, question: str) -> str:
        """Return the reply of the host's Sentinel, one value per line."""
        return self.hosts[name].run([str(self.redis.with_name("redis-cli")), "-p", "26379", "SENTINEL", question, MASTER]).stdout

    def is_whole(self) -> bool:
        """Return whether every Sentinel knows two other Sentinels and two connected replicas."""
        for name in self.hosts:
            linked = self.ask(name, "REPLICAS").count("master-link-status\nok\n")
            if linked != 2 or "num-other-sentinels\n2\n" not in self.ask(name, "MASTER"):
                return False
        return True

    def moved_after_s(self, cause: Callable[[], object]) -> float:
        """Cause a failover, and return the time from Sentinel's first announcement until the new master responds at the VIP."""
        before = len(self.noted("answers"))
        began_s = time.monotonic()
        cause()
        eventually(lambda: len(self.noted("answers")) > before, 30, "the address answers elsewhere")
        answered_s, _ = self.noted("answers")[before]
        address = self.hosts[self.master].address
        return answered_s - next(at_s for at_s, where in self.noted("switched") if at_s > began_s and where == address)

    def fail_over(self) -> float:
        """Kill the master, restart it as a replica after the failover, and return how long the VIP took to follow."""
        old = self.master
        took_s = self.moved_after_s(lambda: self.hosts[old].hold("redis", signal.SIGKILL))
        self.begin(old, self.master)
        eventually(self.is_whole, 60, "all follow the new master")
        return took_s


@contextmanager
def running(scripts: str = "") -> Iterator[Site]:
    """Run the testbed with r1 as the master and holder of the VIP. `scripts` is added to the configuration of r1's Sentinel."""
    missing = why_impossible()
    if missing is not None:
        left_out(f"{missing}: whether a VIP follows Sentinel", "run the tests as root with iproute2 and nftables")
    with Network() as network:
        hosts = {f"r{n}": network.add(f"r{n}", 10 + n) for n in (1, 2, 3)}
        site = Site(network, require_part("Redis"), hosts, network.add("client", 50))
        route = {"service": "cache", "protocol": "tcp", "port": 6379, "path": str(network.folder / "route.yaml")}
        group = {
            "engine": "sentinel",
            "members": {name: {} for name in hosts},
            "sentinel": {"sentinels": [f"{host.address}:26379" for host in hosts.values()]},
            "follows_leader": [{"vip": {"address": f"{VIP}/24"}}, {"traefik_file": route}],
        }
        nodes = {name: {"address": host.address, "api": f"127.0.0.1:{8470 + host.number}"} for name, host in hosts.items()}
        whole = {
            "state_dir": str(network.folder / "state"),
            "coordination": {"local": {"path": str(network.folder / "coordination.sqlite")}},
            "nodes": nodes,
            "groups": {"cache": group},
        }
        (network.folder / "quorate.yaml").write_text(yaml.safe_dump(whole))
        script = network.folder / "event"
        script.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {" ".join(site.agent("r1", "sentinel-event"))} "$@"\n')
        script.chmod(0o755)
        for name in hosts:
            site.begin(name, None if name == "r1" else "r1")
            site.begin_sentinel(name, scripts.format(folder=network.folder) if name == "r1" else "")
        eventually(site.is_whole, 60, "the Sentinels know each other and the replicas")
        for name, host in hosts.items():
            host.keep("agent", site.agent(name, "agent"), network.folder / f"{name}.log", {"PYTHONPATH": str(ROOT)})
        with (network.folder / "client").open("w") as noted:
            addresses = [host.address for host in hosts.values()]
            client = site.client.popen([sys.executable, str(CLIENT), VIP, *addresses], stdout=noted)
        try:
            eventually(lambda: site.noted("answers"), 30, "the address answers")
            yield site
        except BaseException:
            sys.stderr.write("".join(f"{name}:\n{(network.folder / f'{name}.log').read_text()[-3000:]}\n" for name in hosts))
            raise
        finally:
            client.kill()
            client.wait(10)


@pytest.mark.timed
def test_the_address_follows_the_master() -> None:
    with running() as site:
        assert site.master == "r1"
        assert site.fail_over() < limit_s(LATEST_S)
        route = site.network.folder / "route.yaml"
        eventually(lambda: site.hosts[site.master].address in route.read_text(), 15, "the Traefik route follows too")
        here = site.hosts["r1"]
        order = ["env", f"PYTHONPATH={ROOT}", *site.agent("r1", "switchover", "cache", "--yes", "--reason", "a test")]
        said: list[str] = []
        assert site.moved_after_s(lambda: said.append(here.run(order, timeout_s=60).stdout)) < limit_s(LATEST_S)
        assert "is now the primary" in said[0]
        eventually(site.is_whole, 60, "all follow the new master")
        assert site.moved_after_s(site.hosts[site.master].crash) < limit_s(LATEST_S)


@pytest.mark.timed
def test_where_nobody_can_renew_it_the_address_falls_by_itself() -> None:
    with running() as site:
        rest = ["r2", "r3", "client"]
        assert site.moved_after_s(lambda: site.network.partition(["r1"], rest)) < limit_s(LATEST_S)
        eventually(lambda: not site.has_it("r1"), 10, "a partitioned master loses the VIP")
        site.network.heal()
        eventually(site.is_whole, 60, "the old master follows the new one")
        assert [name for name in site.hosts if site.has_it(name)] == [site.master]
        site.hosts[site.master].hold("agent", signal.SIGKILL)
        eventually(lambda: not site.has_it(site.master), 10, "a master whose agent is dead loses the VIP")


def test_sentinels_own_scripts_tell_the_agent() -> None:
    scripts = f"sentinel notification-script {MASTER} {{folder}}/event\nsentinel client-reconfig-script {MASTER} {{folder}}/event\n"
    with running(scripts) as site:
        site.hosts["r1"].hold("redis", signal.SIGKILL)
        # Every Sentinel reports the switch, but one that lags behind the others never reports +odown.
        wanted = ("Sentinel: +switch-master mymaster 192.0.2.11 6379", "is moving mymaster from 192.0.2.11:6379 to 192.0.2.1")
        log = site.network.folder / "r1.log"
        eventually(lambda: all(words in log.read_text() for words in wanted), 60, "the agent has logged both scripts")
