"""After a failover, a restore to `latest` from an older backup reaches the last row, or the gap is reported."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from actions.postgres.archive_gaps import Gaps, close_gaps
from actions.postgres.lifecycle import Fence
from actions.postgres.promotion import Promote
from actions.postgres.replication import StopReceiving
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer, make_server_dir, oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, standby_of

pytestmark = pytest.mark.extended

VERSION = oldest_and_newest()[0]
READY_FILES_SQL = "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"


@dataclass
class Cluster:
    archive: Path
    backup: PostgresServer
    old: Member
    new: Member

    async def write(self, node: Member, row: int) -> str:
        """Write one row, switch to a new WAL segment and return the name of the finished one."""
        node.server.psql(f"INSERT INTO t VALUES ({row})")  # noqa: S608 (a number)
        return node.server.psql("SELECT pg_walfile_name(pg_switch_wal())")

    async def wait_until_archived(self, node: Member) -> None:
        async def is_idle() -> bool:
            await node.session.rows("SELECT pg_reload_conf()")
            return (await node.session.rows(READY_FILES_SQL))[0][0] == 0

        await eventually_async(is_idle, 120, "the archiver has nothing left to send")

    async def fail_over(self, highest_timeline: int) -> int:
        rows = self.old.server.psql("SELECT count(*) FROM t")
        await eventually_async(lambda: self.new.server.psql("SELECT count(*) FROM t") == rows, 120, "the standby has all rows")
        await self.old.do(Fence(self.old.instance, self.old.session, 60))
        await self.new.do(StopReceiving(self.new.instance, self.new.session))
        return (await self.new.do(Promote(self.new.instance, self.new.session, highest_timeline=highest_timeline))).timeline

    async def audit(self, timeline: int) -> Gaps:
        latest = [Gaps()]

        async def is_settled() -> bool:
            latest[0] = await close_gaps(self.new.instance, self.new.session, timeline)
            return not latest[0].pending

        await eventually_async(is_settled, 120, "no file is pending")
        return latest[0]

    async def restored_rows(self) -> str:
        await self.wait_until_archived(self.new)
        (self.backup.data_dir / "standby.signal").rename(self.backup.data_dir / "recovery.signal")
        self.backup.start()
        await eventually_async(lambda: self.backup.psql("SELECT pg_is_in_recovery()") == "f", 120, "the restore ends")
        return self.backup.psql("SELECT string_agg(n::text, ',' ORDER BY n) FROM t")


@asynccontextmanager
async def archiving(*, can_restore: bool = True) -> AsyncIterator[Cluster]:
    """Run a cluster whose archive_command refuses to overwrite files, like the example in the Postgres manual."""
    archive = make_server_dir("q-archive-")
    archive.chmod(0o777)
    restore = {"restore_command": f"cp {archive}/%f %p"}
    archive_command = f"test ! -f {archive}/%f && cp %p {archive}/%f.part && mv {archive}/%f.part {archive}/%f"
    settings = {"archive_mode": "on", "archive_command": archive_command, "wal_keep_size": "1GB"} | (restore if can_restore else {})
    try:
        with new_server(VERSION, settings=settings) as old, PostgresServer(bin_dir=old.bin_dir, settings=restore) as backup:
            old.start()
            old.psql("CREATE TABLE t (n int)")
            with standby_of(old, "n2", settings=settings) as new:
                backup.base_backup_from(old, name="backup")
                async with member(old, "n1") as n1, member(new, "n2") as n2:
                    yield Cluster(archive, backup, n1, n2)
    finally:
        shutil.rmtree(archive)


async def stop_archiving(cluster: Cluster) -> None:
    await cluster.wait_until_archived(cluster.old)
    cluster.old.server.psql("ALTER SYSTEM SET archive_command = 'true'")
    cluster.old.server.stop()
    cluster.old.server.start()


async def test_new_primary_archives_skipped_timeline_histories_and_the_old_primarys_unarchived_wal():
    async with archiving() as cluster:
        segment = await cluster.write(cluster.old, 1)
        await stop_archiving(cluster)
        for row in (2, 3):
            await cluster.write(cluster.old, row)
        cluster.old.server.psql("INSERT INTO t VALUES (4)")
        assert await cluster.fail_over(highest_timeline=3) == 4
        status = cluster.new.server.data_dir / "pg_wal" / "archive_status"
        (status / f"{segment}.done").rename(status / f"{segment}.ready")  # as if left from an earlier term as the primary
        assert await cluster.audit(4) == Gaps()
        await cluster.write(cluster.new, 5)
        assert await cluster.restored_rows() == "1,2,3,4,5"


@pytest.mark.slow
async def test_wal_that_is_gone_is_reported_until_a_new_backup_is_taken():
    async with archiving() as cluster:
        await cluster.write(cluster.old, 1)
        await stop_archiving(cluster)
        gone = await cluster.write(cluster.old, 2)
        await cluster.write(cluster.old, 3)
        cluster.old.server.psql("INSERT INTO t VALUES (4)")
        timeline = await cluster.fail_over(highest_timeline=1)
        (cluster.new.server.data_dir / "pg_wal" / gone).unlink()
        assert await cluster.audit(timeline) == Gaps(lost=gone)
        with PostgresServer(bin_dir=cluster.new.server.bin_dir) as backup:
            backup.base_backup_from(cluster.new.server, name="backup")
        assert await cluster.audit(timeline) == Gaps()


@pytest.mark.slow
async def test_without_restore_command_a_rejected_placeholder_history_file_does_not_block_archiving():
    async with archiving(can_restore=False) as cluster:
        (cluster.archive / "00000003.history").write_text("1\t0/9000000\tno recovery target specified\n")
        await cluster.write(cluster.old, 1)
        cluster.old.server.psql("INSERT INTO t VALUES (2)")
        await cluster.wait_until_archived(cluster.old)
        assert await cluster.fail_over(highest_timeline=3) == 4
        assert await cluster.audit(4) == Gaps(lost="00000003.history")
        await cluster.write(cluster.new, 3)
        assert await cluster.restored_rows() == "1,2,3"
