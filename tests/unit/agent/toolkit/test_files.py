import os
import stat
from pathlib import Path

import pytest

from agent.toolkit import files as files_module
from agent.toolkit.files import StorageError, WriteOutcomeUnknown, make_private_dir, replace_file


def test_private_directory_has_mode_0700(tmp_path: Path) -> None:
    directory = make_private_dir(tmp_path / "one" / "two")
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    assert make_private_dir(directory) == directory


def test_directory_that_cannot_be_created_gives_a_clear_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match=r"cannot write .*file/two: Not a directory"):
        make_private_dir(tmp_path / "file" / "two")


@pytest.mark.parametrize("durable", [True, False])
def test_file_is_replaced_atomically(tmp_path: Path, durable: bool) -> None:
    path = tmp_path / "state"
    replace_file(path, b"old", durable)
    with path.open("rb") as old_file:
        replace_file(path, b"new" * 100_000, durable)
        assert old_file.read() == b"old", "the old file was written over"
    assert path.read_bytes() == b"new" * 100_000
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert [file.name for file in tmp_path.iterdir()] == ["state"]


def test_file_and_directory_are_fsynced_only_for_a_durable_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[str] = []
    real_fsync = os.fsync

    def fsync(fd: int) -> None:
        synced.append(Path(f"/proc/self/fd/{fd}").readlink().name)
        real_fsync(fd)

    monkeypatch.setattr(os, "fsync", fsync)
    replace_file(tmp_path / "state", b"1", durable=False)
    assert synced == []
    replace_file(tmp_path / "state", b"1", durable=True)
    assert synced == ["state.new", tmp_path.name]


def test_error_after_the_rename_raises_write_outcome_unknown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(_: Path) -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(files_module, "sync_directory", broken)
    with pytest.raises(WriteOutcomeUnknown, match=r"cannot write .*: Input/output error"):
        files_module.replace_file(tmp_path / "state", b"new", durable=True)
    assert (tmp_path / "state").read_bytes() == b"new"


def test_full_disk_gives_a_clear_error_and_keeps_the_old_file(tmp_path: Path) -> None:
    path = tmp_path / "state"
    replace_file(path, b"old", durable=True)
    (tmp_path / "state.new").symlink_to("/dev/full")
    with pytest.raises(StorageError, match=r"cannot write .*state: No space left on device"):
        replace_file(path, b"new", durable=True)
    assert path.read_bytes() == b"old"
    replace_file(path, b"new", durable=True)
    assert path.read_bytes() == b"new"
