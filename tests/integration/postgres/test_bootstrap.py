"""Tests that a running Postgres keeps serving clients while the agents are installed and when the group bootstraps."""

import asyncio
from pathlib import Path

import pytest

from agent.demo.cluster import MEMBERS
from tests.polling import holds_async
from tests.servers.group import Cluster, ClusterOptions, TestGroup
from tests.servers.sampler import Sampler

pytestmark = [pytest.mark.slow, pytest.mark.extended]

INSERT_SQL = "INSERT INTO quorate_demo SELECT coalesce(max(id), 0) + 1 FROM quorate_demo RETURNING id"
OBSERVE_S = 8.0
"""Longer than the agent and the watchdog tolerate a service that accepts writes without a lease."""


async def test_installing_agents_one_by_one_does_not_disturb_the_running_primary(postgres_bin: Path) -> None:
    cluster = Cluster(ClusterOptions(postgres_bin, {"ttl": "2s", "renew": "400ms", "fence_budget": "300ms"}))  # shorter than OBSERVE_S
    try:
        await cluster.prepare()
        first = cluster.servers[MEMBERS[0]]
        (first.data_dir / "standby.signal").unlink()
        await asyncio.to_thread(first.start)
        start_time = first.psql("SELECT pg_postmaster_start_time()")
        for name in MEMBERS[:2]:
            cluster.start_watchdog(name)
            cluster.start_agent(name)
            await holds_async(lambda: first.psql(INSERT_SQL), OBSERVE_S, f"a client writes beside the agent of {name}")
        assert first.psql("SELECT pg_postmaster_start_time()") == start_time, "it was neither stopped nor fenced"
        written = first.psql("SELECT count(*) FROM quorate_demo")
        cluster.start_watchdog(MEMBERS[2])
        cluster.start_agent(MEMBERS[2])
        group = TestGroup(cluster, "", Sampler({}))
        leader = await group.wait_healthy()
        assert leader == MEMBERS[0], "it has the newest data"
        assert first.psql("SELECT pg_postmaster_start_time()") == start_time, "it became the leader without a restart"
        assert cluster.servers[leader].psql("SELECT count(*) FROM quorate_demo") == written
    finally:
        await cluster.close_uninterruptibly()


async def test_demo_standbys_find_all_wal_on_the_primary_and_need_no_second_copy(postgres_bin: Path) -> None:
    cluster = Cluster(ClusterOptions(postgres_bin))
    try:
        await cluster.prepare()
        oldest = min(path.name for path in cluster.servers[MEMBERS[0]].data_dir.glob("pg_wal/0*") if not path.suffix)
        for name in MEMBERS[1:]:
            copied = max(path.name for path in cluster.servers[name].data_dir.glob("pg_wal/0*"))
            assert int(oldest, 16) <= int(copied, 16) + 1
    finally:
        await cluster.close_uninterruptibly()
