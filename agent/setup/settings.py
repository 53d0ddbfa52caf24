"""Another tool's settings, with a record of which were read. The unread ones have no equivalent and are reported."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TypeAlias

Setting: TypeAlias = "str | list[Setting] | dict[str, Setting] | None"


class Settings:
    """A settings file as a `tree` of mappings, lists and text. Paths are dotted, as in `postgresql.listen`."""

    def __init__(self, tree: Mapping[str, Setting]) -> None:
        self._tree = tree
        self._used: set[tuple[str, ...]] = set()

    def get(self, place: str) -> Setting:
        """What stands there, with all that is below it, which is then used; None: nothing."""
        found = self._find(place)
        if found is not None:
            self._used.add(tuple(place.split(".")))
        return found

    def has(self, place: str) -> bool:
        """Whether anything stands there. It is not used by that."""
        return self._find(place) is not None

    def _find(self, place: str) -> Setting:
        found: Setting = dict(self._tree)
        for step in place.split("."):
            if not isinstance(found, dict) or step not in found:
                return None
            found = found[step]
        return found

    def pass_over_what_is_off(self, place: str) -> None:
        """Settings below it that say no ask for nothing."""
        below = self._find(place)
        for name in below if isinstance(below, dict) else ():
            if str(below[name]).lower() in ("false", "no", "off"):  # type: ignore[index, call-overload]
                self.get(f"{place}.{name}")

    def text(self, place: str) -> str | None:
        """The text there; None: there is none."""
        found = self.get(place)
        return found.strip() or None if isinstance(found, str) else None

    def texts(self, place: str) -> tuple[str, ...]:
        """A list of texts, which may also be written as one with commas or blanks."""
        found = self.get(place)
        if isinstance(found, str):
            return tuple(found.replace(",", " ").split())
        return tuple(each.strip() for each in found if isinstance(each, str)) if isinstance(found, list) else ()

    def flag(self, place: str) -> bool | None:
        """Yes or no in any spelling of YAML's; None: neither."""
        said = (self.text(place) or "").lower()
        return True if said in ("true", "yes", "on", "1") else False if said in ("false", "no", "off", "0") else None

    def left_over(self) -> Iterator[str]:
        """The places that nobody asked for. A mapping of which nothing was used is one place."""
        return self._left_over(dict(self._tree), ())

    def _left_over(self, found: Setting, steps: tuple[str, ...]) -> Iterator[str]:
        if steps in self._used:
            return
        if isinstance(found, dict) and (not steps or any(used[: len(steps)] == steps for used in self._used)):
            for name, below in found.items():
                yield from self._left_over(below, (*steps, name))
        else:
            yield ".".join(steps)
