"""Tests with real servers for a returning standby that catches up from an archive, its local WAL or a partial record."""

import asyncio
import shutil
from contextlib import AsyncExitStack

import pytest

from actions.postgres.instance import parse_lsn
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.member_slots import create_member_slots
from actions.postgres.promotion import Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving, final_position, query_upstream
from agent.toolkit.text import format_lsn
from tests.polling import eventually_async
from tests.servers.postgres import PostgresFailed, PostgresServer, make_server_dir, oldest_and_newest, require_postgres
from tests.servers.postgres_member import Member, member, new_server, standby_of

pytestmark = pytest.mark.extended

VERSIONS = oldest_and_newest()
SMALL_WAL = {"wal_keep_size": "0", "min_wal_size": "32MB", "max_wal_size": "32MB"}
BACKLOG = {"shared_buffers": "128MB", "max_wal_size": "4GB", "checkpoint_timeout": "30min"}


async def start_replication(
    stack: AsyncExitStack, version: str, *names: str, settings: dict[str, str]
) -> tuple[PostgresServer, list[Member]]:
    """Start a primary and its streaming standbys, and return them."""
    primary = stack.enter_context(new_server(version, settings=settings))
    primary.start()
    servers = [stack.enter_context(standby_of(primary, name, settings=settings)) for name in names]
    primary.wait_streaming(len(names))
    return primary, [await stack.enter_async_context(member(server, name)) for server, name in zip(servers, names, strict=True)]


def follow(node: Member, upstream: Member) -> Follow:
    return Follow(node.instance, node.session, upstream.upstream)


def stop_receiving(node: Member) -> StopReceiving:
    return StopReceiving(node.instance, node.session)


