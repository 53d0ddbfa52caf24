"""The watchdog device (`/dev/watchdog`), which resets the host unless it is fed. It fences the host if the watchdog process freezes.

Its timer starts when it is opened. It is fed only after a complete iteration and only while the guard has no objection, so that it expires
no later than the lease plus fence_budget, before another node can lead. Its properties:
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
FOOD = b"\0"
MAGIC_CLOSE = b"V"
MEALS = 4
"""So often in each of its times."""
HUNGRY_LOOK_NS = 50_000_000
"""Between two looks whether it may be fed again."""


class DeviceError(Exception):
    """The watchdog device cannot be used. The message gives the reason."""


class Device:
    """An open watchdog device, whose timer is running. Raises DeviceError."""

    def __init__(self, wanted: UseDevice) -> None:
        self.path = wanted.path
        try:
            self._handle = os.open(wanted.path, os.O_WRONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY)
        except OSError as error:
            raise DeviceError(f"cannot open {wanted.path}: {error.strerror}") from None
        try:
            self.timeout_s = self._agree(wanted.timeout_s)
        except DeviceError:
            os.close(self._handle)
            raise

    def _agree(self, wanted_s: int) -> int:
        """Set the time; the one that it has then. A driver that cannot be told keeps its own."""
        mode = os.fstat(self._handle).st_mode
        if not stat.S_ISCHR(mode) and not stat.S_ISFIFO(mode):
            raise DeviceError(f"{self.path} is not a device")
        timeout = bytearray(struct.pack("i", wanted_s))
        for request in (WDIOC_SETTIMEOUT, WDIOC_GETTIMEOUT):
            try:
                fcntl.ioctl(self._handle, request, timeout)
            except OSError as error:
                if error.errno == errno.ENOTTY and stat.S_ISCHR(mode) and request == WDIOC_GETTIMEOUT:
                    raise DeviceError(f"{self.path} is not a watchdog device") from None
        return max(1, int(struct.unpack("i", timeout)[0]))

    def feed(self) -> str:
        """One more of its times; what went wrong, empty: nothing."""
        try:
            os.write(self._handle, FOOD)
        except OSError as error:
            return f"cannot send a keepalive to {self.path}: {error.strerror}"
        return ""

    def disarm(self) -> str:
        """Stop it and close it. What went wrong, empty: nothing; a driver with nowayout does not tell."""
        try:
            os.write(self._handle, MAGIC_CLOSE)
        except OSError as error:
            return f"cannot disarm {self.path} ({error.strerror}); the host will be reset in {self.timeout_s} s"
        finally:
            os.close(self._handle)
        return ""


class Feeder:
    """Sends keepalives to the watchdog device, if one is in use. `say` receives the log lines."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._wanted: UseDevice | None = None
        self._device: Device | None = None
        self._next_ns = 0
        self._fed_ns = 0
        self._problem = ""
        self._note = ""

    @property
    def timeout_ns(self) -> int:
        """How long it waits for food; 0: there is none."""
        return 0 if self._device is None else self._device.timeout_s * NANOSECONDS

    def uses(self, wanted: UseDevice) -> bool:
        """Whether it is in use already."""
        return self._device is not None and wanted == self._wanted

    def would_disarm(self, wanted: UseDevice) -> bool:
        """Whether taking this one instead ends the one in use."""
        return self._device is not None and wanted != self._wanted

    @property
    def report(self) -> str:
        """`yes` and when it resets, or why not; empty: none is asked for."""
        if self._device is None or self._problem:
            return self._problem
        return f"yes, {self._device.path} resets the host after {self._device.timeout_s} s without a keepalive{self._note}"

    def use(self, wanted: UseDevice) -> str:
        """Take this one instead of the one in use; no path: none. Why that cannot be, empty: it is so."""
        if self.uses(wanted):
            return ""
        self.give_up()
        if not wanted.path:
            return ""
        self._wanted = wanted
        try:
            self._device = Device(wanted)
        except DeviceError as error:
            self._problem = str(error)
        self._next_ns = 0
        self._say(f"watchdog device: {self.report}")
        return "" if self._device is not None else self._problem

    def turn(self, now: Moment, why_not: str, note: str) -> None:
        """After a turn in which everything was done: feed it, unless there is a reason against it. A missed meal is said once.

        `note` is said with the report: what its time is too long for.
        """
        self._note = note
        if self._device is None or now.raw_ns < self._next_ns:
            return
        problem = f"keepalives are withheld because {why_not}" if why_not else self._device.feed()
        every_ns = self.timeout_ns // MEALS
        self._next_ns = now.raw_ns + (min(HUNGRY_LOOK_NS, every_ns) if problem else every_ns)
        if not problem:
            self._fed_ns = now.raw_ns
        elif now.raw_ns - self._fed_ns < 2 * every_ns:
            return  # a renewal that is a little late, or a fence that takes its milliseconds
        before = self._problem
        self._problem = problem
        if bool(problem) != bool(before):
            self._say(problem or f"keepalives to {self._device.path} have resumed")

    def wait_ns(self, now: Moment) -> int:
        """How long it can wait for its next meal."""
        return NANOSECONDS if self._device is None else max(0, self._next_ns - now.raw_ns)

    def give_up(self) -> None:
        """Disarm it: only when nothing has to be fenced."""
        device = self._device
        self._device = None
        self._wanted = None
        self._problem = ""
        if device is not None:
            self._say(device.disarm() or f"{device.path} is disarmed")
