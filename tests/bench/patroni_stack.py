"""What quorate replaces, for the benchmark of resource usage: Patroni, postgres_exporter and blackbox_exporter, all with their defaults."""

import contextlib
import json
import os
import signal
import tempfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import aiohttp

from agent.demo.supervisor import Program, Supervisor
from agent.toolkit.clients.http_session import open_session
from tests.bench import exporters, patroni
from tests.bench.contenders import PatroniSettings
from tests.bench.parts import POSTGRES_BIN
from tests.bench.testbed import LEADER, MEMBERS, PORT, as_postgres
from tests.lab.network import run_checked
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import processes_in

ADDRESSES = {name: f"192.0.2.{number}" for name, number in MEMBERS.items()}
STANDBY = "h2"
"""The member that has the exporters."""


@dataclass(frozen=True)
class PatroniStack:
    """`pids` are the programs on the standby's node, by name. The other fields are the exporters' addresses."""

    pids: dict[str, int]
    postgres_exporter: str
    blackbox: str


async def _members() -> list[dict[str, str]]:
    with contextlib.suppress(aiohttp.ClientError):
        async with open_session() as session, session.get(f"http://{ADDRESSES[LEADER]}:{patroni.API_PORT}/cluster") as response:
            return list((await response.json())["members"])
    return []


async def _is_healthy() -> bool:
    return patroni.is_healthy(await _members(), len(MEMBERS), is_sync=True)


def _start_patroni(supervisor: Supervisor, directory: Path, name: str, consul_url: str) -> None:
    run_checked([str(require_part("iproute2")), "address", "add", ADDRESSES[name], "dev", "lo"])
    config = patroni.configuration(name, ADDRESSES[name], PatroniSettings(), directory / name, POSTGRES_BIN, is_sync=True)
    config["consul"] = {"url": consul_url, "checks": []}
    file = directory / f"{name}.yaml"
    file.write_text(json.dumps(config))
    supervisor.start(Program(name, [*as_postgres(), str(require_part("Patroni")), str(file)], directory / f"{name}.log"))


@contextlib.asynccontextmanager
async def running_stack(consul_url: str) -> AsyncIterator[PatroniStack]:
    """Run three members in `synchronous_mode`, and the exporters. This adds addresses, so it needs a network namespace of its own."""
    supervisor = Supervisor()
    with tempfile.TemporaryDirectory(prefix="q-bench-") as name:
        directory = Path(name)
        try:
            for member in MEMBERS:
                _start_patroni(supervisor, directory, member, consul_url)
                await eventually_async(_members, WAIT_LIMIT_S, "the first member is registered")
            await eventually_async(_is_healthy, WAIT_LIMIT_S, "Patroni reports all three as healthy")
            dsn = f"host={ADDRESSES[STANDBY]} port={PORT} user=postgres sslmode=disable"
            postgres_exporter = exporters.start_postgres_exporter(supervisor, directory, "postgres_exporter", dsn)
            blackbox = exporters.start_blackbox(supervisor, directory, "blackbox_exporter")
            for address in (postgres_exporter, blackbox):
                await eventually_async(lambda address=address: exporters.is_listening(address), WAIT_LIMIT_S, f"{address} is listening")
            programs = {"Patroni": STANDBY, "postgres_exporter": "postgres_exporter", "blackbox_exporter": "blackbox_exporter"}
            yield PatroniStack({title: supervisor.programs[key].pid or 0 for title, key in programs.items()}, postgres_exporter, blackbox)
        finally:
            await supervisor.close()
            for member in MEMBERS:
                for pid in processes_in(directory / member):
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGQUIT)
