"""Tests of Rewind and Copy with real servers: a diverged member streams again, is never writable, and survives interruption."""

import asyncio
import re
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from actions.base import ActionError, Guard, ReinitRequired
from actions.instance import Login
from actions.postgres import rejoin, saved_files
from actions.postgres.files import is_sealed, newest_timeline
from actions.postgres.instance import Upstream
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.offline import ControlState, read_offline
from actions.postgres.promotion import Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.session import PostgresSession
from tests.polling import eventually_async
from tests.servers.postgres import (
    PASSWORDS,
    PostgresServer,
    chown_to_os_user,
    free_port,
    major_version,
    make_server_dir,
    oldest_and_newest,
    require_postgres,
)
from tests.servers.postgres_member import Crash, Member, crash_at, instance_of, member, new_server, standby_of

pytestmark = pytest.mark.extended

VERSIONS = oldest_and_newest()
RejoinFactory = Callable[..., Rewind | Copy]


@dataclass
class DivergedPair:
    """`old` was killed with rows that `new` never received. `new` has since been promoted."""

    old: Member
    new: Member


@pytest.fixture(params=VERSIONS[-1:])
async def diverged(request: pytest.FixtureRequest) -> AsyncIterator[DivergedPair]:
    async with AsyncExitStack() as stack:
        yield await make_diverged_pair(stack, request.param)


@pytest.fixture
async def oldest_diverged() -> AsyncIterator[DivergedPair]:
    async with AsyncExitStack() as stack:
        yield await make_diverged_pair(stack, VERSIONS[0])


def keep_wal_on_13(source: PostgresServer) -> None:
    """Set what the manual asks for. This version's pg_rewind removes the WAL that its source lacks."""
    if major_version(source.bin_dir) == "13":
        source.psql("ALTER SYSTEM SET wal_keep_size = '64MB'")
        source.psql("SELECT pg_reload_conf()")


