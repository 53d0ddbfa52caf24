"""Tests of killing real processes: whole trees, forking and stopped processes, and never unrelated ones."""

import errno
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.watchdog import process
from agent.watchdog.process import (
    KillResult,
    ProcessFilter,
    age_s,
    is_service_process,
    kill_once,
    kill_tree,
    service_pids,
    start_ticks,
    title_of,
)
from tests.polling import WAIT_LIMIT_S, eventually

UID = os.getuid()
Start = Callable[..., subprocess.Popen[bytes]]

FORKING = """
import os, time
end = time.monotonic() + 20
while time.monotonic() < end:          # a chain: each process forks the next, and then lives longer than one scan takes
    time.sleep(0.02)
    if os.fork():
        time.sleep(0.3)
        os._exit(0)
"""
TREE = """
import os, time
for _ in range(3):
    os.fork()
time.sleep(60)
"""


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts a program in the directory. Any remaining processes are killed after the test."""
    with ExitStack() as stack:

        def run(*command: str, cwd: Path = tmp_path) -> subprocess.Popen[bytes]:
            child = subprocess.Popen(command or ("sleep", "60"), cwd=cwd, start_new_session=True)
            stack.callback(child.wait)
            stack.callback(child.kill)
            return child

        yield run
        kill_tree(str(tmp_path), UID, WAIT_LIMIT_S)


def test_only_processes_that_work_in_the_directory_belong_to_it(start: Start, tmp_path: Path) -> None:
    inner = tmp_path / "inner"
    inner.mkdir()
    service = start()
    other = start(cwd=inner)
    assert service_pids(str(tmp_path), UID) == (service.pid,)
    assert service_pids(str(inner), UID) == (other.pid,)
    assert is_service_process(service.pid, str(tmp_path), UID)
    assert not is_service_process(other.pid, str(tmp_path), UID)


def test_directory_is_identified_by_inode_not_by_name(start: Start, tmp_path: Path) -> None:
    real = tmp_path / "real"
    real.mkdir()
    link = tmp_path / "link"
    link.symlink_to(real)
    service = start(cwd=real)
    assert service_pids(str(link), UID) == (service.pid,)
    real.rename(tmp_path / "moved")
    assert service_pids(str(link), UID) == ()
    assert service_pids(str(tmp_path / "moved"), UID) == (service.pid,)


def test_process_still_belongs_to_a_directory_that_was_removed(start: Start, tmp_path: Path) -> None:
    removed = tmp_path / "gone"
    removed.mkdir()
    service = start(cwd=removed)
    removed.rmdir()
    assert service_pids(str(removed), UID) == (service.pid,)
    removed.mkdir()
    assert service_pids(str(removed), UID) == (service.pid,)
    assert kill_tree(str(removed), UID, WAIT_LIMIT_S) == KillResult(0, 1)


def test_another_users_process_is_skipped(start: Start, tmp_path: Path) -> None:
    start()
    process_filter = ProcessFilter((tmp_path.stat().st_dev, tmp_path.stat().st_ino), "", frozenset({UID + 1}))
    assert process._scan(process_filter) == []


def test_only_root_also_matches_processes_of_the_directorys_owner(tmp_path: Path, start: Start) -> None:
    service = start()
    assert service_pids(str(tmp_path), UID + 1) == ((service.pid,) if os.geteuid() == 0 else ())


def test_the_watchdog_never_finds_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert service_pids(str(tmp_path), UID) == ()


def test_parents_come_before_their_children(start: Start, tmp_path: Path) -> None:
    root = start(sys.executable, "-c", TREE)
    eventually(lambda: len(service_pids(str(tmp_path), UID)) == 8)
    pids = service_pids(str(tmp_path), UID)
    assert pids[0] == root.pid
    ranks = {pid: rank for rank, pid in enumerate(pids)}
    assert all(ranks[process.parent_of(pid)] < rank for pid, rank in ranks.items() if pid != root.pid)


def test_whole_process_tree_is_killed_within_the_time_budget(start: Start, tmp_path: Path) -> None:
    start(sys.executable, "-c", TREE)
    eventually(lambda: len(service_pids(str(tmp_path), UID)) == 8)
    started = time.monotonic()
    assert kill_tree(str(tmp_path), UID, WAIT_LIMIT_S) == KillResult(left=0, killed=8)
    assert time.monotonic() - started < WAIT_LIMIT_S
    assert service_pids(str(tmp_path), UID) == ()


def test_process_tree_that_keeps_forking_is_killed_completely(start: Start, tmp_path: Path) -> None:
    for _ in range(3):
        start(sys.executable, "-c", FORKING)
    eventually(lambda: len(service_pids(str(tmp_path), UID)) >= 3)
    result = kill_tree(str(tmp_path), UID, WAIT_LIMIT_S)
    assert result.left == 0
    assert result.killed >= 3
    for _ in range(50):
        assert service_pids(str(tmp_path), UID) == ()


def test_two_empty_scans_do_not_prove_that_the_tree_is_dead(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    scans: list[tuple[int, ...]] = [
        (),
        (),
        (7,),
        (),
        (),
        (),
    ]  # a parent exited during the scan, before its child was listed
    monkeypatch.setattr(process, "kill_once", lambda *_: scans.pop(0))
    assert kill_tree(str(tmp_path), UID, WAIT_LIMIT_S) == KillResult(left=0, killed=1)
    assert scans == []


def test_a_stopped_process_is_killed(start: Start, tmp_path: Path) -> None:
    service = start()
    os.kill(service.pid, signal.SIGSTOP)
    eventually(lambda: process._stat_fields(service.pid)[0] == b"T")
    assert kill_tree(str(tmp_path), UID, WAIT_LIMIT_S) == KillResult(0, 1)
    assert service.wait(5) == -signal.SIGKILL


def test_zombie_does_not_count_as_a_service_process(start: Start, tmp_path: Path) -> None:
    service = start()
    os.kill(service.pid, signal.SIGKILL)
    eventually(lambda: process._stat_fields(service.pid)[0] == b"Z")
    assert service_pids(str(tmp_path), UID) == ()
    assert kill_tree(str(tmp_path), UID, WAIT_LIMIT_S) == KillResult(0, 0)


def test_unkillable_process_is_reported_when_the_budget_ends(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    start()
    monkeypatch.setattr(process, "_send", lambda *_: None)  # simulates a process in state D
    started = time.monotonic()
    assert kill_tree(str(tmp_path), UID, 0.05) == KillResult(left=1, killed=1)
    assert 0.05 <= time.monotonic() - started < WAIT_LIMIT_S


def test_processes_that_wait_for_the_cpu_to_exit_are_not_scanned_continually(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The agent has the higher priority, so its scans would keep the CPU from them."""
    start()
    signals: list[int] = []
    monkeypatch.setattr(process, "_send", lambda pid, *_: signals.append(pid))
    assert kill_tree(str(tmp_path), UID, 0.45) == KillResult(left=1, killed=1)
    monkeypatch.undo()
    assert len(signals) <= 7


