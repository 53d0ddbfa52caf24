"""Starts a child process for plugin code, and limits what that process can do to the agent and the database.

This contains accidents. It is not a security boundary: the child runs as the agent's user.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import resource
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import agent
from agent.toolkit import capabilities
from agent.toolkit.memory import use_single_arena

MAX_RESIDENT_BYTES = 512 << 20
"""A worker that grows beyond this terminates itself."""
MAX_DATA_BYTES = 1 << 30
"""RLIMIT_DATA, which stops a check that allocates without returning to the event loop."""
THREAD_STACK_BYTES = 2 << 20
"""Thread stacks count towards RLIMIT_DATA."""
DUMP_STACKS = signal.SIGUSR2
_PR_SET_PDEATHSIG = 1
_SYSTEMD_VARIABLES = ("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS")
_INHERITED_DATA_LIMIT = resource.getrlimit(resource.RLIMIT_DATA)
_limit_lock = threading.RLock()


def child_command(*arguments: str) -> list[str]:
    """Return the command line that starts a worker process for this agent."""
    return [sys.executable, "-P", "-u", str(Path(agent.__file__).with_name("__main__.py")), "check-worker", str(os.getpid()), *arguments]


def child_environment() -> dict[str, str]:
    """Return the environment for a worker process: the agent's own, without systemd's variables and with its module search path."""
    inherited = {name: value for name, value in os.environ.items() if name not in _SYSTEMD_VARIABLES}
    return {**inherited, "QUORATE_WORKER_PATH": json.dumps([str(entry) for entry in sys.path])}


def confine(agent_pid: int) -> None:
    """Apply all limits to this process. Call it before any thread starts."""
    capabilities.keep_only(capabilities.CHECK_CAPABILITIES)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    if os.getppid() != agent_pid:  # the agent died before the signal was requested
        os._exit(0)
    with contextlib.suppress(OSError):  # /proc can be read-only in a container
        Path("/proc/self/oom_score_adj").write_text("1000", encoding="ascii")
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    use_single_arena()
    threading.stack_size(THREAD_STACK_BYTES)
    _limit_data()


@contextlib.contextmanager
def inherited_memory_limit() -> Iterator[None]:
    """Lift the worker's memory limit within the block, so that a program started there gets the agent's limit instead.

    Runtimes such as the JVM reserve more memory than the worker's limit allows.
    """
    with _limit_lock:
        resource.setrlimit(resource.RLIMIT_DATA, _INHERITED_DATA_LIMIT)
        try:
            yield
        finally:
            _limit_data()


def _limit_data() -> None:
    soft, hard = _INHERITED_DATA_LIMIT
    resource.setrlimit(resource.RLIMIT_DATA, (MAX_DATA_BYTES if soft == resource.RLIM_INFINITY else min(soft, MAX_DATA_BYTES), hard))
