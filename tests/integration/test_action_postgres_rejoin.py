"""Tests of Rewind and Copy with real servers: a diverged member streams again, is never writable, and survives interruption."""

from __future__ import annotations

import asyncio
import re
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from actions.base import ActionError, ReinitRequired
from actions.instance import Login
from actions.postgres import keep, rejoin
from actions.postgres.files import is_sealed, newest_timeline
from actions.postgres.instance import Upstream
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.offline import ControlState, read_offline
from actions.postgres.promotion import Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from tests.polling import eventually_async
from tests.servers.postgres import PASSWORDS, chown_to_os_user, free_port, oldest_and_newest, server_folder
from tests.servers.postgres_member import Crash, Member, crash_at, member, new_server, standby_of

VERSIONS = oldest_and_newest()
Make = Callable[..., Rewind | Copy]


@dataclass
class Split:
    """`old` was killed with rows that `new` never received. `new` has since been promoted."""

    old: Member
    new: Member


@pytest.fixture(params=VERSIONS[-1:])
async def split(request: pytest.FixtureRequest) -> AsyncIterator[Split]:
    async with AsyncExitStack() as stack:
        yield await make_split(stack, request.param)


@pytest.fixture
async def one_split() -> AsyncIterator[Split]:
    async with AsyncExitStack() as stack:
        yield await make_split(stack, VERSIONS[0])


async def make_split(stack: AsyncExitStack, version: str, *, config_inside: bool = False) -> Split:
    primary = stack.enter_context(new_server(version, config_inside=config_inside))
    old = await stack.enter_async_context(member(primary, "old", config_inside=config_inside))
    await old.do(Start(old.instance, old.session))
    await old.do(Promote(old.instance, old.session))
    primary.psql("CREATE TABLE t AS SELECT generate_series(1, 100) AS i")
    standby = stack.enter_context(standby_of(primary, "new", config_inside=config_inside))
    primary.wait_streaming(1)
    new = await stack.enter_async_context(member(standby, "new", config_inside=config_inside))
    await new.do(StopReceiving(new.instance, new.session))
    primary.psql("ALTER SYSTEM SET work_mem = '5MB'")
    primary.psql("INSERT INTO t SELECT generate_series(1, 5000)")
    primary.kill()
    await new.do(Promote(new.instance, new.session))
    standby.psql("INSERT INTO t VALUES (0)")
    old.steps.clear()
    return Split(old, new)


def rewind(split: Split, **changes: object) -> Rewind:
    instance = replace(split.old.instance, **changes)  # type: ignore[arg-type]
    return Rewind(instance, split.old.session, split.new.upstream)


def copy(split: Split) -> Copy:
    return Copy(split.old.instance, split.old.session, split.new.upstream)


def never_writable(each: Member) -> None:
    """Assert that the server has not left recovery since its last start."""
    log = each.server.log()
    assert "database system is ready to accept connections" not in log.split("starting PostgreSQL")[-1]


async def has_come_back(split: Split) -> None:
    split.new.server.psql("INSERT INTO t VALUES (1)")
    await eventually_async(lambda: split.old.server.psql("SELECT count(*) FROM t") == "102")
    assert split.old.server.psql("SELECT pg_is_in_recovery()") == "t"
    assert is_sealed(split.old.server.data_dir)
    assert newest_timeline(split.old.server.data_dir) == newest_timeline(split.new.server.data_dir)
    assert split.old.server.psql("SHOW work_mem") == "5MB", "its own settings were replaced by the source's"
    assert split.old.server.psql("SHOW synchronous_standby_names") == ""
    assert split.old.server.psql("SHOW port") == str(split.old.server.port)
    assert not keep.is_rewind_unfinished(split.old.server.data_dir)
    never_writable(split.old)


# ------------------------------------------------------------------ rewind


async def test_a_killed_primary_with_rows_of_its_own_is_rewound(split: Split, record_property: Callable[[str, object], None]) -> None:
    _, took_ms = await split.old.timed(rewind(split))
    await has_come_back(split)
    record_property("rewind_ms", round(took_ms))
    assert await split.old.has(rewind(split))


