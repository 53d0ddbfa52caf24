"""The coordinator for one host: an SQLite file that its agents share. It does not survive the loss of the host.

It has the same operations and semantics as Consul, so demos, tests and single hosts run the production code. Three threads, each with a
connection, write, read and watch, so the event loop never waits for the disk. On a timeout, a change that has not reached COMMIT is
abandoned. One that has is UNKNOWN and is read back, as after a lost response. An agent that is frozen during a write keeps the file locked,
and no node can lead until it continues or is killed. Consul has no such lock.

It never silently creates a second store (a deleted or replaced file is a permanent error), never runs on a network file system, and never
lets a session outlive its process: the next agent that notices releases its locks.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.local.file import FileGuard, create_if_absent
from agent.coordination.local.store import Store
from agent.coordination.transaction_limits import validate_session_name, validate_transaction
from agent.decision.transaction import Transaction
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import remaining_s
from agent.toolkit.threads import JobTimeout, Ticket, Withdrawn, Worker

DEFAULT_TIMEOUT_S = 5.0
"""The timeout of calls that have no timeout parameter."""
MIN_READ_TIMEOUT_S = 1.0
"""The minimum timeout of each read during a wait. With a hung disk, a wait overruns by at most this time."""
POLL_INTERVAL_S = 0.02
"""The interval at which a waiting agent polls the store's version."""
POLLS_PER_SWEEP = 25
"""The number of polls between checks for dead sessions and for a deleted file: twice a second while there are waiters."""


