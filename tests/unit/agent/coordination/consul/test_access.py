import os
from pathlib import Path

import pytest

from agent.coordination.consul.access import Access, ConsulConfig
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import Tls

HTTP = ("http://127.0.0.1:8500",)
HTTPS = ("https://127.0.0.1:8501",)


def replace_file(file: Path, text: str) -> Path:
    """Replace the file atomically, as a tool that rotates secrets does."""
    (file.parent / "new").write_text(text)
    os.replace(file.parent / "new", file)  # noqa: PTH105 - clearer than Path.replace here
    return file


def test_inline_token_is_used_and_hidden_from_repr() -> None:
    assert Access(ConsulConfig(HTTP)).token() is None
    assert Access(ConsulConfig(HTTP, token="abc")).token() == "abc"
    assert "abc" not in repr(ConsulConfig(HTTP, token="abc"))


def test_a_token_file_is_read_again_when_it_changes(tmp_path: Path) -> None:
    file = replace_file(tmp_path / "token", "first\n")
    access = Access(ConsulConfig(HTTP, token_file=file))
    assert access.token() == "first"
    replace_file(file, "second\n")
    assert access.token() == "second"


def test_last_token_is_kept_while_the_file_is_missing_or_empty(tmp_path: Path) -> None:
    file = replace_file(tmp_path / "token", "first\n")
    access = Access(ConsulConfig(HTTP, token_file=file))
    file.unlink()
    assert access.token() == "first"
    replace_file(file, "")
    assert access.token() == "first"
    replace_file(file, "second\n")
    assert access.token() == "second"


def test_missing_token_file_at_startup_is_a_configuration_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=f"cannot read {tmp_path}/token"):
        Access(ConsulConfig(HTTP, token_file=tmp_path / "token"))


def test_certificates_are_read_only_for_https(tmp_path: Path) -> None:
    missing = Tls(tmp_path / "none")
    assert Access(ConsulConfig(HTTP, tls=missing)).tls is None
    with pytest.raises(ConfigurationError, match=str(tmp_path / "none")):
        Access(ConsulConfig(HTTPS, tls=missing))
