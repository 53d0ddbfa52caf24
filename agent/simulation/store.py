"""The simulated coordinator's state machine: keys, sessions and an index, changed by serial transactions. It has no notion of time.

The semantics are Consul's as tests/contract/test_coordinator.py holds them for all coordinators: all or nothing; every write takes the next
index; `cas` keeps the lock, `lock` and `unlock` change it; a session that ends releases its keys and moves their index.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.decision.transaction import Entry, Operation, Transaction, Verb


@dataclass(frozen=True, slots=True)
class Image:
    """A snapshot of the store."""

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
        """Do all of it, or nothing."""
        work = dict(self.entries)
        index = self.index + 1
        for number, operation in enumerate(transaction):
            refusal = self._apply(work, operation, index)
            if refusal:
                return Refused(number, f"{operation.verb} {operation.key}: {refusal}")
        self.entries = work
        self.index = index
        return Committed(index)

    def _apply(self, work: dict[str, Entry], op: Operation, index: int) -> str:
        """Why this step cannot be done; empty: it was."""
        entry = work.get(op.key)
        if refusal := self._objection(entry, op):
            return refusal
        if op.verb in (Verb.CHECK_INDEX, Verb.CHECK_NOT_EXISTS, Verb.CHECK_SESSION):
            return ""
        if op.verb is Verb.DELETE_CAS:
            work.pop(op.key, None)
            return ""
        session = op.session if op.verb is Verb.LOCK else None if op.verb is Verb.UNLOCK or entry is None else entry.session
        work[op.key] = Entry(b"" if op.value is None else op.value, index, session)
        return ""

    def _objection(self, entry: Entry | None, op: Operation) -> str:
        index, holder = (0, None) if entry is None else (entry.index, entry.session)
        match op.verb:
            case Verb.CHECK_INDEX if entry is None or index != op.index:
                return "its index is another one"
            case Verb.DELETE_CAS if entry is not None and index != op.index:
                return "its index is another one"
            case Verb.CHECK_NOT_EXISTS if entry is not None:
                return "it exists"
            case Verb.CHECK_SESSION if entry is None or holder != op.session:
                return "it is not locked by this session"
            case Verb.CAS if index != op.index:
                return "its index is another one"
            case Verb.LOCK if op.session not in self.sessions:
                return "the session is dead"
            case Verb.LOCK if holder not in (None, op.session):
                return "another session holds it"
            case Verb.UNLOCK if entry is None or holder != op.session:
                return "it is not locked by this session"
        return ""

    def snapshot(self) -> Snapshot:
        last = self._snapshot
        if last is None or last.index != self.index or last.entries is not self.entries:
            last = self._snapshot = Snapshot(self.index, self.entries)
        return last

    def end_session(self, session: str) -> None:
        """Behaviour `release`: the locks go, the values stay, their index moves."""
        if session not in self.sessions:
            return
        self.sessions.discard(session)
        self.index += 1
        freed = {key: replace(entry, session=None, index=self.index) for key, entry in self.entries.items() if entry.session == session}
        if freed:
            self.entries = self.entries | freed

    def delete(self, key: str) -> None:
        """What an operator's hand does."""
        self.index += 1
        self.entries = {name: entry for name, entry in self.entries.items() if name != key}

    # ------------------------------------------------------------------ the past

    def image(self) -> Image:
        return Image(self.index, self.entries, frozenset(self.sessions))

    def restore(self, image: Image) -> None:
        """Everything is as it was: keys, indexes, and sessions that had ended."""
        self.index = image.index
        self.entries = image.entries
        self.sessions = set(image.sessions)
