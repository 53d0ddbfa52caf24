"""The coordinator contract, which Consul, etcd, the local file and the simulator all implement.

A coordinator is a key-value store for small values. Each value has an index that increases with every write to any key. A transaction
applies all of its operations or none. A session represents one running agent, and can lock keys. When it ends, its locks are released and
the keys remain, with a new index. A session may outlive its agent for any time. Keys, values and transactions are built elsewhere
(`lease.py`). tests/contract/test_coordinator.py runs the same tests against every implementation.

A transaction has three outcomes: Committed, Refused, and `CoordinationError`, which means unknown and requires a read.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from agent.decision.transaction import Entry, Transaction


@dataclass(frozen=True, slots=True)
class Snapshot:
    """All entries under one key prefix at one moment, keyed relative to the coordinator's prefix, with the index at that moment."""

    index: int
    entries: Mapping[str, Entry]


@dataclass(frozen=True, slots=True)
class Committed:
    """The transaction committed, and every key that it wrote has this index. The index is meaningless if it wrote no key."""

    index: int


@dataclass(frozen=True, slots=True)
class Refused:
    """The transaction changed nothing. `operation` counts from 0, and `reason` is the coordinator's message."""

    operation: int
    reason: str


class Coordinator(Protocol):
    """The shared store of all nodes. Every call raises `CoordinationError` when its outcome is unknown."""

    @property
    def description(self) -> str:
        """One line for operators that names the store and the failures that it tolerates."""

    async def identity(self) -> str:
        """Return the store's unique ID. If it changes, the store was replaced, and no node resumes or takes over a lease."""

    async def open_session(self, name: str) -> str:
        """Open a session for this process and return its ID. The name allows orphaned sessions to be found."""

    async def session_is_alive(self, session: str) -> bool:
        """Return whether the session can still lock keys."""

    async def close_session(self, session: str) -> None:
        """End the session and release its locks immediately. Idempotent."""

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        """Run a transaction. Raises `CoordinationError` on a timeout or a lost response, in which case it may have committed."""

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        """Return all entries whose key starts with `key_prefix`. The result is never stale."""

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        """Like `read`, but block until the prefix's index differs from `index` or `timeout_s` has passed."""

    async def close(self) -> None:
        """Release the client's resources. Sessions remain open."""
