"""Coercion of values that the strict model rejects but whose meaning is unambiguous. Pure.

Examples: `"5433"` for a number, `yes` for a boolean, `Postgres` for the choice `postgres`, a single name for a list, and an empty section
whose keys all have defaults. A bare `5` for a duration is ambiguous and remains an error.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from pydantic_core import ErrorDetails

from agent.configuration.parsing.document import Tree
from agent.configuration.parsing.error_messages import quoted_choices

type Coerced = Tree | float
"""A coerced value. It can be a float, which the parser itself leaves as text."""

_DECIMAL = re.compile(r"-?[0-9]{1,15}\.[0-9]{1,15}", re.ASCII)
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,17}", re.ASCII)
_BOOLEANS = {"true": True, "yes": True, "on": True, "y": True, "false": False, "no": False, "off": False, "n": False}
_IPV6 = re.compile(r"[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*", re.ASCII)
_SINGLE_ITEM = re.compile(r"[^\s,;]+")
_AMOUNT = r"[0-9]+(?:\.[0-9]+)?"
_SPACED_QUANTITY = re.compile(rf"({_AMOUNT})\s+([A-Za-z]+)", re.ASCII)
_COMPOUND_DURATION = re.compile(r"(?:([0-9]{1,9})h)?\s*(?:([0-9]{1,9})m)?\s*(?:([0-9]{1,9})s)?", re.ASCII)
_SECTION_ERRORS = frozenset({"model_type", "model_attributes_type"})
_LIST_ERRORS = frozenset({"tuple_type", "list_type"})


def coerce(error: ErrorDetails, value: Tree) -> Coerced:
    """Return `value` in the form that the model expects where `error` occurred, or None if its meaning is ambiguous."""
    kind = error["type"]
    context = error.get("ctx", {})
    if kind in _SECTION_ERRORS:
        return {} if value is None else None
    if kind == "dict_type":
        return _coerce_mapping(value)
    if kind in _LIST_ERRORS:
        return _coerce_list(value)
    if kind == "string_type":
        return _coerce_text(value)
    if not isinstance(value, str):
        return None
    if kind == "int_type":
        return int(value) if _INTEGER.fullmatch(value) else None
    if kind == "float_type":
        return float(value) if _DECIMAL.fullmatch(value) or _INTEGER.fullmatch(value) else None
    if kind == "bool_type":
        return _BOOLEANS.get(value.lower())
    if kind in ("literal_error", "enum"):
        return _coerce_choice(value, context.get("expected"))
    return (_coerce_quantity(value) or _coerce_server_url(value)) if kind == "value_error" else None


def coerce_discriminator(error: ErrorDetails, section: Mapping[str, Tree]) -> tuple[str, str] | None:
    """Correct the letter case of the value that selects a section's type, and return the key and the corrected value.

    Return None if the value matches no valid choice, even when case is ignored.
    """
    context = error.get("ctx", {})
    key = str(context.get("discriminator")).strip("'")
    text = section.get(key)
    choice = _coerce_choice(text, context.get("expected_tags")) if isinstance(text, str) else None
    return None if choice is None else (key, choice)


def _coerce_text(value: Tree) -> str | None:
    """Return a number or boolean as text. Also accept an address such as `[2001:db8::1]`, which YAML parses as a list."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(value)
    only_item = value[0] if isinstance(value, list) and len(value) == 1 else None
    return only_item if isinstance(only_item, str) and _IPV6.fullmatch(only_item) else None


def _coerce_list(value: Tree) -> Tree:
    """Treat a missing value as an empty list, and a single item as a list of one."""
    if value is None:
        return []
    return [value] if isinstance(value, str) and _SINGLE_ITEM.fullmatch(value) else None


def _coerce_mapping(value: Tree) -> Tree:
    """Convert a list of unique names to a mapping with an empty section for each."""
    if value is None:
        return {}
    names = [name for name in value if isinstance(name, str)] if isinstance(value, list) else []
    is_plain = isinstance(value, list) and 0 < len(names) == len(value) == len(set(names))
    return {name: {} for name in names} if is_plain else None


def _coerce_choice(text: str, expected: object) -> str | None:
    """Return the one valid choice that differs from `text` only in case, or None."""
    matches = [choice for choice in quoted_choices(expected) if choice.lower() == text.lower()]
    return matches[0] if len(matches) == 1 and matches[0] != text else None


def _coerce_server_url(text: str) -> str | None:
    """Add `http://` to an address such as `127.0.0.1:8500`, the form that Consul's and etcd's own tools use."""
    return f"http://{text}" if re.fullmatch(r"[^\s/@]+:(8500|2379)", text) else None


def _coerce_quantity(text: str) -> str | None:
    """Rewrite `5 s` or `1m30s` as a single number with its unit, or return None."""
    if spaced := _SPACED_QUANTITY.fullmatch(text):
        return spaced[1] + spaced[2]
    match = _COMPOUND_DURATION.fullmatch(text)
    parts_s = [int(amount) * seconds for amount, seconds in zip(match.groups(), (3600, 60, 1), strict=True) if amount] if match else []
    return f"{sum(parts_s)}s" if len(parts_s) > 1 else None
