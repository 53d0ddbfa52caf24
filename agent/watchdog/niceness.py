"""Raises the niceness of the agent or the watchdog. It imports almost nothing, because it runs before any slow import."""

from __future__ import annotations

import os
import time

NICENESS = -20
"""The systemd units permit this value with LimitNICE."""
AUTOGROUP_TIMEOUT_S = 0.5
AUTOGROUP_RETRY_S = 0.02
"""Without CAP_SYS_ADMIN, Linux permits one change of any autogroup every 100 ms."""


def raise_niceness() -> int:
    """Give this thread the highest permitted priority, unless the operator has chosen a priority or a policy. Return its niceness."""
    if os.nice(0) == 0 and os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK == os.SCHED_OTHER:
        for permitted in range(NICENESS, 0):
            try:
                os.setpriority(os.PRIO_PROCESS, 0, permitted)
            except OSError:
                continue
            break
    niceness = os.nice(0)
    if niceness < 0 and os.getsid(0) == os.getpid():
        _set_autogroup(niceness)
    return niceness


def _set_autogroup(niceness: int) -> None:
    """With autogroup scheduling, a thread's niceness counts only within its session, and each Postgres backend has a session of its own."""
    deadline_s = time.monotonic() + AUTOGROUP_TIMEOUT_S
    try:
        with open("/proc/self/autogroup", "wb", buffering=0) as file:  # noqa: PTH123 - pathlib would cost 1 MB of locked memory
            while not file.write(b"%d" % niceness) and time.monotonic() < deadline_s:
                time.sleep(AUTOGROUP_RETRY_S)
    except OSError:
        return
