"""Tests of the example with two cloudspaces: a real agent, two real clusters, and what the CLI reports about them."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import yaml

from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually_async
from tests.servers.kubernetes import READER, KubernetesServer

pytestmark = pytest.mark.slow
EXAMPLE = Path(__file__).parents[2] / "config/examples/cloudspaces/quorate.yaml"
LABEL = "cloud.google.com/gke-nodepool"
PLACES = {
    "primary": {"cloudspace_name": "runners", "region": "us-central-dfw-1", "nodepool_name": "runners-nodepool"},
    "secondary": {"cloudspace_name": "runners-2", "region": "us-central-ord-1", "nodepool_name": "runners-2-nodepool"},
}


class Team:
    """The example's agent with two clusters of four nodes each."""

    def __init__(self, folder: Path, east: KubernetesServer, west: KubernetesServer) -> None:
        self.file = folder / "quorate.yaml"
        self.supervisor = Supervisor()
        self.west = west
        self.tree = yaml.safe_load(EXAMPLE.read_text(encoding="utf-8"))
        self.tree["state_dir"] = str(folder / "state")
        self.tree["coordination"]["local"]["path"] = str(folder / "coordination.sqlite")
        self.tree["nodes"]["ops1"]["api"] = f"127.0.0.1:{free_port()}"
        self.tree["gates"]["ha"]["hold"] = "100ms"
        for (name, check), cluster in zip(self.tree["checks"].items(), (east, west), strict=True):
            check |= {"kubeconfig": str(cluster.kubeconfig(f"{name}.kubeconfig", {"token": READER})), "every": "300ms"}
            for number in range(4):
                cluster.add_node(f"{name}-{number}", f"{name}-nodepool", label=LABEL)

    def write(self) -> None:
        self.file.write_text(yaml.safe_dump(self.tree, sort_keys=False), encoding="utf-8")

    def start(self) -> None:
        self.write()
        command = [sys.executable, "-m", "agent", "agent", "--config", str(self.file), "--node", "ops1"]
        self.supervisor.start(Program("ops1", command, self.file.with_suffix(".log")))

    async def ask(self, *words: str) -> tuple[int | None, str]:
        """Run `quorate` with these arguments and return its exit code and output."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "agent", *words),
            env={**os.environ, "QUORATE_CONFIG": str(self.file), "QUORATE_NODE": "ops1"},
            stdout=asyncio.subprocess.PIPE,
        )
        out, _ = await asyncio.wait_for(process.communicate(), 60)
        return process.returncode, out.decode()

    async def has_gate(self, code: int) -> bool:
        return (await self.ask("gate", "ha"))[0] == code


@pytest.fixture
async def team(kubernetes: KubernetesServer, tmp_path: Path) -> AsyncIterator[Team]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with ExitStack() as stack:
        west = stack.enter_context(KubernetesServer(require_part("Kubernetes")))
        await asyncio.to_thread(west.start)
        one = Team(tmp_path, kubernetes, west)
        one.start()
        try:
            yield one
        finally:
            await one.supervisor.close()


async def test_the_example_tells_of_both_cloudspaces_and_opens_its_gate(team: Team) -> None:
    await eventually_async(lambda: team.has_gate(0), 60, "the gate opens")
    code, out = await team.ask("ha-status")
    assert (code, json.loads(out)) == (0, {"enabled": True, **PLACES, "gate_passed": True})
    assert "4 nodes ready" in (await team.ask("status"))[1]

    team.west.remove_node("runners-2-0")
    await eventually_async(lambda: team.has_gate(1), 60, "a node pool below its min_nodes closes the gate")
    told = json.loads((await team.ask("gate", "ha", "--output", "json"))[1])
    assert [need["name"] for need in told["needs"] if need["blocks"]] == ["runners-2", "runners-2/runners-2-nodepool"]
    assert json.loads((await team.ask("ha-status"))[1])["gate_passed"] is False

    team.tree["ha"]["enabled"] = False
    team.write()
    assert team.supervisor.send_signal("ops1", signal.SIGHUP)
    await eventually_async(lambda: team.has_gate(0), 60, "without HA it passes on the primary alone")
    assert json.loads((await team.ask("ha-status"))[1]) == {
        "enabled": False,
        "primary": PLACES["primary"],
        "secondary": None,
        "gate_passed": True,
    }
