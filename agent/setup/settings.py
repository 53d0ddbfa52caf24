"""Another tool's settings, with a record of which were read, so that all others can be reported."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping

from agent.configuration.document import Tree
from agent.setup.placeholders import resolved
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.words import clean

ON = ("true", "yes", "on", "1")
OFF = ("false", "no", "off", "0")
_Steps = tuple[str, ...]


class Settings:
    """A tree of mappings, lists and text. A path is dotted, as in `postgresql.listen`, and matches in any letter case.

    The accessors raise ConfigurationError for a value of the wrong type and for a placeholder. `prefix` precedes paths in messages.
    """

    def __init__(self, tree: Mapping[str, Tree], prefix: str = "") -> None:
        self._tree: Tree = dict(tree)
        self.prefix = prefix
        self._used: set[_Steps] = set()

    def has(self, place: str) -> bool:
        """Return whether the path has a value. This does not count as reading it."""
        return self._find(place) is not None

    def get(self, place: str) -> Tree:
        """Return the value, or None. It counts as read, with everything below it."""
        if (found := self._find(place)) is not None:
            self._used.add(_steps(place))
        return found

    def _find(self, place: str) -> Tree:
        found = self._tree
        for step in _steps(place):
            found = next((found[key] for key in reversed(found) if key.lower() == step), None) if isinstance(found, dict) else None
        return found

    def section(self, place: str) -> dict[str, Tree]:
        """Return the mapping at the path, or an empty one if there is none."""
        found = self.get(place) or {}
        if not isinstance(found, dict):
            raise self.error(place, "expected keys and values")
        return found

    def verbatim(self, place: str) -> str | None:
        """Return the text exactly as written, for values that may contain a password."""
        found = self.get(place)
        if isinstance(found, (dict, list)):
            raise self.error(place, "expected a single value; if it is a placeholder, render the template first")
        return None if found in (None, "") else str(found)

    def text(self, place: str) -> str | None:
        """Return the text with variables expanded, or None if it is missing or empty."""
        return resolved(self.verbatim(place) or "", self.prefix + place).strip() or None

    def texts(self, place: str) -> tuple[str, ...]:
        """Return the items of a text that are separated by commas, semicolons or whitespace."""
        return tuple(re.findall(r"[^\s,;]+", self.text(place) or ""))

    def flag(self, place: str) -> bool | None:
        """Return the boolean, or None if it is missing."""
        text = self.text(place)
        if text is not None and text.lower() not in (*ON, *OFF):
            raise self.error(place, f"expected true or false, not {clean(text, 40)}")
        return None if text is None else text.lower() in ON

    def number(self, place: str, default: int) -> int:
        """Return the integer, or the default if it is missing."""
        text = self.text(place)
        return default if text is None else integer(text, self.prefix + place)

    def error(self, place: str, sentence: str) -> ConfigurationError:
        """Return the error to raise for the value at the path."""
        return ConfigurationError((f"{self.prefix}{place}: {sentence}",))

    def skip_if_off(self, *places: str) -> None:
        """Count these settings as read if they are false, because then nothing is lost."""
        for place in places:
            if isinstance(found := self._find(place), str) and found.lower() in OFF:
                self.get(place)

    def unread(self, known: Collection[str] = ()) -> Iterator[str]:
        """Yield the paths that were not read. A mapping counts as one path, unless a part of it was read or is among `known_paths`."""
        split = {steps[:length] for steps in (*self._used, *map(_steps, known)) for length in range(len(steps))}
        return self._unread(self._tree, (), split | {()})

    def _unread(self, found: Tree, keys: _Steps, split: set[_Steps]) -> Iterator[str]:
        steps = tuple(key.lower() for key in keys)
        if steps in self._used or found in (None, "", {}, []):
            return
        if isinstance(found, dict) and steps in split:
            for key, below in found.items():
                yield from self._unread(below, (*keys, key), split)
        else:
            yield ".".join(keys)


def integer(text: str, place: str) -> int:
    """Parse the text as an integer. Raises ConfigurationError."""
    text = resolved(text, place)
    if not re.fullmatch(r"[-+]?[0-9]{1,18}", text):
        raise ConfigurationError((f"{place}: expected an integer, not {clean(text, 40) or 'an empty value'}",))
    return int(text)


def _steps(place: str) -> _Steps:
    return tuple(place.lower().split("."))
