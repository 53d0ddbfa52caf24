"""Reads the file `check-history` of versions 0.2.0 and 0.3.0. Pure.

It has MAGIC, a record for each check, and a CRC-32. A record is a hash of the name and 48 half hours, each with its number since 1970, the
number of runs with each status, and the total duration of those that were not unknown.
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from agent.monitoring.availability.report import HALF_HOUR_MS
from agent.monitoring.availability.spans import NOT_RECORDED, Span

FILE_NAME = "check-history"
MAX_FILE_BYTES = 32 << 20
MAGIC = b"quorate check history 1\n"
_HALF_HOUR = struct.Struct("<I4Hf")
_KEY_BYTES = 16
_RECORD_BYTES = _KEY_BYTES + 48 * _HALF_HOUR.size
_CHECKSUM = struct.Struct("<I")


class HalfHour(NamedTuple):
    """Half an hour of one check."""

    check: str
    span: Span
    runs: int
    total_latency_s: float


def read_half_hours(content: bytes, intervals_s: Mapping[str, float], wall_ms: int) -> Iterator[HalfHour]:
    """Yield the past half hours of these checks, in which each run stands for the check's interval. Raise ValueError if it is damaged."""
    body = content[: -_CHECKSUM.size]
    if not body.startswith(MAGIC) or (len(body) - len(MAGIC)) % _RECORD_BYTES or not content.endswith(_CHECKSUM.pack(zlib.crc32(body))):
        raise ValueError("the file is damaged")
    names = {hashlib.blake2s(name.encode(), digest_size=_KEY_BYTES).digest(): name for name in intervals_s}
    for offset in range(len(MAGIC), len(body), _RECORD_BYTES):
        name = names.get(body[offset : offset + _KEY_BYTES])
        if name is not None:
            yield from _of_check(name, body[offset + _KEY_BYTES : offset + _RECORD_BYTES], intervals_s[name], wall_ms)


def _of_check(name: str, record: bytes, interval_s: float, wall_ms: int) -> Iterator[HalfHour]:
    for number, healthy, degraded, unhealthy, unknown, total_latency_s in _HALF_HOUR.iter_unpack(record):
        counts = (healthy, degraded, unhealthy, unknown)
        start_ms = number * HALF_HOUR_MS
        end_ms = min(start_ms + HALF_HOUR_MS, wall_ms)
        if any(counts) and start_ms < end_ms:
            run_ms = min(interval_s * 1000, (end_ms - start_ms) / sum(counts))
            outage = (1, NOT_RECORDED, "imported from an earlier version") if unhealthy else (0, "", "")
            span = Span._make((start_ms, end_ms, *(int(count * run_ms) for count in counts), 0, *outage))
            yield HalfHour(name, span, healthy + degraded + unhealthy, total_latency_s)
