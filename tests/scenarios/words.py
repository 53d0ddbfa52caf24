"""Parse the values of a scenario: times, durations, and mappings in which an unknown key is an error."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s)")
_MOMENT = re.compile(r"(?:in (?P<ahead>.+))|(?:(?P<back>.+) ago)")


class WrongScenario(ValueError):
    """The scenario has an unknown key or an invalid value, or describes an impossible view."""


class Moment(float):
    """Seconds since the start of the scenario."""


def resolve(raw: Any, at_s: float) -> Any:
    """Convert every `… ago`, `in …` and duration in `raw` to a number. Times are relative to the second `at_s`."""
    if isinstance(raw, Mapping):
        return {key: resolve(value, at_s) for key, value in raw.items()}
    if isinstance(raw, list):
        return [resolve(value, at_s) for value in raw]
    if not isinstance(raw, str):
        return raw
    moment = _MOMENT.fullmatch(raw)
    if moment is not None and (length := _seconds(moment["ahead"] or moment["back"])) is not None:
        return Moment(at_s + length if moment["ahead"] else at_s - length)
    length = _seconds(raw)
    return raw if length is None else length


def _seconds(text: str) -> float | None:
    match = _DURATION.fullmatch(text)
    return None if match is None else float(match[1]) / (1000 if match[2] == "ms" else 1)


def merge(base: Mapping[str, Any], change: Mapping[str, Any]) -> dict[str, Any]:
    """Return `base` with `change` merged into it recursively."""
    merged = dict(base)
    for key, value in change.items():
        old = merged.get(key)
        merged[key] = merge(old, value) if isinstance(old, Mapping) and isinstance(value, Mapping) else value
    return merged


class Words:
    """One mapping of a scenario. Every key must be read with `pop`; `close` raises an error if any is left."""

    def __init__(self, place: str, raw: Any) -> None:
        if not isinstance(raw, Mapping):
            raise WrongScenario(f"{place}: expected a mapping, found {raw!r}")
        self.place = place
        self._left = dict(raw)

    def take(self, word: str, default: Any = None) -> Any:
        return self._left.pop(word, default)

    def has(self, word: str) -> bool:
        return word in self._left

    def close(self) -> None:
        if self._left:
            raise WrongScenario(f"{self.place}: unknown key {', '.join(map(repr, self._left))}")
