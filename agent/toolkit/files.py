"""Atomic and optionally durable writes to the agent's own disk, with one-line errors.

Everything here blocks, so call it in a `Worker`.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from agent.toolkit.errors import QuorateError


class StorageError(QuorateError):
    """Required state could not be written to disk. Nothing that depends on it may be sent."""


class WriteOutcomeUnknown(StorageError):
    """A write failed or timed out after the point of no return, so the data may be on disk or may still arrive."""


def make_private_dir(path: Path) -> Path:
    """Create the directory with mode 0700 unless it exists, and return it. Raises `StorageError`."""
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise write_error(path, error) from error
    return path


class NotDurable(OSError):
    """A file was replaced, but the change may not survive a power failure."""


@contextlib.contextmanager
def replacing(path: Path, temporary: Path, *, durable: bool, mode: int = 0o600, is_shared: bool = True) -> Iterator[BinaryIO]:
    """Yield the file `temporary`, which atomically replaces `path` when the block ends. Raises OSError, or NotDurable after the rename.

    `is_shared` means that another user may write to the directory, so whatever is at `temporary` is removed instead of opened.
    """
    try:
        if is_shared:
            temporary.unlink(missing_ok=True)
        with open(temporary, "xb" if is_shared else "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            yield file
            file.flush()
            if durable:
                os.fsync(file.fileno())
        temporary.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise
    try:
        if durable:
            sync_directory(path.parent)
    except OSError as error:
        raise NotDurable(error.errno, error.strerror) from error


def replace_file(path: Path, content: bytes, durable: bool) -> None:
    """Replace a file of the agent atomically. If `durable`, it survives a power failure once this returns. Raises `StorageError`."""
    try:
        with replacing(path, path.with_name(f"{path.name}.new"), durable=durable, is_shared=False) as file:
            file.write(content)
    except OSError as error:
        raise (WriteOutcomeUnknown if isinstance(error, NotDurable) else StorageError)(str(write_error(path, error))) from error


@contextlib.contextmanager
def open_descriptor(path: Path | str, flags: int, mode: int = 0o600) -> Iterator[int]:
    """Like `os.open`, but close the descriptor when the block ends."""
    fd = os.open(path, flags, mode)
    try:
        yield fd
    finally:
        os.close(fd)


def write_all(fd: int, content: bytes) -> None:
    """Write all of `content`, continuing after partial writes."""
    remaining = memoryview(content)
    while remaining:
        remaining = remaining[os.write(fd, remaining) :]


def sync_directory(directory: Path) -> None:
    """Flush the directory's entries to disk."""
    with open_descriptor(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC) as fd:
        os.fsync(fd)


def write_error(path: Path, error: OSError) -> StorageError:
    """Return a StorageError with a one-line message for a failed write."""
    return StorageError(f"cannot write {path}: {error.strerror or error}")


def reason_of(error: StorageError) -> str:
    """Return the operating system's message for the error."""
    cause = error.__cause__
    return (cause.strerror if isinstance(cause, OSError) else None) or str(error)


def open_nonblocking(path: str, flags: int) -> int:
    """An opener for `open`. A named pipe that has no writer reads as empty instead of blocking."""
    descriptor = os.open(path, flags | os.O_NONBLOCK)
    os.set_blocking(descriptor, True)
    return descriptor


def open_regular(path: Path) -> BinaryIO:
    """Open a file for reading. Raises OSError for a pipe or a device, which could block forever or never end."""
    file = open(path, "rb", opener=open_nonblocking)  # noqa: SIM115 - the caller closes it
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
        file.close()
        raise OSError(errno.EINVAL, "not a regular file")
    return file


def is_locked(path: Path) -> bool:
    """Return whether a process holds an exclusive lock on the file. Returns False if it cannot be opened."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
