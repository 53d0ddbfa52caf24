"""The last 24 hours of each check, in a fixed number of bytes, and their stored form. Pure.

Each check has a ring of half-hour periods. A period counts the runs by the check's status after rise and fall, and sums their durations.
"""

from __future__ import annotations

import hashlib
import struct
import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from checks.base import Status

PERIOD_S = 1800
PERIODS = 48
MAGIC = b"quorate check history 1\n"
_STATUSES = (Status.HEALTHY, Status.DEGRADED, Status.UNHEALTHY, Status.UNKNOWN)
_PERIOD = struct.Struct("<I4Hf")
"""One period: its number since 1970, the run count for each of _STATUSES, and the total seconds of the runs that were not unknown."""
_MAX_RUNS = 0xFFFF
_RING_BYTES = PERIODS * _PERIOD.size
_KEY_BYTES = 16
_CHECKSUM = struct.Struct("<I")
RECORD_BYTES = _KEY_BYTES + _RING_BYTES


@dataclass(frozen=True, slots=True)
class Day:
    """The last 24 hours of a check, by half hour. The current one is last."""

    availability_ratio: float | None
    """The share of all runs after which it was healthy or degraded. None without a run."""
    states: str
    """A letter per period, for its worst status: `u`nhealthy, `d`egraded, `?` for unknown, `h`ealthy, or `-` without a run."""
    latencies_s: tuple[float | None, ...]
    """The mean duration of a run in each period."""


def day_of(ring: bytes, wall_s: float) -> Day:
    """Summarise the last 24 hours of a check's results from its ring buffer.

    Periods that lie in the future, for example because the clock was set back, are ignored.
    """
    first = int(wall_s // PERIOD_S) - PERIODS + 1
    states = ["-"] * PERIODS
    latencies_s: list[float | None] = [None] * PERIODS
    available_runs = 0
    all_runs = 0
    for number, healthy, degraded, unhealthy, unknown, total_s in _PERIOD.iter_unpack(ring):
        if number and 0 <= number - first < PERIODS:
            runs = healthy + degraded + unhealthy
            states[number - first] = _worst_state(degraded, unhealthy, unknown)
            latencies_s[number - first] = total_s / runs if runs else None
            available_runs += healthy + degraded
            all_runs += runs + unknown
    return Day(available_runs / all_runs if all_runs else None, "".join(states), tuple(latencies_s))


def _worst_state(degraded: int, unhealthy: int, unknown: int) -> str:
    """Return the letter that represents a period's worst result in `Day.states`, given its number of runs with each status."""
    if unhealthy:
        return "u"
    if degraded:
        return "d"
    return "?" if unknown else "h"


class CheckHistory:
    """The rings of one node's checks."""

    def __init__(self) -> None:
        self._rings: dict[str, bytearray] = {}

    def track(self, names: Iterable[str], stored: Mapping[bytes, bytes]) -> None:
        """Keep a history for the named checks, and discard the history of all other checks.

        A newly tracked check continues from its ring buffer in `stored`, if there is one.
        """
        self._rings = {name: self._rings.get(name) or bytearray(stored.get(_key(name), _RING_BYTES)) for name in names}

    def record(self, name: str, status: Status, latency_s: float, wall_s: float) -> None:
        """Count one run."""
        ring = self._rings.get(name)
        number = int(wall_s // PERIOD_S)
        if ring is None or number <= 0:
            return
        offset = number % PERIODS * _PERIOD.size
        stored_number, *runs, total_s = _PERIOD.unpack_from(ring, offset)
        if stored_number != number:
            runs = [0] * len(_STATUSES)
            total_s = 0.0
        if sum(runs) < _MAX_RUNS:
            runs[_STATUSES.index(status)] += 1
            _PERIOD.pack_into(ring, offset, number, *runs, total_s + (0.0 if status is Status.UNKNOWN else latency_s))

    def ring(self, name: str) -> bytes:
        """Return a copy of the ring buffer with the check's history, for `day_of`, or empty bytes if the check is unknown."""
        return bytes(self._rings.get(name, b""))

    def encode(self) -> bytes:
        """Return the stored form: MAGIC, a record of RECORD_BYTES for each check, and a checksum."""
        body = b"".join((MAGIC, *(_key(name) + ring for name, ring in self._rings.items())))
        return body + _CHECKSUM.pack(zlib.crc32(body))


def decode(content: bytes) -> Mapping[bytes, bytes] | None:
    """Parse the output of `encode` into the checks' ring buffers, or return None if it is damaged or has another format."""
    body = content[: -_CHECKSUM.size]
    checksum = content[-_CHECKSUM.size :]
    if not body.startswith(MAGIC) or (len(body) - len(MAGIC)) % RECORD_BYTES or checksum != _CHECKSUM.pack(zlib.crc32(body)):
        return None
    starts = range(len(MAGIC), len(body), RECORD_BYTES)
    return {body[start : start + _KEY_BYTES]: body[start + _KEY_BYTES : start + RECORD_BYTES] for start in starts}


def _key(name: str) -> bytes:
    return hashlib.blake2s(name.encode(), digest_size=_KEY_BYTES).digest()
