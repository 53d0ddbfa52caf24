import os
import resource
import subprocess
import sys
from pathlib import Path

import pytest

from agent.daemon.state_lock import lock_state_directory
from agent.toolkit.errors import AlreadyRunning
from agent.toolkit.files import StorageError


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "a"


@pytest.mark.extended
def test_second_agent_is_refused_with_the_pid_of_the_first(path: Path) -> None:
    code = f"""
import sys
from pathlib import Path
from agent.daemon.state_lock import lock_state_directory
lock_state_directory(Path({str(path)!r}))
print("held", flush=True)
sys.stdin.read()
"""
    child = subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert child.stdout is not None
    assert child.stdout.readline() == b"held\n"
    with pytest.raises(AlreadyRunning, match=rf"another agent \(pid {child.pid}\) is using the state directory {path}"):
        lock_state_directory(path)
    child.kill()
    child.communicate()
    os.close(lock_state_directory(path))


def test_lock_file_without_a_pid_still_locks(path: Path) -> None:
    first = lock_state_directory(path)
    (path / "agent.lock").write_text("", encoding="ascii")
    with pytest.raises(AlreadyRunning, match="pid unknown"):
        lock_state_directory(path)
    os.close(first)
    os.close(lock_state_directory(path))


def test_unusable_lock_file_raises_a_storage_error(path: Path) -> None:
    (path / "agent.lock").mkdir(parents=True)
    with pytest.raises(StorageError, match=r"cannot write .*agent\.lock: Is a directory"):
        lock_state_directory(path)


def test_directory_is_locked_although_the_disk_is_full(path: Path) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))
    try:
        first = lock_state_directory(path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    with pytest.raises(AlreadyRunning):
        lock_state_directory(path)
    os.close(first)
