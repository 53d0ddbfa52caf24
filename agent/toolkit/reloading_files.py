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
    """The value that `make` builds from the files. Errors from `make` name the file and the problem, never its contents.

    `fallback` is the value until the files are usable for the first time. It must grant nothing.
    """

    def __init__(self, files: Sequence[Path], make: Callable[[], T], fallback: T | None = None) -> None:
        self._fallback = fallback
        self._files = tuple(files)
        self._make = make
        self._cached: tuple[FileSignature, T] | None = None
        self._warned_signature: FileSignature | None = None

    def get(self) -> T:
        """Return the value built from the files, building it again if they have changed.

        If `make` fails, the last good value is returned, or else the fallback. If there is neither, the error is raised.
        """
        signature = signature_of(self._files)
        if self._cached is not None and self._cached[0] == signature:
            return self._cached[1]
        try:
            value = self._make()
        except Exception as error:
            substitute = self._fallback if self._cached is None else self._cached[1]
            if substitute is None:
                raise
            if self._warned_signature != signature:
                self._warned_signature = signature
                effect = "the agent continues without it" if self._cached is None else "the previous contents remain in use"
                log.warning("%s; %s", error, effect)
            return substitute
        self._cached = signature, value
        return value


def signature_of(files: Sequence[Path]) -> FileSignature:
    return tuple(_file_signature(file) for file in files)


def _file_signature(file: Path) -> tuple[int, ...] | None:
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_mtime_ns, status.st_ctime_ns, status.st_size
