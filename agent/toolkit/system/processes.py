"""Checks whether a recorded process is still running. Its pid, start time and boot ID identify it despite pid reuse.

If that cannot be determined (another PID namespace), the process counts as running. A lease never depends on this, only on clocks.
"""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path

from agent.toolkit.system.machine import boot_id

START_TIME_FIELD = 19
"""The position of the start time, in clock ticks since boot, in the result of `stat_fields`."""


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """The identity of one process. `started` is in clock ticks since boot; `namespace` is where pid and ticks are valid."""

    pid: int
    started: int
    boot: str
    namespace: str


def stat_fields(pid: int | str) -> list[bytes]:
    """Return the fields of /proc/PID/stat after the command name, which may contain any character. Raises OSError."""
    with open(f"/proc/{pid}/stat", "rb", buffering=0) as file:  # noqa: PTH123 - each poll reads several, and a Path doubles the cost
        return file.read(4096).rpartition(b")")[2].split()


def cpu_time_s(fields: list[bytes]) -> float:
    """Return the sum of the user and system time in a result of `stat_fields`."""
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def current_process() -> ProcessIdentity:
    """Return the identity of this process."""
    return process_identity(os.getpid())


def process_identity(pid: int) -> ProcessIdentity:
    """Return the identity of a process. Raises OSError if there is no such process."""
    return ProcessIdentity(pid, int(stat_fields(pid)[START_TIME_FIELD]), boot_id(), _namespace())


def has_exited(process: ProcessIdentity, observer: ProcessIdentity) -> bool:
    """Return whether `process` has exited, as far as `observer` can tell. A zombie counts as exited, because it runs no code."""
    if process.boot != observer.boot:
        return True
    if process.namespace != observer.namespace:
        return False
    try:
        fields = stat_fields(process.pid)
    except PermissionError:
        return False
    except FileNotFoundError, ProcessLookupError:
        return True
    return int(fields[START_TIME_FIELD]) != process.started or fields[0] in {b"Z", b"X", b"x"}


def _namespace() -> str:
    names = []
    for kind in ("pid", "time"):  # ticks since boot differ between time namespaces
        with contextlib.suppress(OSError):
            names.append(str(Path(f"/proc/self/ns/{kind}").readlink()))
    return " ".join(names)
