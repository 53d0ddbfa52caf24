"""Converts the facts of a check to a bounded list of text values, for display and for transfer from the check worker."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

from pydantic_core import to_jsonable_python

from checks.base import Facts, Status

MAX_FACTS = 60
MAX_TEXT = 300


@dataclass(frozen=True, slots=True)
class FlatFacts(Facts):
    """Facts as the agent receives them from a worker."""

    values: Mapping[str, str]
    part_statuses: Mapping[str, Status]

    @property
    def parts(self) -> Mapping[str, Status]:
        return self.part_statuses


def flatten(facts: Facts) -> Mapping[str, str]:
    """Return the first MAX_FACTS values by their dotted paths. Empty and unknown values are omitted."""
    if isinstance(facts, FlatFacts):
        return facts.values
    try:
        tree = to_jsonable_python(facts, inf_nan_mode="strings", serialize_unknown=True)
    except ValueError as error:  # a cycle, or text that is not Unicode; the check's result is still valid
        return {"error": f"the measurements cannot be displayed ({type(error).__name__})"}
    return {
        path[:MAX_TEXT]: text[:MAX_TEXT].encode("utf-8", "replace").decode() for path, text in islice(_leaf_values("", tree), MAX_FACTS)
    }


def _leaf_values(path: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _leaf_values(f"{path}.{name}" if path else str(name), item)
    elif isinstance(value, list):
        if value and all(isinstance(item, str) for item in value):
            yield path, ", ".join(value)
            return
        for number, item in enumerate(value, start=1):
            yield from _leaf_values(f"{path}.{number}", item)
    elif isinstance(value, bool):
        yield path, "yes" if value else "no"
    elif value is not None and value != "":
        yield path, str(value)
