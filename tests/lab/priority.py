"""Gives the lab a large CPU share, so that other work on this machine does not distort its measurements.

Each unit of a host has its own session, so `nice` has no effect on it (autogroup), but a cgroup does. This process moves into a cgroup with
a large weight, which its children inherit. If none can be created, the lab runs without it. The name contains the pid, which lets the next
lab remove a cgroup that a killed lab left behind.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from tests.lab.faults import cgroups

CONTROLLER = Path("/sys/fs/cgroup/cpu")
PREFIX = "q-lab-"
SHARES = 16_384
"""The lab's CPU weight. Everything else, including kernel threads, has 1024, and a much higher weight would starve them."""
SHARES_WHILE_BUSY = 4096
"""The weight while a CPU hog runs. Otherwise the kernel threads that write to disk would hardly be scheduled."""


@contextlib.contextmanager
def high_cpu_share() -> Iterator[bool]:
    """Give this process and its children a large CPU share within the context. Yield whether that succeeded."""
    cgroups.remove_stale()
    _remove_stale()
    lab_cgroup = CONTROLLER / f"{PREFIX}{os.getpid()}"
    previous = _current_cgroup()
    try:
        lab_cgroup.mkdir()
        (lab_cgroup / "cpu.shares").write_text(str(SHARES), encoding="ascii")
        _move(lab_cgroup)
    except OSError:  # no such controller, no permission, or cgroup version 2
        _remove(lab_cgroup)
        yield False
        return
    try:
        yield True
    finally:
        with contextlib.suppress(OSError):
            _move(CONTROLLER / previous)
        _remove(lab_cgroup)


def container_cgroup() -> str:
    """Return a cgroup with the same CPU share for Docker's containers, which do not inherit the lab's cgroup."""
    group = CONTROLLER / "q-containers"
    with contextlib.suppress(OSError):
        group.mkdir(exist_ok=True)
        (group / "cpu.shares").write_text(str(SHARES), encoding="ascii")
    return f"/{group.name}"


def set_cpu_share(*, reduced: bool) -> None:
    """Reduce the lab's CPU share while it runs a CPU hog, or restore it. Do nothing if the lab has no cgroup."""
    lab_cgroup = CONTROLLER / f"{PREFIX}{os.getpid()}"
    with contextlib.suppress(OSError):
        (lab_cgroup / "cpu.shares").write_text(str(SHARES_WHILE_BUSY if reduced else SHARES), encoding="ascii")


def use_realtime_priority() -> None:
    """Give this process real-time priority if the machine permits. A busy machine may delay quorate, but not the measurement."""
    previous = _current_cgroup()
    with contextlib.suppress(OSError):
        _move(CONTROLLER)  # the lab's cgroup has no real-time budget
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
    except OSError:
        with contextlib.suppress(OSError):
            _move(CONTROLLER / previous)


def _current_cgroup() -> str:
    """Return the cgroup of this process, relative to the CPU controller."""
    with contextlib.suppress(OSError):
        for line in Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines():
            _, controllers, path = line.split(":", 2)
            if "cpu" in controllers.split(","):
                return path.lstrip("/")
    return ""


def _move(group: Path) -> None:
    """Move this process with all its threads into `group`."""
    (group / "cgroup.procs").write_text("0", encoding="ascii")


def _remove(group: Path) -> None:
    with contextlib.suppress(OSError):  # a process in it is still exiting; the next lab tries again
        group.rmdir()


def _remove_stale() -> None:
    """Remove the cgroups that killed labs left behind."""
    for group in CONTROLLER.glob(f"{PREFIX}*"):
        pid = group.name.removeprefix(PREFIX)
        if pid.isdigit() and not Path(f"/proc/{pid}").exists():
            _remove(group)
