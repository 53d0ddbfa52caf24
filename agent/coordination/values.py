"""The values that nodes store next to a group's lease (votes and bootstrap confirmations), and their encoding.

An unreadable value is treated as absent, and never causes an action.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from functools import lru_cache
from typing import cast

from agent.decision.lease import LeaseRecord, Position, UnreadableRecord, decode_record
from agent.decision.view import Branch
from agent.toolkit.codec import CodecError, dumps, loads

DECODE_CACHE_SIZE = 128
"""The number of decoded values that are cached. All are frozen, so they can be shared."""


@dataclass(frozen=True, slots=True)
class VoteValue:
    """A voter's opinion of the leader's service in one epoch."""

    epoch: int
    down: bool
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class ConsentValue:
    """A member's bootstrap confirmation: its service is read-only and stays so without a lease."""

    incarnation: str
    position: Position | None
    system_identifier: str | None
    history: tuple[Branch, ...] = ()
    replication_id: str = ""
    took_writes: bool = False


def encode(value: object) -> bytes:
    """Encode a value as JSON for storage."""
    return dumps(value)


def decode[T](kind: type[T], value: bytes) -> T | None:
    """Decode a stored value. Return None if it is not a valid value of this type."""
    return cast("T | None", _decode_cached(cast("Hashable", kind), value))


@lru_cache(DECODE_CACHE_SIZE)
def _decode_cached(kind: type[object], value: bytes) -> object | None:
    """Decode with a cache. All keys under a prefix are read after each change, but usually only one value is new."""
    try:
        return loads(kind, value)
    except CodecError:
        return None


@lru_cache(DECODE_CACHE_SIZE)
def decode_lease(value: bytes) -> LeaseRecord | None:
    """Decode a lease record. Return None if this agent cannot read it."""
    try:
        return decode_record(value)
    except UnreadableRecord:
        return None
