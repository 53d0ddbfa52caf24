"""The lease: its record, its time limits and its transactions, all as values. Pure: no clock, no network, no randomness.

A holder's time runs from the moment its renewal was SENT; everybody else's from the moment the change was SEEN. Sent <= committed <=
seen, so with clocks whose RATES differ by at most RATE_ERROR the holder has stopped before anyone else may start. Nothing here compares
two machines' clocks.

House rules: whatever touches the record's meaning is in this file and lease_record.py; neither knows Postgres, neither reads a clock.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from agent.decision.lease_record import (
    KEPT_FORCED,
    KEPT_OVERRIDES,
    MAX_DEBTS,
    MAX_SECONDS,
    NEWEST_VERSION,
    RATE_ERROR,
    RECORD_VERSION,
    RESERVED,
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
    "KEPT_FORCED",
    "MAX_ATTEMPTS",
    "KEPT_OVERRIDES",
    "MAX_DEBTS",
    "NEWEST_VERSION",
    "Override",
    "is_of_a_newer_version",
    "MAX_SECONDS",
    "RATE_ERROR",
    "RECORD_VERSION",
    "RESERVED",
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
    "Tenure",
    "Terms",
    "UnreadableRecord",
    "decode_record",
    "encode_record",
    "is_same_boot",
]

# ---------------------------------------------------------------------------------------------------- keys


def group_folder(group: str) -> str:
    """The folder that holds everything of one group."""
    return f"{group}/"


def lease_key(group: str) -> str:
    """The one key whose lock and record say who may be primary."""
    return f"{group}/lease"


def vote_key(group: str, node: str) -> str:
    """What this voter says of the service; written only when the vote changes."""
    return f"{group}/votes/{node}"


def member_key(group: str, node: str) -> str:
    """This node's heartbeat and facts."""
    return f"{group}/members/{node}"


def formation_key(group: str, node: str) -> str:
    """This member's word, before the first lease: not writable, and it promises to stay so without a lease."""
    return f"{group}/formation/{node}"


def receipt_key(group: str, node: str) -> str:
    """The `fenced` receipt of a holder that was forced out."""
    return f"{group}/receipts/{node}"


def intent_key(group: str, identity: str) -> str:
    """One operator's intent."""
    return f"{group}/intents/{identity}"


def order_key(group: str, slot: str) -> str:
    """The latest order of one kind (order.py)."""
    return f"{group}/orders/{slot}"


def history_key(group: str, epoch: int) -> str:
    """How one epoch began and ended, for people. Beside the group's folder, which every turn reads; no group's name begins with `_`."""
    return f"_history/{group}/{epoch:010d}"


# ---------------------------------------------------------------------------------------------------- the holder's side


@dataclass(frozen=True, slots=True)
class Attempt:
    """A lease write that was sent and is not yet known to have failed."""

    record: LeaseRecord
    sent: Instant


