"""Tests of the job runner in three real agents with real Consul, while agents are killed and frozen.

The job type is defined in agents/job_agent.py.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import pytest

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.jobs.rules import RUNNER_LOST_AFTER_S
from agent.toolkit.processes import stat_fields
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, free_loopback_addresses, plans_of
from tests.plugins.left_out import require_part
from tests.polling import PATIENCE_S, eventually_async, holds_async, limit_s

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
NODES = ("a", "b", "c")


class Agents:
    """Three witnesses of two groups whose only member never starts."""

    def __init__(self, folder: Path, consul: ConsulServer, session: aiohttp.ClientSession, group: dict) -> None:
        self.folder = folder
        self.consul = consul
        self.session = session
        self.supervisor = Supervisor()
        self.api = {}
        for node, address in zip(NODES, free_loopback_addresses(3), strict=True):
            with socket.create_server((address, 0)) as unused:
                self.api[node] = f"{address}:{unused.getsockname()[1]}"
        common = {"engine": "postgres", "witnesses": NODES, "lease": {"failsafe": False}, "postgres": {"socket_dir": "/nowhere"}}
        groups = {name: common | {"members": {"m": {"data_dir": f"/nowhere/{name}", "port": port}}} for name, port in (("g", 1), ("h", 2))}
        groups["g"] |= group
        nodes = {"m": {"api": "127.0.0.1:1"}, **{node: {"api": api} for node, api in self.api.items()}}
        tree = {"coordination": {"consul": {"url": consul.plan.url}}, "state_dir": str(folder / "state"), "nodes": nodes, "groups": groups}
        (folder / "quorate.yaml").write_text(json.dumps(tree))
        (folder / "effects").touch()

    def start(self, node: str, **environment: str) -> None:
        command = [
            sys.executable,
            "-m",
            "tests.integration.agents.job_agent",
            "agent",
            "-c",
            str(self.folder / "quorate.yaml"),
            "--node",
            node,
        ]
        environment |= {"JOB_DIRECTORY": str(self.folder), "PYTHONPATH": str(Path(__file__).parents[2])}
        self.supervisor.start(Program(node, command, self.folder / f"{node}.log", environment))

    async def ready(self) -> None:
        for api in self.api.values():
            await eventually_async(lambda api=api: client.fetch_status(api), PATIENCE_S, "the agent answers")

    async def ask(self, node: str, path: str, body: dict | None = None) -> tuple[int, dict]:
        try:
            async with self.session.request(
                "GET" if body is None else "POST", f"http://{self.api[node]}/api/v1/{path}", json=body
            ) as answer:
                return answer.status, await answer.json()
        except aiohttp.ClientError:
            return 0, {}

    async def begin(self, *steps: str, subject: str = "g", **parameters: object) -> str:
        await self.ready()
        for name in ("pids", "go"):
            (self.folder / name).unlink(missing_ok=True)
        (self.folder / "effects").write_text("")
        body = {"identity": os.urandom(4).hex(), "subject": subject, "kind": "trial", "parameters": {"steps": steps, **parameters}}

        async def is_started() -> bool:  # the agent may be killed before it has answered
            status, answer = await self.ask("a", "jobs", body)
            assert status in (0, 202), answer
            return status == 202

        await eventually_async(is_started)
        return body["identity"]

    async def until(self, identity: str, field: str, node: str = "c", within_s: float = PATIENCE_S) -> dict:
        async def job() -> dict | None:
            found = (await self.ask(node, f"jobs/{identity}"))[1]
            return found if found.get(field) else None

        return await eventually_async(job, within_s, f"the job has a {field}")

    async def pids(self) -> list[int]:
        path = self.folder / "pids"
        return [int(pid) for pid in await eventually_async(lambda: path.exists() and path.read_text().split())]

    async def quorate(self, *words: str) -> tuple[int | None, str]:
        command = (sys.executable, "-m", "agent", *words, "-c", str(self.folder / "quorate.yaml"), "--node", "b")
        process = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    @property
    def effects(self) -> list[str]:
        return (self.folder / "effects").read_text().splitlines()

    @property
    def leftovers(self) -> list[Path]:
        return [*self.folder.glob("*/quorate-job-*"), *self.folder.glob("state/*/jobs/*")]


def are_gone(pids: list[int]) -> bool:
    def is_gone(pid: int) -> bool:
        try:
            return stat_fields(pid)[0] == b"Z"
        except OSError:
            return True

    return all(map(is_gone, pids))


@asynccontextmanager
async def running(folder: Path, group: dict | None = None) -> AsyncIterator[Agents]:
    (plan,) = plans_of(("c1",), free_loopback_addresses(1), folder / "consul", require_part("Consul"), None)
    cluster = ConsulCluster([ConsulServer(plan)])
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(PATIENCE_S)) as session:
        agents = Agents(folder, cluster.servers[0], session, group or {})
        try:
            await asyncio.to_thread(cluster.start)
            await asyncio.to_thread(cluster.wait_leader)
            yield agents
        finally:
            (folder / "go").touch()
            await agents.supervisor.close()
            cluster.kill()


@pytest.fixture
async def agents(tmp_path: Path) -> AsyncIterator[Agents]:
    async with running(tmp_path) as started:
        for node in NODES:
            started.start(node)
        yield started


async def test_an_abort_through_another_node_leaves_nothing_behind(agents: Agents) -> None:
    identity = await agents.begin("program", place="c", turn="one")
    pids = await agents.pids()
    await eventually_async(lambda: all(os.getpriority(os.PRIO_PROCESS, pid) >= 10 for pid in pids))
    await eventually_async(lambda: len(agents.leftovers) == 2)  # there is a third file while the list of processes is being replaced
    for subject in ("g", "h"):
        other = {"identity": "0" * 8, "subject": subject, "kind": "trial", "parameters": {"turn": "one"}}
        status, answer = await agents.ask("b", "jobs", other)
        assert (status, identity in answer["error"]) == (409, True)
    status, again = await agents.ask("b", "jobs", {"identity": identity, "subject": "g", "kind": "trial"})
    assert (status, again["identity"], again["node"]) == (202, identity, "c")
    assert identity in (await agents.quorate("status"))[1]

    code, said = await agents.quorate("job", "abort", identity, "--output", "json")
    assert (code, json.loads(said)["outcome"]) == (0, "aborted")
    await eventually_async(lambda: are_gone(pids) and not agents.leftovers, limit_s(5))
    assert [effect.split()[0] for effect in agents.effects] == ["undo"]

    identity = await agents.begin("question", "repeatable", subject="h", turn="one")
    await agents.until(identity, "question")
    assert ((await agents.quorate("job", "confirm", identity, "--yes"))[0], agents.effects) == (1, [])
    code, said = await agents.quorate("job", "confirm", identity, "--yes", "--accept-data-loss", "--output", "json")
    assert (code, json.loads(said)["results"]) == (0, {"done": ["repeatable"]})

    for steps, parameters in ((("failure",), {}), (("bug",), {}), (("program",), {"limit_s": 1})):
        job = await agents.until(await agents.begin(*steps, "repeatable", **parameters), "outcome")
        assert (job["outcome"], job["results"]) == ("failed", {"done": ["undo"]})
    assert (await agents.quorate("job", "show", job["identity"], "--follow"))[0] == 1

    identity = await agents.begin("final")
    pids = await agents.pids()
    assert (await agents.ask("a", f"jobs/{identity}/abort", {}))[0] == 409
    assert (await agents.ask("a", f"jobs/{identity}/abort", {"force": True}))[0] == 200
    assert ((await agents.until(identity, "outcome"))["outcome"], agents.effects) == ("aborted", [])
    await eventually_async(lambda: are_gone(pids) and not agents.leftovers)


async def test_a_killed_runner_repeats_only_what_may_be_repeated(agents: Agents) -> None:
    expected = {
        "before-repeatable": ("succeeded", ["repeatable", "once"]),
        "after-repeatable": ("succeeded", ["repeatable", "repeatable", "once"]),
        "unrecorded-repeatable": ("succeeded", ["repeatable", "repeatable", "once"]),
        "before-once": ("undecided", ["repeatable", "undo"]),
        "after-once": ("undecided", ["repeatable", "once", "undo"]),
        "unrecorded-once": ("undecided", ["repeatable", "once", "undo"]),
    }
    for point, (outcome, effects) in expected.items():
        (agents.folder / f"die-{point}").touch()
        job = await agents.until(await agents.begin("repeatable", "once"), "outcome")
        assert (job["outcome"], [effect.split()[0] for effect in agents.effects]) == (outcome, effects), point
        assert not (agents.folder / f"die-{point}").exists()

    identity = await agents.begin("program", place="b")
    orphans = await agents.pids()
    await eventually_async(lambda: str(orphans[0]) in (agents.folder / "state" / "b" / "jobs" / f"{identity}.json").read_text())
    agents.supervisor.send_signal("b", signal.SIGKILL)
    await eventually_async(lambda: are_gone(orphans), what="the restarted agent kills what its predecessor started")
    (agents.folder / "go").touch()
    assert ((await agents.until(identity, "outcome"))["outcome"], agents.effects) == ("succeeded", ["program b"])
    await eventually_async(lambda: not agents.leftovers)


async def test_a_frozen_runner_is_replaced_and_does_nothing_when_it_wakes(agents: Agents) -> None:
    identity = await agents.begin("program", "once")
    await agents.pids()
    frozen = (await agents.until(identity, "node"))["node"]
    other = next(node for node in NODES if node != frozen)
    agents.supervisor.send_signal(frozen, signal.SIGSTOP)

    async def is_taken_over() -> bool:
        return (await agents.ask(other, f"jobs/{identity}"))[1]["node"] not in (None, frozen)

    await eventually_async(is_taken_over, limit_s(15))
    (agents.folder / "go").touch()  # the frozen agent's program ends too, and its next action would be the effect
    assert (await agents.until(identity, "outcome", other))["outcome"] == "succeeded"
    agents.supervisor.send_signal(frozen, signal.SIGCONT)
    await eventually_async(lambda: not agents.leftovers)
    assert [(effect.split()[0], effect.split()[1] == frozen) for effect in agents.effects] == [("program", False), ("once", False)]


async def test_a_program_continues_while_the_coordinator_is_down(agents: Agents) -> None:
    identity = await agents.begin("program")
    pids = await agents.pids()
    runner = (await agents.until(identity, "node"))["node"]
    agents.consul.freeze()
    await holds_async(lambda: not are_gone(pids[:1]), 60)
    agents.consul.thaw()
    await holds_async(lambda: not are_gone(pids[:1]), RUNNER_LOST_AFTER_S)
    (agents.folder / "go").touch()
    job = await agents.until(identity, "outcome")
    assert (job["outcome"], [event["node"] for event in job["events"]], agents.effects) == ("succeeded", [runner], [f"program {runner}"])


async def test_a_step_for_a_node_that_is_down_fails(agents: Agents) -> None:
    job = await agents.until(await agents.begin("repeatable", place="m"), "outcome")
    assert (job["outcome"], agents.effects) == ("failed", [])


async def test_each_scheduled_time_has_one_report_although_the_clocks_differ(tmp_path: Path) -> None:
    async with running(tmp_path, {"drills": {"switchover": {"schedule": "* * * * *"}}}) as agents:
        origin_s = time.time()
        for node, offset_s in zip(NODES, (0, 90, -90), strict=True):
            agents.start(node, JOB_CLOCK=f"{origin_s} 12 {offset_s}")
        await agents.ready()

        async def reports() -> list[dict] | None:
            found = (await agents.ask("a", "jobs?limit=100"))[1].get("reports", [])
            return found if len(found) >= 10 else None

        found = await eventually_async(reports, 120)
        effects = agents.effects
        stored = json.loads(agents.consul.ask("/v1/kv/quorate/_jobs/summaries/g/switchover-drill?raw"))
        (slots,) = stored["slots"].values()
        open_jobs = len(slots) - 1 - len(stored["reports"])  # the first time only marks the beginning of the schedule
        assert (len(set(slots)), open_jobs in (0, 1)) == (len(slots), True)
        latest = sorted(slots)[-6:]
        assert latest == list(range(latest[0], latest[-1] + 1, 60))
        assert {job["outcome"] for job in found} <= {"succeeded", "skipped"}
        assert sum(job["outcome"] == "succeeded" for job in found) <= len(effects) < len(slots)
