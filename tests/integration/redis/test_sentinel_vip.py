"""Tests of how soon a VIP follows the master, on three hosts with Redis, Sentinel and an agent each."""

import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.features import require_hosts
from tests.install.parts import program_directory
from tests.lab.network import ROOT, Host, Network
from tests.plugins.left_out import require_part
from tests.polling import eventually, limit_s
from tests.servers.sentinel import MASTER

pytestmark = [pytest.mark.slow, pytest.mark.extended]

TOKEN = "the-operator-token"
VIP = "192.0.2.100"
CLIENT = Path(__file__).parents[1] / "agents" / "redis_client.py"
MAX_DELAY_S = 2.0
"""The limit from the first `+switch-master` to the first response of the new master at the VIP."""
REDIS_CONF = "port 6379\nbind 0.0.0.0\nprotected-mode no\nsave ''\nrepl-diskless-sync-delay 0\ndir {folder}\n"
SENTINEL_CONF = """port 26379
bind 0.0.0.0
protected-mode no
dir {folder}
sentinel monitor {master} 192.0.2.11 6379 2
sentinel down-after-milliseconds {master} 1500
sentinel failover-timeout {master} 3000
"""


@dataclass
class Lab:
    """The hosts, and the events that the client has logged so far."""

    network: Network
    redis: Path
    hosts: dict[str, Host]
    client: Host

    def start_redis(self, name: str, replica_of: str | None = None) -> None:
        """Start the host's Redis with a fresh configuration file, so that it does not keep its former role."""
        directory = self.network.directory / name
        directory.mkdir(exist_ok=True)
        file = directory / f"{name}.conf"
        file.write_text(REDIS_CONF.format(folder=directory) + (f"replicaof {self.hosts[replica_of].address} 6379\n" if replica_of else ""))
        self.hosts[name].start_unit("redis", [str(self.redis), str(file)], directory / "redis.log", restart=False)

    def start_sentinel(self, name: str, extra: str = "") -> None:
        directory = self.network.directory / f"{name}-sentinel"
        directory.mkdir()
        file = directory / "sentinel.conf"
        file.write_text(SENTINEL_CONF.format(folder=directory, master=MASTER) + extra)
        self.hosts[name].start_unit("sentinel", [str(self.redis), str(file), "--sentinel"], directory / "log", restart=False)

    def agent_command(self, name: str, *args: str) -> list[str]:
        program = ["env", f"QUORATE_TOKEN={TOKEN}", sys.executable, "-m", "agent"]
        return [*program, *args, "--config", str(self.network.directory / "quorate.yaml"), "--node", name]

    def client_events(self, kind: str) -> list[tuple[float, str]]:
        lines = (self.network.directory / "client").read_text().splitlines()
        return [(float(time_s), detail) for event, time_s, detail in (line.split() for line in lines) if event == kind]

    @property
    def master(self) -> str:
        """Return the node that currently responds at the VIP."""
        return self.client_events("answers")[-1][1].removesuffix(".conf")

    def has_vip(self, name: str) -> bool:
        """Return whether the VIP is assigned to this host."""
        return f"{VIP}/" in self.hosts[name].run(["ip", "-o", "-4", "addr", "show"]).stdout

    def query_sentinel(self, name: str, subcommand: str) -> str:
        """Return the reply of the host's Sentinel, one value per line."""
        return self.hosts[name].run([str(self.redis.with_name("redis-cli")), "-p", "26379", "SENTINEL", subcommand, MASTER]).stdout

    def is_settled(self) -> bool:
        """Return whether every Sentinel knows two other Sentinels and two connected replicas."""
        for name in self.hosts:
            linked = self.query_sentinel(name, "REPLICAS").count("master-link-status\nok\n")
            if linked != 2 or "num-other-sentinels\n2\n" not in self.query_sentinel(name, "MASTER"):
                return False
        return True

    def measure_move_s(self, cause: Callable[[], object]) -> float:
        """Cause a failover, and return the time from Sentinel's first announcement until the new master responds at the VIP."""
        before = len(self.client_events("answers"))
        started_s = time.monotonic()
        cause()
        eventually(lambda: len(self.client_events("answers")) > before, 30, "the address answers elsewhere")
        answered_s, _ = self.client_events("answers")[before]
        address = self.hosts[self.master].address
        return answered_s - next(
            at_s for at_s, new_address in self.client_events("switched") if at_s > started_s and new_address == address
        )

    def fail_over(self) -> float:
        """Kill the master, restart it as a replica after the failover, and return how long the VIP took to follow."""
        old = self.master
        delay_s = self.measure_move_s(lambda: self.hosts[old].stop_unit("redis", signal.SIGKILL))
        self.start_redis(old, self.master)
        eventually(self.is_settled, 60, "all follow the new master")
        return delay_s


