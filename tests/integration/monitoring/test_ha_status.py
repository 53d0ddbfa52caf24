"""Tests of the example with two cloudspaces: a real agent, two real clusters, and what the CLI reports about them."""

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

pytestmark = [pytest.mark.slow, pytest.mark.extended]
EXAMPLE = Path(__file__).parents[3] / "config/examples/cloudspaces/quorate.yaml"
LABEL = "cloud.google.com/gke-nodepool"
CLOUDSPACES = {
    "primary": {"cloudspace_name": "runners", "region": "us-central-dfw-1", "nodepool_name": "runners-nodepool"},
    "secondary": {"cloudspace_name": "runners-2", "region": "us-central-ord-1", "nodepool_name": "runners-2-nodepool"},
}


class Deployment:
    """The example's agent with two clusters of four nodes each."""

    def __init__(self, directory: Path, east: KubernetesServer, west: KubernetesServer) -> None:
        self.file = directory / "quorate.yaml"
        self.supervisor = Supervisor()
        self.west = west
        self.tree = yaml.safe_load(EXAMPLE.read_text())
        self.tree["state_dir"] = str(directory / "state")
        self.tree["coordination"]["local"]["path"] = str(directory / "coordination.sqlite")
        self.tree["nodes"]["ops1"]["api"] = f"127.0.0.1:{free_port()}"
        self.tree["gates"]["ha"]["hold"] = "100ms"
        for (name, check), cluster in zip(self.tree["checks"].items(), (east, west), strict=True):
            check |= {"kubeconfig": str(cluster.kubeconfig(f"{name}.kubeconfig", {"token": READER})), "every": "300ms"}
            for number in range(4):
                cluster.add_node(f"{name}-{number}", f"{name}-nodepool", label=LABEL)

    def write_config(self) -> None:
        self.file.write_text(yaml.safe_dump(self.tree, sort_keys=False))

    def start(self) -> None:
        self.write_config()
        command = [sys.executable, "-m", "agent", "agent", "--config", str(self.file), "--node", "ops1"]
        self.supervisor.start(Program("ops1", command, self.file.with_suffix(".log")))

    async def run_cli(self, *args: str) -> tuple[int | None, str]:
        """Run `quorate` with these arguments and return its exit code and output."""
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "agent", *args),
            env={**os.environ, "QUORATE_CONFIG": str(self.file), "QUORATE_NODE": "ops1"},
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await asyncio.wait_for(process.communicate(), 60)
        return process.returncode, output.decode()

    async def gate_exits_with(self, code: int) -> bool:
        return (await self.run_cli("gate", "ha"))[0] == code


@pytest.fixture
async def deployment(kubernetes: KubernetesServer, tmp_path: Path) -> AsyncIterator[Deployment]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with ExitStack() as stack:
        west = stack.enter_context(KubernetesServer(require_part("Kubernetes")))
        await asyncio.to_thread(west.start)
        started = Deployment(tmp_path, kubernetes, west)
        started.start()
        try:
            yield started
        finally:
            await started.supervisor.close()


async def test_example_reports_both_cloudspaces_and_opens_its_gate(deployment: Deployment) -> None:
    await eventually_async(lambda: deployment.gate_exits_with(0), 60, "the gate opens")
    code, output = await deployment.run_cli("ha-status")
    assert (code, json.loads(output)) == (0, {"enabled": True, **CLOUDSPACES, "gate_passed": True})
    assert "4 nodes ready" in (await deployment.run_cli("status"))[1]

    deployment.west.remove_node("runners-2-0")
    await eventually_async(lambda: deployment.gate_exits_with(1), 60, "a node pool below its min_nodes closes the gate")
    gate = json.loads((await deployment.run_cli("gate", "ha", "--output", "json"))[1])
    assert [need["name"] for need in gate["needs"] if need["blocks"]] == ["runners-2", "runners-2/runners-2-nodepool"]
    assert json.loads((await deployment.run_cli("ha-status"))[1])["gate_passed"] is False

    deployment.tree["ha"]["enabled"] = False
    deployment.write_config()
    assert deployment.supervisor.send_signal("ops1", signal.SIGHUP)
    await eventually_async(lambda: deployment.gate_exits_with(0), 60, "without HA it passes on the primary alone")
    assert json.loads((await deployment.run_cli("ha-status"))[1]) == {
        "enabled": False,
        "primary": CLOUDSPACES["primary"],
        "secondary": None,
        "gate_passed": True,
    }
