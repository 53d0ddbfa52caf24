"""The watchdog's access to the host: clocks, process protections and logging.

Every protection is attempted and none is required, because an ordinary user has none and an unprotected watchdog is better than no
watchdog. `hello` and `status` report which were denied. Logging must never block or stop the watchdog, even with a closed terminal, an
unread pipe or a full disk.
"""

from __future__ import annotations

import ctypes
import os
import select
import socket
import stat
import time
from typing import NamedTuple

from agent.watchdog.deadline import Moment
from agent.watchdog.niceness import raise_niceness

MLOCK_FLAGS = 1 | 2 | 4  # current and future mappings, each page once it is touched, so that unused code stays on disk
REAL_TIME_PRIORITY = 50
MAX_LOG_BYTES = 256 * 1024
MAX_LINE_LENGTH = 500


class Privileges(NamedTuple):
    """The watchdog's process protections. Each is `yes` or the reason why it was denied."""

    memory_locked: str
    real_time: str
    oom_protected: str


def read_clocks() -> Moment:
    """Return the current time by both clocks."""
    return Moment(time.clock_gettime_ns(time.CLOCK_BOOTTIME), time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW))


def boot_id() -> str:
    """Return the kernel's ID of this boot."""
    fd = os.open("/proc/sys/kernel/random/boot_id", os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, 64).decode("ascii").strip()
    finally:
        os.close(fd)


def time_namespace() -> int:
    """Return the inode of the time namespace, or 0 if the kernel has none. Only processes in the same one can compare times."""
    try:
        return os.stat("/proc/self/ns/time").st_ino  # noqa: PTH116 - pathlib would cost 1 MB of locked memory
    except OSError:
        return 0


def protect_process() -> Privileges:
    """Try to lock the memory, get real-time priority or else a raised niceness, and become exempt from the out-of-memory killer."""
    return Privileges(_lock_memory(), _set_real_time_priority(), _avoid_oom_killer())


def _lock_memory() -> str:
    try:
        libc = ctypes.CDLL(None, use_errno=True)
        return "yes" if libc.mlockall(MLOCK_FLAGS) == 0 else os.strerror(ctypes.get_errno())
    except (OSError, AttributeError) as error:
        return str(error)


def _set_real_time_priority() -> str:
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(REAL_TIME_PRIORITY))
    except OSError as error:
        niceness = raise_niceness()
        return f"{error.strerror}; it runs at nice {niceness} instead" if niceness < 0 else str(error.strerror)
    return "yes"


def _avoid_oom_killer() -> str:
    try:
        fd = os.open("/proc/self/oom_score_adj", os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.write(fd, b"-1000")
        finally:
            os.close(fd)
    except OSError as error:
        return str(error.strerror)
    return "yes"


def fill_standard_streams() -> None:
    """Open /dev/null on each of the file descriptors 0, 1 and 2 that is closed.

    Otherwise the next file to be opened would get that descriptor, and log lines could be written into it.
    """
    for fd in range(3):
        try:
            os.fstat(fd)
        except OSError:
            os.open("/dev/null", os.O_RDWR)  # gets the lowest free descriptor, which is this one


def print_error(text: str) -> None:
    """Write a start-up error to standard error, ignoring any failure."""
    try:
        os.write(2, text.encode("utf-8", "backslashreplace"))
    except OSError:
        return


class StderrLog:
    """Logs to standard error. If that is the log file that the agent created, it is truncated when it grows too large."""

    def __init__(self, log_identity: tuple[int, int] | None) -> None:
        self._poll = select.poll()
        self._log_identity = log_identity

    def log(self, line: str) -> None:
        """Write one line, or drop it if writing would block."""
        text = f"{time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())} watchdog[{os.getpid()}]: {line[:MAX_LINE_LENGTH]}\n"
        try:
            self._poll.register(2, select.POLLOUT)
            if any(events == select.POLLOUT for _, events in self._poll.poll(0)):
                self._truncate_if_too_large()
                os.write(2, text.encode("utf-8", "backslashreplace"))
        except OSError:
            return  # the terminal, the reader or the disk space is gone; fencing must go on

    def _truncate_if_too_large(self) -> None:
        status = os.fstat(2)
        if stat.S_ISREG(status.st_mode) and (status.st_dev, status.st_ino) == self._log_identity and status.st_size > MAX_LOG_BYTES:
            os.ftruncate(2, 0)


class Supervisor:
    """Sends readiness and keepalive notifications to systemd, if it requested them."""

    def __init__(self) -> None:
        self._address = os.environ.pop("NOTIFY_SOCKET", "")
        timeout_us = os.environ.pop("WATCHDOG_USEC", "")
        is_for_this_process = os.environ.pop("WATCHDOG_PID", str(os.getpid())) == str(os.getpid())
        self._interval_ns = int(timeout_us) * 1000 // 3 if timeout_us.isdigit() and is_for_this_process else 0
        self._next_keepalive_ns = 0

    def notify_ready(self) -> None:
        """Notify systemd that the watchdog has started."""
        self._send(b"READY=1")

    def notify_alive(self, now: Moment) -> None:
        """Send a keepalive if one is due, three times within each of systemd's watchdog intervals."""
        if self._interval_ns and now.raw_ns >= self._next_keepalive_ns:
            self._next_keepalive_ns = now.raw_ns + self._interval_ns
            self._send(b"WATCHDOG=1")

    def extend_timeout(self) -> None:
        """Keep systemd from killing this process for 5 s more. A longer extension would also delay the detection of a frozen watchdog."""
        self._send(b"EXTEND_TIMEOUT_USEC=5000000")

    def wait_ms(self, now: Moment) -> int:
        """Return how long the main loop may sleep before the next keepalive to systemd is due."""
        return max(0, self._next_keepalive_ns - now.raw_ns) // 1_000_000 if self._interval_ns else 60_000

    def _send(self, message: bytes) -> None:
        if not self._address:
            return
        address = "\0" + self._address[1:] if self._address.startswith("@") else self._address
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK) as sender:
                sender.sendto(message, address)
        except OSError:
            return
