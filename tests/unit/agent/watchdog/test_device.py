"""Tests of the hardware watchdog device, which resets the host. A named pipe replaces it, because no test can use a real one."""

from __future__ import annotations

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


class Pipe:
    """A named pipe that receives what would be written to the device."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = str(path)
        self._reading = os.open(path, os.O_RDONLY | os.O_NONBLOCK)

    def taken(self) -> bytes:
        try:
            return os.read(self._reading, 1000)
        except BlockingIOError:
            return b""

    def close(self) -> None:
        if self._reading >= 0:
            os.close(self._reading)
        self._reading = -1


@pytest.fixture
def pipe(tmp_path: Path) -> Iterator[Pipe]:
    made = Pipe(tmp_path / "watchdog")
    yield made
    made.close()


@pytest.fixture
def lines() -> list[str]:
    return []


@pytest.fixture
def feeder(lines: list[str]) -> Feeder:
    return Feeder(lines.append)


def at(seconds: float) -> Moment:
    return Moment(int(seconds * NANOSECONDS), int(seconds * NANOSECONDS))


def test_the_ioctls_are_those_of_the_kernels_header() -> None:
    if not HEADER.exists():
        left_out("no kernel headers: the numbers of the ioctls are not compared", "install linux-libc-dev")
    text = HEADER.read_text()
    directions = {"_IOR": 2, "_IOWR": 3}
    for name in ("WDIOC_SETTIMEOUT", "WDIOC_GETTIMEOUT"):
        found = re.search(rf"#define\s+{name}\s+(_IOW?R)\(WATCHDOG_IOCTL_BASE, (\d+), int\)", text)
        assert found is not None
        number = directions[found[1]] << 30 | ctypes.sizeof(ctypes.c_int) << 16 | ord("W") << 8 | int(found[2])
        assert getattr(device, name) == number


@pytest.mark.parametrize(("answers", "expected_s"), [((7, 7), 7), ((None, 60), 60), ((None, None), 4), ((1, 0), 1)])
def test_the_time_is_the_one_that_the_driver_has(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch, answers: tuple[int | None, int | None], expected_s: int
) -> None:
    asked: list[tuple[int, int]] = []

    def ioctl(_: int, request: int, value: bytearray) -> None:
        answer = answers[len(asked)]
        asked.append((request, int.from_bytes(value[:4], "little")))
        if answer is None:
            raise OSError(22, "Invalid argument")
        value[:] = answer.to_bytes(4, "little")

    monkeypatch.setattr(fcntl, "ioctl", ioctl)
    opened = Device(UseDevice(pipe.path, 4))
    assert opened.timeout_s == expected_s
    assert [request for request, _ in asked] == [device.WDIOC_SETTIMEOUT, device.WDIOC_GETTIMEOUT]
    assert asked[0][1] == 4
    opened.disarm()


def test_what_is_no_such_device_is_refused_and_left_as_it_was(tmp_path: Path) -> None:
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


def test_it_is_fed_four_times_in_each_of_its_times(feeder: Feeder, pipe: Pipe) -> None:
    assert feeder.report == ""
    assert feeder.wait_ns(at(0)) == NANOSECONDS
    assert feeder.use(UseDevice(pipe.path, 4)) == ""
    assert feeder.timeout_ns == 4 * NANOSECONDS
    assert pipe.taken() == b""
    for _ in range(3):
        feeder.feed_if_due(at(100), "", "")
    assert pipe.taken() == device.KEEPALIVE
    assert feeder.wait_ns(at(100.4)) == int(0.6 * NANOSECONDS)
    feeder.feed_if_due(at(101), "", "")
    assert pipe.taken() == device.KEEPALIVE
    assert feeder.report == f"yes, {pipe.path} resets the host after 4 s without a keepalive"
    feeder.feed_if_due(at(102), "", ", later than a lease of g ends")
    assert feeder.report.endswith("without a keepalive, later than a lease of g ends")


def test_a_reason_against_it_stops_the_food_and_is_said_once(feeder: Feeder, pipe: Pipe, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    feeder.feed_if_due(at(100), "", "")
    assert pipe.taken() == device.KEEPALIVE
    feeder.feed_if_due(at(101), "a renewal is late", "")  # the renewal may still arrive in a moment
    assert 0 < feeder.wait_ns(at(101)) <= device.KEEPALIVE_RETRY_NS
    for tenth in range(21, 40):
        feeder.feed_if_due(at(100 + tenth / 10), "the fence of g does not succeed", "")
    assert pipe.taken() == b""
    assert feeder.report == "keepalives are withheld because the fence of g does not succeed"
    feeder.feed_if_due(at(104), "", "")
    assert pipe.taken() == device.KEEPALIVE
    assert [line for line in lines if "keepalives" in line] == [
        "keepalives are withheld because the fence of g does not succeed",
        f"keepalives to {pipe.path} have resumed",
    ]


def test_the_magic_letter_is_written_on_giving_up_and_at_no_other_end(feeder: Feeder, pipe: Pipe, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    feeder.use(UseDevice(pipe.path, 4))
    assert pipe.taken() == b""  # the same device and timeout, so it stays open
    feeder.use(UseDevice(pipe.path, 5))
    assert pipe.taken() == b"V"
    feeder.use(UseDevice("", 0))
    assert pipe.taken() == b"V"
    assert feeder.report == ""
    assert lines[-1] == f"{pipe.path} is disarmed"
    feeder.disarm()
    assert pipe.taken() == b""


def test_one_that_is_refused_is_reported_and_tried_again(feeder: Feeder, tmp_path: Path) -> None:
    path = str(tmp_path / "later")
    sentence = f"cannot open {path}: No such file or directory"
    assert feeder.use(UseDevice(path, 4)) == sentence
    assert feeder.report == sentence
    feeder.feed_if_due(at(1), "", "")
    made = Pipe(tmp_path / "later")
    assert feeder.use(UseDevice(path, 4)) == ""
    assert feeder.report.startswith("yes, ")
    made.close()


def test_one_that_fails_is_said_and_does_not_end_anything(feeder: Feeder, pipe: Pipe, lines: list[str]) -> None:
    feeder.use(UseDevice(pipe.path, 4))
    pipe.close()
    feeder.feed_if_due(at(100), "", "")
    assert feeder.report == f"cannot send a keepalive to {pipe.path}: Broken pipe"
    feeder.disarm()
    assert lines[-1] == f"cannot disarm {pipe.path} (Broken pipe); the host will be reset in 4 s"
