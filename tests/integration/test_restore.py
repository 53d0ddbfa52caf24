"""Tests of `quorate restore`, `create --from-backup` and the restore drill, with real agents, Postgres and pgBackRest."""

from __future__ import annotations

import asyncio
import json
import shlex
import shutil
import signal
import sqlite3
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import MemberValue, decode
from agent.decision.order import ASSUME_DOWN_AFTER_S
from agent.demo.cluster import MEMBERS
from agent.jobs.record import Job, Placement, Step
from agent.jobs.store import JobStore
from agent.toolkit.clock import SystemClock
from agent.toolkit.time_text import parse_time
from tests.integration.test_operators import quorate
from tests.polling import PATIENCE_S, eventually, eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer
from tests.servers.seaweedfs import SeaweedFS

CONFIRMED = ("--yes", "--accept-data-loss")
ROWS = "SELECT string_agg(n::text, ',' ORDER BY n) FROM t"
KEY = {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": "right", "job-retry": "0"}
pytestmark = pytest.mark.timeout(900)


async def command(ready: BackedUpGroup, *words: str, code: int = 0) -> str:
    """Run a `quorate` command with a timeout long enough for a restore. Return standard output, or standard error if that is empty."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *words, "--config", str(ready.group.cluster.config_file),
        stdin=asyncio.subprocess.DEVNULL, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
    )  # fmt: skip
    async with asyncio.timeout(10 * PATIENCE_S):
        output, errors = await process.communicate()
    assert process.returncode == code, f"{errors.decode()}\n{output.decode()}\n{ready.group.logs()}"
    return (output or errors).decode()


async def job(ready: BackedUpGroup, *words: str, code: int = 0) -> Any:
    return json.loads(await command(ready, *words, "--output", "json", code=code))


async def sql(ready: BackedUpGroup, name: str, statement: str) -> str:
    return await asyncio.to_thread(ready.server(name).psql, statement)


async def now(ready: BackedUpGroup, name: str) -> str:
    return await sql(ready, name, "SELECT clock_timestamp()")


async def timeline_of(ready: BackedUpGroup, name: str) -> int:
    return int((await sql(ready, name, "SELECT pg_walfile_name(pg_current_wal_lsn())"))[:8], 16)


async def all_have(ready: BackedUpGroup, rows: str) -> str:
    """Wait until the group is healthy and every member has these rows. Return the leader."""
    leader = await ready.group.whole(3 * PATIENCE_S)
    for name in MEMBERS:
        await asyncio.to_thread(eventually, lambda name=name: ready.server(name).psql(ROWS) == rows, PATIENCE_S, f"{name} has {rows}")
    return leader


async def fail_over(ready: BackedUpGroup) -> str:
    old = ready.group.leader = await ready.group.whole()

    async def has_a_candidate() -> bool:
        status = await ready.group.status(old)
        return status is not None and status.failover_possible

    await eventually_async(has_a_candidate)
    ready.group.cluster.kill_service(old)
    await ready.group.new_leader(PATIENCE_S)
    return await ready.group.whole(2 * PATIENCE_S)


def kept_rows(ready: BackedUpGroup, kept: str, statement: str = ROWS) -> str:
    with PostgresServer(bin_dir=ready.group.cluster.bin_dir) as server:
        Path(kept.partition(":")[2]).rename(server.data_dir)
        (server.data_dir / "postgresql.auto.conf").write_text("")
        server.write_config()
        server.start()
        return server.psql(statement)


def leftovers(ready: BackedUpGroup) -> list[Path]:
    return [path for pattern in ("quorate-job-*", "data.quorate-*") for path in ready.group.cluster.directory.glob(f"pg?/{pattern}")]


async def test_a_dropped_table_is_copied_out_and_then_restored(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as ready:
            leader = ready.group.leader
            await command(ready, "backup", "run", "main")
            await sql(ready, leader, "INSERT INTO t VALUES (1)")
            target = await now(ready, leader)
            await sql(ready, leader, "DROP TABLE t")

            staged = await job(ready, "restore", "main", "--to", target, "--stage-only")
            psql = next(shlex.split(each["sentence"].partition(": psql")[2]) for each in staged["events"] if ": psql" in each["sentence"])
            assert ready.server(leader).run("psql", "-XAt", *psql, "-c", ROWS) == "1\n"
            assert 0 < parse_time(target) - staged["results"]["restored_wall_s"] < PATIENCE_S
            await sql(ready, leader, "CREATE TABLE gone AS SELECT generate_series(1, 2) AS n")

            await command(ready, "job", "confirm", staged["identity"], *CONFIRMED)
            results = (await job(ready, "job", "show", staged["identity"], "--follow"))["results"]
            assert await all_have(ready, "1") == leader
            assert [(each["repo"], each["type"]) for each in results["backup"]["backups"]] == [(1, "full")]
            assert sorted(results["kept"]) == [f"{name}:{ready.server(name).data_dir}.before-{staged['identity']}" for name in MEMBERS]
            assert await asyncio.to_thread(kept_rows, ready, results["kept"][-1], "SELECT count(*) FROM gone") == "2"
            await eventually_async(lambda: not leftovers(ready))
            assert ready.group.sampler.overlap_s() <= 0


async def test_restores_keep_earlier_times_and_survive_a_failover_while_they_wait(postgres_bin: Path) -> None:
    """Only one full backup is retained, and the replication role cannot log in at the first two targets."""
    with Repositories() as repositories:
        repositories.options["repo1-retention-full"] = "1"
        async with backed_up_group(postgres_bin, repositories) as ready:
            leader = ready.group.leader
            await command(ready, "backup", "run", "main")
            await sql(ready, leader, "ALTER ROLE replicator NOLOGIN")
            await sql(ready, leader, "INSERT INTO t VALUES (1), (2)")
            intact = await now(ready, leader)
            await sql(ready, leader, "DELETE FROM t WHERE n = 2")
            await sql(ready, leader, "SELECT pg_create_restore_point('too late')")
            await sql(ready, leader, "ALTER ROLE replicator LOGIN")

            source = (await job(ready, "restore", "main", "--to", "name:too late", *CONFIRMED))["results"]["source"]
            await all_have(ready, "1")
            (abandoned,) = (await job(ready, "backup", "run", "main", "--type", "full"))["results"]["backups"]
            await ready.check(leader, lambda status: len(status.repositories[0].backups) == 3)
            plan = await job(ready, "restore", "main", "--to", intact, "--dry-run", "--node", leader)
            assert source["backup"]["label"] in " ".join(plan["lines"])

            staged = await job(ready, "restore", "main", "--to", intact, "--stage-only")
            replaced = await timeline_of(ready, await fail_over(ready))
            await command(ready, "job", "confirm", staged["identity"], *CONFIRMED)
            await job(ready, "job", "show", staged["identity"], "--follow")
            assert await timeline_of(ready, await all_have(ready, "1,2")) > replaced

            await job(ready, "restore", "main", "--to", abandoned["label"], *CONFIRMED)
            await all_have(ready, "1")


async def test_restores_across_failovers_survive_a_killed_agent_at_each_step(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        repositories.options["repo1-retention-full"] = "9"
        async with backed_up_group(postgres_bin, repositories) as ready:
            group = ready.group
            cluster = ready.group.cluster
            await command(ready, "backup", "run", "main")
            await ready.write(group.leader, 1)
            first = await now(ready, group.leader)
            await sql(ready, group.leader, "INSERT INTO t VALUES (2)")
            abandoned = await now(ready, group.leader)
            await sql(ready, group.leader, "ALTER TABLE t RENAME TO gone")
            replaced = await timeline_of(ready, await fail_over(ready))

            identity = (await job(ready, "restore", "main", "--to", first, *CONFIRMED, "--detach"))["identity"]
            killed: set[int] = set()

            async def has_ended() -> bool:
                record = open_job(ready)
                if record is not None and record["runner"] is not None and record["step"] not in killed:
                    killed.add(record["step"])
                    await cluster.supervisor.stop(f"agent {record['runner']['node']}", signal.SIGKILL)
                    cluster.start_agent(record["runner"]["node"])
                return record is None

            await eventually_async(has_ended, 15 * PATIENCE_S)
            results = (await job(ready, "job", "show", identity, "--follow"))["results"]
            assert len(killed) >= 7
            await all_have(ready, "1")
            for kept in results["kept"]:
                assert await asyncio.to_thread(kept_rows, ready, kept, "SELECT count(*) FROM gone") == "2"

            leader = await fail_over(ready)
            await sql(ready, leader, "INSERT INTO t VALUES (3)")
            second = await now(ready, leader)
            await sql(ready, leader, "DROP TABLE t")
            await job(ready, "restore", "main", "--to", second, *CONFIRMED)
            leader = await all_have(ready, "1,3")
            await ready.write(leader, 4)
            status = await ready.check(leader, lambda seen: len(seen.repositories[0].backups) >= 3 and not seen.repositories[0].holes)
            oldest = json.loads(repositories.run(ready.config(leader), "info", "--output=json"))[0]["backup"][0]["label"]
            repositories.run(ready.config(leader), "check")
            assert await asyncio.to_thread(ready.restored_rows, 1, oldest) == "1,3,4", status

            staged = await job(ready, "restore", "main", "--to", abandoned, "--timeline", str(replaced), "--stage-only")
            assert parse_time(first) < staged["results"]["restored_wall_s"] < parse_time(abandoned)
            assert group.sampler.overlap_s() <= 0


async def test_restores_without_a_member_leave_it_its_data(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories) as ready:
            leader = ready.group.leader
            standby, absent = ready.group.others
            cluster = ready.group.cluster
            await sql(ready, leader, "INSERT INTO t VALUES (1)")
            await all_have(ready, "1")
            await cluster.supervisor.stop(f"agent {absent}", signal.SIGKILL)
            cluster.kill_service(absent)
            await command(ready, "backup", "run", "main", "--node", leader)
            await sql(ready, leader, "INSERT INTO t VALUES (2)")
            restore = ("restore", "main", "--to", await now(ready, leader), "--node", leader)
            await sql(ready, leader, "DROP TABLE t")
            assert absent in await command(ready, *restore, *CONFIRMED, code=1)

            async def is_accepted() -> bool:
                return (await quorate(ready.group, *restore, "--assume-down", absent, "--dry-run"))[0] == 0

            await eventually_async(is_accepted, ASSUME_DOWN_AFTER_S + PATIENCE_S)
            ended = await job(ready, *restore, "--assume-down", absent, *CONFIRMED)
            assert [await sql(ready, name, ROWS) for name in (leader, standby)] == ["1,2", "1,2"]

            async def is_held() -> bool:
                status = await ready.group.status(absent)
                return status is not None and any(m.name == absent and m.diverged and m.state == "standby" for m in status.members)

            cluster.start_agent(absent)
            await eventually_async(is_held)
            assert await sql(ready, absent, ROWS) == "1"
            advice = next(line for line in ended["report"] if line.startswith(absent))
            await command(ready, *advice.partition(": quorate ")[2].split(), *CONFIRMED)
            await all_have(ready, "1,2")


def open_job(ready: BackedUpGroup) -> Any:
    """Return the open job, or None. It is read from the coordinator's file, because a step can be shorter than a CLI start."""
    return next(map(json.loads, stored(ready, "_jobs/open/main")), None)


def reports_no_data(heartbeat: bytes) -> bool:
    value = decode(MemberValue, heartbeat)
    return value is not None and value.recollection is not None and value.recollection.is_empty


def stored(ready: BackedUpGroup, key: str) -> list[bytes]:
    with closing(sqlite3.connect(ready.group.cluster.coordination, timeout=PATIENCE_S)) as database:
        return [value for (value,) in database.execute("SELECT value FROM entries WHERE key GLOB ?", (key,))]


async def test_a_restore_that_cannot_succeed_leaves_the_group_untouched(postgres_bin: Path) -> None:
    with Repositories() as repositories:
        repositories.options |= KEY
        async with backed_up_group(postgres_bin, repositories) as ready:
            leader = ready.group.leader
            early = await now(ready, leader)
            await eventually_async(lambda: sql(ready, leader, f"SELECT NULLIF(now() > '{early}'::timestamptz + '1 s', false)"))
            await command(ready, "backup", "run", "main")
            good = await now(ready, leader)
            lost = await ready.write(leader, 1)
            late = await now(ready, leader)
            await ready.write(leader, 2)
            before = await ready.group.status(leader)

            async def refusal(target: str, *words: str) -> str:
                ended = await job(ready, "restore", "main", "--to", target, *CONFIRMED, *words, code=1)
                assert ended["outcome"] == "refused", ended
                return str(ended["sentence"])

            assert "time zone" in await command(ready, "restore", "main", "--to", "2027-01-05 14:29", code=64)
            assert "future" in await command(ready, "restore", "main", "--to", "2999-01-05 14:29Z", *CONFIRMED, code=1)
            assert "--accept-data-loss" in await command(ready, "restore", "main", "--to", good, "--yes", code=1)
            await ready.check(leader, lambda status: status.repositories and status.repositories[0].restorable)
            assert "first backup" in await command(ready, "restore", "main", "--to", early, "--dry-run", "--node", leader, code=1)
            assert "first backup" in await refusal(early, "--timeline", str(int(lost[:8], 16)))
            assert "no repository 2" in await refusal(good, "--repo", "2")
            config = ready.config(leader).read_text()
            ready.config(leader).write_text(config.replace("[global]", "[global]\nrepo2-path=/nowhere"))
            assert "repository 2" in await refusal(good, "--repo", "2")
            ready.config(leader).write_text(config)

            staged = await job(ready, "restore", "main", "--to", good, "--stage-only")
            await command(ready, "job", "abort", staged["identity"])
            await eventually_async(lambda: open_job(ready) is None and not leftovers(ready))

            for name in MEMBERS:
                (ready.server(name).data_dir / "pg_wal" / lost).unlink(missing_ok=True)
            repositories.archived(lost)[0].unlink()
            ready.group.signal_agent(leader, signal.SIGHUP)

            async def is_backed_up_again() -> bool:  # the check answers the hole with a backup, during which a restore cannot start
                """the check reacts to the gap with a backup, which blocks a restore"""
                return len((await job(ready, "job", "list", "--kind", "backup"))["reports"]) == 2

            await eventually_async(is_backed_up_again)
            sentence = await refusal(late)
            assert "hole" in sentence or "ends before the target" in sentence  # the gap is known only to the second

            await eventually_async(lambda: open_job(ready) is None)
            after = await ready.group.status(leader)
            assert before is not None
            assert after is not None
            assert (after.epoch, after.paused, await all_have(ready, "1,2")) == (before.epoch, False, leader)
            assert list(ready.group.cluster.directory.glob("pg?/data.before-*")) == []


@pytest.mark.parametrize("lost", ["hosts and coordinator", "hosts"])
async def test_a_group_is_created_again_from_s3(postgres_bin: Path, lost: str) -> None:
    with SeaweedFS() as s3, Repositories(count=2) as repositories:
        repositories.options |= s3.repository_options(2) | {"repo2-bundle": "y"}
        async with backed_up_group(postgres_bin, repositories, {"clone": "backup"}) as ready:
            cluster = ready.group.cluster
            await command(ready, "backup", "run", "main")
            leader = await fail_over(ready)
            await sql(ready, leader, "ALTER SYSTEM SET archive_timeout = 1")
            await sql(ready, leader, "SELECT pg_reload_conf()")
            await sql(ready, leader, "INSERT INTO t VALUES (1)")
            segment = await sql(ready, leader, "SELECT pg_walfile_name(pg_current_wal_lsn() - 1)")
            await eventually_async((ready.server(leader).data_dir / f"pg_wal/archive_status/{segment}.done").exists)
            assert "not empty" in await command(ready, "create", "main", "--from-backup", "--node", "pg1", code=1)

            for name in MEMBERS:
                await cluster.supervisor.stop(f"agent {name}", signal.SIGKILL)
                await cluster.supervisor.stop(f"watchdog {name}", signal.SIGKILL)
            for name in MEMBERS:
                await asyncio.to_thread(ready.server(name).close)
            shutil.rmtree(cluster.directory / "state")
            shutil.rmtree(repositories.path(1))
            for path in cluster.directory.glob("coordination.sqlite*") if "coordinator" in lost else ():
                path.unlink()
            cluster.start()

            if lost == "hosts":
                await eventually_async(lambda: all(reports_no_data(value) for value in stored(ready, "main/members/*")))
            output = await command(ready, "create", "main", "--from-backup", "--repo", "2", "--node", "pg1")
            if lost == "hosts":
                await command(ready, *output.partition(": quorate ")[2].split(), *CONFIRMED)
            await eventually_async(lambda: ready.group.leads(but="pg2"))
            await command(ready, "backup", "setup", "main", "--node", "pg1")
            assert await all_have(ready, "1") == "pg1"
            assert await timeline_of(ready, "pg1") > int(segment[:8], 16)
            if lost == "hosts":
                return

            leader = await fail_over(ready)
            await sql(ready, leader, "INSERT INTO t VALUES (2)")
            target = await now(ready, leader)
            await sql(ready, leader, "DROP TABLE t")
            await eventually_async(lambda: open_job(ready) is None, 2 * PATIENCE_S)
            await job(ready, "restore", "main", "--to", target, "--repo", "2", *CONFIRMED)
            leader = await all_have(ready, "1,2")

            empty = next(name for name in MEMBERS if name != leader)
            await cluster.supervisor.stop(f"agent {empty}", signal.SIGKILL)
            await asyncio.to_thread(ready.server(empty).close)
            cluster.start_agent(empty)
            await eventually_async(lambda: ready.server(empty).pid(), 2 * PATIENCE_S)
            await all_have(ready, "1,2")
            assert not (ready.server(empty).data_dir / "backup_manifest").exists()  # only pg_basebackup writes one


async def test_the_drill_ignores_the_query_and_the_directory_of_a_stored_job(postgres_bin: Path) -> None:
    configured = {"directory": None, "database": "postgres", "sql": "SELECT count(*) = 0 FROM t"}
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories, drills={"restore": {"sql": configured["sql"]}}) as ready:
            await sql(ready, ready.group.leader, "ALTER SYSTEM SET archive_timeout = 2")
            await sql(ready, ready.group.leader, "SELECT pg_reload_conf()")
            await command(ready, "backup", "run", "main")
            standby = ready.group.others[0]
            marker = ready.server(standby).data_dir.with_name("executed")
            forged = configured | {"directory": str(repositories.directory), "sql": f"COPY (SELECT) TO PROGRAM 'touch {marker}'"}
            results = {"rto_objective_s": 900, "rpo_objective_s": 300, "node": standby, "epoch": 1, **forged}
            steps = (Step("mark", "mark", Placement.LEADER, 600), Step("restore", "restore", standby, 600))
            record = Job("0a1b2c3d", "main", "restore-drill", "somebody", "", 0.0, steps=steps, results=results)
            coordinator = await LocalCoordinator.open(ready.group.cluster.coordination, SystemClock())
            try:
                assert await JobStore(coordinator).open(record, None)
            finally:
                await coordinator.close()

            await eventually_async(lambda: open_job(ready) is None, 3 * PATIENCE_S)
            assert not marker.exists()
            ended = await job(ready, "job", "show", record.identity)
            assert (ended["outcome"], {key: ended["results"][key] for key in configured}) == ("succeeded", configured), ended["sentence"]


