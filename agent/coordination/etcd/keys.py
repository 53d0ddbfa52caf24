"""How the contract's keys, locks and sessions are stored in etcd, and how its transactions become etcd's. Pure.

PREFIX/KEY              the value, unchanged. Its index is its `mod_revision`.
PREFIX/_locks/KEY       the session that locks the key. It changes only together with the key.
PREFIX/_sessions/ID     the name of a live session.
PREFIX/_deleted/TOP/    written with every deletion under TOP/, so that the index of a key prefix never falls.

In etcd, a comparison cannot see the writes of its own transaction, and a failure does not say which comparison failed. A transaction is
therefore evaluated here, against a state of its keys, and etcd applies the result only if that state is current. The first state is the one
that the transaction itself expects, so a write usually takes one request. If that state is wrong, etcd returns the current one instead.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.coordination.coordinator import Refused, Snapshot
from agent.coordination.etcd import requests
from agent.coordination.etcd.requests import Pair, Part, TransactionResult
from agent.coordination.transaction_effect import apply_transaction
from agent.decision.transaction import Entry, Transaction, Verb
from agent.toolkit.clients.cluster_request import Request

_NEW_INDEX = -1
"""Marks the entries that a transaction writes. etcd chooses their index."""


@dataclass(frozen=True, slots=True)
class State:
    """Everything on which the outcome of one transaction depends. No operation depends on a value."""

    indexes: Mapping[str, int]
    """0 for a key that does not exist. A key that is only set is not listed."""
    holders: Mapping[str, str]
    live_sessions: frozenset[str]


def expected_state(transaction: Transaction) -> State:
    """Return the state that the first operations on each key ask for."""
    operations = [operation for operation in reversed(transaction) if operation.verb is not Verb.SET]
    indexes = {operation.key: 0 for operation in operations}
    indexes |= {operation.key: operation.index for operation in operations if operation.index is not None}
    holders = {operation.key: operation.session or "" for operation in operations if operation.verb in (Verb.CHECK_SESSION, Verb.UNLOCK)}
    return State(indexes, holders, frozenset(operation.session or "" for operation in operations if operation.verb is Verb.LOCK))


class Keys:
    """The etcd keys under one configured prefix."""

    def __init__(self, prefix: str) -> None:
        self.root = f"{prefix}/"
        self.locks = f"{prefix}/_locks/"
        self.sessions = f"{prefix}/_sessions/"
        self._deleted = f"{prefix}/_deleted/"

    def _tombstone(self, key: str) -> str:
        top, slash, _ = key.partition("/")
        return self._deleted + top + slash

    # ------------------------------------------------------------------ reading

    def read(self, key_prefix: str) -> Request[TransactionResult]:
        prefixes = (self.root + key_prefix, self.locks + key_prefix, self._tombstone(key_prefix))
        return requests.transaction([requests.get_prefix(prefix) for prefix in prefixes])

    def snapshot(self, pairs: Mapping[str, Pair]) -> Snapshot:
        """Convert the response to `read`."""
        entries = {
            key: Entry(pair.value, pair.revision, self._holder(key, pairs))
            for name, pair in pairs.items()
            if not name.startswith((self.locks, self.sessions, self._deleted)) and (key := name.removeprefix(self.root))
        }
        return Snapshot(max((pair.revision for pair in pairs.values()), default=1), entries)

    def _holder(self, key: str, pairs: Mapping[str, Pair]) -> str | None:
        lock = pairs.get(self.locks + key)
        return None if lock is None else lock.value.decode(errors="replace")

    # ------------------------------------------------------------------ transactions

    def read_state(self, expected: State) -> list[Part]:
        """Return the requests for the current counterpart of `expected`."""
        return [
            *(requests.get(self.root + key, with_value=False) for key in expected.indexes),
            *(requests.get(self.locks + key) for key in expected.indexes),
            *(requests.get(self.sessions + session) for session in expected.live_sessions),
        ]

    def state(self, expected: State, pairs: Mapping[str, Pair]) -> State:
        """Convert the response to `read_state`."""
        return State(
            {key: pairs.get(self.root + key, Pair(b"", 0)).revision for key in expected.indexes},
            {key: holder for key in expected.indexes if (holder := self._holder(key, pairs)) is not None},
            frozenset(session for session in expected.live_sessions if self.sessions + session in pairs),
        )

    def comparisons(self, state: State) -> Iterator[Part]:
        """Yield the comparisons that hold only if `state` is current."""
        for key, index in state.indexes.items():
            yield requests.has_revision(self.root + key, index)
            holder = state.holders.get(key)
            yield requests.has_revision(self.locks + key, 0) if holder is None else requests.has_value(self.locks + key, holder)
        yield from (requests.exists(self.sessions + session) for session in state.live_sessions)

    def writes(self, transaction: Transaction, state: State) -> list[Part] | Refused:
        """Return what the transaction changes in this state, with one request for each etcd key, as etcd requires."""
        before = {key: Entry(b"", index, state.holders.get(key)) for key, index in state.indexes.items() if index}
        after = apply_transaction(transaction, before, state.live_sessions, _NEW_INDEX)
        if isinstance(after, Refused):
            return after
        written = {key: entry for key, entry in after.items() if entry.index == _NEW_INDEX}
        deleted = before.keys() - after.keys()
        parts = [requests.put(self.root + key, entry.value) for key, entry in written.items()]
        parts += [requests.delete(self.root + key) for key in deleted]
        parts += [requests.put(tombstone, b"") for tombstone in {self._tombstone(key) for key in deleted}]
        for key, holder in ({key: entry.session for key, entry in written.items()} | dict.fromkeys(deleted)).items():
            if holder != state.holders.get(key):
                parts.append(requests.delete(self.locks + key) if holder is None else requests.put(self.locks + key, holder))
        return parts

    def unlock(self, key: str, session: str) -> Request[TransactionResult]:
        """Build a request that releases the key if the session still locks it, and keeps its value."""
        only_if = (requests.has_value(self.locks + key, session), requests.exists(self.root + key))
        return requests.transaction((requests.touch(self.root + key), requests.delete(self.locks + key)), only_if=only_if)