async def test_a_rewind_keeps_the_own_configuration_inside_the_data_directory() -> None:
    async with AsyncExitStack() as stack:
        split = await make_split(stack, VERSIONS[0], config_inside=True)
        await split.old.do(rewind(split))
        await has_come_back(split)


async def test_a_standby_that_was_ahead_of_the_switch_is_rewound() -> None:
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
        await new.do(Promote(new.instance, new.session))
        new.server.psql("INSERT INTO t VALUES (0)")
        old.server.psql("ALTER SYSTEM SET work_mem = '5MB'")
        split = Split(old, new)
        await old.do(rewind(split))
        await has_come_back(split)


async def test_a_rewind_gives_the_orderly_stop_before_it_all_its_time(one_split: Split) -> None:
    await rewind(one_split, stop_timeout_s=0.0).apply(one_split.old.guard)
    await has_come_back(one_split)


async def test_a_rewind_that_failed_before_it_wrote_leaves_everything_as_it_was(one_split: Split) -> None:
    wrong = Login("quorate_rewind", "wrong")
    with pytest.raises(ActionError, match=r"cannot connect to .* as quorate_rewind: .*password authentication failed"):
        await rewind(one_split, rewind=wrong).apply(one_split.old.guard)
    plain = Login("plain", PASSWORDS["plain"])
    with pytest.raises(ActionError, match=r"pg_rewind failed: .*permission denied"):
        await rewind(one_split, rewind=plain).apply(one_split.old.guard)
    assert not keep.is_rewind_unfinished(one_split.old.server.data_dir)
    await one_split.old.do(rewind(one_split))
    await has_come_back(one_split)


async def test_a_member_is_not_rewound_to_a_server_that_is_no_longer_the_primary(one_split: Split) -> None:
    """The leader's last heartbeat reported a primary, but its host has restarted read-only, possibly from a snapshot."""
    old = one_split.old
    new = one_split.new
    await new.do(Stop(new.instance, new.session))
    await new.do(Start(new.instance, new.session))
    assert new.server.psql("SELECT pg_is_in_recovery()") == "t"
    await old.do(Start(old.instance, old.session))
    with pytest.raises(ActionError, match="not a primary"):
        await rewind(one_split).apply(old.guard)
    assert old.server.psql("SELECT count(*) FROM t") == "5100"


async def test_a_member_is_not_rewound_to_a_server_that_becomes_a_standby_during_the_replay(one_split: Split) -> None:
    old = one_split.old
    new = one_split.new
    new.server.psql("CHECKPOINT")

    async def demote_upstream(step: str) -> None:
        if step == "recover":
            await new.do(Stop(new.instance, new.session))
            await new.do(Start(new.instance, new.session))

    with pytest.raises(ActionError, match="not a primary"):
        await rewind(one_split).apply(replace(old.guard, step=demote_upstream))
    await old.do(Start(old.instance, old.session))
    assert old.server.psql("SELECT count(*) FROM t") == "5100"


async def test_a_rewind_that_nobody_has_the_wal_for_gives_way_to_a_copy(one_split: Split) -> None:
    """Regression: the start after the rewind waited forever. Before Postgres 18, pg_rewind removes WAL that the source lacks."""
    new = one_split.new.server
    for setting in ("min_wal_size = '32MB'", "wal_keep_size = 0"):
        new.psql(f"ALTER SYSTEM SET {setting}")
    new.psql("SELECT pg_reload_conf()")
    for _ in range(4):
        new.psql("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()")
        new.psql("CHECKPOINT")
    with pytest.raises(ReinitRequired, match="new no longer has the WAL needed after the rewind"):
        await rewind(one_split, rejoin_timeout_s=20.0).apply(one_split.old.guard)
    assert (await read_offline(one_split.old.instance)).state is ControlState.ABSENT
    await one_split.old.do(copy(one_split))
    await has_come_back(one_split)


