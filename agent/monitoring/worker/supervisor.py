"""The parent of a check worker. It kills the worker if that exceeds a limit, kills the worker's commands, and reports why it ended.

The limits are enforced from outside, so they hold while a check keeps the GIL, and commands do not inherit them. This contains accidents.
It is not a security boundary: the worker runs as the agent's user.

Keep the imports of this module small. They count towards the memory of every supervisor.
"""

from __future__ import annotations

import contextlib
import ctypes
import faulthandler
import itertools
import json
import mmap
import os
import resource
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import agent
from agent.toolkit.system import capabilities
from agent.toolkit.system.linux import memory_file
from agent.toolkit.system.processes import cpu_time_s, stat_fields

POLL_S = 0.1
LOAD_TIMEOUT_S = 30.0
"""How long a worker may take to start, and to import and construct a check."""
BLOCKED_S = 1.0
"""How long the event loop may be blocked, unless a run allows more."""
MAX_RESIDENT_BYTES = 512 << 20
MAX_DATA_BYTES = 1 << 30
"""Includes thread stacks, and memory that was allocated but not yet used."""
MAX_THREADS = 256
MAX_CHILDREN = 256
SPINNING_S = 0.5
"""A worker is spinning if it uses this much CPU time between runs, at more than a quarter of a core."""
MAX_DUMP_BYTES = 32 << 10
FRAMES_PER_THREAD = 5
EXIT_OUT_OF_MEMORY = 71
"""The worker's exit code after a MemoryError."""
_DUMP_STACKS = signal.SIGUSR2
_EXTERNAL_SIGNALS = frozenset({signal.SIGKILL, signal.SIGTERM, signal.SIGHUP, signal.SIGINT})
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36
_VERSION_VARIABLE = "QUORATE_WORKER_VERSION"
_SYSTEMD_VARIABLES = ("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS")


class Failure(NamedTuple):
    """Why a worker ended. `reason` completes a sentence about the worker, and `problem` one about the code that caused it."""

    reason: str
    problem: str = ""
    """Empty if the cause can lie outside the worker, as with SIGKILL."""
    stacks: str = ""

    @classmethod
    def from_report(cls, report: bytes) -> Failure:
        """Parse the standard output of a supervisor, which is empty if the supervisor itself was killed."""
        try:
            return cls(*json.loads(report))
        except ValueError:
            return cls("lost its supervisor")


_OUT_OF_MEMORY = Failure("ran out of memory", f"exceeded the memory limit of its worker process ({MAX_RESIDENT_BYTES >> 20} MiB)")


class Activity:
    """Shared memory in which the worker shows its supervisor that it is not blocked."""

    def __init__(self) -> None:
        self._cells = memoryview(mmap.mmap(-1, 4 * 8)).cast("d")
        self.beat(LOAD_TIMEOUT_S, is_busy=True)

    def beat(self, within_s: float, *, is_busy: bool, is_loading: bool = False) -> None:
        """Record progress, and promise more within `within_s`. `is_busy` means that a run is in progress."""
        self._cells[0] += 1
        self._cells[1] = within_s
        self._cells[2] = is_busy
        self._cells[3] = is_loading

    def read(self) -> tuple[float, float, bool, bool]:
        """Return the number of beats so far, and the arguments of the last one."""
        return self._cells[0], self._cells[1], bool(self._cells[2]), bool(self._cells[3])


def child_command(*arguments: str) -> list[str]:
    """Return the command line that starts a supervisor and its worker for this agent. `arguments` are a mode and a descriptor."""
    return [sys.executable, "-P", "-u", str(Path(agent.__file__).with_name("__main__.py")), "check-worker", str(os.getpid()), *arguments]


def child_environment() -> dict[str, str]:
    """Return the environment for `child_command`: the agent's own, without systemd's variables and with its module search path."""
    inherited = {name: value for name, value in os.environ.items() if name not in _SYSTEMD_VARIABLES}
    return {**inherited, "QUORATE_WORKER_PATH": json.dumps([str(entry) for entry in sys.path]), _VERSION_VARIABLE: agent.__version__}


