"""The advice in `status` does no harm when the agents, and not the servers, are the ones that cannot see."""

import sqlite3
import time
from contextlib import closing

import psycopg
import pytest

from agent.demo import client
from agent.demo.cluster import MEMBERS, Cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import find_bin_dir
from tests.servers.redis_group import running_redis_group

pytestmark = [pytest.mark.extended, pytest.mark.timeout(400)]
WATCH_S = 25
"""Longer than every delay after which an override is advised."""


async def watch_verdicts(addresses):
    """Return the verdicts that the agents give within WATCH_S."""
    verdicts = []
    end_s = time.monotonic() + WATCH_S

    async def has_watched():
        statuses = [await client.fetch_status(address) for address in addresses]
        verdicts.extend(status.groups[0].verdict for status in statuses if status is not None)
        return time.monotonic() > end_s

    await eventually_async(has_watched)
    return verdicts


def overrides(verdicts):
    return {step.command for verdict in verdicts for step in (verdict.step, verdict.alternative) if step.loss or step.note}


async def test_coordinator_that_accepts_no_writes_is_named_and_no_agent_is_taken_for_dead(tmp_path):
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        with closing(sqlite3.connect(tmp_path / "coordination.sqlite", timeout=WAIT_LIMIT_S, isolation_level=None)) as lock:
            lock.execute("BEGIN IMMEDIATE")
            verdicts = await watch_verdicts(group.api.values())
    assert not overrides(verdicts)
    assert [verdict.step.words.partition(",")[0] for verdict in verdicts[-3:]] == ["Repair the coordinator"] * 3


async def test_primary_that_its_agent_cannot_query_is_not_to_be_replaced():
    require_part("Postgres")
    cluster = Cluster(find_bin_dir(), lambda _: None)
    try:
        await cluster.prepare()
        cluster.start()
        await client.wait_for_group(cluster.api, WAIT_LIMIT_S)
        server = cluster.servers[MEMBERS[0]]
        options = {"host": str(server.socket_dir), "port": server.port, "user": "postgres", "dbname": "template1", "autocommit": True}
        with psycopg.connect(**options) as connection:

            def is_dropped():
                try:
                    return connection.execute("DROP DATABASE postgres WITH (FORCE)")
                except psycopg.errors.ObjectInUse:
                    return None

            await eventually_async(is_dropped)
            verdicts = await watch_verdicts(cluster.api.values())
            connection.execute("CREATE TABLE still_writable ()")
    finally:
        await cluster.close_uninterruptibly()
    assert not overrides(verdicts)
    assert 'database "postgres" does not exist' in verdicts[-1].why
