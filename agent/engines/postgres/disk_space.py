"""Detect low disk space on the file systems that a service writes to. A full disk stops the service, so another member should lead."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from agent.toolkit.words import size_text

LEAST_BYTES = 32 * 2**20
"""Two WAL segments of the default size. Postgres panics when it cannot create a new one."""
BLOCK_BYTES = 8192
"""The size of a page, by which a table grows."""
ENOUGH = 2
"""A shortage ends only when this multiple of the minimum is free, so that the lease does not flap at the threshold."""


class DiskSpace:
    """Monitors the directories of one service. It remembers a shortage, to apply hysteresis."""

    def __init__(self, folders: Iterable[Path]) -> None:
        self._folders = tuple(folders)
        self._was_full = False

    def shortage(self) -> str:
        """Describe the first directory that is low on space, or return "". This takes microseconds, and skips unreadable directories."""
        limit = LEAST_BYTES * (ENOUGH if self._was_full else 1)
        short = next(((path, free) for path, free in self._free() if free < limit), None)
        self._was_full = short is not None
        if short is None:
            return ""
        path, free = short
        return f"the file system of {path} is {'full' if free < BLOCK_BYTES else 'nearly full'} ({size_text(free)} free)"

    def exhausted(self) -> str:
        """Describe the first directory that is so full that writes already fail, or return ""."""
        return next((f"the file system of {path} is full" for path, free in self._free() if free < BLOCK_BYTES), "")

    def _free(self) -> Iterator[tuple[Path, int]]:
        for folder in self._folders:
            try:
                answer = os.statvfs(folder)
            except OSError:
                continue
            yield folder, answer.f_bavail * answer.f_frsize
