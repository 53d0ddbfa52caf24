"""Carries out the suspension of one server: stops its processes, disconnects its clients, and verifies that it stays stopped.

deadline.py decides when a server is suspended and when it may continue. Any OSError here means that it must be killed instead.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
from collections.abc import Iterable, Iterator
from itertools import islice

from agent.watchdog import sockets
from agent.watchdog.deadline import NANOSECONDS, Moment, Target, TargetKind, has_passed
from agent.watchdog.evidence import require_no_hidden_postgres
from agent.watchdog.host import read_clocks
from agent.watchdog.process import is_stopped, parent_of, service_pids, signal_all, title_of
from agent.watchdog.sockets import Listener

ITEMS_PER_STEP = 200
"""This many sockets or processes take a few milliseconds, so a server with thousands does not delay the deadline of another group."""
FIRST_EXITS = 50
"""This many idle backends continue with the server."""
EXITS_AT_ONCE = 8
EXIT_TIMEOUT_NS = NANOSECONDS // 10
"""The others continue in groups of that size, each when the previous one has exited or this time has passed."""
_REMEDIES = {errno.ENOSYS: "; Linux 5.6 or later is required", errno.EPERM: "; grant the watchdog CAP_SYS_PTRACE"}


def suspension_objection(target: Target) -> str:
    """Return why this running server could not be suspended, or an empty string if it could."""
    try:
        list(_find_listeners(service_pids(target.data_dir, target.uid)))
    except OSError as error:
        return f"cannot close the server's sockets ({error.strerror}){_REMEDIES.get(error.errno or 0, '')}"
    return ""


def _find_listeners(pids: Iterable[int]) -> Iterator[Listener | None]:
    """Yield the listening sockets of the first process that has any, which is the main process, and None for every other socket."""
    for pid in pids:
        is_main = False
        for descriptor, borrowed in sockets.sockets_of(pid):
            listener = sockets.as_listener(pid, descriptor, borrowed)
            is_main = is_main or listener is not None
            yield listener
        if is_main:
            return
    raise ProcessLookupError(errno.ESRCH, "no process in its directory is listening")


class Suspension:
    """The progress of one suspension. Only stopping the processes has a time limit, because a stopped server writes nothing."""

    def __init__(self, target: Target, spared_peers: tuple[str, ...]) -> None:
        self._target = target
        self._spared_peers = spared_peers
        self.began = read_clocks()
        self.pids: list[int] = []
        self.stopped_after_ns: int | None = None
        """How long it took to stop all processes."""
        self.is_complete = False
        """Whether all clients are disconnected too."""
        self.has_addresses = True
        """Whether the VIPs have yet to be removed."""
        self._next_to_verify = 0
        self._closed_listeners: list[Listener] = []
        self._idle_backends: list[int] = []
        self._remaining_work = self._disconnect_clients()

    @property
    def is_stopped(self) -> bool:
        return self.stopped_after_ns is not None

    def advance(self) -> None:
        """Do the next step, and verify that nothing has continued a process."""
        if not self.is_stopped:
            self._stop()
            return
        self._require_stopped()
        self.is_complete = len(list(islice(self._remaining_work, ITEMS_PER_STEP))) < ITEMS_PER_STEP

    def has_used(self, share: float) -> bool:
        """Return whether this share of fence_budget has passed."""
        return read_clocks().raw_ns - self.began.raw_ns > share * self._target.fence_budget_s * NANOSECONDS

    def _stop(self) -> None:
        """Send SIGSTOP until a scan finds no new process, because a child may be forked during a scan.

        If processes keep appearing, half of the budget is left for killing them.
        """
        self._stop_new_processes()
        is_last_scan = not self._stop_new_processes()
        if self.has_used(1.0 if is_last_scan else 0.5):
            raise TimeoutError(errno.ETIMEDOUT, "stopping its processes took too long")
        if is_last_scan:
            if self._target.kind == TargetKind.POSTGRES:
                require_no_hidden_postgres(self._target.data_dir)
            self._require_stopped()
            self.stopped_after_ns = read_clocks().raw_ns - self.began.raw_ns

    def _stop_new_processes(self) -> bool:
        new = list(signal_all(self._target.data_dir, self._target.uid, signal.SIGSTOP, {*self.pids}))
        self.pids += new
        return bool(new)

    def _require_stopped(self) -> None:
        """Verify the first process, and as many of the others as one step allows, in turn."""
        start = self._next_to_verify if self._next_to_verify + 1 < len(self.pids) else 0
        self._next_to_verify = start + ITEMS_PER_STEP
        pids = self.pids[:1] + self.pids[1 + start : 1 + start + ITEMS_PER_STEP]
        states = [is_stopped(pid) for pid in pids]
        if False in states:
            raise OSError(errno.EBUSY, f"process {pids[states.index(False)]} was running during the suspension")
        if not any(states):
            raise ProcessLookupError(errno.ESRCH, "its processes have exited")

    def _disconnect_clients(self) -> Iterator[None]:
        """Close the listening sockets and then the connections, and yield after each process or socket.

        A child process serves one client, usually with the same descriptor as the previous child. The rest of its descriptors are not
        examined, because with `io_method = io_uring` there is one for each possible connection.
        """
        stopped = {*self.pids}
        children = set()
        for pid in self.pids:
            if parent_of(pid) in stopped:
                children.add(pid)
            yield
        self.pids.sort(key=children.__contains__)
        for listener in _find_listeners(self.pids):
            if listener is not None:
                self._closed_listeners.append(listener)
                sockets.stop_listening(listener)
            yield
        endpoints = {listener.endpoint for listener in self._closed_listeners}
        usual_descriptor = 0
        for pid in self.pids:
            is_main = pid == self._closed_listeners[0].pid
            title = title_of(pid).split()
            if title[-1:] == ["idle"] and not is_main:
                self._idle_backends.append(pid)
            for descriptor, borrowed in () if _is_streaming_wal(title) else sockets.sockets_of(pid, usual_descriptor):
                is_client = sockets.endpoint_of(borrowed) in endpoints and sockets.peer_of(borrowed) not in (None, *self._spared_peers)
                if is_client:
                    sockets.disconnect(borrowed)
                yield
                if is_client and not is_main:
                    usual_descriptor = descriptor
                    break

    def end(self, deadline: Moment) -> IdleBackends:
        """Reopen the listening sockets and continue the processes, unless the new deadline has passed meanwhile. Return those left."""
        for listener in self._closed_listeners:
            sockets.listen_again(listener)
        if has_passed(deadline, read_clocks()):
            raise TimeoutError(errno.ETIMEDOUT, "the new deadline passed before it could continue")
        later = self._idle_backends[FIRST_EXITS:]
        list(signal_all(self._target.data_dir, self._target.uid, signal.SIGCONT, {*later}))
        return IdleBackends(later)


class IdleBackends:
    """The backends that are still stopped after a suspension. Each holds no lock, and exits when it continues.

    Thousands that did so together would starve the server and the coordinator on its host for longer than a lease.
    """

    def __init__(self, pids: list[int]) -> None:
        self.pids = pids
        self._exiting: list[int] = []
        self._next_group_ns = 0

    def advance(self, now: Moment) -> None:
        if self.pids and (now.raw_ns >= self._next_group_ns or all(is_stopped(pid) is None for pid in self._exiting)):
            self._next_group_ns = now.raw_ns + EXIT_TIMEOUT_NS
            self.continue_next(EXITS_AT_ONCE)

    def continue_next(self, count: int) -> None:
        self._exiting = self.pids[:count]
        del self.pids[:count]
        for pid in self._exiting:
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGCONT)


def _is_streaming_wal(title: list[str]) -> bool:
    """Return whether this is a physical WAL sender. It runs no SQL, and commits would wait for its standby to reconnect."""
    return "walsender" in title and title[-2:-1] == ["streaming"]
