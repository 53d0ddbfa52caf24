"""Linux calls that a Python built against an old C library lacks, such as conda-forge's and uv's. The watchdog has its own."""

from __future__ import annotations

import ctypes
import os

_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1


def memory_file(name: str) -> int:
    """Create a file that exists only in memory, and return its descriptor. Raises OSError."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    return _checked(ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC))


def pidfd_open(pid: int) -> int:
    """Return a pidfd for the process, like `os.pidfd_open`."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _checked(ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, 0))))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
