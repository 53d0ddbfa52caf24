"""Tests of the kinds of target, with real processes in a directory and in a cgroup, and real addresses."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.watchdog import targets
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.process import start_ticks
from agent.watchdog.targets import ROLE_FILE, is_active, kill_target, pids_of
from tests.features import require_cgroup
from tests.polling import eventually

UID = os.getuid()


@pytest.fixture
def sleeper(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["/bin/sleep", "60"], cwd=tmp_path) as child:
        try:
            yield child
        finally:
            child.kill()


@pytest.fixture
def cgroup() -> Iterator[Path]:
    path = require_cgroup() / f"quorate-test-{os.getpid()}"
    path.mkdir()
    yield path
    eventually(lambda: not (path / "cgroup.procs").read_text(encoding="ascii"))
    (path / "below").rmdir()
    path.rmdir()


def test_directory_target_is_active_while_a_process_works_in_it(tmp_path: Path, sleeper: subprocess.Popen[bytes]) -> None:
    target = Target(str(tmp_path), UID, 0.5, kind=TargetKind.FOLDER.value)
    eventually(lambda: pids_of(target) == (sleeper.pid,))
    assert is_active(target)
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9
    assert is_active(target) is False


def test_role_file_applies_only_to_the_exact_process_that_it_names(tmp_path: Path, sleeper: subprocess.Popen[bytes]) -> None:
    target = Target(str(tmp_path), UID, 0.5, kind=TargetKind.NOTED.value)
    role_file = tmp_path / ROLE_FILE
    eventually(lambda: pids_of(target) == (sleeper.pid,))
    assert is_active(target) is None, "without a role file, it is neither armed nor fenced"
    ticks = start_ticks(sleeper.pid)
    for text, active in (("leader", True), ("standby", False)):
        role_file.write_text(f"{text} {sleeper.pid} {ticks}\n")
        assert is_active(target) is active
    for invalid in (f"leader {sleeper.pid} {ticks + 1}", "leader", "leader x 1", f"leader {os.getpid()} 1", ""):
        role_file.write_text(invalid)
        assert is_active(target) is None, invalid
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9
    assert is_active(target) is False


def test_process_in_the_role_file_is_found_in_any_working_directory(tmp_path: Path, sleeper: subprocess.Popen[bytes]) -> None:
    """Redis changes its working directory with CONFIG SET dir, and remains the primary."""
    (tmp_path / "data").mkdir()
    target = Target(str(tmp_path / "data"), UID, 0.5, kind=TargetKind.NOTED.value)
    assert is_active(target) is False
    (tmp_path / "data" / ROLE_FILE).write_text(f"leader {sleeper.pid} {start_ticks(sleeper.pid)}\n")
    assert (is_active(target), pids_of(target)) == (True, (sleeper.pid,))
    assert kill_target(target) == (sleeper.pid,)
    eventually(lambda: pids_of(target) == (), what="a zombie does not count")
    assert is_active(target) is False


@pytest.mark.smoke
def test_cgroup_is_killed_including_its_children(cgroup: Path, sleeper: subprocess.Popen[bytes]) -> None:
    child = cgroup / "below"
    child.mkdir()
    target = Target(str(cgroup), UID, 0.5, kind=TargetKind.CGROUP.value)
    assert is_active(target) is False
    (child / "cgroup.procs").write_text(str(sleeper.pid), encoding="ascii")
    assert is_active(target)
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9


def test_permission_error_for_one_process_does_not_spare_the_others(
    sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    signalled: list[int] = []
    real_kill = os.kill

    def kill(pid: int, signal_number: int) -> None:
        signalled.append(pid)
        if len(signalled) == 1:
            raise PermissionError
        real_kill(pid, signal_number)

    monkeypatch.setattr(targets, "_write_kill", lambda _: False)
    monkeypatch.setattr(targets, "_cgroup_pids", lambda _: (1 << 22, sleeper.pid))
    monkeypatch.setattr(targets.os, "kill", kill)
    kill_target(Target("/nowhere", UID, 0.5, kind=TargetKind.CGROUP.value))
    assert sleeper.wait(5) == -9


def test_missing_cgroup_is_not_active() -> None:
    assert is_active(Target("/sys/fs/cgroup/system.slice/none.service", UID, 0.5, kind=TargetKind.CGROUP.value)) is False


def test_addresses_only_target_has_no_process_to_kill() -> None:
    target = Target("", UID, 0.5, ("192.0.2.77/24", "127.0.0.1/8"), TargetKind.ADDRESSES.value)
    assert is_active(target)
    assert kill_target(target) == ()
    assert is_active(target._replace(addresses=("192.0.2.77/24",))) is False


def test_activity_is_unknown_if_the_address_cannot_be_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: str) -> bool:
        raise OSError

    monkeypatch.setattr(targets, "is_assigned", refuse)
    assert is_active(Target("", UID, 0.5, ("192.0.2.77/24",), TargetKind.ADDRESSES.value)) is None