def require_same_version() -> None:
    """Report a `Failure` and exit if quorate has been upgraded since the agent was started, which would not understand this worker."""
    if os.environ.pop(_VERSION_VARIABLE, "") != agent.__version__:
        reason = f"has version {agent.__version__}, which was installed after the agent was started (restart the agent)"
        sys.stdout.write(json.dumps(Failure(reason)))
        sys.exit(f"the check worker {reason}")


def fork_worker(agent_pid: int, descriptor: int) -> Activity:
    """Fork, and return only in the new worker, which keeps `descriptor`.

    This process supervises it until it ends or SIGTERM arrives, and then prints a `Failure` as JSON and exits.
    """
    capabilities.keep_only(capabilities.CHECK_CAPABILITIES)
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    _end_with_parent(agent_pid, signal.SIGTERM)
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))  # orphaned commands remain descendants of this process
    activity = Activity()
    dump = memory_file("quorate-check-stacks")
    supervisor_pid = os.getpid()
    worker = os.fork()
    if worker == 0:
        _prepare_worker(supervisor_pid, dump)
        return activity
    os.close(descriptor)
    try:
        failure = _watch(worker, activity)
    finally:
        _kill_descendants()
    if failure.problem and activity.read()[3]:
        failure = failure._replace(problem=f"{failure.problem} while it was being loaded")
    with contextlib.suppress(OSError):  # the agent has died
        os.write(1, json.dumps(failure._replace(stacks=_read_stacks(dump))).encode())
    os._exit(0)


def _end_with_parent(parent_pid: int, signal_number: signal.Signals) -> None:
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal_number))
    if os.getppid() != parent_pid:  # it died before the signal was requested
        os._exit(0)


