"""Tests that a member recovers by itself in every case in which an unmanaged Postgres would."""

import re
import shutil
from dataclasses import replace

import psycopg
import pytest

from actions.base import ActionTimeout
from actions.postgres.lifecycle import GroupHistory, Start, Stop, restart_reason
from actions.postgres.offline import read_offline
from actions.postgres.promotion import Promote
from actions.postgres.recovery import PRIMARY_MARKER, needs_single_user_recovery
from actions.postgres.replication import Follow
from agent.demo.throwaway_postgres import free_port
from agent.engines.postgres.adapter import PostgresAdapter
from agent.group.last_error import last_error
from tests.integration.postgres.test_crash_recovery import assert_recovers, crashed_under_load, large_transaction
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import make_server_dir, oldest_and_newest
from tests.servers.postgres_member import member, new_server, standby_of

pytestmark = pytest.mark.extended

VERSION = oldest_and_newest()[0]
FLUSH_LSN_SQL = "SELECT pg_current_wal_flush_lsn()"


@pytest.fixture
async def pair():
    with new_server(VERSION) as primary:
        primary.start()
        primary.psql("CREATE TABLE t (i int)")
        with standby_of(primary, "n2") as standby:
            async with member(primary, "n1") as n1, member(standby, "n2") as n2:
                yield n1, n2


async def wait_until_caught_up(primary, standby):
    replayed = f"SELECT pg_last_wal_replay_lsn() >= '{primary.server.psql(FLUSH_LSN_SQL)}'"
    await eventually_async(lambda: standby.server.psql(replayed) == "t")


async def test_standby_restarted_during_a_large_transaction_streams_until_it_ends(pair):
    n1, n2 = pair
    group = GroupHistory(leader=n1.upstream)
    with large_transaction(n1.server):
        n1.server.psql("CHECKPOINT")
        await wait_until_caught_up(n1, n2)
        await n2.do(Stop(n2.instance, n2.session))
        with pytest.raises(ActionTimeout):
            await Start(n2.instance, n2.session, stuck_s=1).apply(n2.guard)
        await eventually_async(lambda: "redo starts" in n2.server.log().rpartition("is shut down")[2])
    n1.server.psql("CHECKPOINT")
    assert not await restart_reason(n2.instance, GroupHistory())
    assert await restart_reason(n2.instance, group)
    await n2.do(Stop(n2.instance, n2.session))
    await n2.do(Start(n2.instance, n2.session, group=group))
    assert n1.server.psql("SELECT application_name FROM pg_stat_replication") == "quorate of n2", "no commit waits for this name"
    await n2.do(Follow(n2.instance, n2.session, n1.upstream))
    await eventually_async(lambda: n1.server.psql("SELECT application_name FROM pg_stat_replication") == "quorate/n2")


async def test_last_primary_finishes_recovery_after_a_reboot_unless_it_was_restored():
    async with crashed_under_load(VERSION) as node:
        (node.server.data_dir / PRIMARY_MARKER).unlink()
        written = (await read_offline(node.instance)).checkpoint_lsn
        assert not await needs_single_user_recovery(node.instance)
        assert not await needs_single_user_recovery(node.instance, {2: written + (4 << 20)})
        await node.do(Start(node.instance, node.session, group=GroupHistory(safe_beyond={2: written})))
        assert node.steps == ["start", "recover_alone"]
        await assert_recovers(node)


async def test_member_does_not_follow_a_timeline_archived_by_a_test_restore():
    archive = make_server_dir("q-archive-")
    try:
        with new_server(VERSION, settings={"restore_command": f"cp {archive}/%f %p"}) as server:
            server.start()
            fork = server.psql(FLUSH_LSN_SQL)
            server.psql("CREATE TABLE t AS SELECT 1 AS i; CHECKPOINT")
            server.kill()
            for directory in (archive, server.data_dir / "pg_wal"):
                (directory / "00000002.history").write_text(f"1\t{fork}\tno recovery target specified\n")
                (directory / "00000002.history").chmod(0o644)
            async with member(server, "n1") as node:
                await node.do(Start(node.instance, node.session, group=GroupHistory(frozenset({1}))))
                assert server.psql("SELECT i FROM t") == "1"
                assert (await node.do(Promote(node.instance, node.session, highest_timeline=2))).timeline == 3
    finally:
        shutil.rmtree(archive)


@pytest.mark.slow
async def test_standby_follows_even_if_restore_command_outlasts_the_retry_interval(pair):
    n1, n2 = pair
    n2.server.psql("ALTER SYSTEM SET restore_command = 'sleep 1; false'")
    n2.server.psql("ALTER SYSTEM SET wal_retrieve_retry_interval = '500ms'")
    await n2.do(Stop(n2.instance, n2.session))
    await n2.do(Start(n2.instance, n2.session))
    await n2.do(Follow(n2.instance, n2.session, n1.upstream))
    n1.server.psql("INSERT INTO t VALUES (1)")
    await wait_until_caught_up(n1, n2)


async def test_a_server_on_another_port_is_reported_with_both_ports(pair):
    n1, _ = pair
    wrong_port = free_port()
    service = PostgresAdapter(replace(n1.instance, port=wrong_port), {}, 2.0)
    try:
        view = await service.read(WAIT_LIMIT_S)
    finally:
        await service.close()
    assert re.findall(r"\d+", last_error(None, view, "")) == [str(n1.server.port), str(wrong_port)]
    assert view.unhealthy_reason == "", "that would make a leader hand over"


async def test_a_former_primary_disconnects_only_its_older_network_clients(pair):
    n1, n2 = pair
    services = [PostgresAdapter(node.instance, {}, 2.0) for node in (n1, n2)]
    with psycopg.connect(n1.server.dsn()) as writer, psycopg.connect(n2.server.socket_dsn()) as local:
        pooled = psycopg.connect(n2.server.dsn())
        assert await services[1].disconnect_clients(3600) == 0
        assert [await service.disconnect_clients(0) for service in services] == [0, 1]
        await eventually_async(lambda: n2.server.psql("SELECT count(client_addr) FROM pg_stat_activity") == "0")
        with pytest.raises(psycopg.OperationalError):
            pooled.execute("SELECT 1")
        assert [connection.execute("SELECT 1").fetchone() for connection in (writer, local)] == [(1,), (1,)]
