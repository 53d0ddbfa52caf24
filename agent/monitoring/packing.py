"""The form in which a large value fits into the coordinator: compressed JSON in base64. Pure."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Callable
from functools import cache
from typing import Any

from pydantic import TypeAdapter

from agent.toolkit.json_validation import validate_json

MAX_STORED_BYTES = 192 << 10
MAX_UNPACKED_BYTES = 8 << 20
MAX_SHORTENINGS = 64


_adapter: Callable[[Any], TypeAdapter[Any]] = cache(TypeAdapter)


def pack[T](value: T, shortened: Callable[[T], T]) -> bytes:
    """Encode the value, after shortening it until it fits."""
    for _ in range(MAX_SHORTENINGS):
        text = _adapter(type(value)).dump_json(value)
        packed = base64.b64encode(zlib.compress(text))
        if len(packed) <= MAX_STORED_BYTES and len(text) <= MAX_UNPACKED_BYTES:
            break
        value = shortened(value)
    return packed


def unpack[T](kind: type[T], packed: bytes) -> T | None:
    """Decode a value, or return None if it is unreadable."""
    try:
        value: T = validate_json(_adapter(kind), zlib.decompressobj().decompress(base64.b64decode(packed), MAX_UNPACKED_BYTES))
    except ValueError, zlib.error:
        return None
    return value
