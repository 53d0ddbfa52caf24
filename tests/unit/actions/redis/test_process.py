import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from actions.instance_process import Process
from actions.ownership import set_path_owner
from actions.redis.files import LEADER, record_role
from actions.redis.process import find_server, processes_of
from tests.polling import eventually

Run = Callable[[str], subprocess.Popen[bytes]]


@pytest.fixture
def run(tmp_path: Path, program_dir: Path) -> Iterator[Run]:
    """A function that starts a program named redis-server in the data directory, with the given process title."""
    program = program_dir / "redis-server"
    shutil.copy("/bin/sleep", program)
    (tmp_path / "data").mkdir()
    with ExitStack() as stack:

        def start(title: str) -> subprocess.Popen[bytes]:
            child = subprocess.Popen([title, "60"], executable=program, cwd=tmp_path / "data")
            stack.callback(child.wait)
            stack.callback(child.kill)
            eventually(lambda: Path(f"/proc/{child.pid}/cmdline").read_bytes().startswith(title.encode()))
            return child

        yield start


def test_server_is_found_by_its_working_directory_and_forks_are_ignored(tmp_path: Path, run: Run) -> None:
    data_dir = tmp_path / "data"
    assert find_server(data_dir) is None
    child = run("redis-rdb-bgsave 127.0.0.1:1")
    assert (find_server(data_dir), processes_of(data_dir)) == (None, (child.pid,))
    server = run("redis-server 127.0.0.1:1")
    process = find_server(data_dir)
    assert process is not None
    assert process.pid == server.pid
    assert find_server(tmp_path) is None
    record_role(data_dir, LEADER, Process(process.pid, process.start_ticks + 1))
    assert find_server(data_dir) == process, "a record with the same pid but another start time is ignored"
    record_role(tmp_path, LEADER, process)
    assert (find_server(tmp_path), processes_of(tmp_path)) == (process, (process.pid,)), "CONFIG SET dir may have changed its directory"
    server.kill()
    eventually(lambda: processes_of(tmp_path) == (), what="a zombie counts as exited")


def test_another_users_shell_is_ignored_but_another_users_server_is_found(tmp_path: Path, program_dir: Path) -> None:
    directory = tmp_path if os.geteuid() == 0 else Path("/usr")
    program = program_dir / "redis-server"
    shutil.copy("/bin/sleep", program)
    if directory == tmp_path:
        set_path_owner(tmp_path, 65534)
    shell, server = (subprocess.Popen([name, "60"], cwd=directory) for name in ("/bin/sleep", program))
    try:
        pids = processes_of(directory)
        assert (shell.pid in pids, server.pid in pids) == (False, True)
    finally:
        for child in (shell, server):
            child.kill()
            child.wait()
