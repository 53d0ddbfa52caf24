"""Tests splitting configuration lines into words."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.toolkit.tokens import split_tokens, without_comment


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('dir "/var/lib/a b"', ["dir", "/var/lib/a b"]),
        ("auth-pass m AB{c0'1d\"E", ["auth-pass", "m", "AB{c0'1d\"E"]),
        ('x \'it is\' "a \\"b\\""', ["x", "it is", 'a "b"']),
        ("  \t ", []),
    ],
)
def test_line_is_split_into_words_with_quoting(line: str, words: list[str]) -> None:
    assert split_tokens(line) == words


def test_comment_starts_only_after_a_blank_and_outside_quotes() -> None:
    assert without_comment("a b # c", "#!") == "a b "
    assert without_comment('say "x # y" ! z', "#!") == 'say "x # y" '
    assert without_comment("pass a#b", "#!") == "pass a#b"


@settings(derandomize=True)
@given(st.lists(st.text()))
def test_words_that_redis_escaped_are_read_back(words: list[str]) -> None:
    def escaped(byte: int) -> str:
        if byte in b'"\\':
            return f"\\{chr(byte)}"
        return chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}"

    assert split_tokens(" ".join(f'"{"".join(map(escaped, word.encode()))}"' for word in words)) == words
