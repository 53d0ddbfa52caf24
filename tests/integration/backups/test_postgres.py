"""Backups with real agents, Postgres and pgBackRest. The longer cases are in test_postgres_faults.py."""

import asyncio
import json
from pathlib import Path

import pytest

from tests.polling import eventually_async
from tests.servers.backed_up_group import backed_up_group
from tests.servers.pgbackrest import Repositories

pytestmark = pytest.mark.extended


async def test_unarchived_wal_of_the_old_primary_is_restorable_after_a_failover(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            old = main.group.leader
            standby = main.group.others[0]
            job = json.loads((output := await main.run("backup", "run", "main", "-o", "json"))[output.index("{") :])
            status = await main.check(standby, lambda status: status.status == "healthy")
            assert [backup.label for backup in status.repositories[0].backups] == [backup["label"] for backup in job["results"]["backups"]]

            await main.stop_archiver(old)
            unarchived = [await main.write(old, row) for row in (1, 2)]
            main.server(old).psql("INSERT INTO t VALUES (3)")
            assert [repositories.archived(name) for name in unarchived] == [[], []]
            for name in main.group.others:  # longer than this test waits, so only quorate can cause row 3 to be archived
                main.server(name).psql("ALTER SYSTEM SET archive_timeout = 300")
                main.server(name).psql("SELECT pg_reload_conf()")
            main.group.cluster.kill_service(old)
            new = await main.group.new_leader()
            timeline = main.server(new).psql("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)")
            segments = (*unarchived, f"{timeline}0")
            await eventually_async(lambda: all(map(repositories.archived, segments)), what="all WAL is archived")
            assert await asyncio.to_thread(main.restored_rows) == "1,2,3"
            status = await main.check(
                old, lambda current: current.read_wall_s > status.read_wall_s and (current.node, current.status) == (new, "healthy")
            )
            assert (status.repositories[0].holes, len(status.repositories[0].backups)) == ((), 1)
