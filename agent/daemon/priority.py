"""Keeps every thread of the agent at a high CPU priority, and no child process.

One starved thread that holds the interpreter lock would stop the event loop too. Linux passes a raised priority on to threads and processes
alike, or to neither. The main thread passes it on, so that a thread that it starts and waits for is never starved; it starts no program.
Every other thread passes nothing on, and raises its own priority when it starts, whichever library has started it.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterable
from contextlib import suppress

from agent.watchdog.niceness import raise_niceness


def keep_high_priority() -> None:
    """Raise the priority of this thread and all future ones, as far as permitted. Call it in the main thread, before there is another."""
    niceness = raise_niceness()

    def on_thread_start(*_: object) -> None:
        sys.setprofile(None)
        with suppress(OSError):
            os.sched_setscheduler(0, os.sched_getscheduler(0) | os.SCHED_RESET_ON_FORK, os.sched_getparam(0))
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, 0, niceness)

    threading.setprofile(on_thread_start)  # the only hook that every new thread calls


def competes_with(pids: Iterable[int]) -> bool:
    """Return whether this thread has no raised priority, and shares its control group with one of these processes."""
    if os.nice(0) < 0 or os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK in (os.SCHED_RR, os.SCHED_FIFO):
        return False
    own = _control_groups(os.getpid())
    return bool(own) and any(_control_groups(pid) == own for pid in pids)


def _control_groups(pid: int) -> bytes:
    with suppress(OSError), open(f"/proc/{pid}/cgroup", "rb") as file:  # noqa: PTH123 - pathlib would delay the raised priority
        return file.read()
    return b""
