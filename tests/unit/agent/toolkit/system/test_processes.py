import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.toolkit.system.processes import START_TIME_FIELD, ProcessIdentity, current_process, has_exited, stat_fields


def test_this_process_is_alive() -> None:
    assert current_process().pid == os.getpid()
    assert not has_exited(current_process(), current_process())


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"started": 1}, True),  # the PID has been reused
        ({"boot": "another"}, True),
        ({"namespace": "pid:[1]"}, False),  # cannot be known from here
    ],
)
def test_different_start_time_or_boot_means_the_process_has_exited(change: dict[str, object], expected: bool) -> None:
    assert has_exited(replace(current_process(), **change), current_process()) is expected  # type: ignore[arg-type]


def identity_of(pid: int) -> ProcessIdentity:
    return replace(current_process(), pid=pid, started=int(stat_fields(pid)[START_TIME_FIELD]))


def test_killed_process_has_exited_even_as_a_zombie() -> None:
    child = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    identity = identity_of(child.pid)
    assert not has_exited(identity, current_process())
    child.kill()
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # dead, and not reaped
    assert Path(f"/proc/{child.pid}").exists()
    assert has_exited(identity, current_process())
    child.communicate()
    assert has_exited(identity, current_process())


def test_process_name_that_resembles_stat_fields_does_not_confuse_the_parser() -> None:
    code = "import ctypes; ctypes.CDLL(None).prctl(15, b'a) Z 1 (b', 0, 0, 0); print('named', flush=True); input()"
    child = subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert child.stdout is not None
    child.stdout.readline()
    try:
        assert "a) Z 1 (b" in Path(f"/proc/{child.pid}/stat").read_text(encoding="ascii")
        identity = identity_of(child.pid)
        assert identity.started >= current_process().started
        assert not has_exited(identity, current_process())
    finally:
        child.kill()
        child.communicate()


def test_process_that_cannot_be_inspected_counts_as_alive(monkeypatch: pytest.MonkeyPatch) -> None:
    this_process = current_process()

    def refuse(*_: object, **__: object) -> str:
        raise PermissionError

    monkeypatch.setattr(Path, "read_text", refuse)
    assert not has_exited(this_process, this_process)
