"""Another tool's settings, with a record of which were read, so that all others can be reported."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping

from agent.configuration.parsing.document import Tree
from agent.setup.placeholders import resolve_placeholders
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean

ON = ("true", "yes", "on", "1")
OFF = ("false", "no", "off", "0")
_Path = tuple[str, ...]


class Settings:
    """A tree of mappings, lists and text. A path is dotted, as in `postgresql.listen`, and matches in any letter case.

    The accessors raise ConfigurationError for a value of the wrong type and for a placeholder. `prefix` precedes paths in messages.
    """

    def __init__(self, tree: Mapping[str, Tree], prefix: str = "") -> None:
        self._tree: Tree = dict(tree)
        self.prefix = prefix
        self._used: set[_Path] = set()

    def has(self, path: str) -> bool:
        """Return whether the path has a value. This does not count as reading it."""
        return self._find(path) is not None

    def get(self, path: str) -> Tree:
        """Return the value at the path, or None if it is missing, and mark it and everything below it as read."""
        if (value := self._find(path)) is not None:
            self._used.add(_split_path(path))
        return value

    def _find(self, path: str) -> Tree:
        value = self._tree
        for step in _split_path(path):
            value = next((value[key] for key in reversed(value) if key.lower() == step), None) if isinstance(value, dict) else None
        return value

    def section(self, path: str) -> dict[str, Tree]:
        """Return the mapping at the path, or an empty one if there is none."""
        value = self.get(path) or {}
        if not isinstance(value, dict):
            raise self.error(path, "expected keys and values")
        return value

    def verbatim(self, path: str) -> str | None:
        """Return the text exactly as written, for values that may contain a password."""
        value = self.get(path)
        if isinstance(value, (dict, list)):
            raise self.error(path, "expected a single value; if it is a placeholder, render the template first")
        return None if value in (None, "") else str(value)

    def text(self, path: str) -> str | None:
        """Return the text with variables expanded, or None if it is missing or empty."""
        return resolve_placeholders(self.verbatim(path) or "", self.prefix + path).strip() or None

    def texts(self, path: str) -> tuple[str, ...]:
        """Return the items of a text that are separated by commas, semicolons or whitespace."""
        return tuple(re.findall(r"[^\s,;]+", self.text(path) or ""))

    def flag(self, path: str) -> bool | None:
        """Return the boolean, or None if it is missing."""
        text = self.text(path)
        if text is not None and text.lower() not in (*ON, *OFF):
            raise self.error(path, f"expected true or false, not {clean(text, 40)}")
        return None if text is None else text.lower() in ON

    def number(self, path: str, default: int) -> int:
        """Return the integer, or the default if it is missing."""
        text = self.text(path)
        return default if text is None else integer(text, self.prefix + path)

    def error(self, path: str, sentence: str) -> ConfigurationError:
        """Return the error to raise for the value at the path."""
        return ConfigurationError((f"{self.prefix}{path}: {sentence}",))

    def skip_if_off(self, *paths: str) -> None:
        """Mark these settings as read if they are switched off, because a disabled feature need not be reported as not imported."""
        for path in paths:
            if isinstance(value := self._find(path), str) and value.lower() in OFF:
                self.get(path)

    def unread(self, known_paths: Collection[str] = ()) -> Iterator[str]:
        """Yield the paths of the settings that were not read.

        An unread mapping is yielded as a single path. If any key in it was read or is in `known_paths`, its unread keys are yielded
        individually.
        """
        expanded = {steps[:length] for steps in (*self._used, *map(_split_path, known_paths)) for length in range(len(steps))}
        return self._unread(self._tree, (), expanded | {()})

    def _unread(self, value: Tree, keys: _Path, expanded: set[_Path]) -> Iterator[str]:
        steps = tuple(key.lower() for key in keys)
        if steps in self._used or value in (None, "", {}, []):
            return
        if isinstance(value, dict) and steps in expanded:
            for key, child in value.items():
                yield from self._unread(child, (*keys, key), expanded)
        else:
            yield ".".join(keys)


def integer(text: str, location: str) -> int:
    """Parse the text as an integer. Raises ConfigurationError."""
    text = resolve_placeholders(text, location)
    if not re.fullmatch(r"[-+]?[0-9]{1,18}", text):
        raise ConfigurationError((f"{location}: expected an integer, not {clean(text, 40) or 'an empty value'}",))
    return int(text)


def _split_path(path: str) -> _Path:
    return tuple(path.lower().split("."))
