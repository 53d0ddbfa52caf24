"""Splits configuration lines into tokens as Redis and keepalived do: whitespace separates, quotes group, and a backslash escapes."""

from __future__ import annotations

import re

QUOTED = r"""(?:"(?:\\.|[^"\\])*+"|'(?:\\'|[^'])*+')"""
_TOKEN = re.compile(rf"{QUOTED}|\S++")
_ESCAPE = re.compile(rb"\\(?:x([0-9A-Fa-f]{2})|(.))")
_CONTROLS = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"a": b"\a", b"b": b"\b"}


def split_tokens(line: str) -> list[str]:
    """Split a line into tokens. A quote counts only at the start of a token, because passwords may contain one. Raises ValueError."""
    return [unquoted(match[0]) for match in _TOKEN.finditer(line)]


def unquoted(token: str) -> str:
    """Return the token without its quotes and escapes. Bytes that are not UTF-8 become U+FFFD. Raises ValueError for an open quote."""
    if token[0] not in "\"'":
        return token
    if not re.fullmatch(QUOTED, token):
        raise ValueError("a quote is not closed")
    if token[0] == "'":
        return token[1:-1].replace("\\'", "'")
    content = _ESCAPE.sub(lambda match: bytes([int(match[1], 16)]) if match[1] else _CONTROLS.get(match[2], match[2]), token[1:-1].encode())
    return content.decode(errors="replace")


def without_comment(line: str, comment_characters: str) -> str:
    """Return the line without its trailing comment.

    A comment begins with one of `comment_characters` that is outside quotes, and is either at the start of the line or after whitespace.
    """
    quote = ""
    for index, character in enumerate(line):
        if quote:
            quote = "" if character == quote else quote
        elif character in "\"'":
            quote = character
        elif character in comment_characters and (index == 0 or line[index - 1].isspace()):
            return line[:index]
    return line
