import asyncio
import os
import signal
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

import pytest

from agent.configuration.engine_section import postgres_of
from agent.configuration.group_spec import group_spec_of
from agent.configuration.loader import load
from agent.configuration.secrets import read_login
from agent.decision.group import Durability
from agent.demo.cluster import GROUP, MEMBERS, Cluster
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import OS_USER, PASSWORDS, PostgresFailed, PostgresServer
from tests.polling import eventually_async
from tests.unit.agent.preconditions.running import file_findings


@dataclass
class FakeServer:
    """The part of a PostgresServer that the cluster uses, without running Postgres."""

    directory: Path
    port: int
    signals: list[signal.Signals] = field(default_factory=list)
    closed: int = 0
    error: Exception | None = None

    def __post_init__(self) -> None:
        self.data_dir = self.directory / "data"
        self.bin_dir = self.directory / "bin"
        self.socket_dir = self.directory / "s"
        self.config_file = self.directory / "postgresql.conf"

    def signal_all(self, number: signal.Signals) -> None:
        self.signals.append(number)

    def close(self) -> None:
        self.closed += 1
        if self.error is not None:
            raise self.error


class FakeSupervisor(Supervisor):
    """Records programs instead of running them."""

    def start(self, program: Program) -> None:
        self.programs[program.name] = program


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    new_cluster = Cluster(Path("/nowhere"), lambda _: None)
    yield new_cluster
    await new_cluster.close()


def add_fake_servers(cluster: Cluster) -> dict[str, FakeServer]:
    servers = {name: FakeServer(cluster.directory / name, 5500 + number) for number, name in enumerate(MEMBERS)}
    cluster.servers = cast("dict[str, PostgresServer]", servers)
    return servers


# ---------------------------------------------------------------------------------------------------- the configuration


async def test_generated_configuration_loads_and_matches_the_servers(cluster: Cluster) -> None:
    servers = add_fake_servers(cluster)
    cluster._write_configuration()
    configuration = load(cluster.config_file, {})
    assert file_findings(configuration) == []
    spec = group_spec_of(configuration, GROUP)
    assert (tuple(spec.members), spec.durability, spec.terms.ttl_s, spec.renew_s) == (MEMBERS, Durability.SYNC, 2.0, 0.4)
    for name in MEMBERS:
        instance = postgres_of(configuration.groups[GROUP], name)
        assert (instance.port, instance.data_dir, instance.os_user) == (servers[name].port, servers[name].data_dir, OS_USER)
        assert configuration.nodes[name].api == cluster.api[name]
        assert configuration.nodes[name].address == "127.0.0.1"
    assert {check.on for check in configuration.checks.values()} == {(name,) for name in MEMBERS}
    assert configuration.state_dir == cluster.directory / "state"
    instance = postgres_of(configuration.groups[GROUP], MEMBERS[0])
    logins = (instance.monitor, instance.replication, instance.rewind)
    assert [read_login(login) for login in logins if login is not None] == [
        (role, PASSWORDS[role]) for role in ("quorate", "replicator", "quorate_rewind")
    ]


async def test_passwords_are_readable_only_by_the_owner(cluster: Cluster) -> None:
    add_fake_servers(cluster)
    cluster._write_configuration()
    secrets = cluster.directory / "secrets"
    assert stat.S_IMODE(secrets.stat().st_mode) == 0o700
    assert {file.name: (stat.S_IMODE(file.stat().st_mode), file.read_text()) for file in secrets.iterdir()} == {
        role: (0o600, f"{password}\n") for role, password in PASSWORDS.items()
    }
    assert not any(password in cluster.config_file.read_text() for password in PASSWORDS.values())


async def test_connection_string_lists_all_members(cluster: Cluster) -> None:
    add_fake_servers(cluster)
    assert cluster.conninfo() == (
        f"host=127.0.0.1,127.0.0.1,127.0.0.1 port=5500,5501,5502 user=plain password={PASSWORDS['plain']} dbname=postgres"
        " connect_timeout=2 target_session_attrs=read-write"
    )


# ---------------------------------------------------------------------------------------------------- running


async def test_each_member_gets_a_watchdog_and_an_agent(cluster: Cluster) -> None:
    cluster.supervisor = FakeSupervisor()
    cluster.environment = {"X": "y"}
    cluster.start()
    programs = cluster.supervisor.programs
    assert list(programs) == [f"{kind} {name}" for name in MEMBERS for kind in ("watchdog", "agent")]
    watchdog = programs["watchdog pg2"]
    agent = programs["agent pg2"]
    state = cluster.directory / "state" / "pg2"
    assert list(watchdog.command) == [sys.executable, "-P", "-m", "agent", "watchdog", "--state-dir", str(state)]
    assert list(agent.command) == [sys.executable, "-P", "-m", "agent", "agent", "--config", str(cluster.config_file), "--node", "pg2"]
    assert stat.S_IMODE(state.stat().st_mode) == 0o700
    assert agent.environment == watchdog.environment == {"X": "y"}
    cluster.start_watchdog("pg2")


