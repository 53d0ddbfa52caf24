"""Tests that API load does not delay lease renewal: a real agent leads with a short lease while it is flooded with requests."""

from __future__ import annotations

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

GROUP = "main"
NODE = "n1"
TTL_S = 5.0
RENEW_S = 1.0
CHECKS = 500
REQUESTS = 250
ASKED_FOR_S = 8.0
MESSAGES = 20
MESSAGE = json.dumps({"alerts": [{"labels": {"alertname": "Nobody", "pod": "a" * 400, "number": str(n)}} for n in range(1600)]})
"""An alert message of nearly the maximum allowed size."""
READY_S = 60.0
LOOK_S = 0.005
ALERTS = "/api/v1/alerts"


@dataclass(slots=True)
class Renewals:
    """The times at which the lease record changed in the coordinator's SQLite file."""

    seen: list[float] = field(default_factory=list)

    @property
    def longest_s(self) -> float:
        return max(after - before for before, after in zip(self.seen, [*self.seen[1:], time.monotonic()], strict=True))


@contextlib.contextmanager
def watched(coordination: Path) -> Iterator[Renewals]:
    """Record lease renewals from now on. A thread polls for them, so that the test's requests delay it as little as possible."""
    renewals = Renewals()
    ended = threading.Event()

    def look() -> None:
        with contextlib.closing(sqlite3.connect(coordination, timeout=1)) as db:
            before = None
            while not ended.wait(LOOK_S):
                index = db.execute("SELECT idx FROM entries WHERE key = ?", (f"{GROUP}/lease",)).fetchone()
                if index != before:
                    renewals.seen.append(time.monotonic())
                    before = index

    thread = threading.Thread(target=look)
    thread.start()
    try:
        yield renewals
    finally:
        ended.set()
        thread.join()


@dataclass(slots=True)
class Leader:
    """An agent with many checks that leads a group with one member."""

    folder: Path
    address: str
    supervisor: Supervisor

    async def status(self) -> StatusDocument | None:
        return await client.fetch_status(self.address)

    async def leads(self) -> bool:
        document = await self.status()
        return document is not None and bool(document.groups) and document.groups[0].situation == "leading"

    @property
    def service_pid(self) -> list[int]:
        """Return the processes whose working directory is the service's directory."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if (process / "cwd").readlink() == self.folder / "service":
                    found.append(int(process.name))
            except OSError:
                continue
        return found


@pytest.fixture
async def leader(tmp_path: Path) -> AsyncIterator[Leader]:
    (tmp_path / "service").mkdir()
    state = tmp_path / "state" / NODE
    state.mkdir(parents=True, mode=0o700)
    address = f"127.0.0.1:{free_port()}"
    nobody = free_port()
    tree = {
        "state_dir": str(tmp_path / "state"),
        "coordination": {"local": {"path": str(tmp_path / "coordination.sqlite")}},
        "nodes": {NODE: {"api": address}},
        "checks": {f"c{number}": {"type": "tcp", "address": f"127.0.0.1:{nobody}"} for number in range(CHECKS)},
        "alerts": {"alertmanagers": [f"http://127.0.0.1:{nobody}"]},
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
    file.write_text(yaml.safe_dump(tree, sort_keys=False), encoding="utf-8")
    supervisor = Supervisor()
    python = [sys.executable, "-m", "agent"]
    supervisor.start(Program("watchdog", [*python, "watchdog", "--state-dir", str(state)], tmp_path / "watchdog.log"))
    supervisor.start(Program("agent", [*python, "agent", "--config", str(file), "--node", NODE], tmp_path / "agent.log"))
    running = Leader(tmp_path, address, supervisor)
    try:
        await eventually_async(running.leads, READY_S, "the agent leads")
        yield running
    finally:
        await supervisor.close()
        for pid in running.service_pid:
            os.kill(pid, signal.SIGKILL)


async def ask_everything(leader: Leader) -> dict[str, int]:
    """Send many concurrent requests to every endpoint from several source addresses. Return the successes per path."""
    answers: dict[str, int] = {}

    async def ask(session: aiohttp.ClientSession, path: str) -> None:
        method, body = ("POST", MESSAGE) if path == ALERTS else ("GET", None)
        with contextlib.suppress(aiohttp.ClientError, TimeoutError):
            async with session.request(method, f"http://{leader.address}{path}", data=body) as response:
                async for _ in response.content.iter_chunked(1 << 20):
                    pass
                answers[path] = answers.get(path, 0) + (response.status == 200)

    paths = ["/metrics"] * REQUESTS + ["/api/v1/status", "/health", "/", f"/api/v1/history/{GROUP}", f"/api/v1/explain/{GROUP}"] * 20
    paths += [ALERTS] * MESSAGES
    sessions = [
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=18, local_addr=(f"127.0.0.{10 + number}", 0)), trust_env=False)
        for number in range(10)
    ]
    try:
        await asyncio.gather(*(ask(sessions[number % len(sessions)], path) for number, path in enumerate(paths)))
    finally:
        await asyncio.gather(*(session.close() for session in sessions))
    return answers


@contextlib.asynccontextmanager
async def open_pages(leader: Leader) -> AsyncIterator[list[int]]:
    """Open the maximum number of live pages, each of which fetches the status on every update. Yield the response sizes."""
    asked: list[int] = []

    async def page(session: aiohttp.ClientSession) -> None:
        async with session.get(f"http://{leader.address}/api/v1/live") as stream:
            async for line in stream.content:
                if line.startswith(b"data:"):
                    async with session.get(f"http://{leader.address}/api/v1/status") as answer:
                        asked.append(len(await answer.read()))

    connector = aiohttp.TCPConnector(limit=0, local_addr=("127.0.0.9", 0))
    async with aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(total=None), trust_env=False) as session:
        pages = [asyncio.create_task(page(session)) for _ in range(MAX_PAGES)]
        try:
            yield asked
        finally:
            for each in pages:
                each.cancel()
            await asyncio.gather(*pages, return_exceptions=True)


async def test_nothing_that_is_asked_of_a_leader_holds_up_its_lease(leader: Leader) -> None:
    before = leader.service_pid
    assert before
    with watched(leader.folder / "coordination.sqlite") as renewals:
        async with open_pages(leader) as asked:
            began_s = time.monotonic()
            while time.monotonic() < began_s + ASKED_FOR_S:
                leader.supervisor.send_signal("agent", signal.SIGHUP)
                answers = await ask_everything(leader)
                assert answers["/metrics"] == REQUESTS
                assert answers[ALERTS], "alerts are still accepted"
    assert len(asked) >= MAX_PAGES, "the pages receive updates"
    log = (leader.folder / "agent.log").read_text(encoding="utf-8")
    assert log.count("configuration.reloaded"), "no reload came through"
    assert leader.service_pid == before, "the service was fenced"
    assert renewals.longest_s < TTL_S, f"{renewals.longest_s:.2f} s without a renewal of a lease of {TTL_S:g} s"
