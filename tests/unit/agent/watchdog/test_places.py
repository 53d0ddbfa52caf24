"""Tests of the kinds of target, with real processes in a directory and in a cgroup, and real addresses."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.watchdog import places
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.places import ROLE_FILE, can_kill, is_active, kill_target, pids_of
from agent.watchdog.process import start_ticks
from tests.lab.cgroups import _place
from tests.plugins.left_out import left_out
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
    own = _place("cgroup2", "")
    path = Path("/nowhere") if own is None else own / f"quorate-test-{os.getpid()}"
    try:
        path.mkdir()
    except OSError:
        left_out("a cgroup of version 2 cannot be made here", "run as root on Linux")
    yield path
    eventually(lambda: not (path / "cgroup.procs").read_text(encoding="ascii"))
    (path / "below").rmdir()
    path.rmdir()


def test_a_folder_is_active_while_somebody_works_there(tmp_path: Path, sleeper: subprocess.Popen[bytes]) -> None:
    target = Target(str(tmp_path), UID, 0.5, kind=TargetKind.FOLDER.value)
    eventually(lambda: pids_of(target) == (sleeper.pid,))
    assert is_active(target)
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9
    assert is_active(target) is False


def test_of_a_service_that_runs_everywhere_the_agents_note_speaks_of_one_very_process(
    tmp_path: Path, sleeper: subprocess.Popen[bytes]
) -> None:
    target = Target(str(tmp_path), UID, 0.5, kind=TargetKind.NOTED.value)
    note = tmp_path / ROLE_FILE
    eventually(lambda: pids_of(target) == (sleeper.pid,))
    assert is_active(target) is None, "without a role file, it is neither armed nor fenced"
    ticks = start_ticks(sleeper.pid)
    for text, active in (("leader", True), ("standby", False)):
        note.write_text(f"{text} {sleeper.pid} {ticks}\n")
        assert is_active(target) is active
    for nonsense in (f"leader {sleeper.pid} {ticks + 1}", "leader", "leader x 1", f"leader {os.getpid()} 1", ""):
        note.write_text(nonsense)
        assert is_active(target) is None, nonsense
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9
    assert is_active(target) is False


def test_the_noted_process_is_known_wherever_it_works(tmp_path: Path, sleeper: subprocess.Popen[bytes]) -> None:
    """Redis changes its working directory with CONFIG SET dir, and remains the primary."""
    (tmp_path / "data").mkdir()
    target = Target(str(tmp_path / "data"), UID, 0.5, kind=TargetKind.NOTED.value)
    assert is_active(target) is False
    (tmp_path / "data" / ROLE_FILE).write_text(f"leader {sleeper.pid} {start_ticks(sleeper.pid)}\n")
    assert (is_active(target), pids_of(target)) == (True, (sleeper.pid,))
    assert kill_target(target) == (sleeper.pid,)
    eventually(lambda: pids_of(target) == (), what="a zombie does not count")
    assert is_active(target) is False


def test_a_cgroup_dies_whole(cgroup: Path, sleeper: subprocess.Popen[bytes]) -> None:
    below = cgroup / "below"
    below.mkdir()
    target = Target(str(cgroup), UID, 0.5, kind=TargetKind.CGROUP.value)
    assert is_active(target) is False
    (below / "cgroup.procs").write_text(str(sleeper.pid), encoding="ascii")
    assert is_active(target)
    assert kill_target(target) == (sleeper.pid,)
    assert sleeper.wait(5) == -9


@pytest.mark.parametrize(("capabilities", "may"), [(0, False), (1 << 5, False), (1 << 19, False), (1 << 5 | 1 << 19, True)])
def test_root_may_lack_the_right_to_see(monkeypatch: pytest.MonkeyPatch, capabilities: int, may: bool) -> None:
    """Regression test: a CapabilityBoundingSet hid processes from a root watchdog, which then reported the service as fenced."""
    monkeypatch.setattr(places, "_capabilities", lambda: capabilities)
    assert can_kill(Target("/srv/pg", UID + 1, 0.5)) is may
    assert can_kill(Target("/srv/pg", UID, 0.5))
    assert can_kill(Target("", UID + 1, 0.5, kind=TargetKind.ADDRESSES.value))


def test_who_may_not_be_killed_does_not_save_the_others(sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch) -> None:
    struck: list[int] = []
    plain = os.kill

    def kill(pid: int, number: int) -> None:
        struck.append(pid)
        if len(struck) == 1:
            raise PermissionError
        plain(pid, number)

    monkeypatch.setattr(places, "_write_kill", lambda _: False)
    monkeypatch.setattr(places, "_cgroup_pids", lambda _: (1 << 22, sleeper.pid))
    monkeypatch.setattr(places.os, "kill", kill)
    kill_target(Target("/nowhere", UID, 0.5, kind=TargetKind.CGROUP.value))
    assert sleeper.wait(5) == -9


def test_a_cgroup_that_is_not_there_has_nobody() -> None:
    assert is_active(Target("/sys/fs/cgroup/system.slice/none.service", UID, 0.5, kind=TargetKind.CGROUP.value)) is False


def test_of_addresses_alone_nothing_is_killed() -> None:
    target = Target("", UID, 0.5, ("192.0.2.77/24", "127.0.0.1/8"), TargetKind.ADDRESSES.value)
    assert is_active(target)
    assert kill_target(target) == ()
    assert is_active(target._replace(addresses=("192.0.2.77/24",))) is False


def test_whether_an_address_stands_may_be_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: str) -> bool:
        raise OSError

    monkeypatch.setattr(places, "is_assigned", refuse)
    assert is_active(Target("", UID, 0.5, ("192.0.2.77/24",), TargetKind.ADDRESSES.value)) is None
