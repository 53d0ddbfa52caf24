"""Lossless conversion between frozen dataclasses and plain JSON, for stored state and for files that operators read.

msgspec reads the values. It does not write them, because the released format needs what it cannot add to a dataclass: one that derives from
another stores its class name under "class". The json module handles the text, because msgspec rejects a lone surrogate, as in a path.

A wrong type or a missing field raises a `CodecError` with its path. A missing field with a default takes the default, so older values stay
readable. An unknown key is ignored, because a newer agent may have written it. A change that older agents must not ignore therefore needs a
new enum member, which they reject. Restrict a string with `Annotated[str, Meta(pattern=...)]`, and anchor the pattern at both ends.
"""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

import msgspec

from agent.toolkit.decoding import decode

CLASS_KEY = "class"
"""The JSON key that holds a class name. It is a Python keyword, so no field can have that name."""
_PLAIN_TYPES = frozenset({type(None), bool, int, str})

Json = bool | int | float | str | list["Json"] | dict[str, "Json"] | None


class CodecError(ValueError):
    """The value does not have the requested type."""


def to_json(value: Any) -> Json:
    """Convert the value to plain JSON. Raises `CodecError` for an unsupported type, and for NaN and infinity."""
    if (layout := _layout(value.__class__)) is not None:
        tag, names = layout
        return tag | {name: item if type(item := getattr(value, name)) in _PLAIN_TYPES else to_json(item) for name in names}
    if isinstance(value, tuple | list):
        return [to_json(item) for item in value]
    if isinstance(value, float):
        return _finite(value)
    if isinstance(value, frozenset):
        return sorted(map(to_json, value), key=json.dumps)
    if isinstance(value, Mapping):
        return {key: to_json(item) for key, item in value.items()}
    try:
        scalar: Json = msgspec.to_builtins(value)
    except TypeError as error:
        raise CodecError(str(error)) from None
    return scalar


def dumps(value: object, indent: int | None = None) -> bytes:
    """Encode the value as JSON text, on one line unless `indent` is given."""
    text = json.dumps(to_json(value), ensure_ascii=False, indent=indent, separators=(",", ":") if indent is None else None)
    return text.encode("utf-8", "surrogatepass")


def loads[T](kind: type[T], text: bytes) -> T:
    """Decode JSON text as a value of type `kind`. Raises `CodecError`."""
    try:
        raw = _DECODER.decode(decode(text, "surrogatepass", newline=""))
    except (ValueError, RecursionError) as error:
        raise CodecError(f"invalid JSON: {error}") from error
    return from_json(kind, raw)


def loads_strictly[T](kind: type[T], text: bytes) -> T:
    """Like `loads`, but reject unknown keys. Use it for a file in which a misspelt or damaged key must not silently become a default."""
    value = loads(kind, text)
    _reject_unknown_keys(json.loads(text), to_json(value), "$")
    return value


def from_json[T](kind: type[T], raw: object) -> T:
    """Convert plain JSON to a value of type `kind`, or of the subclass that it names. Raises `CodecError`."""
    try:
        value: T = msgspec.convert(raw, _class_of(kind, raw), str_keys=True, dec_hook=_read_subclass)
    except (msgspec.ValidationError, UnicodeError) as error:
        raise CodecError(str(error)) from None
    return value


def _read_subclass(base: type, raw: object) -> object:
    """Read a field whose type is the plain base of one dataclass. msgspec would ignore the tag if the type were that dataclass."""
    return raw if base is object else from_json(base.__subclasses__()[-1], raw)


def _class_of(kind: Any, raw: object) -> Any:
    layout = _layout(kind)
    if layout is None or not isinstance(raw, dict) or not (layout[0] or (CLASS_KEY in raw and kind.__subclasses__())):
        return kind
    name = raw.get(CLASS_KEY)
    for subclass in reversed([*_family(kind)]):  # `slots=True` recreates a class, so a name can occur twice; the later one is real
        if _stored_name(subclass) == name:
            return subclass
    raise CodecError(f"{name!r:.60} is not a subclass of {kind.__name__}")


def _family(kind: type[object]) -> Iterator[type]:
    yield kind
    for child in kind.__subclasses__():
        yield from _family(child)


def _stored_name(kind: type) -> str:
    """Return the name under which a class is stored. A renamed class keeps its old name in `stored_as`."""
    return getattr(kind, "stored_as", kind.__name__)


@cache
def _layout(kind: Any) -> tuple[dict[str, Json], tuple[str, ...]] | None:
    """Return the tag of a dataclass, which may be empty, and the names of its fields. Return None for another type."""
    if not dataclasses.is_dataclass(kind) or not isinstance(kind, type):
        return None
    is_tagged = any(map(dataclasses.is_dataclass, kind.__mro__[1:]))
    return {CLASS_KEY: _stored_name(kind)} if is_tagged else {}, tuple(field.name for field in dataclasses.fields(kind))


def _finite(number: float | str) -> float:
    if not math.isfinite(value := float(number)):
        raise CodecError(f"{value} cannot be represented in JSON")
    return value


_DECODER = json.JSONDecoder(parse_float=_finite, parse_constant=_finite)


def _reject_unknown_keys(raw: Json, known: Json, path: str) -> None:
    if isinstance(raw, dict) and isinstance(known, dict):
        for key, item in raw.items():
            if key not in known:
                raise CodecError(f"{path}.{key}: unknown key")
            _reject_unknown_keys(item, known.get(key), f"{path}.{key}")
    elif isinstance(raw, list) and isinstance(known, list):
        for number, (item, known_item) in enumerate(zip(raw, known, strict=False)):
            _reject_unknown_keys(item, known_item, f"{path}[{number}]")
