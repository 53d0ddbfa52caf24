"""Tests of the hardware watchdog device, which resets the host. A named pipe replaces it, because no test can use a real one."""

import ctypes
import fcntl
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.watchdog import device
from agent.watchdog.deadline import NANOSECONDS, Moment
from agent.watchdog.device import Device, DeviceError, Feeder
from agent.watchdog.protocol import UseDevice
from tests.plugins.left_out import left_out

HEADER = Path("/usr/include/linux/watchdog.h")


class FakeDevice:
    """A named pipe that receives what would be written to the device."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = str(path)
        self._read_fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)

    def read_written(self) -> bytes:
        try:
            return os.read(self._read_fd, 1000)
        except BlockingIOError:
            return b""

    def close(self) -> None:
        if self._read_fd >= 0:
            os.close(self._read_fd)
        self._read_fd = -1


@pytest.fixture
def pipe(tmp_path: Path) -> Iterator[FakeDevice]:
    fake = FakeDevice(tmp_path / "watchdog")
    yield fake
    fake.close()


@pytest.fixture
def lines() -> list[str]:
    return []


@pytest.fixture
def feeder(lines: list[str]) -> Feeder:
    return Feeder(lines.append)


def at(seconds: float) -> Moment:
    return Moment(int(seconds * NANOSECONDS), int(seconds * NANOSECONDS))


@pytest.mark.smoke
def test_ioctl_numbers_match_the_kernel_header() -> None:
    if not HEADER.exists():
        left_out("no kernel headers: the numbers of the ioctls are not compared", "install linux-libc-dev")
    text = HEADER.read_text()
    directions = {"_IOR": 2, "_IOWR": 3}
    for name in ("WDIOC_SETTIMEOUT", "WDIOC_GETTIMEOUT"):
        found = re.search(rf"#define\s+{name}\s+(_IOW?R)\(WATCHDOG_IOCTL_BASE, (\d+), int\)", text)
        assert found is not None
        number = directions[found[1]] << 30 | ctypes.sizeof(ctypes.c_int) << 16 | ord("W") << 8 | int(found[2])
        assert getattr(device, name) == number


@pytest.mark.parametrize(("results", "expected_s"), [((7, 7), 7), ((None, 60), 60), ((None, None), 4), ((1, 0), 1)])
def test_timeout_is_the_one_that_the_driver_reports(
    pipe: FakeDevice, monkeypatch: pytest.MonkeyPatch, results: tuple[int | None, int | None], expected_s: int
) -> None:
    calls: list[tuple[int, int]] = []

    def ioctl(_: int, request: int, value: bytearray) -> None:
        result = results[len(calls)]
        calls.append((request, int.from_bytes(value[:4], "little")))
        if result is None:
            raise OSError(22, "Invalid argument")
        value[:] = result.to_bytes(4, "little")

    monkeypatch.setattr(fcntl, "ioctl", ioctl)
    opened = Device(UseDevice(pipe.path, 4))
    assert opened.timeout_s == expected_s
    assert [request for request, _ in calls] == [device.WDIOC_SETTIMEOUT, device.WDIOC_GETTIMEOUT]
    assert calls[0][1] == 4
    opened.disarm()


def test_path_that_is_not_a_watchdog_device_is_refused_and_left_unchanged(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    cases = {
        str(tmp_path / "none"): "cannot open {}: No such file or directory",
        str(tmp_path / "file"): "{} is not a device",
        "/dev/null": "{} is not a watchdog device",
    }
    before = len(tuple(Path("/proc/self/fd").iterdir()))
    for path, sentence in cases.items():
        with pytest.raises(DeviceError, match=f"^{sentence.format(path)}$"):
            Device(UseDevice(path, 4))
    assert len(tuple(Path("/proc/self/fd").iterdir())) == before
    assert (tmp_path / "file").read_bytes() == b""


def test_keepalive_is_sent_four_times_per_timeout(feeder: Feeder, pipe: FakeDevice) -> None:
    assert feeder.report == ""
    assert feeder.wait_ns(at(0)) == NANOSECONDS
    assert feeder.use(UseDevice(pipe.path, 4)) == ""
    assert feeder.timeout_ns == 4 * NANOSECONDS
    assert pipe.read_written() == b""
    for _ in range(3):
        feeder.feed_if_due(at(100), "", "")
    assert pipe.read_written() == device.KEEPALIVE
    assert feeder.wait_ns(at(100.4)) == int(0.6 * NANOSECONDS)
    feeder.feed_if_due(at(101), "", "")
    assert pipe.read_written() == device.KEEPALIVE
    assert feeder.report == f"yes, {pipe.path} resets the host after 4 s without a keepalive"
    feeder.feed_if_due(at(102), "", ", later than a lease of g ends")
    assert feeder.report.endswith("without a keepalive, later than a lease of g ends")


def test_withheld_keepalives_are_logged_once_and_resume_when_the_problem_ends(feeder: Feeder, pipe: FakeDevice, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    feeder.feed_if_due(at(100), "", "")
    assert pipe.read_written() == device.KEEPALIVE
    feeder.feed_if_due(at(101), "a renewal is late", "")  # the renewal may still arrive in a moment
    assert 0 < feeder.wait_ns(at(101)) <= device.KEEPALIVE_RETRY_NS
    for tenth in range(21, 40):
        feeder.feed_if_due(at(100 + tenth / 10), "the fence of g does not succeed", "")
    assert pipe.read_written() == b""
    assert feeder.report == "keepalives are withheld because the fence of g does not succeed"
    feeder.feed_if_due(at(104), "", "")
    assert pipe.read_written() == device.KEEPALIVE
    assert [line for line in lines if line.startswith("keepalives")] == [
        "keepalives are withheld because the fence of g does not succeed",
        f"keepalives to {pipe.path} have resumed",
    ]


def test_magic_close_character_is_written_only_when_the_device_is_released(feeder: Feeder, pipe: FakeDevice, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    feeder.use(UseDevice(pipe.path, 4))
    assert pipe.read_written() == b""  # the same device and timeout, so it stays open
    feeder.use(UseDevice(pipe.path, 5))
    assert pipe.read_written() == b"V"
    feeder.use(UseDevice("", 0))
    assert pipe.read_written() == b"V"
    assert feeder.report == ""
    assert lines[-1] == f"{pipe.path} is disarmed"
    feeder.disarm()
    assert pipe.read_written() == b""


def test_device_that_cannot_be_opened_is_reported_and_can_be_retried(feeder: Feeder, tmp_path: Path) -> None:
    path = str(tmp_path / "later")
    sentence = f"cannot open {path}: No such file or directory"
    assert feeder.use(UseDevice(path, 4)) == sentence
    assert feeder.report == sentence
    feeder.feed_if_due(at(1), "", "")
    fake = FakeDevice(tmp_path / "later")
    assert feeder.use(UseDevice(path, 4)) == ""
    assert feeder.report.startswith("yes, ")
    fake.close()


def test_failed_write_to_the_device_is_reported_without_raising(feeder: Feeder, pipe: FakeDevice, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    pipe.close()
    feeder.feed_if_due(at(100), "", "")
    assert feeder.report == f"cannot send a keepalive to {pipe.path}: Broken pipe"
    feeder.disarm()
    assert lines[-1] == f"cannot disarm {pipe.path} (Broken pipe); the host will be reset in 4 s"
