"""Threads for blocking calls: one for a single call, or a `Worker` that runs jobs in order. Disk I/O never blocks the event loop.

A disk can hang for minutes. The caller then gets `JobTimeout` at its deadline, which shows whether the job was stopped before its change
(`was_cancelled`) or may still complete. A job whose caller has stopped waiting never starts. The queue is bounded and the thread is a
daemon, so a hung disk never keeps the agent from exiting.
"""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
from collections.abc import Callable
from functools import partial
from typing import TypeVar

QUEUE_LIMIT = 64

T = TypeVar("T")


def in_thread(work: Callable[[], T], name: str = "call") -> asyncio.Future[T]:
    """Run `work` in a new daemon thread, and return a future for its result. If it hangs, the agent can still exit.

    The caller enforces the deadline. Work that is no longer awaited runs to its end, and its result is discarded.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def run() -> None:
        try:
            settle = partial(future.set_result, work())
        except Exception as error:  # noqa: BLE001 - it is passed to the waiter
            settle = partial(future.set_exception, error)
        _deliver(loop, future, settle)

    threading.Thread(target=run, daemon=True, name=name[:15]).start()
    return future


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
    """One thread and its bounded queue. The thread starts with the first job."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.Queue[Callable[[], object]] = queue.Queue(QUEUE_LIMIT)
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        self._stopped = False

    async def run(self, work: Callable[[Ticket], T], timeout_s: float) -> T:
        """Run `work` in the thread, and return its result or raise its error. Raises `JobTimeout` on a timeout, or if the queue is full."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        ticket = Ticket()

        def job() -> None:
            if ticket.withdrawn:
                return
            try:
                result = work(ticket)
            except Exception as error:  # noqa: BLE001 - it is passed to the waiter
                _deliver(loop, future, partial(future.set_exception, error))
            else:
                _deliver(loop, future, partial(future.set_result, result))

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
        """Queue a job without waiting for it. The job must not raise. Return False if the queue is full or the worker has stopped."""
        if self._stopped:
            return False
        try:
            self._jobs.put_nowait(job)
        except queue.Full:
            return False
        with contextlib.suppress(RuntimeError):  # the thread is already running
            self._thread.start()
        return True

    def stop(self) -> None:
        """Stop the thread after its current job. Queued jobs are not run."""
        self._stopped = True
        with contextlib.suppress(queue.Full):
            self._jobs.put_nowait(lambda: None)

    def _serve(self) -> None:
        while not self._stopped:
            self._jobs.get()()


def _deliver(loop: asyncio.AbstractEventLoop, future: asyncio.Future[T], settle: Callable[[], None]) -> None:
    def settle_if_awaited() -> None:
        if not future.done():
            settle()

    with contextlib.suppress(RuntimeError):  # the loop is closed, so there is no waiter
        loop.call_soon_threadsafe(settle_if_awaited)
