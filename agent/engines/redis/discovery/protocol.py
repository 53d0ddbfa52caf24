"""The server's side of the Redis protocol: parses requests, and encodes replies in RESP2 or RESP3. No I/O.

hiredis is not used, because it parses neither inline requests nor within a size limit, and has no encoder for replies.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

MAX_REQUEST_BYTES = 4096
MAX_ARGUMENTS = 64

_LENGTH = re.compile(rb"([*$])(0|[1-9][0-9]{0,8})\r\n")
_INCOMPLETE_LENGTH = re.compile(rb"(?:[*$](?:[0-9]{1,9}\r?)?)?")


class ProtocolError(Exception):
    """The request is malformed or too large. The connection must be closed."""


@dataclass(frozen=True, slots=True)
class Status:
    """A simple string, or an error if `is_error`. The text must not come from the client."""

    text: str
    is_error: bool = False


@dataclass(frozen=True, slots=True)
class Push:
    """A message for a subscriber."""

    items: Sequence[Value]


type Value = "Status | Push | str | bytes | int | Sequence[Value] | Mapping[str, Value] | None"


def parse_request(data: bytes) -> tuple[list[bytes], int] | None:
    """Return the arguments of the first request and its length, or None if it is incomplete. Raises ProtocolError."""
    data = data[:MAX_REQUEST_BYTES]
    request = _parse_array(data) if data.startswith(b"*") else _parse_inline(data)
    if request is None and len(data) == MAX_REQUEST_BYTES:
        raise ProtocolError(f"a request may have at most {MAX_REQUEST_BYTES} bytes")
    if request is not None and len(request[0]) > MAX_ARGUMENTS:
        raise ProtocolError(f"a request may have at most {MAX_ARGUMENTS} arguments")
    return request


def _parse_inline(data: bytes) -> tuple[list[bytes], int] | None:
    """Parse a line of words, as health checks send it."""
    line, newline, _ = data.partition(b"\n")
    return (line.split(), len(line) + 1) if newline else None


def _parse_array(data: bytes) -> tuple[list[bytes], int] | None:
    header = _parse_length(data, 0, b"*")
    if header is None:
        return None
    count, offset = header
    arguments = []
    for _ in range(count):
        header = _parse_length(data, offset, b"$")
        if header is None:
            return None
        length, start = header
        offset = start + length + 2
        if offset > len(data):
            return None
        if data[offset - 2 : offset] != b"\r\n":
            raise ProtocolError("expected CRLF after an argument")
        arguments.append(data[start : offset - 2])
    return arguments, offset


def _parse_length(data: bytes, offset: int, prefix: bytes) -> tuple[int, int] | None:
    """Return the length that a header announces and the offset after it, or None if the header is incomplete."""
    header = _LENGTH.match(data, offset)
    if header is None and _INCOMPLETE_LENGTH.fullmatch(data, offset):
        return None
    if header is None or header[1] != prefix:
        raise ProtocolError(f"expected {prefix.decode()} and a length")
    if int(header[2]) > MAX_REQUEST_BYTES:
        raise ProtocolError(f"a request may have at most {MAX_REQUEST_BYTES} bytes")
    return int(header[2]), header.end()


def encode(value: Value, version: int) -> bytes:
    """Return a reply in the given version of the protocol. RESP2 has arrays in place of maps and pushes."""
    if isinstance(value, Status):
        return (b"-" if value.is_error else b"+") + value.text.encode() + b"\r\n"
    if isinstance(value, str | bytes):
        content = value.encode() if isinstance(value, str) else value
        return b"$%d\r\n%b\r\n" % (len(content), content)
    if isinstance(value, int):
        return b":%d\r\n" % value
    if value is None:
        return b"_\r\n" if version == 3 else b"*-1\r\n"
    if isinstance(value, Mapping):
        items: Sequence[Value] = [item for pair in value.items() for item in pair]
        header = b"%%%d" % len(value) if version == 3 else b"*%d" % len(items)
    else:
        items = value.items if isinstance(value, Push) else value
        header = (b">%d" if version == 3 and isinstance(value, Push) else b"*%d") % len(items)
    return header + b"\r\n" + b"".join(encode(item, version) for item in items)
