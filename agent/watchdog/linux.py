"""Linux calls that Python lacks, at least if it was built against an old C library, as conda-forge's and uv's are. All raise OSError."""

from __future__ import annotations

import ctypes
import os
import signal

_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_SYS_PIDFD_GETFD = 438
_RWF_NOWAIT = 8
_LIBC = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """Call `os.pidfd_open`, or the system call if Python lacks it."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _checked(_LIBC.syscall(*map(ctypes.c_long, (_SYS_PIDFD_OPEN, pid, 0))))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Call `signal.pidfd_send_signal`, or the system call if Python lacks it."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, number)
    else:
        _checked(_LIBC.syscall(*map(ctypes.c_long, (_SYS_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0))))


def pidfd_getfd(pidfd: int, descriptor: int) -> int:
    """Return a copy of another process's descriptor."""
    return _checked(_LIBC.syscall(*map(ctypes.c_long, (_SYS_PIDFD_GETFD, pidfd, descriptor, 0))))


def abort_connection(descriptor: int) -> None:
    """Reset a TCP connection that another process keeps open, by connecting it to an address of the family AF_UNSPEC."""
    address = bytes(16)
    _checked(_LIBC.connect(descriptor, address, len(address)))


def read_without_waiting(descriptor: int, buffer: bytearray) -> int:
    """Read the beginning of a file from the page cache, and return the number of bytes.

    Fail with EAGAIN instead of waiting for the disk.
    """
    if hasattr(os, "RWF_NOWAIT"):
        return os.preadv(descriptor, [buffer], 0, os.RWF_NOWAIT)
    memory = (ctypes.c_char * len(buffer)).from_buffer(buffer)
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(memory), len(buffer))
    return _checked(_LIBC.preadv2(descriptor, vector, 1, ctypes.c_long(0), _RWF_NOWAIT))


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
