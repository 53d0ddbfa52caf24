"""Detect low disk space on the file systems that a service writes to. A full disk stops the service, so another member should lead."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from agent.toolkit.text import size_text

MIN_FREE_BYTES = 32 * 2**20
"""Two WAL segments of the default size. Postgres panics when it cannot create a new one."""
BLOCK_BYTES = 8192
"""The size of a page, by which a table grows."""
RECOVERY_FACTOR = 2
"""A shortage ends only when this multiple of the minimum is free, so that the lease does not flap at the threshold."""


class DiskSpace:
    """Monitors the directories of one service. It remembers a shortage, to apply hysteresis."""

    def __init__(self, directories: Iterable[Path]) -> None:
        self._directories = tuple(directories)
        self._was_full = False

    def shortage(self) -> str:
        """Describe the first directory that is low on space, or return "". This takes microseconds, and skips unreadable directories."""
        limit = MIN_FREE_BYTES * (RECOVERY_FACTOR if self._was_full else 1)
        low = next(((path, free) for path, free in self._free_space() if free < limit), None)
        self._was_full = low is not None
        if low is None:
            return ""
        path, free = low
        return f"the file system of {path} is {'full' if free < BLOCK_BYTES else 'nearly full'} ({size_text(free)} free)"

    def exhausted(self) -> str:
        """Describe the first directory that is so full that writes already fail, or return ""."""
        return next((f"the file system of {path} is full" for path, free in self._free_space() if free < BLOCK_BYTES), "")

    def _free_space(self) -> Iterator[tuple[Path, int]]:
        for directory in self._directories:
            try:
                stats = os.statvfs(directory)
            except OSError:
                continue
            yield directory, stats.f_bavail * stats.f_frsize
