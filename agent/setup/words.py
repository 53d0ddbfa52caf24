"""Splits configuration lines into words as most tools do: whitespace separates, quotes group, and a marker starts a comment."""

from __future__ import annotations

import re

_WORD = re.compile(r"""\s*(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([^\s"']\S*))""")


def words_of(line: str) -> list[str]:
    """The words. A quotation mark counts only where a word begins: passwords may hold one."""
    words, at = [], 0
    while (found := _WORD.match(line, at)) is not None:
        quoted = found[1] if found[1] is not None else found[2]
        words.append(found[3] if quoted is None else re.sub(r"\\(.)", r"\1", quoted))
        at = found.end()
    rest = line[at:].strip()
    return [*words, rest] if rest else words  # a quotation mark that nobody closed


def without_comment(line: str, signs: str) -> str:
    """The line up to a comment: a sign at its begin or behind a blank, outside of quotes."""
    quote = ""
    for at, character in enumerate(line):
        if quote:
            quote = "" if character == quote else quote
        elif character in "\"'":
            quote = character
        elif character in signs and (at == 0 or line[at - 1].isspace()):
            return line[:at]
    return line
