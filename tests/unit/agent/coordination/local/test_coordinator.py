"""Tests what is specific to the local coordinator: deadlines, the watcher thread, and a deleted or replaced file."""

import asyncio
import sqlite3
import threading
import time
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.local import coordinator as local
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.local.file import create_if_absent
from agent.coordination.local.store import Store
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from tests.polling import eventually_async

pytestmark = pytest.mark.slow


async def start_wait(coordinator: LocalCoordinator) -> asyncio.Task[Snapshot]:
    """Start a wait and return its task once it is blocked.

    There is only one reader thread, so the wait's first read has finished when the later reads return.
    """
    task = asyncio.create_task(coordinator.wait("pg/", (await coordinator.read("pg/", 5)).index, 60))
    await coordinator.read("pg/", 5)
    await coordinator.read("pg/", 5)
    assert not task.done()
    return task


DESCRIPTORS = Path("/proc/self/fd")
PUT = (Operation(Verb.SET, "pg/key", value=b"1"),)


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "store.db"


@pytest.fixture
async def coordinator(path: Path) -> AsyncIterator[LocalCoordinator]:
    coordinator = await LocalCoordinator.open(path, SystemClock())
    yield coordinator
    await coordinator.close()


async def test_description_warns_that_the_store_does_not_survive_host_loss(coordinator: LocalCoordinator) -> None:
    contract: Coordinator = coordinator
    assert "does not survive the loss of the host" in contract.description


async def test_identity_is_stored_in_the_file_and_survives_reopening(coordinator: LocalCoordinator, path: Path) -> None:
    identity = await coordinator.identity()
    assert len(identity) == 32
    await coordinator.close()
    reopened = await LocalCoordinator.open(path, SystemClock())
    assert await reopened.identity() == identity
    await reopened.close()


