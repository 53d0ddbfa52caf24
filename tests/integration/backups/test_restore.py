"""Tests of `quorate restore`, `create --from-backup` and the restore drill, with real agents, Postgres and pgBackRest."""

import asyncio
import json
import shlex
import shutil
import signal
import sys
from pathlib import Path
from typing import Any

import pytest

from actions.postgres.instance import parse_lsn
from agent.coordination.heartbeat import decode_heartbeat
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S
from agent.demo.cluster import MEMBERS
from agent.jobs.record import Job, Placement, Step
from agent.jobs.store import JobStore
from agent.toolkit.clock import SystemClock
from agent.toolkit.text import format_lsn
from agent.toolkit.time_text import parse_time
from tests.integration.failover.test_operator_commands import quorate
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer
from tests.servers.seaweedfs import SeaweedFS

CONFIRMED = ("--yes", "--accept-data-loss")
ROWS_SQL = "SELECT string_agg(n::text, ',' ORDER BY n) FROM t"
ENCRYPTION = {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": "right", "job-retry": "0"}
pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]


async def run_cli(main: BackedUpGroup, *args: str, code: int = 0) -> str:
    """Run a `quorate` command with a timeout long enough for a restore. Return standard output, or standard error if that is empty."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *args, "--config", str(main.group.cluster.config_file),
        stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    async with asyncio.timeout(10 * WAIT_LIMIT_S):
        output, errors = await process.communicate()
    assert process.returncode == code, f"{errors.decode()}\n{output.decode()}\n{main.group.logs()}"
    return (output or errors).decode()


async def run_json(main: BackedUpGroup, *args: str, code: int = 0) -> Any:
    return json.loads(await run_cli(main, *args, "--output", "json", code=code))


async def sql(main: BackedUpGroup, name: str, statement: str) -> str:
    return await asyncio.to_thread(main.server(name).psql, statement)


async def server_time(main: BackedUpGroup, name: str) -> str:
    return await sql(main, name, "SELECT clock_timestamp()")


async def timeline_of(main: BackedUpGroup, name: str) -> int:
    return int((await sql(main, name, "SELECT pg_walfile_name(pg_current_wal_lsn())"))[:8], 16)


async def wait_for_rows(main: BackedUpGroup, rows: str) -> str:
    """Wait until the group is healthy and every member has these rows. Return the leader."""
    leader = await main.group.wait_healthy(3 * WAIT_LIMIT_S)
    for name in MEMBERS:
        await asyncio.to_thread(eventually, lambda name=name: main.server(name).psql(ROWS_SQL) == rows, WAIT_LIMIT_S, f"{name} has {rows}")
    return leader


async def fail_over(main: BackedUpGroup) -> str:
    old = main.group.leader = await main.group.wait_healthy()

    async def has_a_candidate() -> bool:
        status = await main.group.status(old)
        return status is not None and status.failover_possible

    await eventually_async(has_a_candidate)
    main.group.cluster.kill_service(old)
    await main.group.new_leader(WAIT_LIMIT_S)
    return await main.group.wait_healthy(2 * WAIT_LIMIT_S)


def query_kept_data(main: BackedUpGroup, kept_entry: str, statement: str = ROWS_SQL) -> str:
    with PostgresServer(bin_dir=main.group.cluster.bin_dir) as server:
        Path(kept_entry.partition(":")[2]).rename(server.data_dir)
        (server.data_dir / "postgresql.auto.conf").write_text("")
        server.write_config()
        server.start()
        return server.psql(statement)


def leftovers(main: BackedUpGroup) -> list[Path]:
    return [path for pattern in ("quorate-job-*", "data.quorate-*") for path in main.group.cluster.directory.glob(f"pg?/{pattern}")]


@pytest.mark.smoke
async def test_dropped_table_can_be_read_from_the_staged_restore_and_is_back_after_confirmation(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            await run_cli(main, "backup", "run", "main")
            await sql(main, leader, "INSERT INTO t VALUES (1)")
            target = await server_time(main, leader)
            await sql(main, leader, "DROP TABLE t")

            staged = await run_json(main, "restore", "main", "--to", target, "--stage-only")
            psql = next(
                shlex.split(entry["sentence"].partition(": psql")[2]) for entry in staged["events"] if ": psql" in entry["sentence"]
            )
            assert main.server(leader).run("psql", "-XAt", *psql, "-c", ROWS_SQL) == "1\n"
            assert 0 < parse_time(target) - staged["results"]["restored_wall_s"] < WAIT_LIMIT_S
            await sql(main, leader, "CREATE TABLE gone AS SELECT generate_series(1, 2) AS n")

            await run_cli(main, "job", "confirm", staged["identity"], *CONFIRMED)
            results = (await run_json(main, "job", "show", staged["identity"], "--follow"))["results"]
            assert await wait_for_rows(main, "1") == leader
            assert [(entry["repo"], entry["type"]) for entry in results["backup"]["backups"]] == [(1, "full")]
            assert sorted(results["kept"]) == [f"{name}:{main.server(name).data_dir}.before-{staged['identity']}" for name in MEMBERS]
            assert await asyncio.to_thread(query_kept_data, main, results["kept"][-1], "SELECT count(*) FROM gone") == "2"
            await eventually_async(lambda: not leftovers(main))
            assert main.group.sampler.overlap_s() <= 0


async def test_restores_leave_earlier_targets_restorable_and_survive_a_failover_during_staging(postgres_bin: Path) -> None:
    """Only one full backup is retained, and the replication role cannot log in at the first two targets."""
    with Repositories() as repositories:
        repositories.options["repo1-retention-full"] = "1"
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            await run_cli(main, "backup", "run", "main")
            await sql(main, leader, "ALTER ROLE replicator NOLOGIN")
            await sql(main, leader, "INSERT INTO t VALUES (1), (2)")
            intact = await server_time(main, leader)
            await sql(main, leader, "DELETE FROM t WHERE n = 2")
            await sql(main, leader, "SELECT pg_create_restore_point('too late')")
            await sql(main, leader, "ALTER ROLE replicator LOGIN")

            source = (await run_json(main, "restore", "main", "--to", "name:too late", *CONFIRMED))["results"]["source"]
            await wait_for_rows(main, "1")
            (abandoned,) = (await run_json(main, "backup", "run", "main", "--type", "full"))["results"]["backups"]
            await main.check(leader, lambda status: len(status.repositories[0].backups) == 3)
            plan = await run_json(main, "restore", "main", "--to", intact, "--dry-run", "--node", leader)
            assert source["backup"]["label"] in " ".join(plan["lines"])

            staged = await run_json(main, "restore", "main", "--to", intact, "--stage-only")
            replaced = await timeline_of(main, await fail_over(main))
            await run_cli(main, "job", "confirm", staged["identity"], *CONFIRMED)
            await run_json(main, "job", "show", staged["identity"], "--follow")
            assert await timeline_of(main, await wait_for_rows(main, "1,2")) > replaced

            await run_json(main, "restore", "main", "--to", abandoned["label"], *CONFIRMED)
            await wait_for_rows(main, "1")


async def test_restores_across_failovers_survive_a_killed_agent_at_each_step(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        repositories.options["repo1-retention-full"] = "9"
        async with backed_up_group(postgres_bin, repositories) as main:
            group = main.group
            cluster = main.group.cluster
            await run_cli(main, "backup", "run", "main")
            await main.write(group.leader, 1)
            first = await server_time(main, group.leader)
            await sql(main, group.leader, "INSERT INTO t VALUES (2)")
            abandoned = await server_time(main, group.leader)
            await sql(main, group.leader, "ALTER TABLE t RENAME TO gone")
            replaced = await timeline_of(main, await fail_over(main))

            identity = (await run_json(main, "restore", "main", "--to", first, *CONFIRMED, "--detach"))["identity"]
            killed: set[int] = set()

            async def has_ended() -> bool:
                record = open_job(main)
                if record is not None and record["runner"] is not None and record["step"] not in killed:
                    killed.add(record["step"])
                    await cluster.supervisor.stop(f"agent {record['runner']['node']}", signal.SIGKILL)
                    cluster.start_agent(record["runner"]["node"])
                return record is None

            await eventually_async(has_ended, 15 * WAIT_LIMIT_S)
            results = (await run_json(main, "job", "show", identity, "--follow"))["results"]
            assert len(killed) >= 7
            await wait_for_rows(main, "1")
            for kept_entry in results["kept"]:
                assert await asyncio.to_thread(query_kept_data, main, kept_entry, "SELECT count(*) FROM gone") == "2"

            leader = await fail_over(main)
            await sql(main, leader, "INSERT INTO t VALUES (3)")
            second = await server_time(main, leader)
            await sql(main, leader, "DROP TABLE t")
            await run_json(main, "restore", "main", "--to", second, *CONFIRMED)
            leader = await wait_for_rows(main, "1,3")
            await main.write(leader, 4)
            status = await main.check(
                leader, lambda current: len(current.repositories[0].backups) >= 3 and not current.repositories[0].holes
            )
            oldest = json.loads(repositories.run(main.config(leader), "info", "--output=json"))[0]["backup"][0]["label"]
            repositories.run(main.config(leader), "check")
            assert await asyncio.to_thread(main.restored_rows, 1, oldest) == "1,3,4", status

            staged = await run_json(main, "restore", "main", "--to", abandoned, "--timeline", str(replaced), "--stage-only")
            assert parse_time(first) < staged["results"]["restored_wall_s"] < parse_time(abandoned)
            assert group.sampler.overlap_s() <= 0


async def test_member_absent_during_a_restore_keeps_its_data(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            standby, absent = main.group.others
            cluster = main.group.cluster
            await sql(main, leader, "INSERT INTO t VALUES (1)")
            await wait_for_rows(main, "1")
            await cluster.supervisor.stop(f"agent {absent}", signal.SIGKILL)
            cluster.kill_service(absent)
            await run_cli(main, "backup", "run", "main", "--node", leader)
            await sql(main, leader, "INSERT INTO t VALUES (2)")
            restore = ("restore", "main", "--to", await server_time(main, leader), "--node", leader)
            await sql(main, leader, "DROP TABLE t")
            assert absent in await run_cli(main, *restore, *CONFIRMED, code=1)

            async def is_accepted() -> bool:
                return (await quorate(main.group, *restore, "--assume-down", absent, "--dry-run"))[0] == 0

            await eventually_async(is_accepted, ASSUME_DOWN_AFTER_S + WAIT_LIMIT_S)
            job = await run_json(main, *restore, "--assume-down", absent, *CONFIRMED)
            assert [await sql(main, name, ROWS_SQL) for name in (leader, standby)] == ["1,2", "1,2"]

            async def is_held() -> bool:
                status = await main.group.status(absent)
                return status is not None and any(
                    member.name == absent and member.diverged and member.state == "standby" for member in status.members
                )

            cluster.start_agent(absent)
            await eventually_async(is_held)
            assert await sql(main, absent, ROWS_SQL) == "1"
            advice = next(line for line in job["report"] if line.startswith(absent))
            await run_cli(main, *advice.partition(": quorate ")[2].split(), *CONFIRMED)
            await wait_for_rows(main, "1,2")


def open_job(main: BackedUpGroup) -> Any:
    """Return the open job, or None. It is read from the coordinator's file, because a step can be shorter than a CLI start."""
    return next(map(json.loads, main.group.stored_values("_jobs/open/main")), None)