def _prepare_worker(supervisor_pid: int, dump: int) -> None:
    _end_with_parent(supervisor_pid, signal.SIGKILL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    os.dup2(2, 1)  # standard output is reserved for the supervisor's report
    with contextlib.suppress(OSError):  # /proc can be read-only in a container
        Path("/proc/self/oom_score_adj").write_text("1000", encoding="ascii")
    faulthandler.enable(dump)
    faulthandler.register(_DUMP_STACKS, dump)


def _watch(worker: int, activity: Activity) -> Failure:
    """Return once the worker has ended or has to be killed."""
    progress = _Progress(worker, activity)
    polls = itertools.count()
    while not _is_terminated_within(POLL_S):
        if (code := dict(_reap()).get(worker)) is not None:
            return _exit_failure(code)
        fields = stat_fields(worker)
        children = _count_children(worker) if next(polls) % 10 == 0 else 0
        if failure := _exceeded_limit(worker, int(fields[17]), children) or progress.poll(fields):
            os.kill(worker, _DUMP_STACKS)
            _is_terminated_within(POLL_S / 2)
            return failure
    return Failure("was terminated")


class _Progress:
    """Detects a worker that is blocked or spinning. Time is counted in polls, and neither a frozen host nor waiting for a CPU counts."""

    def __init__(self, worker: int, activity: Activity) -> None:
        self._worker = worker
        self._activity = activity
        self._beats = 0.0
        self._cpu_s = 0.0
        self._blocked_s = 0.0
        self._idle_s = 0.0
        self._idle_cpu_s = 0.0

    def poll(self, fields: list[bytes]) -> Failure | None:
        """Account for one interval of POLL_S. `fields` are the worker's `stat_fields`."""
        used_s = cpu_time_s(fields) - self._cpu_s
        self._cpu_s = cpu_time_s(fields)
        beats, within_s, is_busy, _ = self._activity.read()
        if beats != self._beats:
            self._beats = beats
            self._blocked_s = 0.0
            return None
        self._blocked_s += min(POLL_S, used_s) if fields[0] == b"R" else POLL_S
        if fields[0] in {b"T", b"t"} and self._blocked_s > BLOCKED_S:
            return Failure("was stopped by a signal")
        if self._blocked_s > within_s:
            return Failure(f"did not respond for {within_s:g} s", f"blocked its worker process for more than {within_s:g} s")
        if not is_busy:
            self._idle_s += used_s if used_s and self._has_runnable_thread() else POLL_S
            self._idle_cpu_s += used_s
        if self._idle_cpu_s > SPINNING_S:
            if self._idle_cpu_s > self._idle_s / 4:
                return Failure("was busy although no check was running", "kept using the CPU after its run")
            self._idle_s = self._idle_cpu_s = 0.0
        return None

    def _has_runnable_thread(self) -> bool:
        with contextlib.suppress(OSError):  # a thread has just ended
            return any(stat_fields(f"{self._worker}/task/{thread.name}")[0] == b"R" for thread in _threads(self._worker))
        return False


def _threads(pid: int) -> Iterator[Path]:
    return Path(f"/proc/{pid}/task").iterdir()


def _is_terminated_within(timeout_s: float) -> bool:
    received = signal.sigtimedwait({signal.SIGTERM}, timeout_s)
    return received is not None and received.si_signo == signal.SIGTERM


def _exceeded_limit(worker: int, threads: int, children: int) -> Failure | None:
    pages = Path(f"/proc/{worker}/statm").read_bytes().split()
    if threads > MAX_THREADS:
        return Failure("had too many threads", f"left more than {MAX_THREADS} threads in its worker process")
    if children > MAX_CHILDREN:
        return Failure("had too many child processes", f"left more than {MAX_CHILDREN} child processes")
    if int(pages[1]) * mmap.PAGESIZE > MAX_RESIDENT_BYTES or int(pages[5]) * mmap.PAGESIZE > MAX_DATA_BYTES:
        return _OUT_OF_MEMORY
    return None


def _count_children(worker: int) -> int:
    """Return the number of the worker's child processes, plus the orphans that they have left."""
    count = -1  # the worker itself
    for pid in (os.getpid(), worker):
        with contextlib.suppress(OSError):  # a thread has just ended, or the kernel lacks these files
            count += sum(len((thread / "children").read_bytes().split()) for thread in _threads(pid))
    return count


def _exit_failure(code: int) -> Failure:
    if code == EXIT_OUT_OF_MEMORY:
        return _OUT_OF_MEMORY
    cause = f"exit code {code}" if code >= 0 else signal.Signals(-code).name if -code in set(signal.Signals) else f"signal {-code}"
    return Failure(f"ended with {cause}", "" if -code in _EXTERNAL_SIGNALS else f"crashed its worker process ({cause})")


def _reap() -> Iterator[tuple[int, int]]:
    """Yield the pid and exit code of each child that has ended. A negative code is a signal."""
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            yield ended[0], os.waitstatus_to_exitcode(ended[1])


def _kill_descendants() -> None:
    """Kill the worker and all its commands, whose timeouts nothing would enforce any more. Those in uninterruptible sleep end later."""
    for _ in range(10):
        children: dict[int, list[int]] = {}
        for entry in Path("/proc").iterdir():
            with contextlib.suppress(OSError, ValueError, IndexError):  # it is not a process, or has ended
                pid = int(entry.name)
                children.setdefault(int(stat_fields(pid)[1]), []).append(pid)
        descendants = children.pop(os.getpid(), [])
        if not descendants:
            return
        for pid in descendants:
            descendants.extend(children.pop(pid, ()))
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        _is_terminated_within(POLL_S / 4)
        list(_reap())


def _read_stacks(dump: int) -> str:
    """Return the innermost frames of each thread in the stack dump, or "" if there is no dump."""
    threads = os.pread(dump, MAX_DUMP_BYTES, 0).decode("utf-8", "replace").split("\n\n")
    stacks = ("\n".join(thread.splitlines()[1 : FRAMES_PER_THREAD + 1]) for thread in threads if "File " in thread)
    return "\n\n".join(dict.fromkeys(stacks))
