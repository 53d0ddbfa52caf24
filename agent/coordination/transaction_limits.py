"""Validates a transaction before any coordinator runs it, so that all of them accept the same ones. Pure.

The limits are those of the strictest coordinator: a Consul transaction request holds 512 KiB, with values in base64.
"""

from __future__ import annotations

from agent.decision.transaction import Transaction, Verb
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.text import size_text

MAX_OPERATIONS = 64
MAX_VALUES_BYTES = 256 * 1024
"""The limit on the total size of the values in one transaction."""
MAX_KEY_LENGTH = 512
MAX_SESSION_NAME_LENGTH = 200

_REQUIRED_FIELDS = {
    Verb.CHECK_INDEX: ("index",),
    Verb.CHECK_NOT_EXISTS: (),
    Verb.CHECK_SESSION: ("session",),
    Verb.CAS: ("index", "value"),
    Verb.LOCK: ("session", "value"),
    Verb.UNLOCK: ("session",),
    Verb.SET: ("value",),
    Verb.DELETE_CAS: ("index",),
}
CHECK_VERBS = frozenset({Verb.CHECK_INDEX, Verb.CHECK_NOT_EXISTS, Verb.CHECK_SESSION})
"""Verbs that write nothing."""
VALUE_WRITING_VERBS = frozenset({Verb.CAS, Verb.LOCK, Verb.UNLOCK, Verb.SET})


def validate_transaction(transaction: Transaction) -> None:
    """Raise `CoordinationRefused` if the transaction is malformed or exceeds the limits."""
    if not 0 < len(transaction) <= MAX_OPERATIONS:
        raise CoordinationRefused(f"a transaction must have 1 to {MAX_OPERATIONS} operations, not {len(transaction)}")
    for number, operation in enumerate(transaction):
        label = f"operation {number} ({operation.verb})"
        if not 0 < len(operation.key) <= MAX_KEY_LENGTH or not operation.key.isprintable():
            raise CoordinationRefused(f"{label}: a key must have 1 to {MAX_KEY_LENGTH} printable characters")
        for name in _REQUIRED_FIELDS[operation.verb]:
            if getattr(operation, name) is None:
                raise CoordinationRefused(f"{label} is missing its {name}")
        if operation.verb is Verb.UNLOCK and operation.value is None and not _is_locked_again(operation.key, transaction[number + 1 :]):
            raise CoordinationRefused(f"{label} is missing its value, and no later operation locks the key again")
    size = sum(len(operation.value or b"") for operation in transaction)
    if size > MAX_VALUES_BYTES:
        raise CoordinationRefused(f"the transaction's values are larger than {size_text(MAX_VALUES_BYTES)}")


def validate_session_name(name: str) -> None:
    if not 0 < len(name) <= MAX_SESSION_NAME_LENGTH:
        raise CoordinationRefused(f"a session name must have 1 to {MAX_SESSION_NAME_LENGTH} characters")


def _is_locked_again(key: str, later: Transaction) -> bool:
    """Return whether one of the `later` operations locks or sets the key.

    If so, the empty value that an UNLOCK leaves in the key is never visible.
    """
    return any(operation.key == key and operation.verb in (Verb.LOCK, Verb.SET) for operation in later)


def has_writes(transaction: Transaction) -> bool:
    """Return whether the transaction writes anything. One that has only checks is a read."""
    return any(operation.verb not in CHECK_VERBS for operation in transaction)
