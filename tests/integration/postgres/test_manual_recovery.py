"""Tests of the Postgres adapter operations behind `failover`, `recover` and `reinit`, with servers that share a WAL archive."""

import shutil
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import pytest

from actions.base import ActionError, Guard
from actions.instance import Login
from actions.postgres import files, rejoin
from actions.postgres.lifecycle import GroupHistory, Start, restart_reason
from agent.decision.command import RejoinMode
from agent.decision.lease import Promotion
from agent.decision.view import ServiceState
from agent.engines.postgres.adapter import PostgresAdapter
from tests.integration.postgres.test_crash_recovery import large_transaction
from tests.integration.postgres.test_member_start import wait_until_caught_up
from tests.polling import eventually_async
from tests.servers.postgres import PostgresFailed, chown_to_os_user, major_version, make_server_dir, oldest_and_newest
from tests.servers.postgres_member import Crash, Member, crash_at, member, new_server, standby_of

VERSIONS = oldest_and_newest()
GUARD = Guard()
ROWS_SQL = "SELECT string_agg(i::text, ',' ORDER BY i) FROM t"
pytestmark = [pytest.mark.slow, pytest.mark.extended]


@dataclass
class Pair:
    """`a` is the primary on timeline 1, and `b` its standby. Both have the row 1."""

    a: Member
    b: Member
    archive: Path
    stack: AsyncExitStack

    def service(self, node: Member) -> PostgresAdapter:
        other = self.b if node.server is self.a.server else self.a
        service = PostgresAdapter(node.instance, {other.instance.node: other.upstream}, 2.0)
        self.stack.push_async_callback(service.close)
        service.start_upkeep()
        return service

    async def wait_until_archived(self, node: Member) -> None:
        """Wait until all WAL that the node has written is in the archive."""
        segment = node.server.psql("SELECT pg_walfile_name(pg_logical_emit_message(false, '', ''))")
        node.server.psql("SELECT pg_switch_wal()")
        await eventually_async(lambda: (self.archive / segment).exists() and not files.waiting_for_archive(node.server.data_dir))

    async def diverge(self, *, checkpoint: bool = False) -> None:
        """Make the members diverge: `a` writes row 2 without replicating it and crashes, then `b` is promoted and archives row 3."""
        service = self.service(self.b)
        await service.stop_receiving(GUARD)
        self.a.server.psql("INSERT INTO t VALUES (2)")
        if checkpoint:
            self.a.server.psql("CHECKPOINT")
        self.a.server.kill()
        await service.promote((), (), GUARD)
        self.b.server.psql("INSERT INTO t VALUES (3)")
        await self.wait_until_archived(self.b)


@pytest.fixture(params=VERSIONS[:1])
async def pair(request: pytest.FixtureRequest):
    archive = make_server_dir("q-archive-")
    settings = {
        "archive_mode": "on",
        "archive_command": f"test ! -f {archive}/%f && cp %p {archive}/.%f && mv {archive}/.%f {archive}/%f",
        "restore_command": f"cp {archive}/%f %p",
        "wal_keep_size": "1GB",  # as in docs/postgres.md, for a rewind after a checkpoint
    }
    async with AsyncExitStack() as stack:
        stack.callback(shutil.rmtree, archive)
        primary = stack.enter_context(new_server(request.param, settings=settings))
        primary.start()
        files.seal(primary.data_dir)
        primary.psql("CREATE TABLE t (i int)")
        standby = stack.enter_context(standby_of(primary, "b", settings=settings))
        a, b = [await stack.enter_async_context(member(server, node)) for server, node in ((primary, "a"), (standby, "b"))]
        primary.psql("INSERT INTO t VALUES (1)")
        await wait_until_caught_up(a, b)
        yield Pair(a, b, archive, stack)


def promotions(*timelines: int) -> tuple[Promotion, ...]:
    return tuple(Promotion(timeline, "x", timeline, 1, 1) for timeline in timelines)


# ------------------------------------------------------------------ a diverged member that is kept read-only


