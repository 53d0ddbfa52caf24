"""Tests of `quorate drill` with real agents, real Postgres and default settings. The lab covers other engines and routing."""

import json
import signal
from pathlib import Path
from typing import Any

import pytest

from agent.demo.client import fetch_status
from agent.jobs.drills.guards import GuardOptions, evaluate, refusal
from tests.integration.failover.test_operator_commands import LEASE_OUTLASTING_RESTART, LONG_LEASE, quorate
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended


async def run_json(group: TestGroup, *args: str) -> tuple[int, Any]:
    try:
        code, output = await quorate(group, *args, "--output", "json")
    except TimeoutError:
        raise AssertionError(f"{(await quorate(group, 'job', 'list'))[1]}\n{group.logs()}") from None
    assert "{" in output, output
    return code, json.loads(output[output.index("{") :])


async def is_ready(group: TestGroup) -> bool:
    """Return whether every agent would allow a kill drill. All must agree, because the drill queries several agents."""
    for address in group.cluster.api.values():
        status = await fetch_status(address)
        if status is None or not status.groups or refusal(evaluate(status, status.groups[0], (), GuardOptions(is_kill=True))):
            return False
    return True


async def failovers(group: TestGroup) -> list[Any]:
    return [
        entry for entry in (await run_json(group, "history", "main"))[1]["history"]["main"] if entry["reason"] not in ("formed", "back")
    ]


async def test_kill_drill_measures_one_failover_and_appears_in_the_history(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=LONG_LEASE)) as group:
        await eventually_async(lambda: is_ready(group), WAIT_LIMIT_S)
        code, job = await run_json(group, "drill", "main", "kill", "--yes")
        results = job["results"]
        assert (code, job["outcome"]) == (0, "succeeded"), job
        assert (results["old_leader"], results["new_leader"]) == (group.leader, await group.wait_healthy())
        assert (results["lost"], results["rpo_s"], results["rto_objective_s"], results["rpo_objective_s"]) == (0, 0, 30, 0)
        assert results["rto_s"] > 0.02
        assert results["acknowledged"] > 0
        ((reason, sentence),) = [(entry["reason"], entry["sentence"]) for entry in await failovers(group)]
        assert (reason, sentence.split()[-3:]) == ("crashed", ["kill", "drill", job["identity"]])
        assert group.cluster.servers[results["new_leader"]].psql("SELECT count(*) FROM quorate_drill") == "0"
        assert group.sampler.overlap_s() <= 0


@pytest.mark.parametrize(("step", "victim"), [(2, "client"), (3, "leader"), (4, "client")])
async def test_the_service_is_killed_at_most_once_if_the_runner_of_a_step_dies(postgres_bin: Path, step: int, victim: str) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=LEASE_OUTLASTING_RESTART)) as group:
        await eventually_async(lambda: is_ready(group), WAIT_LIMIT_S)
        _, started = await run_json(group, "drill", "main", "kill", "--yes", "--detach")
        clients: list[str] = []

        async def has_reached_the_step() -> bool:
            status = await fetch_status(group.cluster.api[group.leader])
            jobs = () if status is None else status.jobs.open
            clients.extend(job.node for job in jobs if job.step_number == 2 and job.node)
            return bool(clients) and any(job.step_number >= step for job in jobs)

        await eventually_async(has_reached_the_step, WAIT_LIMIT_S)
        group.signal_agent(clients[0] if victim == "client" else group.leader, signal.SIGKILL)
        code, job = await run_json(group, "job", "show", started["identity"], "--follow")
        await group.wait_healthy()
        count = len(await failovers(group))
        assert (code, job["outcome"], count) in {(0, "succeeded", 1), (1, "refused", 0), (3, "undecided", 0), (3, "undecided", 1)}
        assert step != 4 or (job["outcome"], count) == ("undecided", 1)
        assert group.sampler.overlap_s() <= 0
