from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.engines.instances import log_of


def test_a_log_stands_beside_the_folder_or_in_it_where_nothing_else_may_be_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = tmp_path / "redis"
    folder.mkdir()
    assert log_of(folder) == tmp_path / "redis.quorate.log"
    monkeypatch.setattr(os, "access", lambda path, _: path != tmp_path)  # root may write anywhere
    assert log_of(folder) == folder / "redis.quorate.log"
    (tmp_path / "redis.quorate.log").touch()
    assert log_of(folder) == tmp_path / "redis.quorate.log", "an existing log file is used"
