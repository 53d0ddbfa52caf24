"""Tests of the job runner in three real agents with real Consul, while agents are killed and frozen.

The job type is defined in agents/job_agent.py.
"""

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
from agent.toolkit.system.processes import stat_fields
from tests.lab.servers.consul.consul import ConsulCluster, ConsulServer, cluster_plans, free_loopback_addresses
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async, limit_s

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(400)]
NODES = ("a", "b", "c")


class Agents:
    """Three witnesses of two groups whose only member never starts."""

    def __init__(self, directory: Path, consul: ConsulServer, session: aiohttp.ClientSession, group: dict) -> None:
        self.directory = directory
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
        tree = {
            "coordination": {"consul": {"url": consul.plan.url}},
            "state_dir": str(directory / "state"),
            "nodes": nodes,
            "groups": groups,
        }
        (directory / "quorate.yaml").write_text(json.dumps(tree))
        (directory / "effects").touch()

    def start(self, node: str, **environment: str) -> None:
        command = [
            sys.executable,
            "-m",
            "tests.integration.agents.job_agent",
            "agent",
            "-c",
            str(self.directory / "quorate.yaml"),
            "--node",
            node,
        ]
        environment |= {"JOB_DIRECTORY": str(self.directory), "PYTHONPATH": str(Path(__file__).parents[3])}
        self.supervisor.start(Program(node, command, self.directory / f"{node}.log", environment))

    async def wait_until_ready(self) -> None:
        for api in self.api.values():
            await eventually_async(lambda api=api: client.fetch_status(api), WAIT_LIMIT_S, "the agent answers")

    async def request(self, node: str, path: str, body: dict | None = None) -> tuple[int, dict]:
        try:
            async with self.session.request(
                "GET" if body is None else "POST", f"http://{self.api[node]}/api/v1/{path}", json=body
            ) as response:
                return response.status, await response.json()
        except aiohttp.ClientError:
            return 0, {}

    async def start_job(self, *steps: str, subject: str = "g", **parameters: object) -> str:
        await self.wait_until_ready()
        for name in ("pids", "go"):
            (self.directory / name).unlink(missing_ok=True)
        (self.directory / "effects").write_text("")
        body = {"identity": os.urandom(4).hex(), "subject": subject, "kind": "trial", "parameters": {"steps": steps, **parameters}}

        async def is_started() -> bool:  # the agent may be killed before it has answered
            status, reply = await self.request("a", "jobs", body)
            assert status in (0, 202), reply
            return status == 202

        await eventually_async(is_started)
        return body["identity"]

    async def wait_for_field(self, identity: str, field: str, node: str = "c", within_s: float = WAIT_LIMIT_S) -> dict:
        async def job() -> dict | None:
            status = (await self.request(node, f"jobs/{identity}"))[1]
            return status if status.get(field) else None

        return await eventually_async(job, within_s, f"the job has a {field}")

    async def pids(self) -> list[int]:
        path = self.directory / "pids"
        return [int(pid) for pid in await eventually_async(lambda: path.exists() and path.read_text().split())]

    async def quorate(self, *args: str) -> tuple[int | None, str]:
        command = (sys.executable, "-m", "agent", *args, "-c", str(self.directory / "quorate.yaml"), "--node", "b")
        process = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    @property
    def effects(self) -> list[str]:
        return (self.directory / "effects").read_text().splitlines()

    @property
    def leftovers(self) -> list[Path]:
        return [*self.directory.glob("*/quorate-job-*"), *self.directory.glob("state/*/jobs/*")]


def are_gone(pids: list[int]) -> bool:
    def is_gone(pid: int) -> bool:
        try:
            return stat_fields(pid)[0] == b"Z"
        except OSError:
            return True

    return all(map(is_gone, pids))


