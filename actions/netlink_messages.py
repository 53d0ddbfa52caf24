"""The framing of netlink messages and their attributes, for the parts of netlink that quorate encodes itself. No I/O."""

from __future__ import annotations

import struct
from collections.abc import Iterator

ERROR = 0x02
DONE = 0x03
REQUEST = 0x1
DUMP = 0x300
HEADER = struct.Struct("=IHHII")


def pack_message(kind: int, flags: int, sequence: int, body: bytes) -> bytes:
    return HEADER.pack(HEADER.size + len(body), kind, REQUEST | flags, sequence, 0) + body


def split_messages(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield the type, sequence number and body of each message in a datagram."""
    offset = 0
    while offset + HEADER.size <= len(data):
        size, kind, _, sequence, _ = HEADER.unpack_from(data, offset)
        if size < HEADER.size:
            return
        yield kind, sequence, data[offset + HEADER.size : offset + size]
        offset += size + -size % 4


def error_number(body: bytes) -> int:
    """Return the errno in the body of an ERROR or DONE message, which is 0 for success."""
    return -int(struct.unpack_from("=i", body)[0])


def pack_attribute(kind: int, value: bytes) -> bytes:
    size = 4 + len(value)
    return struct.pack("=HH", size, kind) + value + bytes(-size % 4)


def split_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type (without flags) and value of each attribute."""
    offset = 0
    while offset + 4 <= len(data):
        size, kind = struct.unpack_from("=HH", data, offset)
        if size < 4:
            return
        yield kind & 0x3FFF, data[offset + 4 : offset + size]
        offset += size + -size % 4
