"""Backups under faults and bad input, with real agents, Postgres, pgBackRest and S3."""

import asyncio
import fcntl
import json
import signal
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from actions.postgres.files import waiting_for_archive
from agent.demo.cluster import MEMBERS
from agent.demo.throwaway_postgres import chown_to_os_user
from agent.reporting.backup_status import BackupStatus
from tests.polling import eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories
from tests.servers.seaweedfs import SeaweedFS
from tests.servers.small_disk import small_file_system

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]


async def run_json(main: BackedUpGroup, *args: str, code: int = 0) -> Any:
    output = await main.run(*args, "--output", "json", code=code)
    return json.JSONDecoder().raw_decode(output, output.index("{\n"))[0]


async def job_reports(main: BackedUpGroup) -> list[dict[str, Any]]:
    """Return the job reports of the group, oldest first."""
    url = f"http://{main.group.cluster.api[main.group.leader]}/api/v1/jobs?subject=main"
    async with aiohttp.ClientSession() as session, session.get(url) as response:
        return list(reversed((await response.json())["reports"]))


def is_healthy(status: BackupStatus) -> bool:
    return status.status == "healthy"


async def lose_wal(main: BackedUpGroup, leader: str, first_row: int, member_with_wal: str | None) -> tuple[str, str]:
    """Fail over with an unarchived segment that only `member_with_wal` has. Return the new leader and the segment."""
    await main.stop_archiver(leader)
    lost = await main.write(leader, first_row)
    await main.write(leader, first_row + 1)
    main.server(leader).psql("CHECKPOINT")
    lsn = main.server(leader).psql("SELECT pg_current_wal_lsn()")
    for name in set(MEMBERS) - {leader}:
        has_replayed = f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'"
        await eventually_async(lambda name=name, query=has_replayed: main.server(name).psql(query) == "t", what=f"{name} has caught up")
    for name in set(MEMBERS) - {member_with_wal}:
        (main.server(name).data_dir / "pg_wal" / lost).unlink()
    main.group.leader = leader
    main.group.cluster.kill_service(leader)
    return await main.group.new_leader(), lost


