"""The simulated coordinator's state machine: keys, sessions and an index, changed by serial transactions. It has no notion of time.

The semantics are Consul's, which tests/contract/test_coordinator.py checks for all coordinators. A transaction is atomic, and every write
gets the next index. `cas` keeps the lock, while `lock` and `unlock` change it. When a session ends, its keys are unlocked and their index
advances.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.decision.transaction import Entry, Operation, Transaction, Verb


@dataclass(frozen=True, slots=True)
class StoreBackup:
    """A backup of the store."""

    index: int
    entries: dict[str, Entry]
    sessions: frozenset[str]


@dataclass(slots=True)
class Store:
    """The key-value store. `entries` is replaced and never modified, so a reader's copy stays valid."""

    index: int = 1
    entries: dict[str, Entry] = field(default_factory=dict)
    sessions: set[str] = field(default_factory=set)
    _snapshot: Snapshot | None = None

    def run(self, transaction: Transaction) -> Committed | Refused:
        """Apply the transaction atomically."""
        entries = dict(self.entries)
        index = self.index + 1
        for number, operation in enumerate(transaction):
            refusal = self._apply(entries, operation, index)
            if refusal:
                return Refused(number, f"{operation.verb} {operation.key}: {refusal}")
        self.entries = entries
        self.index = index
        return Committed(index)

    def _apply(self, entries: dict[str, Entry], op: Operation, index: int) -> str:
        """Apply one operation to `entries`. Return why it was refused, or an empty string if it succeeded."""
        entry = entries.get(op.key)
        refusal = self._check_operation(entry, op)
        if refusal:
            return refusal
        if op.verb in (Verb.CHECK_INDEX, Verb.CHECK_NOT_EXISTS, Verb.CHECK_SESSION):
            return ""
        if op.verb is Verb.DELETE_CAS:
            entries.pop(op.key, None)
            return ""
        if op.verb is Verb.LOCK:
            session = op.session
        elif op.verb is Verb.UNLOCK or entry is None:
            session = None
        else:
            session = entry.session
        entries[op.key] = Entry(b"" if op.value is None else op.value, index, session)
        return ""

    def _check_operation(self, entry: Entry | None, op: Operation) -> str:
        index = 0 if entry is None else entry.index
        holder = None if entry is None else entry.session
        match op.verb:
            case Verb.CHECK_INDEX if entry is None or index != op.index:
                return "the index does not match"
            case Verb.DELETE_CAS if entry is not None and index != op.index:
                return "the index does not match"
            case Verb.CHECK_NOT_EXISTS if entry is not None:
                return "it exists"
            case Verb.CHECK_SESSION if entry is None or holder != op.session:
                return "it is not locked by this session"
            case Verb.CAS if index != op.index:
                return "the index does not match"
            case Verb.LOCK if op.session not in self.sessions:
                return "the session is dead"
            case Verb.LOCK if holder not in (None, op.session):
                return "another session holds it"
            case Verb.UNLOCK if entry is None or holder != op.session:
                return "it is not locked by this session"
        return ""

    def snapshot(self) -> Snapshot:
        cached = self._snapshot
        if cached is None or cached.index != self.index or cached.entries is not self.entries:
            cached = self._snapshot = Snapshot(self.index, self.entries)
        return cached

    def end_session(self, session: str) -> None:
        """End a session with Consul's `release` behaviour: its keys are unlocked and keep their values, and their index advances."""
        if session not in self.sessions:
            return
        self.sessions.discard(session)
        self.index += 1
        unlocked = {key: replace(entry, session=None, index=self.index) for key, entry in self.entries.items() if entry.session == session}
        if unlocked:
            self.entries = self.entries | unlocked

    def delete(self, key: str) -> None:
        """Delete a key, as an operator might."""
        self.index += 1
        self.entries = {name: entry for name, entry in self.entries.items() if name != key}

    # ------------------------------------------------------------------ backups

    def take_backup(self) -> StoreBackup:
        return StoreBackup(self.index, self.entries, frozenset(self.sessions))

    def restore(self, backup: StoreBackup) -> None:
        """Restore the keys, indexes and sessions of a backup, including sessions that have ended since."""
        self.index = backup.index
        self.entries = backup.entries
        self.sessions = set(backup.sessions)
