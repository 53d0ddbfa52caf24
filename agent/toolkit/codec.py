"""Lossless conversion between frozen dataclasses and plain JSON, for stored state and for files that operators read.

It supports only dataclasses, enums, tuples, frozensets, mappings, optionals, bytes (base64) and scalars. A dataclass that derives from
another (a Command) stores its class name under "class", so a field of type `Command` gets the right subclass back.

A wrong type or a missing field raises a `CodecError` with its path. A missing field with a default takes the default, so older values stay
readable. An unknown key is ignored, because a newer agent may have written it. A change that older agents must not ignore therefore needs a
new enum member, which they reject. A string of the type `Annotated[str, re.compile(...)]` must match that pattern as a whole.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import dataclasses
import json
import math
import re
import types
import typing
from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from functools import cache
from typing import Any, cast

from agent.toolkit.text import shorten

CLASS_KEY = "class"
"""The JSON key that holds a class name. It is a Python keyword, so no field can have that name."""

Json = None | bool | int | float | str | list["Json"] | dict[str, "Json"]


class CodecError(ValueError):
    """The value does not have the requested type. The message begins with its path."""


# ------------------------------------------------------------------ writing

Writer = Callable[[Any], Json]
PLAIN_TYPES = frozenset({type(None), bool, int, str})
"""Types whose values need no conversion to JSON."""


def to_json(value: object) -> Json:
    """Convert the value to plain JSON. Raises `CodecError` for an unsupported type, and for NaN and infinity."""
    kind: Any = type(value)
    return _writer(kind)(value)


@cache
def _writer(kind: Any) -> Writer:
    """Return the function that converts values of exactly this type. It is built once per type."""
    if issubclass(kind, Enum):
        return {member: to_json(member.value) for member in kind}.__getitem__
    if dataclasses.is_dataclass(kind):
        return _dataclass_writer(kind)
    for base, writer in _WRITERS:
        if issubclass(kind, base):
            return writer
    raise CodecError(f"{kind.__name__} is not a supported type")


def _stored_name(kind: Any) -> str:
    """Return the name under which a class is stored. A renamed class keeps its old name in `stored_as`, for compatibility."""
    return str(getattr(kind, "stored_as", kind.__name__))


def _dataclass_writer(kind: Any) -> Writer:
    keys = tuple(_stored_keys(kind).items())
    tag = {CLASS_KEY: _stored_name(kind)} if _is_tagged(kind) else {}

    def write(value: object) -> Json:
        fields: dict[str, Json] = {**tag}
        for name, key in keys:
            item = getattr(value, name)
            fields[key] = item if type(item) in PLAIN_TYPES else to_json(item)
        return fields

    return write


def _write_float(value: float) -> Json:
    if not math.isfinite(value):
        raise CodecError(f"{value} cannot be represented in JSON")
    return value


def _write_mapping(value: Mapping[object, object]) -> Json:
    pairs = [(to_json(key), to_json(item)) for key, item in value.items()]
    if all(isinstance(key, str) for key, _ in pairs):
        return {str(key): item for key, item in pairs}
    return [[key, item] for key, item in pairs]


_WRITERS: tuple[tuple[Any, Writer], ...] = (
    (tuple(PLAIN_TYPES), lambda value: cast("Json", value)),
    (float, _write_float),
    (bytes, lambda value: base64.b64encode(value).decode("ascii")),
    ((tuple, list), lambda value: [to_json(item) for item in value]),  # a field of type `object` is read as plain JSON
    (frozenset, lambda value: sorted((to_json(item) for item in value), key=json.dumps)),
    (Mapping, _write_mapping),
)
_COMPACT_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def dumps(value: object, indent: int | None = None) -> bytes:
    """Encode the value as JSON text, on one line unless `indent` is given."""
    encoder = _COMPACT_ENCODER if indent is None else json.JSONEncoder(ensure_ascii=False, allow_nan=False, indent=indent)
    return encoder.encode(to_json(value)).encode("utf-8", "surrogatepass")


# ------------------------------------------------------------------ reading


class _Mismatch(Exception):
    """A decoding error, with its path. The path is built only while the error propagates, so valid input costs nothing."""

    def __init__(self, problem: str, path: str = "") -> None:
        super().__init__(problem)
        self.problem = problem
        self.path = path

    def with_parent(self, segment: str) -> _Mismatch:
        """Return the same error with `segment` prepended to its path."""
        return _Mismatch(self.problem, segment + self.path)


def loads[T](kind: type[T], text: bytes) -> T:
    """Decode JSON text as a value of type `kind`. Raises `CodecError`."""
    try:
        raw = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise CodecError(f"invalid JSON: {error}") from error
    return from_json(kind, raw)


def loads_strictly[T](kind: type[T], text: bytes, retired_keys: tuple[str, ...] = ()) -> T:
    """Like `loads`, but reject unknown keys. Use it for a file in which a misspelt or damaged key must not silently become a default."""
    value = loads(kind, text)
    _reject_unknown_keys(json.loads(text), to_json(value), "$", retired_keys)
    return value


def _reject_unknown_keys(raw: Json, known: Json, path: str, retired_keys: tuple[str, ...]) -> None:
    if isinstance(raw, dict) and isinstance(known, dict):
        for key, item in raw.items():
            if key not in known and key not in retired_keys:
                raise CodecError(f"{path}.{key}: unknown key")
            _reject_unknown_keys(item, known.get(key), f"{path}.{key}", retired_keys)
    elif isinstance(raw, list) and isinstance(known, list):
        for number, (item, known_item) in enumerate(zip(raw, known, strict=False)):
            _reject_unknown_keys(item, known_item, f"{path}[{number}]", retired_keys)


def from_json[T](kind: type[T], raw: object) -> T:
    """Convert plain JSON to a value of type `kind`. Raises `CodecError`."""
    target_type: Any = kind
    try:
        value: T = _reader(target_type)(raw)
    except _Mismatch as mismatch:
        raise CodecError(f"${mismatch.path}: {mismatch.problem}") from None
    return value


Reader = Callable[[object], Any]


@cache
def _reader(kind: Any) -> Reader:
    """Return the function that reads values of this type. It is built once per type; dataclass fields are inspected on first use."""
    origin = typing.get_origin(kind)
    if origin in {typing.Union, types.UnionType}:
        return _union_reader(typing.get_args(kind))
    if origin is typing.Annotated:
        return _pattern_reader(*typing.get_args(kind))
    if origin is not None:
        return _generic_reader(origin, typing.get_args(kind))
    if isinstance(kind, type) and dataclasses.is_dataclass(kind):
        return lambda raw: _read_dataclass(kind, raw)
    if isinstance(kind, type) and issubclass(kind, Enum):
        return _enum_reader(kind)
    scalar = _SCALARS.get(kind)
    if scalar is None:
        raise CodecError(f"{kind} is not a supported type")
    return scalar


def _pattern_reader(kind: type[str], pattern: re.Pattern[str]) -> Reader:
    reader = _reader(kind)

    def read(raw: object) -> Any:
        if pattern.fullmatch(reader(raw)) is None:
            raise _Mismatch(f"{_format_value(raw)} does not match {pattern.pattern}")
        return raw

    return read


def _generic_reader(origin: Any, arguments: tuple[Any, ...]) -> Reader:
    if origin is tuple and len(arguments) == 2 and arguments[1] is ...:
        reader = _reader(arguments[0])
        return lambda raw: () if raw == [] else tuple(_read_items(reader, raw))
    if origin is tuple:
        return lambda raw: _read_fixed(arguments, raw)
    if origin is frozenset:
        reader = _reader(arguments[0])
        return lambda raw: frozenset(_read_items(reader, raw))
    if isinstance(origin, type) and issubclass(origin, Mapping):
        if arguments == (str, object):  # every JSON object is one already
            return lambda raw: dict(raw) if isinstance(raw, dict) else _read_mapping(str, object, raw)
        return lambda raw: _read_mapping(arguments[0], arguments[1], raw)
    raise CodecError(f"{origin} is not a supported type")


def _union_reader(members: tuple[Any, ...]) -> Reader:
    readers = [_reader(member) for member in members if member is not type(None)]
    is_optional = len(readers) < len(members)
    first = readers[0]
    if is_optional and len(readers) == 1:
        return lambda raw: None if raw is None else first(raw)

    def read(raw: object) -> Any:
        if raw is None and is_optional:
            return None
        matches = []
        mismatches = []
        for reader in readers:
            try:
                matches.append(reader(raw))
            except _Mismatch as mismatch:
                mismatches.append(mismatch)
        if len(matches) != 1:
            raise _Mismatch("matches several types") if matches else mismatches[0]
        return matches[0]

    return read


def _read_items(reader: Reader, raw: object) -> list[Any]:
    if not isinstance(raw, list):
        raise _Mismatch(f"{_format_value(raw)} is not a list")
    return [_read_child(f"[{number}]", reader, item) for number, item in enumerate(raw)]


def _read_child(segment: str, reader: Reader, raw: object) -> Any:
    try:
        return reader(raw)
    except _Mismatch as mismatch:
        raise mismatch.with_parent(segment) from None


def _read_fixed(kinds: tuple[Any, ...], raw: object) -> tuple[Any, ...]:
    if not isinstance(raw, list) or len(raw) != len(kinds):
        raise _Mismatch(f"{_format_value(raw)} is not a list of {len(kinds)}")
    return tuple(_read_child(f"[{number}]", _reader(kind), item) for number, (kind, item) in enumerate(zip(kinds, raw, strict=True)))


def _read_mapping(key_kind: Any, value_kind: Any, raw: object) -> dict[Any, Any]:
    pairs: list[tuple[Any, ...]]
    if isinstance(raw, dict):
        pairs = list(raw.items())
    else:
        pairs = [_read_fixed((object, object), pair) for pair in _read_items(_reader(object), raw)]
    read_key = _reader(key_kind)
    read_value = _reader(value_kind)
    return {_read_child(f".{key} (key)", read_key, key): _read_child(f".{key}", read_value, item) for key, item in pairs}


def _read_dataclass(kind: Any, raw: object) -> Any:
    if not isinstance(raw, dict):
        raise _Mismatch(f"{_format_value(raw)} is not a valid {kind.__name__}")
    kind = _class_of(kind, raw)
    values: dict[str, Any] = {}
    for name, key, reader, is_required in _field_readers(kind):
        if key in raw:
            try:
                values[name] = reader(raw[key])
            except _Mismatch as mismatch:
                raise mismatch.with_parent(f".{key}") from None
        elif is_required:
            raise _Mismatch(f"{kind.__name__} requires this field", f".{key}")
    return kind(**values)


def _class_of(kind: Any, raw: dict[str, object]) -> Any:
    if not _is_tagged(kind) and not kind.__subclasses__():
        return kind
    by_name = {_stored_name(subclass): subclass for subclass in (kind, *_descendants(kind))}
    name = raw.get(CLASS_KEY, _stored_name(kind) if not _is_tagged(kind) else None)
    if not isinstance(name, str) or name not in by_name:
        raise _Mismatch(f"{_format_value(name)} is not a subclass of {kind.__name__}", f".{CLASS_KEY}")
    return by_name[name]


def _descendants(kind: type[Any]) -> Iterable[type[Any]]:
    """Yield all subclasses. `slots=True` recreates a class, so a name can occur twice; the later one is the real class."""
    for child in kind.__subclasses__():
        yield child
        yield from _descendants(child)


@cache
def _is_tagged(kind: Any) -> bool:
    return any(dataclasses.is_dataclass(base) for base in kind.__mro__[1:])


@cache
def _stored_keys(kind: Any) -> Mapping[str, str]:
    """Return the key under which each field is stored. A renamed field keeps its old name in the metadata `stored_as`."""
    return {field.name: field.metadata.get("stored_as", field.name) for field in dataclasses.fields(kind)}


@cache
def _field_readers(kind: Any) -> tuple[tuple[str, str, Reader, bool], ...]:
    """Return the name, the key and the reader of each field, and whether the field is required."""
    hints = typing.get_type_hints(kind, include_extras=True)
    keys = _stored_keys(kind)
    return tuple(
        (field.name, keys[field.name], _reader(hints[field.name]), field.default is field.default_factory is dataclasses.MISSING)
        for field in dataclasses.fields(kind)
    )


def _enum_reader(kind: type[Enum]) -> Reader:
    members = tuple((member.value, member) for member in kind)

    def read(raw: object) -> Enum:
        for value, member in members:
            if value == raw and type(value) is type(raw):
                return member
        raise _Mismatch(f"{_format_value(raw)} is not one of {', '.join(str(value) for value, _ in members)}")

    return read


def _scalar_reader(accepted: tuple[type, ...], name: str) -> Reader:
    def read(raw: object) -> Any:
        if not isinstance(raw, accepted) or (isinstance(raw, bool) and bool not in accepted):
            raise _Mismatch(f"{_format_value(raw)} is not {name}")
        return raw

    return read


def _read_float(raw: object) -> float:
    if isinstance(raw, int | float) and not isinstance(raw, bool):
        with contextlib.suppress(OverflowError):
            if math.isfinite(raw):
                return float(raw)
    raise _Mismatch(f"{_format_value(raw)} is not a number")


def _read_bytes(raw: object) -> bytes:
    try:
        return base64.b64decode(_scalar_reader((str,), "base64")(raw), validate=True)
    except (binascii.Error, ValueError) as error:
        raise _Mismatch(f"{_format_value(raw)} is not base64") from error


def _format_value(raw: object) -> str:
    return shorten(repr(raw), 60)


_SCALARS: dict[Any, Reader] = {
    type(None): _scalar_reader((type(None),), "null"),
    bool: _scalar_reader((bool,), "true or false"),
    int: _scalar_reader((int,), "an integer"),
    float: _read_float,
    str: _scalar_reader((str,), "a string"),
    bytes: _read_bytes,
    object: lambda raw: raw,
}