def test_pid_reused_by_an_unrelated_process_is_not_killed(start: Start, tmp_path: Path) -> None:
    unrelated = start(cwd=Path("/"))
    process._send(unrelated.pid, signal.SIGKILL, process._build_filter(str(tmp_path), UID))
    with pytest.raises(subprocess.TimeoutExpired):
        unrelated.wait(0.2)


def test_kill_falls_back_to_the_pid_without_pidfds(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_pid: int) -> int:
        raise OSError(24, "too many open files")

    monkeypatch.setattr(os, "pidfd_open", refuse, raising=False)
    start()
    assert kill_tree(str(tmp_path), UID, WAIT_LIMIT_S) == KillResult(0, 1)


ONE_DESCRIPTOR = """
import os, resource, sys
from agent.watchdog.process import kill_tree
assert kill_tree("/nowhere", os.getuid(), 2).killed == 0
resource.setrlimit(resource.RLIMIT_NOFILE, (8, 8))
try:
    while True:
        last = os.dup(2)
except OSError:
    os.close(last)
assert kill_tree(sys.argv[1], os.getuid(), 2).killed == 1
"""


def test_service_is_killed_even_with_only_one_free_file_descriptor(start: Start, tmp_path: Path) -> None:
    service = start()
    subprocess.run([sys.executable, "-c", ONE_DESCRIPTOR, tmp_path], check=True, timeout=240, cwd=Path(__file__).parents[4])
    assert service.wait(5) == -signal.SIGKILL


