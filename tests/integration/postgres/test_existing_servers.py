"""Tests with existing servers: settings outside quorate's files, a hanging archive, a standby that was started manually."""

import struct
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest

from actions.base import ActionError
from actions.postgres.instance import parse_lsn, slot_name, stream_name
from actions.postgres.lifecycle import EXIT_GRACE_S, Start, Stop
from actions.postgres.promotion import Promote
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.slots import claim_slots, copy_slots, limit_slots
from actions.postgres.sync_names import SetSyncNames
from agent.decision.view import ServiceState
from agent.engines.postgres.adapter import PostgresAdapter
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

pytestmark = [pytest.mark.slow, pytest.mark.extended]
VERSIONS = oldest_and_newest()


@dataclass
class Pair:
    """A primary and a standby that the test started without quorate."""

    a: Member
    b: Member


def set_in_file(server: PostgresServer, **settings: str) -> None:
    """Append settings to the server's main configuration file, as an administrator would."""
    with server.config_file.open("a") as file:
        file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())


@pytest.fixture(params=VERSIONS[-1:])
async def pair(request: pytest.FixtureRequest) -> AsyncIterator[Pair]:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(request.param))
        primary.start()
        standby = stack.enter_context(standby_of(primary, "b"))
        primary.wait_streaming(1)
        a, b = [await stack.enter_async_context(member(server, node)) for server, node in ((primary, "a"), (standby, "b"))]
        yield Pair(a, b)


async def restart(node: Member) -> None:
    """Stop and start the server as its agent would."""
    await node.do(Stop(node.instance, node.session))
    await node.do(Start(node.instance, node.session))


async def test_quorates_settings_override_the_existing_configuration(pair: Pair) -> None:
    """The configuration has sync names as Patroni leaves them, an encoding that returns bytes, and ALTER SYSTEM disabled."""
    a = pair.a
    b = pair.b
    for server in (a.server, b.server):
        forbidden = {"allow_alter_system": "off"} if int(server.psql("SHOW server_version_num")) >= 170000 else {}
        set_in_file(server, synchronous_standby_names="*", client_encoding="SQL_ASCII", **forbidden)
        server.psql("SELECT pg_reload_conf()")
    await restart(b)
    await b.do(Follow(b.instance, b.session, a.upstream))
    assert a.server.psql("SELECT application_name FROM pg_stat_replication") == stream_name("b")
    assert "application_name" not in (b.server.data_dir / "postgresql.auto.conf").read_text()
    await a.do(SetSyncNames(a.instance, a.session, ()))
    a.server.psql("CREATE TABLE t (i int)")
    await b.do(StopReceiving(b.instance, b.session))
    await b.do(Promote(b.instance, b.session))
    assert b.server.psql("SHOW synchronous_standby_names") == ""
    b.server.psql("INSERT INTO t VALUES (1)")
    service = PostgresAdapter(b.instance, {"a": a.upstream}, 2.0)
    try:
        assert (await service.read(30.0)).state is ServiceState.PRIMARY
    finally:
        await service.close()


async def test_standby_restarts_with_limits_at_least_as_high_as_its_primary(pair: Pair) -> None:
    a = pair.a
    b = pair.b
    await b.do(Follow(b.instance, b.session, a.upstream))
    set_in_file(a.server, max_connections="77", max_worker_processes="33")
    a.server.stop()
    a.server.start()
    service = PostgresAdapter(b.instance, {"a": a.upstream}, 2.0)

    async def must_restart() -> str:
        observation = await service.read(5.0)
        return (
            observation.restart_reason
            if observation.state is ServiceState.STANDBY and "max_connections" in observation.restart_reason
            else ""
        )

    b.server.psql("SELECT 1")
    assert "max_connections is" in await eventually_async(must_restart, 30, "replay is paused and the cause is reported")
    await service.close()
    await restart(b)
    assert (b.server.psql("SHOW max_connections"), b.server.psql("SHOW max_worker_processes")) == ("77", "33")


