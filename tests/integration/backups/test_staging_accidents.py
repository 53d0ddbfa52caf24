"""Tests that a staged copy has everything that existed at the target, after real accidents on a quiet and a busy database."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from actions.base import ActionError
from actions.instance import Login
from actions.postgres.passwords import matches_stored_hash
from actions.postgres.restore_attempts import restore_best
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target, parse_target
from actions.postgres.stage_integrity import check_integrity
from actions.postgres.stage_repair import StagedCopy, missing_roles, restore_readable, set_logins
from tests.integration.backups.test_staging import Environment, env
from tests.servers.postgres import require_postgres

pytestmark = pytest.mark.extended

__all__ = ["env"]

CHECKSUM = "SELECT count(*), sum(n) FROM orders"


async def run_in_shop(env: Environment, *statements: str) -> None:
    commands = (argument for statement in statements for argument in ("-c", statement))
    server = env.node.server
    address = ("-h", str(server.socket_dir), "-p", str(server.port), "-U", "postgres")
    await asyncio.to_thread(server.run, "psql", "-X", *address, "-d", "shop", *commands)


async def create_shop(env: Environment) -> None:
    env.sql("CREATE DATABASE shop TEMPLATE postgres")
    await run_in_shop(env, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS n")


async def restore_to(env: Environment, target_wall_s: float) -> StagedCopy:
    await env.insert(0)
    source = await find_source(env.stanza, Search(Target(target_wall_s), timeline=env.history))
    return await restore_readable(env.stage, source, Target(target_wall_s), 0)


@contextlib.asynccontextmanager
async def write_load(env: Environment) -> AsyncIterator[None]:
    is_done = asyncio.Event()

    async def write() -> None:
        while not is_done.is_set():
            await env.node.session.rows("INSERT INTO public.t VALUES (1)")

    writer = asyncio.create_task(write())
    try:
        yield
    finally:
        is_done.set()
        await writer


@pytest.mark.parametrize("is_busy", [False, True], ids=["quiet", "busy"])
@pytest.mark.parametrize("accident", ["DROP TABLE orders", "TRUNCATE orders", "DROP DATABASE shop"])
async def test_restore_to_just_before_a_drop_or_truncate_has_all_rows_readable(env: Environment, accident: str, *, is_busy: bool) -> None:
    await create_shop(env)
    await env.back_up()
    async with write_load(env) if is_busy else contextlib.nullcontext():
        await run_in_shop(env, "INSERT INTO orders VALUES (1001)")
        target_wall_s = await asyncio.to_thread(env.now)
        await (asyncio.to_thread(env.sql, accident) if "DATABASE" in accident else run_in_shop(env, accident))
    staged = await restore_to(env, target_wall_s)
    assert staged.unreadable == {}
    assert await env.stage.rows(CHECKSUM, database="shop", timeout_s=10) == [(1001, 501501)]


async def test_dropped_database_is_restored_even_without_a_commit_since_the_backup(env: Environment) -> None:
    await create_shop(env)
    await env.back_up()
    target_wall_s = env.now()
    env.sql("DROP DATABASE shop")
    assert (await restore_to(env, target_wall_s)).unreadable == {}
    assert await env.stage.rows(CHECKSUM, database="shop") == [(1000, 500500)]


async def test_a_migration_that_is_open_at_the_target_is_rolled_back(env: Environment) -> None:
    await env.back_up()
    await env.insert(1)
    session = env.node.session
    for statement in ("BEGIN", "ALTER TABLE public.t DROP COLUMN n"):
        await session.rows(statement)
    env.sql("CREATE TABLE other ()")
    target_wall_s = env.now()
    for statement in ("ALTER TABLE public.t ADD COLUMN n int", "COMMIT"):
        await session.rows(statement)
    await restore_to(env, target_wall_s)
    assert await env.stage.rows("SELECT n FROM t", timeout_s=10) == [(1,)]


async def test_each_type_of_restore_target_is_reached_even_if_a_newer_backup_exists(env: Environment) -> None:
    await env.insert(1)
    await env.back_up()
    label = (await env.stanza.info(1)).backups[-1].label
    await env.insert(2)
    env.sql("SELECT pg_create_restore_point('it''s safe')")
    await env.insert(3)
    lsn = env.sql("SELECT pg_current_wal_insert_lsn()")
    await env.insert(4)
    await env.insert(5)
    xid = env.sql("SELECT xmin FROM t WHERE n = 5")
    await env.back_up()
    await env.insert(6)

    async def newest_row(text: str) -> object:
        search = Search(parse_target(text), timeline=env.history)
        await restore_best(env.stage, search, await find_source(env.stanza, search), 0, lambda _: None)
        return await env.query_staged("SELECT max(n) FROM t")

    targets = (label, "name:it's safe", lsn, f"before-xid:{xid}", f"xid:{xid}")
    assert [await newest_row(text) for text in targets] == [1, 2, 3, 4, 5]
    with pytest.raises(ActionError, match=label):
        await newest_row("name:never created")


async def test_staged_restore_keeps_the_wal_that_its_read_queries_generate(env: Environment) -> None:
    """Reading sets hint bits, which writes WAL. The copy does not archive, so the installed server has to send all of it."""
    env.sql("INSERT INTO t SELECT generate_series(1, 700000)")
    await env.back_up()
    await restore_to(env, env.now())
    ((first,),) = await env.stage.rows("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
    await env.stage.rows("SELECT count(*) FROM t")
    assert await env.stage.rows("SELECT pg_walfile_name(pg_current_wal_insert_lsn())") != [(first,)]
    await env.stage.finish(0)
    assert (env.stage.instance.data_dir / "pg_wal" / first).exists()


async def test_restored_roles_get_their_current_passwords(env: Environment) -> None:
    env.sql("CREATE ROLE same LOGIN PASSWORD 'new'; CREATE ROLE rotated LOGIN PASSWORD 'old'")
    env.sql("CREATE ROLE expired LOGIN PASSWORD 'new' VALID UNTIL '2001-01-01'")
    await env.back_up()
    await restore_to(env, env.now())
    logins = [Login(user, "new") for user in ("same", "rotated", "expired", "later")]
    assert await missing_roles(env.stage, logins) == ["later"]
    assert await set_logins(env.stage, logins) == ["rotated", "expired"]
    assert await set_logins(env.stage, logins) == []
    ((verifier,),) = await env.stage.rows("SELECT rolpassword FROM pg_authid WHERE rolname = 'rotated'")
    assert matches_stored_hash(logins[1], verifier)


@pytest.mark.parametrize(("relation", "program"), [(None, None), ("t", "pg_amcheck"), ("t_hash", "pg_checksums")])
async def test_a_damaged_page_is_found_in_any_relation(env: Environment, relation: str | None, program: str | None) -> None:
    """pg_amcheck reads only tables and B-tree indexes."""
    require_postgres(env.node.server.bin_dir, 14, "pg_amcheck")
    env.sql("INSERT INTO t SELECT generate_series(1, 1000); CREATE INDEX t_hash ON t USING hash (n)")
    env.sql("VACUUM FREEZE t")
    env.sql("CHECKPOINT")
    if relation is not None:
        with (env.node.server.data_dir / env.sql(f"SELECT pg_relation_filepath('{relation}')")).open("r+b") as file:
            file.seek(8192 + 8000)
            file.write(b"bad sector")
    await env.back_up()
    await env.stanza.check()
    label = (await env.stanza.info(1)).backups[-1].label
    await env.stage.restore(await find_source(env.stanza, Search(label=label)), Target())
    if program is None:
        assert await check_integrity(env.stage, lambda *_: None) == ("pg_amcheck", "pg_checksums")
    else:
        with pytest.raises(ActionError, match=f"{program}.*checksum|{program}.*invalid page"):
            await check_integrity(env.stage, lambda *_: None)
