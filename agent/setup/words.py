"""Splits configuration lines into tokens as Redis and keepalived do: whitespace separates, quotes group, and a backslash escapes."""

from __future__ import annotations

import re

QUOTED = r"""(?:"(?:\\.|[^"\\])*+"|'(?:\\'|[^'])*+')"""
_WORD = re.compile(rf"{QUOTED}|\S++")
_ESCAPE = re.compile(rb"\\(?:x([0-9A-Fa-f]{2})|(.))")
_CONTROLS = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"a": b"\a", b"b": b"\b"}


def words_of(line: str) -> list[str]:
    """Split a line into tokens. A quote counts only at the start of a token, because passwords may contain one. Raises ValueError."""
    return [unquoted(found[0]) for found in _WORD.finditer(line)]


def unquoted(word: str) -> str:
    """Return the token without its quotes and escapes. Bytes that are not UTF-8 become U+FFFD. Raises ValueError for an open quote."""
    if word[0] not in "\"'":
        return word
    if not re.fullmatch(QUOTED, word):
        raise ValueError("a quote is not closed")
    if word[0] == "'":
        return word[1:-1].replace("\\'", "'")
    content = _ESCAPE.sub(lambda found: bytes([int(found[1], 16)]) if found[1] else _CONTROLS.get(found[2], found[2]), word[1:-1].encode())
    return content.decode(errors="replace")


def without_comment(line: str, signs: str) -> str:
    """Return the line without its comment, which begins with one of the characters, outside quotes, at the start or after whitespace."""
    quote = ""
    for at, character in enumerate(line):
        if quote:
            quote = "" if character == quote else quote
        elif character in "\"'":
            quote = character
        elif character in signs and (at == 0 or line[at - 1].isspace()):
            return line[:at]
    return line
