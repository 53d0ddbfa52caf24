import asyncio
import logging
import os
import threading
from functools import partial
from pathlib import Path

import pytest

from agent.toolkit.reloading_files import ReloadingFile, watch_files
from agent.toolkit.waiting import cancel_and_wait
from tests.polling import WAIT_LIMIT_S, eventually_async


def replace_file(file: Path, text: str) -> None:
    """Replace the file atomically, as a tool that rotates secrets does."""
    (file.parent / "new").write_text(text)
    os.replace(file.parent / "new", file)  # noqa: PTH105 - clearer than Path.replace here


def read_number(file: Path) -> int:
    return int(file.read_text())


def test_file_is_read_again_only_when_it_changes(tmp_path: Path) -> None:
    file = tmp_path / "number"
    reads = []
    replace_file(file, "1")

    def load() -> int:
        reads.append(file)
        return read_number(file)

    reloading = ReloadingFile((file,), load)
    assert (reloading.get(), reloading.get(), len(reads)) == (1, 1, 1)
    replace_file(file, "2")
    assert (reloading.get(), reloading.get(), len(reads)) == (2, 2, 2)


def test_unreadable_file_keeps_the_old_value_and_is_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "number"
    replace_file(file, "1")
    reloading = ReloadingFile((file,), partial(read_number, file))
    assert reloading.get() == 1
    replace_file(file, "")
    with caplog.at_level(logging.WARNING):
        assert (reloading.get(), reloading.get()) == (1, 1)
        assert len(caplog.messages) == 1
        file.unlink()
        assert reloading.get() == 1
        assert len(caplog.messages) == 2
        assert str(file) in caplog.messages[1]
    replace_file(file, "3")
    assert reloading.get() == 3


def test_file_that_was_never_loaded_raises_on_every_call(tmp_path: Path) -> None:
    reloading = ReloadingFile((tmp_path / "none",), partial(read_number, tmp_path / "none"))
    for _ in range(2):
        with pytest.raises(FileNotFoundError):
            reloading.get()


async def test_watched_file_is_read_off_the_loop_while_another_one_hangs(tmp_path):
    path = tmp_path / "token"
    path.write_text("old")
    release = threading.Event()
    hung = ReloadingFile((), lambda: release.wait(2 * WAIT_LIMIT_S))
    token = ReloadingFile((path,), lambda: (path.read_text(), threading.current_thread() is threading.main_thread()))
    assert token.get() == ("old", True)
    watching = asyncio.create_task(watch_files())
    await eventually_async(hung._refreshing.locked)

    path.write_text("renewed")
    await eventually_async(lambda: token.get()[0] == "renewed")
    assert token.get() == ("renewed", False)
    release.set()
    await cancel_and_wait(watching)


async def test_thread_gets_the_last_value_of_a_watched_file_that_hangs(tmp_path, monkeypatch):
    password = ReloadingFile((tmp_path,), lambda: "hunter2")
    password.get()
    release = threading.Event()
    monkeypatch.setattr(password, "_read", lambda: release.wait(WAIT_LIMIT_S))
    watching = asyncio.create_task(watch_files())
    await eventually_async(password._refreshing.locked)
    assert await asyncio.to_thread(password.get) == "hunter2"
    release.set()
    await cancel_and_wait(watching)
