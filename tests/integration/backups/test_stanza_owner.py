"""Tests of a second group on production's stanza: a rehearsal, a staging copy, and recovery after production is lost."""

import asyncio
import json
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from actions.postgres.stanza_owner import OWNER_FILE
from agent.demo.cluster import MEMBERS
from tests.integration.backups.test_restore import ENCRYPTION, fail_over, run_cli, run_json, sql, wait_for_rows
from tests.polling import eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories

CREATE = ("create", "main", "--from-backup", "--node", "pg1")
pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]


async def stop_everything(main: BackedUpGroup) -> None:
    cluster = main.group.cluster
    for name in MEMBERS:
        await cluster.supervisor.stop(f"agent {name}", signal.SIGKILL)
        await cluster.supervisor.stop(f"watchdog {name}", signal.SIGKILL)
    for name in MEMBERS:
        await asyncio.to_thread(main.server(name).close)
    shutil.rmtree(cluster.directory / "state")
    for path in cluster.directory.glob("coordination.sqlite*"):
        path.unlink()


@asynccontextmanager
async def spare_hosts(bin_dir: Path, production: Repositories) -> AsyncIterator[BackedUpGroup]:
    """Yield members without data that have production's configuration and repositories."""
    with Repositories() as repositories:
        async with backed_up_group(bin_dir, repositories, {"clone": "backup"}) as spare:
            await stop_everything(spare)
            repositories.options = production.options
            for name in MEMBERS:
                server = spare.server(name)
                repositories.write_config(name, server.data_dir, server.socket_dir, server.port)
            yield spare


def files_of(repositories: Repositories) -> set[Path]:
    return {path for path in repositories.path().rglob("*") if path.is_file() and not path.name.startswith(OWNER_FILE)}


async def test_second_group_may_not_take_over_a_live_stanza_and_a_copy_never_writes_to_it(postgres_bin: Path) -> None:
    """Production is idle, so only its ownership claim in the repository shows that it is alive."""
    with Repositories() as repositories:
        repositories.options |= ENCRYPTION
        async with backed_up_group(postgres_bin, repositories) as production, spare_hosts(postgres_bin, repositories) as spare:
            leader = production.group.leader
            await sql(production, leader, "INSERT INTO t VALUES (1)")
            await run_cli(production, "backup", "run", "main")
            await production.stop_archiver(leader)
            await eventually_async(lambda: len(repositories.archived("quorate.*.access")) == 2, what="both standbys test the archive")
            before = files_of(repositories)
            spare.group.cluster.start()

            assert "--copy" in await run_cli(spare, *CREATE, code=1)
            await run_cli(spare, *CREATE, "--copy")
            await wait_for_rows(spare, "1")
            assert [await sql(spare, name, "SHOW archive_mode") for name in MEMBERS] == ["off"] * 3
            staging = await fail_over(spare)
            await spare.write(staging, 99)
            assert (await run_json(spare, "backup", "run", "main", code=1))["outcome"] == "failed"
            assert "archive_mode = on" not in await run_cli(spare, "backup", "setup", "main", "--node", staging, code=1)
            await spare.check(
                staging, lambda status: status.status == "unhealthy" and all(repository.owner for repository in status.repositories)
            )

            assert files_of(repositories) == before
            await production.check(leader, lambda status: status.status == "healthy")
            repositories.run(production.config(leader), "verify")


async def test_new_hosts_take_over_the_stanza_of_a_lost_group(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as production, spare_hosts(postgres_bin, repositories) as spare:
            await sql(production, production.group.leader, "INSERT INTO t VALUES (1)")
            await run_cli(production, "backup", "run", "main")
            (claim,) = repositories.archived(OWNER_FILE)
            old_claim = claim.read_bytes()
            await stop_everything(production)
            spare.group.cluster.start()

            await run_cli(spare, *CREATE)
            leader = await wait_for_rows(spare, "1")
            await run_cli(spare, "backup", "run", "main")
            assert set(json.loads(claim.read_bytes())["members"]).isdisjoint(json.loads(old_claim)["members"])

            async def has_old_claim() -> bool:  # as in a repository that was down during the takeover
                claim.write_bytes(old_claim)
                await run_cli(spare, "config", "reload", "--node", leader)  # the agent forgets that it has owned the stanza
                return claim.read_bytes() == old_claim

            await eventually_async(has_old_claim)
            assert (await run_json(spare, "backup", "run", "main", code=1))["outcome"] == "failed"
            await run_cli(spare, "backup", "setup", "main", "--node", leader)
            await run_cli(spare, "backup", "run", "main")

            claim.unlink()  # as in a stanza of 0.2.0
            await run_cli(spare, "backup", "run", "main")
            await eventually_async(claim.exists)
