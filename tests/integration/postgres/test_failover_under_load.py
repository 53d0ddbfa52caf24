"""Tests with real servers that a failover waits for no checkpoint, and that absent members keep their WAL, within bounds."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import pytest

from actions.base import ActionTimeout, Guard
from actions.postgres.instance import parse_lsn
from actions.postgres.member_slots import RESERVE_SLOT, drop_oversized_slots, reserve_wal
from agent.decision.command import RejoinMode
from agent.decision.view import ServiceState
from agent.engines.postgres.adapter import PostgresAdapter
from tests.integration.postgres.test_catch_up import SMALL_WAL, recycle_wal
from tests.polling import WAIT_LIMIT_S, eventually_async, repeat_async
from tests.servers.postgres import PostgresServer, copy_new_cluster, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

VERSIONS = oldest_and_newest()
SETTINGS = {**SMALL_WAL, "max_slot_wal_keep_size": "1GB"}
GUARD = Guard()
WAITING_COMMITS = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
pytestmark = [pytest.mark.slow, pytest.mark.extended]


@dataclass
class Trio:
    """`a` is the primary, and `b` and `c` follow it."""

    a: Member
    b: Member
    c: Member
    stack: AsyncExitStack

    def service(self, node: Member, **changes: object) -> PostgresAdapter:
        """Return an adapter that is polled, as by an agent."""
        upstreams = {other.instance.node: other.upstream for other in (self.a, self.b, self.c) if other is not node}
        service = PostgresAdapter(replace(node.instance, **changes), upstreams, 2.0)
        self.stack.push_async_callback(service.close)
        service.start_upkeep()

        self.stack.callback(asyncio.create_task(repeat_async(lambda: service.read(WAIT_LIMIT_S))).cancel)
        return service


@pytest.fixture(params=[*VERSIONS[:1], *(pytest.param(version, marks=pytest.mark.extended) for version in VERSIONS[1:])])
async def trio(request: pytest.FixtureRequest) -> AsyncIterator[Trio]:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(request.param, settings=SETTINGS))
        primary.start()
        primary.psql("CREATE TABLE t (i int)")
        servers = [primary, *(stack.enter_context(standby_of(primary, name, settings=SETTINGS)) for name in "bc")]
        a, b, c = [await stack.enter_async_context(member(server, name)) for server, name in zip(servers, "abc", strict=True)]
        yield Trio(a, b, c, stack)


def occupy_checkpointer(server: PostgresServer) -> int:
    """Keep the checkpointer from reloading its settings, as an unpaced checkpoint does, and return its pid."""
    pid = int(server.psql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"))
    os.kill(pid, signal.SIGSTOP)
    return pid


def slot_names(server: PostgresServer) -> list[str]:
    return server.psql("SELECT slot_name FROM pg_replication_slots ORDER BY slot_name").split()


async def assert_commits_wait(trio: Trio, node: Member) -> None:
    session = node.with_settings().session
    trio.stack.push_async_callback(session.disconnect)
    await session.rows("SET synchronous_commit = on")
    trio.stack.callback(asyncio.create_task(session.rows("INSERT INTO public.t VALUES (1)")).cancel)
    await eventually_async(lambda: node.server.psql(WAITING_COMMITS) == "1")


async def test_promotion_waits_for_a_busy_checkpointer_only_if_a_guarantee_depends_on_it(trio: Trio) -> None:
    service = trio.service(trio.b, promote_timeout_s=3.0)
    await service.stop_receiving(GUARD)
    checkpointer = occupy_checkpointer(trio.b.server)
    with pytest.raises(ActionTimeout, match="checkpoint"):
        await service.promote(("c",), (), GUARD)
    assert trio.b.server.psql("SELECT pg_is_in_recovery()") == "t"

    service = trio.service(trio.b)
    await service.promote(("c",), (), GUARD, may_start_alone=True)
    trio.b.server.psql("INSERT INTO t VALUES (0)")
    assert (await service.read(WAIT_LIMIT_S)).sync_effective_lsn is None, "c must not enter the sync set yet"

    os.kill(checkpointer, signal.SIGCONT)
    await service.set_sync_names(("c",), GUARD)
    await assert_commits_wait(trio, trio.b)


async def test_strict_standby_is_promoted_during_a_checkpoint_and_its_first_commit_waits(trio: Trio) -> None:
    service = trio.service(trio.b, is_strict=True)
    await service.follow("a", GUARD)
    await eventually_async(lambda: service._commit_waits._proven)
    occupy_checkpointer(trio.b.server)
    await service.stop_receiving(GUARD)
    await service.promote(("c",), (), GUARD)
    await assert_commits_wait(trio, trio.b)


async def test_former_primary_that_is_promoted_alone_during_a_checkpoint_commits_at_once(trio: Trio) -> None:
    trio.b.server.psql("ALTER SYSTEM SET synchronous_standby_names = 'gone'")
    trio.b.server.stop()
    service = trio.service(trio.b)
    await service.start(GUARD)
    await service.follow("a", GUARD)
    await eventually_async(lambda: trio.b.server.psql("SHOW synchronous_standby_names") == "")
    trio.b.server.psql("CHECKPOINT")  # the checkpointer has reloaded its settings by now
    occupy_checkpointer(trio.b.server)
    await service.stop_receiving(GUARD)
    await service.promote((), (), GUARD, may_start_alone=True)
    assert trio.b.server.psql("INSERT INTO t VALUES (1) RETURNING i") == "1"


async def test_synchronous_standby_is_replaced_during_a_checkpoint(trio: Trio) -> None:
    service = trio.service(trio.a)
    trio.c.server.stop()
    await service.set_sync_names(("b",), GUARD)
    occupy_checkpointer(trio.a.server)
    await service.set_sync_names(("c",), GUARD)
    view = await service.read(WAIT_LIMIT_S)
    assert view.sync_effective_lsn is not None
    await assert_commits_wait(trio, trio.a)


async def test_members_that_are_absent_during_a_failover_catch_up_without_a_base_backup(trio: Trio) -> None:
    """`c` misses WAL before and after the failover. `a` has diverged, and its rewind role may not request a checkpoint."""
    services = {name: trio.service(getattr(trio, name)) for name in "cb"}
    for service in services.values():
        await service.follow("a", GUARD)
    await eventually_async(lambda: RESERVE_SLOT in slot_names(trio.b.server))
    trio.c.server.stop()
    recycle_wal(trio.a.server)
    written = parse_lsn(trio.a.server.psql("SELECT pg_current_wal_flush_lsn()"))
    await eventually_async(lambda: parse_lsn(trio.b.server.psql("SELECT pg_last_wal_replay_lsn()")) >= written)
    trio.b.server.psql("CHECKPOINT")
    await services["b"].stop_receiving(GUARD)
    trio.a.server.psql("INSERT INTO t VALUES (-1)")
    trio.a.server.kill()
    await services["b"].promote((), (), GUARD)
    trio.b.server.psql("DROP TABLE w")
    recycle_wal(trio.b.server)

    await trio.service(trio.a).rejoin("b", RejoinMode.REWIND, GUARD)
    await services["c"].start(GUARD)
    await services["c"].follow("b", GUARD)
    trio.b.server.psql("INSERT INTO t VALUES (7)")
    for node in (trio.a, trio.c):
        await eventually_async(lambda node=node: node.server.psql("SELECT array_agg(i) FROM t") == "{7}")
    await eventually_async(lambda: slot_names(trio.b.server) == ["quorate_a", "quorate_c"])


async def test_absent_member_catches_up_after_two_failovers_within_one_segment(trio: Trio) -> None:
    """With archive_mode, the second promotion renames the segment from which Postgres streams the end of the first timeline."""
    trio.b.server.stop()
    with trio.b.server.config_file.open("a") as file:
        file.write("archive_mode = on\narchive_command = 'true'\n")
    service = trio.service(trio.b)
    await service.start(GUARD)
    await service.follow("a", GUARD)
    trio.c.server.stop()
    trio.a.server.stop()
    for _ in range(2):
        await service.fence(GUARD)
        await service.start(GUARD)
        await service.stop_receiving(GUARD)
        await service.promote((), (), GUARD)
    trio.b.server.psql("INSERT INTO t VALUES (7)")
    absent = trio.service(trio.c)
    await absent.start(GUARD)
    await absent.follow("b", GUARD)
    await eventually_async(lambda: trio.c.server.psql("SELECT array_agg(i) FROM t") == "{7}")


async def test_rewind_does_not_wait_for_a_spread_checkpoint(trio: Trio) -> None:
    """The checkpoint after the promotion is spread over most of checkpoint_timeout, which is an hour here."""
    trio.b.server.psql("ALTER SYSTEM SET checkpoint_timeout = '1h'")
    trio.b.server.psql("ALTER SYSTEM SET max_wal_size = '4GB'")
    trio.b.server.psql("SELECT pg_reload_conf()")
    trio.a.server.psql("INSERT INTO t SELECT generate_series(1, 100000)")
    await eventually_async(lambda: trio.b.server.psql("SELECT count(*) FROM t") == "100000")
    service = trio.service(trio.b)
    await service.stop_receiving(GUARD)
    trio.a.server.psql("INSERT INTO t VALUES (-1)")
    trio.a.server.kill()
    await service.promote((), (), GUARD)
    async with asyncio.timeout(WAIT_LIMIT_S):
        await trio.service(trio.a).rejoin("b", RejoinMode.REWIND, GUARD)
    assert trio.a.server.psql("SELECT min(i) FROM t") == "1"


async def test_wal_retention_for_an_absent_member_is_bounded(trio: Trio) -> None:
    primary = trio.a.server
    primary.psql("SELECT pg_create_physical_replication_slot(name, true) FROM unnest('{quorate_x,users_own}'::name[]) AS name")
    await reserve_wal(trio.b.instance, trio.b.session, trio.a.upstream, ["x"], 1 << 40)
    recycle_wal(primary)
    await eventually_async(lambda: trio.b.server.psql("SELECT count(*) FROM pg_class WHERE relname = 'w'") == "1")
    await eventually_async(lambda: trio.b.server.psql("SELECT count(*) FROM w") == "160001")
    retained_query = "SELECT pg_last_wal_replay_lsn() - restart_lsn FROM pg_replication_slots"
    await reserve_wal(trio.b.instance, trio.b.session, trio.a.upstream, ["x"], 1 << 40)
    assert int(trio.b.server.psql(retained_query)) > 100 << 20
    await reserve_wal(trio.b.instance, trio.b.session, trio.a.upstream, ["x"], 20 << 20)
    assert 20 << 20 <= int(trio.b.server.psql(retained_query)) < 21 << 20
    await trio.b.session.disconnect()
    await eventually_async(lambda: slot_names(trio.b.server) == [])

    assert not await drop_oversized_slots(trio.a.session, free_bytes=1 << 40, data_bytes=0)
    assert await drop_oversized_slots(trio.a.session, free_bytes=20 << 20, data_bytes=1 << 40)
    assert slot_names(primary) == ["users_own"]

    primary.psql("SELECT pg_copy_physical_replication_slot('users_own', 'quorate_y')")
    primary.psql("ALTER SYSTEM SET max_slot_wal_keep_size = -1")
    primary.psql("SELECT pg_reload_conf()")
    assert not await drop_oversized_slots(trio.a.session, free_bytes=1 << 40, data_bytes=1 << 40)
    await eventually_async(lambda: drop_oversized_slots(trio.a.session, free_bytes=1 << 40, data_bytes=0))
    assert slot_names(primary) == ["users_own"]


@pytest.mark.parametrize(("is_sealed", "state"), [(True, ServiceState.CRASHED), (False, ServiceState.STARTING)])
async def test_killed_backend_counts_as_a_crash_unless_the_operator_controls_the_primary(is_sealed: bool, state: ServiceState) -> None:
    with PostgresServer() as server:
        copy_new_cluster(server)
        server.start()
        if is_sealed:
            (server.data_dir / "standby.signal").touch()
        async with member(server, "a") as node:
            service = PostgresAdapter(node.instance, {}, 2.0)
            try:
                assert (await service.read(WAIT_LIMIT_S)).state is ServiceState.PRIMARY
                indicator = service.crash_indicator_pid()
                victim = int((await node.session.rows("SELECT pg_backend_pid()"))[0][0])
                occupy_checkpointer(server)  # the postmaster waits 5 s for it before crash recovery
                os.kill(victim, signal.SIGKILL)
                await eventually_async(lambda: indicator not in server.processes())
                assert indicator is not None
                assert (await service.read(WAIT_LIMIT_S)).state is state
            finally:
                await service.close()


async def test_server_that_shuts_down_is_reported_as_stopping() -> None:
    with new_server(VERSIONS[0]) as server:
        server.start()
        async with member(server, "a") as node, AsyncExitStack() as stack:
            service = PostgresAdapter(node.instance, {}, 2.0)
            stack.push_async_callback(service.close)
            assert not (await service.read(WAIT_LIMIT_S)).is_stopping
            indicator = service.crash_indicator_pid()
            occupy_checkpointer(server)
            os.kill(server.pid(), signal.SIGINT)
            await eventually_async(lambda: indicator not in server.processes())
            assert (await service.read(WAIT_LIMIT_S)).is_stopping