def recycle_wal(primary: PostgresServer, segments: int = 8) -> None:
    """Write enough WAL that the primary removes the segment which a standby needs next.

    Each segment gets many rows, because replay reads 512 KiB ahead and appears stalled on less.
    """
    primary.psql("CREATE TABLE w (i int)")
    for _ in range(segments):
        primary.psql("INSERT INTO w SELECT generate_series(1, 20000)")
        primary.psql("SELECT pg_switch_wal()")
    primary.psql("CHECKPOINT")
    primary.psql("INSERT INTO w VALUES (1)")
    primary.psql("CHECKPOINT")


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_standby_catches_up_from_the_archive_without_reinit(version: str) -> None:
    """The leader has removed the WAL that the standby needs, but the archive has it.

    Regression: the standby was reinitialised, which takes a day for a terabyte.
    """
    archive = make_server_dir("q-pg-arch-")
    settings = {
        **SMALL_WAL,
        "archive_mode": "on",
        "archive_command": f"cp %p {archive}/%f",
        "restore_command": f"test -e {archive}/reachable && test -e {archive}/%f && sleep 0.5 && cp {archive}/%f %p",
    }
    async with AsyncExitStack() as stack:
        stack.callback(shutil.rmtree, archive, ignore_errors=True)
        primary, (c,) = await start_replication(stack, version, "c", settings=settings)
        a = await stack.enter_async_context(member(primary, "a"))
        await c.do(stop_receiving(c))
        recycle_wal(primary, 10)
        one_segment_back = format_lsn(parse_lsn(primary.psql("SELECT pg_current_wal_lsn()")) - (16 << 20))
        last = primary.psql(f"SELECT pg_walfile_name('{one_segment_back}')")
        await eventually_async((archive / last).exists)
        (archive / "reachable").touch()
        short_timeout = c.with_settings(follow_timeout_s=4.0)
        await short_timeout.do(follow(short_timeout, a))
        assert c.server.psql("SELECT count(*) FROM w") == "200001"


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_standby_replaying_local_wal_can_follow_a_busy_leader(version: str) -> None:
    """The standby was restarted with its upstream still set, so it streams right after replay and is never idle."""
    async with AsyncExitStack() as stack:
        primary, (c,) = await start_replication(stack, version, "c", settings=BACKLOG)
        a = await stack.enter_async_context(member(primary, "a"))
        primary.psql("CREATE TABLE w (i int, x text)")
        primary.psql("CREATE INDEX ON w (x)")
        await c.do(follow(c, a))
        await asyncio.to_thread(primary.psql, "INSERT INTO w SELECT i, md5(i::text) FROM generate_series(1, 120000) i")
        written = parse_lsn(primary.psql("SELECT pg_current_wal_lsn()"))
        await eventually_async(lambda: parse_lsn(c.server.psql("SELECT pg_last_wal_receive_lsn()")) >= written)
        c.server.kill()
        await asyncio.to_thread(c.server.start)
        ended = asyncio.Event()

        async def write_continuously() -> None:
            while not ended.is_set():
                await a.session.rows("INSERT INTO public.w SELECT 1, 'a' RETURNING 1")

        writing = asyncio.create_task(write_continuously())
        try:
            async with asyncio.timeout(2 * c.instance.follow_timeout_s):
                await c.do(follow(c, a))
        finally:
            ended.set()
            await writing


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_partial_wal_record_does_not_count_as_divergence(version: str) -> None:
    """The primary crashed under load. Both standbys have part of its last record, and the new timeline starts before it."""
    async with AsyncExitStack() as stack:
        slow_archive = {**BACKLOG, "restore_command": "sleep 0.2; false", "wal_retrieve_retry_interval": "5s"}
        primary, (b, c) = await start_replication(stack, version, "b", "c", settings=slow_archive)
        load = "SELECT count(pg_logical_emit_message(false, 'load', repeat('x', 3000000))) FROM generate_series(1, 2000)"
        loading = asyncio.create_task(asyncio.to_thread(primary.psql, load))
        target_lsn = received_lsn(c) + (32 << 20)
        await eventually_async(lambda: min(received_lsn(b), received_lsn(c)) > target_lsn)
        primary.kill()
        with pytest.raises(PostgresFailed):
            await loading
        for node in (b, c):
            await node.do(stop_receiving(node))
        final = {node.instance.node: await final_position(node.instance, node.session, lambda: None) for node in (b, c)}
        assert received_lsn(c) > final["c"].lsn == parse_lsn(c.server.psql("SELECT pg_last_wal_replay_lsn()"))
        first, second = (b, c) if final["b"].lsn >= final["c"].lsn else (c, b)
        await create_member_slots(first.session, [second.instance.node])  # as the agent does, or the next checkpoint removes the WAL
        await first.do(Promote(first.instance, first.session))
        await Rewind(second.instance, second.session, first.upstream).apply(second.guard)
        assert "rewind" not in second.steps, "no rewind should have been needed"
        first.server.psql("CREATE TABLE w AS SELECT 1 AS i")
        await eventually_async(follow(second, first).is_done)
        await eventually_async(lambda: second.server.psql("SELECT count(*) FROM pg_class WHERE relname = 'w'") == "1")


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_partial_wal_record_spanning_two_segments_is_discarded(version: str) -> None:
    """The new leader's history ends before the second segment.

    Postgres would request that segment forever, because it never rereads the partial record.
    """
    async with AsyncExitStack() as stack:
        primary, (b, c) = await start_replication(stack, version, "b", "c", settings=BACKLOG)
        for node in (b, c):
            node.server.psql("SELECT pg_wal_replay_pause()")
        first_segment = primary.psql("SELECT pg_walfile_name(pg_current_wal_lsn())")
        primary.psql("SELECT pg_logical_emit_message(false, 'load', repeat('x', 40000000))")
        written = parse_lsn(primary.psql("SELECT pg_current_wal_flush_lsn()"))
        await eventually_async(lambda: min(received_lsn(b), received_lsn(c)) >= written)
        primary.kill()
        for node in (b, c):  # simulate a primary that crashed after sending the first segment
            node.server.kill()
            for later in node.server.data_dir.glob("pg_wal/00000001????????????????"):
                if later.name > first_segment:
                    later.unlink()
            node.server.start()
        for node in (b, c):
            await node.do(stop_receiving(node))
        await b.do(Promote(b.instance, b.session))
        await c.do(follow(c, b))
        b.server.psql("CREATE TABLE w AS SELECT 1 AS i")
        await eventually_async(lambda: c.server.psql("SELECT count(*) FROM pg_class WHERE relname = 'w'") == "1")


def received_lsn(node: Member) -> int:
    return parse_lsn(node.server.psql("SELECT pg_last_wal_receive_lsn()"))