@pytest.mark.parametrize("step", ["recover", "start", "stop_receiving", "stop", "rewind", "settings", "follow"])
async def test_an_agent_that_dies_in_a_rewind_leaves_what_the_next_one_mends(one_split: Split, step: str) -> None:
    guard, noted = crash_at(step)
    with pytest.raises(Crash):
        await rewind(one_split).apply(guard)
    assert noted[-1] == step
    await one_split.old.session.disconnect()
    if keep.is_rewind_unfinished(one_split.old.server.data_dir):
        assert (await read_offline(one_split.old.instance)).state is ControlState.ABSENT
        with pytest.raises(ActionError, match="needs a new base backup"):
            await rewind(one_split).apply(one_split.old.guard)
        with pytest.raises(ActionError, match="needs a new base backup"):
            await Start(one_split.old.instance, one_split.old.session).apply(one_split.old.guard)
        await one_split.old.do(copy(one_split))
    else:
        await one_split.old.do(rewind(one_split))
    await has_come_back(one_split)


# ------------------------------------------------------------------ copy


async def test_a_copy_replaces_everything(split: Split, record_property: Callable[[str, object], None]) -> None:
    mode = split.old.server.data_dir.stat().st_mode
    owner = split.old.server.data_dir.stat().st_uid
    (split.old.server.data_dir / "left-behind").write_text("x")
    _, took_ms = await split.old.timed(copy(split))
    assert await split.old.has(copy(split))
    await has_come_back(split)
    record_property("copy_ms", round(took_ms))
    assert (split.old.server.data_dir.stat().st_mode, split.old.server.data_dir.stat().st_uid) == (mode, owner)
    assert not (split.old.server.data_dir / "left-behind").exists()
    left = [path for path in split.old.server.directory.iterdir() if "quorate" in path.name]
    assert left == [split.old.instance.passfile], "no staging files may remain"


async def test_a_copys_first_start_has_as_much_time_as_the_copy(one_split: Split) -> None:
    hasty = replace(one_split.old.instance, start_timeout_s=0.01)
    await Copy(hasty, one_split.old.session, one_split.new.upstream).apply(one_split.old.guard)
    await has_come_back(one_split)


async def test_a_copy_is_no_standby_until_it_is_whole(one_split: Split) -> None:
    """pg_basebackup streams WAL too. Under the node's name it would count as a sync standby and could be elected with partial data."""
    old = one_split.old
    new = one_split.new
    new.server.psql("ALTER SYSTEM SET log_connections = on")
    new.server.psql("SELECT pg_reload_conf()")
    await copy(one_split)._fetch()
    said = new.server.log_file.read_text(encoding="utf-8")
    names = re.findall(r"replication connection authorized: .*application_name=(.+)", said)
    assert names
    assert old.instance.node not in names


@pytest.mark.parametrize("step", ["stop", "fetch", "swap", "start", "follow"])
async def test_an_agent_that_dies_in_a_copy_is_finished_by_the_next(one_split: Split, step: str) -> None:
    guard, noted = crash_at(step)
    with pytest.raises(Crash):
        await copy(one_split).apply(guard)
    assert noted[-1] == step
    await one_split.old.session.disconnect()
    await one_split.old.do(copy(one_split))
    await has_come_back(one_split)


@pytest.mark.parametrize("inside", [False, True])
async def test_a_swap_that_breaks_off_anywhere_cannot_be_started_and_is_gone_on_with(
    one_split: Split, monkeypatch: pytest.MonkeyPatch, inside: bool
) -> None:
    """Crash the agent at successive renames and removals of the swap. With `inside`, the data directory acts as a mount point."""
    data_dir = one_split.old.server.data_dir
    if inside:
        monkeypatch.setattr(rejoin, "staging_directory", lambda folder: folder / rejoin.STAGING_NAME)
    guard, _ = crash_at("swap")
    with pytest.raises(Crash):
        await copy(one_split).apply(guard)
    for after in range(0, 60, 7):
        for name in ("unlink", "rename"):
            if (rejoin.staging_directory(data_dir) / "global").exists():
                breaks_off(monkeypatch, name, after, lambda: rejoin.swap(data_dir))
            if (rejoin.staging_directory(data_dir) / "global").exists():
                assert rejoin.is_swap_unfinished(data_dir) or after == 0
                await cannot_start(one_split.old)
    await one_split.old.do(copy(one_split))
    await has_come_back(one_split)


