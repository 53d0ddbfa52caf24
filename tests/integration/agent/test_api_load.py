"""Tests that API load does not delay lease renewal: a real agent leads with a short lease while it is flooded with requests."""

import asyncio
import contextlib
import json
import os
import signal
import sqlite3
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
import pytest
import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import StatusDocument
from agent.web.live import MAX_PAGES
from tests.polling import eventually_async

pytestmark = pytest.mark.extended

GROUP = "main"
NODE = "n1"
TTL_S = 5.0
RENEW_S = 1.0
CHECKS = 500
REQUESTS = 250
LOAD_DURATION_S = 8.0
MESSAGES = 20
MESSAGE = json.dumps({"alerts": [{"labels": {"alertname": "Nobody", "pod": "a" * 400, "number": str(n)}} for n in range(1600)]})
"""An alert message of nearly the maximum allowed size."""
READY_TIMEOUT_S = 60.0
POLL_INTERVAL_S = 0.005
ALERTS = "/api/v1/alerts"


@dataclass(slots=True)
class Renewals:
    """The times at which the lease record changed in the coordinator's SQLite file."""

    times_s: list[float] = field(default_factory=list)

    @property
    def longest_gap_s(self) -> float:
        return max(after - before for before, after in zip(self.times_s, [*self.times_s[1:], time.monotonic()], strict=True))


@contextlib.contextmanager
def record_renewals(coordination: Path) -> Iterator[Renewals]:
    """Record lease renewals from now on. A thread polls for them, so that the test's requests delay it as little as possible."""
    renewals = Renewals()
    ended = threading.Event()

    def poll() -> None:
        with contextlib.closing(sqlite3.connect(coordination, timeout=1)) as db:
            before = None
            while not ended.wait(POLL_INTERVAL_S):
                index = db.execute("SELECT idx FROM entries WHERE key = ?", (f"{GROUP}/lease",)).fetchone()
                if index != before:
                    renewals.times_s.append(time.monotonic())
                    before = index

    thread = threading.Thread(target=poll)
    thread.start()
    try:
        yield renewals
    finally:
        ended.set()
        thread.join()


@dataclass(slots=True)
class Leader:
    """An agent with many checks that leads a group with one member."""

    directory: Path
    address: str
    supervisor: Supervisor

    async def status(self) -> StatusDocument | None:
        return await client.fetch_status(self.address)

    async def is_leading(self) -> bool:
        document = await self.status()
        return document is not None and bool(document.groups) and document.groups[0].situation == "leading"

    @property
    def service_pids(self) -> list[int]:
        """Return the processes whose working directory is the service's directory."""
        pids = []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if (process / "cwd").readlink() == self.directory / "service":
                    pids.append(int(process.name))
            except OSError:
                continue
        return pids


@pytest.fixture
async def leader(tmp_path: Path) -> AsyncIterator[Leader]:
    (tmp_path / "service").mkdir()
    state = tmp_path / "state" / NODE
    state.mkdir(parents=True, mode=0o700)
    address = f"127.0.0.1:{free_port()}"
    closed_port = free_port()
    tree = {
        "state_dir": str(tmp_path / "state"),
        "coordination": {"local": {"path": str(tmp_path / "coordination.sqlite")}},
        "nodes": {NODE: {"api": address}},
        "checks": {f"c{number}": {"type": "tcp", "address": f"127.0.0.1:{closed_port}"} for number in range(CHECKS)},
        "alerts": {"alertmanagers": [f"http://127.0.0.1:{closed_port}"]},
        "remediations": {
            f"r{number}": {"matchers": [f"alertname=~No.*{number}"], "node": NODE, "confirm": {"c1": 1}, "steps": [{"switchover": GROUP}]}
            for number in range(20)
        },
        "groups": {
            GROUP: {
                "engine": "service",
                "members": {NODE: {}},
                "lease": {"ttl": f"{TTL_S:g}s", "renew": f"{RENEW_S * 1000:.0f}ms", "fence_budget": "300ms"},
                "service": {"runs": "leader", "program": ["/bin/sleep", "1000"], "directory": str(tmp_path / "service")},
            }
        },
    }
    file = tmp_path / "quorate.yaml"
    file.write_text(yaml.safe_dump(tree, sort_keys=False))
    supervisor = Supervisor()
    python = [sys.executable, "-m", "agent"]
    supervisor.start(Program("watchdog", [*python, "watchdog", "--state-dir", str(state)], tmp_path / "watchdog.log"))
    supervisor.start(Program("agent", [*python, "agent", "--config", str(file), "--node", NODE], tmp_path / "agent.log"))
    running = Leader(tmp_path, address, supervisor)
    try:
        await eventually_async(running.is_leading, READY_TIMEOUT_S, "the agent leads")
        yield running
    finally:
        await supervisor.close()
        for pid in running.service_pids:
            os.kill(pid, signal.SIGKILL)


