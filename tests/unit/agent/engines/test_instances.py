import os
from pathlib import Path

import pytest

from agent.engines.instances import log_of


def test_log_is_beside_the_data_directory_or_inside_it_if_the_parent_is_read_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    directory = tmp_path / "redis"
    directory.mkdir()
    assert log_of(directory) == tmp_path / "redis.quorate.log"
    monkeypatch.setattr(os, "access", lambda path, _: path != tmp_path)  # root may write anywhere
    assert log_of(directory) == directory / "redis.quorate.log"
    (tmp_path / "redis.quorate.log").touch()
    assert log_of(directory) == tmp_path / "redis.quorate.log", "an existing log file is used"
