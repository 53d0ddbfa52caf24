"""Tests of `quorate restore --dump` with real agents, Postgres and pgBackRest. The dump is loaded with the printed commands."""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.test_restore import command, job, leftovers, now, open_job, sql
from tests.polling import PATIENCE_S, eventually_async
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
pytestmark = pytest.mark.timeout(900)


async def client(ready: BackedUpGroup, program: str, *words: str, stdin: Path | None = None, database: str = "postgres") -> str:
    server = ready.server(ready.group.leader)
    address = {"PGHOST": str(server.socket_dir), "PGPORT": str(server.port), "PGUSER": "postgres", "PGDATABASE": database}
    content = b"" if stdin is None else await asyncio.to_thread(stdin.read_bytes)
    environment = {**address, "PATH": f"{ready.group.cluster.bin_dir}:{os.defpath}"}
    done = await asyncio.to_thread(
        subprocess.run, (program, *words), input=content, env=environment, capture_output=True, timeout=PATIENCE_S, check=False
    )
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode().strip()


async def in_shop(ready: BackedUpGroup, statement: str) -> str:
    return await client(ready, "psql", "-XAt", "-c", statement, database=DATABASE)


async def load(ready: BackedUpGroup, output: str, case: str) -> None:
    line = next(line for line in output.splitlines() if case in line)
    *words, _, file = shlex.split(line.partition("sudo -u postgres ")[2])
    await client(ready, *words, stdin=Path(file))


async def test_a_table_and_a_database_come_back_while_other_writes_stay(postgres_bin: Path, tmp_path: Path) -> None:
    with Repositories() as repositories:
        async with backed_up_group(postgres_bin, repositories, has_templates=True) as ready:
            leader = ready.group.leader
            await sql(ready, leader, f'CREATE DATABASE "{DATABASE}"')
            await command(ready, "backup", "run", "main")
            await in_shop(ready, SCHEMA)
            expected = await in_shop(ready, CHECKSUM)
            dump = ("restore", "main", "--to", await now(ready, leader), "--database", DATABASE, "--dump")
            before = await ready.group.status(leader)

            await in_shop(ready, f"DROP TABLE {ORDERS}")
            await sql(ready, leader, "INSERT INTO t VALUES (1)")
            output = await command(ready, *dump, str(tmp_path / "my orders"), "--table", "Orders*")
            assert (tmp_path / "my orders").stat().st_size > 1 << 20  # more than one part
            assert (tmp_path / "my orders").stat().st_mode & 0o777 == 0o600
            await load(ready, output, "dropped")
            assert await in_shop(ready, CHECKSUM) == expected

            await in_shop(ready, f"TRUNCATE {ORDERS}")
            await load(ready, output, "empty now")
            assert await in_shop(ready, CHECKSUM) == expected

            await sql(ready, leader, f'DROP DATABASE "{DATABASE}"')
            output = await command(ready, *dump, str(tmp_path / "shop"))
            await load(ready, output, "dropped")
            assert await in_shop(ready, CHECKSUM) == expected
            assert "public.sessions" in output

            reports = (await job(ready, "job", "list", "--kind", "dump"))["reports"]
            assert [(each["outcome"], each["results"]["node"] != leader) for each in reports] == [("succeeded", True)] * 2
            after = await ready.group.status(leader)
            assert before is not None
            assert after is not None
            assert (after.epoch, await sql(ready, leader, "SELECT count(*) FROM t")) == (before.epoch, "1")
            await eventually_async(lambda: not leftovers(ready))


async def test_a_damaged_source_is_passed_over_and_a_failure_leaves_nothing(postgres_bin: Path, tmp_path: Path) -> None:
    with Repositories(count=2) as repositories:
        repositories.options |= {"job-retry": "0", "repo2-bundle": "y"}
        async with backed_up_group(postgres_bin, repositories) as ready:
            leader = ready.group.leader
            await command(ready, "backup", "run", "main")
            segment = await ready.write(leader, 1)
            dump = ("restore", "main", "--to", await now(ready, leader), "--dump", str(tmp_path / "t.dump"), "--database")
            await sql(ready, leader, "CREATE TABLE later ()")

            async def is_clean() -> bool:
                return open_job(ready) is None and not leftovers(ready) and not await asyncio.to_thread(lambda: list(tmp_path.iterdir()))

            for words, named in ((("postgres", "--table", "later"), '"later"'), (("shop",), '"shop"')):
                ended = await job(ready, *dump, *words, code=1)
                assert (ended["outcome"], named in ended["sentence"]) == ("refused", True), ended
                await eventually_async(is_clean)

            config = ("--config", str(ready.group.cluster.config_file))
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *dump, "postgres", *config)
                await eventually_async(lambda: leftovers(ready))
                process.send_signal(number)
                assert await asyncio.wait_for(process.wait(), PATIENCE_S) == 130
                await eventually_async(is_clean)

            def bundle(number: int) -> Path:
                return next((repositories.path(number) / "backup").glob("main/*F/bundle/1"))

            for file in (bundle(1), repositories.archived(segment, 1)[0]):
                content = file.read_bytes()
                file.write_bytes(content[:100] + bytes(len(content) - 100))
                assert (await job(ready, *dump, "postgres", "--table", "T"))["results"]["repo"] == 2
                assert "\n1\n" in await client(ready, "pg_restore", "--data-only", "--file=-", stdin=tmp_path / "t.dump")
                await command(ready, *dump, "postgres", code=64)
                (tmp_path / "t.dump").unlink()
                assert (await job(ready, *dump, "postgres", "--repo", "1", code=1))["outcome"] == "refused"
                await eventually_async(is_clean)
                file.write_bytes(content)