async def test_missing_wal_is_fetched_from_any_member_and_a_gap_triggers_a_backup(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            await main.run("backup", "run", "main")
            status = await main.group.status(main.group.leader)
            assert status is not None
            (member_with_wal,) = set(main.group.others) - set(status.sync_set or ())
            second, lost = await lose_wal(main, main.group.leader, 1, member_with_wal)
            assert second != member_with_wal
            last = await main.write(second, 3)
            await eventually_async(lambda: repositories.archived(lost) and repositories.archived(last), what="the hole is repaired")
            await main.check(
                member_with_wal, lambda status: is_healthy(status) and status.repositories[0].newest_timeline == int(last[:8], 16)
            )
            assert await asyncio.to_thread(main.restored_rows) == "1,2,3"
            assert len(await job_reports(main)) == 1

            await main.group.wait_healthy()
            third, _ = await lose_wal(main, second, 4, None)
            checked = await main.check(second, lambda status: is_healthy(status) and len(status.repositories[0].backups) == 2)
            (repository,) = checked.repositories
            (hole,) = repository.holes
            (before, after) = repository.restorable
            assert (hole.from_wall_s, hole.to_wall_s) == (before.to_wall_s, after.from_wall_s)
            assert [(job["who"], job["outcome"]) for job in await job_reports(main)][1:] == [("the backup check", "succeeded")]
            assert await asyncio.to_thread(main.restored_rows) == "1,2,3,4,5"

            for name in MEMBERS:  # simulate the loss of all servers
                await main.group.cluster.supervisor.stop(f"agent {name}", signal.SIGKILL)
                main.server(name).kill()
            (listed,) = (await run_json(main, "backup", "list", "main", "--node", third))["repositories"]
            assert (len(listed["backups"]), listed["holes"]) == (2, [{"from_wall_s": hole.from_wall_s, "to_wall_s": hole.to_wall_s}])


async def test_each_scheduled_backup_runs_once_per_repository_despite_a_failover(postgres_bin: Path) -> None:
    with SeaweedFS() as s3, Repositories(count=2) as repositories:
        repositories.options |= s3.repository_options(2)
        async with backed_up_group(postgres_bin, repositories, {"schedules": [{"schedule": "* * * * *"}]}) as main:

            async def succeeded() -> list[dict[str, Any]]:
                return [job for job in await job_reports(main) if job["outcome"] == "succeeded"]

            async def has_succeeded_jobs(count: int) -> bool:
                return len(await succeeded()) >= count

            await eventually_async(lambda: has_succeeded_jobs(1), 300, "the first backup has ended")
            before = len(await job_reports(main))  # a scheduled time may have passed before the stanza existed
            old = main.group.leader
            is_backing_up = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgBackRest [backup]'"
            await main.stop_archiver(old)  # the next backup cannot finish on this node
            await eventually_async(lambda: main.server(old).psql(is_backing_up) != "0", 300, "the second backup has begun")
            main.group.cluster.kill_service(old)
            new = await main.group.new_leader()
            await eventually_async(lambda: has_succeeded_jobs(3), 400, "the third backup has ended")

            jobs = (await succeeded())[:3]
            assert [job for job in (await job_reports(main))[before:] if job["outcome"] == "failed"] == []
            assert len({job["started_wall_s"] // 60 for job in jobs}) == 3
            assert [[backup["repo"] for backup in job["results"]["backups"]] for job in jobs] == [[1, 2]] * 3
            assert [event["node"] for event in (await run_json(main, "job", "show", jobs[1]["identity"]))["events"]][-1] == new
            for index, repository in enumerate((await run_json(main, "backup", "list", "main", "--node", new))["repositories"]):
                labels = [backup["label"] for backup in repository["backups"]]
                assert (len(labels), repository["holes"]) == (2, [])
                assert jobs[2]["results"]["backups"][index]["label"] in labels


def has_no_hole(repositories: Repositories) -> bool:
    numbers = {int(path.name[16:24], 16) for path in repositories.archived(f"{'?' * 24}-") if path.suffix != ".tmp"}
    return len(numbers) == max(numbers) - min(numbers) + 1


async def test_frozen_repository_blocks_neither_failover_nor_the_other_repository(postgres_bin: Path) -> None:
    with SeaweedFS() as s3, Repositories(count=2) as repositories:
        repositories.options |= s3.repository_options(2) | {"io-timeout": "3600", "archive-timeout": "30"}
        async with backed_up_group(postgres_bin, repositories, objectives={"restore": {"rpo": "60s"}}) as main:
            await main.run("backup", "run", "main")
            old = main.group.leader
            await main.check(old, is_healthy)
            s3.send_signal(signal.SIGSTOP)
            await main.run("backup", "run", "main", "--repo", "2", "--detach")
            await main.write(old, 1)
            main.group.cluster.kill_service(old)
            new = await main.group.new_leader()
            last = await main.write(new, 2)
            await main.group.wait_healthy()
            assert main.group.sampler.overlap_s() <= 0
            await eventually_async(lambda: repositories.archived(last), what="the other repository has the new primary's WAL")
            await eventually_async(lambda: has_no_hole(repositories), what="it has the WAL that the old primary could not archive")
            assert await asyncio.to_thread(main.restored_rows) == "1,2"
            (first,) = (await run_json(main, "backup", "list", "main", "--repo", "1", "--node", new))["repositories"]
            assert len(first["backups"]) == 1
            await main.check(old, lambda status: status.status == "unhealthy" and (status.archive_lag_s or 0) > 60)
            await main.run("status", "main", "--check", code=2)

            s3.send_signal(signal.SIGCONT)
            await main.check(old, lambda status: is_healthy(status) and len(status.repositories[1].backups) == 2)
            assert await asyncio.to_thread(main.restored_rows, 2) == "1,2"


@pytest.mark.parametrize("fault", ["down", "read-only", "frozen"])
async def test_the_other_repository_receives_wal_and_backups_during_an_outage(postgres_bin: Path, fault: str) -> None:
    with Repositories(count=2) as repositories:
        repositories.options |= {"repo2-cipher-type": "aes-256-cbc", "repo2-cipher-pass": "right", "repo2-bundle": "y"}
        repositories.options |= {"archive-timeout": "20", "job-retry": "0"}
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            await main.run("backup", "run", "main")
            with repositories.outage(1, fault):
                segments = [await main.write(leader, row) for row in (1, 2, 3)]
                await eventually_async(lambda: all(repositories.archived(name, 2) for name in segments), what="repository 2 has the WAL")
                await main.run("backup", "run", "main", "--repo", "2", "--type", "diff")
                segments.append(await main.write(leader, 4))
                await eventually_async(lambda: repositories.archived(segments[-1], 2), what="repository 2 has the later WAL")
                assert await asyncio.to_thread(main.restored_rows, 2) == "1,2,3,4"
                assert set(segments) <= waiting_for_archive(main.server(leader).data_dir)
            await eventually_async(lambda: not waiting_for_archive(main.server(leader).data_dir), what="the archiver has caught up")
            assert await asyncio.to_thread(main.restored_rows, 1) == "1,2,3,4"


async def test_bad_input_is_refused_and_one_failing_repository_does_not_stop_the_other(postgres_bin: Path) -> None:
    with Repositories(count=2) as repositories:
        repositories.options |= {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": "right", "repo2-bundle": "y"}
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            standby = main.group.others[0]
            await main.check(standby, lambda status: status.status == "degraded" and len(status.repositories) == 2)
            assert (await run_json(main, "backup", "run", "main", "--repo", "3", code=1))["outcome"] == "refused"
            await main.run("backup", "run", "other", code=64)
            await main.run("backup", "list", "main", "--repo", "3", "--node", standby, code=64)

            # Only `backup` gets the wrong key, so that archiving continues.
            original_config = main.config(leader).read_text()
            main.config(leader).write_text(
                f"{original_config}[global:backup]\nrepo1-cipher-pass=wrong\n[global:info]\nrepo1-cipher-pass=wrong\n"
            )
            name = "main-backup.lock" if repositories.version < (2, 53) else "main-backup-1.lock"
            with (repositories.directory / f"{leader}.lock" / name).open("w") as lock:
                chown_to_os_user(Path(lock.name))
                fcntl.flock(lock, fcntl.LOCK_EX)
                started = await run_json(main, "backup", "run", "main", "--detach")

                async def is_waiting() -> bool:
                    return "another pgBackRest command" in (await run_json(main, "job", "show", started["identity"]))["sentence"]

                await eventually_async(is_waiting, what="the job waits for the lock")
            job = await run_json(main, "job", "show", started["identity"], "--follow", code=1)
            assert ([entry["repo"] for entry in job["results"]["backups"]], job["outcome"]) == ([2], "failed")
            assert job["sentence"].startswith("repository 1: the encryption key is wrong")
            listed = (await run_json(main, "backup", "list", "main", "--node", leader, code=1))["repositories"]
            assert [(bool(entry["problem"]), len(entry["backups"])) for entry in listed] == [(True, 0), (False, 1)]
            main.config(leader).write_text(original_config)

            server = main.server(leader)
            server.psql("CREATE TABLE damaged WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 100)")  # or it rewrites the page
            server.psql("CHECKPOINT")
            with (server.data_dir / server.psql("SELECT pg_relation_filepath('damaged')")).open("r+b") as table:
                table.seek(8000)
                table.write(b"damage")
            job = await run_json(main, "backup", "run", "main", code=1)
            assert [entry["has_damaged_pages"] for entry in job["results"]["backups"]] == [True, True]
            await main.check(standby, lambda status: status.status == "degraded" and "checksums" in status.sentence)

            other = main.group.others[1]
            main.config(other).write_text(main.config(other).read_text().replace("/repo2\n", "/not-shared\n"))
            await main.run("backup", "setup", "main", "--node", other, code=1)
            main.group.signal_agent(other, signal.SIGKILL)  # its next test of the repositories would otherwise be minutes away
            server = main.server(standby)
            main.config(standby).write_text(main.config(standby).read_text().replace(f"pg1-port={server.port}", ""))
            server.psql("ALTER SYSTEM SET archive_timeout = 0")
            server.psql("SELECT pg_reload_conf()")
            output = await main.run("backup", "setup", "main", "--node", standby, code=1)
            lines = [line.strip() for line in output.splitlines() if line.startswith(" ")]
            assert lines == ["[main]", f"pg1-port={server.port}", "ALTER SYSTEM RESET archive_timeout;", "archive_timeout = 60"]
            await main.check(
                leader, lambda status: f"{standby}: " in status.sentence and f"{other}: cannot use repository 2" in status.sentence
            )


async def test_promotion_skips_a_timeline_already_in_the_archive_and_archives_the_skipped_histories(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            old = main.group.leader
            foreign = repositories.directory / "00000004.history"  # the group is on timeline 2
            foreign.write_text("1\t0/2000000\ta test restore\n")
            await asyncio.to_thread(repositories.run, main.config(old), "archive-push", str(foreign))
            await main.run("backup", "run", "main")
            for name in MEMBERS:
                await main.check(name, lambda status: status.status == "degraded" and status.repositories[0].newest_timeline == 4)
            await main.write(old, 1)
            await main.run("switchover", "main", "--yes")
            new = await main.group.wait_healthy()
            last = await main.write(new, 2)
            assert last.startswith("00000005")
            await eventually_async(
                lambda: repositories.archived(last) and repositories.archived("00000003.history"), what="WAL and history are archived"
            )
            await main.check(old, is_healthy)
            assert await asyncio.to_thread(main.restored_rows) == "1,2"


async def test_backup_reads_from_a_standby_and_falls_back_to_the_primary(postgres_bin: Path) -> None:
    with Repositories() as repositories, ExitStack() as stack:
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            standby = main.group.others[0]
            process, remote = stack.enter_context(repositories.tls_server(main.config(standby)))
            server = main.server(standby)
            remote |= {"path": server.data_dir, "port": server.port, "socket-path": server.socket_dir, "user": "postgres"}
            with main.config(leader).open("a") as config:
                config.writelines(f"pg2-{key}={value}\n" for key, value in remote.items())

            config_file = main.group.cluster.config_file
            config_file.write_text(config_file.read_text().replace("schedules: []", "schedules: []\n      read_from: standby"))
            main.group.signal_agent(leader, signal.SIGHUP)
            await eventually_async(lambda: "configuration.reloaded" in main.group.logs(), what="the leader has reloaded")

            async def back_up() -> tuple[bool, bool]:
                job = await run_json(main, "backup", "run", "main")
                manifest = repositories.path() / "backup/main" / job["results"]["backups"][0]["label"] / "backup.manifest"
                return "option-backup-standby=true" in manifest.read_text(), any("instead" in event["sentence"] for event in job["events"])

            assert await back_up() == (True, False)
            process.kill()
            with main.config(leader).open("a") as config:
                config.write("[global:backup]\nio-timeout=10\n")  # how long pgBackRest tries to connect
            assert await back_up() == (False, True)


async def test_full_repository_is_reported_and_keeps_its_backups(postgres_bin: Path) -> None:
    with Repositories() as repositories, small_file_system(repositories.path(), 200):
        repositories.options |= {"archive-timeout": "5", "job-retry": "0"}
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            filler = repositories.path() / "filler"
            await main.run("backup", "run", "main")
            with suppress(OSError):
                filler.write_bytes(bytes(200 << 20))
            await main.write(leader, 1)

            assert "is full" in await main.run("backup", "run", "main", code=1)
            await main.check(leader, lambda status: status.status != "healthy" and "is full" in status.repositories[0].warning)

            filler.unlink()
            await main.run("backup", "setup", "main", "--node", leader)
            assert await asyncio.to_thread(main.restored_rows) == "1"


async def test_dump_without_disk_space_is_refused_and_leaves_no_files(postgres_bin: Path, tmp_path: Path) -> None:
    with Repositories() as repositories, small_file_system(scratch := repositories.directory / "scratch", 5):
        async with backed_up_group(postgres_bin, repositories, drills={"restore": {"dir": str(scratch)}}) as main:
            (backup,) = (await run_json(main, "backup", "run", "main"))["results"]["backups"]
            dump = ("--database", "postgres", "--dump", str(tmp_path / "dump"))
            job = await run_json(main, "restore", "main", "--to", backup["label"], *dump, code=1)
            assert (job["outcome"], f"disk space in {scratch}" in job["sentence"]) == ("refused", True), job
            await eventually_async(lambda: not [*scratch.iterdir(), *tmp_path.iterdir()])
