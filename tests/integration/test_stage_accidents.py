"""Tests that a staged copy has everything that existed at the target, after real accidents on a quiet and a busy database."""

from __future__ import annotations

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
from tests.integration.test_stage import Scene, scene

__all__ = ["scene"]

CHECKSUM = "SELECT count(*), sum(n) FROM orders"


async def in_shop(scene: Scene, *statements: str) -> None:
    commands = (word for statement in statements for word in ("-c", statement))
    server = scene.node.server
    address = ("-h", str(server.socket_dir), "-p", str(server.port), "-U", "postgres")
    await asyncio.to_thread(server.run, "psql", "-X", *address, "-d", "shop", *commands)


async def create_shop(scene: Scene) -> None:
    scene.sql("CREATE DATABASE shop TEMPLATE postgres")
    await in_shop(scene, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS n")


async def restore_to(scene: Scene, target_wall_s: float) -> StagedCopy:
    await scene.insert(0)
    source = await find_source(scene.stanza, Search(Target(target_wall_s), timeline=scene.history))
    return await restore_readable(scene.stage, source, Target(target_wall_s), 0)


@contextlib.asynccontextmanager
async def write_load(scene: Scene) -> AsyncIterator[None]:
    is_done = asyncio.Event()

    async def write() -> None:
        while not is_done.is_set():
            await scene.node.session.rows("INSERT INTO t VALUES (1)")

    writer = asyncio.create_task(write())
    try:
        yield
    finally:
        is_done.set()
        await writer


@pytest.mark.parametrize("is_busy", [False, True], ids=["quiet", "busy"])
@pytest.mark.parametrize("accident", ["DROP TABLE orders", "TRUNCATE orders", "DROP DATABASE shop"])
async def test_everything_at_the_target_can_be_read(scene: Scene, accident: str, *, is_busy: bool) -> None:
    await create_shop(scene)
    await scene.back_up()
    async with write_load(scene) if is_busy else contextlib.nullcontext():
        await in_shop(scene, "INSERT INTO orders VALUES (1001)")
        target_wall_s = await asyncio.to_thread(scene.now)
        await (asyncio.to_thread(scene.sql, accident) if "DATABASE" in accident else in_shop(scene, accident))
    staged = await restore_to(scene, target_wall_s)
    assert staged.unreadable == {}
    assert await scene.stage.rows(CHECKSUM, database="shop", timeout_s=10) == [(1001, 501501)]


async def test_a_database_is_restored_if_nothing_was_committed_after_the_backup(scene: Scene) -> None:
    await create_shop(scene)
    await scene.back_up()
    target_wall_s = scene.now()
    scene.sql("DROP DATABASE shop")
    assert (await restore_to(scene, target_wall_s)).unreadable == {}
    assert await scene.stage.rows(CHECKSUM, database="shop") == [(1000, 500500)]


async def test_a_migration_that_is_open_at_the_target_is_rolled_back(scene: Scene) -> None:
    await scene.back_up()
    await scene.insert(1)
    session = scene.node.session
    for statement in ("BEGIN", "ALTER TABLE t DROP COLUMN n"):
        await session.rows(statement)
    scene.sql("CREATE TABLE other ()")
    target_wall_s = scene.now()
    for statement in ("ALTER TABLE t ADD COLUMN n int", "COMMIT"):
        await session.rows(statement)
    await restore_to(scene, target_wall_s)
    assert await scene.stage.rows("SELECT n FROM t", timeout_s=10) == [(1,)]


async def test_each_kind_of_target_is_found_behind_a_newer_backup(scene: Scene) -> None:
    await scene.insert(1)
    await scene.back_up()
    label = (await scene.stanza.info(1)).backups[-1].label
    await scene.insert(2)
    scene.sql("SELECT pg_create_restore_point('it''s safe')")
    await scene.insert(3)
    lsn = scene.sql("SELECT pg_current_wal_insert_lsn()")
    await scene.insert(4)
    await scene.insert(5)
    xid = scene.sql("SELECT xmin FROM t WHERE n = 5")
    await scene.back_up()
    await scene.insert(6)

    async def newest_row(text: str) -> object:
        search = Search(parse_target(text), timeline=scene.history)
        await restore_best(scene.stage, search, await find_source(scene.stanza, search), 0, lambda _: None)
        return await scene.staged("SELECT max(n) FROM t")

    targets = (label, "name:it's safe", lsn, f"before-xid:{xid}", f"xid:{xid}")
    assert [await newest_row(text) for text in targets] == [1, 2, 3, 4, 5]
    with pytest.raises(ActionError, match=label):
        await newest_row("name:never created")


async def test_a_copy_that_was_read_keeps_the_wal_of_its_new_timeline(scene: Scene) -> None:
    """Reading sets hint bits, which writes WAL. The copy does not archive, so the installed server has to send all of it."""
    scene.sql("INSERT INTO t SELECT generate_series(1, 700000)")
    await scene.back_up()
    await restore_to(scene, scene.now())
    ((first,),) = await scene.stage.rows("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
    await scene.stage.rows("SELECT count(*) FROM t")
    assert await scene.stage.rows("SELECT pg_walfile_name(pg_current_wal_insert_lsn())") != [(first,)]
    await scene.stage.finish(0)
    assert (scene.stage.instance.data_dir / "pg_wal" / first).exists()


async def test_roles_get_their_present_passwords(scene: Scene) -> None:
    scene.sql("CREATE ROLE same LOGIN PASSWORD 'new'; CREATE ROLE rotated LOGIN PASSWORD 'old'")
    scene.sql("CREATE ROLE expired LOGIN PASSWORD 'new' VALID UNTIL '2001-01-01'")
    await scene.back_up()
    await restore_to(scene, scene.now())
    logins = [Login(user, "new") for user in ("same", "rotated", "expired", "later")]
    assert await missing_roles(scene.stage, logins) == ["later"]
    assert await set_logins(scene.stage, logins) == ["rotated", "expired"]
    assert await set_logins(scene.stage, logins) == []
    ((verifier,),) = await scene.stage.rows("SELECT rolpassword FROM pg_authid WHERE rolname = 'rotated'")
    assert matches_stored_hash(logins[1], verifier)


@pytest.mark.parametrize(("relation", "program"), [(None, None), ("t", "pg_amcheck"), ("t_hash", "pg_checksums")])
async def test_a_damaged_page_is_found_in_any_relation(scene: Scene, relation: str | None, program: str | None) -> None:
    """pg_amcheck reads only tables and B-tree indexes."""
    scene.sql("INSERT INTO t SELECT generate_series(1, 1000); CREATE INDEX t_hash ON t USING hash (n)")
    scene.sql("VACUUM FREEZE t")
    scene.sql("CHECKPOINT")
    if relation is not None:
        with (scene.node.server.data_dir / scene.sql(f"SELECT pg_relation_filepath('{relation}')")).open("r+b") as file:
            file.seek(8192 + 8000)
            file.write(b"bad sector")
    await scene.back_up()
    await scene.stanza.check()
    label = (await scene.stanza.info(1)).backups[-1].label
    await scene.stage.restore(await find_source(scene.stanza, Search(label=label)), Target())
    if program is None:
        assert await check_integrity(scene.stage, lambda *_: None) == ("pg_amcheck", "pg_checksums")
    else:
        with pytest.raises(ActionError, match=f"{program}.*checksum|{program}.*invalid page"):
            await check_integrity(scene.stage, lambda *_: None)
