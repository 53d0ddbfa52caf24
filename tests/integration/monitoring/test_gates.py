"""Tests of gates as a CI job uses them: real agents, a real HTTP server, and the unmodified script from docs/gates.md."""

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

pytestmark = pytest.mark.extended

NODES = ("n1", "n2", "n3")
MANUAL = Path(__file__).parents[3] / "docs" / "gates.md"
READY_TIMEOUT_S = 60.0


@dataclass
class Regions:
    """Two regions whose HTTP status a test controls, three agents that check them, and a way to run commands."""

    directory: Path
    api: dict[str, str]
    supervisor: Supervisor
    status: dict[str, int] = field(default_factory=lambda: {"east": 200, "west": 503})

    async def respond(self, request: web.Request) -> web.Response:
        return web.Response(status=self.status[request.match_info["region"]])

    async def start(self, *args: str | Path, node: str = "n1") -> asyncio.subprocess.Process:
        """Start a program with `quorate` and a fake `terragrunt` on its PATH. The fake records that it was called."""
        return await asyncio.create_subprocess_exec(
            *args,
            env={
                "PATH": f"{self.directory}:{Path(sys.executable).parent}:{os.environ['PATH']}",
                "QUORATE_CONFIG": str(self.directory / "quorate.yaml"),
                "QUORATE_NODE": node,
            },
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )

    async def run(self, *args: str | Path, node: str = "n1") -> tuple[int | None, str]:
        """Run a program and return its exit code and output."""
        process = await self.start(*args, node=node)
        async with asyncio.timeout(READY_TIMEOUT_S):
            output, _ = await process.communicate()
        return process.returncode, output.decode()

    async def has_gate_state(self, node: str, state: str) -> bool:
        document = await client.fetch_status(self.api[node])
        return document is not None and [gate.state for gate in document.gates] == [state]

    @property
    def was_applied(self) -> bool:
        return (self.directory / "applied").exists()


@pytest.fixture
async def regions(program_dir: Path) -> AsyncIterator[Regions]:
    api = {node: f"127.0.0.1:{free_port()}" for node in NODES}
    deployment = Regions(program_dir, api, Supervisor())
    server = web.Application()
    server.router.add_get("/{region}", deployment.respond)
    runner = web.AppRunner(server, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    port = runner.addresses[0][1]
    tree = {
        "state_dir": str(program_dir / "state"),
        "coordination": {"local": {"path": str(program_dir / "coordination.sqlite")}},
        "nodes": {node: {"api": address} for node, address in api.items()},
        "defaults": {"every": "200ms", "rise": 1, "fall": 1},
        "checks": {
            "east": {"type": "http", "url": f"http://127.0.0.1:{port}/east"},
            "west": {"type": "http", "url": f"http://127.0.0.1:{port}/west", "on": ["n3"]},
        },
        "gates": {"ha": {"needs": ["east", "west"], "hold": "500ms"}},
    }
    (program_dir / "quorate.yaml").write_text(yaml.safe_dump(tree))
    terragrunt = program_dir / "terragrunt"
    terragrunt.write_text(f'#!/bin/sh\necho "$@" > {program_dir}/applied\n')
    terragrunt.chmod(0o755)
    for node in NODES:
        command = [sys.executable, "-m", "agent", "agent", "--config", str(program_dir / "quorate.yaml"), "--node", node]
        deployment.supervisor.start(Program(node, command, program_dir / f"{node}.log"))
    try:
        for node in NODES:
            await eventually_async(
                lambda node=node: deployment.has_gate_state(node, "closed"), READY_TIMEOUT_S, f"{node} finds the gate closed"
            )  # type: ignore[misc]
        yield deployment
    finally:
        await deployment.supervisor.close()
        await runner.cleanup()


async def test_documented_script_waits_until_both_regions_are_healthy(regions: Regions) -> None:
    (script,) = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    (regions.directory / "job.sh").write_text(script)
    job = await regions.start("/bin/sh", regions.directory / "job.sh")
    assert job.stderr is not None
    async with asyncio.timeout(READY_TIMEOUT_S):
        assert "closed" in (await job.stderr.readline()).decode()
        line = (await job.stderr.readline()).decode()
        assert "west" in line
        assert "n3 reports unhealthy" in line, "this node does not run the check itself"
    await holds_async(lambda: job.returncode is None and not regions.was_applied, 1.0, "the job waits")
    regions.status["west"] = 200
    async with asyncio.timeout(READY_TIMEOUT_S):
        output, _ = await job.communicate()
    assert (job.returncode, regions.was_applied) == (0, True)
    assert output.decode().startswith("gate ha has been open")


async def test_job_fails_if_the_gate_stays_closed_past_its_timeout(regions: Regions) -> None:
    (regions.directory / "job.sh").write_text("set -eu\nquorate gate ha --wait 1s\nterragrunt apply\n")
    assert (await regions.run("/bin/sh", regions.directory / "job.sh"))[0] == 1
    assert not regions.was_applied
    code, output = await regions.run("quorate", "gate", "ha", "--output", "json")
    gate = json.loads(output)
    assert (code, gate["state"], [need["name"] for need in gate["needs"] if need["blocks"]]) == (1, "closed", ["west"])
    file = regions.directory / "quorate.yaml"
    file.write_text(file.read_text().replace("    - west\n", ""))
    regions.supervisor.send_signal("n1", signal.SIGHUP)
    await eventually_async(lambda: regions.has_gate_state("n1", "open"), READY_TIMEOUT_S, "a reload applies the changed gate")


async def test_gate_is_unknown_when_too_few_agents_are_reachable(regions: Regions) -> None:
    regions.status["west"] = 200
    for node in NODES:
        await eventually_async(lambda node=node: regions.has_gate_state(node, "open"), READY_TIMEOUT_S, f"{node} finds the gate open")  # type: ignore[misc]
    for node in ("n2", "n3"):
        assert regions.supervisor.send_signal(node, signal.SIGSTOP)
    await eventually_async(lambda: regions.has_gate_state("n1", "unknown"), READY_TIMEOUT_S, "no reachable node checks the west region")
    assert (await regions.run("quorate", "gate", "ha"))[0] == 3
    regions.supervisor.send_signal("n3", signal.SIGCONT)
    await eventually_async(lambda: regions.has_gate_state("n1", "open"), READY_TIMEOUT_S, "two of three are enough")
    regions.supervisor.send_signal("n2", signal.SIGCONT)
