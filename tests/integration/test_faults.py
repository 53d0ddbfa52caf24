"""Tests of faults on one host with real servers: there is never a split brain, and the group recovers by itself."""

from __future__ import annotations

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


async def test_killed_watchdog_takes_its_service_down_first(group: TestGroup) -> None:
    group.signal_watchdog(group.leader, signal.SIGKILL)
    heir = await group.new_leader()
    assert await group.whole() == heir


async def test_primary_started_by_hand_without_its_agent_takes_no_writes(group: TestGroup) -> None:
    old = group.leader
    await group.cluster.supervisor.stop(f"agent {old}", signal.SIGKILL)
    heir = await group.new_leader()
    await eventually_async(lambda: not group.cluster.servers[old].processes(), 10, "the watchdog has fenced the old primary")
    spans = len(group.sampler.members[old].spans)
    group.cluster.servers[old].start()
    await holds_async(lambda: len(group.sampler.members[old].spans) == spans, 3, "the old primary accepts no write")
    assert group.cluster.servers[old].psql("SELECT pg_is_in_recovery()") == "t"
    group.cluster.start_agent(old)
    assert await group.whole() == heir


@pytest.mark.timed
async def test_promotion_by_hand_is_ended_at_once_and_mended(postgres_bin: Path) -> None:
    """A superuser cannot be prevented from doing this, so a brief split brain is possible until the watchdog ends it."""
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as group:
        victim = group.others[0]
        server = group.cluster.servers[victim]
        before = set(server.processes())
        server.psql("SELECT pg_promote(false)")
        await eventually_async(lambda: before.isdisjoint(server.processes()), 5, "the watchdog has fenced the server")
        assert await group.whole() == group.leader
        assert group.sampler.overlap_s() < limit_s(1.0)
