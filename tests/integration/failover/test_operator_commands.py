"""Tests of operator commands on a running group with the real CLI: switchover, pause, resume, and signals to the daemons."""

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended

LONG_LEASE = {"ttl": "8s", "renew": "1s", "fence_budget": "500ms"}
LEASE_OUTLASTING_RESTART = LONG_LEASE | {"ttl": "20s"}
"""Starting an agent takes seconds of CPU time, which can take much longer on a busy machine."""


@pytest.fixture
async def group(postgres_bin: Path, request: pytest.FixtureRequest) -> AsyncIterator[TestGroup]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=getattr(request, "param", LONG_LEASE))) as started:
        yield started
        assert started.sampler.overlap_s() <= 0, f"two primaries for {started.sampler.overlap_s()} s\n{started.logs()}"


async def quorate(group: TestGroup, *args: str, timeout_s: float = WAIT_LIMIT_S) -> tuple[int, str]:
    """Run a `quorate` command and return its exit code and combined output."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *args, "--config", str(group.cluster.config_file),
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    async with asyncio.timeout(timeout_s):
        output, _ = await process.communicate()
    assert process.returncode is not None
    return process.returncode, output.decode()


async def sync_set(group: TestGroup) -> tuple[str, ...]:
    code, output = await quorate(group, "status", "main", "--output", "json")
    assert code == 0, output
    names = json.loads(output)["sync_set"]
    assert len(names) == 1
    return tuple(names)


async def test_switchover_goes_to_the_named_member_unless_it_is_ineligible(group: TestGroup) -> None:
    stopped = group.others[0]
    await group.cluster.supervisor.stop(f"agent {stopped}", signal.SIGTERM)
    code, output = await quorate(group, "switchover", "main", "--to", stopped, "--reason", "a test", "--yes")
    assert code == 1, output
    assert stopped in output
    assert group.sampler.wrote() == (group.leader,)
    group.cluster.start_agent(stopped)
    await group.wait_healthy()
    leader = group.leader
    sync = await sync_set(group)
    async_standby = next(name for name in group.others if name not in sync)  # for this target the sync set must change first
    for target in (*sync, async_standby, leader):
        code, output = await quorate(group, "switchover", "main", "--to", target, "--reason", "a test", "--yes")
        assert code == 0, f"{output}\n{group.logs()}"
        assert await group.wait_healthy() == target
    code, output = await quorate(group, "history", "main", "--output", "json")
    assert code == 0, output
    assert output.count('"switchover"') >= 3


async def test_pause_suspends_failover_and_resume_restores_it(group: TestGroup) -> None:
    code, output = await quorate(group, "pause", "main", "--reason", "longer work", "--yes")
    assert code == 0, output
    await group.freeze_agent(group.leader)
    await holds_async(
        lambda: group.sampler.wrote() == (group.leader,) and group.sampler.members[group.leader].running, 12, "the leader stays primary"
    )
    group.signal_agent(group.leader, signal.SIGCONT)
    code, output = await quorate(group, "resume", "main", "--reason", "done")
    assert code == 0, f"{output}\n{group.logs()}"
    assert await group.wait_healthy() == group.leader
    group.cluster.kill_service(group.leader)
    await group.new_leader()
    await group.wait_healthy()


@pytest.mark.parametrize("group", [LEASE_OUTLASTING_RESTART], indirect=True, ids=["ttl 20s"])
async def test_leader_survives_an_agent_restart_but_is_fenced_after_a_stop(group: TestGroup) -> None:
    agent = f"agent {group.leader}"
    await group.cluster.supervisor.stop(agent, signal.SIGTERM)
    group.cluster.start_agent(group.leader)
    await holds_async(lambda: group.sampler.wrote() == (group.leader,), 22)
    assert await group.wait_healthy() == group.leader
    assert len(group.sampler.members[group.leader].spans) == 1
    await group.cluster.supervisor.stop(agent, signal.SIGTERM)
    log = (group.cluster.directory / f"{group.leader}.agent.log").read_text()
    assert "fenced in" in log.splitlines()[-2], log[-2000:]
    await group.new_leader()
    assert not group.cluster.servers[group.leader].processes(), "the watchdog has fenced the server"
    group.cluster.start_agent(group.leader)
    await group.wait_healthy()


async def test_reload_applies_a_valid_file_and_ignores_an_invalid_one(group: TestGroup) -> None:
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

    async def has_longer_ttl() -> bool:
        status = await group.status(group.leader)
        return status is not None and (status.lease_remaining_s or 0) > 8

    await eventually_async(has_longer_ttl, 5, "the longer ttl is in effect")
    assert await group.wait_healthy() == group.leader
