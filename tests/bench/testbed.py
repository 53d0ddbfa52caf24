"""The testbed for the other Postgres failover tools: three hosts with a Consul server each, the client's host, and the faults.

It is built on tests/lab, and serves one run. Postgres has the lab's settings. The hosts exit with this process.
"""

import contextlib
import dataclasses
import json
import os
import pwd
import signal
import sys
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from types import TracebackType
from typing import Self

from agent.demo.throwaway_postgres import _SETTINGS as THROWAWAY_SETTINGS
from tests.bench.contenders import ConsulSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.faults import Fault
from tests.lab.measurement.postgres_client import Plan
from tests.lab.network import ROOT, Host, LabFailed, Network
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, ServerPlan, cluster_plans

MEMBERS: Mapping[str, int] = {"h1": 11, "h2": 12, "h3": 13}
CLIENT_NUMBER = 100
LEADER = "h1"
"""The initial primary of every run."""
PORT = 5432
POSTGRES_SETTINGS: Mapping[str, str] = {
    **THROWAWAY_SETTINGS,
    "listen_addresses": "*",
    "unix_socket_directories": "",  # all hosts share one file system
    "wal_log_hints": "on",
    "max_connections": "100",
}
"""The settings of Postgres under every tool of the benchmark."""
HBA = (
    "local all all trust",
    "host all all 192.0.2.0/24 trust",
    "host replication all 192.0.2.0/24 trust",
    "host all all 127.0.0.1/32 trust",
)


def with_settings(plan: ServerPlan, settings: ConsulSettings) -> ServerPlan:
    """Apply the benchmark's Consul settings to a plan. Gossip keeps Consul's default timing, on which serfHealth depends."""
    return dataclasses.replace(
        plan, quick_gossip=False, raft_multiplier=settings.raft_multiplier, removes_dead_servers=settings.cleanup_dead_servers
    )


class HostedServer(ConsulServer):
    """A Consul server that runs as a unit of a lab host, and so dies with that host."""

    def __init__(self, plan: ServerPlan, host: Host) -> None:
        super().__init__(plan)
        self._host = host
        self._started = False

    @property
    def running(self) -> bool:
        return self._started and self._host.is_up

    def start(self) -> None:
        self.plan.directory.mkdir(parents=True, exist_ok=True)
        file = self.plan.directory / "consul.json"
        file.write_text(json.dumps(self.plan.configuration()))
        command = [str(self.plan.binary), "agent", f"-config-file={file}"]
        self._host.start_unit("consul", command, self.log, {"GOMAXPROCS": "2"})
        self._started = True


class Testbed:
    """The hosts, Consul and the client. Call `close`, or use it as a context manager."""

    def __init__(self, bin_dir: Path) -> None:
        self.bin_dir = bin_dir
        self.network = Network()
        self.directory = self.network.directory
        self.hosts = {name: self.network.add(name, number) for name, number in MEMBERS.items()}
        self.client = self.network.add("client", CLIENT_NUMBER)
        self.client_dir = self.directory / "measured"

    # ------------------------------------------------------------------ services

    def start_consul(self, binary: Path, leader: str, settings: ConsulSettings) -> ConsulCluster:
        """Start three Consul servers, and wait until the one on `leader` is their leader and accepts writes."""
        addresses = [host.address for host in self.hosts.values()]
        plans = cluster_plans(list(self.hosts), addresses, self.directory / "consul", binary)
        servers = []
        for plan, host in zip(plans, self.hosts.values(), strict=True):
            hosted_plan = dataclasses.replace(with_settings(plan, settings), prefix=tuple(host.enter([])))
            servers.append(HostedServer(hosted_plan, host))
        cluster = ConsulCluster(servers)
        cluster.start()
        cluster.make_leader(servers[list(self.hosts).index(leader)], START_TIMEOUT_S)
        return cluster

    def start_client(self) -> None:
        """Start the writer and the sampler. Both use the members' own addresses, and the writer tries them in turn."""
        self.client_dir.mkdir()
        members = {name: self.conninfo(name) for name in self.hosts}
        plan = Plan(
            str(self.client_dir),
            targets=list(members.values()),
            members={name: f"{conninfo} options='-c synchronous_commit=local'" for name, conninfo in members.items()},
        )
        file = self.client_dir / "plan.json"
        file.write_text(json.dumps(asdict(plan)))
        self.client.start_unit(
            "client",
            [sys.executable, "-m", "tests.lab.measurement.postgres_client", str(file)],
            self.directory / "client.log",
            {"PYTHONPATH": str(ROOT)},
        )

    def conninfo(self, name: str) -> str:
        return f"host={self.hosts[name].address} port={PORT} user=plain dbname=postgres sslmode=disable gssencmode=disable"

    def psql(self, name: str, sql: str, timeout_s: float = 10.0) -> str | None:
        """Run SQL as the superuser on the member's own host. Return the output, or None on failure."""
        host = self.hosts[name]
        if not host.is_up:
            return None
        conninfo = f"host={host.address} port={PORT} user=postgres dbname=postgres connect_timeout=2"
        result = host.run([str(self.bin_dir / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql, conninfo], timeout_s)
        return result.stdout.strip() if result.returncode == 0 else None

    def count_streaming(self) -> int:
        """Return how many standbys stream from the initial primary, or 0 if it does not respond."""
        output = self.psql(LEADER, "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND NOT pg_is_in_recovery()")
        return int(output or 0)

    # ------------------------------------------------------------------ faults

    def inject(self, fault: Fault, agent_units: tuple[str, ...]) -> None:
        """Inject the fault on the initial primary's host. `agent_units` are the units that `agent_killed` kills."""
        host = self.hosts[LEADER]
        others = [name for name in self.hosts if name != LEADER]
        if fault is Fault.SERVICE_KILLED:
            kill_postgres(host)
        elif fault in {Fault.HOST_DEAD, Fault.HOST_DEAD_CONSUL_LEADER}:
            host.crash()
        elif fault is Fault.CUT_FROM_MEMBERS:
            self.network.partition([LEADER], others)
        else:
            for unit in agent_units:
                host.stop_unit(unit, signal.SIGKILL)

    def close(self) -> None:
        self.network.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def kill_postgres(host: Host) -> None:
    """Send SIGKILL to every Postgres process on the host. It makes three passes, to catch processes that were being forked."""
    killed = 0
    for _ in range(3):
        for pid in host.processes():
            with contextlib.suppress(OSError):
                if Path(f"/proc/{pid}/comm").read_text().strip() in {"postgres", "postmaster"}:
                    os.kill(pid, signal.SIGKILL)
                    killed += 1
    if not killed:
        raise LabFailed(f"{host.name} ran no Postgres to kill")


def as_postgres() -> list[str]:
    """Return a command prefix that maps root to the user postgres in a user namespace, because Postgres refuses to run as root."""
    account = pwd.getpwnam("postgres")
    return ["unshare", "--user", f"--map-user={account.pw_uid}", f"--map-group={account.pw_gid}", "--"]