@contextmanager
def running_lab(scripts: str = "") -> Iterator[Lab]:
    """Run the testbed with r1 as the master and holder of the VIP. `scripts` is added to the configuration of r1's Sentinel."""
    require_hosts()
    with Network() as network:
        hosts = {f"r{n}": network.add(f"r{n}", 10 + n) for n in (1, 2, 3)}
        lab = Lab(network, require_part("Redis"), hosts, network.add("client", 50))
        route = {"service": "cache", "protocol": "tcp", "port": 6379, "path": str(network.directory / "route.yaml")}
        group = {
            "engine": "sentinel",
            "members": {name: {} for name in hosts},
            "sentinel": {"sentinels": [f"{host.address}:26379" for host in hosts.values()]},
            "follows_leader": [{"vip": {"address": f"{VIP}/24"}}, {"traefik_file": route}],
        }
        nodes = {name: {"address": host.address, "api": f"{host.address}:8480"} for name, host in hosts.items()}
        tokens = network.directory / "tokens.yaml"
        tokens.touch(0o600)
        tokens.write_text(yaml.safe_dump({"tokens": [{"name": "test", "roles": ["operator"], "token": TOKEN}]}))
        tree = {
            "state_dir": str(network.directory / "state"),
            "coordination": {"local": {"path": str(network.directory / "coordination.sqlite")}},
            "nodes": nodes,
            "api": {"tokens_file": str(tokens)},
            "groups": {"cache": group},
        }
        (network.directory / "quorate.yaml").write_text(yaml.safe_dump(tree))
        script = program_directory() / "event"
        script.write_text(f'#!/bin/sh\nPYTHONPATH={ROOT} exec {" ".join(lab.agent_command("r1", "sentinel-event"))} "$@"\n')
        script.chmod(0o755)
        for name in hosts:
            lab.start_redis(name, None if name == "r1" else "r1")
            lab.start_sentinel(name, scripts.format(folder=script.parent) if name == "r1" else "")
        eventually(lab.is_settled, 60, "the Sentinels know each other and the replicas")
        for name, host in hosts.items():
            host.start_unit("agent", lab.agent_command(name, "agent"), network.directory / f"{name}.log", {"PYTHONPATH": str(ROOT)})
        with (network.directory / "client").open("w") as client_log:
            addresses = [host.address for host in hosts.values()]
            client = lab.client.popen([sys.executable, str(CLIENT), VIP, *addresses], stdout=client_log)
        try:
            eventually(lambda: lab.client_events("answers"), 30, "the address answers")
            yield lab
        except BaseException:
            sys.stderr.write("".join(f"{name}:\n{(network.directory / f'{name}.log').read_text()[-3000:]}\n" for name in hosts))
            raise
        finally:
            client.kill()
            client.wait(10)


@pytest.mark.timed
def test_vip_follows_the_master_after_crash_and_switchover() -> None:
    with running_lab() as lab:
        assert lab.master == "r1"
        assert lab.fail_over() < limit_s(MAX_DELAY_S)
        route = lab.network.directory / "route.yaml"
        eventually(route.exists, 60, "an agent has finished starting and has written the route")
        eventually(lambda: lab.hosts[lab.master].address in route.read_text(), 15, "the Traefik route follows too")
        host = lab.hosts["r1"]
        command = ["env", f"PYTHONPATH={ROOT}", *lab.agent_command("r1", "switchover", "cache", "--yes", "--reason", "a test")]
        outputs: list[str] = []
        assert lab.measure_move_s(lambda: outputs.append(host.run(command, timeout_s=60).stdout)) < limit_s(MAX_DELAY_S)
        assert "is now the primary" in outputs[0]
        eventually(lab.is_settled, 60, "all follow the new master")
        assert lab.measure_move_s(lab.hosts[lab.master].crash) < limit_s(MAX_DELAY_S)


@pytest.mark.timed
def test_vip_expires_when_it_cannot_be_renewed() -> None:
    with running_lab() as lab:
        rest = ["r2", "r3", "client"]
        assert lab.measure_move_s(lambda: lab.network.partition(["r1"], rest)) < limit_s(MAX_DELAY_S)
        eventually(lambda: not lab.has_vip("r1"), 10, "a partitioned master loses the VIP")
        lab.network.heal()
        eventually(lab.is_settled, 60, "the old master follows the new one")
        assert [name for name in lab.hosts if lab.has_vip(name)] == [lab.master]
        lab.hosts[lab.master].stop_unit("agent", signal.SIGKILL)
        eventually(lambda: not lab.has_vip(lab.master), 10, "a master whose agent is dead loses the VIP")


@pytest.mark.extended
def test_vip_that_the_network_does_not_deliver_is_reported() -> None:
    with running_lab() as lab:
        lab.hosts["r2"].run(["ip", "neighbour", "replace", VIP, "lladdr", "02:00:00:00:00:01", "dev", "eth0", "nud", "permanent"])
        logs = [lab.network.directory / f"{name}.log" for name in ("r2", "r3")]
        eventually(lambda: "r2 reaches r1 at its own address, but not at the VIP" in logs[0].read_text(), 120, "r2 reports it")
        assert "at its own address" not in logs[1].read_text()
        assert lab.master == "r1"


def test_sentinel_scripts_notify_the_agent() -> None:
    scripts = f"sentinel notification-script {MASTER} {{folder}}/event\nsentinel client-reconfig-script {MASTER} {{folder}}/event\n"
    with running_lab(scripts) as lab:
        lab.hosts["r1"].stop_unit("redis", signal.SIGKILL)
        # Every Sentinel reports the switch, but one that lags behind the others never reports +odown.
        expected = ("Sentinel: +switch-master mymaster 192.0.2.11 6379", "is moving mymaster from 192.0.2.11:6379 to 192.0.2.1")
        log = lab.network.directory / "r1.log"
        eventually(lambda: all(text in log.read_text() for text in expected), 60, "the agent has logged both scripts")
