"""The simulated coordinator's state machine: keys, sessions and an index, changed by serial transactions. It has no notion of time.

When a session ends, its keys are unlocked and their index advances.
"""

from dataclasses import dataclass, field, replace

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_effect import apply_transaction
from agent.decision.transaction import Entry, Transaction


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
        outcome = apply_transaction(transaction, self.entries, self.sessions, self.index + 1)
        if isinstance(outcome, Refused):
            return outcome
        self.entries = outcome
        self.index += 1
        return Committed(self.index)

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
