"""A guard that protects another group's backups must refuse if it could not look, and a group must say when it cannot be seen."""

import asyncio
import os
import socket
from pathlib import Path

import pytest

from actions.postgres.stanza_owner import OWNER_FILE
from agent.demo.cluster import MEMBERS
from tests.install.parts import program_directory
from tests.integration.backups.test_restore import fail_over, run_cli, run_json, sql, wait_for_rows
from tests.integration.backups.test_stanza_owner import CREATE, spare_hosts, stop_everything
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.backed_up_group import backed_up_group
from tests.servers.pgbackrest import Repositories
from tests.servers.redis_group import RedisGroup, running_redis_group
from tests.servers.restic import ResticRepositories, quorate

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


class FailingRequests:
    """Puts a script before pgBackRest on PATH, which fails the calls that a test selects and passes on the others."""

    def __init__(self, repositories: Repositories, monkeypatch: pytest.MonkeyPatch) -> None:
        self._directory = program_directory()
        self._directory.chmod(0o777)
        script = self._directory / "pgbackrest"
        script.write_text(
            "#!/bin/sh\n"
            f'for rule in {self._directory}/*.rule; do\n  case "$*" in $(cat "$rule" 2> /dev/null))\n'
            '    case $rule in *once.rule) rm "$rule";; esac\n'
            "    echo 'ERROR: [039]: HTTP request failed with 429' >&2; exit 39;;\n  esac\ndone\n"
            f'exec {repositories.program} "$@"\n'
        )
        script.chmod(0o755)
        monkeypatch.setenv("PATH", f"{self._directory}{os.pathsep}{os.environ['PATH']}")
        monkeypatch.setattr("tests.servers.pgbackrest.program", lambda: repositories.program)  # it would put its own directory first

    def fail(self, pattern: str, *, once: bool = False) -> Path:
        """Fail the calls whose arguments match a shell pattern, until the returned file is removed."""
        rule = self._directory / ("once.rule" if once else "always.rule")
        rule.write_text(pattern)
        rule.chmod(0o644)
        return rule


async def test_one_failed_request_does_not_let_a_second_group_take_a_live_stanza(
    postgres_bin: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Repositories() as repositories:
        requests = FailingRequests(repositories, monkeypatch)
        async with backed_up_group(postgres_bin, repositories) as production, spare_hosts(postgres_bin, repositories) as spare:
            await run_cli(production, "backup", "run", "main")
            spare.group.cluster.start()
            first_request = f"*{spare.config('pg1')}* info *"
            rule = requests.fail(first_request, once=True)
            assert "--copy" in await run_cli(spare, *CREATE, code=1)
            assert (rule.exists(), (spare.server("pg1").data_dir / "PG_VERSION").exists()) == (False, False)

            leader = production.group.leader
            requests.fail(f"*{production.config(leader)}* info *")
            await run_cli(production, "backup", "setup", "main", "--node", leader, code=1)


async def test_failure_to_write_the_claim_is_logged_and_degrades_the_check(postgres_bin: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Repositories() as repositories:
        requests = FailingRequests(repositories, monkeypatch)
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            await run_cli(main, "backup", "run", "main")
            await main.check(leader, lambda status: status.status == "healthy")
            rule = requests.fail(f"*archive-push*{OWNER_FILE}")
            await run_cli(main, "config", "reload", "--node", leader)
            await main.check(leader, lambda status: status.status == "degraded" and OWNER_FILE in status.sentence)
            await eventually_async(lambda: "archive.claim_failed" in main.group.logs(), what="the failure is logged")
            rule.unlink()
            await main.check(leader, lambda status: status.status == "healthy")


async def test_no_backup_expires_while_a_recent_restore_cannot_be_ruled_out(postgres_bin: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Repositories() as repositories:
        repositories.options["repo1-retention-full"] = "1"
        requests = FailingRequests(repositories, monkeypatch)
        async with backed_up_group(postgres_bin, repositories) as main:
            await run_cli(main, "backup", "run", "main")
            await fail_over(main)
            rule = requests.fail("*repo-ls?archive/*")
            await run_cli(main, "backup", "run", "main")
            assert len(list(repositories.path().glob("backup/main/*F"))) == 2
            rule.unlink()
            await run_cli(main, "backup", "run", "main")
            assert len(list(repositories.path().glob("backup/main/*F"))) == 1


async def test_copy_of_a_stanza_without_an_owner_is_not_advised_to_archive(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as production, spare_hosts(postgres_bin, repositories) as spare:
            await sql(production, production.group.leader, "INSERT INTO t VALUES (1)")
            label = (await run_json(production, "backup", "run", "main"))["results"]["backups"][0]["label"]
            two_backups = ("--to", f"backup:{label}", "--backup", "20200101-000000F")
            await run_cli(production, "restore", "main", *two_backups, "--dry-run", code=1)
            await stop_everything(production)
            repositories.archived(OWNER_FILE)[0].unlink()  # release 0.2.0 writes none
            spare.group.cluster.start()

            await run_cli(spare, *CREATE, "--copy", *two_backups, code=64)
            await run_cli(spare, *CREATE, "--copy")
            leader = await wait_for_rows(spare, "1")
            for name in MEMBERS:
                output = await run_cli(spare, "backup", "setup", "main", "--node", name, code=1)
                assert [line for line in output.splitlines() if line.startswith(" ")] == [], "there are no lines to add"
            await spare.check(leader, lambda status: status.status == "unhealthy" and all(entry.owner for entry in status.repositories))


async def test_redis_is_not_created_while_a_member_or_a_repository_cannot_be_seen(tmp_path: Path) -> None:
    repositories = ResticRepositories(tmp_path, 2)
    for name in "on":
        (tmp_path / name).mkdir()
    async with running_redis_group(require_part("Redis"), tmp_path / "o", keys=repositories.keys()) as original:
        await quorate(original, "backup", "setup", "cache", "--node", "r1")
        await quorate(original, "backup", "run", "cache")
    new = RedisGroup(require_part("Redis"), tmp_path / "n", {}, repositories.keys())
    create = ("create", "cache", "--from-backup", "--copy", "--node", "r1")

    await asyncio.to_thread(repositories.paths[1].rename, tmp_path / "away")
    await quorate(new, *create, code=1)
    await asyncio.to_thread((tmp_path / "away").rename, repositories.paths[1])
    with socket.create_server(("127.0.0.1", new.ports["r2"])):  # like a frozen Redis, it never replies
        await quorate(new, *create, code=1)
    await quorate(new, *create)