IS_SLOT_VALID_SQL = "SELECT wal_status <> 'lost' AND restart_lsn IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'quorate_c'"


@pytest.mark.parametrize(
    ("version", "limit"),
    [
        *((version, "max_slot_wal_keep_size") for version in VERSIONS),
        *((v, "idle_replication_slot_timeout") for v in VERSIONS if v >= "18"),
    ],
)
async def test_invalidated_replication_slot_is_recreated(version: str, limit: str) -> None:
    """Since Postgres 18 an invalidated slot cannot be reused. Regression: the member was cloned repeatedly and never streamed."""
    async with AsyncExitStack() as stack:
        value = "32MB" if limit == "max_slot_wal_keep_size" else "1s"
        primary, (c,) = await start_replication(stack, version, "c", settings={**SMALL_WAL, limit: value})
        require_postgres(primary.bin_dir, 15, "READ_REPLICATION_SLOT")
        a = await stack.enter_async_context(member(primary, "a"))
        await c.do(follow(c, a))
        assert primary.psql(IS_SLOT_VALID_SQL) == "t"
        await c.do(stop_receiving(c))
        recycle_wal(primary)
        await eventually_async(lambda: primary.psql("CHECKPOINT") or primary.psql(IS_SLOT_VALID_SQL) == "f")
        assert (await query_upstream(c.instance, a.upstream)).slot == "quorate_c"
        assert primary.psql(IS_SLOT_VALID_SQL) == "t"
        await Copy(c.instance, c.session, a.upstream).apply(c.guard)
        assert c.server.psql("SELECT slot_name FROM pg_stat_wal_receiver") == "quorate_c"


@pytest.mark.parametrize("version", [version for version in VERSIONS if version >= "17"])
async def test_logical_slots_are_synchronised_to_a_standby(version: str) -> None:
    """A subscription survives a failover only if the standby has its slot, which requires a dbname in primary_conninfo."""
    async with AsyncExitStack() as stack:
        settings = {"wal_level": "logical", "hot_standby_feedback": "on", "sync_replication_slots": "on"}
        primary, (c,) = await start_replication(stack, version, "c", settings=settings)
        a = await stack.enter_async_context(member(primary, "a"))
        await c.do(follow(c, a))
        primary.psql("SELECT pg_create_logical_replication_slot('subscription', 'pgoutput', failover => true)")
        synced = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'subscription' AND synced"
        await eventually_async(lambda: c.server.psql(synced) == "1", within_s=30)


@pytest.mark.parametrize("version", VERSIONS[-1:])
async def test_former_leader_keeps_logical_slots_unless_they_block_slot_sync(version: str) -> None:
    """Keeping a slot lets its client resume after a switchback, but a slot with the name of a synced one stops all slot sync."""
    sync_settings = {"hot_standby_feedback": "on", "sync_replication_slots": "on"} if version >= "17" else {}
    async with AsyncExitStack() as stack:
        primary, (b,) = await start_replication(stack, version, "b", settings={"wal_level": "logical", **sync_settings})
        a = await stack.enter_async_context(member(primary, "a"))
        primary.psql("SELECT pg_create_logical_replication_slot('plain', 'pgoutput')")
        if sync_settings:
            primary.psql("SELECT pg_create_logical_replication_slot('failover', 'pgoutput', failover => true)")
        unsynced_slots = "FROM pg_replication_slots AS slot WHERE NOT to_jsonb(slot) @> '{\"synced\": true}'"
        slots = f"SELECT coalesce(string_agg(slot_name, ' '), '') {unsynced_slots}"
        await a.do(Stop(a.instance, a.session))
        await b.do(stop_receiving(b))
        await b.do(Promote(b.instance, b.session))
        await a.do(Start(a.instance, a.session))
        await a.do(follow(a, b))
        assert primary.psql(slots) == "plain"


async def test_slot_that_appears_during_a_promotion_does_not_cost_the_other_members_theirs():
    """A standby that follows the candidate creates its own slot meanwhile. A repeated name makes that happen within the statement."""
    async with AsyncExitStack() as stack:
        _, (b,) = await start_replication(stack, VERSIONS[0], "b", settings={})
        await create_member_slots(b.session, ["c", "c", "a"])
        assert b.server.psql("SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots") == "quorate_a quorate_c"
