"""Failsafe mode: voters' acknowledgements (promises) extend the lease while the coordinator accepts no writes. Pure.

A lease that was not released can be taken over only with k `down` votes, whose indexes the takeover's transaction checks. A leader that
cannot commit a renewal contacts the n voters directly. A voter that acknowledges undertakes not to vote for or attempt any takeover of this
epoch, including a forced one, until takeover_wait after its reply. With n - k + 1 acknowledgements, including the leader's own, fewer than
k voters remain, so the deadline is extended. It counts from the oldest request whose acknowledgement is used. Safety rests on one fact: k
votes and n - k + 1 acknowledgements must share a voter, and no voter gives both.

The condition must hold for the n and k of the last confirmed record and of every record sent since, because a takeover could be based on
any of them. The leader's own acknowledgement is not written to disk, and does not keep it from reacquiring its lease: it never votes in its
own epoch, and reacquires the lease only when its service is not writable and its deadline has passed. An acknowledgement ends early if that
epoch is released or its leader writes a fencing confirmation. Either proves that the leader is fenced.

A forced takeover needs one more rule: a withdrawn vote still counts as cast until the withdrawal is read back with the epoch unchanged.
Otherwise this could happen: candidate A counts the vote of V and takes the lease from primary P by force; V, whose last read is older,
withdraws its vote; P, partitioned by then, gets an acknowledgement from V and extends its lease; and A's wait for P is too short.

A coordinator that was lost or restored may contain votes and records that are out of date, so the count above proves nothing. An
acknowledgement that is given or received in that state is *conditional*: it counts only if every voter has acknowledged the same round. No
node is then left that could take or use another lease.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from agent.decision.lease import Attempt, LeaseRecord, LeaseState, Position, Receipt, Tenure, Terms
from agent.toolkit.instant import Instant, observer_elapsed_s

NO_RECEIPTS: Mapping[str, Receipt] = {}

# ---------------------------------------------------------------------------------------------------- messages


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
    """The primary's position, which no renewal can record now."""
    awaits: tuple[str, ...] = ()
    """The standbys that the primary's commits have been waiting for, without a response, for longer than sync_timeout."""
    knows_conditions: bool = False
    """Whether the leader understands conditional acknowledgements."""
    recovered_epoch: int = 0
    """If set, this is not a request but a notice to a node that was assumed down: a recovery has ended all epochs below this one."""


@dataclass(frozen=True, slots=True)
class PromiseReply:
    """A voter's reply to one request. `reason` explains a refusal, and is empty if the voter acknowledges."""

    may_grow: ClassVar[bool] = True
    member: str
    group: str
    epoch: int
    nonce: str
    promised: bool
    reason: str = ""
    is_conditional: bool = False

    def fits(self, question: Question, member: str) -> bool:
        """Return whether this is the reply of `member` to exactly this request."""
        said = (self.member, self.group, self.epoch, self.nonce)
        return said == (member, question.group, question.epoch, question.nonce)


# ---------------------------------------------------------------------------------------------------- the voter's side


@dataclass(frozen=True, slots=True)
class KeptPromise:
    """An acknowledgement as stored on disk.

    It has no timestamp, and is binding for the full period again after an agent restart, so one write covers a whole epoch.
    """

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
        """Return the part that must be stored on disk, or None if the epoch is unknown."""
        return None if self.epoch is None else KeptPromise(self.epoch, self.holder, self.wait_s)


@dataclass(frozen=True, slots=True)
class VoterState:
    """A voter's state when a request arrives. Any uncertainty counts against acknowledging it."""

    node: str
    leads: bool
    highest_epoch: int
    hears: bool
    """Whether it has read the coordinator recently. If not, `record` may be out of date."""
    record: LeaseRecord | None
    went_back: bool
    takeover_is_out: bool
    vote_is_out: bool
    """Whether it has voted `down` in the request's epoch, or has sent such a vote that may still commit."""
    lost: bool
    """Whether its state directory was lost, so that earlier acknowledgements, votes or takeovers that it has forgotten may still count."""
    called_unusable_since: Instant | None
    patience_s: float
    standbys: frozenset[str] = frozenset()
    """The standbys whose heartbeats it currently sees in the coordinator."""
    has_namesake: bool = False
    """Whether another agent uses this node's name."""


