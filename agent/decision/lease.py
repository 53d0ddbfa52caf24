"""The lease: its record, its time limits and its transactions, all as values. Pure: no clock, no network, no randomness.

The leader counts from when it sent a renewal, and every other node from when it saw the change. A renewal is sent before it commits, and
commits before it is seen. So if the clocks' rates differ by at most RATE_ERROR, the leader has stopped before another node may start. The
clocks of two machines are never compared.

Everything that defines the meaning of the record is in this file and in lease_record.py. Neither depends on Postgres or reads a clock.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from agent.decision.lease_record import (
    CAUSE_KILLED,
    MAX_DEBTS,
    MAX_FORCED_EPOCHS,
    MAX_OVERRIDES,
    MAX_SECONDS,
    NEWEST_VERSION,
    RATE_ERROR,
    RECORD_VERSION,
    RESERVED_LSN,
    Acknowledged,
    Debt,
    LeaseRecord,
    LeaseState,
    Override,
    Position,
    Promotion,
    Receipt,
    Terms,
    UnreadableRecord,
    decode_record,
    encode_record,
    is_of_a_newer_version,
    is_same_boot,
)
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.toolkit.instant import Instant, observer_elapsed_s

__all__ = [
    "MAX_FORCED_EPOCHS",
    "MAX_ATTEMPTS",
    "MAX_OVERRIDES",
    "CAUSE_KILLED",
    "MAX_DEBTS",
    "NEWEST_VERSION",
    "Override",
    "is_of_a_newer_version",
    "MAX_SECONDS",
    "RATE_ERROR",
    "RECORD_VERSION",
    "RESERVED_LSN",
    "Acknowledged",
    "Attempt",
    "CountedVote",
    "Debt",
    "LeaseRecord",
    "LeaseState",
    "ObservedLease",
    "Position",
    "Promotion",
    "Receipt",
    "HeldLease",
    "Terms",
    "UnreadableRecord",
    "decode_record",
    "encode_record",
    "is_same_boot",
]

# ---------------------------------------------------------------------------------------------------- keys


def group_prefix(group: str) -> str:
    """Return the key prefix under which all state of one group is stored."""
    return f"{group}/"


def lease_key(group: str) -> str:
    """Return the key whose lock and record determine which node may be the primary."""
    return f"{group}/lease"


def owner_key(group: str) -> str:
    """Return the key with the ID of the installation that owns the group."""
    return f"{group}/owner"


def vote_key(group: str, node: str) -> str:
    """Return the key of a voter's vote on the primary. It is written only when the vote changes."""
    return f"{group}/votes/{node}"


def member_key(group: str, node: str) -> str:
    """Return the key of a node's heartbeat."""
    return f"{group}/members/{node}"


def bootstrap_key(group: str, node: str) -> str:
    """Return the key of a member's bootstrap confirmation: its service is not writable, and will stay so without a lease."""
    return f"{group}/formation/{node}"


def receipt_key(group: str, node: str) -> str:
    """Return the key of the fencing confirmation of a leader that was replaced by force."""
    return f"{group}/receipts/{node}"


def intent_key(group: str, identity: str) -> str:
    """Return the key of one operator request."""
    return f"{group}/intents/{identity}"


def order_key(group: str, slot: str) -> str:
    """Return the key that stores the latest operator order in this slot.

    Orders that exclude each other share a slot (see `order.slot_of`).
    """
    return f"{group}/orders/{slot}"


def history_key(group: str, epoch: int) -> str:
    """Return the key of one epoch's history entry, which tells operators how the epoch began and ended."""
    return f"{history_prefix(group)}{epoch:010d}"


def history_prefix(group: str) -> str:
    """Return the prefix of the group's history.

    It is outside the group's prefix, which agents read constantly. It cannot clash with a group, because no group name begins with `_`.
    """
    return f"_history/{group}/"


# ---------------------------------------------------------------------------------------------------- the leader's side