@dataclass(frozen=True, slots=True)
class Tenure:
    """A leader's knowledge of its own lease: the last committed write, the writes that may still commit, and its deadline.

    `dated` is when the confirmed attempt was SENT; None for a lease adopted after a restart, whose only truth is `adopted_deadline`.
    """

    record: LeaseRecord
    index: int
    session: str
    dated: Instant | None
    adopted_deadline: Instant | None = None
    attempts: tuple[Attempt, ...] = ()
    began: Instant | None = None
    """When the answer arrived that this epoch is ours: a predecessor's debt is waited for from here."""
    promises: tuple[tuple[str, Instant], ...] = ()
    """Voters that promised in this epoch, each with when the newest question that it answered was SENT (failsafe.py)."""
    promised: Instant | None = None
    """From when promises of every voter set date the lease, as a renewal's SENT does; None: there are too few."""
    asked: Instant | None = None
    """When the newest round of questions was sent."""

    @property
    def epoch(self) -> int:
        return self.record.epoch

    @property
    def deadline(self) -> Instant | None:
        """Until when the holder may act: by its renewal or by promises; None: not at all yet."""
        committed = self._adopted_cut() if self.dated is None else self._end_of(self.dated)
        if self.promised is None:
            return committed
        promised = self._end_of(self.promised)
        return promised if committed is None or committed.boot_ns < promised.boot_ns else committed

    def _end_of(self, since: Instant) -> Instant:
        """A ttl from then. A shorter one that was sent cuts it, but counts from its own sending: others see it no earlier."""
        end = since.after(self.record.terms.ttl_s)
        for attempt in self.attempts:
            begins = since if attempt.sent.boot_ns < since.boot_ns else attempt.sent
            end = end.earlier(begins.after(attempt.record.terms.ttl_s))
        return end

    @property
    def is_by_promises(self) -> bool:
        """Whether promises carry it farther than the last renewal that is known to have committed."""
        return self.promised is not None and (self.dated is None or self.dated.boot_ns < self.promised.boot_ns)

    def _adopted_cut(self) -> Instant | None:
        """What is left of an adopted deadline: when its renewal was sent is unknown, but what was sent since binds from its own sending."""
        deadline = self.adopted_deadline
        for attempt in self.attempts:
            deadline = None if deadline is None else deadline.earlier(attempt.sent.after(attempt.record.terms.ttl_s))
        return deadline

    @property
    def stays_paused(self) -> bool:
        """Paused for certain, and nothing that was sent ends that."""
        return self.record.paused and all(attempt.record.paused for attempt in self.attempts)

    @property
    def last_sequence(self) -> int:
        """The highest sequence that is confirmed or was sent."""
        return max([self.record.sequence, *(a.record.sequence for a in self.attempts)])

    @property
    def last_sent(self) -> Instant | None:
        """When the newest attempt was sent."""
        return self.attempts[-1].sent if self.attempts else self.dated

    @property
    def vacating(self) -> bool:
        """A give-up was sent and may commit: the service stays down in this epoch until a later renewal has committed."""
        return LeaseState.VACATED in [self.record.state, *[a.record.state for a in self.attempts]]


MAX_ATTEMPTS = 64
"""Undecided attempts that a tenure remembers. Beyond it the holder sends nothing new until it has read back."""


def with_attempt(tenure: Tenure, attempt: Attempt) -> Tenure:
    """The tenure after `attempt` was sent. Call it BEFORE the request leaves."""
    if len(tenure.attempts) >= MAX_ATTEMPTS:
        raise ValueError("too many lease writes with an unknown outcome; read the lease first")
    if attempt.record.state is LeaseState.VACATED:
        tenure = replace(tenure, promises=(), promised=None)
    return replace(tenure, attempts=(*tenure.attempts, attempt))


def settle(tenure: Tenure, record: LeaseRecord, index: int) -> Tenure | None:
    """The tenure after the record in the coordinator was read with certainty; None when it is no longer ours.

    The lease is dated by the attempt that the record names. Attempts up to it are decided; later ones may yet commit only if they were
    built on this very record, so they stay. (An error reply is no proof of failure.)
    """
    if record.holder != tenure.record.holder or record.epoch != tenure.epoch:
        return None
    if record.nonce == tenure.record.nonce:
        return tenure if index == tenure.index else replace(tenure, index=index)
    named = next((i for i, a in enumerate(tenure.attempts) if a.record.nonce == record.nonce), None)
    if named is None:
        return None
    attempt = tenure.attempts[named]
    return replace(tenure, record=record, index=index, dated=attempt.sent, adopted_deadline=None, attempts=tenure.attempts[named + 1 :])


def without_attempt(tenure: Tenure, nonce: str) -> Tenure:
    """The tenure after the coordinator REFUSED this attempt for certain: nothing was done by it."""
    return replace(tenure, attempts=tuple(a for a in tenure.attempts if a.record.nonce != nonce))


# ---------------------------------------------------------------------------------------------------- everybody else's side


@dataclass(frozen=True, slots=True)
class ObservedLease:
    """An observer's knowledge of the lease's liveness: the last (epoch, sequence), and when that change was SEEN."""

    epoch: int
    sequence: int
    index: int
    since: Instant
    record_wait_s: float
    """The takeover_wait that this record asks for."""
    wait_s: float
    """The longest takeover_wait of this record and the one before it: its writer may not know yet which of the two holds."""
    nonce: str = ""
    """Names the write that was seen."""


