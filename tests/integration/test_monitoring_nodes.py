"""Tests of two agents that only run checks: each sees the other's checks, history survives a restart, and a lost node is noticed."""

from __future__ import annotations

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
from tests.servers.notice_receiver import receiving

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]
WAIT_S = 60.0
QUORATE = (sys.executable, "-m", "agent")


class Nodes:
    """The agents n1 and n2, and an exec check on n2 whose exit code can be set."""

    def __init__(self, folder: Path, webhook: str) -> None:
        self._folder = folder
        self._config = folder / "quorate.yaml"
        self._api = {node: f"127.0.0.1:{free_port()}" for node in ("n1", "n2")}
        self.supervisor = Supervisor()
        tree = {
            "state_dir": str(folder / "state"),
            "coordination": {"local": {"path": str(folder / "coordination.sqlite")}},
            "nodes": {node: {"api": address} for node, address in self._api.items()},
            "defaults": {"every": "200ms", "timeout": "10s", "rise": 1, "fall": 1},
            "checks": {"job": {"type": "exec", "command": ["sh", "-c", f"exit $(cat {folder}/code)"], "on": ["n2"]}},
            "notifications": {"ops": {"webhook": {"url": webhook}, "after": "300ms"}},
        }
        self._config.write_text(yaml.safe_dump(tree), encoding="utf-8")

    def start(self, node: str) -> None:
        self.supervisor.start(Program(node, [*QUORATE, "agent", "-c", str(self._config), "--node", node], self._folder / f"{node}.log"))

    def exit_with(self, code: int) -> None:
        replace_file(self._folder / "code", str(code).encode(), durable=False)

    async def overview(self, asked: str) -> dict:
        """Return the overview of n2's checks from the agent `via_node`, or {} if that agent is not listening."""
        try:
            async with aiohttp.ClientSession() as session, session.get(f"http://{self._api[asked]}/api/v1/overview") as response:
                return next(node for node in (await response.json())["nodes"] if node["node"] == "n2")
        except aiohttp.ClientError:
            return {}

    async def lists(self, asked: str, status: str) -> bool:
        node = await self.overview(asked)
        return node.get("is_current", False) and node["checks"][0]["check"]["status"] == status

    async def status_check(self) -> tuple[int | None, list[str]]:
        command = (*QUORATE, "status", "--check", "--output", "json", "--config", str(self._config), "--node", "n1")
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, [verdict["step"]["command"] for verdict in json.loads(output)]


async def test_one_node_reports_the_checks_of_another(tmp_path: Path) -> None:
    async with receiving() as people:
        nodes = Nodes(tmp_path, people.url)
        nodes.exit_with(0)
        try:
            for node in ("n1", "n2"):
                nodes.start(node)
            await eventually_async(lambda: nodes.lists("n1", "healthy"), WAIT_S, "n1 lists the check of n2")
            assert await nodes.status_check() == (0, [""])
            for code, status in ((1, "degraded"), (2, "unhealthy")):
                nodes.exit_with(code)
                await eventually_async(lambda status=status: nodes.lists("n1", status), WAIT_S, f"the check is {status}")
                await eventually_async(lambda code=code: len(people.told()) >= code, WAIT_S, "a notification is sent")
                assert await nodes.status_check() == (code, ["quorate check job"])
            await nodes.supervisor.stop("n2")
            await eventually_async(lambda: len(people.told()) > 2, WAIT_S, "the silence of n2 is notified")
            assert [(notice["subject"], notice["stage"], notice["level"]) for notice in people.told()] == [
                ("job", "began", "fair"),
                ("job", "began", "bad"),
                ("checks on n2", "began", "fair"),
            ]
            assert await nodes.status_check() == (1, ["systemctl start quorate-agent"])
            assert not (await nodes.overview("n1"))["is_current"]

            nodes.exit_with(0)
            nodes.start("n2")
            await eventually_async(lambda: nodes.lists("n2", "healthy"), WAIT_S, "n2 is back")
            (check,) = (await nodes.overview("n2"))["checks"]
            assert 0 < check["availability_ratio"] < 1
            assert "u" in check["states"]
        finally:
            await nodes.supervisor.close()