@asynccontextmanager
async def running_agents(directory: Path, group: dict | None = None) -> AsyncIterator[Agents]:
    (plan,) = cluster_plans(("c1",), free_loopback_addresses(1), directory / "consul", require_part("Consul"), None)
    cluster = ConsulCluster([ConsulServer(plan)])
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(WAIT_LIMIT_S)) as session:
        agents = Agents(directory, cluster.servers[0], session, group or {})
        try:
            await asyncio.to_thread(cluster.start)
            await asyncio.to_thread(cluster.wait_leader)
            yield agents
        finally:
            (directory / "go").touch()
            await agents.supervisor.close()
            cluster.kill()


@pytest.fixture
async def agents(tmp_path: Path) -> AsyncIterator[Agents]:
    async with running_agents(tmp_path) as started:
        for node in NODES:
            started.start(node)
        yield started


async def test_job_aborted_through_another_node_leaves_no_processes_or_files(agents: Agents) -> None:
    identity = await agents.start_job("program", place="c", turn="one")
    pids = await agents.pids()
    await eventually_async(lambda: all(os.getpriority(os.PRIO_PROCESS, pid) >= 10 for pid in pids))
    await eventually_async(lambda: len(agents.leftovers) == 2)  # there is a third file while the list of processes is being replaced
    for subject in ("g", "h"):
        other = {"identity": "0" * 8, "subject": subject, "kind": "trial", "parameters": {"turn": "one"}}
        status, reply = await agents.request("b", "jobs", other)
        assert (status, identity in reply["error"]) == (409, True)
    status, again = await agents.request("b", "jobs", {"identity": identity, "subject": "g", "kind": "trial"})
    assert (status, again["identity"], again["node"]) == (202, identity, "c")
    assert identity in (await agents.quorate("status"))[1]

    code, output = await agents.quorate("job", "abort", identity, "--output", "json")
    assert (code, json.loads(output)["outcome"]) == (0, "aborted")
    await eventually_async(lambda: are_gone(pids) and not agents.leftovers, limit_s(5))
    assert [effect.split()[0] for effect in agents.effects] == ["undo"]

    identity = await agents.start_job("question", "repeatable", subject="h", turn="one")
    await agents.wait_for_field(identity, "question")
    assert ((await agents.quorate("job", "confirm", identity, "--yes"))[0], agents.effects) == (1, [])
    code, output = await agents.quorate("job", "confirm", identity, "--yes", "--accept-data-loss", "--output", "json")
    assert (code, json.loads(output)["results"]) == (0, {"done": ["repeatable"]})

    for steps, parameters in ((("failure",), {}), (("bug",), {}), (("program",), {"limit_s": 1})):
        job = await agents.wait_for_field(await agents.start_job(*steps, "repeatable", **parameters), "outcome")
        assert (job["outcome"], job["results"]) == ("failed", {"done": ["undo"]})
    assert (await agents.quorate("job", "show", job["identity"], "--follow"))[0] == 1

    identity = await agents.start_job("final")
    pids = await agents.pids()
    assert (await agents.request("a", f"jobs/{identity}/abort", {}))[0] == 409
    assert (await agents.request("a", f"jobs/{identity}/abort", {"force": True}))[0] == 200
    assert ((await agents.wait_for_field(identity, "outcome"))["outcome"], agents.effects) == ("aborted", [])
    await eventually_async(lambda: are_gone(pids) and not agents.leftovers)


async def test_restarted_runner_repeats_only_repeatable_steps(agents: Agents) -> None:
    expected = {
        "before-repeatable": ("succeeded", ["repeatable", "once"]),
        "after-repeatable": ("succeeded", ["repeatable", "repeatable", "once"]),
        "unrecorded-repeatable": ("succeeded", ["repeatable", "repeatable", "once"]),
        "before-once": ("undecided", ["repeatable", "undo"]),
        "after-once": ("undecided", ["repeatable", "once", "undo"]),
        "unrecorded-once": ("undecided", ["repeatable", "once", "undo"]),
    }
    for point, (outcome, effects) in expected.items():
        (agents.directory / f"die-{point}").touch()
        job = await agents.wait_for_field(await agents.start_job("repeatable", "once"), "outcome")
        assert (job["outcome"], [effect.split()[0] for effect in agents.effects]) == (outcome, effects), point
        assert not (agents.directory / f"die-{point}").exists()

    identity = await agents.start_job("program", place="b")
    orphans = await agents.pids()
    await eventually_async(lambda: str(orphans[0]) in (agents.directory / "state" / "b" / "jobs" / f"{identity}.json").read_text())
    agents.supervisor.send_signal("b", signal.SIGKILL)
    await eventually_async(lambda: are_gone(orphans), what="the restarted agent kills what its predecessor started")
    (agents.directory / "go").touch()
    assert ((await agents.wait_for_field(identity, "outcome"))["outcome"], agents.effects) == ("succeeded", ["program b"])
    await eventually_async(lambda: not agents.leftovers)


