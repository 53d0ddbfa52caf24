"""Backups whose files have been deleted from the repository, as by a bucket's lifecycle rule."""

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres.restore_source import find_source
from tests.integration.backups.test_redis_cases import back_up, wait_for_backup_status
from tests.integration.backups.test_restore import ENCRYPTION, run_cli, run_json
from tests.integration.backups.test_staging import Environment, env
from tests.plugins.left_out import require_part
from tests.servers.backed_up_group import backed_up_group
from tests.servers.pgbackrest import Repositories
from tests.servers.redis_group import running_redis_group
from tests.servers.restic import CONFIRMED, ResticRepositories, document, quorate, wait_for_value

__all__ = ["env"]
pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]


@pytest.mark.parametrize("options", [{}, {"repo1-bundle": "n", "compress-type": "none", "archive-copy": "y"}], ids=["bundled", "plain"])
async def test_restore_chooses_a_backup_whose_whole_chain_exists(env: Environment, options: dict[str, str]) -> None:
    env.repositories.options |= options
    env.repositories.configure(env.node.server)
    for row, backup_type in enumerate(("full", "full", "diff", "incr")):
        await env.insert(row)
        await env.stanza.back_up(1, backup_type, from_standby=False, on_progress=lambda _: None)
    first, full, diff, incr = (backup.label for backup in (await env.stanza.info(1)).backups)
    directory = env.repositories.path() / "backup" / "main"

    def largest_file(label: str) -> Path:
        files = (path for path in (directory / label).glob("*/**/*") if path.is_file())
        return max(files, key=lambda path: path.stat().st_size)

    assert (await find_source(env.stanza)).backup.label == incr
    largest_file(diff).unlink()
    assert (await find_source(env.stanza)).backup.label == full
    (directory / full / "backup.manifest").unlink()
    assert (await find_source(env.stanza)).backup.label == first
    shutil.rmtree(directory / first)
    with pytest.raises(ActionError, match=full):
        await find_source(env.stanza)


async def test_backup_does_not_count_if_its_wal_segment_is_empty(env: Environment) -> None:
    for row in range(2):
        await env.insert(row)
        await env.stanza.back_up(1, "full", from_standby=False, on_progress=lambda _: None)
    backups = (await env.stanza.info(1)).backups
    for backup in backups:
        (segment,) = env.repositories.path().glob(f"archive/**/{backup.start_segment}-*")
        segment.write_bytes(b"")
    with pytest.raises(ActionError):
        await find_source(env.stanza)


async def test_postgres_backups_without_their_full_backup_do_not_count_and_are_not_built_on(postgres_bin: Path) -> None:
    """The manifest of the full backup remains, so pgBackRest itself would build on it."""
    with Repositories() as repositories:
        repositories.options |= ENCRYPTION
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader

            async def take(backup_type: str) -> tuple[str, str]:
                (stored,) = (await run_json(main, "backup", "run", "main", "--type", backup_type))["results"]["backups"]
                return stored["type"], stored["label"]

            async def listed() -> tuple[list[bool], int]:
                (repository,) = (await run_json(main, "backup", "list", "main", "--node", leader))["repositories"]
                return [backup["is_usable"] for backup in repository["backups"]], len(repository["restorable"])

            _, full = await take("full")
            await main.write(leader, 1)
            assert (await take("diff"))[0] == "diff"
            assert await listed() == ([True, True], 1)

            (repositories.path() / "backup" / "main" / full / "bundle" / "1").unlink()
            assert await listed() == ([False, False], 0)
            await run_cli(main, "config", "reload", "--node", leader)
            await main.check(leader, lambda status: status.status == "unhealthy" and len(status.repositories[0].backups) == 2)

            assert (await take("incr"))[0] == "full"
            assert await listed() == ([False, False, True], 1)
            assert await asyncio.to_thread(main.restored_rows) == "1"
            await main.check(leader, lambda status: status.status == "degraded" and full in status.sentence)
            repositories.run(main.config(leader), "expire", f"--set={full}")
            await run_cli(main, "config", "reload", "--node", leader)
            await main.check(leader, lambda status: status.status == "healthy")


async def test_redis_snapshots_without_their_data_do_not_count_and_are_not_built_on(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path)
    async with running_redis_group(require_part("Redis"), tmp_path, keys=repositories.keys()) as group:

        def data_files() -> set[Path]:
            return set(repositories.paths[0].glob("data/*/*"))

        async def usable_labels() -> list[str]:
            (repository,) = (await document(group, "backup", "list", "cache", "--node", "r1"))["repositories"]
            return [backup["label"] for backup in repository["backups"] if backup["is_usable"]]

        await quorate(group, "backup", "setup", "cache", "--node", "r1")
        await group.ask(await group.wait_healthy(), "SET", "shared", os.urandom(12 << 20).hex())  # several of restic's chunks
        first = (await back_up(group, "first"))["identity"][:8]
        await wait_for_backup_status(group, "healthy", [first])
        for path in (*data_files(), *tmp_path.glob("r?/quorate.restic-cache/*/data/*/*")):
            path.unlink()
        assert await usable_labels() == []
        await quorate(group, "config", "reload", "--node", await group.leader())
        await wait_for_backup_status(group, "unhealthy", [])

        second = (await back_up(group, "second"))["identity"][:8]
        await wait_for_backup_status(group, "degraded", [second])
        older_files = data_files()
        await back_up(group, "third")
        for path in data_files() - older_files:
            path.unlink()
        repositories.run("rebuild-index")
        assert await usable_labels() == [second]
        refusal = await document(group, "restore", "cache", *CONFIRMED, code=1)
        assert (refusal["outcome"], refusal["sentence"].split()[-2:]) == ("refused", ["--backup", second])
        await quorate(group, "restore", "cache", "--backup", second, *CONFIRMED)
        await wait_for_value(group, "second")