async def flood_api(leader: Leader) -> dict[str, int]:
    """Send many concurrent requests to every endpoint from several source addresses. Return the successes per path."""
    successes: dict[str, int] = {}

    async def request(session: aiohttp.ClientSession, path: str) -> None:
        method, body = ("POST", MESSAGE) if path == ALERTS else ("GET", None)
        with contextlib.suppress(aiohttp.ClientError, TimeoutError):
            async with session.request(method, f"http://{leader.address}{path}", data=body) as response:
                async for _ in response.content.iter_chunked(1 << 20):
                    pass
                successes[path] = successes.get(path, 0) + (response.status == 200)

    paths = ["/metrics"] * REQUESTS + ["/api/v1/status", "/health", "/", f"/api/v1/history/{GROUP}", f"/api/v1/explain/{GROUP}"] * 20
    paths += [ALERTS] * MESSAGES
    sessions = [
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=18, local_addr=(f"127.0.0.{10 + number}", 0)), trust_env=False)
        for number in range(10)
    ]
    try:
        await asyncio.gather(*(request(sessions[number % len(sessions)], path) for number, path in enumerate(paths)))
    finally:
        await asyncio.gather(*(session.close() for session in sessions))
    return successes


@contextlib.asynccontextmanager
async def open_pages(leader: Leader) -> AsyncIterator[list[int]]:
    """Open the maximum number of live pages, each of which fetches the status on every update. Yield the response sizes."""
    response_sizes: list[int] = []

    async def page(session: aiohttp.ClientSession) -> None:
        async with session.get(f"http://{leader.address}/api/v1/live") as stream:
            async for line in stream.content:
                if line.startswith(b"data:"):
                    async with session.get(f"http://{leader.address}/api/v1/status") as response:
                        response_sizes.append(len(await response.read()))

    connector = aiohttp.TCPConnector(limit=0, local_addr=("127.0.0.9", 0))
    async with aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(total=None), trust_env=False) as session:
        pages = [asyncio.create_task(page(session)) for _ in range(MAX_PAGES)]
        try:
            yield response_sizes
        finally:
            for task in pages:
                task.cancel()
            await asyncio.gather(*pages, return_exceptions=True)


async def test_heavy_api_load_does_not_delay_lease_renewal(leader: Leader) -> None:
    before = leader.service_pids
    assert before
    with record_renewals(leader.directory / "coordination.sqlite") as renewals:
        async with open_pages(leader) as response_sizes:
            started_s = time.monotonic()
            while time.monotonic() < started_s + LOAD_DURATION_S:
                leader.supervisor.send_signal("agent", signal.SIGHUP)
                successes = await flood_api(leader)
                assert successes["/metrics"] == REQUESTS
                assert successes[ALERTS], "alerts are still accepted"
    assert len(response_sizes) >= MAX_PAGES, "the pages receive updates"
    log = (leader.directory / "agent.log").read_text()
    assert log.count("configuration.reloaded"), "no reload came through"
    assert leader.service_pids == before, "the service was fenced"
    assert renewals.longest_gap_s < TTL_S, f"{renewals.longest_gap_s:.2f} s without a renewal of a lease of {TTL_S:g} s"
