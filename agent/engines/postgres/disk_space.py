"""Detect low disk space on the file systems that a service writes to. A full disk stops the service, so another member should lead."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from agent.toolkit.words import size_text

LEAST_BYTES = 32 * 2**20
"""Two of Postgres' WAL segments, as large as they usually are: when no new one can be made, it panics."""
BLOCK_BYTES = 8192
"""What a table grows by."""
ENOUGH = 2
"""Times as much has to be free before it counts as room again, so that a lease does not go to and fro at the edge."""


class DiskSpace:
    """Monitors the directories of one service. It remembers a shortage, to apply hysteresis."""

    def __init__(self, folders: Iterable[Path]) -> None:
        self._folders = tuple(folders)
        self._was_full = False

    def shortage(self) -> str:
        """Which folder has no room, as a sentence; empty: none. Takes microseconds; what cannot be asked is taken for roomy."""
        limit = LEAST_BYTES * (ENOUGH if self._was_full else 1)
        short = next(((path, free) for path, free in self._free() if free < limit), None)
        self._was_full = short is not None
        return (
            ""
            if short is None
            else (f"the file system of {short[0]} is {'full' if short[1] < BLOCK_BYTES else 'nearly full'} ({size_text(short[1])} free)")
        )

    def exhausted(self) -> str:
        """Which folder has nothing left at all, so that writes fail by now; empty: none."""
        return next((f"the file system of {path} is full" for path, free in self._free() if free < BLOCK_BYTES), "")

    def _free(self) -> Iterator[tuple[Path, int]]:
        for folder in self._folders:
            try:
                answer = os.statvfs(folder)
            except OSError:
                continue
            yield folder, answer.f_bavail * answer.f_frsize
