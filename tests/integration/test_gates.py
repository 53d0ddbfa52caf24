"""Tests of gates as a CI job uses them: real agents, a real HTTP server, and the unmodified script from docs/gates.md."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml
from aiohttp import web

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually_async, holds_async

NODES = ("n1", "n2", "n3")
MANUAL = Path(__file__).parents[2] / "docs" / "gates.md"
READY_S = 60.0


@dataclass
class Regions:
    """Two regions whose HTTP status a test controls, three agents that check them, and a way to run commands."""

    folder: Path
    api: dict[str, str]
    supervisor: Supervisor
    status: dict[str, int] = field(default_factory=lambda: {"east": 200, "west": 503})

    async def answer(self, request: web.Request) -> web.Response:
        return web.Response(status=self.status[request.match_info["region"]])

    async def start(self, *words: str | Path, node: str = "n1") -> asyncio.subprocess.Process:
        """Start a program with `quorate` and a fake `terragrunt` on its PATH. The fake records that it was called."""
        return await asyncio.create_subprocess_exec(
            *words,
            env={
                "PATH": f"{self.folder}:{Path(sys.executable).parent}:{os.environ['PATH']}",
                "QUORATE_CONFIG": str(self.folder / "quorate.yaml"),
                "QUORATE_NODE": node,
            },
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )

    async def run(self, *words: str | Path, node: str = "n1") -> tuple[int | None, str]:
        """Run a program and return its exit code and output."""
        process = await self.start(*words, node=node)
        async with asyncio.timeout(READY_S):
            out, _ = await process.communicate()
        return process.returncode, out.decode()

    async def says(self, node: str, state: str) -> bool:
        document = await client.fetch_status(self.api[node])
        return document is not None and [gate.state for gate in document.gates] == [state]

    @property
    def applied(self) -> bool:
        return (self.folder / "applied").exists()


@pytest.fixture
async def regions(tmp_path: Path) -> AsyncIterator[Regions]:
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    one = Regions(tmp_path, api, Supervisor())
    server = web.Application()
    server.router.add_get("/{region}", one.answer)
    runner = web.AppRunner(server, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    port = runner.addresses[0][1]
    tree = {
        "state_dir": str(tmp_path / "state"),
        "coordination": {"local": {"path": str(tmp_path / "coordination.sqlite")}},
        "nodes": {node: {"api": address} for node, address in api.items()},
        "defaults": {"every": "200ms", "rise": 1, "fall": 1},
        "checks": {
            "east": {"type": "http", "url": f"http://127.0.0.1:{port}/east"},
            "west": {"type": "http", "url": f"http://127.0.0.1:{port}/west", "on": ["n3"]},
        },
        "gates": {"ha": {"needs": ["east", "west"], "hold": "500ms"}},
    }
    (tmp_path / "quorate.yaml").write_text(yaml.safe_dump(tree), encoding="utf-8")
    terragrunt = tmp_path / "terragrunt"
    terragrunt.write_text(f'#!/bin/sh\necho "$@" > {tmp_path}/applied\n', encoding="utf-8")
    terragrunt.chmod(0o755)
    for node in NODES:
        command = [sys.executable, "-m", "agent", "agent", "--config", str(tmp_path / "quorate.yaml"), "--node", node]
        one.supervisor.start(Program(node, command, tmp_path / f"{node}.log"))
    try:
        for node in NODES:
            await eventually_async(lambda node=node: one.says(node, "closed"), READY_S, f"{node} finds the gate closed")  # type: ignore[misc]
        yield one
    finally:
        await one.supervisor.close()
        await runner.cleanup()


async def test_the_manuals_script_waits_until_both_regions_are_well(regions: Regions) -> None:
    (script,) = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(encoding="utf-8"), re.DOTALL)
    (regions.folder / "job.sh").write_text(script, encoding="utf-8")
    job = await regions.start("/bin/sh", regions.folder / "job.sh")
    assert job.stderr is not None
    async with asyncio.timeout(READY_S):
        assert "closed" in (await job.stderr.readline()).decode()
        line = (await job.stderr.readline()).decode()
        assert "west" in line
        assert "n3 reports unhealthy" in line, "this node does not run the check itself"
    await holds_async(lambda: job.returncode is None and not regions.applied, 1.0, "the job waits")
    regions.status["west"] = 200
    async with asyncio.timeout(READY_S):
        out, _ = await job.communicate()
    assert (job.returncode, regions.applied) == (0, True)
    assert out.decode().startswith("gate ha has been open")


async def test_a_job_that_may_not_wait_is_turned_away(regions: Regions) -> None:
    (regions.folder / "job.sh").write_text("set -eu\nquorate gate ha --wait 1s\nterragrunt apply\n", encoding="utf-8")
    assert (await regions.run("/bin/sh", regions.folder / "job.sh"))[0] == 1
    assert not regions.applied
    code, out = await regions.run("quorate", "gate", "ha", "--output", "json")
    told = json.loads(out)
    assert (code, told["state"], [need["name"] for need in told["needs"] if need["blocks"]]) == (1, "closed", ["west"])
    file = regions.folder / "quorate.yaml"
    file.write_text(file.read_text(encoding="utf-8").replace("    - west\n", ""), encoding="utf-8")
    regions.supervisor.send_signal("n1", signal.SIGHUP)
    await eventually_async(lambda: regions.says("n1", "open"), READY_S, "a reload applies the changed gate")


async def test_an_agent_that_hears_too_few_others_does_not_know(regions: Regions) -> None:
    regions.status["west"] = 200
    for node in NODES:
        await eventually_async(lambda node=node: regions.says(node, "open"), READY_S, f"{node} finds the gate open")  # type: ignore[misc]
    for node in ("n2", "n3"):
        assert regions.supervisor.send_signal(node, signal.SIGSTOP)
    await eventually_async(lambda: regions.says("n1", "unknown"), READY_S, "no reachable node checks the west region")
    assert (await regions.run("quorate", "gate", "ha"))[0] == 3
    regions.supervisor.send_signal("n3", signal.SIGCONT)
    await eventually_async(lambda: regions.says("n1", "open"), READY_S, "two of three are enough")
    regions.supervisor.send_signal("n2", signal.SIGCONT)
