"""Tests of `quorate drill` with real agents, real Postgres and default settings. The lab covers other engines and routing."""

from __future__ import annotations

import json
import signal
from pathlib import Path
from typing import Any

import pytest

from agent.demo.client import fetch_status
from agent.jobs.drills.guards import GuardOptions, evaluate, refusal
from tests.integration.test_operators import OUTLASTS_A_START, PATIENT, quorate
from tests.polling import PATIENCE_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group


async def answer(group: TestGroup, *words: str) -> tuple[int, Any]:
    try:
        code, said = await quorate(group, *words, "--output", "json")
    except TimeoutError:
        raise AssertionError(f"{(await quorate(group, 'job', 'list'))[1]}\n{group.logs()}") from None
    assert "{" in said, said
    return code, json.loads(said[said.index("{") :])


async def is_ready(group: TestGroup) -> bool:
    """Return whether every agent would allow a kill drill. Each has its own view, and the drill queries several."""
    for address in group.cluster.api.values():
        status = await fetch_status(address)
        if status is None or not status.groups or refusal(evaluate(status, status.groups[0], (), GuardOptions(is_kill=True))):
            return False
    return True


async def failovers(group: TestGroup) -> list[Any]:
    return [entry for entry in (await answer(group, "history", "main"))[1]["history"]["main"] if entry["reason"] not in ("formed", "back")]


async def test_a_kill_drill_measures_one_failover_and_the_history_names_it(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=PATIENT)) as group:
        await eventually_async(lambda: is_ready(group), PATIENCE_S)
        code, job = await answer(group, "drill", "main", "kill", "--yes")
        results = job["results"]
        assert (code, job["outcome"]) == (0, "succeeded"), job
        assert (results["old_leader"], results["new_leader"]) == (group.leader, await group.whole())
        assert (results["lost"], results["rpo_s"], results["rto_objective_s"], results["rpo_objective_s"]) == (0, 0, 30, 0)
        assert results["rto_s"] > 0.02
        assert results["acknowledged"] > 0
        ((reason, sentence),) = [(entry["reason"], entry["sentence"]) for entry in await failovers(group)]
        assert (reason, sentence.split()[-3:]) == ("crashed", ["kill", "drill", job["identity"]])
        assert group.cluster.servers[results["new_leader"]].psql("SELECT count(*) FROM quorate_drill") == "0"
        assert group.sampler.overlap_s() <= 0


@pytest.mark.parametrize(("step", "victim"), [(2, "client"), (3, "leader"), (4, "client")])
async def test_the_service_is_killed_at_most_once_if_the_runner_of_a_step_dies(postgres_bin: Path, step: int, victim: str) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=OUTLASTS_A_START)) as group:
        await eventually_async(lambda: is_ready(group), PATIENCE_S)
        _, started = await answer(group, "drill", "main", "kill", "--yes", "--detach")
        clients: list[str] = []

        async def has_reached_the_step() -> bool:
            status = await fetch_status(group.cluster.api[group.leader])
            jobs = () if status is None else status.jobs.open
            clients.extend(job.node for job in jobs if job.step_number == 2 and job.node)
            return bool(clients) and any(job.step_number >= step for job in jobs)

        await eventually_async(has_reached_the_step, PATIENCE_S)
        group.signal_agent(clients[0] if victim == "client" else group.leader, signal.SIGKILL)
        code, job = await answer(group, "job", "show", started["identity"], "--follow")
        await group.whole()
        count = len(await failovers(group))
        assert (code, job["outcome"], count) in {(0, "succeeded", 1), (1, "refused", 0), (3, "undecided", 0), (3, "undecided", 1)}
        assert step != 4 or (job["outcome"], count) == ("undecided", 1)
        assert group.sampler.overlap_s() <= 0
