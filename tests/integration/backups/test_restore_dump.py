"""Tests of `quorate restore --dump` with real agents, Postgres and pgBackRest. The dump is loaded with the printed commands."""

import asyncio
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.backups.test_restore import leftovers, open_job, run_cli, run_json, server_time, sql
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.backed_up_group import BackedUpGroup, backed_up_group
from tests.servers.pgbackrest import Repositories

DATABASE = "it's=a shop"
ORDERS = '"Sales.eu"."Orders*"'
CHECKSUM = f"SELECT count(*), sum(id), md5(string_agg(note, '' ORDER BY id)) FROM {ORDERS}"  # noqa: S608
SCHEMA = f"""
CREATE SCHEMA "Sales.eu";
CREATE TABLE {ORDERS} (id int PRIMARY KEY, note text) PARTITION BY RANGE (id);
CREATE TABLE old_orders PARTITION OF {ORDERS} FOR VALUES FROM (0) TO (1000);
CREATE TABLE new_orders PARTITION OF {ORDERS} DEFAULT;
CREATE TABLE "Sales.eu"."Orders2" ();
CREATE UNLOGGED TABLE sessions AS SELECT 1 AS n;
INSERT INTO {ORDERS} SELECT n, md5(n::text) FROM generate_series(1, 80000) n;
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note = now(); RETURN NEW; END';
CREATE TRIGGER touch BEFORE INSERT ON {ORDERS} FOR EACH ROW EXECUTE FUNCTION touch()
"""  # noqa: S608
pytestmark = [pytest.mark.extended, pytest.mark.timeout(900)]


async def run_client(main: BackedUpGroup, program: str, *args: str, stdin: Path | None = None, database: str = "postgres") -> str:
    server = main.server(main.group.leader)
    address = {"PGHOST": str(server.socket_dir), "PGPORT": str(server.port), "PGUSER": "postgres", "PGDATABASE": database}
    content = b"" if stdin is None else await asyncio.to_thread(stdin.read_bytes)
    environment = {**address, "PATH": f"{main.group.cluster.bin_dir}:{os.defpath}"}
    result = await asyncio.to_thread(
        subprocess.run, (program, *args), input=content, env=environment, capture_output=True, timeout=WAIT_LIMIT_S, check=False
    )
    assert result.returncode == 0, result.stderr.decode()
    return result.stdout.decode().strip()


async def query_shop(main: BackedUpGroup, statement: str) -> str:
    return await run_client(main, "psql", "-XAt", "-c", statement, database=DATABASE)


async def load_dump(main: BackedUpGroup, output: str, case: str) -> None:
    line = next(line for line in output.splitlines() if case in line)
    *args, _, file = shlex.split(line.partition("sudo -u postgres ")[2])
    await run_client(main, *args, stdin=Path(file))


async def test_dump_restores_a_table_and_a_database_and_keeps_other_writes(postgres_bin: Path, tmp_path: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories, has_templates=True) as main:
            leader = main.group.leader
            await sql(main, leader, f'CREATE DATABASE "{DATABASE}"')
            await run_cli(main, "backup", "run", "main")
            await query_shop(main, SCHEMA)
            expected = await query_shop(main, CHECKSUM)
            dump = ("restore", "main", "--to", await server_time(main, leader), "--database", DATABASE, "--dump")
            before = await main.group.status(leader)

            await query_shop(main, f"DROP TABLE {ORDERS}")
            await sql(main, leader, "INSERT INTO t VALUES (1)")
            output = await run_cli(main, *dump, str(tmp_path / "my orders"), "--table", "Orders*")
            assert (tmp_path / "my orders").stat().st_size > 1 << 20  # more than one part
            assert (tmp_path / "my orders").stat().st_mode & 0o777 == 0o600
            await load_dump(main, output, "dropped")
            assert await query_shop(main, CHECKSUM) == expected

            await query_shop(main, f"TRUNCATE {ORDERS}")
            await load_dump(main, output, "empty now")
            assert await query_shop(main, CHECKSUM) == expected

            await sql(main, leader, f'DROP DATABASE "{DATABASE}"')
            output = await run_cli(main, *dump, str(tmp_path / "shop"))
            await load_dump(main, output, "dropped")
            assert await query_shop(main, CHECKSUM) == expected
            assert "public.sessions" in output

            reports = (await run_json(main, "job", "list", "--kind", "dump"))["reports"]
            assert [(report["outcome"], report["results"]["node"] != leader) for report in reports] == [("succeeded", True)] * 2
            after = await main.group.status(leader)
            assert before is not None
            assert after is not None
            assert (after.epoch, await sql(main, leader, "SELECT count(*) FROM t")) == (before.epoch, "1")
            await eventually_async(lambda: not leftovers(main))


async def test_damaged_repository_is_skipped_and_a_failed_dump_leaves_no_files(postgres_bin: Path, tmp_path: Path) -> None:
    with Repositories(count=2) as repositories:
        repositories.options |= {"job-retry": "0", "repo2-bundle": "y"}
        async with backed_up_group(postgres_bin, repositories) as main:
            leader = main.group.leader
            await run_cli(main, "backup", "run", "main")
            segment = await main.write(leader, 1)
            dump = ("restore", "main", "--to", await server_time(main, leader), "--dump", str(tmp_path / "t.dump"), "--database")
            await sql(main, leader, "CREATE TABLE later ()")

            async def is_clean() -> bool:
                return open_job(main) is None and not leftovers(main) and not await asyncio.to_thread(lambda: list(tmp_path.iterdir()))

            for args, quoted_name in ((("postgres", "--table", "later"), '"later"'), (("shop",), '"shop"')):
                result = await run_json(main, *dump, *args, code=1)
                assert (result["outcome"], quoted_name in result["sentence"]) == ("refused", True), result
                await eventually_async(is_clean)

            config = ("--config", str(main.group.cluster.config_file))
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *dump, "postgres", *config)
                await eventually_async(lambda: leftovers(main))
                process.send_signal(number)
                assert await asyncio.wait_for(process.wait(), WAIT_LIMIT_S) == 130
                await eventually_async(is_clean)

            def bundle(number: int) -> Path:
                return next((repositories.path(number) / "backup").glob("main/*F/bundle/1"))

            for file in (bundle(1), repositories.archived(segment, 1)[0]):
                content = file.read_bytes()
                file.write_bytes(content[:100] + bytes(len(content) - 100))
                assert (await run_json(main, *dump, "postgres", "--table", "T"))["results"]["repo"] == 2
                assert "\n1\n" in await run_client(main, "pg_restore", "--data-only", "--file=-", stdin=tmp_path / "t.dump")
                await run_cli(main, *dump, "postgres", code=64)
                (tmp_path / "t.dump").unlink()
                assert (await run_json(main, *dump, "postgres", "--repo", "1", code=1))["outcome"] == "refused"
                await eventually_async(is_clean)
                file.write_bytes(content)
