"""Tests of two agents that only run checks: each sees the other's checks, history survives a restart, and a lost node is noticed."""

import asyncio
import json
import sys
from pathlib import Path

import aiohttp
import pytest
import yaml

from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.toolkit.files import replace_file
from tests.polling import eventually_async
from tests.servers.webhook_receiver import receiving

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(180)]
TIMEOUT_S = 60.0
QUORATE = (sys.executable, "-m", "agent")


class Nodes:
    """The agents n1 and n2, and an exec check on n2 whose exit code can be set."""

    def __init__(self, directory: Path, webhook: str) -> None:
        self._directory = directory
        self._config = directory / "quorate.yaml"
        self._api = {node: f"127.0.0.1:{free_port()}" for node in ("n1", "n2")}
        self.supervisor = Supervisor()
        tree = {
            "state_dir": str(directory / "state"),
            "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
            "nodes": {node: {"api": address} for node, address in self._api.items()},
            "defaults": {"every": "200ms", "timeout": "10s", "rise": 1, "fall": 1},
            "checks": {
                "job": {"type": "exec", "command": ["sh", "-c", f"exit $(cat {directory}/code)"], "on": ["n2"], "objective": "100%"}
            },
            "notifications": {"ops": {"webhook": {"url": webhook}, "after": "300ms"}},
        }
        self._config.write_text(yaml.safe_dump(tree))

    def start(self, node: str) -> None:
        self.supervisor.start(Program(node, [*QUORATE, "agent", "-c", str(self._config), "--node", node], self._directory / f"{node}.log"))

    def exit_with(self, code: int) -> None:
        replace_file(self._directory / "code", str(code).encode(), durable=False)

    async def overview(self, via_node: str) -> dict:
        """Return the overview of n2's checks from the agent `via_node`, or {} if that agent is not listening."""
        try:
            async with aiohttp.ClientSession() as session, session.get(f"http://{self._api[via_node]}/api/v1/overview") as response:
                return next(node for node in (await response.json())["nodes"] if node["node"] == "n2")
        except aiohttp.ClientError:
            return {}

    async def has_status(self, via_node: str, status: str) -> bool:
        node = await self.overview(via_node)
        return node.get("is_current", False) and node["checks"][0]["check"]["status"] == status

    async def status_check(self) -> tuple[int | None, list[str]]:
        command = (*QUORATE, "status", "--check", "--output", "json", "--config", str(self._config), "--node", "n1")
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, [verdict["step"]["command"] for verdict in json.loads(output)]

    async def uptime(self) -> tuple[int | None, dict]:
        command = (*QUORATE, "uptime", "--check", "--output", "json", "--config", str(self._config), "--node", "n1")
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, json.loads(output)


async def test_one_node_reports_the_checks_of_another(tmp_path: Path) -> None:
    async with receiving() as receiver:
        nodes = Nodes(tmp_path, receiver.url)
        nodes.exit_with(0)
        try:
            for node in ("n1", "n2"):
                nodes.start(node)
            await eventually_async(lambda: nodes.has_status("n1", "healthy"), TIMEOUT_S, "n1 lists the check of n2")
            assert await nodes.status_check() == (0, [""])
            for code, status in ((1, "degraded"), (2, "unhealthy")):
                nodes.exit_with(code)
                await eventually_async(lambda status=status: nodes.has_status("n1", status), TIMEOUT_S, f"the check is {status}")
                await eventually_async(lambda code=code: len(receiver.notices()) >= code, TIMEOUT_S, "a notification is sent")
                assert await nodes.status_check() == (code, ["quorate check job"])
            code, report = await nodes.uptime()
            assert (code, [(outage["node"], outage["is_ongoing"]) for outage in report["outages"]]) == (1, [("n2", True)])
            await nodes.supervisor.stop("n2")
            await eventually_async(lambda: len(receiver.notices()) > 2, TIMEOUT_S, "the silence of n2 is notified")
            assert [(notice["subject"], notice["stage"], notice["level"]) for notice in receiver.notices()] == [
                ("job", "began", "fair"),
                ("job", "began", "bad"),
                ("checks on n2", "began", "fair"),
            ]
            assert await nodes.status_check() == (1, ["systemctl start quorate-agent"])
            assert not (await nodes.overview("n1"))["is_current"]
            code, report = await nodes.uptime()
            assert (code, report["subjects"], len(report["problems"])) == (3, [], 1)

            nodes.exit_with(0)
            nodes.start("n2")
            await eventually_async(lambda: nodes.has_status("n2", "healthy"), TIMEOUT_S, "n2 is back")
            (check,) = (await nodes.overview("n2"))["checks"]
            assert 0 < check["availability_ratio"] < 1
            assert "u" in check["states"]
        finally:
            await nodes.supervisor.close()