@dataclass(frozen=True, slots=True)
class Attempt:
    """A lease write that was sent and is not yet known to have failed."""

    record: LeaseRecord
    sent_at: Instant


@dataclass(frozen=True, slots=True)
class HeldLease:
    """A leader's knowledge of its own lease: the last committed write, the writes that may still commit, and its deadline.

    `confirmed_sent_at` is when the last confirmed write was sent. It is None for a lease that was adopted after an agent restart, for which
    only `adopted_deadline` is known.
    """

    record: LeaseRecord
    index: int
    session: str
    confirmed_sent_at: Instant | None
    adopted_deadline: Instant | None = None
    attempts: tuple[Attempt, ...] = ()
    acquired_at: Instant | None = None
    """When this node learned that it holds this epoch. Pending fencing waits count from then."""
    promises: tuple[tuple[str, Instant], ...] = ()
    """The voters that have acknowledged in this epoch, each with when the newest request that it acknowledged was sent (failsafe.py)."""
    extended_at: Instant | None = None
    """The time from which failsafe acknowledgements extend the lease, like a renewal sent then. None if there are too few."""
    last_round_at: Instant | None = None
    """When the last round of failsafe requests was sent."""

    @property
    def epoch(self) -> int:
        return self.record.epoch

    @property
    def deadline(self) -> Instant | None:
        """Return the time until which the leader may act, or None if it may not act yet.

        This is the later of the deadlines from its last renewal and from failsafe acknowledgements.
        """
        renewal_deadline = (
            self._effective_adopted_deadline() if self.confirmed_sent_at is None else self._deadline_from(self.confirmed_sent_at)
        )
        if self.extended_at is None:
            return renewal_deadline
        failsafe_deadline = self._deadline_from(self.extended_at)
        return failsafe_deadline if renewal_deadline is None or renewal_deadline.boot_ns < failsafe_deadline.boot_ns else renewal_deadline

    def _deadline_from(self, since: Instant) -> Instant:
        """Return the deadline of a lease that counts from `since`, which is normally one ttl later.

        An unconfirmed lease write with a shorter ttl may make the deadline earlier. The shorter ttl counts from when that write was sent,
        because no other node can have seen it earlier.
        """
        end = since.after(self.record.terms.ttl_s)
        for attempt in self.attempts:
            begins = since if attempt.sent_at.boot_ns < since.boot_ns else attempt.sent_at
            end = end.earlier(begins.after(attempt.record.terms.ttl_s))
        return end

    @property
    def is_extended_by_promises(self) -> bool:
        """Return whether failsafe acknowledgements extend the lease beyond the last renewal that is known to have committed."""
        return self.extended_at is not None and (
            self.confirmed_sent_at is None or self.confirmed_sent_at.boot_ns < self.extended_at.boot_ns
        )

    def _effective_adopted_deadline(self) -> Instant | None:
        """Return the deadline that was adopted from the watchdog, or an earlier one if the ttl of an unconfirmed lease write ends sooner.

        The send time of the renewal that set the adopted deadline is unknown, but the ttl of each later write applies from when that write
        was sent.
        """
        deadline = self.adopted_deadline
        for attempt in self.attempts:
            deadline = None if deadline is None else deadline.earlier(attempt.sent_at.after(attempt.record.terms.ttl_s))
        return deadline

    @property
    def stays_paused(self) -> bool:
        """Return whether the confirmed record is paused, and no pending write would end the pause."""
        return self.record.paused and all(attempt.record.paused for attempt in self.attempts)

    @property
    def last_sequence(self) -> int:
        """Return the highest sequence number that was confirmed or sent."""
        return max([self.record.sequence, *(a.record.sequence for a in self.attempts)])

    @property
    def last_sent_at(self) -> Instant | None:
        """Return when the newest write was sent."""
        return self.attempts[-1].sent_at if self.attempts else self.confirmed_sent_at

    @property
    def is_releasing(self) -> bool:
        """Return whether a release was sent and may commit. The service then stays down in this epoch until a later renewal commits."""
        return LeaseState.VACATED in [self.record.state, *[a.record.state for a in self.attempts]]