def why_not_promise(question: Question, standing: VoterState, now: Instant) -> str:
    """Return why this voter must refuse the request, or an empty string if it may acknowledge.

    The checks ensure that an acknowledgement and a takeover cannot both take effect. The last two keep failsafe mode from preserving a
    primary that clients cannot use.
    """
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
    """Return the acknowledgement that a reply at `now` gives.

    It is never shorter than a previous one that is still in force, because a deadline based on that one may still be armed.
    """
    waits_s = [question.wait_s, own.takeover_wait_s]
    if record is not None:
        waits_s.append(record.longest_wait_s)
    if before is not None and is_in_force(before, own, None, now):
        waits_s.append(before.wait_s)
    return Promise(question.epoch, question.holder, max(waits_s), now)


def is_in_force(promise: Promise, own: Terms, record: LeaseRecord | None, now: Instant) -> bool:
    """Return whether the acknowledgement is still binding: the longest wait that any node may apply has not elapsed by both clocks."""
    return observer_elapsed_s(promise.since, now) < wait_s(promise, own, record)


def wait_s(promise: Promise, own: Terms, record: LeaseRecord | None) -> float:
    """Return for how long after `since` the acknowledgement is binding."""
    return max(promise.wait_s, own.takeover_wait_s, 0.0 if record is None else record.longest_wait_s)


def speaks_of(promise: Promise, epoch: int) -> bool:
    """Return whether the acknowledgement forbids voting against this epoch or taking it over. It also covers all earlier epochs."""
    return promise.epoch is None or epoch <= promise.epoch


def is_freed_by(promise: Promise, record: LeaseRecord, node: str, receipts: Mapping[str, Receipt] = NO_RECEIPTS) -> bool:
    """Return whether the acknowledgement ends early: its epoch was released, its leader confirmed fencing, or a recovery replaced it.

    If this node has lost its state, the epoch is unknown. Acknowledgements to the leaders of older epochs are void, because each of those
    epochs was taken over with votes. One to the current leader is void if that leader is this node, or has released the lease.
    """
    if promise.epoch is None:
        return record.state is LeaseState.VACATED or record.holder == node
    recovery = record.last_recovery
    if recovery is not None and promise.epoch < recovery.epoch == record.epoch and promise.holder in record.voters:
        return promise.holder not in recovery.assumed_down  # unless assumed down, it has consented to the recovery
    receipt = receipts.get(promise.holder)
    is_over = receipt is not None and record.epoch > promise.epoch and receipt.epoch >= promise.epoch
    return is_over or _is_given_up(record, promise.epoch)


# ---------------------------------------------------------------------------------------------------- the leader's side

VoterSet = tuple[frozenset[str], int]
"""The voters of one record, and the number of votes (k) that a takeover needs."""


def promises_needed(voters: int, votes_needed: int) -> int:
    """Return how many acknowledgements leave too few voters for a takeover: n - k + 1, and at least the leader's own."""
    return max(1, voters - votes_needed + 1)


def voter_sets(tenure: Tenure) -> tuple[VoterSet, ...]:
    """Return the voters and k of every record that a takeover could be based on: the last confirmed one and all that were sent since."""
    records = (tenure.record, *(a.record for a in tenure.attempts))
    return tuple(dict.fromkeys((frozenset(r.voters), r.votes_needed) for r in records))


def voters_asked(tenure: Tenure) -> tuple[str, ...]:
    """Return the sorted names of all voters whose acknowledgement may count, except the leader."""
    return tuple(sorted(frozenset[str]().union(*(voters for voters, _ in voter_sets(tenure))) - {tenure.record.holder}))


