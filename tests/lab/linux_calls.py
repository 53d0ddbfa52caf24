"""Supplies the Linux calls that some builds of Python lack, and without which release 0.1.0 and earlier do not run.

`start_with_release` in operator.sh copies this module into such a release, which imports it first. Later releases have their own fallbacks.
"""

import ctypes
import os
import signal

_LIBC = ctypes.CDLL(None, use_errno=True)
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1
_RWF_NOWAIT = 8


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def _syscall(*arguments: int) -> int:
    return _checked(_LIBC.syscall(*map(ctypes.c_long, arguments)))


def _preadv(descriptor: int, buffers: list[bytearray], offset: int, flags: int = 0) -> int:
    (buffer,) = buffers
    memory = (ctypes.c_char * len(buffer)).from_buffer(buffer)
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(memory), len(buffer))
    return _checked(_LIBC.preadv2(descriptor, vector, 1, ctypes.c_long(offset), flags))


def supply() -> None:
    vars(os).setdefault("memfd_create", lambda name, flags=_MFD_CLOEXEC: _checked(_LIBC.memfd_create(name.encode(), flags)))
    vars(os).setdefault("pidfd_open", lambda pid, flags=0: _syscall(_SYS_PIDFD_OPEN, pid, flags))
    vars(signal).setdefault("pidfd_send_signal", lambda pidfd, number: _syscall(_SYS_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0))
    if not hasattr(os, "RWF_NOWAIT"):
        vars(os).update(RWF_NOWAIT=_RWF_NOWAIT, preadv=_preadv)
