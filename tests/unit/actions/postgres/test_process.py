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
    folder = tmp_path / "data"
    folder.mkdir()
    return folder


@pytest.fixture
def worker(data_dir: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that runs in the data directory and is recorded in postmaster.pid."""
    child = subprocess.Popen(["/bin/sleep", "60"], cwd=data_dir)
    (data_dir / "postmaster.pid").write_text(f"{child.pid}\n{data_dir}\n")
    yield child
    child.kill()
    child.wait()


def test_a_server_is_known_by_pid_and_start(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    found = process.current_postmaster(data_dir)
    assert found is not None
    assert found.pid == worker.pid
    assert process.processes_of(data_dir) == (worker.pid,)


def test_a_stranger_with_the_noted_number_is_no_server(data_dir: Path) -> None:
    (data_dir / "postmaster.pid").write_text(f"{os.getpid()}\n")
    assert process.current_postmaster(data_dir) is None
    assert not process.signal_server_process(os.getpid(), data_dir, signal.SIGKILL)


def test_somebody_elses_shell_is_none_of_the_servers_processes(data_dir: Path) -> None:
    """Such a shell is not killed, so counting it would make every fence fail."""
    folder = data_dir if os.geteuid() == 0 else Path("/usr")
    if folder == data_dir:
        set_path_owner(data_dir, 65534)
    shell = subprocess.Popen(["/bin/sleep", "60"], cwd=folder)
    try:
        assert shell.pid not in process.processes_of(folder)
    finally:
        shell.kill()
        shell.wait()


async def test_a_shell_of_the_servers_own_user_is_not_waited_for(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    """Otherwise a clean stop would take the whole stop_timeout."""
    server = process.current_postmaster(data_dir)
    assert server is not None
    shell = subprocess.Popen(["/bin/sleep", "60"], cwd=data_dir)  # noqa: ASYNC220
    try:
        strangers = process.unrelated_processes(server, data_dir)
        assert strangers == {shell.pid}
        worker.kill()
        async with asyncio.timeout(60):
            await process.wait_until_gone(data_dir, strangers)
    finally:
        shell.kill()
        shell.wait()


def test_the_dead_count_for_nothing(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    found = process.current_postmaster(data_dir)
    assert found is not None
    worker.kill()  # not reaped, so it becomes a zombie
    eventually(lambda: process.current_postmaster(data_dir) is None)
    assert process.processes_of(data_dir) == ()
    assert process.sleep_count(worker.pid) is None


@pytest.mark.parametrize("text", ["", "x\n", "\n", "-5\n"])
def test_a_lock_that_says_nothing_is_nobodys(data_dir: Path, text: str) -> None:
    (data_dir / "postmaster.pid").write_text(text)
    assert process.current_postmaster(data_dir) is None


def test_locks_of_the_dead_go_and_those_of_others_stay(data_dir: Path, tmp_path: Path, worker: subprocess.Popen[bytes]) -> None:
    lock = data_dir / "postmaster.pid"
    own = tmp_path / ".s.PGSQL.5432.lock"
    other = tmp_path / ".s.PGSQL.5433.lock"
    own.write_text(f"{worker.pid}\n{data_dir}\n")
    other.write_text(f"{worker.pid}\n/somewhere/else\n")
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert lock.exists(), "the server is still alive"
    worker.kill()
    worker.wait()
    process.remove_stale_locks(data_dir, tmp_path, 5433)
    assert (lock.exists(), own.exists(), other.exists()) == (False, True, True)
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert not own.exists()


def test_an_empty_lock_of_one_killed_in_its_first_instant_goes(data_dir: Path, tmp_path: Path) -> None:
    (tmp_path / ".s.PGSQL.5432.lock").touch()
    process.remove_stale_locks(data_dir, tmp_path, 5432)
    assert not (tmp_path / ".s.PGSQL.5432.lock").exists()


def test_a_nap_is_counted_once(data_dir: Path, worker: subprocess.Popen[bytes]) -> None:
    first = eventually(lambda: process.sleep_count(worker.pid))
    assert process.sleep_count(worker.pid) == first
    assert process.sleep_count(-1) is None
    busy = subprocess.Popen([sys.executable, "-c", "while True: pass"], cwd=data_dir)
    try:
        eventually(lambda: process.sleep_count(busy.pid) is None)
    finally:
        busy.kill()
        busy.wait()


async def test_leftovers_are_known_by_name_and_argument(data_dir: Path, tmp_path: Path) -> None:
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
