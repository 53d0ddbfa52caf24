"""Finds the edits of redis.conf and its included files that a running Redis does not have.

A digest of each directive is recorded when the agent starts the server (runtime_changes.py). A directive that has changed since is pending
unless the server has its value, as after CONFIG SET. That also covers CONFIG REWRITE, which respells directives and adds some.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from actions.redis.directives import read_directives
from actions.redis.instance import RedisInstance
from agent.decision.settings import conceal

_SIZE = re.compile(r"([0-9]{1,20})([kmg])(b?)", re.IGNORECASE)
_ALIASES = {"slave": "replica"}

Digests = Mapping[str, Mapping[str, str]]
"""For each file, a digest of each item's lines. An item is a directive's name, or `user NAME`."""


class Line(NamedTuple):
    """One directive. Its value may be secret."""

    file: str
    item: str
    value: str


def read_lines(instance: RedisInstance) -> Iterator[Line]:
    """Yield the directives in the order in which Redis reads them. Blocks, and raises ActionError."""
    for file, name, arguments in read_directives(instance.config_file, instance.data_dir):
        if name == "user" and arguments:
            yield Line(str(file), f"user {arguments[0]}", _normalise((name, *arguments)))
        else:
            yield Line(str(file), name, _normalise(arguments))


def _normalise(words: Iterable[str]) -> str:
    def in_bytes(word: str) -> str:
        size = _SIZE.fullmatch(word)
        return word if size is None else str(int(size[1]) * (1024 if size[3] else 1000) ** ("kmg".index(size[2].lower()) + 1))

    return " ".join(_ALIASES.get(word) or in_bytes(word) for word in " ".join(words).split())


def digests_of(lines: Iterable[Line]) -> Digests:
    values: dict[str, dict[str, str]] = defaultdict(lambda: defaultdict(str))
    for line in lines:
        values[line.file][line.item] += f"{line.value}\n"
    return {file: {item: conceal(value) for item, value in items.items()} for file, items in values.items()}


def changed_items(at_start: Digests, lines: list[Line]) -> set[tuple[str, str]]:
    """Return the file and item of each directive that was added, changed or removed."""
    now = digests_of(lines)
    changed = set()
    for file in {*at_start, *now}:
        old = at_start.get(file, {})
        new = now.get(file, {})
        added = {digest for item, digest in new.items() if item not in old}
        renamed = {item for item, digest in old.items() if item not in new and digest in added and _is_alias(item)}
        changed |= {(file, item) for item in {*old, *new} - renamed if old.get(item) != new.get(item)}
    return changed


def _is_alias(item: str) -> bool:
    """Return whether this is an old name, which CONFIG REWRITE replaces."""
    return any(word in item for word in ("slave", "master", "ziplist", "slowlog", "lua-time-limit"))


def is_in_effect(lines: list[Line], running: str | None) -> bool:
    """Return whether the server is seen to have what these lines of one item set. Some directives add up, and otherwise the last counts."""
    if not lines or running is None:
        return False
    running = _normalise((running,))
    if lines[0].item == "client-output-buffer-limit":
        return all(f"{line.value} " in f"{running} " for line in lines)
    return running in (lines[-1].value, " ".join(line.value for line in lines))