def look(sight: ObservedLease | None, record: LeaseRecord, index: int, seen: Instant) -> ObservedLease:
    """The sight after reading `record` at `seen` (the arrival of the answer).

    Time starts anew on a change, on the first sight, and when the index went back. The nonce names each write of the holder: another one is
    a change, whatever its numbers say (a key that was made anew may bear the old ones); the same one means that it has not renewed, however
    long nobody looked. So an election of the coordinator costs its own time, and not the whole wait once more.
    """
    wait_s = record.longest_wait_s
    if sight is None:
        return ObservedLease(record.epoch, record.sequence, index, seen, wait_s, wait_s, record.nonce)
    is_the_same = (record.epoch, record.sequence, record.nonce) == (sight.epoch, sight.sequence, sight.nonce)
    if is_the_same and index >= sight.index:
        return replace(sight, index=index)  # a higher index alone is no life of the holder: its session ended and the lock fell off
    return ObservedLease(record.epoch, record.sequence, index, seen, wait_s, max(wait_s, sight.record_wait_s), record.nonce)


def is_expired(sight: ObservedLease, own: Terms, now: Instant) -> bool:
    """Whether the holder must have stopped: unchanged for the largest takeover_wait that anybody may count, by both clocks."""
    return observer_elapsed_s(sight.since, now) >= max(sight.wait_s, own.takeover_wait_s)


# ---------------------------------------------------------------------------------------------------- transactions


@dataclass(frozen=True, slots=True)
class CountedVote:
    """A vote counted for a failover: the voter, and the index at which it was read. The coordinator verifies that index."""

    voter: str
    index: int


def formation(record: LeaseRecord, session: str, words: tuple[CountedVote, ...]) -> Transaction:
    """The first lease of a group: only if there is none, and only while every member's word stands unchanged.

    The words are used up: an earlier try that comes late, when the key was deleted again, finds none.
    """
    checks = tuple(Operation(Verb.CHECK_INDEX, formation_key(record.group, w.voter), index=w.index) for w in words)
    # a delete-cas of itself checks nothing: it succeeds where there is no key
    used = tuple(Operation(Verb.DELETE_CAS, formation_key(record.group, w.voter), index=w.index) for w in words)
    return (Operation(Verb.CHECK_NOT_EXISTS, lease_key(record.group)), *checks, *used, _lock(record, session))


def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
    """Renew, or change the record: only by the session that locks the key and only over what it wrote last."""
    key = lease_key(record.group)
    return (
        Operation(Verb.CHECK_SESSION, key, session=session),
        Operation(Verb.CAS, key, index=index, value=encode_record(record)),
    )


def relock(record: LeaseRecord, session: str, entry: Entry) -> Transaction:
    """The holder's own renewal under a new session, because the old one ended: only over the very record it wrote last."""
    return (*_release(record.group, entry), _lock(record, session))


def vacating(record: LeaseRecord, session: str, index: int) -> Transaction:
    """Give up: write `vacated` and unlock in one step, only over what this session wrote last."""
    key = lease_key(record.group)
    return (
        Operation(Verb.CHECK_INDEX, key, index=index),
        Operation(Verb.CHECK_SESSION, key, session=session),
        Operation(Verb.UNLOCK, key, session=session, value=encode_record(record)),
    )


def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
    """Take the lease as last seen, with the votes counted. A late renewal, a withdrawn vote or a second challenger makes it fail."""
    checks = tuple(Operation(Verb.CHECK_INDEX, vote_key(record.group, v.voter), index=v.index) for v in votes)
    return (*checks, *_release(record.group, entry), _lock(record, session))


def replacement(record: LeaseRecord, session: str, entry: Entry | None) -> Transaction:
    """For a recovery: write the lease over whatever was read there, readable or not, or where there was none."""
    if entry is None:
        return (Operation(Verb.CHECK_NOT_EXISTS, lease_key(record.group)), _lock(record, session))
    return relock(record, session, entry)


def _release(group: str, entry: Entry) -> Transaction:
    key = lease_key(group)
    check = Operation(Verb.CHECK_INDEX, key, index=entry.index)
    if entry.session is None:
        return (check,)
    return (check, Operation(Verb.UNLOCK, key, session=entry.session))


def _lock(record: LeaseRecord, session: str) -> Operation:
    return Operation(Verb.LOCK, lease_key(record.group), session=session, value=encode_record(record))
