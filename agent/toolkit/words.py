"""Formats external text, sizes and system errors for messages. Pure."""

from __future__ import annotations

import os
import re

LONGEST = 200
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""What a terminal would obey or cannot encode: control characters except tab and newline, direction overrides and lone surrogates."""


def without_controls(text: str) -> str:
    """The text with a space for each character that a terminal would obey."""
    return _CONTROL.sub(" ", text)


def escape_controls(json_text: str) -> str:
    """The same JSON value with those characters escaped. `json.dumps` escapes only some of them."""
    return _CONTROL.sub(lambda found: f"\\u{ord(found[0]):04x}", json_text)


def clean(text: str, most: int = LONGEST) -> str:
    """Text from outside as one bounded printable line."""
    line = " ".join("".join(character if character.isprintable() else " " for character in text[: 10 * most]).split())
    return shorten(line, most)


def shorten(text: str, most: int) -> str:
    """At most `most` characters, of which the last is an ellipsis if any were cut."""
    return text if len(text) <= most else f"{text[: most - 1]}\u2026"


def quoted(text: str) -> str:
    """The same behind a colon; empty: nothing was said."""
    said = clean(text)
    return f": {said}" if said else ""


def format_lsn(lsn: int) -> str:
    """As Postgres writes it."""
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def size_text(size_bytes: int) -> str:
    """A size for people, rounded: `512 B`, `15.3 MiB`."""
    for unit, factor in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size_bytes >= factor:
            return f"{size_bytes / factor:.1f} {unit}"
    return f"{size_bytes} B"


def reason_of(error: OSError) -> str:
    """The system's own words for what went wrong; asyncio puts others there."""
    if error.errno is not None and error.errno > 0 and type(error).__module__ != "ssl":  # TLS has numbers of its own
        return os.strerror(error.errno)
    return clean(error.strerror or str(error)) or type(error).__name__


def counted(number: int, noun: str) -> str:
    """`1 standby` or `2 standbys`, for a noun whose plural only adds an s."""
    return f"{number} {noun}{'s' * (number != 1)}"
