from pathlib import Path

import pytest

from actions.base import ActionError
from actions.secret_file import read_credential


def test_a_secret_comes_from_its_file_or_the_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SOME_KEY", "from outside")
    assert read_credential("key_file", None, "SOME_KEY") == "from outside"
    assert read_credential("key_file", None, "OTHER_KEY") is read_credential("key_file", None) is None
    file = tmp_path / "key"
    with pytest.raises(ActionError, match=f"key_file: cannot read {file}"):
        read_credential("key_file", file, "SOME_KEY")
    file.write_text(" hunter2 \nmore\n")
    assert read_credential("key_file", file, "SOME_KEY") == "hunter2"
