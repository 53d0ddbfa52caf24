"""The only way off the event loop. Every blocking call runs in a `Worker`, which is one thread with a bounded queue.

`in_thread` gives a call an idle worker, so that it waits for no other call. A part whose writes must stay in order keeps a worker of its
own. A disk can hang for minutes, so the threads are daemons, which never keep the agent from exiting.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import queue
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar, copy_context
from functools import partial
from pathlib import Path
from typing import Any

from agent.toolkit.waiting import discard_error, wait_for_future

QUEUE_LIMIT = 64
CLEAN_UP_WAIT_S = 0.5
MAX_IDLE_WORKERS = 4
MAX_ABANDONED_CALLS = 8
"""How many calls of one function may still be running after their callers have given up. Further calls wait for one of them."""


_PATH_LOCKS: weakref.WeakValueDictionary[Path, threading.RLock] = weakref.WeakValueDictionary()
_PATH_LOCKS_LOCK = threading.Lock()

OWNER: ContextVar[str] = ContextVar("owner", default="")
"""On whose behalf a task works, such as a group. The abandoned calls of one owner never delay another."""


def in_thread[**P, T](function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> asyncio.Future[T]:
    """Start a blocking call, and return a future for its result. The caller enforces the deadline.

    A call that is no longer awaited runs to its end, and its result is discarded.
    """
    loop = asyncio.get_running_loop()
    if (pool := _POOLS.get(loop)) is None:
        pool = _POOLS[loop] = _Pool()
        weakref.finalize(loop, pool.stop)
    future: asyncio.Future[T] = loop.create_future()
    call = partial(function, *args, **kwargs)
    kind = (OWNER.get(), getattr(call.func, "__code__", call.func))
    pool.start(kind, partial(copy_context().run, call), future)
    return future


async def clean_up[**P](function: Callable[P, object], /, *args: P.args, **kwargs: P.kwargs) -> None:
    """Make a blocking call whose failure is harmless, and wait only briefly. A fence waits for the command that it has cancelled."""
    call = in_thread(function, *args, **kwargs)
    call.add_done_callback(discard_error)
    await wait_for_future(call, CLEAN_UP_WAIT_S)
    call.cancel()


def lock_of(path: Path) -> threading.RLock:
    """Return the lock of a file or directory. A thread cannot be cancelled, so a retry has to wait for that of the earlier attempt."""
    with _PATH_LOCKS_LOCK:
        return _PATH_LOCKS.setdefault(path, threading.RLock())


class JobTimeout(Exception):
    """The job timed out. If `was_cancelled`, it changed nothing and never will; otherwise it may still complete."""

    def __init__(self, was_cancelled: bool) -> None:
        super().__init__("the job timed out")
        self.was_cancelled = was_cancelled


class Withdrawn(Exception):
    """Raised inside a job by `claim` when the caller has stopped waiting. The job must not make its change."""


class Ticket:
    """A job's permission to commit its change. The caller withdraws it when it stops waiting."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._claimed = False
        self._withdrawn = False

    @property
    def withdrawn(self) -> bool:
        return self._withdrawn

    def claim(self) -> None:
        """Claim the job's right to commit its change, or raise `Withdrawn` if the caller has stopped waiting for the job.

        Call this immediately before the change becomes final.
        """
        with self._lock:
            if self._withdrawn:
                raise Withdrawn
            self._claimed = True

    def withdraw(self) -> bool:
        """Stop the job unless it has already claimed the ticket, and return whether it was stopped."""
        with self._lock:
            self._withdrawn = not self._claimed
            return self._withdrawn


class Worker:
    """One thread and its bounded queue. The thread starts with the first job. A job whose caller has stopped waiting never starts."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        self._stopped = False

    async def run[T](self, work: Callable[[Ticket], T], timeout_s: float) -> T:
        """Run `work` in the thread, and return its result or raise its error. Raises `JobTimeout` on a timeout, or if the queue is full."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        ticket = Ticket()

        def job() -> None:
            if not ticket.withdrawn:
                _run(partial(work, ticket), future)

        if not self.post(job):
            raise JobTimeout(was_cancelled=True)
        try:
            await asyncio.wait({future}, timeout=timeout_s)
            if future.done():
                return future.result()
            raise JobTimeout(was_cancelled=ticket.withdraw())
        finally:
            ticket.withdraw()
            future.cancel()

    def post(self, job: Callable[[], object]) -> bool:
        """Queue a job without waiting for it. The job must not raise. Return False if the worker cannot take it."""
        if self._stopped or self._jobs.qsize() >= QUEUE_LIMIT:
            return False
        if self._thread.ident is None:
            try:
                self._thread.start()
            except RuntimeError:  # the process may have no more threads
                return False
        self._jobs.put(job)
        return True

    def stop(self) -> None:
        """Stop the thread after its current job. Queued jobs are not run."""
        self._stopped = True
        self._jobs.put(lambda: None)

    def _serve(self) -> None:
        while not self._stopped:
            self._jobs.get()()


class _Pool:
    """The workers of `in_thread` for one event loop."""

    def __init__(self) -> None:
        self._idle: list[Worker] = []
        self._running: dict[object, set[asyncio.Future[Any]]] = {}
        self._waiting: dict[asyncio.Future[Any], tuple[object, Callable[[], object]]] = {}

    def start(self, kind: object, call: Callable[[], object], future: asyncio.Future[Any]) -> None:
        if sum(other.cancelled() for other in self._running.get(kind, ())) >= MAX_ABANDONED_CALLS:
            self._waiting[future] = kind, call
            future.add_done_callback(lambda _: self._waiting.pop(future, None))
            return
        worker = self._idle.pop() if self._idle else Worker("call")
        if worker.post(partial(_run, call, future, partial(self._finish, kind, future, worker))):
            self._running.setdefault(kind, set()).add(future)
        else:
            future.set_exception(OSError(errno.EAGAIN, "cannot start a thread"))

    def _finish(self, kind: object, future: asyncio.Future[Any], worker: Worker) -> None:
        self._running[kind].remove(future)
        if not self._running[kind]:
            del self._running[kind]
        if len(self._idle) < MAX_IDLE_WORKERS:
            self._idle.append(worker)
        else:
            worker.stop()
        for waiter, (waiting_kind, _) in list(self._waiting.items()):
            if waiting_kind == kind and not waiter.done():
                self.start(*self._waiting.pop(waiter), waiter)

    def stop(self) -> None:
        for worker in self._idle:
            worker.stop()


_POOLS: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Pool] = weakref.WeakKeyDictionary()


def _run[T](call: Callable[[], T], future: asyncio.Future[T], on_end: Callable[[], None] = lambda: None) -> None:
    """Make the call in this thread. On the future's loop, call `on_end` and then deliver the result."""
    try:
        settle = partial(future.set_result, call())
    except StopIteration as error:  # which a future cannot carry
        settle = partial(future.set_exception, RuntimeError(repr(error)))
    except BaseException as error:  # noqa: BLE001 - it is passed to the waiter
        settle = partial(future.set_exception, error)

    def deliver() -> None:
        on_end()
        if not future.done():
            settle()

    with contextlib.suppress(RuntimeError):  # the loop is closed, so there is no waiter
        future.get_loop().call_soon_threadsafe(deliver)
