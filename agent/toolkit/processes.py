"""Checks whether a recorded process is still running. Its pid, start time and boot ID identify it despite pid reuse.

If that cannot be determined (another PID namespace), the process counts as running. A lease never depends on this, only on clocks.
"""

from __future__ import annotations

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path

from agent.toolkit.machine import boot_id

STARTED = 19
"""Which of the fields says when the process began, in clock ticks since the boot."""


@dataclass(frozen=True, slots=True)
class Life:
    """The identity of one process. `started` is in clock ticks since boot; `namespace` is where pid and ticks are valid."""

    pid: int
    started: int
    boot: str
    namespace: str


def stat_fields(pid: int | str) -> list[bytes]:
    """What /proc/PID/stat says after the name in brackets, which may hold anything: state, parent and so on. Raises OSError."""
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()


def cpu_time_s(fields: list[bytes]) -> float:
    """User and system time in the result of `stat_fields`."""
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def own_life() -> Life:
    """The life of this process."""
    return life_of(os.getpid())


def life_of(pid: int) -> Life:
    """Raises OSError if there is no such process."""
    return Life(pid, int(stat_fields(pid)[STARTED]), boot_id(), _namespace())


def is_over(life: Life, here: Life) -> bool:
    """Whether that process is gone, as seen from the process `here`. A zombie is gone: it runs no code."""
    if life.boot != here.boot:
        return True
    if life.namespace != here.namespace:
        return False
    try:
        fields = stat_fields(life.pid)
    except PermissionError:
        return False
    except (FileNotFoundError, ProcessLookupError):
        return True
    return int(fields[STARTED]) != life.started or fields[0] in {b"Z", b"X", b"x"}


def _namespace() -> str:
    names = []
    for kind in ("pid", "time"):  # ticks since boot are told differently in another time namespace
        with contextlib.suppress(OSError):
            names.append(str(Path(f"/proc/self/ns/{kind}").readlink()))
    return " ".join(names)
