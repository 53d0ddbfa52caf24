"""Failsafe mode: voters' acknowledgements (promises) extend the lease while the coordinator accepts no writes.

Pure: no clock, network or randomness.

A takeover without a give-up needs k votes `down`, whose indexes its transaction checks. A holder that cannot commit a renewal asks the
voters directly; who answers promises to vote for no takeover of this epoch, of any kind (a forced one, too), and to make none, until
takeover_wait after its answer. With n - k + 1 promises, the own one included, no k voters are left, so the deadline moves on, dated from
the OLDEST question counted. k votes and n - k + 1 promises share a voter, and in one voter a vote and a promise exclude each other: that
alone carries it.

Which n and k? Those of the last confirmed record AND of every one sent since: a takeover is built upon one of these records, and each of
them has to yield its own n - k + 1. The holder's own promise needs no disk and binds no retake of its own: it never votes in its own
epoch, and takes its own epoch over only when its service is not writable and no deadline of it lives. What ends a promise early is a
`vacated` of that very epoch, or its holder's `fenced` receipt: either way the holder is proven over.

A takeover over a live holder's head needs one thing more of this: a vote that was withdrawn still counts as out until the withdrawal is
READ BACK with the epoch unchanged. (Schedule: A counts V's vote and takes the lease over P's head; V, whose reading is older, withdraws;
P, cut off by then, asks V for a promise: P would live on by it, and A's wait for P would be too short.)

A coordinator that was lost or restored may hold votes and records that its voters have left behind, so the count above proves nothing. A
promise given or received in that state is *conditional*: it counts only if every voter has promised in the same round. Then no node is left
that could take or use another lease.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from agent.decision.lease import Attempt, LeaseRecord, LeaseState, Position, Receipt, Tenure, Terms
from agent.toolkit.instant import Instant, observer_elapsed_s

NO_RECEIPTS: Mapping[str, Receipt] = {}

# ---------------------------------------------------------------------------------------------------- what is said


@dataclass(frozen=True, slots=True)
class Question:
    """The leader's request that a voter block any failover of its epoch.

    `nonce` identifies the round; `wait_s` is the longest wait of the leader's records.
    """

    may_grow: ClassVar[bool] = True
    group: str
    epoch: int
    nonce: str
    holder: str
    wait_s: float
    wrote_to: Position | None = None
    """How far it has written: no renewal can say it now."""
    awaits: tuple[str, ...] = ()
    """Standbys that its commits have waited for in vain for longer than sync_timeout."""
    knows_conditions: bool = False
    """The leader understands conditional promises."""
    recovered_epoch: int = 0
    """If set, this is no request but a notice to a node that was assumed down: a recovery has ended all epochs below this one."""


@dataclass(frozen=True, slots=True)
class PromiseReply:
    """A voter's reply to one request. `reason`: why it refuses; empty if it acknowledges."""

    may_grow: ClassVar[bool] = True
    member: str
    group: str
    epoch: int
    nonce: str
    promised: bool
    reason: str = ""
    is_conditional: bool = False

    def fits(self, question: Question, member: str) -> bool:
        """Whether it is this voter's answer to this very question."""
        said = (self.member, self.group, self.epoch, self.nonce)
        return said == (member, question.group, question.epoch, question.nonce)


# ---------------------------------------------------------------------------------------------------- the voter's side


@dataclass(frozen=True, slots=True)
class KeptPromise:
    """An acknowledgement as stored on disk. It has no timestamp and restarts in full with the agent, so one write covers an epoch."""

    epoch: int
    holder: str
    wait_s: float


@dataclass(frozen=True, slots=True)
class Promise:
    """An acknowledgement that binds this node for `wait_s` from `since`.

    `epoch` is None if the node may have given one before it lost its state.
    """

    epoch: int | None
    holder: str
    wait_s: float
    since: Instant

    @property
    def kept(self) -> KeptPromise | None:
        """What the disk has to know of it."""
        return None if self.epoch is None else KeptPromise(self.epoch, self.holder, self.wait_s)


