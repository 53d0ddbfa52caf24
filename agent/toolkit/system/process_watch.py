"""Detects the exit of a process immediately through a pidfd, instead of at the next check.

Pids are reused. With a start time the watch applies to that exact process, and a reused pid counts as an exit. The process need not be a
child. Each watch holds one file descriptor until it fires or is cancelled.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Protocol

from agent.toolkit.system.linux import pidfd_open
from agent.toolkit.system.processes import START_TIME_FIELD, stat_fields


def process_start_time(pid: int) -> int | None:
    """Return the process's start time in clock ticks since boot, or None if there is no such process."""
    try:
        return int(stat_fields(pid)[START_TIME_FIELD])
    except OSError:
        return None


class Watch(Protocol):
    """Reports the exit of a process immediately."""

    def watch(self, pid: int, callback: Callable[[], None], start_time_ticks: int | None = None) -> Callable[[], None]:
        """Call `callback` once when the process exits. Returns a function that cancels the watch."""
        ...

    def close(self) -> None:
        """Cancel all watches."""
        ...


class ProcessWatch:
    """Watches processes from one event loop."""

    def __init__(self) -> None:
        self._watches: dict[int, tuple[asyncio.AbstractEventLoop, Callable[[], None]]] = {}

    def watch(self, pid: int, callback: Callable[[], None], start_time_ticks: int | None = None) -> Callable[[], None]:
        """Call `callback` once from the event loop when the process exits, and return a function that cancels the watch.

        If the process has already exited, the callback is scheduled immediately. `start_time_ticks` guards against a reused pid; without
        it, whichever process now has the pid is watched. Raises OSError if the kernel refuses the watch, for example because no file
        descriptors are left.
        """
        loop = asyncio.get_running_loop()
        try:
            # Open the pidfd before reading the start time. If the time then matches, the pidfd refers to the intended process.
            descriptor = pidfd_open(pid)
        except ProcessLookupError:
            return loop.call_soon(callback).cancel
        if start_time_ticks is not None and process_start_time(pid) != start_time_ticks:
            os.close(descriptor)
            return loop.call_soon(callback).cancel
        self._watches[descriptor] = (loop, callback)
        loop.add_reader(descriptor, self._on_exit, descriptor)
        watched = self._watches[descriptor]
        return lambda: self._cancel(descriptor) if self._watches.get(descriptor) is watched else None

    def close(self) -> None:
        """Cancel all watches without calling their callbacks."""
        for descriptor in tuple(self._watches):
            self._cancel(descriptor)

    def _on_exit(self, descriptor: int) -> None:
        _, callback = self._watches[descriptor]
        self._cancel(descriptor)
        callback()

    def _cancel(self, descriptor: int) -> None:
        loop, _ = self._watches.pop(descriptor)
        if not loop.is_closed():
            loop.remove_reader(descriptor)
        os.close(descriptor)