async def cannot_start(old: Member) -> None:
    if not (old.server.data_dir / "global" / "pg_control").exists():
        with pytest.raises(ActionError, match="not contain a complete database cluster"):
            await Start(old.instance, old.session).apply(old.guard)


async def test_without_a_complete_copy_nothing_is_removed(one_split: Split) -> None:
    with pytest.raises(ActionError, match="was not removed"):
        rejoin.swap(one_split.old.server.data_dir)
    assert (one_split.old.server.data_dir / "global" / "pg_control").exists()


def breaks_off(monkeypatch: pytest.MonkeyPatch, name: str, after: int, work: Callable[[], None]) -> None:
    """Run `work`, and raise Crash once it has called the Path method `name` more than `after` times."""
    true = getattr(Path, name)
    left = after

    def counted(self: Path, *arguments: object, **more: object) -> object:
        nonlocal left
        left -= 1
        if left < 0:
            raise Crash(name)
        return true(self, *arguments, **more)

    with monkeypatch.context() as patch:
        patch.setattr(Path, name, counted)
        try:
            work()
        except Crash:
            return


async def test_a_new_member_without_any_data_is_copied(one_split: Split) -> None:
    with new_server(VERSIONS[0]) as server:
        rejoin.shutil.rmtree(server.data_dir)
        async with member(server, "fresh") as fresh:
            assert (await read_offline(fresh.instance)).state is ControlState.ABSENT
            await fresh.do(Copy(fresh.instance, fresh.session, one_split.new.upstream))
            assert server.psql("SELECT count(*) FROM t") == "101"
            assert server.data_dir.stat().st_uid == server.directory.stat().st_uid


async def test_a_cluster_below_the_data_directory_is_not_replaced(one_split: Split) -> None:
    with new_server(VERSIONS[0]) as server:
        moved = server.data_dir.rename(server.directory / "moved")
        rejoin.keep.make_private_directory(server.data_dir, moved.stat())
        nested = moved.rename(server.data_dir / "pgdata")
        async with member(server, "fresh") as fresh:
            with pytest.raises(ActionError, match=str(nested)):
                await Copy(fresh.instance, fresh.session, one_split.new.upstream).apply(fresh.guard)
        assert (nested / "global" / "pg_control").is_file()


async def test_an_upstream_that_is_away_costs_nothing_of_the_old_data(one_split: Split) -> None:
    before = sorted(path.name for path in one_split.old.server.data_dir.iterdir() if "postmaster" not in path.name)
    away = Copy(one_split.old.instance, one_split.old.session, Upstream("new", "127.0.0.1", free_port()))
    with pytest.raises(ActionError, match=r"new at 127.0.0.1"):
        await away.apply(one_split.old.guard)
    assert sorted(path.name for path in one_split.old.server.data_dir.iterdir() if "postmaster" not in path.name) == before


async def test_a_leftover_copy_of_a_killed_agent_is_ended_first(one_split: Split) -> None:
    """pg_basebackup outlives a killed agent, and two of them in one directory would corrupt the copy."""
    old = one_split.old
    running = asyncio.ensure_future(copy(one_split).apply(old.guard))
    await eventually_async(lambda: "fetch" in old.steps)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    await old.session.disconnect()
    await old.do(copy(one_split))
    await has_come_back(one_split)


async def test_no_room_is_said_before_anything_is_fetched(one_split: Split, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rejoin, "SPARE_BYTES", 1 << 60)
    with pytest.raises(ActionError, match=r"not enough disk space for a base backup in .*: [\d.]+ \w*B free, [\d.]+ \w*B needed"):
        await copy(one_split).apply(one_split.old.guard)
    assert (one_split.old.server.data_dir / "global" / "pg_control").exists()