async def test_kill_service_sends_sigkill_to_all_processes_of_that_server(cluster: Cluster) -> None:
    servers = add_fake_servers(cluster)
    cluster.kill_service("pg2")
    assert {name: server.signals for name, server in servers.items()} == {"pg1": [], "pg2": [signal.SIGKILL], "pg3": []}


# ---------------------------------------------------------------------------------------------------- shutdown


async def test_close_removes_servers_programs_and_the_directory_despite_errors(cluster: Cluster) -> None:
    servers = add_fake_servers(cluster)
    servers["pg1"].error = PostgresFailed("it survives")
    cluster.supervisor.start(Program("p", ("/bin/sleep", "60"), cluster.directory / "p.log"))
    program = cluster.supervisor.programs["p"]
    pid = await eventually_async(lambda: program.pid, 5)
    await cluster.close()
    assert not cluster.directory.exists()
    assert [server.closed for server in servers.values()] == [1, 1, 1]
    assert not Path(f"/proc/{pid}").exists()
    await cluster.close()


async def test_close_kills_a_watchdog_started_by_an_agent_but_no_unrelated_process(cluster: Cluster) -> None:
    watchdog_process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)", str(cluster.directory)])  # noqa: ASYNC220  # killed below
    other = subprocess.Popen(["/bin/sleep", "60"])  # noqa: ASYNC220
    try:
        for name, pid in (("pg1", str(watchdog_process.pid)), ("pg2", str(other.pid)), ("pg3", "none")):
            (cluster.directory / "state" / name).mkdir(parents=True)
            (cluster.directory / "state" / name / "watchdog.lock").write_text(f"{pid}\n")
        await eventually_async(lambda: str(cluster.directory).encode() in Path(f"/proc/{watchdog_process.pid}/cmdline").read_bytes(), 5)
        await cluster.close()
        await eventually_async(lambda: watchdog_process.poll() is not None, 5)
        assert watchdog_process.returncode == -signal.SIGKILL
        assert other.poll() is None
    finally:
        for process in (watchdog_process, other):
            process.kill()
            process.wait()


async def test_close_during_creation_waits_for_the_creation_to_finish(cluster: Cluster) -> None:
    """A thread cannot be cancelled, so anything that it started after the close would be left running."""
    creation_finished = threading.Event()
    may_continue = threading.Event()
    directory_states: list[str] = []

    def create_servers() -> None:
        may_continue.wait(10)
        directory_states.append("closed" if not cluster.directory.exists() else "open")
        creation_finished.set()

    cluster._create_servers = create_servers  # type: ignore[method-assign]
    preparing = asyncio.create_task(cluster.prepare())
    await asyncio.sleep(0)
    preparing.cancel()
    await asyncio.wait({preparing})
    assert preparing.cancelled()
    closing = asyncio.create_task(cluster.close())
    await asyncio.sleep(0)
    assert cluster.directory.exists()
    may_continue.set()
    await closing
    assert (directory_states, creation_finished.is_set(), cluster.directory.exists()) == (["open"], True, False)


async def test_failed_creation_is_reported_and_cleaned_up(cluster: Cluster) -> None:
    def create_servers() -> None:
        raise PostgresFailed("initdb failed (1)")

    cluster._create_servers = create_servers  # type: ignore[method-assign]
    with pytest.raises(PostgresFailed, match="initdb failed"):
        await cluster.prepare()
    await cluster.close()
    assert not cluster.directory.exists()


async def test_repeated_cancellation_does_not_interrupt_the_close(cluster: Cluster) -> None:
    gate = asyncio.Event()
    real_close = cluster.supervisor.close

    async def slow_close() -> None:
        await gate.wait()
        await real_close()

    cluster.supervisor.close = slow_close  # type: ignore[method-assign]
    close_task = asyncio.create_task(cluster.close_uninterruptibly())
    for _ in range(3):
        await asyncio.sleep(0)
        close_task.cancel()
    await asyncio.sleep(0)
    assert cluster.directory.exists()
    gate.set()
    await asyncio.wait({close_task}, timeout=240)
    assert not cluster.directory.exists()


async def test_cluster_has_distinct_free_ports_and_a_writable_directory(cluster: Cluster) -> None:
    assert list(cluster.api) == list(MEMBERS)
    assert len(set(cluster.api.values())) == len(MEMBERS)
    for address in cluster.api.values():
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", int(address.partition(":")[2])))
    assert os.access(cluster.directory, os.W_OK)
    assert stat.S_IMODE(cluster.directory.stat().st_mode) == 0o755
