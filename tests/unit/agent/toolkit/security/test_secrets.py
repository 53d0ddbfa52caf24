from pathlib import Path

import pytest

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.masking import is_secret_key
from agent.toolkit.security.secrets import MAX_SECRET_BYTES, permission_warning, read_secret


@pytest.mark.parametrize("content", [b"", b"\n", b"\nhunter2", b"hunter2\xff", b"hunter2" * 3000, "hunter2".encode("utf-16-le")])
def test_invalid_password_file_gives_one_error_that_hides_the_content(tmp_path: Path, content: bytes) -> None:
    file = tmp_path / "password"
    file.write_bytes(content)
    with pytest.raises(ConfigurationError) as refused:
        read_secret(file)
    (problem,) = refused.value.problems
    assert problem.startswith(f"{file}: ")
    assert "hunter2" not in problem


def test_missing_password_file_gives_a_clear_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"cannot read .*none: No such file or directory"):
        read_secret(tmp_path / "none")


@pytest.mark.parametrize(("mode", "warned"), [(0o600, False), (0o640, False), (0o644, True), (0o602, True)])
def test_password_file_accessible_to_all_users_gives_a_warning(tmp_path: Path, mode: int, warned: bool) -> None:
    file = tmp_path / "password"
    file.write_text("hunter2")
    file.chmod(mode)
    warning = permission_warning(file)
    assert (warning is not None) == warned
    assert "hunter2" not in str(warning)
    assert permission_warning(tmp_path / "none") is None


@pytest.mark.parametrize(
    "key", ["password", "Password", "db_password", "token", "secret", "Authorization", "X-Api-Key", "dsn", "headers", "passphrase"]
)
def test_keys_that_hold_secrets_are_recognised(key: str) -> None:
    assert is_secret_key(key)


@pytest.mark.parametrize("key", ["password_file", "token_file", "tokens_file", "user", "path", "port", "peer_key_file"])
def test_file_paths_and_ordinary_keys_are_not_secret(key: str) -> None:
    assert not is_secret_key(key)


@pytest.mark.parametrize(
    ("content", "secret"),
    [
        (b"abc", "abc"),
        (b" a c \n", " a c "),
        (b"abc\n\n", "abc"),
        ("ü\r\n".encode("utf-16"), "ü"),
        ("a\ufffd".encode(), "a\ufffd"),
        (b"\xef\xbb\xbfabc \r\nrotated in May \xff\n", "abc "),
        (b"abc\rmore", "abc"),
        ("gr\u00fcn\u2028x\n".encode(), "gr\u00fcn\u2028x"),
        (b"\xef\xbb\xbf" + b"x" * MAX_SECRET_BYTES + b"\r\n", "x" * MAX_SECRET_BYTES),
    ],
    ids=range(9),
)
def test_only_the_first_line_of_a_secret_file_is_read(tmp_path: Path, content: bytes, secret: str) -> None:
    file = tmp_path / "secret"
    file.write_bytes(content)
    assert (read_secret(file), read_secret(file, trim=True)) == (secret, secret.strip())