async def make_diverged_pair(stack: AsyncExitStack, version: str, *, config_inside: bool = False, segments: int = 0) -> DivergedPair:
    primary = stack.enter_context(new_server(version, config_inside=config_inside))
    old = await stack.enter_async_context(member(primary, "old", config_inside=config_inside))
    await old.do(Start(old.instance, old.session))
    await old.do(Promote(old.instance, old.session))
    primary.psql("CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
    standby = stack.enter_context(standby_of(primary, "new", config_inside=config_inside))
    keep_wal_on_13(standby)
    primary.wait_streaming(1)
    new = await stack.enter_async_context(member(standby, "new", config_inside=config_inside))
    await new.do(StopReceiving(new.instance, new.session))
    primary.psql("ALTER SYSTEM SET work_mem = '5MB'")
    primary.psql("INSERT INTO t SELECT generate_series(1, 5000)")
    for _ in range(segments):
        primary.psql("INSERT INTO t VALUES (-1); SELECT pg_switch_wal()")
    primary.kill()
    await new.do(Promote(new.instance, new.session))
    standby.psql("INSERT INTO t VALUES (0)")
    old.steps.clear()
    return DivergedPair(old, new)


def rewind(diverged: DivergedPair, **changes: object) -> Rewind:
    instance = replace(diverged.old.instance, **changes)  # type: ignore[arg-type]
    return Rewind(instance, diverged.old.session, diverged.new.upstream)


def copy(diverged: DivergedPair) -> Copy:
    return Copy(diverged.old.instance, diverged.old.session, diverged.new.upstream)


def assert_never_writable(node: Member) -> None:
    """Assert that the server has not left recovery since its last start."""
    log = node.server.log()
    assert "database system is ready to accept connections" not in log.split("starting PostgreSQL")[-1]


async def assert_rejoined(diverged: DivergedPair) -> None:
    diverged.new.server.psql("INSERT INTO t VALUES (1)")
    await eventually_async(lambda: diverged.old.server.psql("SELECT count(*) FROM t") == "102")
    assert diverged.old.server.psql("SELECT pg_is_in_recovery()") == "t"
    assert is_sealed(diverged.old.server.data_dir)
    assert newest_timeline(diverged.old.server.data_dir) == newest_timeline(diverged.new.server.data_dir)
    assert diverged.old.server.psql("SHOW work_mem") == "5MB", "its own settings were replaced by the source's"
    assert diverged.old.server.psql("SHOW synchronous_standby_names") == ""
    assert diverged.old.server.psql("SHOW port") == str(diverged.old.server.port)
    assert not saved_files.is_rewind_unfinished(diverged.old.server.data_dir)
    assert_never_writable(diverged.old)


# ------------------------------------------------------------------ rewind


async def test_killed_primary_with_diverged_rows_is_rewound(diverged: DivergedPair, record_property: Callable[[str, object], None]) -> None:
    _, elapsed_ms = await diverged.old.timed(rewind(diverged))
    await assert_rejoined(diverged)
    record_property("rewind_ms", round(elapsed_ms))
    assert await diverged.old.is_done(rewind(diverged))


async def test_replay_before_a_rewind_may_take_longer_than_the_timeouts_while_it_advances() -> None:
    async with AsyncExitStack() as stack:
        diverged = await make_diverged_pair(stack, VERSIONS[-1], segments=20)
        old = diverged.old
        await old.do(Start(old.instance, old.session))
        old.server.psql("ALTER SYSTEM SET restore_command = 'case %f in 000000020*) sleep 0.6;; esac; false'")
        old.server.kill()
        await old.do(rewind(diverged, start_timeout_s=8.0, rejoin_timeout_s=12.0))
        await assert_rejoined(diverged)


@pytest.mark.parametrize("attempts", ["rewind", "copy", "failed rewind, rewind", "interrupted rewind, copy"])
async def test_member_keeps_its_own_logs_in_the_data_directory(attempts: str) -> None:
    async with AsyncExitStack() as stack:
        diverged = await make_diverged_pair(stack, VERSIONS[0], config_inside=attempts == "copy")
        directories = ("log", "pg_log/today")
        for node in (diverged.old, diverged.new):
            with node.server.config_file.open("a") as file:
                file.write("log_directory = pg_log\n")
            for directory in directories:
                (node.server.data_dir / directory).mkdir(parents=True)
                for name in ("postgresql-Mon.log", f"{node.instance.node}.log"):
                    (node.server.data_dir / directory / name).write_text(node.instance.node)
            for top in ("log", "pg_log"):
                for path in (node.server.data_dir / top, *(node.server.data_dir / top).rglob("*")):
                    chown_to_os_user(path)
        if attempts.startswith("failed"):
            with pytest.raises(ActionError, match="pg_rewind failed"):
                await rewind(diverged, rewind=Login("plain", PASSWORDS["plain"])).apply(diverged.old.guard)
        if attempts.startswith("interrupted"):
            with pytest.raises(Crash):
                await rewind(diverged).apply(crash_at("settings")[0])
            await diverged.old.session.disconnect()
        await diverged.old.do(copy(diverged) if attempts.endswith("copy") else rewind(diverged))
        await assert_rejoined(diverged)
        for directory in directories:
            logs = {path.name: path.read_text() for path in (diverged.old.server.data_dir / directory).iterdir()}
            if attempts.startswith("interrupted"):  # it is then unknown whose files these are, so none is deleted
                assert logs.pop("new.log") == "new"
            assert logs == {"postgresql-Mon.log": "old", "old.log": "old"}
            assert (diverged.old.server.data_dir / directory).stat().st_uid == diverged.old.server.data_dir.stat().st_uid


async def test_rewind_keeps_local_configuration_files_in_the_data_directory() -> None:
    async with AsyncExitStack() as stack:
        diverged = await make_diverged_pair(stack, VERSIONS[0], config_inside=True)
        key = diverged.old.server.data_dir / "certs" / "host.key"
        key.parent.mkdir()
        key.write_text("mine")
        for path in (key.parent, key):
            chown_to_os_user(path)
        with (diverged.old.server.data_dir / "postgresql.conf").open("a") as file:
            file.write(f"ssl_key_file = '{key}'\n")
        await diverged.old.do(rewind(diverged))
        await assert_rejoined(diverged)
        assert key.read_text() == "mine"


@pytest.mark.parametrize("config_inside", [False, True])
async def test_rewind_fetches_the_wal_that_it_lacks_from_the_archive(config_inside: bool) -> None:
    async with AsyncExitStack() as stack:
        diverged = await make_diverged_pair(stack, VERSIONS[0], config_inside=config_inside, segments=2)
        old = diverged.old.server
        if not config_inside:
            require_postgres(old.bin_dir, 15, "pg_rewind --config-file")
        (old.data_dir / "standby.signal").unlink()
        archive = old.directory / "archive"
        shutil.copytree(old.data_dir / "pg_wal", archive)
        for path in (archive, *archive.iterdir()):
            chown_to_os_user(path)
        old.start()
        old.psql(f"ALTER SYSTEM SET restore_command = 'cp {archive}/%f %p'")
        current_segment = old.psql("SELECT pg_walfile_name(pg_current_wal_lsn())")
        old.stop()
        for path in (old.data_dir / "pg_wal").glob("?" * 24):
            if path.name < current_segment:
                path.unlink()
        await diverged.old.do(rewind(diverged))
        await assert_rejoined(diverged)


async def test_standby_that_was_ahead_of_the_timeline_switch_is_rewound() -> None:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(VERSIONS[0]))
        primary.start()
        servers = [stack.enter_context(standby_of(primary, node)) for node in ("new", "old")]
        primary.psql("CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
        primary.wait_streaming(2)
        new, old = [await stack.enter_async_context(member(server, node)) for server, node in zip(servers, ("new", "old"), strict=True)]
        await eventually_async(lambda: new.server.psql("SELECT count(*) FROM pg_class WHERE relname = 't'") == "1")
        await new.do(StopReceiving(new.instance, new.session))
        primary.psql("INSERT INTO t SELECT generate_series(1, 5000)")
        await eventually_async(lambda: old.server.psql("SELECT count(*) FROM t") == "5100")
        primary.kill()
        keep_wal_on_13(new.server)
        await new.do(Promote(new.instance, new.session))
        new.server.psql("INSERT INTO t VALUES (0)")
        old.server.psql("ALTER SYSTEM SET work_mem = '5MB'")
        diverged = DivergedPair(old, new)
        await old.do(rewind(diverged))
        await assert_rejoined(diverged)


async def test_clean_stop_before_a_rewind_is_not_limited_by_stop_timeout(oldest_diverged: DivergedPair) -> None:
    await rewind(oldest_diverged, stop_timeout_s=0.0).apply(oldest_diverged.old.guard)
    await assert_rejoined(oldest_diverged)


async def test_rewind_that_fails_before_writing_leaves_the_data_unchanged(oldest_diverged: DivergedPair) -> None:
    wrong_password = Login("quorate_rewind", "wrong")
    with pytest.raises(ActionError, match=r"cannot connect to .* as quorate_rewind: .*password authentication failed"):
        await rewind(oldest_diverged, rewind=wrong_password).apply(oldest_diverged.old.guard)
    unprivileged = Login("plain", PASSWORDS["plain"])
    with pytest.raises(ActionError, match=r"pg_rewind failed: .*permission denied"):
        await rewind(oldest_diverged, rewind=unprivileged).apply(oldest_diverged.old.guard)
    assert not saved_files.is_rewind_unfinished(oldest_diverged.old.server.data_dir)
    await oldest_diverged.old.do(rewind(oldest_diverged))
    await assert_rejoined(oldest_diverged)


async def test_member_is_not_rewound_to_a_server_that_is_no_longer_the_primary(oldest_diverged: DivergedPair) -> None:
    """The leader's last heartbeat reported a primary, but its host has restarted read-only, possibly from a snapshot."""
    old = oldest_diverged.old
    new = oldest_diverged.new
    await new.do(Stop(new.instance, new.session))
    await new.do(Start(new.instance, new.session))
    assert new.server.psql("SELECT pg_is_in_recovery()") == "t"
    await old.do(Start(old.instance, old.session))
    with pytest.raises(ActionError, match="not a primary"):
        await rewind(oldest_diverged).apply(old.guard)
    assert old.server.psql("SELECT count(*) FROM t") == "5100"


async def test_member_is_not_rewound_to_a_server_demoted_during_crash_recovery(oldest_diverged: DivergedPair) -> None:
    old = oldest_diverged.old
    new = oldest_diverged.new
    new.server.psql("CHECKPOINT")

    async def demote_upstream(step: str) -> None:
        if step == "recover":
            await new.do(Stop(new.instance, new.session))
            await new.do(Start(new.instance, new.session))

    with pytest.raises(ActionError, match="not a primary"):
        await rewind(oldest_diverged).apply(replace(old.guard, step=demote_upstream))
    await old.do(Start(old.instance, old.session))
    assert old.server.psql("SELECT count(*) FROM t") == "5100"


async def test_rewind_with_missing_wal_requires_a_base_backup(oldest_diverged: DivergedPair) -> None:
    """Regression: the start after the rewind waited forever. Before Postgres 18, pg_rewind removes WAL that the source lacks."""
    new = oldest_diverged.new.server
    for setting in ("min_wal_size = '32MB'", "wal_keep_size = 0"):
        new.psql(f"ALTER SYSTEM SET {setting}")
    new.psql("SELECT pg_reload_conf()")
    for _ in range(4):
        new.psql("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")
        new.psql("CHECKPOINT")
    with pytest.raises(ReinitRequired, match="new no longer has the WAL needed after the rewind"):
        await rewind(oldest_diverged, rejoin_timeout_s=20.0).apply(oldest_diverged.old.guard)
    assert (await read_offline(oldest_diverged.old.instance)).state is ControlState.ABSENT
    await oldest_diverged.old.do(copy(oldest_diverged))
    await assert_rejoined(oldest_diverged)


@pytest.mark.parametrize("step", ["recover", "start", "stop_receiving", "stop", "rewind", "settings", "follow"])
async def test_rewind_interrupted_at_any_step_is_repaired_by_the_next_agent(oldest_diverged: DivergedPair, step: str) -> None:
    guard, steps = crash_at(step)
    with pytest.raises(Crash):
        await rewind(oldest_diverged).apply(guard)
    assert steps[-1] == step
    await oldest_diverged.old.session.disconnect()
    if saved_files.is_rewind_unfinished(oldest_diverged.old.server.data_dir):
        assert (await read_offline(oldest_diverged.old.instance)).state is ControlState.ABSENT
        with pytest.raises(ActionError, match="needs a new base backup"):
            await rewind(oldest_diverged).apply(oldest_diverged.old.guard)
        with pytest.raises(ActionError, match="needs a new base backup"):
            await Start(oldest_diverged.old.instance, oldest_diverged.old.session).apply(oldest_diverged.old.guard)
        await oldest_diverged.old.do(copy(oldest_diverged))
    else:
        await oldest_diverged.old.do(rewind(oldest_diverged))
    await assert_rejoined(oldest_diverged)


# ------------------------------------------------------------------ copy


async def test_base_backup_replaces_the_data_directory_and_keeps_its_permissions(
    diverged: DivergedPair, record_property: Callable[[str, object], None]
) -> None:
    mode = diverged.old.server.data_dir.stat().st_mode
    owner = diverged.old.server.data_dir.stat().st_uid
    (diverged.old.server.data_dir / "left-behind").write_text("x")
    _, elapsed_ms = await diverged.old.timed(copy(diverged))
    assert await diverged.old.is_done(copy(diverged))
    await assert_rejoined(diverged)
    record_property("copy_ms", round(elapsed_ms))
    assert (diverged.old.server.data_dir.stat().st_mode, diverged.old.server.data_dir.stat().st_uid) == (mode, owner)
    assert not (diverged.old.server.data_dir / "left-behind").exists()
    leftovers = [path for path in diverged.old.server.directory.iterdir() if "quorate" in path.name]
    assert leftovers == [diverged.old.instance.passfile], "no staging files may remain"


async def test_first_start_after_a_base_backup_is_not_limited_by_start_timeout(oldest_diverged: DivergedPair) -> None:
    short_timeout = replace(oldest_diverged.old.instance, start_timeout_s=0.01)
    await Copy(short_timeout, oldest_diverged.old.session, oldest_diverged.new.upstream).apply(oldest_diverged.old.guard)
    await assert_rejoined(oldest_diverged)


async def test_base_backup_does_not_stream_under_the_node_name(oldest_diverged: DivergedPair) -> None:
    """pg_basebackup streams WAL too. Under the node's name it would count as a sync standby and could be elected with partial data."""
    old = oldest_diverged.old
    new = oldest_diverged.new
    new.server.psql("ALTER SYSTEM SET log_connections = on")
    new.server.psql("SELECT pg_reload_conf()")
    await copy(oldest_diverged)._fetch()
    log = new.server.log_file.read_text()
    names = re.findall(r"replication connection authorized: .*application_name=(.+)", log)
    assert names
    assert old.instance.node not in names


@pytest.mark.parametrize("step", ["stop", "fetch", "swap", "start", "follow"])
async def test_base_backup_interrupted_at_any_step_is_finished_by_the_next_agent(oldest_diverged: DivergedPair, step: str) -> None:
    guard, steps = crash_at(step)
    with pytest.raises(Crash):
        await copy(oldest_diverged).apply(guard)
    assert steps[-1] == step
    await oldest_diverged.old.session.disconnect()
    await oldest_diverged.old.do(copy(oldest_diverged))
    await assert_rejoined(oldest_diverged)


@pytest.mark.parametrize("inside", [False, True])
async def test_interrupted_directory_swap_prevents_a_start_and_is_resumed(
    oldest_diverged: DivergedPair, monkeypatch: pytest.MonkeyPatch, inside: bool
) -> None:
    """Crash the agent at successive renames and removals of the swap. With `inside`, the data directory acts as a mount point."""
    data_dir = oldest_diverged.old.server.data_dir
    if inside:
        monkeypatch.setattr(rejoin, "staging_directory", lambda directory: directory / rejoin.STAGING_NAME)
    guard, _ = crash_at("swap")
    with pytest.raises(Crash):
        await copy(oldest_diverged).apply(guard)
    for after in range(0, 60, 7):
        for name in ("unlink", "rename"):
            if (rejoin.staging_directory(data_dir) / "global").exists():
                run_until_crash(monkeypatch, name, after, lambda: rejoin.swap(data_dir))
            if (rejoin.staging_directory(data_dir) / "global").exists():
                assert rejoin.is_swap_unfinished(data_dir) or after == 0
                await assert_cannot_start(oldest_diverged.old)
    await oldest_diverged.old.do(copy(oldest_diverged))
    await assert_rejoined(oldest_diverged)


async def assert_cannot_start(old: Member) -> None:
    if not (old.server.data_dir / "global" / "pg_control").exists():
        with pytest.raises(ActionError, match="not contain a complete database cluster"):
            await Start(old.instance, old.session).apply(old.guard)


async def test_swap_removes_nothing_without_a_complete_base_backup(oldest_diverged: DivergedPair) -> None:
    with pytest.raises(ActionError, match="was not removed"):
        rejoin.swap(oldest_diverged.old.server.data_dir)
    assert (oldest_diverged.old.server.data_dir / "global" / "pg_control").exists()


def run_until_crash(monkeypatch: pytest.MonkeyPatch, name: str, after: int, work: Callable[[], None]) -> None:
    """Run `work`, and abort it with a simulated crash after `after` calls of the Path method `name`."""
    original = getattr(Path, name)
    calls_left = after

    def count_down(self: Path, *arguments: object, **keywords: object) -> object:
        nonlocal calls_left
        calls_left -= 1
        if calls_left < 0:
            raise Crash(name)
        return original(self, *arguments, **keywords)

    with monkeypatch.context() as patch:
        patch.setattr(Path, name, count_down)
        try:
            work()
        except Crash:
            return


async def test_new_member_without_data_gets_a_base_backup(oldest_diverged: DivergedPair) -> None:
    with new_server(VERSIONS[0]) as server:
        rejoin.shutil.rmtree(server.data_dir)
        async with member(server, "fresh") as fresh:
            assert (await read_offline(fresh.instance)).state is ControlState.ABSENT
            await fresh.do(Copy(fresh.instance, fresh.session, oldest_diverged.new.upstream))
            assert server.psql("SELECT count(*) FROM t") == "101"
            assert server.data_dir.stat().st_uid == server.directory.stat().st_uid


async def test_clone_that_gets_the_configuration_file_of_its_upstream_keeps_its_own_port() -> None:
    with new_server(VERSIONS[0]) as primary, new_server(VERSIONS[0]) as server:
        primary.start()
        (primary.data_dir / "postgresql.conf").write_text(primary.config_file.read_text().replace("data_directory", "#"))
        rejoin.shutil.rmtree(server.data_dir)
        instance = replace(instance_of(server, "fresh", config_inside=True), socket_dir=primary.socket_dir)
        session = PostgresSession(instance)
        await Copy(instance, session, Upstream("old", primary.host, primary.port)).apply(Guard())
        assert (await session.rows("SHOW port"))[0][0] == str(server.port)
        await Stop(instance, session).apply(Guard())


async def test_cluster_nested_in_the_data_directory_is_not_replaced(oldest_diverged: DivergedPair) -> None:
    with new_server(VERSIONS[0]) as server:
        moved = server.data_dir.rename(server.directory / "moved")
        saved_files.make_private_directory(server.data_dir, moved.stat())
        nested = moved.rename(server.data_dir / "pgdata")
        async with member(server, "fresh") as fresh:
            with pytest.raises(ActionError, match=str(nested)):
                await Copy(fresh.instance, fresh.session, oldest_diverged.new.upstream).apply(fresh.guard)
        assert (nested / "global" / "pg_control").is_file()


async def test_unreachable_upstream_leaves_the_old_data_intact(oldest_diverged: DivergedPair) -> None:
    before = sorted(path.name for path in oldest_diverged.old.server.data_dir.iterdir() if "postmaster" not in path.name)
    unreachable_copy = Copy(oldest_diverged.old.instance, oldest_diverged.old.session, Upstream("new", "127.0.0.1", free_port()))
    with pytest.raises(ActionError, match=r"new at 127.0.0.1"):
        await unreachable_copy.apply(oldest_diverged.old.guard)
    assert sorted(path.name for path in oldest_diverged.old.server.data_dir.iterdir() if "postmaster" not in path.name) == before


async def test_leftover_pg_basebackup_is_killed_before_a_new_one_starts(oldest_diverged: DivergedPair) -> None:
    """pg_basebackup outlives a killed agent, and two of them in one directory would corrupt the copy."""
    old = oldest_diverged.old
    running = asyncio.ensure_future(copy(oldest_diverged).apply(old.guard))
    await eventually_async(lambda: "fetch" in old.steps)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    await old.session.disconnect()
    await old.do(copy(oldest_diverged))
    await assert_rejoined(oldest_diverged)


async def test_lack_of_disk_space_is_reported_before_the_base_backup_starts(
    oldest_diverged: DivergedPair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rejoin, "SPARE_BYTES", 1 << 60)
    with pytest.raises(ActionError, match=r"not enough disk space for a base backup in .*: [\d.]+ \w*B free, [\d.]+ \w*B needed"):
        await copy(oldest_diverged).apply(oldest_diverged.old.guard)
    assert (oldest_diverged.old.server.data_dir / "global" / "pg_control").exists()


def leave_space_for_one_copy(monkeypatch: pytest.MonkeyPatch, data_dir: Path) -> None:
    """Simulate a volume that has 4 MiB free, plus the space of any old tables that are removed."""
    size_bytes = rejoin.tables_bytes(data_dir) + (4 << 20)
    monkeypatch.setattr(rejoin, "SPARE_BYTES", 0)
    monkeypatch.setattr(rejoin.shutil, "disk_usage", lambda _: SimpleNamespace(free=size_bytes - rejoin.tables_bytes(data_dir)))


@pytest.mark.parametrize("local_data", ["redundant", "the only other copy", "diverged", "delayed"])
async def test_old_data_is_deleted_to_make_space_for_a_base_backup_only_if_it_is_redundant(
    local_data: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(VERSIONS[0]))
        primary.start()
        delay = {"recovery_min_apply_delay": "1ms"} if local_data == "delayed" else {}
        servers = {"a": primary, "b": stack.enter_context(standby_of(primary, "b", settings=delay))}
        servers["c"] = stack.enter_context(standby_of(primary, "c"))
        a, b, c = [await stack.enter_async_context(member(server, node)) for node, server in servers.items()]
        await b.do(StopReceiving(b.instance, b.session))
        if local_data == "diverged":
            await b.do(Promote(b.instance, b.session))
            await b.do(Stop(b.instance, b.session))
            await b.do(Start(b.instance, b.session))
        if local_data != "the only other copy":
            await c.do(Follow(c.instance, c.session, a.upstream))
        primary.psql("CREATE TABLE t AS SELECT 7 AS i")
        ahead = "SELECT count(*) FROM pg_replication_slots WHERE restart_lsn >= pg_current_wal_flush_lsn()"
        await eventually_async(lambda: local_data == "the only other copy" or primary.psql(ahead) == "1")
        leave_space_for_one_copy(monkeypatch, b.server.data_dir)
        if local_data != "redundant":
            with pytest.raises(ActionError, match=r"not enough disk space .* The old data is kept"):
                await Copy(b.instance, b.session, a.upstream).apply(b.guard)
            assert b.server.psql("SELECT pg_is_in_recovery()") == "t"
            return
        with pytest.raises(Crash):
            await Copy(b.instance, b.session, a.upstream).apply(crash_at("fetch")[0])
        assert not (await read_offline(b.instance)).initialised
        await b.do(Copy(b.instance, b.session, a.upstream))
        assert b.server.psql("SELECT i FROM t") == "7"


async def test_base_backup_keeps_tablespaces_and_wal_on_their_own_disks(diverged: DivergedPair) -> None:
    """Regression: pg_basebackup refuses a non-empty directory, so every base backup stopped the member and then failed."""
    old = diverged.old.server
    new = diverged.new.server
    disks = make_server_dir("q-pg-disks-")
    try:
        for name in ("fast", "wal"):
            (disks / name).mkdir()
            chown_to_os_user(disks / name)
        shutil.copytree(old.data_dir / "pg_wal", disks / "wal", dirs_exist_ok=True)
        shutil.rmtree(old.data_dir / "pg_wal")
        (old.data_dir / "pg_wal").symlink_to(disks / "wal")
        new.psql(f"CREATE TABLESPACE fast LOCATION '{disks / 'fast'}'")
        new.psql("CREATE TABLE f TABLESPACE fast AS SELECT 1 AS i")
        for number in (1, 2, 1):
            await diverged.old.do(copy(diverged))
            assert old.psql("SELECT i FROM f") == "1"
            assert (old.data_dir / "pg_wal").readlink() == disks / "wal" / f"quorate-old-{number}"
            assert [path.name for path in (disks / "wal").iterdir()] == [f"quorate-old-{number}"]
            assert sorted(path.name.split("_")[0] for path in (disks / "fast").iterdir()) == ["PG", f"quorate-old-{number}"]
        await assert_rejoined(diverged)
    finally:
        old.kill()
        new.kill()
        shutil.rmtree(disks)


async def test_tablespace_shared_by_two_servers_is_not_removed(oldest_diverged: DivergedPair) -> None:
    """Both servers run on one host, and the standby replayed CREATE TABLESPACE with the same location."""
    old = oldest_diverged.old.server
    new = oldest_diverged.new.server
    fast = make_server_dir("q-pg-fast-")
    try:
        new.psql(f"CREATE TABLESPACE fast LOCATION '{fast}'")
        oid = new.psql("SELECT oid FROM pg_tablespace WHERE spcname = 'fast'")
        (old.data_dir / "pg_tblspc" / oid).symlink_to(fast)
        with pytest.raises(ActionError, match=r"share the tablespace directory /"):
            await copy(oldest_diverged).apply(oldest_diverged.old.guard)
        assert "stop" not in oldest_diverged.old.steps
    finally:
        new.kill()
        shutil.rmtree(fast)
