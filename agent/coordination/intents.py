"""Operator requests (intents) as stored in the coordinator, with their author, reason and outcome.

Each request is one key. Submitting creates it, finishing writes the outcome into it, and a later submission deletes the oldest finished
ones. An unreadable value is ignored. What a request means is decided elsewhere.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, replace

from agent.coordination.coordinator import Coordinator, Refused, Snapshot
from agent.coordination.values import decode, decode_lease, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import intent_key, lease_key
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.decision.view import Intent, IntentKind
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import Instant

MAX_PENDING = 50
"""The maximum number of pending requests for one group. Further requests are refused."""
MAX_FINISHED = 20
"""The number of finished requests that are kept for each group."""
MAX_TEXT_LENGTH = 500
DELETE_BATCH_SIZE = 30


@dataclass(frozen=True, slots=True)
class StoredIntent:
    """The stored value of a request. `created_wall_s` is Unix time, for display only. `outcome` is None while it is pending."""

    kind: IntentKind
    node: str | None
    epoch: int
    """The group's epoch when the request was written. The request applies to that epoch and the next."""
    who: str
    why: str
    created_wall_s: float
    outcome: IntentOutcome | None = None
    sentence: str = ""


def decode_intent(identity: str, index: int, value: bytes, seen: Instant) -> Intent | None:
    """Decode a pending request. Return None if the value is unreadable or the request has finished."""
    stored = decode(StoredIntent, value)
    if stored is None or stored.outcome is not None:
        return None
    return Intent(identity, index, stored.kind, stored.node, stored.epoch, stored.who, stored.why, seen)


async def submit(
    coordinator: Coordinator,
    clock: Clock,
    group: str,
    kind: IntentKind,
    node: str | None,
    who: str,
    why: str,
    timeout_s: float = 5.0,
    *,
    seen_epoch: int | None = None,
) -> str:
    """Store a new request and return its ID.

    Raises `CoordinationRefused` if `seen_epoch` has ended or too many requests are pending, and `CoordinationError` if the outcome is
    unknown.
    """
    identity = clock.nonce()
    epoch = _lease_epoch(await coordinator.read(lease_key(group), timeout_s), group)
    if seen_epoch is not None and epoch > seen_epoch:
        raise CoordinationRefused(f"nothing was done, because the leader of {group} has just changed. Check the status, and decide again")
    stored = StoredIntent(kind, node, epoch, who[:MAX_TEXT_LENGTH], why[:MAX_TEXT_LENGTH], clock.wall_s())
    snapshot = await coordinator.read(intent_key(group, ""), timeout_s)
    finished = {key: entry for key, entry in snapshot.entries.items() if _is_deletable(entry)}
    if len(snapshot.entries) - len(finished) >= MAX_PENDING:
        raise CoordinationRefused(f"group {group} already has {MAX_PENDING} pending requests")
    write = Operation(Verb.CAS, intent_key(group, identity), index=0, value=encode(stored))
    outcome = await coordinator.transact((write,), timeout_s)
    if isinstance(outcome, Refused):
        raise CoordinationRefused(f"the request was not stored: {outcome.reason}")
    surplus = sorted(finished, key=lambda key: finished[key].index)[:-MAX_FINISHED][:DELETE_BATCH_SIZE]
    if surplus:
        with contextlib.suppress(CoordinationError):  # the request is stored, and the next submission retries the cleanup
            await coordinator.transact(tuple(Operation(Verb.DELETE_CAS, key, index=finished[key].index) for key in surplus), timeout_s)
    return identity


def finish_transaction(group: str, identity: str, index: int, stored: StoredIntent, outcome: IntentOutcome, sentence: str) -> Transaction:
    """Build the transaction that stores the request's outcome. It is refused if another node has finished the request first."""
    value = encode(replace(stored, outcome=outcome, sentence=sentence[:MAX_TEXT_LENGTH]))
    return (Operation(Verb.CAS, intent_key(group, identity), index=index, value=value),)


async def expire(coordinator: Coordinator, group: str, identity: str, sentence: str, timeout_s: float = 5.0) -> bool:
    """Close the request as expired unless it has finished, and return whether it is now closed. Raises `CoordinationError`."""
    key = intent_key(group, identity)
    entry = (await coordinator.read(key, timeout_s)).entries.get(key)
    if entry is None or (stored := decode(StoredIntent, entry.value)) is None or stored.outcome is not None:
        return True
    transaction = finish_transaction(group, identity, entry.index, stored, IntentOutcome.EXPIRED, sentence)
    return not isinstance(await coordinator.transact(transaction, timeout_s), Refused)


def _lease_epoch(snapshot: Snapshot, group: str) -> int:
    entry = snapshot.entries.get(lease_key(group))
    record = None if entry is None else decode_lease(entry.value)
    return 0 if record is None else record.epoch


def _is_deletable(entry: Entry) -> bool:
    """Return whether the entry is a finished or unreadable request. Both kinds may be deleted."""
    stored = decode(StoredIntent, entry.value)
    return stored is None or stored.outcome is not None
