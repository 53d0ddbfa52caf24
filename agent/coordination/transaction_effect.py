"""What a transaction does to a set of entries. Pure. Consul has these semantics, and every other coordinator takes them from here."""

from __future__ import annotations

from collections.abc import Container, Mapping

from agent.coordination.coordinator import Refused
from agent.decision.transaction import Entry, Operation, Transaction, Verb


def apply_transaction(
    transaction: Transaction, entries: Mapping[str, Entry], live_sessions: Container[str], index: int
) -> dict[str, Entry] | Refused:
    """Return the entries after the transaction, which gives `index` to each key that it writes. An operation sees the earlier ones."""
    entries = dict(entries)
    for number, operation in enumerate(transaction):
        entry = entries.get(operation.key)
        if refusal := _refusal(operation, entry, live_sessions):
            return Refused(number, f"{operation.verb} {operation.key}: {refusal}")
        match operation.verb:
            case Verb.DELETE_CAS:
                entries.pop(operation.key, None)
            case Verb.LOCK:
                entries[operation.key] = Entry(operation.value or b"", index, operation.session)
            case Verb.UNLOCK:
                entries[operation.key] = Entry(operation.value or b"", index)
            case Verb.CAS | Verb.SET:
                entries[operation.key] = Entry(operation.value or b"", index, None if entry is None else entry.session)
    return entries


def _refusal(operation: Operation, entry: Entry | None, live_sessions: Container[str]) -> str:
    """Return why the operation is refused, or an empty string."""
    index = 0 if entry is None else entry.index
    holder = None if entry is None else entry.session
    match operation.verb:
        case Verb.CHECK_INDEX if entry is None or index != operation.index:
            return f"it has index {index}, not {operation.index}"
        case Verb.DELETE_CAS if entry is not None and index != operation.index:
            return f"it has index {index}, not {operation.index}"
        case Verb.CAS if index != operation.index:
            return f"it has index {index}, not {operation.index}"
        case Verb.CHECK_NOT_EXISTS if entry is not None:
            return "it exists"
        case Verb.CHECK_SESSION | Verb.UNLOCK if entry is None or holder != operation.session:
            return "it is not locked by this session"
        case Verb.LOCK if operation.session not in live_sessions:
            return "the session is dead"
        case Verb.LOCK if holder not in (None, operation.session):
            return "another session holds it"
    return ""
