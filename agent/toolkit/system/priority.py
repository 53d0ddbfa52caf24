"""Raises the CPU priority of the calling thread for a while, without passing it on to threads or child processes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

NICENESS = -20
"""The systemd units permit this value with LimitNICE."""


@contextmanager
def high_priority() -> Iterator[None]:
    """Raise this thread's priority within the block, as far as permitted, unless the operator has chosen a priority or a policy."""
    with ExitStack() as restore:
        with suppress(OSError):
            if os.nice(0) == 0 and os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK == os.SCHED_OTHER:
                os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
                restore.callback(_set_niceness, 0)
                _set_niceness(-15)  # the limit in the units of earlier releases
                _set_niceness(NICENESS)
        yield


def _set_niceness(niceness: int) -> None:
    """With autogroup scheduling, a thread's niceness counts only within its session, and each Postgres backend has a session of its own."""
    os.setpriority(os.PRIO_PROCESS, 0, niceness)
    with suppress(OSError):
        if os.getsid(0) == os.getpid():
            Path("/proc/self/autogroup").write_text(str(niceness), encoding="ascii")