@dataclass(frozen=True, slots=True)
class VoterState:
    """A voter's state when a request arrives. Any uncertainty counts against acknowledging it."""

    node: str
    leads: bool
    highest_epoch: int
    hears: bool
    """It read the coordinator lately; else `record` is an old one, and proves only what it names."""
    record: LeaseRecord | None
    went_back: bool
    takeover_is_out: bool
    vote_is_out: bool
    """A vote `down` for the question's epoch stands, or one was sent and nobody knows whether it will commit."""
    lost: bool
    """Its state folder was lost and what it may have promised, voted or sent before may still count."""
    called_unusable_since: Instant | None
    patience_s: float
    standbys: frozenset[str] = frozenset()
    """Who stands by and is heard through the coordinator."""
    has_namesake: bool = False
    """Another agent has this node's name, too."""


def why_not_promise(question: Question, standing: VoterState, now: Instant) -> str:
    """Why this voter must not promise; empty: it may. Without any one of these lines a promise and a takeover could both come true."""
    record = None if standing.went_back else standing.record
    foreign = record is not None and record.epoch == question.epoch and record.holder != question.holder
    behind = record is not None and standing.hears and record.epoch != question.epoch
    called = standing.called_unusable_since
    reasons = (
        (question.holder == standing.node, "the request carries this node's own name"),
        (standing.leads, "this node holds a lease itself"),
        (standing.highest_epoch > question.epoch, f"epoch {standing.highest_epoch} has already begun"),
        (standing.went_back and not question.knows_conditions, "the coordinator's data went back in time or was replaced"),
        (foreign or behind, "the coordinator shows a different leader or epoch"),
        (not foreign and record is not None and _is_given_up(record, question.epoch), "the lease of this epoch was released"),
        (standing.lost, "this node lost its state directory, and its earlier votes may still count"),
        (standing.has_namesake, "another agent uses this node's name and could vote for a failover"),
        (standing.takeover_is_out, "this node's own attempt to take the lease may still commit"),
        (standing.vote_is_out, "this node has voted for a failover in this epoch, or such a vote may still commit"),
        (
            called is not None and observer_elapsed_s(called, now) > standing.patience_s,
            "a quorum has reported this primary as down for longer than `patience`",
        ),
        (
            standing.hears and not standing.standbys.isdisjoint(question.awaits),
            "commits on this primary wait for a healthy standby that it cannot reach",
        ),
    )
    return next((sentence for forbids, sentence in reasons if forbids), "")


def _is_given_up(record: LeaseRecord, epoch: int) -> bool:
    return record.epoch == epoch and record.state is LeaseState.VACATED


def promise_to(question: Question, before: Promise | None, own: Terms, record: LeaseRecord | None, now: Instant) -> Promise:
    """The promise that an answer at `now` gives. It never gets shorter than one that is still in force: its terms may still be armed."""
    waits_s = [question.wait_s, own.takeover_wait_s]
    if record is not None:
        waits_s.append(record.longest_wait_s)
    if before is not None and is_in_force(before, own, None, now):
        waits_s.append(before.wait_s)
    return Promise(question.epoch, question.holder, max(waits_s), now)


def is_in_force(promise: Promise, own: Terms, record: LeaseRecord | None, now: Instant) -> bool:
    """Whether it still binds: the largest wait that anybody may count is not over, by both clocks."""
    return observer_elapsed_s(promise.since, now) < wait_s(promise, own, record)


def wait_s(promise: Promise, own: Terms, record: LeaseRecord | None) -> float:
    """How long it binds from `since`."""
    return max(promise.wait_s, own.takeover_wait_s, 0.0 if record is None else record.longest_wait_s)


def speaks_of(promise: Promise, epoch: int) -> bool:
    """Whether it forbids to vote against this epoch, or to take it over. An older epoch is only the past of the promised one."""
    return promise.epoch is None or epoch <= promise.epoch


