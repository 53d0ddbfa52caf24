"""Tests of staging, installing and cloning from a backup, with real pgBackRest and Postgres."""

import contextlib
import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.disk_space import OutOfSpace
from actions.postgres import files, install, replaced_data
from actions.postgres.archive_history import History
from actions.postgres.clone import Clone
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.pgbackrest import Stanza
from actions.postgres.promotion import Promote
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target
from actions.postgres.stage import Stage, Supervision
from tests.polling import eventually
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer, chown_to_os_user, copy_new_cluster, processes_in
from tests.servers.postgres_member import Crash, Member, member

pytestmark = pytest.mark.extended


@dataclass
class Environment:
    repositories: Repositories
    node: Member
    stanza: Stanza
    stage: Stage

    def sql(self, statement: str) -> str:
        return self.node.server.psql(statement)

    def now(self) -> float:
        return float(self.sql("SELECT extract(epoch FROM clock_timestamp())"))

    async def back_up(self) -> None:
        await self.stanza.back_up(1, "full", from_standby=False, on_progress=lambda _: None)

    async def insert(self, number: int) -> None:
        """Insert a row, then switch the WAL segment and wait until it is archived."""
        self.sql(f"INSERT INTO t VALUES ({number})")  # noqa: S608
        await self.stanza.check()

    @property
    def history(self) -> History:
        timeline = files.newest_timeline(self.node.server.data_dir)
        return History(timeline, files.read_history(self.node.server.data_dir, timeline))

    async def query_staged(self, statement: str = "SELECT array_agg(n ORDER BY n) FROM t") -> object:
        session = self.stage.session()
        try:
            return (await session.rows(statement))[0][0]
        finally:
            await session.disconnect()


@pytest.fixture
async def env() -> AsyncIterator[Environment]:
    with Repositories() as repositories, PostgresServer(settings={"track_commit_timestamp": "on"}) as server:
        repositories.options |= {"delta": "y", "link-all": "y", "db-include": "none"}  # none of them may apply to a stage
        repositories.options["job-retry"] = "0"
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.write_config()
        server.start()
        server.psql("CREATE TABLE t (n int)")
        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            await stanza.create()
            stage = Stage(stanza, server.directory / "stage")
            try:
                yield Environment(repositories, node, stanza, stage)
            finally:
                await stage.discard()


