"""Validates JSON that arrives regularly with different values, such as the result of a check."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

from pydantic import TypeAdapter
from pydantic_core import CoreConfig, SchemaValidator


def validate_json[T](adapter: TypeAdapter[T], text: str | bytes) -> T:
    """Like `adapter.validate_json`, which would keep up to 16,384 short strings for reuse, so that the process grows for many hours."""
    value: T = _validator(adapter).validate_json(text)
    return value


@lru_cache(64)
def _validator(adapter: TypeAdapter[Any]) -> SchemaValidator:
    return SchemaValidator(adapter.core_schema, CoreConfig(cache_strings="keys"))
