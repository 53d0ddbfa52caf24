"""Attributes everything that a worker executes to the check that started it.

Tasks and callbacks inherit the context variable OWNER. `Tracker.install` wraps the standard library's three ways to execute code:
event loop callbacks, threads and subprocesses. It must only be called in a worker process.
"""

from __future__ import annotations

import asyncio
import contextlib
import mmap
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NoReturn

from agent.monitoring.worker import activity
from agent.monitoring.worker.activity import CURRENT, STEPS, ExitReason
from agent.monitoring.worker.confinement import MAX_RESIDENT_BYTES, inherited_memory_limit
from agent.toolkit.clock import Clock
from agent.toolkit.instant import NANOSECONDS
from agent.toolkit.processes import START_TIME_FIELD, cpu_time_s, stat_fields
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

SLOW_S = 0.25
"""A plugin that occupies the interpreter this long without a break delays the other checks."""
THREADS_PER_CHECK = 8
"""Concurrent `asyncio.to_thread` calls. Each check has its own limit, so that hung calls cannot starve other checks."""


@dataclass(eq=False, slots=True)
class Usage:
    """The resources that one check has used. Time, memory and threads are recorded for plugins only."""

    check_id: int
    is_plugin: bool
    busy_s: float = 0.0
    """Time in event loop callbacks."""
    resident_bytes: int = 0
    """Net growth of the process while its code was executing."""
    is_slow: bool = False
    threads: set[int] = field(default_factory=set)
    thread_slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(THREADS_PER_CHECK))

    def thread_cpu_s(self) -> float:
        """Return the CPU time of the check's running threads."""
        return sum(_thread_cpu_s(thread_id) for thread_id in tuple(self.threads))


OWNER: ContextVar[Usage | None] = ContextVar("check", default=None)


