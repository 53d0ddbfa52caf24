"""Tests of faults on one host with real servers: there is never a split brain, and the group recovers by itself."""

import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.polling import eventually_async, holds_async, limit_s
from tests.servers.group import ClusterOptions, TestGroup, running_group


@pytest.fixture
async def group(postgres_bin: Path) -> AsyncIterator[TestGroup]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as started:
        yield started
        assert started.sampler.overlap_s() <= 0, f"two primaries for {started.sampler.overlap_s()} s\n{started.logs()}"


async def test_killed_watchdog_stops_its_service_before_the_failover(group: TestGroup) -> None:
    group.signal_watchdog(group.leader, signal.SIGKILL)
    new_leader = await group.new_leader()
    assert await group.wait_healthy() == new_leader


@pytest.mark.extended
async def test_primary_started_manually_without_its_agent_is_read_only(group: TestGroup) -> None:
    old = group.leader
    await group.cluster.supervisor.stop(f"agent {old}", signal.SIGKILL)
    new_leader = await group.new_leader()
    await eventually_async(lambda: not group.cluster.servers[old].processes(), 10, "the watchdog has fenced the old primary")
    spans = len(group.sampler.members[old].spans)
    group.cluster.servers[old].start()
    await holds_async(lambda: len(group.sampler.members[old].spans) == spans, 3, "the old primary accepts no write")
    assert group.cluster.servers[old].psql("SELECT pg_is_in_recovery()") == "t"
    group.cluster.start_agent(old)
    assert await group.wait_healthy() == new_leader


@pytest.mark.extended
@pytest.mark.timed
async def test_manually_promoted_standby_is_fenced_at_once_and_rejoins(postgres_bin: Path) -> None:
    """A superuser cannot be prevented from doing this, so a brief split brain is possible until the watchdog ends it."""
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as group:
        victim = group.others[0]
        server = group.cluster.servers[victim]
        before = set(server.processes())
        server.psql("SELECT pg_promote(false)")
        await eventually_async(lambda: before.isdisjoint(server.processes()), 5, "the watchdog has fenced the server")
        assert await group.wait_healthy() == group.leader
        assert group.sampler.overlap_s() < limit_s(1.0)
