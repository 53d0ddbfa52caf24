"""Reloads files that change at run time, such as renewed passwords, keys and certificates, without a restart of the agent.

A value is rebuilt when its file changes. If the file is unusable (half written or deleted), the previous value stays in use and one warning
is logged. A file's contents must never appear in a message.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Generic, TypeVar

T = TypeVar("T")
FileSignature = tuple[tuple[int, ...] | None, ...]
"""The metadata of the files, which changes whenever one of them does."""

log = logging.getLogger(__name__)


class ReloadingFile(Generic[T]):
    """The value that `make` builds from the files. Errors from `make` name the file and the problem, never its contents."""

    def __init__(self, files: Sequence[Path], make: Callable[[], T]) -> None:
        self._files = tuple(files)
        self._make = make
        self._kept: tuple[FileSignature, T] | None = None
        self._told: FileSignature | None = None

    def get(self) -> T:
        """Return the value for the current files, or the last good value. If there has never been one, the error of `make` is raised."""
        seen = tuple(_look_at(file) for file in self._files)
        if self._kept is not None and self._kept[0] == seen:
            return self._kept[1]
        try:
            self._kept = seen, self._make()
        except Exception as error:
            if self._kept is None:
                raise
            if self._told != seen:
                self._told = seen
                log.warning("%s; the previous contents remain in use", error)
        return self._kept[1]


def _look_at(file: Path) -> tuple[int, ...] | None:
    try:
        found = file.stat()
    except OSError:
        return None
    return found.st_dev, found.st_ino, found.st_mtime_ns, found.st_ctime_ns, found.st_size