MAX_ATTEMPTS = 64
"""The most writes with an unknown outcome that a leader tracks. At the limit, it sends nothing new until it has read the lease."""


def with_attempt(held_lease: HeldLease, attempt: Attempt) -> HeldLease:
    """Return the held lease with `attempt` added to its unconfirmed writes.

    Call this before the write is sent, because it may commit at any time afterwards.
    """
    if len(held_lease.attempts) >= MAX_ATTEMPTS:
        raise ValueError("too many lease writes with an unknown outcome; read the lease first")
    if attempt.record.state is LeaseState.VACATED:
        held_lease = replace(held_lease, promises=(), extended_at=None)
    return replace(held_lease, attempts=(*held_lease.attempts, attempt))


def reconcile(held_lease: HeldLease, record: LeaseRecord, index: int) -> HeldLease | None:
    """Return the held lease, updated from a reliable read of the lease record, or None if this node no longer holds the lease.

    The nonce in `record` shows which of this node's writes has committed, and the deadline counts from when that write was sent. That write
    and all earlier ones are resolved. Later writes stay unconfirmed, because they may still commit if they were based on this record. An
    error reply does not prove that a write has failed.
    """
    if record.holder != held_lease.record.holder or record.epoch != held_lease.epoch:
        return None
    if record.nonce == held_lease.record.nonce:
        return held_lease if index == held_lease.index else replace(held_lease, index=index)
    attempt_index = next((i for i, a in enumerate(held_lease.attempts) if a.record.nonce == record.nonce), None)
    if attempt_index is None:
        return None
    attempt = held_lease.attempts[attempt_index]
    return replace(
        held_lease,
        record=record,
        index=index,
        confirmed_sent_at=attempt.sent_at,
        adopted_deadline=None,
        attempts=held_lease.attempts[attempt_index + 1 :],
    )


def without_attempt(held_lease: HeldLease, nonce: str) -> HeldLease:
    """Return the held lease without an attempt that the coordinator has definitely refused."""
    return replace(held_lease, attempts=tuple(a for a in held_lease.attempts if a.record.nonce != nonce))


# ---------------------------------------------------------------------------------------------------- the other nodes' side


@dataclass(frozen=True, slots=True)
class ObservedLease:
    """What another node knows about the lease's renewals: the last (epoch, sequence), and when it saw that change."""

    epoch: int
    sequence: int
    index: int
    since: Instant
    record_wait_s: float
    """The takeover_wait that this record requires."""
    wait_s: float
    """The longer takeover_wait of this record and the previous one. The leader may not know yet which of the two is in force."""
    nonce: str = ""
    """Identifies the write that was seen."""


def observe(observed_lease: ObservedLease | None, record: LeaseRecord, index: int, seen_at: Instant) -> ObservedLease:
    """Return this node's observation of the lease, including when the lease last changed, updated after reading `record`.

    `seen_at` is when the response arrived. The wait for the lease to expire restarts on the first read, on a change, and when the index has
    gone back. The nonce identifies each write of the leader. A different nonce is a change even with the same epoch and sequence, because a
    recreated key may repeat those. The same nonce means that the leader has not renewed, however long this node was unable to read. So a
    leader election in the coordinator does not restart the wait.
    """
    wait_s = record.longest_wait_s
    if observed_lease is None:
        return ObservedLease(record.epoch, record.sequence, index, seen_at, wait_s, wait_s, record.nonce)
    is_same_write = (record.epoch, record.sequence, record.nonce) == (observed_lease.epoch, observed_lease.sequence, observed_lease.nonce)
    if is_same_write and index >= observed_lease.index:
        # A higher index alone is not a renewal: the leader's session has ended and the key was unlocked.
        return replace(observed_lease, index=index)
    return ObservedLease(record.epoch, record.sequence, index, seen_at, wait_s, max(wait_s, observed_lease.record_wait_s), record.nonce)