def reports_no_data(heartbeat: bytes) -> bool:
    value = decode_heartbeat("", heartbeat)
    return value is not None and value.member.epoch_state is not None and value.member.epoch_state.is_empty


async def test_a_restore_that_cannot_succeed_leaves_the_group_untouched(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        repositories.options |= ENCRYPTION
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            early = await server_time(main, leader)
            await eventually_async(lambda: sql(main, leader, f"SELECT NULLIF(now() > '{early}'::timestamptz + '1 s', false)"))
            await run_cli(main, "backup", "run", "main")
            good = await server_time(main, leader)
            lost = await main.write(leader, 1)
            late = await server_time(main, leader)
            await main.write(leader, 2)
            before = await main.group.status(leader)

            async def refusal(target: str, *args: str) -> str:
                job = await run_json(main, "restore", "main", "--to", target, *CONFIRMED, *args, code=1)
                assert job["outcome"] == "refused", job
                return str(job["sentence"])

            assert "time zone" in await run_cli(main, "restore", "main", "--to", "2027-01-05 14:29", code=64)
            assert "future" in await run_cli(main, "restore", "main", "--to", "2999-01-05 14:29Z", *CONFIRMED, code=1)
            assert "--accept-data-loss" in await run_cli(main, "restore", "main", "--to", good, "--yes", code=1)
            await main.check(leader, lambda status: status.repositories and status.repositories[0].restorable)
            assert "first backup" in await run_cli(main, "restore", "main", "--to", early, "--dry-run", "--node", leader, code=1)
            assert "first backup" in await refusal(early, "--timeline", str(int(lost[:8], 16)))
            assert "no repository 2" in await refusal(good, "--repo", "2")
            config = main.config(leader).read_text()
            main.config(leader).write_text(config.replace("[global]", "[global]\nrepo2-path=/nowhere"))
            assert "repository 2" in await refusal(good, "--repo", "2")
            main.config(leader).write_text(config)

            staged = await run_json(main, "restore", "main", "--to", good, "--stage-only")
            await run_cli(main, "job", "abort", staged["identity"])
            await eventually_async(lambda: open_job(main) is None and not leftovers(main))

            for name in MEMBERS:
                (main.server(name).data_dir / "pg_wal" / lost).unlink(missing_ok=True)
            repositories.archived(lost)[0].unlink()
            main.group.signal_agent(leader, signal.SIGHUP)

            async def is_backed_up_again() -> bool:  # the check answers the hole with a backup, during which a restore cannot start
                """Return whether the backup that the WAL gap triggered has finished. A restore cannot start while it runs."""
                return len((await run_json(main, "job", "list", "--kind", "backup"))["reports"]) == 2

            await eventually_async(is_backed_up_again)
            sentence = await refusal(late)
            assert "hole" in sentence or "ends before the target" in sentence  # the gap is known only to the second

            await eventually_async(lambda: open_job(main) is None)
            after = await main.group.status(leader)
            assert before is not None
            assert after is not None
            assert (after.epoch, after.paused, await wait_for_rows(main, "1,2")) == (before.epoch, False, leader)
            assert list(main.group.cluster.directory.glob("pg?/data.before-*")) == []


@pytest.mark.parametrize("lost", ["hosts and coordinator", "hosts"])
async def test_a_group_is_created_from_its_s3_backup_after_losing_all_hosts(postgres_bin: Path, lost: str) -> None:
    with SeaweedFS() as s3, Repositories(count=2) as repositories:
        repositories.options |= s3.repository_options(2) | {"repo2-bundle": "y"}
        async with backed_up_group(postgres_bin, repositories, {"clone": "backup"}) as main:
            cluster = main.group.cluster
            await run_cli(main, "backup", "run", "main")
            leader = await fail_over(main)
            await sql(main, leader, "ALTER SYSTEM SET archive_timeout = 1")
            await sql(main, leader, "SELECT pg_reload_conf()")
            await sql(main, leader, "INSERT INTO t VALUES (1)")
            last_byte = format_lsn(parse_lsn(await sql(main, leader, "SELECT pg_current_wal_lsn()")) - 1)
            segment = await sql(main, leader, f"SELECT pg_walfile_name('{last_byte}')")
            await eventually_async((main.server(leader).data_dir / f"pg_wal/archive_status/{segment}.done").exists)
            assert "not empty" in await run_cli(main, "create", "main", "--from-backup", "--node", "pg1", code=1)

            for name in MEMBERS:
                await cluster.supervisor.stop(f"agent {name}", signal.SIGKILL)
                await cluster.supervisor.stop(f"watchdog {name}", signal.SIGKILL)
            for name in MEMBERS:
                await asyncio.to_thread(main.server(name).close)
            shutil.rmtree(cluster.directory / "state")
            shutil.rmtree(repositories.path(1))
            for path in cluster.directory.glob("coordination.sqlite*") if "coordinator" in lost else ():
                path.unlink()
            cluster.start()

            if lost == "hosts":
                await eventually_async(lambda: all(reports_no_data(value) for value in main.group.stored_values("main/members/*")))
            output = await run_cli(main, "create", "main", "--from-backup", "--repo", "2", "--node", "pg1")
            if lost == "hosts":
                await run_cli(main, *output.partition(": quorate ")[2].split(), *CONFIRMED)
            await eventually_async(lambda: main.group.current_leader(other_than="pg2"))
            await run_cli(main, "backup", "setup", "main", "--node", "pg1")
            assert await wait_for_rows(main, "1") == "pg1"
            assert await timeline_of(main, "pg1") > int(segment[:8], 16)
            if lost == "hosts":
                return

            leader = await fail_over(main)
            await sql(main, leader, "INSERT INTO t VALUES (2)")
            target = await server_time(main, leader)
            await sql(main, leader, "DROP TABLE t")
            await eventually_async(lambda: open_job(main) is None, 2 * WAIT_LIMIT_S)
            await run_json(main, "restore", "main", "--to", target, "--repo", "2", *CONFIRMED)
            leader = await wait_for_rows(main, "1,2")

            empty = next(name for name in MEMBERS if name != leader)
            await cluster.supervisor.stop(f"agent {empty}", signal.SIGKILL)
            await asyncio.to_thread(main.server(empty).close)
            cluster.start_agent(empty)
            await eventually_async(lambda: main.server(empty).pid(), 2 * WAIT_LIMIT_S)
            await wait_for_rows(main, "1,2")
            assert not (main.server(empty).data_dir / "backup_manifest").exists()  # only pg_basebackup writes one


async def test_the_drill_uses_the_configured_query_and_directory_instead_of_those_in_the_job_record(postgres_bin: Path) -> None:
    configured = {"directory": None, "database": "postgres", "sql": "SELECT count(*) = 0 FROM t"}
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories, drills={"restore": {"sql": configured["sql"]}}) as main:
            await sql(main, main.group.leader, "ALTER SYSTEM SET archive_timeout = 2")
            await sql(main, main.group.leader, "SELECT pg_reload_conf()")
            await run_cli(main, "backup", "run", "main")
            standby = main.group.others[0]
            marker = main.server(standby).data_dir.with_name("executed")
            forged = configured | {"directory": str(repositories.directory), "sql": f"COPY (SELECT) TO PROGRAM 'touch {marker}'"}
            results = {"rto_objective_s": 900, "rpo_objective_s": 300, "node": standby, "epoch": 1, **forged}
            steps = (Step("mark", "mark", Placement.LEADER, 600), Step("restore", "restore", standby, 600))
            record = Job("0a1b2c3d", "main", "restore-drill", "somebody", "", 0.0, steps=steps, results=results)
            coordinator = await LocalCoordinator.open(main.group.cluster.coordination, SystemClock())
            try:
                assert await JobStore(coordinator).open(record, None)
            finally:
                await coordinator.close()

            await eventually_async(lambda: open_job(main) is None, 3 * WAIT_LIMIT_S)
            assert not marker.exists()
            job = await run_json(main, "job", "show", record.identity)
            assert (job["outcome"], {key: job["results"][key] for key in configured}) == ("succeeded", configured), job["sentence"]


