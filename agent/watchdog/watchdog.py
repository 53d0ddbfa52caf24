"""The watchdog process, `quorate watchdog --state-dir DIR`. There is one per node, and it does not depend on the agent being alive.

A single thread fences expired groups, replies to requests, and sleeps until the next deadline or check. It does not fork or use the
network, and imports only the standard library, so it is small enough to lock in memory. It refuses to exit while fencing depends on it.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import sys
import time
from types import FrameType

from agent.watchdog import host
from agent.watchdog.control_socket import ControlSocket, peer_process
from agent.watchdog.deadline import NANOSECONDS, Moment, Refusal
from agent.watchdog.deadline_file import DeadlineFile
from agent.watchdog.device import Feeder
from agent.watchdog.guard import Guard
from agent.watchdog.process import kill_once, start_ticks
from agent.watchdog.protocol import (
    LOG_FILE,
    VERSION,
    Adopt,
    Done,
    FenceNow,
    Greeting,
    HandOver,
    Hello,
    Pause,
    Refused,
    Register,
    Release,
    Reply,
    Request,
    Status,
    SuspensionRequest,
    Unregister,
    UseDevice,
)
from agent.watchdog.state_directory import StateDirectory, StateDirectoryError

USAGE = """\
usage: quorate watchdog --state-dir DIR

Fence this node's services: suspend or kill a service when its lease expires, and kill it when it accepts writes without a lease.
DIR is the node's state directory, the same as the agent's (state_dir/NODE). It must exist, and only one watchdog can use it.
Run the watchdog as the agent's user or as root. It needs CAP_NET_ADMIN to remove a VIP.

