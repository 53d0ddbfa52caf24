"""Cgroups of a host of the lab: one freezes all of it at once, in one memory runs short, one is its part of the processors.

Each is a child of the cgroup that the lab is in, so that what bounds the lab bounds its hosts. The names carry the lab's pid; what a killed
lab left is removed by the next one.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterable
from pathlib import Path

PREFIX = "q-lab-"
SETTLE_S = 2.0
ROUNDS = 20
"""What is being forked while a list of processes is read stands in the next one."""

KINDS = (("cgroup2", ""), ("cgroup", "memory"), ("cgroup", "cpu"))
"""Type of the file system, and controller."""

Processes = Callable[[], Iterable[int]]


class Freezer:
    """All processes of a host, stopped and let go in one step. Version 2: what is frozen can still be killed."""

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def of(cls, host: str) -> Freezer | None:
        """The one of this host; None: this machine has none, or does not let us."""
        group = _make("cgroup2", "", host)
        return cls(group) if group is not None and (group / "cgroup.freeze").exists() else None

    def freeze(self, processes: Processes) -> None:
        """Returns when nothing of it runs any more."""
        _fill(self._group, processes)
        (self._group / "cgroup.freeze").write_text("1", encoding="ascii")
        deadline_s = time.monotonic() + SETTLE_S
        while "frozen 1" not in (self._group / "cgroup.events").read_text(encoding="ascii") and time.monotonic() < deadline_s:
            time.sleep(0.001)

    def thaw(self) -> None:
        """Everything goes on."""
        (self._group / "cgroup.freeze").write_text("0", encoding="ascii")


class Memory:
    """The memory of all processes of a host together, and its limit. Version 1, which needs no rights handed down.

    What a process had before it came in is not counted: so a host comes in before anything runs on it.
    """

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def of(cls, host: str) -> Memory | None:
        """The one of this host; None: this machine has none, or does not let us."""
        group = _make("cgroup", "memory", host)
        return None if group is None else cls(group)

    @property
    def usage_file(self) -> Path:
        """What is used, in bytes."""
        return self._group / "memory.usage_in_bytes"

    @property
    def used_bytes(self) -> int:
        return int(self.usage_file.read_text(encoding="ascii"))

    def take_in(self, processes: Processes) -> None:
        """All of them, and from now on their children."""
        _fill(self._group, processes)

    def limit(self, limit_bytes: int | None) -> None:
        """From now on the host has no more than this; None: no limit of its own."""
        (self._group / "memory.limit_in_bytes").write_text(str(-1 if limit_bytes is None else limit_bytes), encoding="ascii")


class Share:
    """A host's part of the processors: what is busy on it takes them from itself, not from its neighbours. Version 1."""

    def __init__(self, group: Path) -> None:
        self._group = group

    @classmethod
    def of(cls, host: str) -> Share | None:
        """The one of this host; None: this machine has none, or does not let us."""
        group = _make("cgroup", "cpu", host)
        return None if group is None else cls(group)

    def take_in(self, processes: Processes) -> None:
        """All of them, and from now on their children."""
        _fill(self._group, processes)


def for_systemd(name: str) -> Path | None:
    """A cgroup of version 2 in which a host's systemd can build its own tree; None if this machine does not allow one."""
    return _make("cgroup2", "", name)


def remove(pid: int) -> None:
    """Remove the cgroups of the lab with this pid; those that somebody is still in stay."""
    for place in _places():
        for group in place.glob(f"{PREFIX}{pid}-*"):
            _remove_tree(group)


def sweep() -> None:
    """What labs that were killed left; also inside of what they left of priority.py's."""
    for place in _places():
        for group in (*place.glob(f"{PREFIX}*/{PREFIX}*-*"), *place.glob(f"{PREFIX}*-*")):
            pid = group.name.removeprefix(PREFIX).split("-")[0]
            if pid.isdigit() and not Path(f"/proc/{pid}").exists():
                _remove_tree(group)


def _remove_tree(group: Path) -> None:
    for directory, _, _ in os.walk(group, topdown=False):
        with contextlib.suppress(OSError):
            Path(directory).rmdir()


def _places() -> list[Path]:
    return [place for kind in KINDS if (place := _place(*kind)) is not None]


def _make(kind: str, controller: str, host: str) -> Path | None:
    place = _place(kind, controller)
    if place is None:
        return None
    group = place / f"{PREFIX}{os.getpid()}-{host}"
    try:
        group.mkdir(exist_ok=True)
    except OSError:
        return None
    return group


def _place(kind: str, controller: str) -> Path | None:
    """The cgroup of this process in the hierarchy of this kind; None: there is no such hierarchy."""
    mount = _mount(kind, controller)
    if mount is None:
        return None
    for line in Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(",") and (controller or not controllers):
            return mount / path.lstrip("/")
    return None


def _mount(kind: str, controller: str) -> Path | None:
    for line in Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines():
        before, _, after = line.partition(" - ")
        found, _, options = after.split(" ", 2)
        if found == kind and (not controller or controller in options.split(",")):
            return Path(before.split()[4])
    return None


def _fill(group: Path, processes: Processes) -> None:
    """Every process of the host, until a list of them has nobody new."""
    inside: set[int] = set()
    for _ in range(ROUNDS):
        fresh = set(processes()) - inside
        if not fresh:
            return
        for pid in fresh:
            with contextlib.suppress(OSError):  # it has just ended
                (group / "cgroup.procs").write_text(str(pid), encoding="ascii")
        inside |= fresh
