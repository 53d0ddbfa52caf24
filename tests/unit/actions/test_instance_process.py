import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.instance_process import (
    Process,
    has_working_directory,
    identify_process,
    last_lines,
    oldest_age_s,
    parent_of,
    signal_process,
)
from tests.polling import eventually
from tests.process_state import process_state


@pytest.fixture
def child() -> Iterator[subprocess.Popen[bytes]]:
    started = subprocess.Popen(["/bin/sleep", "60"])
    yield started
    started.kill()
    started.wait()


def test_signal_is_sent_only_if_the_start_time_matches(child: subprocess.Popen[bytes]) -> None:
    process = identify_process(child.pid)
    assert process is not None
    assert parent_of(child.pid) == os.getpid()
    assert not signal_process(Process(process.pid, process.start_ticks - 1), signal.SIGKILL)
    assert child.poll() is None
    assert signal_process(process, signal.SIGTERM)
    eventually(lambda: identify_process(child.pid) is None, what="a zombie counts as exited")
    assert not signal_process(process, signal.SIGTERM)
    assert child.wait(5) == -signal.SIGTERM
    assert not signal_process(process, signal.SIGTERM)
    assert parent_of(child.pid) is None


def test_oldest_process_age_ignores_pids_that_do_not_exist(child: subprocess.Popen[bytes]) -> None:
    own_age_s = oldest_age_s((os.getpid(),))
    child_age_s = oldest_age_s((child.pid, -1))
    assert own_age_s is not None
    assert child_age_s is not None
    assert child_age_s <= own_age_s <= (oldest_age_s((child.pid, os.getpid())) or 0.0)
    assert oldest_age_s((-1,)) is None


FIRST_THREAD_ENDS = """
import ctypes, threading, time
threading.Thread(target=time.sleep, args=(60,)).start()
ctypes.CDLL(None).syscall({"x86_64": 60, "aarch64": 93}[__import__("platform").machine()], 0)
"""


def test_process_exists_until_its_last_thread_has_exited(tmp_path: Path) -> None:
    """Otherwise a start right after a stop would find its port still in use."""
    child = subprocess.Popen([sys.executable, "-c", FIRST_THREAD_ENDS], cwd=tmp_path)
    try:
        eventually(lambda: process_state(child.pid) == "Z")
        assert has_working_directory(child.pid, tmp_path)
    finally:
        child.kill()
        child.wait()
    assert not has_working_directory(child.pid, tmp_path)


def test_last_lines_are_read_from_the_given_offset(tmp_path: Path) -> None:
    log = tmp_path / "log"
    assert last_lines(log) == []
    log.write_text("x" * 20_000 + "\none\n\n two \n")
    assert last_lines(log)[1:] == ["one", "two"]
    assert last_lines(log, log.stat().st_size - 6) == ["two"]


def test_working_directory_of_another_service_is_not_touched(tmp_path, monkeypatch):
    """Its file system may hang, and would then delay the fence of this service."""
    (tmp_path / "other").mkdir()
    stat = os.stat
    touched = []
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, cwd=tmp_path / "other") as other:
        assert has_working_directory(other.pid, tmp_path / "other")
        monkeypatch.setattr(os, "stat", lambda path, **options: touched.append(str(path)) or stat(path, **options))
        assert not has_working_directory(other.pid, tmp_path)
    assert f"/proc/{other.pid}/cwd" not in touched
