"""Raises the CPU priority of the calling thread for a while, without passing it on to threads or child processes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

NICENESS = -15
"""Gives the thread the scheduler weight of 28 ordinary ones. The systemd units permit this value with LimitNICE."""


@contextmanager
def high_priority() -> Iterator[None]:
    """Raise this thread's priority within the block.

    Does nothing without CAP_SYS_NICE or a sufficient RLIMIT_NICE, or if the operator has chosen a priority or a scheduling policy.
    """
    is_raised = _raise_priority()
    try:
        yield
    finally:
        if is_raised:
            os.setpriority(os.PRIO_PROCESS, 0, 0)


def _raise_priority() -> bool:
    try:
        if os.getpriority(os.PRIO_PROCESS, 0) != 0 or os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK != os.SCHED_OTHER:
            return False
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    except OSError:
        return False
    return True