example: quorate watchdog --state-dir /var/lib/quorate/pg1
"""
EXIT_OK = 0
EXIT_REFUSED = 1
EXIT_USAGE = 64
IGNORED_SIGNALS = ("SIGHUP", "SIGPIPE", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGTSTP", "SIGTTIN", "SIGTTOU")
RETRY_AFTER_ERROR_S = 0.01
EXIT_REQUEST_TIMEOUT_NS = 60 * NANOSECONDS
"""How long a request to exit stays pending after the leases that were armed at the time have expired. systemd asks only once."""
EXIT_SIGNALS = ("SIGTERM", "SIGINT", "SIGQUIT")


class Watchdog:
    """The watchdog process and its main loop."""

    def __init__(self, state_dir: StateDirectory) -> None:
        self._state_dir = state_dir
        self._logger = host.StderrLog(state_dir.identity_of(LOG_FILE))
        self._supervisor = host.Supervisor()
        self._guard = Guard(self._logger.log, state_dir)
        self._deadline_file = DeadlineFile(state_dir.identity)
        self._feeder = Feeder(self._logger.log)
        self._fence_waiters: list[tuple[socket.socket, str]] = []
        """The clients that are waiting for the result of a fence, each with its group."""
        self._is_exit_requested = False
        self._exit_pending_until_ns = 0
        self._next_check_ns = 0
        self._privileges = host.Privileges("no", "no", "no")
        wakeup_read_fd, self._wakeup_write_fd = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        for name in EXIT_SIGNALS:  # before any client can connect, so that a signal cannot leave the restored groups unguarded
            signal.signal(getattr(signal, name), self._on_exit_signal)
        signal.set_wakeup_fd(self._wakeup_write_fd, warn_on_full_buffer=False)
        self._control_socket = ControlSocket(state_dir.listen(), self._handle)
        self._control_socket.add_wakeup_fd(wakeup_read_fd)

    def run(self) -> int:
        """Guard the services until an exit is requested and is safe. Return the exit code."""
        self._prepare()
        while True:
            try:
                if self._run_iteration():
                    return EXIT_OK
            except Exception as error:  # noqa: BLE001 - whatever the error (no memory, a bug), no other process would fence
                self._logger.log(f"error in the main loop, retrying: {error!r}")
                time.sleep(RETRY_AFTER_ERROR_S)

    def _run_iteration(self) -> bool:
        """Enforce the deadlines, then wait for requests and serve them. Return whether to exit."""
        self._guard.enforce()
        self._deadline_file.save(self._guard.armed_deadlines())
        now = host.read_clocks()
        self._feed_device(now)
        self._reply_to_fence_waiters(now)
        self._supervisor.notify_alive(now)
        if self._should_exit(now):
            self._deadline_file.save({})
            self._feeder.disarm()
            return True
        self._control_socket.wait_and_serve(self._wait_ms(now))
        return False

    def _prepare(self) -> None:
        self._restore_state()
        self._privileges = host.protect_process()
        # A dry run with a uid that no process has. It loads the code and memory that a fence needs before they are needed.
        kill_once(self._state_dir.path, (1 << 32) - 2)
        gc.collect()
        gc.freeze()
        self._logger.log(
            f"started in {self._state_dir.path} (memory locked: {self._privileges.memory_locked}; real-time priority: "
            f"{self._privileges.real_time}; OOM protection: {self._privileges.oom_protected})"
        )
        self._supervisor.notify_ready()

    def _restore_state(self) -> None:
        """Continue guarding what an earlier watchdog process guarded."""
        groups, group_problems = self._state_dir.read_groups()
        pauses, pause_problems = self._state_dir.read_pauses()
        device, device_problems = self._state_dir.read_device()
        self._guard.restore(groups, pauses, self._deadline_file.read())
        self._deadline_file.remove_abandoned_files()
        for problem in (*group_problems, *pause_problems, *device_problems):
            self._logger.log(problem)
        if device is not None:
            self._feeder.use(device)

    def _feed_device(self, now: Moment) -> None:
        """Send the device its keepalive. This runs only after all due fencing, so that an iteration that fails sends none."""
        timeout_ns = self._feeder.timeout_ns
        if timeout_ns:
            short_lease_group = self._guard.group_with_shorter_lease(timeout_ns)
            note = f", which is after the lease of {short_lease_group} expires" if short_lease_group else ""
            self._feeder.feed_if_due(now, self._guard.keepalive_objection(now, timeout_ns), note)

    def _on_exit_signal(self, _number: int, _frame: FrameType | None) -> None:
        self._is_exit_requested = True

    def _wait_ms(self, now: Moment) -> int:
        """Return how long the loop may sleep. It is rounded up, so that the loop does not spin through a deadline's last millisecond."""
        wait_ns = min(self._guard.wait_ns(now), self._feeder.wait_ns(now))
        rounded_up_ms = -(-wait_ns // 1_000_000)
        return min(rounded_up_ms, self._supervisor.wait_ms(now))

    def _should_exit(self, now: Moment) -> bool:
        is_requested = self._is_exit_requested
        self._is_exit_requested = False
        is_check_due = now.raw_ns >= self._next_check_ns
        if is_check_due:
            self._next_check_ns = now.raw_ns + NANOSECONDS
        if is_requested:
            self._exit_pending_until_ns = now.raw_ns + self._guard.longest_lease_remaining_ns(now) + EXIT_REQUEST_TIMEOUT_NS
        if is_requested or (is_check_due and now.raw_ns < self._exit_pending_until_ns):
            self._guard.abandon_suspensions()
            blocker = self._guard.exit_blocker()
            if not blocker:
                self._logger.log("exiting on request; services are no longer guarded")
                return True
            self._supervisor.extend_timeout()
            if is_requested:
                within_s = (self._exit_pending_until_ns - now.raw_ns) // NANOSECONDS
                self._logger.log(f"cannot exit yet because {blocker}; will exit if that ends within {within_s} s")
        if not is_check_due:
            return False
        if self._guard.is_idle() and not self._state_dir.is_still_locked():
            self._logger.log("exiting because the state directory was removed or replaced and no deadline is armed")
            return True
        return False

    def _reply_to_fence_waiters(self, now: Moment) -> None:
        for client, group in tuple(self._fence_waiters):
            fenced = self._guard.fence_result(group, now)
            if fenced is not None:
                self._fence_waiters.remove((client, group))
                self._control_socket.send_reply(client, fenced)

    def _handle(self, client: socket.socket, request: Request) -> Reply | None:
        """Carry out a request. A changed deadline is saved before the reply is sent."""
        reply = self._dispatch(client, request)
        self._deadline_file.save(self._guard.armed_deadlines())
        return reply

    def _dispatch(self, client: socket.socket, request: Request) -> Reply | None:
        if isinstance(request, HandOver):
            return self._guard.hand_over(request)
        if isinstance(request, SuspensionRequest):
            return self._guard.change_suspension(request, peer_process(client))
        if isinstance(request, FenceNow):
            return self._fence_now(client, request.group)
        if isinstance(request, UseDevice):
            return self._use_device(request)
        if isinstance(request, Hello):
            return self._greeting()
        if isinstance(request, Status):
            return self._guard.report()._replace(device=self._feeder.report)
        return self._change_group(request)

    def _change_group(self, request: Register | Adopt | Pause | Release | Unregister) -> Reply:
        if isinstance(request, Register):
            return self._guard.register(request)
        if isinstance(request, Adopt):
            return self._guard.adopt(request.group)
        if isinstance(request, Pause):
            return self._guard.pause(request)
        return self._guard.release(request) if isinstance(request, Release) else self._guard.unregister(request.group)

    def _use_device(self, request: UseDevice) -> Reply:
        if self._guard.is_fencing() and self._feeder.would_disarm(request):
            return Refused("device_needed", Refusal.DEVICE_NEEDED.value)
        if self._feeder.is_using(request):
            return Done()  # skip the write, which would block the only thread each time an agent connects
        try:
            self._state_dir.save_device(request)
        except OSError:
            return Refused("not_kept", Refusal.NOT_KEPT.value)
        refusal = self._feeder.use(request)
        return Refused("device", refusal) if refusal else Done()

    def _fence_now(self, client: socket.socket, group: str) -> Reply | None:
        refusal = self._guard.fence_now(group)
        if refusal is None and (client, group) not in self._fence_waiters:
            self._fence_waiters.append((client, group))
        return refusal

    def _greeting(self) -> Greeting:
        return Greeting(
            VERSION, os.getpid(), start_ticks(os.getpid()), host.boot_id(), host.time_namespace(), *self._privileges, self._feeder.report
        )

    def close(self) -> None:
        """Close all connections, which the agents notice at once, and release the state directory."""
        self._control_socket.close()
        self._state_dir.close()


def main(argv: list[str]) -> int:
    """Run the watchdog with the arguments after the subcommand. Return 0 after a requested exit, 1 if it cannot start, 64 for bad usage."""
    host.fill_standard_streams()
    if argv in (["--help"], ["-h"]):
        sys.stdout.write(USAGE)
        return EXIT_OK
    path = _state_dir_of(argv)
    if path is None:
        host.print_error("quorate watchdog: expected only --state-dir DIR; see quorate watchdog --help\n")
        return EXIT_USAGE
    for name in IGNORED_SIGNALS:
        signal.signal(getattr(signal, name), signal.SIG_IGN)
    try:
        watchdog = Watchdog(StateDirectory(path))
    except StateDirectoryError as error:
        host.print_error(f"quorate watchdog: {error}\n")
        return EXIT_REFUSED
    os.chdir("/")
    try:
        return watchdog.run()
    finally:
        watchdog.close()


def _state_dir_of(argv: list[str]) -> str | None:
    """Return the directory given by `--state-dir DIR` or `--state-dir=DIR`, or None for any other arguments."""
    if len(argv) == 2 and argv[0] == "--state-dir":
        return argv[1] or None
    if len(argv) == 1 and argv[0].startswith("--state-dir="):
        return argv[0].partition("=")[2] or None
    return None
