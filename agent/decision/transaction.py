"""Transactions and entries of the coordinator, as values. A coordinator implementation executes them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Verb(StrEnum):
    """The type of an operation in a transaction, named as in Consul."""

    CHECK_INDEX = "check-index"
    """Fails unless the key exists with exactly this index."""
    CHECK_NOT_EXISTS = "check-not-exists"
    """Fails if the key exists."""
    CHECK_SESSION = "check-session"
    """Fails unless the key is locked by this session."""
    CAS = "cas"
    """Writes the value if the key's index is this one (0: if it does not exist). Keeps the lock."""
    LOCK = "lock"
    """Writes the value and locks the key; fails if another session holds it or if this session is dead."""
    UNLOCK = "unlock"
    """Writes the value and releases the key; fails unless this session holds it.

    The value may be omitted only if a later operation of the same transaction locks or sets the key. Otherwise Consul would leave the key
    empty, which no reader may ever see.
    """
    SET = "set"
    """Writes the value unconditionally. Never used for a lease or a vote."""
    DELETE_CAS = "delete-cas"
    """Deletes the key if its index is this one."""


@dataclass(frozen=True, slots=True)
class Operation:
    """One step of a transaction. `key` is relative to the coordinator's prefix."""

    verb: Verb
    key: str
    index: int | None = None
    session: str | None = None
    value: bytes | None = None


Transaction = tuple[Operation, ...]
"""Operations that commit atomically. There may be at most 64, with 256 KiB of values in total (transaction_limits.py)."""


@dataclass(frozen=True, slots=True)
class Entry:
    """One stored value. `session` is the one that locks the key, if any."""

    value: bytes
    index: int
    session: str | None = None
