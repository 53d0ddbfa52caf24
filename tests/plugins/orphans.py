"""Makes pytest's main process adopt the orphans of its workers, such as servers that have gone into the background.

It reaps them, which process 1 of a container may never do. At the end it kills those that a failed or interrupted test has left running.
"""

import contextlib
import ctypes
import os
import signal
import threading

import pytest

from actions.instance_process import all_pids, parent_of
from tests.polling import eventually

PR_SET_CHILD_SUBREAPER = 36


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes(config: pytest.Config) -> None:
    """Only a process that runs no test itself may reap every child, because a test needs the exit codes of its own."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
    has_ended = threading.Event()
    threading.Thread(target=_reap_until, args=(has_ended,), name="reaper", daemon=True).start()
    config.add_cleanup(has_ended.set)
    config.add_cleanup(lambda: eventually(lambda: not _kill_children(), what="the tests' processes have exited"))
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def _reap_until(has_ended: threading.Event) -> None:
    while not has_ended.is_set():
        try:
            os.wait()
        except ChildProcessError:
            has_ended.wait(0.1)


def _kill_children() -> list[int]:
    children = [pid for pid in all_pids() if parent_of(pid) == os.getpid()]
    for pid in children:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return children
