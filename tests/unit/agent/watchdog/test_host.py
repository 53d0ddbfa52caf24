"""Tests of the watchdog's use of the host: the clocks, logging that never blocks or fails, and supervisor notifications."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.toolkit.clock import SystemClock
from agent.toolkit.system.machine import boot_id as agents_boot_id
from agent.watchdog import host
from agent.watchdog.deadline import Moment
from agent.watchdog.host import StderrLog, Supervisor


@pytest.fixture
def stderr() -> Iterator[int]:
    """Let a test replace file descriptor 2, and restore it afterwards."""
    saved = os.dup(2)
    yield 2
    os.dup2(saved, 2)
    os.close(saved)


def test_watchdog_and_agent_read_the_same_clocks() -> None:
    before = SystemClock().now()
    now = host.read_clocks()
    after = SystemClock().now()
    assert before.boot_ns <= now.boot_ns <= after.boot_ns
    assert before.raw_ns <= now.raw_ns <= after.raw_ns
    assert host.boot_id() == agents_boot_id()
    assert host.time_namespace() == Path("/proc/self/ns/time").stat().st_ino


def test_long_log_line_is_truncated_and_written(stderr: int, tmp_path: Path) -> None:
    fd = os.open(tmp_path / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.dup2(fd, stderr)
    os.close(fd)
    StderrLog(None).log("fenced \udcff" + "x" * 5000)
    text = (tmp_path / "log").read_text()
    assert "watchdog[" in text
    assert text.endswith("x\n")
    assert len(text) < 700


def test_logging_to_an_unread_pipe_does_not_block(stderr: int) -> None:
    read, write = os.pipe()
    os.dup2(write, stderr)
    os.close(write)
    for _ in range(2000):
        StderrLog(None).log("x" * 400)
    os.close(read)
    StderrLog(None).log("the reader is gone, too")


def test_logging_to_a_closed_standard_error_does_not_raise(stderr: int) -> None:
    os.close(stderr)
    StderrLog(None).log("nobody hears this")


def test_only_the_watchdogs_own_log_is_truncated_when_it_grows(stderr: int, tmp_path: Path) -> None:
    for name, is_own_log in (("own", 1), ("other", 0)):
        path = tmp_path / name
        path.write_bytes(b"x" * (host.MAX_LOG_BYTES + 1))
        fd = os.open(path, os.O_WRONLY | os.O_APPEND)
        os.dup2(fd, stderr)
        os.close(fd)
        file_stat = path.stat()
        StderrLog((file_stat.st_dev, file_stat.st_ino) if is_own_log else None).log("one more")
        assert (path.stat().st_size < 200) is bool(is_own_log)


def test_supervisor_gets_ready_and_keepalive_notifications(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(str(tmp_path / "notify"))
        receiver.settimeout(0)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        monkeypatch.setenv("WATCHDOG_USEC", "3000000")
        monkeypatch.setenv("WATCHDOG_PID", str(os.getpid()))
        supervisor = Supervisor()
        assert "NOTIFY_SOCKET" not in os.environ
        supervisor.notify_ready()
        assert receiver.recv(100) == b"READY=1"
        now = Moment(0, 5_000_000_000)
        supervisor.notify_alive(now)
        supervisor.notify_alive(now)
        assert receiver.recv(100) == b"WATCHDOG=1"
        with pytest.raises(BlockingIOError):
            receiver.recv(100)
        assert supervisor.wait_ms(now) == 1000


def test_notifications_are_skipped_without_a_supervisor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "nobody"))
    monkeypatch.setenv("WATCHDOG_USEC", "3000000")
    monkeypatch.setenv("WATCHDOG_PID", "1")
    supervisor = Supervisor()
    supervisor.notify_ready()
    supervisor.notify_alive(Moment(0, 0))
    assert supervisor.wait_ms(Moment(0, 0)) == 60_000
