"""Runs the calls that touch one service's directory, so that a stalled network file system does not stop the guard of other groups."""

from __future__ import annotations

import _thread
import errno
import time
from collections.abc import Callable
from typing import Any, cast

from agent.watchdog.process import is_runnable

STALL_S = 0.1
"""A call that has slept for this long, without using the CPU, is left behind."""
STACK_BYTES = 256 << 10
"""The watchdog's memory is locked, and the default is 8 MB."""


class DiskThread:
    """One thread that makes one call at a time. Raises RuntimeError if it cannot be started."""

    def __init__(self) -> None:
        self._call: tuple[Callable[[Any], object], object] | None = None
        """The call whose result has not been collected."""
        self._result: object = None
        self._requested = _thread.allocate_lock()
        self._finished = _thread.allocate_lock()
        self._requested.acquire()
        self._finished.acquire()
        _thread.stack_size(STACK_BYTES)
        self._cpu_clock = time.pthread_getcpuclockid(_thread.start_new_thread(self._serve, ()))
        _thread.stack_size(0)
        self._finished.acquire()

    def call[A, T](self, function: Callable[[A], T], argument: A, *, may_be_late: bool) -> T:
        """Return `function(argument)`, or raise BlockingIOError if this call or an earlier one is stalled.

        With `may_be_late`, the result of an equal call that was left behind counts, so that a slow file system still gives results.
        """
        if self._call is not None and not self._finished.acquire(blocking=False):
            raise BlockingIOError(errno.EAGAIN, "an earlier call is stalled")
        if not (may_be_late and self._call == (function, argument)):
            self._call = function, argument
            self._requested.release()
            self._wait()
        self._call = None
        if isinstance(self._result, Exception):
            raise self._result
        return cast("T", self._result)

    def _wait(self) -> None:
        used_ns = None
        while not self._finished.acquire(timeout=STALL_S / 4 if used_ns is None else STALL_S):
            is_asleep = not is_runnable(self._thread_id)
            previous_ns = used_ns
            used_ns = time.clock_gettime_ns(self._cpu_clock)
            if is_asleep and used_ns == previous_ns:
                raise BlockingIOError(errno.EAGAIN, "the call is stalled")

    def _serve(self) -> None:
        self._thread_id = _thread.get_native_id()
        while True:
            self._finished.release()
            self._requested.acquire()
            assert self._call is not None
            function, argument = self._call
            try:
                self._result = function(argument)
            except Exception as error:  # noqa: BLE001 - `call` raises it
                self._result = error
