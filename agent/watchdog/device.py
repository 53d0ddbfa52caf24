"""The watchdog device (`/dev/watchdog`), which resets the host unless it gets keepalives. It fences the host if this process freezes.

Its timer starts when it is opened. It is fed (sent a keepalive) only after a complete iteration and only while the guard has no objection,
so that it expires no later than the lease plus fence_budget, before another node can lead. Its properties:

- Closing it does not stop it unless a `V` was written last. If the kernel was built with nowayout, nothing stops it.
- It deliberately keeps running when this process dies. The next watchdog has the remaining time to open it again.
- Only one process can have it open. The driver chooses the timeout, in whole seconds, and may not use the requested one.
- Writing any byte feeds it with every driver, whereas not all drivers support the keepalive ioctl.

Tests use a named pipe instead, which rejects the ioctls and accepts the bytes.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import struct
from collections.abc import Callable

from agent.watchdog.deadline import NANOSECONDS, Moment
from agent.watchdog.protocol import UseDevice

WDIOC_SETTIMEOUT = 0xC0045706
WDIOC_GETTIMEOUT = 0x80045707
KEEPALIVE = b"\0"
MAGIC_CLOSE = b"V"
KEEPALIVES_PER_TIMEOUT = 4
"""How many keepalives are sent within each timeout of the device."""
KEEPALIVE_RETRY_NS = 50_000_000
"""How soon to check again after a keepalive was withheld or has failed."""


class DeviceError(Exception):
    """The watchdog device cannot be used. The message gives the reason."""


class Device:
    """An open watchdog device, whose timer is running. Raises DeviceError."""

    def __init__(self, request: UseDevice) -> None:
        self.path = request.path
        try:
            self._fd = os.open(request.path, os.O_WRONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY)
        except OSError as error:
            raise DeviceError(f"cannot open {request.path}: {error.strerror}") from None
        try:
            self.timeout_s = self._set_timeout(request.timeout_s)
        except DeviceError:
            os.close(self._fd)
            raise

    def _set_timeout(self, requested_s: int) -> int:
        """Request a timeout, and return the one that the device then has. A driver that cannot be configured keeps its own."""
        mode = os.fstat(self._fd).st_mode
        if not stat.S_ISCHR(mode) and not stat.S_ISFIFO(mode):
            raise DeviceError(f"{self.path} is not a device")
        timeout = bytearray(struct.pack("i", requested_s))
        for ioctl_code in (WDIOC_SETTIMEOUT, WDIOC_GETTIMEOUT):
            try:
                fcntl.ioctl(self._fd, ioctl_code, timeout)
            except OSError as error:
                if error.errno == errno.ENOTTY and stat.S_ISCHR(mode) and ioctl_code == WDIOC_GETTIMEOUT:
                    raise DeviceError(f"{self.path} is not a watchdog device") from None
        return max(1, int(struct.unpack("i", timeout)[0]))

    def feed(self) -> str:
        """Send a keepalive, which restarts the timer. Return an error message, or an empty string."""
        try:
            os.write(self._fd, KEEPALIVE)
        except OSError as error:
            return f"cannot send a keepalive to {self.path}: {error.strerror}"
        return ""

    def disarm(self) -> str:
        """Stop the timer and close the device. Return an error message, or an empty string. A driver with nowayout fails silently."""
        try:
            os.write(self._fd, MAGIC_CLOSE)
        except OSError as error:
            return f"cannot disarm {self.path} ({error.strerror}); the host will be reset in {self.timeout_s} s"
        finally:
            os.close(self._fd)
        return ""


class Feeder:
    """Sends keepalives to the watchdog device, if one is in use. `log` receives the log lines."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self._log = log
        self._request: UseDevice | None = None
        self._device: Device | None = None
        self._next_keepalive_ns = 0
        self._last_keepalive_ns = 0
        self._problem = ""
        self._note = ""

    @property
    def timeout_ns(self) -> int:
        """Return the device's timeout, or 0 if no device is in use."""
        return 0 if self._device is None else self._device.timeout_s * NANOSECONDS

    def is_using(self, request: UseDevice) -> bool:
        """Return whether the requested device is already in use, with the same settings."""
        return self._device is not None and request == self._request

    def would_disarm(self, request: UseDevice) -> bool:
        """Return whether this request would disarm the device that is in use."""
        return self._device is not None and request != self._request

    @property
    def report(self) -> str:
        """Return the status: `yes` with the timeout, or the problem, or an empty string if no device was requested."""
        if self._device is None or self._problem:
            return self._problem
        return f"yes, {self._device.path} resets the host after {self._device.timeout_s} s without a keepalive{self._note}"

    def use(self, request: UseDevice) -> str:
        """Switch to the requested device, or to none if its path is empty. Return an error message, or an empty string."""
        if self.is_using(request):
            return ""
        self.disarm()
        if not request.path:
            return ""
        self._request = request
        try:
            self._device = Device(request)
        except DeviceError as error:
            self._problem = str(error)
        self._next_keepalive_ns = 0
        self._log(f"watchdog device: {self.report}")
        return "" if self._device is not None else self._problem

    def feed_if_due(self, now: Moment, withhold_reason: str, note: str) -> None:
        """Send a keepalive if one is due, unless there is a `withhold_reason`. Call this only after a complete iteration.

        Missed keepalives are logged once. `note` is appended to the status, and names a lease that the timeout is too long for.
        """
        self._note = note
        if self._device is None or now.raw_ns < self._next_keepalive_ns:
            return
        problem = f"keepalives are withheld because {withhold_reason}" if withhold_reason else self._device.feed()
        interval_ns = self.timeout_ns // KEEPALIVES_PER_TIMEOUT
        self._next_keepalive_ns = now.raw_ns + (min(KEEPALIVE_RETRY_NS, interval_ns) if problem else interval_ns)
        if not problem:
            self._last_keepalive_ns = now.raw_ns
        elif now.raw_ns - self._last_keepalive_ns < 2 * interval_ns:
            return  # not worth logging: a slightly late renewal, or a fence that takes a few milliseconds
        previous_problem = self._problem
        self._problem = problem
        if bool(problem) != bool(previous_problem):
            self._log(problem or f"keepalives to {self._device.path} have resumed")

    def wait_ns(self, now: Moment) -> int:
        """Return the time until the next keepalive is due."""
        return NANOSECONDS if self._device is None else max(0, self._next_keepalive_ns - now.raw_ns)

    def disarm(self) -> None:
        """Disarm and close the device. Call this only when nothing has to be fenced."""
        device = self._device
        self._device = None
        self._request = None
        self._problem = ""
        if device is not None:
            self._log(device.disarm() or f"{device.path} is disarmed")