class Tracker:
    """The worker's side of the shared activity record."""

    def __init__(self, descriptor: int, clock: Clock) -> None:
        self._cells = memoryview(mmap.mmap(descriptor, activity.SIZE_BYTES)).cast("q")
        self._clock = clock
        self._statm = os.open("/proc/self/statm", os.O_RDONLY)
        self._free_threads = list(activity.THREADS)
        self._commands: dict[int, subprocess.Popen[Any]] = {}
        self._commands_lock = threading.Lock()
        self._thread_owner = threading.local()
        self._largest: Usage | None = None
        self._callback_started_s = 0.0

    def install(self, loop: asyncio.AbstractEventLoop) -> None:
        self._wrap_callbacks()
        _wrap(threading.Thread, "start", self._start_thread)
        _wrap(subprocess.Popen, "__init__", self._start_command)
        _wrap(type(loop), "run_in_executor", _run_in_executor)
        os.register_at_fork(after_in_child=self._detach)

    def now_s(self) -> float:
        return self._clock.now().boot_ns / NANOSECONDS

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """Mark the worker as loading a check within the block, because an import and construction may take longer than a callback may."""
        self._cells[activity.LOADING] = 1
        try:
            yield
        finally:
            self._cells[activity.LOADING] = 0
            self._cells[STEPS] += 1
            self._callback_started_s = self.now_s()

    def enforce_memory_limit(self) -> None:
        if self._resident_bytes() > MAX_RESIDENT_BYTES:
            self._cells[CURRENT] = 0  # noticing the growth is no evidence of having caused it
            self.out_of_memory()

    def out_of_memory(self) -> NoReturn:
        """Terminate the worker because it is out of memory.

        The check that holds most of the memory, if any does, is reported as the cause. It need not be the check whose allocation failed.
        """
        largest = self._largest
        self.terminate(ExitReason.MEMORY, largest if largest is not None and largest.resident_bytes > MAX_RESIDENT_BYTES // 2 else None)

    def terminate(self, reason: ExitReason, culprit: Usage | None) -> NoReturn:
        self._cells[activity.EXIT_REASON] = reason
        self._cells[activity.CULPRIT] = 0 if culprit is None else culprit.check_id
        os._exit(1)

    def _wrap_callbacks(self) -> None:
        """Wrap every event loop callback. This avoids `_wrap`, whose extra call would be made about 15 times in each run."""
        run = asyncio.Handle._run  # noqa: SLF001 - every callback passes through it

        def run_callback(handle: Any) -> None:
            """Run the callback and charge it to its check. CURRENT stays set if it raises SystemExit, which ends the worker."""
            usage: Usage | None = handle._context.get(OWNER)  # noqa: SLF001 - Handle.get_context() needs Python 3.12
            self._cells[STEPS] += 1
            self._cells[CURRENT] = 0 if usage is None else usage.check_id
            if usage is None or not usage.is_plugin:
                run(handle)
            else:
                self._callback_started_s = self.now_s()
                before_bytes = self._resident_bytes()
                run(handle)
                elapsed_s = self.now_s() - self._callback_started_s
                usage.busy_s += elapsed_s
                usage.is_slow |= elapsed_s >= SLOW_S
                self._record_growth(usage, before_bytes)
            self._cells[CURRENT] = 0

        asyncio.Handle._run = run_callback  # type: ignore[method-assign,assignment]  # noqa: SLF001 - see above

    def _start_thread(self, start: Callable[[threading.Thread], None], thread: threading.Thread) -> None:
        usage = OWNER.get() or getattr(self._thread_owner, "usage", None)
        if usage is not None and usage.is_plugin and not thread.name.startswith("asyncio-waitpid"):
            thread.run = partial(self._run_thread, usage, thread.run)  # type: ignore[method-assign]
        start(thread)

    def _run_thread(self, usage: Usage, run: Callable[[], None]) -> None:
        self._thread_owner.usage = usage
        thread_id = threading.get_native_id()
        before_bytes = self._resident_bytes()
        cell = None
        with contextlib.suppress(IndexError):  # the table is full
            cell = self._free_threads.pop()
            self._cells[cell] = usage.check_id
        usage.threads.add(thread_id)
        try:
            run()
        finally:
            usage.threads.discard(thread_id)
            usage.is_slow |= _thread_cpu_s(thread_id) >= SLOW_S
            self._record_growth(usage, before_bytes)
            if cell is not None:
                self._cells[cell] = 0
                self._free_threads.append(cell)

    def _start_command(self, start: Callable[..., None], process: subprocess.Popen[Any], *arguments: Any, **options: Any) -> None:
        """Records the child, so that the agent can kill it if this worker dies."""
        with inherited_memory_limit():
            start(process, *arguments, **options)
        with self._commands_lock, contextlib.suppress(OSError):
            started = int(stat_fields(process.pid)[START_TIME_FIELD])
            for cell in activity.COMMANDS:
                if cell not in self._commands or self._commands[cell].returncode is not None:
                    self._commands[cell] = process
                    self._cells[cell] = process.pid
                    self._cells[cell + 1] = started
                    return

    def _record_growth(self, usage: Usage, before_bytes: int) -> None:
        resident_bytes = self._resident_bytes()
        usage.resident_bytes += resident_bytes - before_bytes
        if self._largest is None or usage.resident_bytes > self._largest.resident_bytes:
            self._largest = usage
        if resident_bytes > MAX_RESIDENT_BYTES:
            self.out_of_memory()

    def _resident_bytes(self) -> int:
        return int(os.pread(self._statm, 128, 0).split()[1]) * mmap.PAGESIZE

    def _detach(self) -> None:
        """Disconnect a forked child from the shared record, to which it must not write."""
        self._cells = memoryview(bytearray(activity.SIZE_BYTES)).cast("q")


def _wrap(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method by `wrapper`, which receives the original as its first argument."""
    original = getattr(owner, name)

    def method(*arguments: Any, **options: Any) -> Any:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, method)


def _run_in_executor(
    original: Callable[..., Any], loop: asyncio.AbstractEventLoop, executor: object, func: Callable[..., Any], *arguments: Any
) -> Any:
    """Replaces the shared default executor by one thread per call."""
    usage = OWNER.get()
    if executor is not None or usage is None or threading.current_thread() is not threading.main_thread():
        return original(loop, executor, func, *arguments)
    return loop.create_task(_call_in_thread(usage.thread_slots, partial(func, *arguments)))


async def _call_in_thread(slots: asyncio.Semaphore, work: Callable[[], Any]) -> Any:
    def release(ended: asyncio.Future[Any]) -> None:
        slots.release()
        ended.exception()  # the caller may have been cancelled

    await slots.acquire()
    try:
        call = in_thread(work)
    except RuntimeError:  # no thread could be started
        slots.release()
        raise
    call.add_done_callback(release)
    return await shielded(call)


def _thread_cpu_s(thread_id: int) -> float:
    try:
        return cpu_time_s(stat_fields(f"self/task/{thread_id}"))
    except OSError:  # it has ended
        return 0.0
