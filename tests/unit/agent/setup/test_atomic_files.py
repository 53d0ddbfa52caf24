"""Tests that files are written atomically, and that the previous version is kept."""

from pathlib import Path

import pytest

from agent.setup.atomic_files import MAX_BACKUPS, FileWriteError, write_atomically


def test_previous_file_is_backed_up_and_its_mode_is_kept(tmp_path: Path) -> None:
    file = tmp_path / "a"
    assert write_atomically(file, "one") is None
    assert file.stat().st_mode & 0o777 == 0o600
    file.chmod(0o640)
    copies = [write_atomically(file, text) for text in ("two", "three")]
    assert copies == [tmp_path / "a.1", tmp_path / "a.2"]
    assert [path.read_text() for path in (tmp_path / "a.1", tmp_path / "a.2", file)] == ["one", "two", "three"]
    assert file.stat().st_mode & 0o777 == 0o640


def test_failed_write_raises_and_leaves_no_file(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(FileWriteError, match="cannot write"):
        write_atomically(tmp_path / "file" / "a", "x")
    assert [*tmp_path.iterdir()] == [tmp_path / "file"]


def test_a_file_with_too_many_backup_copies_is_left_unchanged(tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text("old")
    for number in range(1, MAX_BACKUPS):
        file.with_name(f"{file.name}.{number}").touch()
    with pytest.raises(FileWriteError):
        write_atomically(file, "new")
    assert file.read_text() == "old"
