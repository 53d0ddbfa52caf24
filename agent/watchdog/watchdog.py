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
from agent.watchdog.control_socket import ControlSocket
from agent.watchdog.deadline import NANOSECONDS, Moment, Refusal
from agent.watchdog.device import Feeder
from agent.watchdog.folder import Folder, FolderError
from agent.watchdog.guard import Guard
from agent.watchdog.process import start_ticks, strike
from agent.watchdog.protocol import (
    LOG,
    VERSION,
    Adopt,
    Done,
    FenceNow,
    Greeting,
    HandOver,
    Hello,
    Refused,
    Register,
    Release,
    Reply,
    Request,
    Suspend,
    UseDevice,
)

USAGE = """\
usage: quorate watchdog --state-dir DIR

Fence this node's services: kill a service when its lease expires, or when it accepts writes without a lease.
DIR is the node's state directory, the same as the agent's (state_dir/NODE). It must exist, and only one watchdog can use it.
Run the watchdog as the agent's user or as root. It needs CAP_NET_ADMIN to remove a VIP.

example: quorate watchdog --state-dir /var/lib/quorate/pg1
"""
EXIT_OK = 0
EXIT_REFUSED = 1
EXIT_USAGE = 64
IGNORED = ("SIGHUP", "SIGPIPE", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGTSTP", "SIGTTIN", "SIGTTOU")
PAUSE_AFTER_FAULT_S = 0.01
END_WISH_NS = 60 * NANOSECONDS
"""How long a request to exit stays pending after the leases that were armed at the time have expired. systemd asks only once."""
ENDING = ("SIGTERM", "SIGINT", "SIGQUIT")


class Watchdog:
    """The watchdog process and its main loop."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._voice = host.StderrLog(folder.identity_of(LOG))
        self._supervisor = host.Supervisor()
        self._guard = Guard(self._voice.say, folder)
        self._feeder = Feeder(self._voice.say)
        self._waiting: list[tuple[socket.socket, str]] = []
        """The clients that are waiting for the result of a fence, each with its group."""
        self._asked_to_end = False
        self._end_wish_until_ns = 0
        self._next_check_ns = 0
        self._privileges = host.Privileges("no", "no", "no")
        wake, self._wake_end = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        for name in ENDING:  # before any client can connect, so that a signal cannot leave the restored groups unguarded
            signal.signal(getattr(signal, name), self._note_end)
        signal.set_wakeup_fd(self._wake_end, warn_on_full_buffer=False)
        self._door = ControlSocket(folder.listen(), self._handle)
        self._door.also_wake_for(wake)

    def run(self) -> int:
        """Guard the services until an exit is requested and is safe. Return the exit code."""
        self._prepare()
        while True:
            try:
                if self._turn():
                    return EXIT_OK
            except Exception as error:  # noqa: BLE001 - whatever the error (no memory, a bug), no other process would fence
                self._voice.say(f"error in the main loop, retrying: {error!r}")
                time.sleep(PAUSE_AFTER_FAULT_S)

    def _turn(self) -> bool:
        """Enforce the deadlines, then wait for requests and serve them. Return whether to exit."""
        self._guard.turn()
        now = host.moment()
        self._feed(now)
        self._answer_waiting(now)
        self._supervisor.alive(now)
        if self._may_end(now):
            self._feeder.give_up()
            return True
        self._door.wait_and_serve(self._wait_ms(now))
        return False

    def _prepare(self) -> None:
        self._recall()
        self._privileges = host.take_privileges()
        # A dry run with a uid that no process has. It loads the code and memory that a fence needs before they are needed.
        strike(self._folder.path, (1 << 32) - 2)
        gc.collect()
        gc.freeze()
        self._voice.say(
            f"started in {self._folder.path} (memory locked: {self._privileges.memory_locked}; real-time priority: "
            f"{self._privileges.real_time}; OOM protection: {self._privileges.oom_protected})"
        )
        self._supervisor.ready()

    def _recall(self) -> None:
        """Continue guarding what an earlier watchdog process guarded."""
        groups, problems = self._folder.read_groups()
        pauses, more = self._folder.read_pauses()
        device, rest = self._folder.read_device()
        self._guard.remember(groups, pauses)
        for problem in (*problems, *more, *rest):
            self._voice.say(problem)
        if device is not None:
            self._feeder.use(device)

    def _feed(self, now: Moment) -> None:
        """Send the device its keepalive. This runs only after all due fencing, so that an iteration that fails sends none."""
        timeout_ns = self._feeder.timeout_ns
        if timeout_ns:
            late = self._guard.outlived_by(timeout_ns)
            note = f", which is after the lease of {late} expires" if late else ""
            self._feeder.turn(now, self._guard.why_not_feed(now, timeout_ns), note)

    def _note_end(self, _number: int, _frame: FrameType | None) -> None:
        self._asked_to_end = True

    def _wait_ms(self, now: Moment) -> int:
        """Return how long the loop may sleep. It is rounded up, so that the loop does not spin through a deadline's last millisecond."""
        wait_ns = min(self._guard.wait_ns(now), self._feeder.wait_ns(now))
        rounded_up_ms = -(-wait_ns // 1_000_000)
        return min(rounded_up_ms, self._supervisor.wait_ms(now))

    def _may_end(self, now: Moment) -> bool:
        asked = self._asked_to_end
        self._asked_to_end = False
        is_time = now.raw_ns >= self._next_check_ns
        if is_time:
            self._next_check_ns = now.raw_ns + NANOSECONDS
        if asked:
            self._end_wish_until_ns = now.raw_ns + self._guard.longest_lease_left_ns(now) + END_WISH_NS
        if asked or (is_time and now.raw_ns < self._end_wish_until_ns):
            why_not = self._guard.is_needed()
            if not why_not:
                self._voice.say("exiting on request; services are no longer guarded")
                return True
            self._supervisor.extend_timeout()
            if asked:
                within_s = (self._end_wish_until_ns - now.raw_ns) // NANOSECONDS
                self._voice.say(f"cannot exit yet because {why_not}; will exit if that ends within {within_s} s")
        if not is_time:
            return False
        if self._guard.is_idle() and not self._folder.is_ours():
            self._voice.say("exiting because the state directory was removed or replaced and no deadline is armed")
            return True
        return False

    def _answer_waiting(self, now: Moment) -> None:
        for client, group in tuple(self._waiting):
            fenced = self._guard.fenced(group, now)
            if fenced is not None:
                self._waiting.remove((client, group))
                self._door.answer(client, fenced)

    def _handle(self, client: socket.socket, request: Request) -> Reply | None:
        if isinstance(request, HandOver):
            return self._guard.hand_over(request)
        if isinstance(request, FenceNow):
            return self._fence_now(client, request.group)
        if isinstance(request, UseDevice):
            return self._use_device(request)
        if isinstance(request, Hello):
            return self._greeting()
        if isinstance(request, Register):
            return self._guard.register(request)
        if isinstance(request, Adopt):
            return self._guard.report_on(request.group)
        if isinstance(request, Suspend):
            return self._guard.suspend(request)
        if isinstance(request, Release):
            return self._guard.release(request)
        return self._guard.report()._replace(device=self._feeder.report)

    def _use_device(self, request: UseDevice) -> Reply:
        if self._guard.is_fencing() and self._feeder.would_disarm(request):
            return Refused("device_needed", Refusal.DEVICE_NEEDED.value)
        if self._feeder.uses(request):
            return Done()  # skip the write, which would block the only thread each time an agent connects
        try:
            self._folder.keep_device(request)
        except OSError:
            return Refused("not_kept", Refusal.NOT_KEPT.value)
        refused = self._feeder.use(request)
        return Refused("device", refused) if refused else Done()

    def _fence_now(self, client: socket.socket, group: str) -> Reply | None:
        refused = self._guard.fence_now(group)
        if refused is None and (client, group) not in self._waiting:
            self._waiting.append((client, group))
        return refused

    def _greeting(self) -> Greeting:
        return Greeting(
            VERSION, os.getpid(), start_ticks(os.getpid()), host.boot_id(), host.time_namespace(), *self._privileges, self._feeder.report
        )

    def close(self) -> None:
        """Close all connections, which the agents notice at once, and release the state directory."""
        self._door.close()
        self._folder.close()


def main(argv: list[str]) -> int:
    """Run the watchdog with the arguments after the subcommand. Return 0 after a requested exit, 1 if it cannot start, 64 for bad usage."""
    host.fill_standard_streams()
    if argv in (["--help"], ["-h"]):
        sys.stdout.write(USAGE)
        return EXIT_OK
    path = _state_dir_of(argv)
    if path is None:
        host.complain("quorate watchdog: expected only --state-dir DIR; see quorate watchdog --help\n")
        return EXIT_USAGE
    for name in IGNORED:
        signal.signal(getattr(signal, name), signal.SIG_IGN)
    try:
        watchdog = Watchdog(Folder(path))
    except FolderError as error:
        host.complain(f"quorate watchdog: {error}\n")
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