class Watcher:
    """A thread that polls the store's version and wakes the waiters when it changes. It sleeps while there are none."""

    def __init__(self, store: Store, on_dead_session: Callable[[], None]) -> None:
        self._store = store
        self._on_dead_session = on_dead_session
        self._waiters: set[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = set()
        self._lock = threading.Lock()
        self._has_waiters = threading.Event()
        self._stopped = False
        self._thread = threading.Thread(target=self._poll_loop, name="quorate-local-watch", daemon=True)
        self._thread.start()

    @contextlib.contextmanager
    def subscribe(self) -> Iterator[asyncio.Event]:
        """Yield an event that is set on every change of the store, until the block ends."""
        entry = (asyncio.get_running_loop(), asyncio.Event())
        with self._lock:
            self._waiters.add(entry)
            self._has_waiters.set()
        try:
            yield entry[1]
        finally:
            with self._lock:
                self._waiters.discard(entry)
                if not self._waiters and not self._stopped:
                    self._has_waiters.clear()

    def stop(self) -> None:
        """Stop the thread, which then closes its connection."""
        with self._lock:
            self._stopped = True
            self._has_waiters.set()

    def _poll_loop(self) -> None:
        polls = 0
        version = -1
        while not self._stopped:
            try:
                new_version = self._store.version()
                if polls % POLLS_PER_SWEEP == 0 and self._store.has_dead_sessions():
                    self._on_dead_session()
            except CoordinationError:
                new_version = version + 1  # wake the waiters, so that their own read reports the error
            if new_version != version:
                self._wake_waiters()
            polls = polls + 1
            version = new_version
            time.sleep(POLL_INTERVAL_S)  # costs half as much as Event.wait, and runs fifty times a second
            self._has_waiters.wait()
        self._store.close()

    def _wake_waiters(self) -> None:
        with self._lock:
            waiters = tuple(self._waiters)
        for loop, event in waiters:
            with contextlib.suppress(RuntimeError):  # its loop is closed
                loop.call_soon_threadsafe(event.set)


class LocalCoordinator:
    """`Coordinator` on a local file. Create it with `open`."""

    def __init__(self, path: Path, clock: Clock, stores: tuple[Store, Store, Store], workers: tuple[Worker, Worker]) -> None:
        self._path = path
        self._clock = clock
        self._write_store, self._read_store, watch_store = stores
        self._writer, self._reader = workers
        self._watcher = Watcher(watch_store, self._schedule_sweep)
        self._closed = False

    @classmethod
    async def open(cls, path: Path, clock: Clock) -> LocalCoordinator:
        """Open the store at `path`, creating it with mode 0600 if it does not exist. Raises `CoordinationRefused`."""
        writer = Worker("quorate-local-write")
        reader = Worker("quorate-local-read")
        opened = contextlib.ExitStack()

        def open_store(resolved_path: Path, guard: FileGuard | None = None) -> Store:
            return opened.enter_context(contextlib.closing(Store(resolved_path, DEFAULT_TIMEOUT_S, guard)))

        def open_stores(_: Ticket) -> tuple[Store, Store, Store]:
            resolved_path = path.parent.resolve() / path.name
            create_if_absent(resolved_path, clock.nonce() + clock.nonce(), clock.nonce())
            first = open_store(resolved_path)
            return first, open_store(resolved_path, first.guard), open_store(resolved_path, first.guard)

        try:
            stores = await writer.run(open_stores, DEFAULT_TIMEOUT_S)
        except BaseException as error:
            writer.post(opened.close)  # queued behind `open_stores`, which may still be running
            writer.post(writer.stop)
            if isinstance(error, JobTimeout):
                raise CoordinationError(f"timed out after {DEFAULT_TIMEOUT_S:g} s opening {path}") from None
            raise
        return cls(path, clock, stores, (writer, reader))

    @property
    def description(self) -> str:
        return f"local file {self._path} (shared by the agents on this host; does not survive the loss of the host)"

    async def identity(self) -> str:
        return await self._run(self._reader, lambda _: self._read_store.identity(), DEFAULT_TIMEOUT_S)

    async def open_session(self, name: str) -> str:
        validate_session_name(name)
        session = self._clock.nonce() + self._clock.nonce()
        await self._run_write(partial(self._write_store.open_session, session, name), DEFAULT_TIMEOUT_S)
        return session

    async def session_is_alive(self, session: str) -> bool:
        return await self._run(self._reader, lambda _: self._read_store.session_is_alive(session), DEFAULT_TIMEOUT_S)

    async def close_session(self, session: str) -> None:
        await self._run_write(partial(self._write_store.close_session, session), DEFAULT_TIMEOUT_S)

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        validate_transaction(transaction)
        return await self._run_write(partial(self._write_store.transact, transaction), timeout_s)

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        return await self._run(self._reader, lambda _: self._read_store.read(key_prefix), timeout_s)

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        deadline = self._clock.now().after(timeout_s)
        left_s = timeout_s
        with self._watcher.subscribe() as wakeup:
            while True:
                wakeup.clear()  # clear before reading, so that a change after the read sets it again
                snapshot = await self.read(key_prefix, max(left_s, MIN_READ_TIMEOUT_S))
                left_s = remaining_s(deadline, self._clock.now())
                if snapshot.index != index or left_s <= 0:
                    return snapshot
                try:
                    async with asyncio.timeout(left_s):
                        await wakeup.wait()
                except TimeoutError:
                    return snapshot

    async def close(self) -> None:
        """Close the connections. Sessions stay while this process lives."""
        if self._closed:
            return
        self._closed = True
        self._watcher.stop()
        for worker, store in ((self._reader, self._read_store), (self._writer, self._write_store)):
            with contextlib.suppress(JobTimeout):
                await worker.run(partial(_close, store), DEFAULT_TIMEOUT_S)
            worker.stop()

    async def _run_write[T](self, change: Callable[[float, Callable[[], None]], T], timeout_s: float) -> T:
        deadline = self._clock.now().after(timeout_s)

        def work(ticket: Ticket) -> T:
            return change(remaining_s(deadline, self._clock.now()), ticket.claim)

        return await self._run(self._writer, work, timeout_s)

    async def _run[T](self, worker: Worker, work: Callable[[Ticket], T], timeout_s: float) -> T:
        if self._closed:
            raise CoordinationRefused(f"{self._path} was closed by this process")
        try:
            return await worker.run(work, timeout_s)
        except JobTimeout as error:
            outcome = "nothing was changed" if error.was_cancelled else "the outcome of the change is unknown"
            raise CoordinationError(f"timed out after {timeout_s:g} s accessing {self._path}; {outcome}") from None

    def _schedule_sweep(self) -> None:
        def sweep() -> None:
            with contextlib.suppress(CoordinationError, Withdrawn):
                self._write_store.sweep(DEFAULT_TIMEOUT_S, lambda: None)

        self._writer.post(sweep)


def _close(store: Store, _: Ticket) -> None:
    store.close()
