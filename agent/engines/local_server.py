"""What a status poll reads from this host: a server's processes and its files. Both are read off the event loop, under a deadline."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from actions.base import ActionError
from actions.instance import Instance
from actions.instance_process import Process, identify_process, is_exiting, oldest_age_s
from agent.decision.findings import Finding, Source, fault
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, discard_error, wait_for_future
from agent.watchdog.process import is_alive, is_killed_but_blocked, is_stopped, service_pids, signal_all
from agent.watchdog.process_access import require_access

MIN_DISK_TIMEOUT_S = 2.0
"""How long a poll waits for the disk, unless it would wait longer for the server."""

STALLED = "the file system of the service does not respond"


class DiskStalled(ActionError):
    """A read of the service's files has been waiting for `stalled_s`."""

    def __init__(self, stalled_s: float) -> None:
        super().__init__(STALLED)
        self.stalled_s = stalled_s


class DiskPoll:
    """Runs one read at a time. A read that misses its deadline fails the following ones at once, and its result is never used."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = asyncio.Lock()
        self._overdue: tuple[asyncio.Future[Any], Instant] | None = None

    async def read[T](self, start: Callable[[], Awaitable[T]], timeout_s: float = 0.0) -> T:
        """Return the result of a read that began after this call. Raises DiskStalled."""
        async with self._lock:
            if self._overdue is None or self._overdue[0].done():
                started_at = self._clock.now()
                reading = asyncio.ensure_future(start())
                reading.add_done_callback(discard_error)
                await wait_for_future(reading, max(timeout_s, MIN_DISK_TIMEOUT_S))
                if reading.done():
                    return reading.result()
                self._overdue = reading, started_at
            raise DiskStalled(observer_elapsed_s(self._overdue[1], self._clock.now()))

    @property
    def findings(self) -> tuple[Finding, ...]:
        return () if self._overdue is None or self._overdue[0].done() else (fault(Source.SERVER, "stalled_files", STALLED),)

    async def close(self) -> None:
        if self._overdue is not None:
            await cancel_and_wait(self._overdue[0])


@dataclass(frozen=True, slots=True)
class Processes:
    """A server's main process or, without one, what is left of the server."""

    main: Process | None
    oldest_s: float | None = 0.0
    """The age of the oldest remaining process, or None if there is none."""
    are_blocked: bool = False
    """Whether all of them were killed, and are waiting for the disk."""


class LocalServer:
    """Finds the processes of one instance. A known main process needs no file, so its crash is seen while the disk hangs.

    `find_main` and `require_no_hidden` block.
    """

    def __init__(
        self, instance: Instance, find_main: Callable[[], Process | None], require_no_hidden: Callable[[], None], clock: Clock
    ) -> None:
        self._instance = instance
        self._find_main = find_main
        self._require_no_hidden = require_no_hidden
        self._poll = DiskPoll(clock)
        self._was_visible = False
        """Whether the main process of the current run has been seen."""
        self.main: Process | None = None
        """The main process at the last poll."""
        self.exiting: frozenset[Process] = frozenset()
        """The last processes of a server that has completed its shutdown. They cannot write, and count as gone."""

    @property
    def is_running(self) -> bool:
        return self.main not in self.exiting and _is_running(self.main)

    def main_pid(self) -> int | None:
        return None if self.main is None else self.main.pid

    async def processes(self, timeout_s: float) -> Processes:
        """Raises DiskStalled, and PermissionError if the processes or their files may not be read."""
        if self.is_running:
            return Processes(self.main)
        self.main = None
        processes = await self.call(self._scan, timeout_s)
        self.main = processes.main
        self._was_visible = self.main is not None or (self._was_visible and processes.oldest_s is not None)
        return processes

    async def call[T](self, function: Callable[[], T], timeout_s: float) -> T:
        """Make a blocking call that needs only /proc and what the kernel has cached, even while other files hang. Raises DiskStalled."""
        return await self._poll.read(partial(in_thread, function), timeout_s)

    def pids(self) -> tuple[int, ...]:
        """Return all processes of the instance. Blocks."""
        return service_pids(str(self._instance.data_dir), self._instance.owner_uid)

    async def suspend(self, budget_s: float) -> None:
        """Stop all processes of the instance. Raises ActionError unless that is done in half the budget, which leaves time to kill them."""
        is_wanted = True

        def stop() -> None:
            pids: set[int] = set()
            for _ in Polling(budget_s / 2, 0):
                count = len(pids)
                for pid in signal_all(str(self._instance.data_dir), self._instance.owner_uid, signal.SIGSTOP, pids):
                    if not is_wanted:  # the server may be about to continue
                        return
                    pids.add(pid)
                if len(pids) == count and False not in map(is_stopped, pids):
                    return
            raise ActionError("the server's processes did not stop")

        try:
            await asyncio.wait_for(in_thread(stop), budget_s / 2)
        except OSError as error:  # includes TimeoutError
            raise ActionError(f"cannot stop the server's processes ({error.strerror or 'timed out'})") from error
        finally:
            is_wanted = False

    def _scan(self) -> Processes:
        main = self._find_main()
        require_access(self._instance.owner_uid)
        if main not in self.exiting and _is_running(main):
            return Processes(main)
        pids = tuple(pid for pid in self.pids() if not self.exiting or identify_process(pid) not in {*self.exiting, None})
        if not (pids and self._was_visible):  # the fence after a crash need not wait for this scan
            self._require_no_hidden()
        return Processes(None, oldest_age_s(pids), bool(pids) and all(map(is_killed_but_blocked, pids)))


def _is_running(process: Process | None) -> bool:
    return process is not None and is_alive(process) and not is_exiting(process.pid) and not is_killed_but_blocked(process.pid)
