"""Tests of operator commands on a running group with the real CLI: switchover, pause, resume, and signals to the daemons."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.polling import PATIENCE_S, eventually_async, holds_async
from tests.servers.group import ClusterOptions, TestGroup, running_group

PATIENT = {"ttl": "8s", "renew": "1s", "fence_budget": "500ms"}
OUTLASTS_A_START = PATIENT | {"ttl": "20s"}
"""Starting an agent takes seconds of CPU time, which can take much longer on a busy machine."""


@pytest.fixture
async def group(postgres_bin: Path, request: pytest.FixtureRequest) -> AsyncIterator[TestGroup]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=getattr(request, "param", PATIENT))) as started:
        yield started
        assert started.sampler.overlap_s() <= 0, f"two primaries for {started.sampler.overlap_s()} s\n{started.logs()}"


async def quorate(group: TestGroup, *words: str) -> tuple[int, str]:
    """Run a `quorate` command and return its exit code and combined output."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *words, "--config", str(group.cluster.config_file),
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    async with asyncio.timeout(PATIENCE_S):
        output, _ = await process.communicate()
    assert process.returncode is not None
    return process.returncode, output.decode()


async def sync_set(group: TestGroup) -> tuple[str, ...]:
    code, said = await quorate(group, "status", "main", "--output", "json")
    assert code == 0, said
    names = json.loads(said)["sync_set"]
    assert len(names) == 1
    return tuple(names)


async def test_a_switchover_goes_to_whoever_is_named_but_not_to_who_cannot_lead(group: TestGroup) -> None:
    gone = group.others[0]
    await group.cluster.supervisor.stop(f"agent {gone}", signal.SIGTERM)
    code, said = await quorate(group, "switchover", "main", "--to", gone, "--reason", "a test", "--yes")
    assert code == 1, said
    assert gone in said
    assert group.sampler.wrote() == (group.leader,)
    group.cluster.start_agent(gone)
    await group.whole()
    leader = group.leader
    sync = await sync_set(group)
    outside = next(name for name in group.others if name not in sync)  # for this target the sync set must change first
    for heir in (*sync, outside, leader):
        code, said = await quorate(group, "switchover", "main", "--to", heir, "--reason", "a test", "--yes")
        assert code == 0, f"{said}\n{group.logs()}"
        assert await group.whole() == heir
    code, said = await quorate(group, "history", "main", "--output", "json")
    assert code == 0, said
    assert said.count('"switchover"') >= 3


async def test_pause_keeps_everything_as_it_is_and_resume_ends_it(group: TestGroup) -> None:
    code, said = await quorate(group, "pause", "main", "--reason", "longer work", "--yes")
    assert code == 0, said
    await group.freeze_agent(group.leader)
    await holds_async(
        lambda: group.sampler.wrote() == (group.leader,) and group.sampler.members[group.leader].running, 12, "the leader stays primary"
    )
    group.signal_agent(group.leader, signal.SIGCONT)
    code, said = await quorate(group, "resume", "main", "--reason", "done")
    assert code == 0, f"{said}\n{group.logs()}"
    assert await group.whole() == group.leader
    group.cluster.kill_service(group.leader)
    await group.new_leader()
    await group.whole()


@pytest.mark.parametrize("group", [OUTLASTS_A_START], indirect=True, ids=["ttl 20s"])
async def test_a_leaders_agent_goes_on_after_a_restart_within_ttl_and_says_what_else_will_happen(group: TestGroup) -> None:
    agent = f"agent {group.leader}"
    await group.cluster.supervisor.stop(agent, signal.SIGTERM)
    group.cluster.start_agent(group.leader)
    await holds_async(lambda: group.sampler.wrote() == (group.leader,), 22)
    assert await group.whole() == group.leader
    assert len(group.sampler.members[group.leader].spans) == 1
    await group.cluster.supervisor.stop(agent, signal.SIGTERM)
    log = (group.cluster.directory / f"{group.leader}.agent.log").read_text()
    assert "fenced in" in log.splitlines()[-2], log[-2000:]
    await group.new_leader()
    assert not group.cluster.servers[group.leader].processes(), "the watchdog has fenced the server"
    group.cluster.start_agent(group.leader)
    await group.whole()


async def test_reload_takes_a_good_file_and_leaves_all_as_it_is_for_a_bad_one(group: TestGroup) -> None:
    file = group.cluster.config_file
    good = file.read_text()
    file.write_text(good.replace("ttl: 8s", "ttl: 8"))
    group.signal_agent(group.leader, signal.SIGHUP)
    log = group.cluster.directory / f"{group.leader}.agent.log"
    await eventually_async(lambda: "configuration.refused" in log.read_text(), 5)
    file.write_text(good.replace("ttl: 8s", "ttl: 11s"))
    for name in group.cluster.servers:
        group.signal_agent(name, signal.SIGHUP)
    await eventually_async(lambda: "configuration.reloaded" in log.read_text(), 5)

    async def longer() -> bool:
        seen = await group.status(group.leader)
        return seen is not None and (seen.lease_remaining_s or 0) > 8

    await eventually_async(longer, 5, "the longer ttl is in effect")
    assert await group.whole() == group.leader
