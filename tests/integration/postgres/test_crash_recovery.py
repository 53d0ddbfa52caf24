"""Tests that a primary that crashed during a large transaction recovers, and stays closed to clients if that is interrupted."""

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
from tests.servers.postgres_member import Crash, Member, crash_at, member, new_server, shorten_deadline

pytestmark = pytest.mark.extended

VERSIONS = oldest_and_newest()


@pytest.fixture(params=VERSIONS[-1:])
async def crashed(request: pytest.FixtureRequest) -> AsyncIterator[Member]:
    """Provide a crashed primary on the newest Postgres version."""
    async with crashed_under_load(request.param) as node:
        yield node


@pytest.fixture
async def crashed_oldest() -> AsyncIterator[Member]:
    """Provide a crashed primary on the oldest Postgres version."""
    async with crashed_under_load(VERSIONS[0]) as node:
        yield node


@pytest.fixture
async def crashed_with_backlog() -> AsyncIterator[Member]:
    """Provide a crashed primary whose WAL replay takes half a second."""
    async with crashed_under_load(VERSIONS[0], 1_000_000) as node:
        yield node


@asynccontextmanager
async def crashed_under_load(version: str, rows: int = 1) -> AsyncIterator[Member]:
    """Yield a primary that was killed during a large transaction. The transaction has 100 savepoints and spans the last checkpoint."""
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
    return LOCK_SETTING in (node.server.data_dir / "postgresql.auto.conf").read_text()


async def assert_recovers(node: Member) -> None:
    """Assert that the next start yields a sealed standby that has all committed rows and can be promoted."""
    await node.do(Start(node.instance, node.session))
    assert node.server.psql("SELECT pg_is_in_recovery(), array_agg(i ORDER BY i) FROM t") == "t|{1,2}"
    assert is_sealed(node.server.data_dir)
    assert not is_locked(node)
    await node.do(Promote(node.instance, node.session))


@asynccontextmanager
async def frozen_single_user_recovery(node: Member, remaining_s: float | None = None) -> AsyncIterator[asyncio.Future[object]]:
    """Start the server, freeze its single-user recovery to simulate a long replay, and yield the start task.

    `remaining_s` shortens the timeout of the start.
    """
    start = Start(node.instance, node.session)
    starting = asyncio.ensure_future(start.apply(node.guard))
    await eventually_async(lambda: processes_of(node.server.data_dir) and is_sealed(node.server.data_dir))
    node.server.signal_all(signal.SIGSTOP)
    assert node.steps == ["start", "recover_alone"]
    if remaining_s is not None:
        shorten_deadline(start, remaining_s)
    yield starting
    starting.cancel()
    await asyncio.wait({starting})


async def test_primary_that_crashed_during_a_large_transaction_recovers(crashed: Member) -> None:
    await assert_recovers(crashed)
    assert crashed.steps[:2] == ["start", "recover_alone"]


async def test_crash_without_a_large_transaction_needs_no_single_user_recovery(crashed_oldest: Member) -> None:
    await assert_recovers(crashed_oldest)
    crashed_oldest.server.psql("CHECKPOINT")
    crashed_oldest.server.kill()
    crashed_oldest.steps.clear()
    await crashed_oldest.do(Start(crashed_oldest.instance, crashed_oldest.session))
    assert crashed_oldest.steps == ["start"]


async def test_server_cannot_be_started_manually_during_single_user_recovery(crashed: Member) -> None:
    guard, _ = crash_at("recover_alone")
    with pytest.raises(Crash):
        await Start(crashed.instance, crashed.session).apply(guard)
    assert is_sealed(crashed.server.data_dir)
    (crashed.server.data_dir / "standby.signal").unlink()  # the file is absent until the single-user process has checked for it
    with pytest.raises(RuntimeError, match="superuser_reserved_connections"):
        crashed.server.start()
    assert not processes_of(crashed.server.data_dir)
    await assert_recovers(crashed)


async def test_fence_aborts_single_user_recovery_and_the_next_start_repeats_it(crashed_with_backlog: Member) -> None:
    async with frozen_single_user_recovery(crashed_with_backlog) as starting:
        assert is_locked(crashed_with_backlog)
        await crashed_with_backlog.do(Fence(crashed_with_backlog.instance, crashed_with_backlog.session, budget_s=1.0))
        with pytest.raises(ActionError, match="did not finish"):
            await starting
    assert is_sealed(crashed_with_backlog.server.data_dir)
    await assert_recovers(crashed_with_backlog)


async def test_long_replay_continues_after_the_start_times_out(crashed_with_backlog: Member) -> None:
    async with frozen_single_user_recovery(crashed_with_backlog, 1.0) as starting:
        with pytest.raises(ActionTimeout, match="still recovering"):
            await starting
        assert is_sealed(crashed_with_backlog.server.data_dir)
        assert is_locked(crashed_with_backlog)
        crashed_with_backlog.server.signal_all(signal.SIGCONT)
        await eventually_async(lambda: not processes_of(crashed_with_backlog.server.data_dir))
    await assert_recovers(crashed_with_backlog)


async def test_next_start_recovers_the_server_after_a_backend_crash(crashed_oldest: Member) -> None:
    """Postgres restarts itself as a sealed standby and accepts no connections."""
    await assert_recovers(crashed_oldest)
    with large_transaction(crashed_oldest.server):
        crashed_oldest.server.psql("CHECKPOINT")
        backend = crashed_oldest.server.psql("SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'")
        os.kill(int(backend), signal.SIGKILL)
    await eventually_async(lambda: "entering standby mode" in crashed_oldest.server.log().rpartition("all server processes terminated")[2])
    await crashed_oldest.do(Stop(crashed_oldest.instance, crashed_oldest.session))
    await assert_recovers(crashed_oldest)


async def test_backup_or_disk_image_gets_no_single_user_recovery(crashed_oldest: Member) -> None:
    assert await needs_single_user_recovery(crashed_oldest.instance)
    assert not await needs_single_user_recovery(replace(crashed_oldest.instance, node="n2"))
    label = crashed_oldest.server.data_dir / "backup_label"
    label.touch()
    assert not await needs_single_user_recovery(crashed_oldest.instance)
    label.unlink()
    note = crashed_oldest.server.data_dir / PRIMARY_MARKER
    note.write_text(note.read_text()[:-2] + "x\n")  # simulate the boot ID of another boot
    assert not await needs_single_user_recovery(crashed_oldest.instance)