def extended_from(promises: Mapping[str, Instant], sets: Iterable[VoterSet]) -> Instant | None:
    """Return the time from which the acknowledgements extend the lease, or None if there are too few for any of the voter sets.

    `promises` has, for each voter, when the newest request that it acknowledged was sent. The result is the oldest of the newest
    acknowledgements that suffice for every set. Several rounds may be combined, but each acknowledgement is dated by its own request, so
    that a new request does not make an old acknowledgement last longer.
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
    """Return how many acknowledgements support the latest extension and how many are needed, in the weakest voter set. For display."""
    since = tenure.promised

    def counts(voters: frozenset[str]) -> int:
        return sum(name in voters and (since is None or asked.boot_ns >= since.boot_ns) for name, asked in tenure.promises)

    found = [(counts(voters), promises_needed(len(voters), k)) for voters, k in voter_sets(tenure)]
    return min(found, key=lambda pair: pair[0] - pair[1])


def with_round(tenure: Tenure, asked: Instant) -> Tenure:
    """Return the held lease after a round of requests is sent. The leader's own acknowledgement counts from then, and may suffice."""
    return with_promise(replace(tenure, asked=asked), tenure.record.holder, asked)


def with_promise(tenure: Tenure, voter: str, asked: Instant) -> Tenure:
    """Return the held lease after `voter` acknowledged a request that was sent at `requested_at`.

    The extension never moves backwards, and acknowledgements are ignored once a release has been sent.
    """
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
    """Return the request for one round."""
    record = tenure.record
    waits_s = (record.longest_wait_s, *(a.record.longest_wait_s for a in tenure.attempts))
    return Question(record.group, record.epoch, nonce, record.holder, max(waits_s), wrote_to, awaits, knows_conditions=True)


# ---------------------------------------------------------------------------------------------------- the leader's persistent state


def charter(record: LeaseRecord) -> tuple[object, ...]:
    """Return the fields that a restarted agent needs to request acknowledgements. A renewal that changes none needs no disk write."""
    return (record.epoch, record.voters, record.votes_needed, record.terms, record.prior_wait_s, record.paused, record.state)


def with_charter_of(record: LeaseRecord, known: LeaseRecord) -> LeaseRecord:
    """Return `record` with the voters, timeouts and pause flag of `stored`, so that it can be sent without a disk write."""
    return replace(
        record,
        voters=known.voters,
        votes_needed=known.votes_needed,
        terms=known.terms,
        prior_wait_s=known.prior_wait_s,
        paused=known.paused,
    )


def promises_of(record: LeaseRecord) -> tuple[object, ...]:
    """Return the fields that other nodes rely on while the record is current: the sync set, the voters and the timeouts."""
    return (record.sync_set, *charter(record))


def kept_with(kept: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
    """Return the records to store before `record` is sent: those of its epoch that may be in force, and `record` if it differs."""
    of_epoch = tuple(r for r in kept if r.epoch == record.epoch)
    return of_epoch if any(charter(r) == charter(record) for r in of_epoch) else (*of_epoch, record)


def kept_after(kept: tuple[LeaseRecord, ...], tenure: Tenure) -> tuple[LeaseRecord, ...]:
    """Return the records to store once the held lease's record is confirmed: that record and those that were sent since.

    It returns `stored_records` itself if no field that matters differs.
    """
    records: tuple[LeaseRecord, ...] = (tenure.record,)
    for attempt in tenure.attempts:
        records = kept_with(records, attempt.record)
    return kept if [charter(r) for r in kept] == [charter(r) for r in records] else records


def undecided_of(kept: tuple[LeaseRecord, ...], record: LeaseRecord, deadline: Instant) -> tuple[Attempt, ...]:
    """Return the writes that the previous agent sent after `record` and that may still commit, for an agent that adopts `deadline`.

    Each may shorten the deadline by its own ttl. Their send times are not stored, but cannot be earlier than that of the renewal on which
    the deadline is based.
    """
    sent = deadline.after(-record.terms.ttl_s)
    later = (r for r in kept if r.epoch == record.epoch and r.sequence > record.sequence and r.state is LeaseState.HELD)
    return tuple(Attempt(r, sent) for r in later)


def resumed(kept: tuple[LeaseRecord, ...], node: str, deadline: Instant, began: Instant) -> Tenure | None:
    """Return the lease that a restarted agent holds according to its disk and the watchdog's deadline, or None if it holds none.

    The index is unknown, so the agent may request acknowledgements, but cannot renew before it has read the lease.
    """
    if not kept or any(r.holder != node or r.epoch != kept[0].epoch or r.paused or r.state is not LeaseState.HELD for r in kept):
        return None
    return Tenure(kept[0], 0, "", dated=None, adopted_deadline=deadline, attempts=undecided_of(kept, kept[0], deadline), began=began)
