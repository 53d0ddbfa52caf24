"""Tests that the kernel fence alone cuts off remote clients in time when both the agent and the watchdog are frozen.

A real Postgres, agent and watchdog run in one network namespace. The clients and a peer have their own namespaces.
"""

import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml

from tests.features import require_hosts
from tests.lab.network import Host, Network
from tests.polling import eventually_async, limit_s
from tests.servers.postgres import OS_USER, PASSWORDS, PostgresServer, chown_to_os_user, copy_new_cluster

TTL_S = 2.0
FENCE_BUDGET_S = 0.3
WRITER = Path(__file__).parents[1] / "agents" / "steady_writer.py"
ROOT = Path(__file__).parents[3]


@dataclass(frozen=True)
class Attempt:
    """One write attempt of a client. `ended_s` uses CLOCK_MONOTONIC, which all namespaces share."""

    ended_s: float
    duration_s: float
    outcome: str


@dataclass
class Lab:
    """pg1 with its Postgres, a peer (a witness that need not run), and a client host."""

    network: Network
    server: PostgresServer
    pg1: Host
    peer: Host
    clients: Host
    writers: list[tuple[subprocess.Popen[bytes], Path]] = field(default_factory=list)

    def conninfo(self, address: str) -> str:
        return f"host={address} port={self.server.port} user=plain password={PASSWORDS['plain']} dbname=postgres"

    def start_writer(self, host: Host, address: str, seconds: float, pause_s: float = 0.0) -> Path:
        """Start a writer on `host` and return the file in which it logs its attempts."""
        attempts_file = self.network.directory / f"writer-{len(self.writers)}"
        command = [sys.executable, str(WRITER), self.conninfo(address), str(seconds), str(pause_s)]
        with attempts_file.open("wb") as output:
            self.writers.append((host.popen(command, stdout=output, stderr=subprocess.STDOUT), attempts_file))
        return attempts_file

    def local_write(self) -> str:
        """Write a row over the local socket, to show whether Postgres itself still accepts writes."""
        return self.server.psql("INSERT INTO written VALUES (0) RETURNING 'taken'")

    def freeze(self) -> float:
        """Freeze the agent and the watchdog, and return the time."""
        for unit in ("agent", "watchdog"):
            self.pg1.signal(unit, signal.SIGSTOP)
        return time.monotonic()

    def logs(self) -> str:
        files = [*sorted(self.network.directory.glob("*.log")), self.server.data_dir.parent / "data.quorate.log"]
        return "\n".join(
            f"---- {log_file.name}\n" + "\n".join(log_file.read_text(errors="replace").splitlines()[-30:])
            for log_file in files
            if log_file.exists()
        )


def read_attempts(attempts_file: Path) -> list[Attempt]:
    rows = [line.split(" ", 2) for line in attempts_file.read_text().splitlines() if line[:1].isdigit() and line.count(" ") >= 2]
    return [Attempt(float(ended), float(duration), outcome) for ended, duration, outcome in rows]


def last_ok_s(attempts_file: Path) -> float:
    return max((attempt.ended_s for attempt in read_attempts(attempts_file) if attempt.outcome == "ok"), default=0.0)


def _prepare(server: PostgresServer) -> None:
    copy_new_cluster(server)
    server.start()
    server.psql("CREATE TABLE written (at double precision)")
    server.psql("GRANT INSERT, SELECT ON written TO plain")
    server.stop()
    with (server.config_dir / "pg_hba.conf").open("a") as hba:
        hba.write("host all all 192.0.2.0/24 scram-sha-256\nhost all all 2001:db8::/32 scram-sha-256\n")
    seal = server.data_dir / "standby.signal"
    seal.touch()
    chown_to_os_user(seal)