@pytest.mark.parametrize(
    ("pair", "first_start", "checkpoint"),
    [
        (VERSIONS[-1], "none", False),
        pytest.param(VERSIONS[0], "unknown group", False, marks=pytest.mark.extended),
        pytest.param(VERSIONS[0], "known group", False, marks=pytest.mark.extended),
        pytest.param(VERSIONS[0], "known group", True, marks=pytest.mark.extended),
        pytest.param(VERSIONS[0], "pg_ctl", False, marks=pytest.mark.extended),
        pytest.param(VERSIONS[0], "pg_ctl", True, marks=pytest.mark.extended),
    ],
    indirect=["pair"],
)
async def test_a_diverged_primary_keeps_its_rows_until_it_is_rewound(pair: Pair, first_start: str, *, checkpoint: bool) -> None:
    await pair.diverge(checkpoint=checkpoint)
    old = pair.a.server
    service = pair.service(pair.a)
    if first_start in ("unknown group", "known group"):
        ends = {1: files.read_history(pair.b.server.data_dir, 2)[0][1]}
        group = GroupHistory(frozenset({1, 2}), ends) if first_start == "known group" else GroupHistory()
        await Start(pair.a.instance, pair.a.session, group=group).apply(GUARD)
        assert (old.psql(ROWS_SQL), (await service.stop_receiving(GUARD)).timeline, old.psql("SHOW restore_command")) == ("1,2", 1, "")
    elif first_start == "pg_ctl" and checkpoint:
        with pytest.raises(PostgresFailed, match="is not a child of this server's history"):
            old.start()
    elif first_start == "pg_ctl":
        old.start()
        await eventually_async(lambda: files.newest_timeline(old.data_dir) == 2)  # it fetches WAL that it can never replay
        assert (await service.read(5.0)).position.timeline == 1
        await service.stop(GUARD)
        assert (await service.read(5.0)).position.timeline == 1
    await service.start_isolated(GUARD, finish_recovery=False)
    pid = old.pid()
    await pair.service(pair.a).start_isolated(GUARD, finish_recovery=False)
    assert old.pid() == pid
    observation = await service.read(5.0)
    final = await service.stop_receiving(GUARD)
    assert (observation.state, observation.upstream, observation.restart_reason, observation.sealed, observation.position) == (
        ServiceState.STANDBY,
        None,
        "",
        True,
        final,
    )
    assert final.timeline == 1
    assert final.lsn > files.read_history(pair.b.server.data_dir, 2)[0][1]
    assert "FROM stdin;\n1\n2\n\\." in old.run("pg_dump", "-t", "t", old.socket_dsn())
    await service.rejoin("b", RejoinMode.REWIND, GUARD)
    await eventually_async(lambda: old.psql(ROWS_SQL) == "1,3")
    assert str(pair.archive) in old.psql("SHOW restore_command")


async def test_isolated_standby_ignores_the_archive_and_can_follow_later(pair: Pair) -> None:
    service = pair.service(pair.b)
    pair.b.server.kill()
    pair.a.server.psql("INSERT INTO t VALUES (2)")
    await pair.wait_until_archived(pair.a)
    await service.start_isolated(GUARD, finish_recovery=False)
    assert pair.b.server.psql(ROWS_SQL) == "1"
    await service.follow("a", GUARD)
    await eventually_async(lambda: pair.b.server.psql(ROWS_SQL) == "1,2")


