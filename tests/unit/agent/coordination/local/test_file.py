import sqlite3
import stat
import threading
from contextlib import closing
from pathlib import Path

import pytest

from agent.coordination.local import file as local_file
from agent.coordination.local.file import FileGuard, connect, create_if_absent, describe_error, file_system_type, require_local_disk
from agent.toolkit.errors import CoordinationError, CoordinationRefused


@pytest.fixture
def path(tmp_path: Path) -> Path:
    path = tmp_path / "store.db"
    create_if_absent(path, "identity", "draft")
    return path


def read_identity(path: Path) -> str:
    with closing(connect(path, 5)) as db:
        return str(db.execute("SELECT identity FROM store").fetchone()[0])


def test_store_is_created_once_with_mode_0600_and_leaves_no_temporary_file(path: Path) -> None:
    create_if_absent(path, "another", "draft")
    assert read_identity(path) == "identity"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert [file.name for file in path.parent.iterdir()] == ["store.db"]


def test_concurrent_creators_all_see_the_same_store(tmp_path: Path) -> None:
    path = tmp_path / "store.db"
    identities = []
    barrier = threading.Barrier(8)

    def create(number: int) -> None:
        barrier.wait()
        create_if_absent(path, f"identity-{number}", f"draft-{number}")
        identities.append(read_identity(path))

    threads = [threading.Thread(target=create, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(identities) == 8
    assert len(set(identities)) == 1


def test_wal_and_full_fsync_are_on(path: Path) -> None:
    with closing(connect(path, 5)) as db:
        assert db.execute("PRAGMA journal_mode").fetchone()[0] == "wal"
        assert db.execute("PRAGMA synchronous").fetchone()[0] == 2


def test_a_missing_directory_is_created_for_this_user_only(tmp_path: Path) -> None:
    path = tmp_path / "quorate" / "_coordination" / "store.db"
    create_if_absent(path, "identity", "draft")
    assert path.is_file()
    assert path.parent.stat().st_mode & 0o777 == 0o700


def test_unwritable_directory_gives_a_clear_error() -> None:
    with pytest.raises(CoordinationRefused, match=r"cannot create"):
        create_if_absent(Path("/proc/store.db"), "identity", "draft")


def test_full_disk_gives_a_clear_error_and_leaves_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_file, "SCHEMA", "PRAGMA max_page_count = 2;" + local_file.SCHEMA)
    with pytest.raises(CoordinationRefused, match=r"the disk .*store\.db is full"):
        create_if_absent(tmp_path / "store.db", "identity", "draft")
    assert [file.name for file in tmp_path.iterdir()] == []


@pytest.mark.parametrize("content", [b"", b"x" * 5000, b"SQLite format 3\0" + b"\xff" * 5000], ids=["empty", "text", "damaged"])
def test_file_that_is_not_a_store_is_refused_and_left_unchanged(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "store.db"
    path.write_bytes(content)
    create_if_absent(path, "identity", "draft")
    with pytest.raises(CoordinationRefused, match="not a quorate store"):
        connect(path, 5)
    assert path.read_bytes() == content


def test_database_of_another_program_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "other.db"
    with closing(sqlite3.connect(path)) as db:
        db.execute("CREATE TABLE theirs (one)")
    with pytest.raises(CoordinationRefused, match="not a quorate store"):
        connect(path, 5)


def test_connecting_does_not_create_a_missing_store(tmp_path: Path) -> None:
    with pytest.raises(CoordinationRefused, match="cannot open"):
        connect(tmp_path / "store.db", 5)
    assert [file.name for file in tmp_path.iterdir()] == []


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (sqlite3.SQLITE_BUSY_SNAPSHOT, "another process to unlock"),
        (sqlite3.SQLITE_FULL, "is full"),
        (sqlite3.SQLITE_READONLY, "cannot open /x for writing"),
        (sqlite3.SQLITE_NOTADB, "is corrupt"),
        (sqlite3.SQLITE_IOERR_FSYNC, "I/O error on /x"),
        (sqlite3.SQLITE_ERROR, "/x: boom"),
    ],
)
def test_each_sqlite_error_has_its_own_message(code: int, expected: str) -> None:
    error = sqlite3.OperationalError("boom")
    error.sqlite_errorcode = code
    assert expected in describe_error(error, Path("/x"))


# ---------------------------------------------------------------------------------------------------- network file systems


def test_local_disk_is_accepted(tmp_path: Path) -> None:
    require_local_disk(tmp_path)
    assert file_system_type(Path("/proc")) == 0x9FA0
    with pytest.raises(FileNotFoundError):
        file_system_type(tmp_path / "absent")


@pytest.mark.parametrize(("magic", "name"), sorted(local_file.NETWORK_FILE_SYSTEMS.items()))
def test_a_network_file_system_is_refused_by_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, magic: int, name: str) -> None:
    monkeypatch.setattr(local_file, "file_system_type", lambda _: magic)
    with pytest.raises(CoordinationRefused, match=rf"network file system \({name}\)"):
        create_if_absent(tmp_path / "store.db", "identity", "draft")
    assert [file.name for file in tmp_path.iterdir()] == []


def test_file_system_type_is_read_from_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(local_file.NETWORK_FILE_SYSTEMS, 0x9FA0, "procfs")
    with pytest.raises(CoordinationRefused, match=r"\(procfs\)"):
        require_local_disk(Path("/proc"))


# ---------------------------------------------------------------------------------------------------- FileGuard


def test_guard_passes_while_the_files_are_not_replaced(path: Path) -> None:
    with closing(connect(path, 5)) as db:
        guard = FileGuard.of(path)
        db.execute("UPDATE store SET idx = idx + 1")
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        read_identity(path)
        guard.check()


@pytest.mark.parametrize("suffix", ["", "-wal", "-shm"])
def test_the_guard_notices_a_file_that_was_deleted(path: Path, suffix: str) -> None:
    with closing(connect(path, 5)):
        guard = FileGuard.of(path)
        Path(f"{path}{suffix}").unlink()
        with pytest.raises(CoordinationError, match="deleted or replaced"):
            guard.check()


def test_the_guard_notices_a_file_that_was_replaced(path: Path, tmp_path: Path) -> None:
    with closing(connect(path, 5)):
        guard = FileGuard.of(path)
        create_if_absent(tmp_path / "other.db", "other", "draft")
        (tmp_path / "other.db").replace(path)
        with pytest.raises(CoordinationError, match="deleted or replaced"):
            guard.check()
