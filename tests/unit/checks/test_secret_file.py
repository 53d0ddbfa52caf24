from pathlib import Path

import pytest
from pydantic import SecretStr

from checks.network import ProbeFailed, Reason
from checks.secret_file import at_most_one, secret_of


@pytest.mark.parametrize(
    ("content", "message"), [(None, "No such file"), (b"", "is empty"), (b"\nhunter2\n", "is empty"), (b"\xff\xff", "invalid UTF-8")]
)
def test_unreadable_secret_file_is_a_local_failure_that_names_the_option(tmp_path: Path, content: bytes | None, message: str) -> None:
    if content is not None:
        (tmp_path / "s").write_bytes(content)
    with pytest.raises(ProbeFailed, match=message) as caught:
        secret_of("token_file", None, tmp_path / "s")
    assert caught.value.failure.reason is Reason.LOCAL
    assert caught.value.failure.sentence.startswith("token_file: ")
    assert str(tmp_path / "s") in caught.value.failure.sentence


def test_secret_comes_from_the_value_or_the_file_or_is_none(tmp_path: Path) -> None:
    (tmp_path / "s").write_text("of the file")
    assert secret_of("k", SecretStr("v"), None) == SecretStr("v")
    assert secret_of("k", None, tmp_path / "s") == SecretStr("of the file")
    assert secret_of("k", None, None) is None


def test_value_and_file_together_are_refused(tmp_path: Path) -> None:
    at_most_one("token", SecretStr("v"), None)
    at_most_one("token", None, tmp_path)
    with pytest.raises(ValueError, match="expected token or token_file, not both"):
        at_most_one("token", SecretStr("v"), tmp_path)