@pytest.fixture
def other_disk() -> Iterator[Path]:
    """Provide a directory in /tmp. It is on a different file system from the test servers when they run in /dev/shm."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        chown_to_os_user(Path(name))
        yield Path(name)


async def test_restore_reaches_the_newest_rows_despite_skipped_timelines_and_test_restores(env: Environment) -> None:
    node = env.node
    server = env.node.server
    await env.back_up()
    await env.insert(1)
    await node.do(Stop(node.instance, node.session))
    server.settings["max_connections"] = "80"  # the replay has to be restarted with this
    server.write_config()
    await node.do(Start(node.instance, node.session))
    assert (await node.do(Promote(node.instance, node.session, highest_timeline=2))).timeline == 3
    await env.insert(2)
    await env.stage.restore(await find_source(env.stanza), Target())
    assert await env.query_staged() == [1, 2]

    await env.stage.finish(0)
    with PostgresServer() as foreign:
        env.repositories.configure(foreign)
        env.stage.instance.data_dir.rename(foreign.data_dir)
        files.unseal(foreign.data_dir)
        foreign.write_config()
        foreign.start()
        foreign.psql("INSERT INTO t VALUES (99)")
        stanza = replace(env.stanza, config=env.repositories.configure(foreign))
        await stanza.push(files.history_path(foreign.data_dir, 4), 1)
        await stanza.check()
    await env.insert(3)
    with pytest.raises(ActionError, match=r"timeline 3, which left 1 .*timeline 4, which left 3 .*--timeline"):
        await find_source(env.stanza)
    for timeline, rows in ((env.history, [1, 2, 3]), (4, [1, 2, 99])):
        await env.stage.restore(await find_source(env.stanza, Search(timeline=timeline)), Target())
        assert await env.query_staged() == rows
        assert await env.query_staged("SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)") == "00000005"


async def test_staged_restore_writes_only_inside_its_directory(env: Environment, other_disk: Path) -> None:
    for name in ("old", "new"):
        (other_disk / name).mkdir()
        chown_to_os_user(other_disk / name)
    env.sql(f"CREATE TABLESPACE old LOCATION '{other_disk / 'old'}'")
    env.sql("ALTER TABLE t SET TABLESPACE old")
    await env.back_up()
    await env.insert(1)
    env.sql("SELECT pg_create_restore_point('here')")
    await env.insert(2)
    env.sql("CHECKPOINT")

    def modification_times() -> dict[Path, int]:
        paths = (*other_disk.rglob("*"), *env.repositories.path().rglob("*"))
        return {path: path.stat().st_mtime_ns for path in paths}

    before = modification_times()
    source = await find_source(env.stanza, Search(timeline=env.history))
    env.stage = Stage(env.stanza, env.stage.directory.with_name(f"a name that's too long for a socket {'.' * 80}"))
    try:
        replayed = await env.stage.restore(source, Target(restore_point="here"))
        assert (replayed.is_promoted, await env.query_staged(), await env.query_staged("SHOW listen_addresses")) == (False, [1], "")
        await env.stage.close()
        assert (await env.stage.resume()).lsn == replayed.lsn
    finally:
        await env.stage.discard()
    assert (modification_times(), env.stage.directory.exists(), processes_in(env.stage.instance.data_dir)) == (before, False, ())

    env.stage = Stage(env.stanza, env.node.server.directory / "stage")
    with pytest.raises(OutOfSpace):
        await Stage(env.stanza, env.stage.directory, Supervision(reserve_bytes=1 << 60)).restore(source, Target())
    env.sql(f"CREATE TABLESPACE new LOCATION '{other_disk / 'new'}'")
    with pytest.raises(ActionError, match="newer than the backup"):
        await env.stage.restore(source, Target())


@pytest.mark.parametrize("linked", ["data", "data/pg_wal"])
async def test_installing_a_restore_keeps_the_replaced_data_even_on_another_file_system(
    env: Environment, other_disk: Path, linked: str, monkeypatch
) -> None:
    node = env.node
    server = env.node.server
    await env.back_up()
    await env.insert(1)
    target_wall_s = env.now()
    await env.insert(2)
    source = await find_source(env.stanza, Search(Target(target_wall_s), timeline=env.history))
    await env.stage.restore(source, Target(target_wall_s))
    await env.stage.finish(6)
    env.sql("ALTER SYSTEM SET work_mem = '5MB'")
    server.stop()
    server.run("/bin/mv", str(server.directory / linked), str(other_disk / "disk"))
    (server.directory / linked).symlink_to(other_disk / "disk")

    install.require_disk_space(node.instance, source.backup.size_bytes, is_staging_here=True)
    with pytest.raises(OutOfSpace):
        install.require_disk_space(node.instance, 1 << 60, is_staging_here=False)
    replaced_data.protect(server.data_dir, "1")
    interrupted: set[tuple[Path, Path]] = set()

    def rename(source: Path, target: Path) -> None:
        """Rename the path, then raise Crash if this is the first rename of this source to this target."""
        os.rename(source, target)  # noqa: PTH104
        if (source, target) not in interrupted:
            interrupted.add((source, target))
            raise Crash

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rename", rename)
        for _ in range(200):
            with contextlib.suppress(Crash):
                install.prepare(node.instance, env.stage.instance.data_dir)
                install.swap(node.instance)
    assert 30 < len(interrupted) < 190
    try:
        await Start(node.instance, node.session).apply(node.guard)
        query = "SELECT array_agg(n), count(pg_xact_commit_timestamp(xmin)), current_setting('work_mem') FROM t"
        assert (env.sql(query), env.history.timeline) == ("{1}|1|5MB", 7)
    finally:
        await Stop(node.instance, node.session).apply(node.guard)
    assert (server.data_dir / "pg_wal").resolve().is_relative_to(other_disk)
    assert not replaced_data.is_protected(server.data_dir)
    with PostgresServer(settings={"track_commit_timestamp": "on"}) as old:
        replaced_data.kept_directory(server.data_dir, "1").rename(old.data_dir)
        old.write_config()
        old.start()
        assert old.psql("SELECT array_agg(n), pg_is_in_recovery() FROM t") == "{1,2}|t"


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_clone_uses_the_repository_or_a_base_backup_if_the_repository_is_damaged(env: Environment, *, is_damaged: bool) -> None:
    await env.back_up()
    await env.insert(1)
    env.sql("INSERT INTO t VALUES (2)")
    if is_damaged:
        shutil.rmtree(next((env.repositories.path() / "backup").glob("main/*F/bundle")))
    with PostgresServer() as server:
        config = env.repositories.configure(server)
        server.write_config()
        async with member(server, "n2") as node:
            await node.do(Clone(Stanza(node.instance, "main", config), node.session, env.node.upstream))
            env.sql("INSERT INTO t VALUES (3)")
            eventually(lambda: server.psql("SELECT array_agg(n) FROM t") == "{1,2,3}")
        assert (server.data_dir / "backup_manifest").exists() is is_damaged  # only pg_basebackup writes one
        assert list(server.directory.glob("*clone*")) == []
