"""Keeps the agent's Linux capabilities from being inherited by any child except the watchdog.

A systemd unit grants them as ambient capabilities (`AmbientCapabilities=`), which every child inherits. Postgres, or an attacker inside it,
could then block ports and assign addresses. Clearing the ambient set leaves the process its own capabilities. The set is per thread, so it
is cleared before a second thread exists, and restored briefly to start the watchdog or to re-execute the agent.
"""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from contextlib import contextmanager

PR_CAP_AMBIENT = 47
RAISE = 2
LOWER = 3
CLEAR_ALL = 4
CAP_CHOWN = 0
CAP_KILL = 5
CAP_NET_ADMIN = 12
CAP_IPC_LOCK = 14
CAP_SYS_PTRACE = 19
CAP_SYS_NICE = 23
CAP_SYS_RESOURCE = 24
WATCHDOG_CAPABILITIES = (CAP_SYS_PTRACE, CAP_KILL, CAP_NET_ADMIN, CAP_IPC_LOCK, CAP_SYS_NICE, CAP_SYS_RESOURCE)
"""Needed to find and kill another user's processes, remove a VIP, lock memory, run with real-time priority and avoid the OOM killer."""
CAP_DAC_OVERRIDE = 1
CAP_DAC_READ_SEARCH = 2
CAP_SETGID = 6
CAP_SETUID = 7
CAP_NET_RAW = 13
CHECK_CAPABILITIES = (CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH, CAP_KILL, CAP_SETGID, CAP_SETUID, CAP_NET_RAW)
"""The capabilities that a root agent's check worker keeps: to access files, run and kill commands of other users, and ping."""
ALL_CAPABILITIES = tuple(range(64))
_CAPABILITY_VERSION_3 = 0x20080522


def is_effective(capability: int) -> bool:
    """Return whether this thread has a capability, whose number must be below 32."""
    sets = (ctypes.c_uint32 * 6)()
    ctypes.CDLL(None).capget((ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), sets)
    return bool(sets[0] >> capability & 1)


def keep_only(capabilities: tuple[int, ...]) -> None:
    """Drop all of this thread's capabilities except the given ones, whose numbers must be below 32."""
    libc = ctypes.CDLL(None)
    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable; first the low words, then the high words
    if libc.capget(header, sets) == 0:
        mask = sum(1 << capability for capability in capabilities)
        libc.capset(header, (ctypes.c_uint32 * 6)(sets[0] & mask, sets[1] & mask))


def clear_ambient() -> None:
    """Clear the ambient set, so that no child of this thread, or of a thread that it starts, inherits a capability."""
    _ambient(CLEAR_ALL, 0)


@contextmanager
def inherited_by_children(capabilities: tuple[int, ...]) -> Iterator[None]:
    """Let the processes that this thread starts within the block inherit these capabilities.

    Capabilities that this process does not have are skipped.
    """
    raised = [capability for capability in capabilities if _ambient(RAISE, capability)]
    try:
        yield
    finally:
        for capability in raised:
            _ambient(LOWER, capability)


def _ambient(operation: int, capability: int) -> bool:
    """Change the ambient set, and return whether it worked. Only a permitted and inheritable capability can be raised."""
    zero = ctypes.c_ulong(0)
    result = ctypes.CDLL(None).prctl(PR_CAP_AMBIENT, ctypes.c_ulong(operation), ctypes.c_ulong(capability), zero, zero)
    return bool(result == 0)