def is_freed_by(promise: Promise, record: LeaseRecord, node: str, receipts: Mapping[str, Receipt] = NO_RECEIPTS) -> bool:
    """Whether what was read ends the promise early: a `vacated` of that very epoch, its holder's `fenced` receipt, or a recovery.

    What an earlier, forgotten life may have promised to the holders of older epochs is void, for each of these was taken over with votes;
    to the holder of this one it is void when that is this node itself, or gave up.
    """
    if promise.epoch is None:
        return record.state is LeaseState.VACATED or record.holder == node
    recovery = record.last_recovery
    if recovery is not None and promise.epoch < recovery.epoch == record.epoch and promise.holder in record.voters:
        return promise.holder not in recovery.assumed_down  # it has consented
    receipt = receipts.get(promise.holder)
    is_over = receipt is not None and record.epoch > promise.epoch and receipt.epoch >= promise.epoch
    return is_over or _is_given_up(record, promise.epoch)


# ---------------------------------------------------------------------------------------------------- the holder's side

VoterSet = tuple[frozenset[str], int]
"""The voters of one record, and k."""


def promises_needed(voters: int, votes_needed: int) -> int:
    """How many promises leave no k voters for a takeover: n - k + 1. Never none: the holder's own always counts."""
    return max(1, voters - votes_needed + 1)


def voter_sets(tenure: Tenure) -> tuple[VoterSet, ...]:
    """The voters and k of every record that a takeover could be built upon: the last confirmed one and all that were sent since."""
    records = (tenure.record, *(a.record for a in tenure.attempts))
    return tuple(dict.fromkeys((frozenset(r.voters), r.votes_needed) for r in records))


def voters_asked(tenure: Tenure) -> tuple[str, ...]:
    """Everybody whose promise may count, the holder left out. Sorted."""
    return tuple(sorted(frozenset[str]().union(*(voters for voters, _ in voter_sets(tenure))) - {tenure.record.holder}))


def extended_from(promises: Mapping[str, Instant], sets: Iterable[VoterSet]) -> Instant | None:
    """The moment from which promises date the lease: the oldest question counted, in the newest answers that suffice for EVERY set.

    `promises`: by voter, when the newest question that it answered was SENT. Answers of several rounds may be counted together, each
    dated by its own question: an old promise does not last longer for a new question. None: for some set they do not suffice.
    """
    counted: list[Instant] = []
    for voters, votes_needed in sets:
        needed = promises_needed(len(voters), votes_needed)
        newest = sorted((asked for name, asked in promises.items() if name in voters), key=lambda asked: asked.boot_ns, reverse=True)
        if len(newest) < needed:
            return None
        counted += newest[:needed]
    return _oldest(counted)


def _oldest(moments: list[Instant]) -> Instant | None:
    if not moments:
        return None
    oldest = moments[0]
    for moment in moments[1:]:
        oldest = oldest.earlier(moment)
    return oldest


def count_of(tenure: Tenure) -> tuple[int, int]:
    """How many promises back the newest extension, and how many it takes, for the set of voters in which it stands worst. For people."""
    since = tenure.promised

    def counts(voters: frozenset[str]) -> int:
        return sum(name in voters and (since is None or asked.boot_ns >= since.boot_ns) for name, asked in tenure.promises)

    found = [(counts(voters), promises_needed(len(voters), k)) for voters, k in voter_sets(tenure)]
    return min(found, key=lambda pair: pair[0] - pair[1])


def with_round(tenure: Tenure, asked: Instant) -> Tenure:
    """The tenure as a round of questions is sent. The holder's own promise counts from here; a lone voter needs no other."""
    return with_promise(replace(tenure, asked=asked), tenure.record.holder, asked)