async def test_the_drill_passes_for_a_good_backup_and_reports_the_cause_of_each_failure(postgres_bin: Path) -> None:
    drills = {"restore": {"sql": "SELECT count(*) = 1 FROM t"}}
    with Repositories() as repositories:
        repositories.options |= ENCRYPTION
        async with backed_up_group(postgres_bin, repositories, drills=drills) as main:
            leader = main.group.leader
            await sql(main, leader, "ALTER SYSTEM SET archive_timeout = 2")
            await sql(main, leader, "SELECT pg_reload_conf()")
            await run_cli(main, "backup", "run", "main")

            async def failure() -> str:
                job = await run_json(main, "drill", "main", "restore", code=1)
                assert (job["outcome"], leftovers(main)) == ("failed", []), job
                return str(job["sentence"])

            assert "returned False" in await failure()
            lost = await main.write(leader, 1)
            results = (await run_json(main, "drill", "main", "restore", "--repo", "1"))["results"]
            assert (results["node"] != leader, results["repo"], results["databases"], leftovers(main)) == (True, 1, 1, [])
            assert (0 < results["rpo_s"] <= results["rpo_objective_s"], 0 < results["rto_s"] <= results["rto_objective_s"]) == (True, True)
            assert {path.name[:8] for path in repositories.archived("0000000")} <= {"00000001", lost[:8]}

            standbys = {main.config(name): main.config(name).read_text() for name in main.group.others}
            for path, text in standbys.items():
                path.write_text(text.replace("=right", "=wrong"))
            assert "encryption key" in await failure()
            for path, text in standbys.items():
                path.write_text(text)

            bundle = next((repositories.path() / "backup").glob("main/*F/bundle/1"))
            content = bundle.read_bytes()
            bundle.write_bytes(content[:5000] + bytes(5000) + content[10000:])
            sentence = await failure()
            assert ("cannot restore the files" in sentence, "encryption key" in sentence) == (True, False), sentence
            bundle.write_bytes(content)

            # The backup check reacts to a gap with a backup, after which the drill would pass. So that backup must fail first.
            main.config(leader).write_text(f"{main.config(leader).read_text()}\n[global:backup]\nrepo1-path=/nowhere\n")
            for name in MEMBERS:
                (main.server(name).data_dir / "pg_wal" / lost).unlink(missing_ok=True)
            repositories.archived(lost)[0].unlink()
            main.group.signal_agent(leader, signal.SIGHUP)

            async def has_backup_failed() -> bool:
                return (await run_json(main, "job", "list", "--kind", "backup"))["reports"][0]["outcome"] == "failed"

            await eventually_async(has_backup_failed)
            assert lost in await failure()
