"""The lock that admits only one agent to a node's state directory."""

from __future__ import annotations

import contextlib
import fcntl
import os
from pathlib import Path

from agent.toolkit.errors import AlreadyRunning
from agent.toolkit.files import make_private_dir, write_error


def lock_state_directory(directory: Path) -> int:
    """Lock the directory, creating it with mode 0700 if necessary, and return the descriptor that holds the lock until it is closed.

    It blocks, so call it only at startup. Raises `AlreadyRunning` or `StorageError`.
    """
    path = make_private_dir(directory) / "agent.lock"
    try:
        lock_fd = os.open(path, os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise write_error(path, error) from error
    try:
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        holder = os.pread(lock_fd, 32, 0).decode("ascii", "replace").strip()
        os.close(lock_fd)
        owner = f"pid {holder}" if holder else "pid unknown"
        raise AlreadyRunning(f"another agent ({owner}) is using the state directory {directory}") from None
    except OSError as error:
        os.close(lock_fd)
        raise write_error(path, error) from error
    _write_pid(lock_fd)
    return lock_fd


def _write_pid(lock_fd: int) -> None:
    """Overwrite the pid in place, which needs no free space on most file systems. Only `config reload` and messages depend on it."""
    length = 0
    with contextlib.suppress(OSError):
        length = os.pwrite(lock_fd, f"{os.getpid()}\n".encode(), 0)
    with contextlib.suppress(OSError):
        os.ftruncate(lock_fd, length)
