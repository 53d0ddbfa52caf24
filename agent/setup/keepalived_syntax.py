"""Parses keepalived.conf into a tree of lines. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from agent.setup.placeholders import resolve_placeholders
from agent.setup.settings import integer
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.tokens import QUOTED, unquoted

MAX_DEPTH = 20
MAX_ITEMS = 20_000
_TOKEN = re.compile(rf"[#!].*|{QUOTED}|[{{}};]|(?:\$\{{[^\s{{}}]*+\}}|[^\s{{}};#!])++")


@dataclass(slots=True)
class Block:
    """One line of keepalived.conf, with the contents of its braces. The accessors raise ConfigurationError for unusable values."""

    tokens: list[str]
    line: int = 0
    children: list[Block] = field(default_factory=list)

    @property
    def keyword(self) -> str:
        return self.tokens[0].lower()

    @property
    def location(self) -> str:
        return f"line {self.line}"

    @property
    def arguments(self) -> list[str]:
        """The tokens after the keyword. Raises ConfigurationError if there are none."""
        if len(self.tokens) < 2 or not self.tokens[1].strip():
            hint = "; if the braces are a placeholder, render the template first" if self.children else ""
            raise ConfigurationError((f"{self.location}: {self.keyword} needs a value{hint}",))
        return self.tokens[1:]

    @property
    def name(self) -> str:
        """The first argument, such as the name of an instance."""
        return resolve_placeholders(self.arguments[0], self.location)

    def all(self, keyword: str) -> list[Block]:
        """Return the direct children that begin with the keyword."""
        return [child for child in self.children if child.keyword == keyword]

    def last(self, keyword: str) -> Block | None:
        return next(reversed(self.all(keyword)), None)

    def value(self, keyword: str) -> str | None:
        """Return the first argument of the keyword's last line, or None if there is no such line."""
        return None if (line := self.last(keyword)) is None else line.name

    def number(self, keyword: str, default: int) -> int:
        return default if (line := self.last(keyword)) is None else integer(line.name, line.location)

    def duration_s(self, keyword: str, default_s: float) -> float:
        """Return the keyword's value in seconds. As in keepalived, 0 selects the default."""
        line = self.last(keyword)
        if line is not None and not re.fullmatch(r"[0-9]{0,7}\.[0-9]{1,6}|[0-9]{1,7}", line.name):
            raise ConfigurationError((f"{line.location}: {keyword} must be a number of seconds",))
        return default_s if line is None else float(line.name) or default_s

    def lines(self, keyword: str) -> list[Block]:
        """Return the lines inside all blocks that begin with the keyword."""
        return [line for block in self.all(keyword) for line in block.children]

    def walk(self) -> Iterator[Block]:
        """Yield this line, and all lines inside it at any depth."""
        yield self
        for child in self.children:
            yield from child.walk()


def parse(text: str) -> Block:
    """Parse the file into a root block. Raises ConfigurationError if braces or quotes do not match."""
    open_blocks = [Block(["file"])]
    for count, (number, item) in enumerate(_items(text)):
        parent = open_blocks[-1]
        if count > MAX_ITEMS:
            raise ConfigurationError((f"the file has more than {MAX_ITEMS} statements and braces",))
        if isinstance(item, list):
            parent.children.append(Block(item, number))
        elif item == "{" and parent.children and len(open_blocks) <= MAX_DEPTH:
            open_blocks.append(parent.children[-1])
        elif item == "}" and len(open_blocks) > 1:
            open_blocks.pop()
        else:
            raise ConfigurationError((f"line {number}: {'unexpected opening' if item == '{' else 'unmatched closing'} brace",))
    if len(open_blocks) > 1:
        raise ConfigurationError((f"{open_blocks[-1].location}: the closing brace of this block is missing",))
    return open_blocks[0]


def _items(text: str) -> Iterator[tuple[int, str | list[str]]]:
    """Yield each brace and the tokens of each statement, with the line number."""
    for number, line in enumerate(text.split("\n"), 1):
        tokens: list[str] = []
        for token in (*_TOKEN.findall(line), ";"):
            if token in ("{", "}", ";"):
                yield from ((number, item) for item in (tokens, token) if item and item != ";")
                tokens = []
            elif token[0] not in "#!":
                try:
                    tokens.append(unquoted(token))
                except ValueError as error:
                    raise ConfigurationError((f"line {number}: {error}",)) from None