@pytest.mark.parametrize("pair", VERSIONS, indirect=True)
async def test_standby_waiting_for_wal_starts_only_by_finishing_recovery(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.engines.postgres.adapter.STUCK_S", 1.0)
    a = pair.a
    b = pair.b
    service = pair.service(pair.b)
    with large_transaction(a.server):
        a.server.psql("CHECKPOINT")
        a.server.psql("INSERT INTO t VALUES (2)")
        await wait_until_caught_up(a, b)
        await service.stop(GUARD)
        await pair.wait_until_archived(a)
        a.server.kill()
    with pytest.raises(ActionError, match="does not accept connections yet"):
        await service.start_isolated(GUARD, finish_recovery=False)
    assert await restart_reason(b.instance, GroupHistory(leader=a.upstream)) == ""
    await service.start_isolated(GUARD, finish_recovery=True)
    assert (await service.read(5.0)).state is ServiceState.STANDBY
    await service.promote((), (), GUARD)
    assert b.server.psql(ROWS_SQL) == "1,2"
    await pair.wait_until_archived(b)


# ------------------------------------------------------------------ restored data


@pytest.mark.parametrize(
    ("pair", "archive_mode"), [(VERSIONS[0], "off"), pytest.param(VERSIONS[-1], "on", marks=pytest.mark.extended)], indirect=["pair"]
)
async def test_restore_stays_at_its_target_despite_a_timeline_number_clash(pair: Pair, archive_mode: str) -> None:
    a = pair.a
    b = pair.b
    service = pair.service(pair.a)
    settings = {"archive_mode": archive_mode, "archive_command": "false", "restore_command": f"cp {pair.archive}/%f %p"}
    restore = pair.stack.enter_context(new_server(major_version(a.server.bin_dir), settings=settings))
    restore.base_backup_from(a.server)
    a.server.psql("SELECT pg_create_restore_point('before')")
    a.server.psql("INSERT INTO t VALUES (9)")
    await pair.wait_until_archived(a)
    (restore.data_dir / files.SEAL).rename(restore.data_dir / files.RECOVERY_SIGNAL)
    files.write_auto_conf(restore.data_dir, ["recovery_target_name = 'before'", "recovery_target_action = 'promote'"])
    restore.start()
    await eventually_async(lambda: restore.psql("SELECT pg_is_in_recovery()") == "f")
    restore.psql("SELECT pg_switch_wal()")
    restore.stop()
    await pair.diverge()
    b.server.psql("INSERT INTO t VALUES (4)")
    await pair.wait_until_archived(b)
    b.server.kill()
    for number in (3, 5):  # a timeline that the group knows, and one from a test restore after a gap
        shutil.copy(pair.archive / "00000002.history", pair.archive / f"{number:08X}.history")
        chown_to_os_user(pair.archive / f"{number:08X}.history")
    assert (await service.read(5.0)).position.timeline == 1
    shutil.rmtree(a.server.data_dir)
    restore.data_dir.rename(a.server.data_dir)
    assert (await service.read(5.0)).position.timeline == 2
    await service.start_isolated(GUARD, finish_recovery=True)
    await service.stop_receiving(GUARD)
    a.server.psql("SELECT pg_stat_reset_shared('archiver')")
    await service.promote((), promotions(2, 3, 4), GUARD)
    assert a.server.psql(ROWS_SQL) == "1"
    assert files.newest_timeline(a.server.data_dir) == 6
    for _ in range(2):
        await pair.wait_until_archived(a)
        a.server.psql("CHECKPOINT")
    assert not files.waiting_for_archive(a.server.data_dir)
    assert a.server.psql("SELECT failed_count FROM pg_stat_archiver") == "0"


async def test_an_unfinished_restore_is_refused_and_left_as_it_is(pair: Pair) -> None:
    b = pair.b.server
    service = pair.service(pair.b)

    async def assert_refused(evidence: str) -> None:
        before = {path: path.stat().st_mtime_ns for path in b.data_dir.rglob("*")}
        with pytest.raises(ActionError, match=f"is not finished .*{evidence}"):
            await service.start_isolated(GUARD, finish_recovery=True)
        assert {path: path.stat().st_mtime_ns for path in b.data_dir.rglob("*")} == before

    b.stop()
    files.write_auto_conf(b.data_dir, ["recovery_target_name = 'before'"])
    await assert_refused("recovery_target_name")
    await Start(pair.b.instance, pair.b.session).apply(GUARD)
    b.stop()
    for name in ("backup_label", files.RECOVERY_SIGNAL):
        (b.data_dir / name).touch()
        await assert_refused(name)
        (b.data_dir / name).unlink()
    await service.start_isolated(GUARD, finish_recovery=True)  # after a start by quorate, the target is a leftover
    assert b.psql(ROWS_SQL) == "1"


# ------------------------------------------------------------------ reinit


async def test_running_corrupt_empty_or_stuck_member_can_be_reinitialised(pair: Pair) -> None:
    b = pair.b.server
    service = pair.service(pair.b)

    def corrupt() -> None:
        b.kill()
        (b.data_dir / "global" / "pg_control").write_bytes(b"\xff" * 8192)

    def empty() -> None:
        b.kill()
        shutil.rmtree(b.data_dir)

    def other_cluster() -> None:
        empty()
        b.initdb()

    def stuck() -> None:
        with large_transaction(pair.a.server):
            pair.a.server.psql("CHECKPOINT")
            b.kill()
            b.base_backup_from(pair.a.server)
            files.write_auto_conf(b.data_dir, [])
            b.start(wait=False)

    for number, damage in enumerate((lambda: None, corrupt, empty, other_cluster, stuck, corrupt)):
        damage()
        await service.rejoin("a", (RejoinMode.COPY, RejoinMode.REPLACE)[0 < number < 4], GUARD)
        observation = await service.read(5.0)
        assert (observation.upstream, observation.receiving, observation.rebuild, b.psql("SELECT min(i) FROM t")) == ("a", True, None, "1")


async def test_replace_deletes_data_only_with_a_usable_primary_and_can_be_resumed(pair: Pair) -> None:
    a = pair.a
    b = pair.b
    service = pair.service(pair.b)
    disk = make_server_dir("q-pg-wal-")
    pair.stack.callback(shutil.rmtree, disk)
    b.server.psql("ALTER SYSTEM SET work_mem = '5MB'")
    b.server.stop()
    shutil.move(b.server.data_dir / "pg_wal", disk / "wal")
    (b.server.data_dir / "pg_wal").symlink_to(disk / "wal")
    await service.start(GUARD)
    wrong_login = pair.service(b.with_settings(replication=Login("replicator", "wrong")))
    for adapter, leader, reason in (
        (wrong_login, "a", "password"),
        (pair.service(a), "b", "not a primary"),
        (service, "c", "not a member"),
    ):
        with pytest.raises(ActionError, match=reason):
            await adapter.rejoin(leader, RejoinMode.REPLACE, GUARD)
    assert [node.server.psql(ROWS_SQL) for node in (a, b)] == ["1", "1"]
    await service.stop(GUARD)
    assert (await service.read(5.0)).initialised
    with pytest.raises(Crash):
        await service.rejoin("a", RejoinMode.REPLACE, crash_at("fetch")[0])
    assert not (await service.read(5.0)).initialised
    assert (rejoin.tables_bytes(b.server.data_dir), list((disk / "wal").iterdir())) == (0, [])
    await service.rejoin("a", RejoinMode.COPY, GUARD)
    assert (b.server.psql(ROWS_SQL), b.server.psql("SHOW work_mem")) == ("1", "5MB")
    assert (b.server.data_dir / "pg_wal").resolve().parent == disk / "wal"


async def test_reported_disk_usage_predicts_a_refused_reinit_and_reinit_reports_its_progress(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = pair.service(pair.a)
    service = pair.service(pair.b.with_settings(group="main"))
    pair.b.server.stop()
    needed = int(pair.a.server.psql(rejoin.SIZE_QUERY)) + rejoin.SPARE_BYTES
    real_usage = shutil.disk_usage

    def usage(path: Path) -> object:
        return SimpleNamespace(free=needed - 1) if rejoin.tables_bytes(pair.b.server.data_dir) else real_usage(path)

    async def storage(node_adapter: PostgresAdapter):
        return (await node_adapter.read(5.0)).storage

    monkeypatch.setattr(shutil, "disk_usage", usage)
    for adapter in (leader, service):
        await eventually_async(lambda adapter=adapter: storage(adapter))
    source = await storage(leader)
    local = await storage(service)
    assert source.data_bytes + source.reserve_bytes > local.free_bytes
    assert local.data_bytes == pytest.approx(needed - rejoin.SPARE_BYTES, abs=4 << 20)
    with pytest.raises(ActionError, match="`quorate reinit main b`"):
        await service.rejoin("a", RejoinMode.COPY, GUARD)
    progress = {}

    async def record_progress(step: str) -> None:
        progress[step] = (await service.read(5.0)).rebuild

    await service.rejoin("a", RejoinMode.REPLACE, Guard(step=record_progress))
    assert [progress[step].phase for step in ("stop", "discard", "swap", "start")] == ["preparing", "deleting", "copying", "starting"]
    assert progress["swap"].done_bytes == progress["swap"].total_bytes == pytest.approx(needed - rejoin.SPARE_BYTES, abs=4 << 20)


async def test_a_standby_reports_its_last_commit_until_it_is_promoted(pair: Pair) -> None:
    service = pair.service(pair.b)
    committed_s = float(pair.b.server.psql("SELECT extract(epoch FROM pg_last_xact_replay_timestamp())"))
    await service.stop_receiving(GUARD)
    assert (await service.read(5.0)).last_write_wall_s == committed_s
    await service.promote((), (), GUARD)
    assert (await service.read(5.0)).last_write_wall_s is None