def is_expired(observed_lease: ObservedLease, local_terms: Terms, now: Instant) -> bool:
    """Return whether the leader must have stopped: the lease is unchanged, by both clocks, for the longest applicable takeover_wait."""
    return observer_elapsed_s(observed_lease.since, now) >= max(observed_lease.wait_s, local_terms.takeover_wait_s)


# ---------------------------------------------------------------------------------------------------- transactions


@dataclass(frozen=True, slots=True)
class CountedVote:
    """A vote counted for a failover: the voter, and the index at which it was read. The coordinator verifies that index."""

    voter: str
    index: int


def bootstrap_transaction(record: LeaseRecord, session: str, confirmations: tuple[CountedVote, ...]) -> Transaction:
    """Return the transaction that writes a group's first lease, provided that none exists and no member's confirmation has changed.

    It deletes the confirmations, so that a delayed earlier attempt fails even if the lease key has been deleted again.
    """
    checks = tuple(
        Operation(Verb.CHECK_INDEX, bootstrap_key(record.group, confirmation.voter), index=confirmation.index)
        for confirmation in confirmations
    )
    # DELETE_CAS alone is not a sufficient check, because it succeeds if the key does not exist.
    deletions = tuple(
        Operation(Verb.DELETE_CAS, bootstrap_key(record.group, confirmation.voter), index=confirmation.index)
        for confirmation in confirmations
    )
    return (Operation(Verb.CHECK_NOT_EXISTS, lease_key(record.group)), *checks, *deletions, _lock(record, session))


def renewal_transaction(record: LeaseRecord, session: str, index: int) -> Transaction:
    """Return the transaction that writes `record` to the lease key, provided that `session` locks the key and it still has `index`."""
    key = lease_key(record.group)
    return (
        Operation(Verb.CHECK_SESSION, key, session=session),
        Operation(Verb.CAS, key, index=index, value=encode_record(record)),
    )


def relock_transaction(record: LeaseRecord, session: str, entry: Entry) -> Transaction:
    """Return the transaction that renews the lease under a new session, provided that the key is unchanged since `entry` was read."""
    return (*_check_and_unlock(record.group, entry), _lock(record, session))


def release_transaction(record: LeaseRecord, session: str, index: int) -> Transaction:
    """Return the transaction that writes the released record and unlocks the key, provided that this session wrote it last."""
    key = lease_key(record.group)
    return (
        Operation(Verb.CHECK_INDEX, key, index=index),
        Operation(Verb.CHECK_SESSION, key, session=session),
        Operation(Verb.UNLOCK, key, session=session, value=encode_record(record)),
    )


def takeover_transaction(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
    """Return the transaction that takes over the lease, provided that the lease key (`entry`) and the counted `votes` are unchanged.

    A late renewal, a withdrawn vote or a competing candidate makes it fail.
    """
    checks = tuple(Operation(Verb.CHECK_INDEX, vote_key(record.group, v.voter), index=v.index) for v in votes)
    return (*checks, *_check_and_unlock(record.group, entry), _lock(record, session))


def recovery_transaction(record: LeaseRecord, session: str, entry: Entry | None) -> Transaction:
    """Return the transaction with which an operator's recovery writes a new lease record.

    It replaces what was last read (`entry`), whether that was a lease record, an invalid value or a missing key.
    """
    if entry is None:
        return (Operation(Verb.CHECK_NOT_EXISTS, lease_key(record.group)), _lock(record, session))
    return relock_transaction(record, session, entry)


def _check_and_unlock(group: str, entry: Entry) -> Transaction:
    key = lease_key(group)
    check = Operation(Verb.CHECK_INDEX, key, index=entry.index)
    if entry.session is None:
        return (check,)
    return (check, Operation(Verb.UNLOCK, key, session=entry.session))


def _lock(record: LeaseRecord, session: str) -> Operation:
    return Operation(Verb.LOCK, lease_key(record.group), session=session, value=encode_record(record))