def test_scan_does_not_stat_unrelated_working_directories(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression test: a shell on a hung network file system blocked the whole fence."""
    inner = tmp_path / "inner"
    inner.mkdir()
    service = start()
    other = start(cwd=inner)
    real_stat = os.stat

    def stat(path: object, **options: bool) -> os.stat_result:
        assert path != f"/proc/{other.pid}/cwd", "this call would hang"
        return real_stat(path, **options)  # type: ignore[call-overload,no-any-return]

    monkeypatch.setattr(process.os, "stat", stat)
    assert service_pids(str(tmp_path), UID) == (service.pid,)


def test_service_process_is_found_even_if_its_disk_returns_io_errors(start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a shutdown, XFS fails every call with EIO, while Postgres may keep running from memory. It must still be found."""
    inner = tmp_path / "inner"
    inner.mkdir()
    service = start()
    _ = start(cwd=inner)
    real_stat = os.stat

    def stat(path: object, **options: bool) -> os.stat_result:
        if str(path) == str(tmp_path) or str(path).endswith("/cwd"):
            raise OSError(errno.EIO, "Input/output error")
        return real_stat(path, **options)  # type: ignore[call-overload,no-any-return]

    monkeypatch.setattr(process.os, "stat", stat)
    assert service_pids(str(tmp_path), UID) == (service.pid,)


@pytest.mark.parametrize("broken", ["its own disk", "the neighbour's"])
def test_process_whose_directory_has_the_same_inode_on_another_disk_is_not_matched(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, broken: str
) -> None:
    """Disks that are formatted the same way give their directories the same inode numbers."""
    other = tmp_path / "other"
    other.mkdir()
    neighbour = start(cwd=other)
    real_stat = os.stat
    inode = tmp_path.stat().st_ino

    def stat(path: object, **options: bool) -> os.stat_result:
        if str(path) == (str(tmp_path) if broken == "its own disk" else f"/proc/{neighbour.pid}/cwd"):
            raise OSError(errno.EIO, "Input/output error")
        return real_stat(path, **options)  # type: ignore[call-overload,no-any-return]

    monkeypatch.setattr(process.os, "stat", stat)
    monkeypatch.setattr(process, "_cached_inode", lambda _: inode)
    assert service_pids(str(tmp_path), UID) == ()


def test_missing_directory_has_no_processes(tmp_path: Path) -> None:
    assert kill_tree(str(tmp_path / "never"), UID, WAIT_LIMIT_S) == KillResult(0, 0)
    assert kill_once(str(tmp_path / "never"), UID) == ()


def test_root_directory_is_never_treated_as_a_data_directory(start: Start, tmp_path: Path) -> None:
    start(cwd=Path("/"))
    (tmp_path / "link").symlink_to("/")
    assert service_pids("/", UID) == ()
    assert service_pids(str(tmp_path / "link"), UID) == ()


def test_title_start_time_and_age_are_read_from_proc(start: Start) -> None:
    service = start()
    eventually(lambda: title_of(service.pid) == "sleep")
    assert start_ticks(service.pid) > 0
    assert 0 <= age_s(service.pid) < 5
    assert title_of(1 << 22) == ""


@pytest.mark.extended
def test_scan_of_300_processes_is_fast(start: Start, tmp_path: Path) -> None:
    for _ in range(300):
        start("sleep", "60", cwd=Path("/"))
    service = start()
    best_s = 1.0
    for _ in range(10):
        started_s = time.thread_time()
        assert service_pids(str(tmp_path), UID) == (service.pid,)
        best_s = min(best_s, time.thread_time() - started_s)
    assert best_s < 0.03  # CPU time of this thread; 2.5 ms when measured