def leave_space_for_one_copy(monkeypatch: pytest.MonkeyPatch, data_dir: Path) -> None:
    """Simulate a volume that has 4 MiB free, plus the space of any old tables that are removed."""
    size_bytes = rejoin.tables_bytes(data_dir) + (4 << 20)
    monkeypatch.setattr(rejoin, "SPARE_BYTES", 0)
    monkeypatch.setattr(rejoin.shutil, "disk_usage", lambda _: SimpleNamespace(free=size_bytes - rejoin.tables_bytes(data_dir)))


@pytest.mark.parametrize("own_data", ["redundant", "the only other copy", "diverged", "delayed"])
async def test_without_space_for_two_copies_only_redundant_data_is_removed(own_data: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async with AsyncExitStack() as stack:
        primary = stack.enter_context(new_server(VERSIONS[0]))
        primary.start()
        delay = {"recovery_min_apply_delay": "1ms"} if own_data == "delayed" else {}
        servers = {"a": primary, "b": stack.enter_context(standby_of(primary, "b", settings=delay))}
        servers["c"] = stack.enter_context(standby_of(primary, "c"))
        a, b, c = [await stack.enter_async_context(member(server, node)) for node, server in servers.items()]
        await b.do(StopReceiving(b.instance, b.session))
        if own_data == "diverged":
            await b.do(Promote(b.instance, b.session))
            await b.do(Stop(b.instance, b.session))
            await b.do(Start(b.instance, b.session))
        if own_data != "the only other copy":
            await c.do(Follow(c.instance, c.session, a.upstream))
        primary.psql("CREATE TABLE t AS SELECT 7 AS i")
        ahead = "SELECT count(*) FROM pg_replication_slots WHERE restart_lsn >= pg_current_wal_flush_lsn()"
        await eventually_async(lambda: own_data == "the only other copy" or primary.psql(ahead) == "1")
        leave_space_for_one_copy(monkeypatch, b.server.data_dir)
        if own_data != "redundant":
            with pytest.raises(ActionError, match=r"not enough disk space .* The old data is kept"):
                await Copy(b.instance, b.session, a.upstream).apply(b.guard)
            assert b.server.psql("SELECT pg_is_in_recovery()") == "t"
            return
        with pytest.raises(Crash):
            await Copy(b.instance, b.session, a.upstream).apply(crash_at("fetch")[0])
        assert not (await read_offline(b.instance)).initialised
        await b.do(Copy(b.instance, b.session, a.upstream))
        assert b.server.psql("SELECT i FROM t") == "7"


async def test_a_copy_keeps_tablespaces_and_wal_on_their_own_disks(split: Split) -> None:
    """Regression: pg_basebackup refuses a non-empty directory, so every base backup stopped the member and then failed."""
    old = split.old.server
    new = split.new.server
    disks = server_folder("q-pg-disks-")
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
            await split.old.do(copy(split))
            assert old.psql("SELECT i FROM f") == "1"
            assert (old.data_dir / "pg_wal").readlink() == disks / "wal" / f"quorate-old-{number}"
            assert [path.name for path in (disks / "wal").iterdir()] == [f"quorate-old-{number}"]
            assert sorted(path.name.split("_")[0] for path in (disks / "fast").iterdir()) == ["PG", f"quorate-old-{number}"]
        await has_come_back(split)
    finally:
        old.kill()
        new.kill()
        shutil.rmtree(disks)


async def test_a_tablespace_that_two_servers_share_is_not_removed(one_split: Split) -> None:
    """Both servers run on one host, and the standby replayed CREATE TABLESPACE with the same location."""
    old = one_split.old.server
    new = one_split.new.server
    fast = server_folder("q-pg-fast-")
    try:
        new.psql(f"CREATE TABLESPACE fast LOCATION '{fast}'")
        oid = new.psql("SELECT oid FROM pg_tablespace WHERE spcname = 'fast'")
        (old.data_dir / "pg_tblspc" / oid).symlink_to(fast)
        with pytest.raises(ActionError, match=r"share the tablespace directory /"):
            await copy(one_split).apply(one_split.old.guard)
        assert "stop" not in one_split.old.steps
    finally:
        new.kill()
        shutil.rmtree(fast)