async def test_the_drill_passes_and_names_each_fault(postgres_bin: Path) -> None:
    drills = {"restore": {"sql": "SELECT count(*) = 1 FROM t"}}
    with Repositories() as repositories:
        repositories.options |= KEY
        async with backed_up_group(postgres_bin, repositories, drills=drills) as ready:
            leader = ready.group.leader
            await sql(ready, leader, "ALTER SYSTEM SET archive_timeout = 2")
            await sql(ready, leader, "SELECT pg_reload_conf()")
            await command(ready, "backup", "run", "main")

            async def failure() -> str:
                ended = await job(ready, "drill", "main", "restore", code=1)
                assert (ended["outcome"], leftovers(ready)) == ("failed", []), ended
                return str(ended["sentence"])

            assert "returned False" in await failure()
            lost = await ready.write(leader, 1)
            results = (await job(ready, "drill", "main", "restore", "--repo", "1"))["results"]
            assert (results["node"] != leader, results["repo"], results["databases"], leftovers(ready)) == (True, 1, 1, [])
            assert (0 < results["rpo_s"] <= results["rpo_objective_s"], 0 < results["rto_s"] <= results["rto_objective_s"]) == (True, True)
            assert {path.name[:8] for path in repositories.archived("0000000")} <= {"00000001", lost[:8]}

            standbys = {ready.config(name): ready.config(name).read_text() for name in ready.group.others}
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
            ready.config(leader).write_text(f"{ready.config(leader).read_text()}\n[global:backup]\nrepo1-path=/nowhere\n")
            for name in MEMBERS:
                (ready.server(name).data_dir / "pg_wal" / lost).unlink(missing_ok=True)
            repositories.archived(lost)[0].unlink()
            ready.group.signal_agent(leader, signal.SIGHUP)

            async def has_backup_failed() -> bool:
                return (await job(ready, "job", "list", "--kind", "backup"))["reports"][0]["outcome"] == "failed"

            await eventually_async(has_backup_failed)
            assert lost in await failure()
