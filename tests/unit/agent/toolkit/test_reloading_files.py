from __future__ import annotations

import logging
import os
from functools import partial
from pathlib import Path

import pytest

from agent.toolkit.reloading_files import ReloadingFile


def write(file: Path, text: str) -> None:
    """Replace the file atomically, as a tool that rotates secrets does."""
    (file.parent / "new").write_text(text, encoding="utf-8")
    os.replace(file.parent / "new", file)  # noqa: PTH105 - clearer than Path.replace here


def number_in(file: Path) -> int:
    return int(file.read_text(encoding="utf-8"))


def test_a_changed_file_counts_and_an_unchanged_one_is_not_read_again(tmp_path: Path) -> None:
    file = tmp_path / "number"
    reads = []
    write(file, "1")

    def make() -> int:
        reads.append(file)
        return number_in(file)

    followed = ReloadingFile((file,), make)
    assert (followed.get(), followed.get(), len(reads)) == (1, 1, 1)
    write(file, "2")
    assert (followed.get(), followed.get(), len(reads)) == (2, 2, 2)


def test_half_a_file_keeps_the_old_value_and_is_told_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "number"
    write(file, "1")
    followed = ReloadingFile((file,), partial(number_in, file))
    assert followed.get() == 1
    write(file, "")
    with caplog.at_level(logging.WARNING):
        assert (followed.get(), followed.get()) == (1, 1)
        assert len(caplog.messages) == 1
        file.unlink()
        assert followed.get() == 1
        assert len(caplog.messages) == 2
        assert str(file) in caplog.messages[1]
    write(file, "3")
    assert followed.get() == 3


def test_what_never_held_anything_is_an_error_each_time(tmp_path: Path) -> None:
    followed = ReloadingFile((tmp_path / "none",), partial(number_in, tmp_path / "none"))
    for _ in range(2):
        with pytest.raises(FileNotFoundError):
            followed.get()
