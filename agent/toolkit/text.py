"""Formats external text, sizes and system errors for messages. No I/O is done here."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence

from agent.toolkit.security.masking import mask

MAX_LINE_LENGTH = 200
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Characters that a terminal interprets or cannot encode: controls except tab and newline, direction overrides and lone surrogates."""


def without_controls(text: str) -> str:
    """Return the text with each terminal control character replaced by a space."""
    return _CONTROL.sub(" ", text)


def escape_controls(json_text: str) -> str:
    """Return equivalent JSON text with all terminal control characters escaped. `json.dumps` escapes only some of them."""
    return _CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", json_text)


def clean(text: str, max_length: int = MAX_LINE_LENGTH) -> str:
    """Reduce external text to a single printable line of at most `max_length` characters, without secrets."""
    return single_line(mask(text[: 10 * max_length]), max_length)


def single_line(text: str, max_length: int = MAX_LINE_LENGTH) -> str:
    """Like `clean`, but nothing is masked. It is for names that are compared or stored, and for pure code."""
    line = " ".join("".join(character if character.isprintable() else " " for character in text[: 10 * max_length]).split())
    return shorten(line, max_length)


def shorten(text: str, max_length: int) -> str:
    """Truncate the text to `max_length` characters, ending with an ellipsis if any were removed."""
    return text if len(text) <= max_length else f"{text[: max_length - 1]}\u2026"


def abridged(items: Sequence[object], limit: int) -> str:
    """List the first `limit` items, and say how many more there are."""
    more = f" and {len(items) - limit} more" if len(items) > limit else ""
    return ", ".join(map(str, items[:limit])) + more


def enumeration(items: Sequence[str]) -> str:
    """Return "a", "a and b", or "a, b and c"."""
    return " and ".join(filter(None, (", ".join(items[:-1]), *items[-1:])))


def as_suffix(text: str) -> str:
    """Return the cleaned text after a colon, for appending to a message, or "" if it is empty."""
    line = clean(text)
    return f": {line}" if line else ""


def format_lsn(lsn: int) -> str:
    """Format an LSN as Postgres prints it."""
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def size_text(size_bytes: int) -> str:
    """Format a rounded size for display, such as `512 B` or `15.3 MiB`."""
    for unit, factor in (("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if size_bytes >= factor:
            return f"{size_bytes / factor:.1f} {unit}"
    return f"{size_bytes} B"


def reason_of(error: OSError) -> str:
    """Return the operating system's message for an error. asyncio replaces `strerror` with its own text."""
    if error.errno is not None and error.errno > 0 and type(error).__module__ != "ssl":  # TLS errors have their own numbering
        return os.strerror(error.errno)
    return clean(error.strerror or str(error)) or type(error).__name__


def pluralise(number: int, noun: str) -> str:
    """Return a count with its noun, such as `1 standby` or `2 standbys`. The plural only adds an s."""
    return f"{number} {noun}{'s' * (number != 1)}"