def with_promise(tenure: Tenure, voter: str, asked: Instant) -> Tenure:
    """The tenure after `voter` promised upon a question SENT at `asked`. Never backwards; nothing after a give-up was sent."""
    if tenure.vacating:
        return tenure
    promises = dict(tenure.promises)
    if voter not in promises or promises[voter].boot_ns < asked.boot_ns:
        promises[voter] = asked
    since = extended_from(promises, voter_sets(tenure))
    before = tenure.promised
    if since is None or (before is not None and since.boot_ns < before.boot_ns):
        since = before
    return replace(tenure, promises=tuple(sorted(promises.items())), promised=since)


def question_of(tenure: Tenure, nonce: str, wrote_to: Position | None = None, awaits: tuple[str, ...] = ()) -> Question:
    """What a round asks."""
    record = tenure.record
    waits_s = (record.longest_wait_s, *(a.record.longest_wait_s for a in tenure.attempts))
    return Question(record.group, record.epoch, nonce, record.holder, max(waits_s), wrote_to, awaits, knows_conditions=True)


# ---------------------------------------------------------------------------------------------------- the holder's disk


def charter(record: LeaseRecord) -> tuple[object, ...]:
    """What a restarted agent must know of a record to ask for promises. Renewals that change none of it need no disk."""
    return (record.epoch, record.voters, record.votes_needed, record.terms, record.prior_wait_s, record.paused, record.state)


def with_charter_of(record: LeaseRecord, known: LeaseRecord) -> LeaseRecord:
    """`record` as far as it can be sent without a word on disk."""
    same = (known.voters, known.votes_needed, known.terms, known.prior_wait_s, known.paused)
    voters, votes_needed, terms, prior_wait_s, paused = same
    return replace(record, voters=voters, votes_needed=votes_needed, terms=terms, prior_wait_s=prior_wait_s, paused=paused)


def promises_of(record: LeaseRecord) -> tuple[object, ...]:
    """What others rely on as long as the record stands, and must not forget: who has every write, who votes, for how long it holds."""
    return (record.sync_set, *charter(record))


def kept_with(kept: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
    """The records to keep before `record` is sent: those of its epoch that may be in force, and it."""
    of_epoch = tuple(r for r in kept if r.epoch == record.epoch)
    return of_epoch if any(charter(r) == charter(record) for r in of_epoch) else (*of_epoch, record)


def kept_after(kept: tuple[LeaseRecord, ...], tenure: Tenure) -> tuple[LeaseRecord, ...]:
    """The records to keep once `tenure.record` is confirmed: it and what was sent since. `kept` itself when nothing of weight differs."""
    records: tuple[LeaseRecord, ...] = (tenure.record,)
    for attempt in tenure.attempts:
        records = kept_with(records, attempt.record)
    return kept if [charter(r) for r in kept] == [charter(r) for r in records] else records


def undecided_of(kept: tuple[LeaseRecord, ...], record: LeaseRecord, deadline: Instant) -> tuple[Attempt, ...]:
    """What an earlier life sent after `record` and may yet commit, for one that adopts its `deadline`; each cuts it by its own ttl.

    When it was sent is forgotten: not before the renewal that dates the deadline.
    """
    sent = deadline.after(-record.terms.ttl_s)
    later = (r for r in kept if r.epoch == record.epoch and r.sequence > record.sequence and r.state is LeaseState.HELD)
    return tuple(Attempt(r, sent) for r in later)


def resumed(kept: tuple[LeaseRecord, ...], node: str, deadline: Instant, began: Instant) -> Tenure | None:
    """The tenure that a restarted agent has by its disk and the deadline that the watchdog holds; None: these give it none.

    It knows no index: it may ask for promises, and nothing can be renewed before the lease is read.
    """
    if not kept or any(r.holder != node or r.epoch != kept[0].epoch or r.paused or r.state is not LeaseState.HELD for r in kept):
        return None
    return Tenure(kept[0], 0, "", dated=None, adopted_deadline=deadline, attempts=undecided_of(kept, kept[0], deadline), began=began)
