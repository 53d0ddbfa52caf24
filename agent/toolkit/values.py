"""Declares the immutable values that the agent builds many times a second. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from typing import Any, dataclass_transform


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frequent_value[T](kind: type[T]) -> type[T]:
    """Make a hashable dataclass that mypy treats as frozen. Enforcing that at run time would make each instance five times as costly."""
    return dataclass(slots=True, unsafe_hash=True)(kind)


def field_names(kind: type[Any]) -> tuple[str, ...]:
    return tuple(each.name for each in fields(kind))
