"""Option types shared by all configuration models: durations, sizes and absolute paths."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, PlainSerializer, PlainValidator, WithJsonSchema

from agent.toolkit.units import DURATION_PATTERN, SIZE_PATTERN, format_duration, format_size, parse_duration_s, parse_size_bytes


def require_absolute(path: Path) -> Path:
    """Return the path, or raise ValueError if it is relative. A configuration must not depend on the daemon's working directory."""
    if not path.is_absolute():
        hint = "; a variable is written ${HOME}" if str(path)[:1] in "~$" else ""
        raise ValueError(f"expected an absolute path, one that begins with /{hint}")
    return path


def normalise(parse: Callable[[str], object], text: str, expected: str, *, is_valid: bool = True) -> str:
    """Return the text as `parse` formats it. Raises ValueError with the message `expected` if parsing fails or `is_valid` is False."""
    with contextlib.suppress(ValueError):
        if is_valid:
            return str(parse(text))
    raise ValueError(expected)


def _duration_or_never(value: object) -> float | Literal["never"]:
    if value == "never":
        return "never"
    try:
        seconds = parse_duration_s(value)
    except ValueError as error:
        raise ValueError(f"{error}; for no limit, write never") from None
    if not seconds > 0:
        raise ValueError("expected more than 0; for no limit, write never")
    return seconds


AbsolutePath = Annotated[Path, AfterValidator(require_absolute)]
DurationOrZero = Annotated[
    float,
    BeforeValidator(parse_duration_s),
    Field(ge=0),
    PlainSerializer(format_duration, when_used="json"),
    WithJsonSchema({"type": "string", "pattern": DURATION_PATTERN, "examples": ["0s", "5s"]}),
]
Duration = Annotated[
    float,
    BeforeValidator(parse_duration_s),
    Field(gt=0),
    PlainSerializer(format_duration, when_used="json"),
    WithJsonSchema({"type": "string", "pattern": DURATION_PATTERN, "examples": ["500ms", "5s", "2m"]}),
]
"""Seconds, written with a unit: 500ms, 5s, 2m, 1h."""
DurationOrNever = Annotated[
    float | Literal["never"],
    PlainValidator(_duration_or_never),
    PlainSerializer(lambda value: value if value == "never" else format_duration(value), return_type=str, when_used="json"),
    WithJsonSchema({"type": "string", "anyOf": [{"pattern": DURATION_PATTERN}, {"const": "never"}], "examples": ["5s", "never"]}),
]
Size = Annotated[
    int,
    BeforeValidator(parse_size_bytes),
    Field(ge=0),
    PlainSerializer(format_size, when_used="json"),
    WithJsonSchema({"type": "string", "pattern": SIZE_PATTERN, "examples": ["64kB", "16MiB", "1GiB"]}),
]
"""Bytes, written with a unit: B, kB, KiB, MB, MiB, GB, GiB."""