async def test_clean_stop_does_not_wait_for_the_archiver(pair: Pair, tmp_path: Path) -> None:
    a = pair.a
    marker = tmp_path / "archiving"
    tmp_path.chmod(0o777)
    tmp_path.parent.chmod(0o755)
    set_in_file(a.server, archive_mode="on", archive_command=f"touch {marker}; sleep 600")
    a.server.stop()
    a.server.start()
    a.server.psql("CREATE TABLE t AS SELECT 1")
    a.server.psql("SELECT pg_switch_wal()")
    await eventually_async(lambda: int(a.server.psql("SELECT count(*) FROM pg_ls_archive_statusdir()")) > 0)
    long_timeout = a.with_settings(stop_timeout_s=100 * EXIT_GRACE_S)
    stopped = await long_timeout.do(Stop(long_timeout.instance, long_timeout.session))
    assert stopped.clean
    assert not a.server.processes()


async def test_hanging_restore_command_does_not_block_a_promotion(pair: Pair) -> None:
    """The startup process handles no requests while it waits for restore_command."""
    a = pair.a
    b = pair.b
    set_in_file(b.server, restore_command="sleep 100")
    b.server.psql("SELECT pg_reload_conf()")
    a.server.kill()
    await eventually_async(lambda: "sleep 100" in "".join(_command_lines(b.server)), 20, "restore_command is running")
    position = await b.do(StopReceiving(b.instance, b.session))
    assert position.lsn > 0
    await b.do(Promote(b.instance, b.session))


def _command_lines(server: PostgresServer) -> list[str]:
    commands = []
    for pid in server.processes():
        try:
            commands.append(Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode())
        except OSError:
            continue
    return commands


SLOT_POSITIONS = "SELECT string_agg(slot_name || '=' || coalesce(restart_lsn::text, ''), ' ' ORDER BY slot_name) FROM pg_replication_slots"


async def _write_and_replay(pair: Pair, table: str) -> None:
    pair.a.server.psql(f"CREATE TABLE {table} AS SELECT generate_series(1, 50000)")
    end_lsn = parse_lsn(pair.a.server.psql("SELECT pg_current_wal_lsn()"))
    await eventually_async(lambda: parse_lsn(pair.b.server.psql("SELECT pg_last_wal_replay_lsn()")) >= end_lsn)


@pytest.mark.parametrize("pair", VERSIONS, indirect=True)
async def test_standby_creates_advances_and_drops_its_copies_of_the_primarys_slots(pair: Pair) -> None:
    a = pair.a
    b = pair.b
    outside = f"{SLOT_POSITIONS} WHERE slot_name IN ('barman', 'unreserved')"
    a.server.psql("SELECT pg_create_physical_replication_slot('barman', true), pg_create_physical_replication_slot('unreserved')")
    own = b.server.psql("SELECT lsn FROM pg_create_physical_replication_slot('cascade', true)")
    for table in ("first", "second"):
        await _write_and_replay(pair, table)
        a.server.psql("SELECT pg_replication_slot_advance('barman', pg_current_wal_lsn())")
        await _write_and_replay(pair, f"after_{table}")
        assert await copy_slots(b.instance, b.session, a.upstream) == ()
        assert b.server.psql(outside) == a.server.psql(outside)
    a.server.psql("SELECT pg_drop_replication_slot('barman'), pg_drop_replication_slot('unreserved')")
    await copy_slots(b.instance, b.session, a.upstream)
    assert b.server.psql(SLOT_POSITIONS) == f"cascade={own}", "a slot that was created on the standby is left alone"
    await b.session.disconnect()


async def test_copy_that_begins_after_the_consumers_position_is_reported_until_the_consumer_has_passed_it(pair: Pair) -> None:
    a = pair.a
    b = pair.b
    a.server.psql("SELECT pg_create_physical_replication_slot('barman', true)")
    await _write_and_replay(pair, "before_the_checkpoint")
    a.server.psql("CHECKPOINT")
    await _write_and_replay(pair, "after_it")
    b.server.psql("CHECKPOINT")
    assert await copy_slots(b.instance, b.session, a.upstream) == ("barman",)
    a.server.psql("SELECT pg_replication_slot_advance('barman', pg_current_wal_lsn())")
    assert await copy_slots(b.instance, b.session, a.upstream) == ()
    await b.session.disconnect()


async def test_copies_are_not_compared_with_a_standby_from_which_a_member_streams_before_a_promotion(pair: Pair) -> None:
    await claim_slots(pair.a.with_settings(kept_slots=("barman",)).instance, pair.a.session)
    await claim_slots(pair.a.instance, pair.a.session)
    with pytest.raises(ActionError, match="is a standby"):
        await copy_slots(pair.a.instance, pair.a.session, pair.b.upstream)
    assert "barman=" in pair.a.server.psql(SLOT_POSITIONS)
    await pair.a.session.disconnect()


