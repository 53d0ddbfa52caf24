"""Tests with real servers for standbys that have unreplayed WAL or need WAL that has been removed."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import psycopg
import pytest

from actions.base import ActionError, ReinitRequired
from actions.postgres.instance import parse_lsn
from actions.postgres.lifecycle import Start
from actions.postgres.promotion import Promote
from actions.postgres.replication import has_wal_from
from actions.postgres.session import upstream_connection
from tests.integration.postgres.test_replication import (
    VERSIONS,
    Group,
    follow,
    make_group,
    stop_receiving,
)
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer
from tests.servers.postgres_member import Member, member, new_server, standby_of

pytestmark = pytest.mark.extended

BACKLOG = {"shared_buffers": "128MB", "max_wal_size": "4GB", "checkpoint_timeout": "30min"}


@pytest.fixture
async def oldest_group() -> AsyncIterator[Group]:
    """Provide a group on the oldest Postgres version only."""
    async with AsyncExitStack() as stack:
        yield await make_group(stack, VERSIONS[0])


async def test_standby_with_unreplayed_wal_is_not_mistaken_for_a_lagging_one() -> None:
    """Right after a start, a standby reports its replay position, not the end of its WAL.

    Regression: it followed a leader that it was ahead of and reported a commit as flushed. The leader then acknowledged a row that existed
    on no other server.
    """
    async with AsyncExitStack() as stack:
        a = stack.enter_context(new_server(VERSIONS[0], settings=BACKLOG))
        a.start()
        standbys = [stack.enter_context(standby_of(a, node, settings=BACKLOG)) for node in ("b", "c")]
        a.wait_streaming(2)
        b, c = [await stack.enter_async_context(member(server, node)) for server, node in zip(standbys, ("b", "c"), strict=True)]
        a.psql("CREATE TABLE t (i int, x text, y float)")
        a.psql("CREATE INDEX ON t (x)")
        await eventually_async(lambda: c.server.psql("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1")
        c.server.psql("SELECT pg_wal_replay_pause()")
        await asyncio.to_thread(a.psql, "INSERT INTO t SELECT i, md5(i::text), random() FROM generate_series(1, 100000) i")
        a.psql("SELECT pg_switch_wal()")
        a.psql("INSERT INTO t VALUES (0, 'x', 0)")
        await wait_until_received(b, a)
        await b.do(stop_receiving(b))
        a.psql("INSERT INTO t SELECT i, 'late', 0 FROM generate_series(1, 3000) i")
        await wait_until_received(c, a)
        c.server.kill()
        a.kill()
        await b.do(Promote(b.instance, b.session, sync_names=("c",)))
        await c.do(Start(c.instance, c.session))
        with pytest.raises(ActionError, match="needs a rewind"):
            await follow(c, b).apply(c.guard)
        assert b.server.psql("SELECT count(*) FROM pg_stat_replication") == "0"


async def wait_until_received(standby: Member, primary: PostgresServer) -> None:
    written = parse_lsn(primary.psql("SELECT pg_current_wal_lsn()"))
    await eventually_async(lambda: parse_lsn(standby.server.psql("SELECT pg_last_wal_receive_lsn()") or "0/0") >= written)


async def test_standby_refuses_to_follow_a_member_that_is_behind_it(oldest_group: Group) -> None:
    """The upstream is elected but not yet promoted, so both are on the same timeline and their histories are identical."""
    a = oldest_group.a
    b = oldest_group.b
    c = oldest_group.c
    await b.do(stop_receiving(b))
    a.server.psql("INSERT INTO t SELECT generate_series(1, 1000)")
    await wait_until_received(c, a.server)
    a.server.kill()
    with pytest.raises(ActionError, match=r"b is at 0/\w+, behind this standby at 0/\w+"):
        await follow(c, b).apply(c.guard)


@pytest.mark.parametrize("change", ["DROP TABLE t", "DELETE FROM t; VACUUM t"])
@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_long_query_on_a_standby_does_not_delay_its_final_position(version: str, change: str) -> None:
    """Replay drops or vacuums what the query reads, so Postgres would wait for max_standby_streaming_delay."""
    async with AsyncExitStack() as stack:
        a = stack.enter_context(new_server(version))
        a.start()
        server = stack.enter_context(standby_of(a, "b", settings={"max_standby_streaming_delay": "-1"}))
        a.wait_streaming(1)
        a.psql("CREATE TABLE t AS SELECT 1 AS i")
        b = await stack.enter_async_context(member(server, "b"))
        await eventually_async(lambda: server.psql("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1")
        report = await psycopg.AsyncConnection.connect(server.socket_dsn())
        await report.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        await report.execute("SELECT * FROM t")
        idle = await psycopg.AsyncConnection.connect(server.socket_dsn(), autocommit=True)
        for statement in change.split("; "):
            a.psql(statement)
        await wait_until_received(b, a)
        a.kill()
        await b.do(stop_receiving(b))
        await idle.execute("SELECT 1")  # a session that does not block replay stays connected
        with pytest.raises(psycopg.OperationalError):
            await report.execute("SELECT 1")
        await report.close()
        await idle.close()


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_standby_requires_reinit_when_its_next_wal_is_gone(version: str) -> None:
    """The standby's host was down during a failover, so the new leader retained no WAL for it."""
    async with AsyncExitStack() as stack:
        small = {"wal_keep_size": "0", "min_wal_size": "32MB", "max_wal_size": "32MB"}
        server = stack.enter_context(new_server(version, settings=small))
        server.start()
        a = await stack.enter_async_context(member(server, "a"))
        c = await stack.enter_async_context(member(stack.enter_context(standby_of(server, "c", settings=small)), "c"))
        server.wait_streaming(1)
        c.server.stop()
        server.psql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
        server.psql("CREATE TABLE w (i int)")
        for _ in range(8):
            server.psql("INSERT INTO w VALUES (1)")
            server.psql("SELECT pg_switch_wal()")
        server.psql("CHECKPOINT")
        server.psql("CHECKPOINT")
        await c.do(Start(c.instance, c.session))
        with pytest.raises(ReinitRequired, match="a no longer has the WAL after 0/"):
            await follow(c, a).apply(c.guard)


async def test_upstream_is_reported_to_have_wal_that_it_has_not_recycled(oldest_group: Group) -> None:
    b = oldest_group.b
    written = parse_lsn(oldest_group.a.server.psql("SELECT pg_current_wal_lsn()"))
    for lsn in (written - written % (16 << 20), written):
        async with upstream_connection(b.instance, oldest_group.a.upstream, b.instance.replication, 2.0, replication=True) as connection:
            assert await has_wal_from(connection, 1, lsn)
