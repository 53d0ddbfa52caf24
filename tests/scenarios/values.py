"""Parse the values of a scenario: times, durations, and mappings in which an unknown key is an error."""

import re
from collections.abc import Mapping
from typing import Any

_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s)")
_MOMENT = re.compile(r"(?:in (?P<ahead>.+))|(?:(?P<back>.+) ago)")


class InvalidScenario(ValueError):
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
    if moment is not None and (duration_s := _seconds(moment["ahead"] or moment["back"])) is not None:
        return Moment(at_s + duration_s if moment["ahead"] else at_s - duration_s)
    duration_s = _seconds(raw)
    return raw if duration_s is None else duration_s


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


class Section:
    """One mapping of a scenario. Every key must be read with `pop`; `close` raises an error if any is left."""

    def __init__(self, name: str, raw: Any) -> None:
        if not isinstance(raw, Mapping):
            raise InvalidScenario(f"{name}: expected a mapping, found {raw!r}")
        self.name = name
        self._remaining = dict(raw)

    def pop(self, key: str, default: Any = None) -> Any:
        return self._remaining.pop(key, default)

    def has(self, key: str) -> bool:
        return key in self._remaining

    def close(self) -> None:
        if self._remaining:
            raise InvalidScenario(f"{self.name}: unknown key {', '.join(map(repr, self._remaining))}")
