"""The cgroups of a lab host: one to freeze it, one to limit its memory, one for its CPU share, and one to throttle its disks.

Each is a child of the lab's own cgroup, so the lab's limits also apply to its hosts. The names contain the lab's pid, which lets the next
lab remove those that a killed lab left behind.
"""

import contextlib
import os
import time
from collections.abc import Callable, Iterable
from pathlib import Path

PREFIX = "q-lab-"
FREEZE_TIMEOUT_S = 2.0
MAX_PASSES = 20
"""A process that is forked while the process list is read only appears in the next pass."""

HIERARCHIES = (("cgroup2", ""), ("cgroup", "memory"), ("cgroup", "cpu"), ("cgroup", "blkio"))
"""Pairs of file system type and controller."""

ListProcesses = Callable[[], Iterable[int]]


class Freezer:
    """A version 2 cgroup that freezes and thaws all processes of a host at once. Frozen processes can still be killed."""

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def for_host(cls, host: str) -> Freezer | None:
        """Create the freezer for `host`, or return None if this machine does not support or permit one."""
        group = _create("cgroup2", "", host)
        return cls(group) if group is not None and (group / "cgroup.freeze").exists() else None

    def freeze(self, processes: ListProcesses) -> None:
        """Freeze the processes, and wait until all of them have stopped."""
        _move_processes(self._group, processes)
        (self._group / "cgroup.freeze").write_text("1", encoding="ascii")
        deadline_s = time.monotonic() + FREEZE_TIMEOUT_S
        while "frozen 1" not in (self._group / "cgroup.events").read_text(encoding="ascii") and time.monotonic() < deadline_s:
            time.sleep(0.001)

    def thaw(self) -> None:
        """Resume the processes."""
        (self._group / "cgroup.freeze").write_text("0", encoding="ascii")


class MemoryCgroup:
    """A cgroup that accounts for and limits the memory of all processes of a host. It uses version 1, which needs no delegation.

    Memory that a process allocated before it joined is not counted, so a host must join before anything runs on it.
    """

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def for_host(cls, host: str) -> MemoryCgroup | None:
        """Create the memory cgroup for `host`, or return None if this machine does not support or permit one."""
        group = _create("cgroup", "memory", host)
        return None if group is None else cls(group)

    @property
    def usage_file(self) -> Path:
        """The file that reports the memory usage in bytes."""
        return self._group / "memory.usage_in_bytes"

    @property
    def used_bytes(self) -> int:
        return int(self.usage_file.read_text(encoding="ascii"))

    def add_processes(self, processes: ListProcesses) -> None:
        """Move the processes into this cgroup. Their future children inherit it."""
        _move_processes(self._group, processes)

    def set_limit(self, limit_bytes: int | None) -> None:
        """Set the host's memory limit, or remove it if `limit_bytes` is None."""
        (self._group / "memory.limit_in_bytes").write_text(str(-1 if limit_bytes is None else limit_bytes), encoding="ascii")


class CpuCgroup:
    """A version 1 cgroup for a host's CPU share, so that a busy host starves itself instead of the other hosts."""

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def for_host(cls, host: str) -> CpuCgroup | None:
        """Create the CPU cgroup for `host`, or return None if this machine does not support or permit one."""
        group = _create("cgroup", "cpu", host)
        return None if group is None else cls(group)

    def add_processes(self, processes: ListProcesses) -> None:
        """Move the processes into this cgroup. Their future children inherit it."""
        _move_processes(self._group, processes)

    def set_limit(self, cores: float | None) -> None:
        """Limit the host's CPU time, or remove the limit if `cores` is None. The kernel's period is 100 ms."""
        (self._group / "cpu.cfs_quota_us").write_text(str(-1 if cores is None else int(cores * 100_000)), encoding="ascii")


def for_systemd(name: str) -> Path | None:
    """Create a version 2 cgroup in which a host's systemd can build its own tree. Return None if this machine does not permit one."""
    return _create("cgroup2", "", name)


def can_throttle_disks() -> bool:
    return own_cgroup("cgroup", "blkio") is not None


def for_disks(host: str) -> Path | None:
    """Create a version 1 cgroup that can throttle the disks of `host`. Return None if this machine does not permit one."""
    return _create("cgroup", "blkio", host)


def remove(pid: int) -> None:
    """Remove the cgroups of the lab with this pid, except those that still contain processes."""
    for parent in _own_cgroups():
        for group in parent.glob(f"{PREFIX}{pid}-*"):
            _remove_tree(group)


def remove_stale() -> None:
    """Remove the cgroups left behind by killed labs, including those nested under the cgroups of priority.py."""
    for parent in _own_cgroups():
        for group in (*parent.glob(f"{PREFIX}*/{PREFIX}*-*"), *parent.glob(f"{PREFIX}*-*")):
            pid = group.name.removeprefix(PREFIX).split("-")[0]
            if pid.isdigit() and not Path(f"/proc/{pid}").exists():
                _remove_tree(group)


def _remove_tree(group: Path) -> None:
    for directory, _, _ in os.walk(group, topdown=False):
        with contextlib.suppress(OSError):
            Path(directory).rmdir()


def _own_cgroups() -> list[Path]:
    return [parent for kind in HIERARCHIES if (parent := own_cgroup(*kind)) is not None]


def _create(kind: str, controller: str, host: str) -> Path | None:
    parent = own_cgroup(kind, controller)
    if parent is None:
        return None
    group = parent / f"{PREFIX}{os.getpid()}-{host}"
    try:
        group.mkdir(exist_ok=True)
    except OSError:
        return None
    return group


def own_cgroup(kind: str, controller: str) -> Path | None:
    """Return the cgroup of this process in the given hierarchy, or None if the hierarchy does not exist."""
    mount = _mount_point(kind, controller)
    if mount is None:
        return None
    for line in Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(",") and (controller or not controllers):
            return mount / path.lstrip("/")
    return None


def _mount_point(kind: str, controller: str) -> Path | None:
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        before, _, after = line.partition(" - ")
        fs_type, _, options = after.split(" ", 2)
        if fs_type == kind and (not controller or controller in options.split(",")):
            return Path(before.split()[4])
    return None


def _move_processes(group: Path, processes: ListProcesses) -> None:
    """Move all processes of the host into `group`, and repeat until no new process appears."""
    moved: set[int] = set()
    for _ in range(MAX_PASSES):
        new_pids = set(processes()) - moved
        if not new_pids:
            return
        for pid in new_pids:
            with contextlib.suppress(OSError):  # the process has just exited
                (group / "cgroup.procs").write_text(str(pid), encoding="ascii")
        moved |= new_pids
