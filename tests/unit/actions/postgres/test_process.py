import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.ownership import set_path_owner
from actions.postgres import process
from tests.polling import eventually


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    directory = tmp_path / "data"
    directory.mkdir()
    return directory


@pytest.fixture
def worker(data_dir: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that runs in the data directory and is recorded in postmaster.pid."""
    child = subprocess.Popen(["/bin/sleep", "60"], cwd=data_dir)
    (data_dir / "postmaster.pid").write_text(f"{child.pid}\n{data_dir}\n")
    yield child
    child.kill()
    child.wait()


def test_postmaster_is_found_through_its_pid_file(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    postmaster = process.current_postmaster(data_dir)
    assert postmaster is not None
    assert postmaster.pid == worker.pid
    assert process.processes_of(data_dir) == (worker.pid,)


def test_unrelated_process_with_the_recorded_pid_is_not_the_postmaster(data_dir: Path) -> None:
    (data_dir / "postmaster.pid").write_text(f"{os.getpid()}\n")
    assert process.current_postmaster(data_dir) is None
    assert not process.signal_server_process(os.getpid(), data_dir, signal.SIGKILL)


def test_another_users_shell_is_not_a_server_process(data_dir: Path) -> None:
    """Such a shell is not killed, so counting it would make every fence fail."""
    directory = data_dir if os.geteuid() == 0 else Path("/usr")
    if directory == data_dir:
        set_path_owner(data_dir, 65534)
    shell = subprocess.Popen(["/bin/sleep", "60"], cwd=directory)
    try:
        assert shell.pid not in process.processes_of(directory)
    finally:
        shell.kill()
        shell.wait()


async def test_stop_does_not_wait_for_a_shell_in_the_data_directory(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    """Otherwise a clean stop would take the whole stop_timeout."""
    server = process.current_postmaster(data_dir)
    assert server is not None
    shell = subprocess.Popen(["/bin/sleep", "60"], cwd=data_dir)  # noqa: ASYNC220
    try:
        unrelated = process.unrelated_processes(server, data_dir)
        assert unrelated == {shell.pid}
        worker.kill()
        async with asyncio.timeout(60):
            await process.wait_until_gone(data_dir, unrelated)
    finally:
        shell.kill()
        shell.wait()


def test_zombie_is_not_a_server_process(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    postmaster = process.current_postmaster(data_dir)
    assert postmaster is not None
    worker.kill()  # not reaped, so it becomes a zombie
    eventually(lambda: process.current_postmaster(data_dir) is None)
    assert process.processes_of(data_dir) == ()
    assert process.sleep_count(worker.pid) is None


@pytest.mark.parametrize("text", ["", "x\n", "\n", "-5\n"])
def test_invalid_pid_file_yields_no_postmaster(data_dir: Path, text: str) -> None:
    (data_dir / "postmaster.pid").write_text(text)
    assert process.current_postmaster(data_dir) is None


def test_stale_locks_are_removed_and_those_of_other_servers_are_kept(
    data_dir: Path, tmp_path: Path, worker: subprocess.Popen[bytes]
) -> None:
    lock = data_dir / "postmaster.pid"
    our_lock = tmp_path / ".s.PGSQL.5432.lock"
    other_lock = tmp_path / ".s.PGSQL.5433.lock"
    our_lock.write_text(f"{worker.pid}\n{data_dir}\n")
    other_lock.write_text(f"{worker.pid}\n/somewhere/else\n")
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert lock.exists(), "the server is still alive"
    worker.kill()
    worker.wait()
    process.remove_stale_locks(data_dir, tmp_path, 5433)
    assert (lock.exists(), our_lock.exists(), other_lock.exists()) == (False, True, True)
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert not our_lock.exists()


def test_empty_lock_of_a_server_killed_at_startup_is_removed(data_dir: Path, tmp_path: Path) -> None:
    (tmp_path / ".s.PGSQL.5432.lock").touch()
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert not (tmp_path / ".s.PGSQL.5432.lock").exists()


def test_sleep_count_is_stable_while_asleep_and_none_while_busy(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    first = eventually(lambda: process.sleep_count(worker.pid))
    assert process.sleep_count(worker.pid) == first
    assert process.sleep_count(-1) is None
    busy = subprocess.Popen([sys.executable, "-c", "while True: pass"], cwd=data_dir)
    try:
        eventually(lambda: process.sleep_count(busy.pid) is None)
    finally:
        busy.kill()
        busy.wait()


async def test_leftover_processes_are_found_by_name_and_argument(data_dir: Path, tmp_path: Path) -> None:
    tool = tmp_path / "pg_tool"
    tool.symlink_to("/bin/sleep")
    argument = Path(f"60.{os.getpid()}")
    child = subprocess.Popen([tool, "60", argument])  # noqa: ASYNC220
    try:
        eventually(lambda: process.find_leftovers("pg_tool", argument) == (child.pid,))
        assert process.find_leftovers("pg_tool", data_dir) == ()
        assert process.find_leftovers("sleep", argument) == ()
        await process.kill_leftovers("pg_tool", argument)
        assert child.wait(5) == -signal.SIGKILL
    finally:
        child.kill()
        child.wait()
