import concurrent.futures
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.redis.files import (
    HISTORY_FILE,
    MAX_HISTORY_ENTRIES,
    HistoryEntry,
    is_sealed,
    read_history,
    record_history_entry,
    record_role,
    remove_temporary_files,
    seal,
)
from actions.redis.process import Process, recorded_process
from tests.features import MOUNT_NAMESPACE, require_mount_namespace


@pytest.mark.parametrize(
    ("text", "sealed"),
    [
        ("port 1\n", False),
        ("replicaof 192.0.2.1 6379\n", True),
        ('SLAVEOF "192.0.2.1" 6379\n', True),
        ("# replicaof 192.0.2.1 6379\n", False),
        ("replicaof 192.0.2.1 6379\nreplicaof no one\n", False),
        ("replicaof no one\nreplicaof 127.0.0.1 0\n", True),
    ],
)
def test_last_replicaof_directive_decides_whether_the_file_is_sealed(tmp_path: Path, text: str, sealed: bool) -> None:
    file = tmp_path / "redis.conf"
    file.write_text(text)
    assert is_sealed(file) is sealed
    seal(file)
    assert is_sealed(file)


def test_sealing_preserves_the_config_files_other_lines_mode_and_symlink(tmp_path: Path) -> None:
    (tmp_path / "real.conf").write_text("port 1\nreplicaof 192.0.2.1 1\n\n# end")
    (tmp_path / "real.conf").chmod(0o604)
    link = tmp_path / "redis.conf"
    link.symlink_to("real.conf")
    seal(link)
    assert link.is_symlink()
    assert link.read_text() == "port 1\n\n# end\nreplicaof 127.0.0.1 0\n"
    assert link.stat().st_mode & 0o777 == 0o604
    before = link.stat().st_ino
    seal(link)
    assert link.stat().st_ino == before, "a sealed file is not rewritten"


SEAL_SCRIPT = "import pathlib, sys; from actions.redis.files import seal; seal(pathlib.Path(sys.argv[1]))"


@pytest.mark.smoke
def test_bind_mounted_file_is_sealed_in_place(tmp_path: Path) -> None:
    """A container's redis.conf is often a bind mount, which a rename cannot replace."""
    file = tmp_path / "redis.conf"
    file.write_bytes(b"# caf\xe9\nreplicaof 192.0.2.1 6379\nport 1\n# much that is no longer there afterwards")
    require_mount_namespace()
    script = ["sh", "-c", 'mount --bind "$4" "$4" && exec "$@"', "sh", sys.executable, "-c", SEAL_SCRIPT, str(file)]
    subprocess.run([*MOUNT_NAMESPACE, *script], check=True, timeout=240, cwd=Path(__file__).parents[4])
    assert file.read_bytes() == b"# caf\xe9\nport 1\n# much that is no longer there afterwards\nreplicaof 127.0.0.1 0\n"
    assert [path.name for path in tmp_path.iterdir()] == ["redis.conf"]


def test_missing_config_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"cannot read .*redis\.conf: No such file"):
        seal(tmp_path / "redis.conf")


def test_only_temporary_files_of_redis_are_deleted(tmp_path: Path) -> None:
    temporary = ("temp-4711.rdb", "temp-1797825278.4711.rdb", "temp-rewriteaof-4711.aof", "temp-rewriteaof-bg-4711.aof")
    kept = ("dump.rdb", "temp-.rdb", "temp-4711.rdb.old", "my-temp-4711.rdb", "temp-mine.aof", "temp-0.rdb", "temp-1.rdb")
    for name in (*temporary, *kept[:-2]):
        (tmp_path / name).write_text("data")
    (tmp_path / "temp-0.rdb").mkdir()
    (tmp_path / "temp-1.rdb").symlink_to("dump.rdb")
    remove_temporary_files(tmp_path)
    assert {path.name for path in tmp_path.iterdir()} == set(kept)


def test_write_waits_for_an_older_writer_that_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An action that timed out leaves its thread behind. The next write must not fail because of that thread, and must come last."""
    file = tmp_path / "redis.conf"
    file.write_text("port 1\n")
    is_hanging = threading.Event()
    disk_released = threading.Event()

    def hang(_: int) -> None:
        is_hanging.set()
        disk_released.wait(10)

    monkeypatch.setattr(os, "fsync", hang)
    with ThreadPoolExecutor(2) as pool:
        older = pool.submit(seal, file)
        assert is_hanging.wait(10)
        newer = pool.submit(seal, file)
        concurrent.futures.wait([newer], 0.2)
        disk_released.set()
        older.result(10)
        newer.result(10)
    assert is_sealed(file)


def test_role_file_stores_the_pid_and_start_time_of_the_server(tmp_path: Path) -> None:
    assert recorded_process(tmp_path) is None
    record_role(tmp_path, "leader", Process(os.getpid(), 77))
    assert recorded_process(tmp_path) == Process(os.getpid(), 77)


def test_concurrent_history_writes_lose_no_entry(tmp_path: Path) -> None:
    """A promotion that cannot record its entry is undone by killing the server, which loses the data that is only in memory."""
    entries = [HistoryEntry(f"{number:040x}", number, 0, 5) for number in range(MAX_HISTORY_ENTRIES)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda entry: record_history_entry(tmp_path, entry), entries))
    assert set(read_history(tmp_path)) == set(entries)


def test_history_is_bounded_and_an_invalid_file_reads_as_empty(tmp_path: Path) -> None:
    assert read_history(tmp_path) == ()
    for number in range(MAX_HISTORY_ENTRIES + 2):
        record_history_entry(tmp_path, HistoryEntry(f"{number:040x}", number, number - 1, 5))
    record_history_entry(tmp_path, HistoryEntry(f"{9:040x}", 99, 8, 5))
    stored = read_history(tmp_path)
    assert len(stored) == MAX_HISTORY_ENTRIES
    assert stored[-1] == HistoryEntry(f"{9:040x}", 99, 8, 5)
    for invalid in ("{", '{"a": 1}', "[[1]]", "7"):
        (tmp_path / HISTORY_FILE).write_text(invalid)
        assert read_history(tmp_path) == ()
