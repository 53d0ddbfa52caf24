"""Tests of a member that can read a backup repository but not write to it, with real agents, pgBackRest and restic."""

from pathlib import Path

import pytest

from agent.demo import client
from tests.polling import eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


async def wait_for_state(main: BackedUpGroup, node: str, state: str) -> None:
    async def has_state() -> bool:
        document = await client.fetch_status(main.group.cluster.api[node])
        return document is not None and [result.state for result in document.preconditions if result.name == "wal_archive"] == [state]

    await eventually_async(has_state, what=f"wal_archive is {state} on {node}")


async def test_standby_that_cannot_write_is_named_and_its_test_file_disturbs_no_restore(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            standby = main.group.others[0]
            await main.run("backup", "run", "main")
            await wait_for_state(main, standby, "passed")
            (file,) = repositories.path().rglob(f"quorate.{standby}.access")  # it has passed only after a write
            obstacle = file.with_name(f"{file.name}.pgbackrest.tmp")
            obstacle.mkdir()  # only this member's writes fail
            await main.run("backup", "setup", "main", "--node", standby, code=1)
            await main.run("config", "reload", "--node", standby)
            await wait_for_state(main, standby, "failed")
            await main.check(leader, lambda status: status.status == "degraded")

            obstacle.rmdir()
            await main.run("config", "reload", "--node", standby)
            await wait_for_state(main, standby, "passed")
            segment = await main.write(leader, 1)
            await eventually_async(lambda: repositories.archived(segment), what="the row is archived")
            status = await main.check(leader, lambda status: status.status == "healthy")
            assert status.repositories[0].holes == ()
            assert main.restored_rows() == "1"