async def test_a_frozen_runner_is_replaced_and_does_nothing_when_it_wakes(agents: Agents) -> None:
    identity = await agents.start_job("program", "once")
    await agents.pids()
    frozen = (await agents.wait_for_field(identity, "node"))["node"]
    other = next(node for node in NODES if node != frozen)
    agents.supervisor.send_signal(frozen, signal.SIGSTOP)

    async def is_taken_over() -> bool:
        return (await agents.request(other, f"jobs/{identity}"))[1]["node"] not in (None, frozen)

    await eventually_async(is_taken_over, limit_s(15))
    (agents.directory / "go").touch()  # the frozen agent's program ends too, and its next action would be the effect
    assert (await agents.wait_for_field(identity, "outcome", other))["outcome"] == "succeeded"
    agents.supervisor.send_signal(frozen, signal.SIGCONT)
    await eventually_async(lambda: not agents.leftovers)
    assert [(effect.split()[0], effect.split()[1] == frozen) for effect in agents.effects] == [("program", False), ("once", False)]


async def test_a_program_continues_while_the_coordinator_is_down(agents: Agents) -> None:
    identity = await agents.start_job("program")
    pids = await agents.pids()
    runner = (await agents.wait_for_field(identity, "node"))["node"]
    agents.consul.freeze()
    await holds_async(lambda: not are_gone(pids[:1]), 60)
    agents.consul.thaw()
    await holds_async(lambda: not are_gone(pids[:1]), RUNNER_LOST_AFTER_S)
    (agents.directory / "go").touch()
    job = await agents.wait_for_field(identity, "outcome")
    assert (job["outcome"], [event["node"] for event in job["events"]], agents.effects) == ("succeeded", [runner], [f"program {runner}"])


async def test_a_step_for_a_node_that_is_down_fails(agents: Agents) -> None:
    job = await agents.wait_for_field(await agents.start_job("repeatable", place="m"), "outcome")
    assert (job["outcome"], agents.effects) == ("failed", [])


async def test_each_scheduled_job_is_reported_once_despite_clock_skew_between_nodes(tmp_path: Path) -> None:
    async with running_agents(tmp_path, {"drills": {"switchover": {"schedule": "* * * * *"}}}) as agents:
        origin_s = time.time()
        for node, offset_s in zip(NODES, (0, 90, -90), strict=True):
            agents.start(node, JOB_CLOCK=f"{origin_s} 12 {offset_s}")
        await agents.wait_until_ready()

        async def reports() -> list[dict] | None:
            job_reports = (await agents.request("a", "jobs?limit=100"))[1].get("reports", [])
            return job_reports if len(job_reports) >= 10 else None

        job_reports = await eventually_async(reports, 120)
        effects = agents.effects
        stored = json.loads(agents.consul.request("/v1/kv/quorate/_jobs/summaries/g/switchover-drill?raw"))
        (slots,) = stored["slots"].values()
        open_jobs = len(slots) - 1 - len(stored["reports"])  # the first time only marks the beginning of the schedule
        assert (len(set(slots)), open_jobs in (0, 1)) == (len(slots), True)
        latest = sorted(slots)[-6:]
        assert latest == list(range(latest[0], latest[-1] + 1, 60))
        assert {job["outcome"] for job in job_reports} <= {"succeeded", "skipped"}
        assert sum(job["outcome"] == "succeeded" for job in job_reports) <= len(effects) < len(slots)
