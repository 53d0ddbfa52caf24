"""Parses and formats durations and sizes with units. Pure.

A bare number is always rejected, because `timeout: 30` could mean seconds or milliseconds. Errors never quote the input, which may come
from an environment variable that holds a secret. The loader adds it where that is safe.
"""

from __future__ import annotations

import difflib
import re
from decimal import Decimal

SECONDS_PER_UNIT = {
    "ms": Decimal("0.001"),
    "s": Decimal(1),
    "m": Decimal(60),
    "h": Decimal(3600),
    "d": Decimal(86400),
    "w": Decimal(604800),
}
BYTES_PER_UNIT = {"B": 1, "kB": 1000, "KiB": 1 << 10, "MB": 1000**2, "MiB": 1 << 20, "GB": 1000**3, "GiB": 1 << 30}
MAX_DURATION_S = 365 * 24 * 3600.0
MAX_SIZE_BYTES = 1 << 60

_QUANTITY = re.compile(r" *([0-9]{1,20}(?:\.[0-9]{1,9})?) *([A-Za-z]*) *", re.ASCII)

DURATION_PATTERN = r"^[0-9]+(\.[0-9]+)?(ms|s|m|h|d|w)$"
SIZE_PATTERN = r"^[0-9]+(\.[0-9]+)?(B|kB|KiB|MB|MiB|GB|GiB)$"
_DURATION_EXPECTED = "expected a duration with a unit, such as 500ms, 5s, 2m or 1h"
_SIZE_EXPECTED = "expected a size with a unit, such as 64kB, 16MiB or 1GiB"


def parse_duration_s(value: object) -> float:
    """Parse a duration such as `500ms`, `1.5h` or `30d` into seconds. A float is already parsed, and is returned. Raises ValueError."""
    if isinstance(value, float):
        return value
    number, unit = _quantity(value, tuple(SECONDS_PER_UNIT), _DURATION_EXPECTED)
    seconds = float(number * SECONDS_PER_UNIT[unit])
    if seconds > MAX_DURATION_S:
        raise ValueError("expected a duration of at most 365 days (8760h)")
    return seconds


def parse_size_bytes(value: object) -> int:
    """Parse a size such as `64kB` or `1.5GiB` into bytes. Raises ValueError if it is invalid or not a whole number of bytes."""
    number, unit = _quantity(value, tuple(BYTES_PER_UNIT), _SIZE_EXPECTED)
    size_bytes = number * BYTES_PER_UNIT[unit]
    if size_bytes != size_bytes.to_integral_value():
        raise ValueError("expected a whole number of bytes")
    if size_bytes > MAX_SIZE_BYTES:
        raise ValueError("expected a size of at most 2^60 bytes")
    return int(size_bytes)


def format_duration(seconds: float) -> str:
    """Format a duration in the largest unit that needs no fraction, or else in ms. `parse_duration_s` restores the exact value."""
    exact = Decimal(repr(float(seconds)))
    for unit in ("h", "m", "s", "ms"):
        amount = exact / SECONDS_PER_UNIT[unit]
        if amount == amount.to_integral_value() and amount >= 1:
            return f"{amount.to_integral_value():f}{unit}"
    return f"{(exact * 1000).normalize():f}ms" if exact else "0s"


def format_elapsed(seconds: float) -> str:
    """Format a duration for display, like `42 s`, `5 min`, `3 h` or `12 days`."""
    if seconds < 120:
        return f"{seconds:.0f} s"
    if seconds < 7200:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.0f} h" if seconds < 3 * 86400 else f"{seconds / 86400:.0f} days"


def format_precisely(seconds: float) -> str:
    """Format a duration in its two largest units, such as `43m 12s`."""
    if abs(seconds) < 59.95:
        return f"{seconds:.1f}s"
    minutes, whole_seconds = divmod(round(abs(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    text = f"{days}d {hours}h" if days else f"{hours}h {minutes}m" if hours else f"{minutes}m {whole_seconds}s"
    return f"-{text}" if seconds < 0 else text


def format_size(size_bytes: int) -> str:
    """Format a size in the largest unit that needs no fraction. `parse_size_bytes` restores the exact value."""
    for unit, factor in sorted(BYTES_PER_UNIT.items(), key=lambda pair: -pair[1]):
        if size_bytes >= factor and size_bytes % factor == 0:
            return f"{size_bytes // factor}{unit}"
    return f"{size_bytes}B"


def _quantity(value: object, units: tuple[str, ...], expected: str) -> tuple[Decimal, str]:
    if isinstance(value, bool) or not isinstance(value, (str, int)):
        raise ValueError(expected)  # noqa: TRY004 pydantic reports ValueError, not TypeError
    matched = _QUANTITY.fullmatch(str(value))
    if matched is None:
        raise ValueError(expected)
    number, unit = matched.groups()
    if not unit:
        raise ValueError(f"{expected}; a bare number needs its unit")
    if unit not in units:
        raise ValueError(expected + _suggestion(unit, units))
    return Decimal(number), unit


def _suggestion(unit: str, units: tuple[str, ...]) -> str:
    by_lower = {name.lower(): name for name in units}
    matches = difflib.get_close_matches(unit.lower(), tuple(by_lower), n=1, cutoff=0.6)
    return f" (did you mean {by_lower[matches[0]]}?)" if matches else ""
