from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.coordination.consul.access import Access, ConsulConfig
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.tls import Tls

HTTP = ("http://127.0.0.1:8500",)
HTTPS = ("https://127.0.0.1:8501",)


def write(file: Path, text: str) -> Path:
    """Replace the file atomically, as a tool that rotates secrets does."""
    (file.parent / "new").write_text(text, encoding="utf-8")
    os.replace(file.parent / "new", file)  # noqa: PTH105 - clearer than Path.replace here
    return file


def test_a_token_that_is_written_down() -> None:
    assert Access(ConsulConfig(HTTP)).token() is None
    assert Access(ConsulConfig(HTTP, token="abc")).token() == "abc"
    assert "abc" not in repr(ConsulConfig(HTTP, token="abc"))


def test_a_token_file_is_read_again_when_it_changes(tmp_path: Path) -> None:
    file = write(tmp_path / "token", "first\n")
    access = Access(ConsulConfig(HTTP, token_file=file))
    assert access.token() == "first"
    write(file, "second\n")
    assert access.token() == "second"


def test_half_a_renewal_changes_nothing(tmp_path: Path) -> None:
    file = write(tmp_path / "token", "first\n")
    access = Access(ConsulConfig(HTTP, token_file=file))
    file.unlink()
    assert access.token() == "first"
    write(file, "")
    assert access.token() == "first"
    write(file, "second\n")
    assert access.token() == "second"


def test_a_token_file_that_is_not_there_at_the_start_is_a_mistake(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=f"cannot read {tmp_path}/token"):
        Access(ConsulConfig(HTTP, token_file=tmp_path / "token"))


def test_certificates_are_read_only_for_https(tmp_path: Path) -> None:
    missing = Tls(tmp_path / "none")
    assert Access(ConsulConfig(HTTP, tls=missing)).tls is None
    with pytest.raises(ConfigurationError, match=str(tmp_path / "none")):
        Access(ConsulConfig(HTTPS, tls=missing))