async def test_unused_slot_retains_no_more_wal_than_the_disk_has_free(pair: Pair) -> None:
    a = pair.a
    b = pair.b
    a.server.psql("SELECT pg_create_physical_replication_slot('forgotten', true)")
    await copy_slots(b.instance, b.session, a.upstream)
    await _write_and_replay(pair, "orders")
    for node, end in ((a, "pg_current_wal_lsn()"), (b, "pg_last_wal_replay_lsn()")):
        retained = f"SELECT {end} - restart_lsn FROM pg_replication_slots WHERE slot_name = 'forgotten'"  # noqa: S608
        await limit_slots(node.session, 1 << 40)
        assert int(node.server.psql(retained)) > 2_000_000
        await limit_slots(node.session, 1_000_000)
        assert 1_000_000 <= int(node.server.psql(retained)) < 2_000_000
        await node.session.disconnect()


@pytest.mark.parametrize("pair", VERSIONS, indirect=True)
async def test_standbys_copy_of_a_kept_slot_loses_its_xmin_but_not_its_wal(pair: Pair) -> None:
    """The copy has an xmin if its consumer has streamed from this server, as from a former primary."""
    a = pair.a.with_settings(kept_slots=("dr_site",))
    b = pair.b
    await claim_slots(a.instance, a.session)
    await copy_slots(b.instance, b.session, a.upstream)
    slot_sql = "SELECT restart_lsn, xmin, catalog_xmin, active FROM pg_replication_slots"
    position = b.server.psql("SELECT restart_lsn FROM pg_replication_slots")
    xid = int(b.server.psql("SELECT txid_snapshot_xmin(txid_current_snapshot())"))
    with psycopg.connect(b.instance.local_conninfo, replication="true") as consumer:
        consumer.pgconn.exec_(f"START_REPLICATION SLOT dr_site {position}".encode())
        consumer.pgconn.put_copy_data(struct.pack("!cq4i", b"h", 0, xid, 0, xid, 0))
        consumer.pgconn.flush()
        await eventually_async(lambda: b.server.psql(slot_sql) == f"{position}|{xid}|{xid}|t")
        consumer.close()
    for sql in (
        "ALTER SYSTEM SET hot_standby_feedback = on",
        "ALTER SYSTEM SET wal_receiver_status_interval = 1",
        "SELECT pg_reload_conf()",
    ):
        b.server.psql(sql)
    await eventually_async(lambda: a.server.psql("SELECT backend_xmin FROM pg_stat_replication") == str(xid))
    for sql in ("CREATE TABLE queue AS SELECT generate_series(1, 1000)", "DELETE FROM queue", "CHECKPOINT"):
        a.server.psql(sql)

    def vacuumed_bytes() -> int:
        a.server.psql("VACUUM queue")
        return int(a.server.psql("SELECT pg_relation_size('queue')"))

    assert vacuumed_bytes() > 0
    b.server.psql("CHECKPOINT")  # a new slot would begin here
    await eventually_async(lambda: b.server.psql(slot_sql).endswith("f"))
    leader_position = a.server.psql("SELECT restart_lsn FROM pg_replication_slots")
    await copy_slots(b.instance, b.session, a.upstream)
    expected = max(position, leader_position, key=parse_lsn)
    await eventually_async(lambda: b.server.psql(slot_sql) == f"{expected}|||f")
    await eventually_async(lambda: vacuumed_bytes() == 0)
    for node in (a, b):
        await node.session.disconnect()


async def test_the_slot_of_a_node_that_left_the_group_is_dropped(pair: Pair) -> None:
    """The slot would retain WAL until the disk is full."""
    a = pair.a
    b = pair.b
    for node in ("b", "left"):
        a.server.psql(f"SELECT pg_create_physical_replication_slot('{slot_name(node)}', true)")
    service = PostgresAdapter(a.instance, {"b": b.upstream}, 2.0)
    service.start_upkeep()

    async def slots() -> str:
        await service.read(5.0)
        return a.server.psql("SELECT string_agg(slot_name, ' ') FROM pg_replication_slots")

    async def is_dropped() -> bool:
        return await slots() == slot_name("b")

    await eventually_async(is_dropped, 30, "only the current member's slot is left")
    await service.close()
