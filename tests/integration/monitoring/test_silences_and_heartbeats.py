"""Two real agents with a heartbeat check, which an operator silences through the node that does not run it."""

import asyncio
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually_async
from tests.servers.webhook_receiver import Receiver, receiving

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(240)]
TIMEOUT_S = 60.0
QUORATE = (sys.executable, "-m", "agent")
TOKENS = {"export": "a" * 16, "import": "b" * 16}


class Agents:
    """The agents n1 and n2. n2 runs the heartbeat checks `export` and `import`."""

    def __init__(self, directory: Path, receiver: Receiver) -> None:
        self._directory = directory
        self._config = directory / "quorate.yaml"
        self._api = {node: f"127.0.0.1:{free_port()}" for node in ("n1", "n2")}
        self.receiver = receiver
        self.supervisor = Supervisor()
        check = {"type": "heartbeat", "period": "1h", "on": ["n2"], "labels": {"team": 'a "b"'}}
        tree = {
            "state_dir": str(directory / "state"),
            "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
            "nodes": {node: {"api": address} for node, address in self._api.items()},
            "defaults": {"every": "200ms", "timeout": "10s", "rise": 1, "fall": 1},
            "checks": {name: check | {"token": token} for name, token in TOKENS.items()},
            "notifications": {"ops": {"webhook": {"url": receiver.url}, "after": "300ms"}},
        }
        self._config.write_text(yaml.safe_dump(tree))

    async def start(self) -> None:
        for node in self._api:
            command = [*QUORATE, "agent", "-c", str(self._config), "--node", node]
            self.supervisor.start(Program(node, command, self._directory / f"{node}.log"))
        for node in self._api:
            await eventually_async(lambda node=node: self.samples("quorate_build_info", node), TIMEOUT_S, f"{node} listens")

    async def call(self, check: str, query: str, token: str = "") -> int:
        url = f"http://{self._api['n2']}/heartbeats/{check}?{query}"
        async with aiohttp.request("POST", url, headers={"Authorization": f"Bearer {token}"} if token else {}) as response:
            return response.status

    async def samples(self, metric: str, node: str = "n2") -> list[dict[str, str]]:
        """Return the labels of the metric's series that are not zero."""
        try:
            async with aiohttp.request("GET", f"http://{self._api[node]}/metrics") as response:
                families = text_string_to_metric_families(await response.text())
        except aiohttp.ClientError:
            return []
        return [sample.labels for family in families for sample in family.samples if sample.name == metric and sample.value]

    async def available_s(self) -> dict[str, float]:
        async with aiohttp.request("GET", f"http://{self._api['n2']}/api/v1/uptime") as response:
            return {subject["name"]: subject["available_s"] for subject in (await response.json())["subjects"]}

    async def run(self, *args: str) -> int:
        process = await asyncio.create_subprocess_exec(*QUORATE, *args, "-c", str(self._config), "--node", "n1")
        return await process.wait()

    def notified(self) -> list[tuple[str, str]]:
        return [(notice["subject"], notice["stage"]) for notice in self.receiver.notices()]


@pytest.fixture
async def agents(tmp_path: Path) -> AsyncIterator[Agents]:
    async with receiving() as receiver:
        agents = Agents(tmp_path, receiver)
        try:
            await agents.start()
            yield agents
        finally:
            await agents.supervisor.close()


async def test_failed_job_is_notified_only_after_its_silence_has_ended(agents: Agents) -> None:
    assert await agents.call("export", "exit_code=1", TOKENS["import"]) == 401
    assert await agents.call("export", "exitcode=1", TOKENS["export"]) == 400
    assert await agents.run("silence", "--label", "team=other", "--for", "1h") == 64
    assert await agents.run("silence", "exp*", "--label", 'team=a "b"', "--for", "1h") == 0
    (labels,) = await eventually_async(lambda: agents.samples("quorate_check_silenced"), TIMEOUT_S, "n2 knows the silence")
    assert labels == {"check": "export", "kind": "heartbeat", "level": "liveness", "team": 'a "b"'}
    assert await agents.call("export", "exit_code=1", TOKENS["export"]) == 200

    await agents.supervisor.close()
    agents.supervisor = Supervisor()
    await agents.start()
    await eventually_async(lambda: agents.samples("quorate_check_cause"), TIMEOUT_S, "the failure has survived the restart")
    assert await agents.call("import", f"exit_code=2&token={TOKENS['import']}") == 200
    await eventually_async(agents.notified, TIMEOUT_S, "the other check is notified")
    assert await agents.call("import", "", TOKENS["import"]) == 200
    await eventually_async(lambda: len(agents.notified()) > 1, TIMEOUT_S, "the other check has recovered")
    assert await agents.run("status", "--check") == 0
    assert agents.notified() == [("import", "began"), ("import", "over")]
    assert [notice["labels"] for notice in agents.receiver.notices()] == [{"team": 'a "b"'}] * 2

    assert await agents.run("silence", "export", "--end") == 0
    await eventually_async(lambda: ("export", "began") in agents.notified(), TIMEOUT_S, "the silenced check is notified")
    assert await agents.run("status", "--check") != 0


async def test_job_is_not_available_before_its_first_call(agents: Agents) -> None:
    assert await agents.call("export", "", TOKENS["export"]) == 200

    async def has_run_for_a_second() -> bool:
        return (await agents.available_s())["export"] > 1

    await eventually_async(has_run_for_a_second, TIMEOUT_S, "the job that has called is available")
    assert (await agents.available_s())["import"] == 0
