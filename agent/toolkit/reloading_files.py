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
        self._cached: tuple[FileSignature, T] | None = None
        self._warned_signature: FileSignature | None = None

    def get(self) -> T:
        """Return the value built from the files, building it again if they have changed.

        If `make` fails, the last good value is returned. If there is none yet, the error is raised.
        """
        signature = tuple(_file_signature(file) for file in self._files)
        if self._cached is not None and self._cached[0] == signature:
            return self._cached[1]
        try:
            self._cached = signature, self._make()
        except Exception as error:
            if self._cached is None:
                raise
            if self._warned_signature != signature:
                self._warned_signature = signature
                log.warning("%s; the previous contents remain in use", error)
        return self._cached[1]


def _file_signature(file: Path) -> tuple[int, ...] | None:
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_mtime_ns, status.st_ctime_ns, status.st_size
