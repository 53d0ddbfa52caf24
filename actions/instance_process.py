"""Inspect and signal the processes of a database server. A pid alone is never trusted, because it may have been reused.

Signals are sent through a pidfd that is verified after it is opened.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from agent.toolkit.processes import STARTED, stat_fields
from agent.watchdog.linux import pidfd_open, pidfd_send_signal
from agent.watchdog.process import age_s

POLL_S = 0.005
LOG_TAIL_BYTES = 16 * 1024
ENDED = (b"Z", b"X")
"""States of a process that is over, and that nobody has taken note of yet."""


class Process(NamedTuple):
    """One run of a server: the pid of its main process and its start time in clock ticks since boot. Together they are unique."""

    pid: int
    start_ticks: int


def life_of(pid: int) -> Process | None:
    """The living process of this number; None when there is none."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        fields = stat_fields(pid)
        return None if fields[0] in ENDED else Process(pid, int(fields[STARTED]))
    return None


def parent_of(pid: int) -> int | None:
    """The parent's pid; None when the process is gone."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        return int(stat_fields(pid)[1])
    return None


def any_is_runnable(pids: Iterable[int]) -> bool:
    """Whether one of these is using a CPU or waiting for one. A process that is stopped, deadlocked or blocked on its disk is not."""
    for pid in pids:
        with contextlib.suppress(OSError, IndexError):
            if stat_fields(pid)[0] == b"R":
                return True
    return False


def oldest_s(pids: Iterable[int]) -> float | None:
    """The age of the oldest of these; None: none lives."""
    ages = []
    for pid in pids:
        with contextlib.suppress(OSError):
            ages.append(age_s(pid))
    return max(ages, default=None)


def all_pids() -> Iterator[int]:
    return (int(name) for name in os.listdir("/proc") if name.isdigit())  # noqa: PTH208 (hundreds of names, often)


def works_in(pid: int, folder: Path) -> bool:
    """Any of its threads does: the first may be over while another still holds the port."""
    with contextlib.suppress(OSError):
        return _is_at(f"/proc/{pid}/cwd", folder)
    with contextlib.suppress(OSError):
        return any(_is_at(f"/proc/{pid}/task/{thread}/cwd", folder) for thread in os.listdir(f"/proc/{pid}/task") if thread != str(pid))  # noqa: PTH208
    return False


def _is_at(place: str, folder: Path) -> bool:
    return os.path.samefile(place, folder)  # noqa: PTH121 (by inode: links and mounts do not matter)


def is_owners(pid: int, folder: Path) -> bool:
    """Whether it runs as the folder's owner."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}").stat().st_uid == folder.stat().st_uid
    return False


def signal_process(process: Process, number: signal.Signals) -> bool:
    """Send `number` to this very life; False when it is over. PermissionError when it is not ours to signal."""
    with contextlib.suppress(ProcessLookupError):
        handle = pidfd_open(process.pid)
        try:
            if life_of(process.pid) == process:
                pidfd_send_signal(handle, number)
                return True
        finally:
            os.close(handle)
    return False


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    """Return when `condition` holds. The caller keeps the deadline."""
    while not await condition():  # noqa: ASYNC110 (another process changes it: nothing here could set an event)
        await asyncio.sleep(POLL_S)


def last_lines(log: Path, since: int = 0) -> list[str]:
    """The end of a log, of what was written after byte `since`; none when it cannot be read."""
    try:
        with log.open("rb") as file:
            file.seek(max(since, log.stat().st_size - LOG_TAIL_BYTES))
            text = file.read().decode("utf-8", "replace")
    except OSError:
        return []
    return [line.strip() for line in text.splitlines() if line.strip()]
