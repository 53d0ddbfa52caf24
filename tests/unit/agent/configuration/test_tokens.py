import hashlib
from pathlib import Path

import pytest

from agent.configuration.tokens import Role, Tokens, load_tokens
from agent.coordination.peers.token_signing import digest_of
from agent.toolkit.errors import ConfigurationError

TOKEN = "correct horse battery staple"
HASH = hashlib.sha256(TOKEN.encode()).hexdigest()


def write(path: Path, text: str, mode: int = 0o600) -> Path:
    file = path / "tokens.yaml"
    file.write_text(text)
    file.chmod(mode)
    return file


def problems(path: Path, text: str) -> tuple[str, ...]:
    with pytest.raises(ConfigurationError) as raised:
        load_tokens(write(path, text))
    assert TOKEN not in str(raised.value)
    return tuple(line.removeprefix(str(path)) for line in raised.value.problems)


def test_token_can_be_configured_as_a_hash_or_in_plain_text(tmp_path: Path) -> None:
    tokens = load_tokens(
        write(
            tmp_path,
            f"tokens:\n  - {{name: grafana, roles: [read], sha256: {HASH}}}\n"
            "  - {name: anna, roles: [operator], token: 0123456789012345}\n",
        )
    )
    grafana = tokens.bearer_with(digest_of(TOKEN))
    anna = tokens.bearer_with(digest_of("0123456789012345"))
    assert grafana is not None
    assert anna is not None
    assert (grafana.name, grafana.has_role(Role.READ), grafana.has_role(Role.OPERATOR)) == ("grafana", True, False)
    assert (anna.name, anna.has_role(Role.READ), anna.has_role(Role.OPERATOR)) == ("anna", True, True)
    assert tokens.bearer_with(digest_of(TOKEN + " ")) is None
    assert tokens.bearer_with(digest_of("")) is None
    assert tokens.bearer_with(digest_of(HASH)) is None, "the hash is not the token"
    assert HASH not in repr(tokens)
    assert TOKEN not in repr(Tokens(tokens.entries))


@pytest.mark.parametrize(
    ("text", "fragment"),
    [
        ("tokens:\n  - {name: a, roles: [read]}\n", "exactly one of sha256 and token"),
        (f"tokens:\n  - {{name: a, roles: [read], sha256: {HASH}, token: {TOKEN}}}\n", "exactly one of sha256 and token"),
        (f"tokens:\n  - {{name: a, roles: [read], sha256: {TOKEN}}}\n", "64 hexadecimal digits"),
        ("tokens:\n  - {name: a, roles: [read], token: short}\n", "at least 16 characters"),
        (f"tokens:\n  - {{name: a, roles: [root], token: {TOKEN}}}\n", "read"),
        (f"tokens:\n  - {{name: a, roles: [], token: {TOKEN}}}\n", "at least 1"),
        (f"tokens:\n  - {{name: a, roles: [read], token: {TOKEN}}}\n  - {{name: a, roles: [read], token: {TOKEN}}}\n", "duplicate name a"),
        (f"tokens:\n  - {{name: a, rolls: [read], token: {TOKEN}}}\n", "rolls"),
        ("just text\n", "keys and values"),
        ("", "is empty"),
        ("tokens: [\n", ""),
    ],
)
def test_invalid_tokens_file_gives_errors_that_omit_the_token(tmp_path: Path, text: str, fragment: str) -> None:
    errors = problems(tmp_path, text)
    assert any(fragment in line for line in errors), errors
    assert all(line.startswith("/tokens.yaml:") for line in errors)


def test_empty_list_is_valid(tmp_path: Path) -> None:
    assert load_tokens(write(tmp_path, "tokens: []\n")).entries == ()


def test_a_file_that_all_users_may_read_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="0600"):
        load_tokens(write(tmp_path, f"tokens:\n  - {{name: a, roles: [read], token: {TOKEN}}}\n", mode=0o644))


def test_missing_binary_or_oversized_tokens_file_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="No such file"):
        load_tokens(tmp_path / "nowhere.yaml")
    binary = write(tmp_path, "")
    binary.write_bytes(b"\xff\xff")
    with pytest.raises(ConfigurationError, match="invalid UTF-8"):
        load_tokens(binary)
    binary.write_bytes(b"#" * (2 << 20))
    with pytest.raises(ConfigurationError, match="expected a tokens file"):
        load_tokens(binary)
