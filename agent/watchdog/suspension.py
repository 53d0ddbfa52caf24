"""Carries out the suspension of one server: stops its processes, disconnects its clients, and verifies that it stays stopped.

deadline.py decides when a server is suspended and when it may continue. Any OSError here means that it must be killed instead.
"""

from __future__ import annotations

import errno
import signal
from collections.abc import Iterator
from itertools import islice

from agent.watchdog import sockets
from agent.watchdog.deadline import NANOSECONDS, Moment, Target, TargetKind, has_passed
from agent.watchdog.evidence import require_no_hidden_postgres
from agent.watchdog.host import read_clocks
from agent.watchdog.process import is_stopped, service_pids, signal_once, title_of
from agent.watchdog.sockets import Listener

SOCKETS_PER_STEP = 200
"""This many take a few milliseconds, so a server with thousands of clients does not delay the deadline of another group."""
_REMEDIES = {errno.ENOSYS: "; Linux 5.6 or later is required", errno.EPERM: "; grant the watchdog CAP_SYS_PTRACE"}


def suspension_objection(target: Target) -> str:
    """Return why this running server could not be suspended, or an empty string if it could."""
    try:
        _find_listeners(service_pids(target.data_dir, target.uid))
    except OSError as error:
        return f"cannot close the server's sockets ({error.strerror}){_REMEDIES.get(error.errno or 0, '')}"
    return ""


def _find_listeners(pids: tuple[int, ...]) -> list[Listener]:
    """Return the listening sockets of the first process that has any, which is the main process."""
    for pid in pids:
        if listeners := [found for item in sockets.sockets_of(pid) if (found := sockets.as_listener(pid, *item))]:
            return listeners
    raise ProcessLookupError(errno.ESRCH, "no process in its directory is listening")


class Suspension:
    """The progress of one suspension."""

    def __init__(self, target: Target, spared_peers: tuple[str, ...]) -> None:
        self._target = target
        self._spared_peers = spared_peers
        self.began = read_clocks()
        self.pids: tuple[int, ...] = ()
        self.is_stopped = False
        """Whether all processes were seen to be stopped."""
        self.is_complete = False
        """Whether all clients are disconnected too."""
        self._closed_listeners: list[Listener] = []
        self._remaining_sockets = self._disconnect_clients()

    def advance(self) -> None:
        """Do the next step or, once the suspension is complete, verify that nothing has continued a process."""
        if not self.is_stopped:
            self._stop()
        elif self.is_complete:
            self._require_stopped()
        else:
            self.is_complete = len(list(islice(self._remaining_sockets, SOCKETS_PER_STEP))) < SOCKETS_PER_STEP
        if not self.is_complete and self._is_over_budget(read_clocks()):
            raise TimeoutError(errno.ETIMEDOUT, "suspending it took too long")

    def _is_over_budget(self, now: Moment) -> bool:
        """Return whether to give up. If the processes do not stop, half of the budget is left for killing them."""
        share = 1.0 if self.is_stopped else 0.5
        return now.raw_ns - self.began.raw_ns > share * self._target.fence_budget_s * NANOSECONDS

    def _stop(self) -> None:
        """Send SIGSTOP. That is enough once a scan finds no new process, because a child may be forked during a scan."""
        previous = {*self.pids}
        self.pids = signal_once(self._target.data_dir, self._target.uid, signal.SIGSTOP)
        if {*self.pids} <= previous:
            if self._target.kind == TargetKind.POSTGRES:
                require_no_hidden_postgres(self._target.data_dir)
            self._require_stopped()
            self.is_stopped = True

    def _require_stopped(self) -> None:
        states = [is_stopped(pid) for pid in self.pids]
        if False in states:
            raise OSError(errno.EBUSY, f"process {self.pids[states.index(False)]} was running during the suspension")
        if not any(states):
            raise ProcessLookupError(errno.ESRCH, "its processes have exited")

    def _disconnect_clients(self) -> Iterator[bool]:
        """Close the listening sockets and then the connections, and yield after each socket.

        A child process serves one client, so the rest of its descriptors, which may be hundreds, are not examined.
        """
        listeners = _find_listeners(self.pids)
        for listener in listeners:
            self._closed_listeners.append(listener)
            sockets.stop_listening(listener)
        endpoints = {listener.endpoint for listener in listeners}
        for pid in self.pids:
            is_main = pid == listeners[0].pid
            for _, borrowed in () if _is_streaming_wal(pid) else sockets.sockets_of(pid):
                is_client = sockets.endpoint_of(borrowed) in endpoints and sockets.peer_of(borrowed) not in (None, *self._spared_peers)
                if is_client:
                    sockets.disconnect(borrowed)
                yield True
                if is_client and not is_main:
                    break

    def end(self, deadline: Moment) -> None:
        """Reopen the listening sockets and continue the processes, unless the new deadline has passed meanwhile."""
        for listener in self._closed_listeners:
            sockets.listen_again(listener)
        if has_passed(deadline, read_clocks()):
            raise TimeoutError(errno.ETIMEDOUT, "the new deadline passed before it could continue")
        signal_once(self._target.data_dir, self._target.uid, signal.SIGCONT)


def _is_streaming_wal(pid: int) -> bool:
    """Return whether this is a physical WAL sender. It runs no SQL, and commits would wait for its standby to reconnect."""
    words = title_of(pid).split()
    return "walsender" in words and words[-2:-1] == ["streaming"]
