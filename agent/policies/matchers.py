"""Alertmanager's label matchers, as in its routes: `name=value`, `!=`, `=~` and `!~`, with or without quotes. Pure.

A label that an alert does not have counts as empty, and a pattern must match the whole value. All matchers of a list must match.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

MAX_LENGTH = 1000
"""The most characters in one matcher."""
_MATCHER = re.compile(r"""\s*("(?:[^"\\]|\\.)*"|[^\s{}!=~,\\"'`]+)\s*(=~|!~|!=|=)\s*(.*?)\s*""", re.DOTALL)
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_ESCAPES = {"n": "\n"}


class BadMatcher(ValueError):
    """The text is not a valid matcher; the message says what was expected."""


@dataclass(frozen=True, slots=True)
class Matcher:
    """One label matcher."""

    label: str
    operator: str
    value: str

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether an alert with these labels matches."""
        actual = labels.get(self.label, "")
        if self.operator in {"=", "!="}:
            return (actual == self.value) is (self.operator == "=")
        return (re.fullmatch(self.value, actual, re.DOTALL) is not None) is (self.operator == "=~")


def match_all(matchers: Iterable[Matcher], labels: Mapping[str, str]) -> bool:
    """Return whether every matcher matches."""
    return all(matcher.matches(labels) for matcher in matchers)


def parse_matcher(text: str) -> Matcher:
    """Parse one matcher. Raise BadMatcher if it is invalid."""
    match = _MATCHER.fullmatch(text) if len(text) <= MAX_LENGTH else None
    if match is None:
        raise BadMatcher("expected a matcher as in Alertmanager's routes, such as alertname=DiskFull or severity=~critical|page")
    label = _unquote(match[1])
    operator = match[2]
    value = _unquote(match[3])
    if operator in {"=~", "!~"}:
        try:
            re.compile(value)
        except re.error as error:
            raise BadMatcher(f"invalid regular expression after {operator}: {error.msg}") from None
    return Matcher(label, operator, value)


def _unquote(text: str) -> str:
    """Return the text without its quotes and escapes, if it has any."""
    if len(text) < 2 or text[0] != '"' or text[-1] != '"':
        if '"' in text:
            raise BadMatcher("expected quotes around the whole value, or none")
        return text
    return _ESCAPED.sub(lambda match: _ESCAPES.get(match[1], match[1]), text[1:-1])