async def test_unusable_path_is_refused_with_a_clear_message(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(CoordinationRefused, match="cannot create"):
        await LocalCoordinator.open(tmp_path / "file" / "store.db", SystemClock())
    (tmp_path / "text").write_text("text", encoding="ascii")
    with pytest.raises(CoordinationRefused, match="not a quorate store"):
        await LocalCoordinator.open(tmp_path / "text", SystemClock())


async def test_transaction_that_times_out_in_the_queue_is_never_applied(coordinator: LocalCoordinator, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        late = [asyncio.create_task(coordinator.transact(PUT, 0.1)) for _ in range(3)]
        results = await asyncio.gather(*late, return_exceptions=True)
        assert all(isinstance(result, CoordinationError) for result in results)
        assert all("nothing was changed" in str(result) for result in results)
        other.execute("COMMIT")
    # The writer runs transactions in order, so the earlier ones have finished when this one returns.
    assert isinstance(await coordinator.transact((Operation(Verb.SET, "pg/else", value=b"1"),), 5), Committed)
    assert set((await coordinator.read("", 5)).entries) == {"pg/else"}


async def test_locked_store_does_not_block_the_event_loop(coordinator: LocalCoordinator, path: Path) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        task = asyncio.create_task(coordinator.transact(PUT, 2.0))
        poll_count = 0

        def count_poll() -> bool:
            nonlocal poll_count
            poll_count += 1
            return task.done()

        await eventually_async(count_poll)
        with pytest.raises(CoordinationError):
            await task
    assert poll_count > 3, "the event loop was blocked while the store was locked"


@pytest.mark.parametrize("ticks", range(5))
async def test_cancellation_that_races_with_a_wakeup_is_not_lost(coordinator: LocalCoordinator, ticks: int) -> None:
    task = await start_wait(coordinator)
    next(iter(coordinator._watcher._waiters))[1].set()
    for _ in range(ticks):
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        async with asyncio.timeout(60):
            await task


async def test_cancelled_wait_removes_its_waiter(coordinator: LocalCoordinator) -> None:
    task = await start_wait(coordinator)
    assert coordinator._watcher._waiters
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not coordinator._watcher._waiters
    assert not coordinator._watcher._has_waiters.is_set(), "the watcher polls although there are no waiters"


async def test_change_right_after_a_read_is_not_missed(coordinator: LocalCoordinator, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    writer = await LocalCoordinator.open(path, SystemClock())
    read = coordinator.read
    index = (await coordinator.read("pg/", 5)).index

    async def read_then_change(prefix: str, timeout_s: float) -> Snapshot:
        snapshot = await read(prefix, timeout_s)
        if not snapshot.entries:
            await writer.transact(PUT, 5)
            await next(iter(coordinator._watcher._waiters))[1].wait()
        return snapshot

    monkeypatch.setattr(coordinator, "read", read_then_change)
    async with asyncio.timeout(60):
        assert (await coordinator.wait("pg/", index, 60)).entries
    await writer.close()


@pytest.mark.parametrize("removal", ["deleted", "replaced"])
async def test_every_call_fails_after_the_file_is_deleted_or_replaced(coordinator: LocalCoordinator, path: Path, removal: str) -> None:
    session = await coordinator.open_session("one")
    await coordinator.wait("pg/", (await coordinator.read("pg/", 5)).index, 0.1)  # lets the watcher see all earlier changes
    waiting = await start_wait(coordinator)
    if removal == "deleted":
        path.unlink()
    else:
        create_if_absent(path.with_name("other.db"), "other", "draft")
        path.with_name("other.db").replace(path)
    with pytest.raises(CoordinationError, match="deleted or replaced"):
        async with asyncio.timeout(60):
            await waiting
    calls = (
        coordinator.transact(PUT, 5),
        coordinator.read("pg/", 5),
        coordinator.identity(),
        coordinator.open_session("two"),
        coordinator.session_is_alive(session),
        coordinator.close_session(session),
    )
    for call in calls:
        with pytest.raises(CoordinationError, match="deleted or replaced"):
            await call


async def test_a_wait_notices_a_session_whose_process_is_gone(coordinator: LocalCoordinator, path: Path) -> None:
    session = await coordinator.open_session("one")
    await coordinator.transact((Operation(Verb.LOCK, "pg/key", session=session, value=b"1"),), 5)
    waiting = await start_wait(coordinator)
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("UPDATE sessions SET started = 1")  # as if another process had reused the PID
    async with asyncio.timeout(60):
        assert (await waiting).entries["pg/key"].session is None


async def test_close_during_a_wait_stops_the_watcher_thread(coordinator: LocalCoordinator) -> None:
    waiting = await start_wait(coordinator)
    await coordinator.close()
    waiting.cancel()
    await asyncio.gather(waiting, return_exceptions=True)
    await asyncio.to_thread(coordinator._watcher._thread.join, 5)
    assert not coordinator._watcher._thread.is_alive()


async def test_timeout_while_opening_gives_a_clear_error_and_closes_late_connections(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk_recovered = threading.Event()
    closed = []

    class SlowStore(Store):
        def __init__(self, *args) -> None:
            disk_recovered.wait(60)
            super().__init__(*args)

        def close(self) -> None:
            super().close()
            closed.append(self)

    monkeypatch.setattr(local, "Store", SlowStore)
    monkeypatch.setattr(local, "DEFAULT_TIMEOUT_S", 1.0)
    with pytest.raises(CoordinationError, match="timed out after 1 s opening"):
        await LocalCoordinator.open(path, SystemClock())
    disk_recovered.set()
    await eventually_async(lambda: len(closed) == 3, 10, "all three connections are closed")


async def test_a_wait_wakes_when_another_process_writes(coordinator: LocalCoordinator, path: Path) -> None:
    writer = await LocalCoordinator.open(path, SystemClock())
    waiting = await start_wait(coordinator)
    await writer.transact((Operation(Verb.SET, "pg/key", value=b"1"),), 5)
    assert (await waiting).entries["pg/key"].value == b"1"
    await writer.close()


@pytest.mark.extended
async def test_idle_wait_uses_almost_no_cpu(coordinator: LocalCoordinator) -> None:
    index = (await coordinator.read("pg/", 5)).index
    before = time.process_time()
    started = time.monotonic()
    await coordinator.wait("pg/", index, 1.0)
    assert (time.process_time() - before) / (time.monotonic() - started) < 0.05


async def test_empty_or_overlong_session_name_is_refused(coordinator: LocalCoordinator) -> None:
    for name in ("", "x" * 201):
        with pytest.raises(CoordinationRefused, match="1 to 200"):
            await coordinator.open_session(name)


async def test_close_is_idempotent_and_later_calls_are_refused(coordinator: LocalCoordinator) -> None:
    await coordinator.close()
    await coordinator.close()
    with pytest.raises(CoordinationRefused, match="closed"):
        await coordinator.read("pg/", 5)


async def test_close_releases_all_file_descriptors(path: Path) -> None:
    before = len(list(DESCRIPTORS.iterdir()))
    coordinator = await LocalCoordinator.open(path, SystemClock())
    await coordinator.transact(PUT, 5)
    await coordinator.wait("pg/", 0, 5)
    await coordinator.close()
    await eventually_async(lambda: len(list(DESCRIPTORS.iterdir())) <= before, 5, "the watcher thread closes its descriptors")
