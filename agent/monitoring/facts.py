"""Converts the facts of a check to a bounded list of text values, for display and for transfer from the check worker."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

from pydantic_core import to_jsonable_python

from agent.toolkit.security.masking import mask
from checks.base import Facts, Status

MAX_FACTS = 60
MAX_TEXT = 300
MAX_TREE_CHARACTERS = 8 << 10


@dataclass(frozen=True, slots=True)
class ReceivedFacts(Facts):
    """Facts as the agent receives them from a worker. They are flattened only when they are displayed, which most never are."""

    json_text: str
    part_statuses: Mapping[str, Status]

    @property
    def parts(self) -> Mapping[str, Status]:
        return self.part_statuses


def as_json(facts: Facts) -> str:
    """Return JSON text from which `flatten` gets the same values. Large facts are flattened first, which bounds their size."""
    tree = as_tree(facts)
    text = json.dumps(tree)
    return text if len(text) <= MAX_TREE_CHARACTERS else json.dumps(_flat_values(tree), ensure_ascii=False)


def flatten(facts: Facts) -> Mapping[str, str]:
    """Return the first MAX_FACTS values by their dotted paths. Empty and unknown values are omitted."""
    return _flat_values(as_tree(facts))


def without_own_secrets(facts: Facts, secrets: Collection[str]) -> Facts:
    """Return the facts, or a masked copy if they contain one of these secrets. A cluster's facts must keep their type."""
    tree = as_tree(facts)
    masked = _masked(tree, secrets)
    return facts if masked == tree or hasattr(facts, "pools") else ReceivedFacts(json.dumps(masked), facts.parts)


def as_tree(facts: Facts) -> object:
    """Return the facts as plain values, without secrets."""
    try:
        if isinstance(facts, ReceivedFacts):
            return _masked(json.loads(facts.json_text))
        return _masked(to_jsonable_python(facts, inf_nan_mode="strings", serialize_unknown=True))
    except (ValueError, RecursionError) as error:  # a cycle, or text that is not Unicode; the check's result is still valid
        return {"error": f"the measurements cannot be displayed ({type(error).__name__})"}


def _masked(value: object, secrets: Collection[str] = ()) -> object:
    if isinstance(value, dict):
        return {name: _masked(item, secrets) for name, item in value.items()}
    if isinstance(value, list):
        return [_masked(item, secrets) for item in value]
    return mask(value[:MAX_TREE_CHARACTERS], secrets) if isinstance(value, str) else value


def _flat_values(tree: object) -> Mapping[str, str]:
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
