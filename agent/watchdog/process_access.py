"""Whether this process may inspect and kill another. A process that cannot be inspected is unknown, and never counts as gone.

The kernel shows a process's working directory, program and environment only to its own user and group, or with CAP_SYS_PTRACE. Root lacks
that capability in a container. It then reads them with the file system IDs of the process's user, which needs the same capabilities as
starting the service as that user. Those IDs belong to one thread, so the others are unaffected.
"""
# pathlib would cost 1 MB of locked memory:
# ruff: noqa: PTH116, PTH123

from __future__ import annotations

import ctypes
import errno
import functools
import os
from collections.abc import Callable

CAP_KILL = 5
CAP_SETGID = 6
CAP_SETUID = 7
CAP_SYS_PTRACE = 19
_CAPABILITY_VERSION_3 = 0x20080522
_PR_GET_DUMPABLE = 3
_PR_SET_DUMPABLE = 4
_LIBC = ctypes.CDLL(None)
_DUMPABLE = _LIBC.prctl(_PR_GET_DUMPABLE)


class NoProcessAccess(PermissionError):
    """The service may be running where this process cannot see or kill it. The message includes the remedy."""

    def __init__(self, message: str) -> None:
        super().__init__(errno.EACCES, message)

    def __str__(self) -> str:
        return str(self.strerror)


def cannot_inspect(process: str) -> NoProcessAccess:
    """Return the error for one process that is hidden, for example by another group, a user namespace or a security module."""
    return NoProcessAccess(
        f"the agent cannot inspect {process}, so it cannot fence it. Stop that process and let the agent start the server, "
        "run both with the same user and group, or grant the agent and the watchdog CAP_SYS_PTRACE and CAP_KILL"
    )


def require_access(uid: int) -> None:
    """Raise NoProcessAccess unless this process has the privileges to find and kill the processes of a user."""
    missing = [name for name, is_granted in (("CAP_SYS_PTRACE", may_inspect(uid)), ("CAP_KILL", may_signal(uid))) if not is_granted]
    if missing:
        raise NoProcessAccess(
            f"the agent cannot fence the processes of user {uid}. Run the agent and the watchdog as that user, or grant them "
            f"{' and '.join(missing)}"
        )


def may_signal(uid: int) -> bool:
    return os.geteuid() == uid or _has(CAP_KILL)


def may_inspect(uid: int) -> bool:
    return os.geteuid() == uid or _has(CAP_SYS_PTRACE) or (_can_assume(uid) and lists_all_processes())


def inspect[T](pid: int, entry: str, read: Callable[[str], T]) -> T:
    """Return `read` of /proc/PID/ENTRY, as the process's user if necessary. Raises OSError."""
    path = f"/proc/{pid}/{entry}"
    try:
        return read(path)
    except PermissionError:
        if not _has(CAP_SETUID, CAP_SETGID):
            raise
    owner = os.stat(f"/proc/{pid}")
    return _as_user(owner.st_uid, owner.st_gid, lambda: read(path))


def _as_user[T](uid: int, gid: int, call: Callable[[], T]) -> T:
    try:
        _LIBC.setfsgid(gid)
        _LIBC.setfsuid(uid)
        return call()
    finally:
        _LIBC.setfsuid(os.geteuid())
        _LIBC.setfsgid(os.getegid())
        _LIBC.prctl(_PR_SET_DUMPABLE, ctypes.c_ulong(_DUMPABLE))  # a change of IDs clears it, which would hide this process in turn


def _can_assume(uid: int) -> bool:
    """Try it, because a system call filter may refuse what the capabilities permit. With -1, setfsuid only returns the current ID."""
    return _has(CAP_SETUID, CAP_SETGID) and _as_user(uid, os.getegid(), lambda: ctypes.c_uint32(_LIBC.setfsuid(-1)).value) == uid


@functools.cache
def lists_all_processes() -> bool:
    """Return whether /proc is mounted without `hidepid`, which omits the processes that may not be inspected."""
    try:
        with open("/proc/self/mounts", "rb") as mounts:
            return not any(b" /proc proc " in line and b"hidepid=" in line for line in mounts)
    except OSError:
        return False


def _has(*capabilities: int) -> bool:
    sets = (ctypes.c_uint32 * 6)()
    _LIBC.capget((ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), sets)
    return all(sets[0] >> capability & 1 for capability in capabilities)
