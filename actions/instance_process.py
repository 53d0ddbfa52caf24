"""Inspect and signal the processes of a database server. A pid alone is never trusted, because it may have been reused.

Signals are sent through a pidfd that is verified after it is opened.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from agent.toolkit.system.processes import START_TIME_FIELD, stat_fields
from agent.watchdog.linux import pidfd_open, pidfd_send_signal
from agent.watchdog.process import FLAGS_FIELD, PF_EXITING, age_s, is_same_directory
from agent.watchdog.process_access import inspect

POLL_S = 0.005
LOG_TAIL_BYTES = 16 * 1024
PENDING_SIGNALS_FIELD = 28
EXITED_STATES = (b"Z", b"X")
"""The states of a process that has exited but has not been reaped yet."""


class Process(NamedTuple):
    """One run of a server: the pid of its main process and its start time in clock ticks since boot. Together they are unique."""

    pid: int
    start_ticks: int


def identify_process(pid: int) -> Process | None:
    """Return the running process with this pid, or None if there is none."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        fields = stat_fields(pid)
        return None if fields[0] in EXITED_STATES else Process(pid, int(fields[START_TIME_FIELD]))
    return None


def is_exiting(pid: int) -> bool:
    """Return whether the process has been killed, is exiting or is gone. On a busy host, a killed process lingers until it gets a CPU."""
    try:
        fields = stat_fields(pid)
    except OSError as error:
        return isinstance(error, FileNotFoundError | ProcessLookupError)
    return bool(int(fields[FLAGS_FIELD]) & PF_EXITING or int(fields[PENDING_SIGNALS_FIELD]) >> (signal.SIGKILL - 1) & 1)


def parent_of(pid: int) -> int | None:
    """Return the parent's pid, or None if the process is gone."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        return int(stat_fields(pid)[1])
    return None


def oldest_age_s(pids: Iterable[int]) -> float | None:
    """Return the age of the oldest of the processes, or None if none of them exists."""
    ages = []
    for pid in pids:
        with contextlib.suppress(OSError):
            ages.append(age_s(pid))
    return max(ages, default=None)


def all_pids() -> Iterator[int]:
    return (int(name) for name in os.listdir("/proc") if name.isdigit())  # noqa: PTH208 - called often, for hundreds of names


def has_working_directory(pid: int, directory: Path) -> bool:
    """Return whether `directory` is the working directory of any thread of the process.

    The main thread may have exited while another thread still holds the port.
    """

    def is_directory(cwd: str) -> bool:
        if os.readlink(cwd) == "/":  # noqa: PTH115 - called for every process, most of which run there
            return False
        status = directory.stat()
        return is_same_directory(cwd, status.st_dev, status.st_ino)

    with contextlib.suppress(OSError):
        return inspect(pid, "cwd", is_directory)
    with contextlib.suppress(OSError):
        threads = os.listdir(f"/proc/{pid}/task")  # noqa: PTH208
        return any(inspect(pid, f"task/{thread}/cwd", is_directory) for thread in threads if thread != str(pid))
    return False


def runs_old_binary(pid: int | None, program: str | Path) -> bool:
    """Return whether the process's executable has been replaced, or is not the one that `program` now names. False if it is unknown."""
    if pid is None:
        return False
    with contextlib.suppress(OSError):
        if inspect(pid, "exe", os.readlink).endswith(" (deleted)"):
            return True
        path = Path(shutil.which(program) or program)
        with path.open("rb") as file:
            is_script = file.read(2) == b"#!"
        return not is_script and not os.path.samestat(inspect(pid, "exe", os.stat), path.stat())
    return False


def signal_process(process: Process, signum: signal.Signals) -> bool:
    """Send a signal to exactly this process, and return False if it has exited. Raises PermissionError if that is not allowed."""
    with contextlib.suppress(ProcessLookupError):
        pidfd = pidfd_open(process.pid)
        try:
            if identify_process(process.pid) == process:
                pidfd_send_signal(pidfd, signum)
                return True
        finally:
            os.close(pidfd)
    return False


def last_lines(log: Path, offset: int = 0) -> list[str]:
    """Return the last lines written to a log after byte `offset`, or an empty list if it cannot be read."""
    try:
        with log.open("rb") as file:
            file.seek(max(offset, log.stat().st_size - LOG_TAIL_BYTES))
            text = file.read().decode("utf-8", "replace")
    except OSError:
        return []
    return [line.strip() for line in text.splitlines() if line.strip()]