def _configuration(lab: Lab, fence: list[str]) -> str:
    directory = lab.network.directory
    server = lab.server
    roles = {"monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
    postgres = {
        "data_dir": str(server.data_dir),
        "config_file": str(server.config_file),
        "bin_dir": str(server.bin_dir),
        "socket_dir": str(server.socket_dir),
        "port": server.port,
        **({"os_user": OS_USER} if OS_USER else {}),
        **{role: {"user": user, "password": PASSWORDS[user]} for role, user in roles.items()},
    }
    group = {
        "engine": "postgres",
        "members": {"pg1": {}},
        "witnesses": ["peer"],
        "fence": fence,
        "postgres": postgres,
        "lease": {"ttl": f"{TTL_S:g}s", "renew": "400ms", "fence_budget": f"{FENCE_BUDGET_S * 1000:g}ms"},
    }
    tree = {
        "state_dir": str(directory / "state"),
        "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
        "nodes": {host.name: {"address": host.address, "api": f"{host.address}:8480"} for host in (lab.pg1, lab.peer)},
        "groups": {"main": group},
    }
    return yaml.safe_dump(tree)


@asynccontextmanager
async def running_lab(bin_dir: Path, fence: list[str]) -> AsyncIterator[Lab]:
    """Run a primary that accepts writes from all hosts."""
    require_hosts()
    with Network() as network, PostgresServer(bin_dir=bin_dir, settings={"listen_addresses": "*"}) as server:
        _prepare(server)
        lab = Lab(network, server, network.add("pg1", 11), network.add("peer", 12), network.add("clients", 50))
        file = network.directory / "quorate.yaml"
        file.write_text(_configuration(lab, fence))
        state = network.directory / "state/pg1"
        state.mkdir(parents=True)
        environment = {"PYTHONPATH": str(ROOT)}
        for unit, arguments in (("watchdog", ["--state-dir", str(state)]), ("agent", ["--config", str(file), "--node", "pg1"])):
            lab.pg1.start_unit(unit, [sys.executable, "-m", "agent", unit, *arguments], network.directory / f"{unit}.log", environment)
        try:
            probe = lab.start_writer(lab.clients, lab.pg1.address, 60)
            await eventually_async(lambda: last_ok_s(probe) > 0, 30, "a client writes")
            _kill_writers(lab)
            yield lab
        except BaseException:
            sys.stderr.write(lab.logs())
            raise
        finally:
            _kill_writers(lab)


def _kill_writers(lab: Lab) -> None:
    for process, _ in lab.writers:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        process.wait(10)


@pytest.mark.timed
@pytest.mark.smoke
async def test_kernel_cuts_clients_off_when_agent_and_watchdog_are_frozen(postgres_bin: Path) -> None:
    async with running_lab(postgres_bin, ["seal", "kernel", "watchdog"]) as lab:
        steady = [lab.start_writer(lab.clients, address, 120) for address in (lab.pg1.address, lab.pg1.address6)]
        peer = lab.start_writer(lab.peer, lab.pg1.address, 120)
        await eventually_async(lambda: all(last_ok_s(attempts_file) > 0 for attempts_file in (*steady, peer)), 10, "all clients write")
        slow = lab.start_writer(lab.clients, lab.pg1.address, 120, TTL_S + 4)
        sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
        await eventually_async(lambda: lab.server.psql(sleeping) == "1", 10, "the slow statement runs")
        frozen_s = lab.freeze()
        await eventually_async(
            lambda: all(len(_refused_attempts(attempts_file)) >= 5 for attempts_file in steady), TTL_S + 5, "clients find the port closed"
        )
        assert lab.local_write() == "taken", "Postgres itself was not fenced: only the kernel blocks the clients"
        assert all(last_ok_s(attempts_file) <= frozen_s + TTL_S for attempts_file in steady), "nothing is acknowledged after the deadline"
        assert all(_disconnect_delay_s(attempts_file) < limit_s(0.5) for attempts_file in steady), (
            "a disconnected client gets an error at once"
        )
        await eventually_async(lambda: time.monotonic() > frozen_s + TTL_S + 6.5, 10, "the slow statement has ended")
        assert last_ok_s(slow) == 0.0, "a commit requested before the deadline is not acknowledged after it"
        assert last_ok_s(peer) > frozen_s + TTL_S + 2, "replication and observers still have access"
        thawed_s = time.monotonic()
        for unit in ("watchdog", "agent"):
            lab.pg1.signal(unit, signal.SIGCONT)
        fresh = lab.start_writer(lab.clients, lab.pg1.address, 30)
        await eventually_async(lambda: last_ok_s(fresh) > thawed_s, 20, "pg1 leads again after it was fenced")


def _refused_attempts(attempts_file: Path) -> list[Attempt]:
    return [attempt for attempt in read_attempts(attempts_file) if attempt.outcome.startswith("shut")]


def _disconnect_delay_s(attempts_file: Path) -> float:
    """Return the duration of the attempt in which the client lost its connection."""
    return next(attempt.duration_s for attempt in read_attempts(attempts_file) if attempt.outcome.startswith("lost"))


@pytest.mark.extended
async def test_clients_keep_writing_without_the_kernel_fence(postgres_bin: Path) -> None:
    """The control case: with only the other fences, the same scenario lets writes through."""
    async with running_lab(postgres_bin, ["seal", "watchdog"]) as lab:
        steady = lab.start_writer(lab.clients, lab.pg1.address, 20)
        await eventually_async(lambda: last_ok_s(steady) > 0, 10, "the client writes")
        frozen_s = lab.freeze()
        await eventually_async(lambda: last_ok_s(steady) > frozen_s + TTL_S + 1, 10, "the client writes after the deadline")


@pytest.mark.extended
async def test_port_reopens_when_a_crashed_service_is_primary_again(postgres_bin: Path) -> None:
    async with running_lab(postgres_bin, ["seal", "kernel", "watchdog"]) as lab:
        steady = lab.start_writer(lab.clients, lab.pg1.address, 30)
        await eventually_async(lambda: last_ok_s(steady) > 0, 10, "the client writes")
        lab.server.signal_all(signal.SIGKILL)
        killed_s = time.monotonic()
        await eventually_async(lambda: last_ok_s(steady) > killed_s, 20, "the client writes again")
        log = (lab.network.directory / "agent.log").read_text()
        assert "port.unleased" not in log, log
