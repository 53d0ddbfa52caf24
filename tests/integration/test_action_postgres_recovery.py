"""Tests that a primary that crashed during a large transaction recovers, and stays closed to clients if that is interrupted."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace

import psycopg
import pytest

from actions.base import ActionError, ActionTimeout
from actions.postgres.files import is_sealed
from actions.postgres.lifecycle import Fence, Start, Stop
from actions.postgres.process import processes_of
from actions.postgres.promotion import Promote
from actions.postgres.recovery import LOCK_SETTING, PRIMARY_MARKER, needs_single_user_recovery
from tests.polling import eventually_async
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import Crash, Member, crash_at, hurry, member, new_server

VERSIONS = oldest_and_newest()


@pytest.fixture(params=VERSIONS[-1:])
async def dead(request: pytest.FixtureRequest) -> AsyncIterator[Member]:
    """Provide a crashed primary on the newest Postgres version."""
    async with dead_under_load(request.param) as node:
        yield node


@pytest.fixture
async def one() -> AsyncIterator[Member]:
    """Provide a crashed primary on the oldest Postgres version."""
    async with dead_under_load(VERSIONS[0]) as node:
        yield node


@pytest.fixture
async def busy() -> AsyncIterator[Member]:
    """Provide a crashed primary whose WAL replay takes half a second."""
    async with dead_under_load(VERSIONS[0], 1_000_000) as node:
        yield node


@asynccontextmanager
async def dead_under_load(version: str, rows: int = 1) -> AsyncIterator[Member]:
    """Yield a primary that was killed during a transaction with 100 savepoints that began before its last checkpoint."""
    with new_server(version) as server:
        async with member(server, "n1") as node:
            await node.do(Start(node.instance, node.session))
            await node.do(Promote(node.instance, node.session, sync_names=("n2",)))
            server.psql("SET synchronous_commit = local; CREATE TABLE t AS SELECT 1 AS i")
            with large_transaction(server):
                server.psql("CHECKPOINT")
                server.psql("SET synchronous_commit = local; INSERT INTO t VALUES (2)")
                server.psql(f"SET synchronous_commit = local; CREATE TABLE bulk AS SELECT generate_series(1, {rows}) AS i")
                server.kill()
            node.steps.clear()
            yield node


@contextlib.contextmanager
def large_transaction(server: PostgresServer) -> Iterator[None]:
    with contextlib.suppress(psycopg.Error), psycopg.connect(server.socket_dsn()) as connection:
        for _ in range(100):
            connection.execute("SAVEPOINT s")
            connection.execute("INSERT INTO t VALUES (3)")
        yield


def is_locked(node: Member) -> bool:
    return LOCK_SETTING in (node.server.data_dir / "postgresql.auto.conf").read_text(encoding="utf-8")


async def comes_back(node: Member) -> None:
    """Assert that the next start yields a sealed standby that has all committed rows and can be promoted."""
    await node.do(Start(node.instance, node.session))
    assert node.server.psql("SELECT pg_is_in_recovery(), array_agg(i ORDER BY i) FROM t") == "t|{1,2}"
    assert is_sealed(node.server.data_dir)
    assert not is_locked(node)
    await node.do(Promote(node.instance, node.session))


@asynccontextmanager
async def frozen_alone(node: Member, then_s: float | None = None) -> AsyncIterator[asyncio.Future[object]]:
    """Yield a start whose single-user recovery is frozen, to simulate a long replay. `remaining_s` shortens its timeout."""
    start = Start(node.instance, node.session)
    starting = asyncio.ensure_future(start.apply(node.guard))
    await eventually_async(lambda: processes_of(node.server.data_dir) and is_sealed(node.server.data_dir))
    node.server.signal_all(signal.SIGSTOP)
    assert node.steps == ["start", "recover_alone"]
    if then_s is not None:
        hurry(start, then_s)
    yield starting
    starting.cancel()
    await asyncio.wait({starting})


async def test_a_primary_that_died_under_a_large_transaction_comes_back(dead: Member) -> None:
    await comes_back(dead)
    assert dead.steps[:2] == ["start", "recover_alone"]


async def test_one_that_died_otherwise_is_started_as_ever(one: Member) -> None:
    await comes_back(one)
    one.server.psql("CHECKPOINT")
    one.server.kill()
    one.steps.clear()
    await one.do(Start(one.instance, one.session))
    assert one.steps == ["start"]


async def test_while_its_recovery_is_not_finished_nobody_else_can_start_it(dead: Member) -> None:
    guard, _ = crash_at("recover_alone")
    with pytest.raises(Crash):
        await Start(dead.instance, dead.session).apply(guard)
    assert is_sealed(dead.server.data_dir)
    (dead.server.data_dir / "standby.signal").unlink()  # the file is absent until the single-user process has checked for it
    with pytest.raises(RuntimeError, match="superuser_reserved_connections"):
        dead.server.start()
    assert not processes_of(dead.server.data_dir)
    await comes_back(dead)


async def test_a_fence_ends_it_and_the_next_start_begins_again(busy: Member) -> None:
    async with frozen_alone(busy) as starting:
        assert is_locked(busy)
        await busy.do(Fence(busy.instance, busy.session, budget_s=1.0))
        with pytest.raises(ActionError, match="did not finish"):
            await starting
    assert is_sealed(busy.server.data_dir)
    await comes_back(busy)


async def test_a_long_replay_outlasts_the_start_that_began_it(busy: Member) -> None:
    async with frozen_alone(busy, 1.0) as starting:
        with pytest.raises(ActionTimeout, match="still recovering"):
            await starting
        assert is_sealed(busy.server.data_dir)
        assert is_locked(busy)
        busy.server.signal_all(signal.SIGCONT)
        await eventually_async(lambda: not processes_of(busy.server.data_dir))
    await comes_back(busy)


async def test_after_one_killed_backend_it_is_the_next_start_that_brings_it_back(one: Member) -> None:
    """Postgres restarts itself as a sealed standby and accepts no connections."""
    await comes_back(one)
    with large_transaction(one.server):
        one.server.psql("CHECKPOINT")
        backend = one.server.psql("SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'")
        os.kill(int(backend), signal.SIGKILL)
    await eventually_async(lambda: "entering standby mode" in one.server.log().rpartition("all server processes terminated")[2])
    await one.do(Stop(one.instance, one.session))
    await comes_back(one)


async def test_a_copy_or_the_image_of_a_disk_is_not_recovered_alone(one: Member) -> None:
    assert await needs_single_user_recovery(one.instance)
    assert not await needs_single_user_recovery(replace(one.instance, node="n2"))
    label = one.server.data_dir / "backup_label"
    label.touch()
    assert not await needs_single_user_recovery(one.instance)
    label.unlink()
    note = one.server.data_dir / PRIMARY_MARKER
    note.write_text(note.read_text()[:-2] + "x\n")  # simulate the boot ID of another boot
    assert not await needs_single_user_recovery(one.instance)
