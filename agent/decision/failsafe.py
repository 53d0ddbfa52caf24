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

from agent.decision.lease import Attempt, HeldLease, LeaseRecord, LeaseState, Position, Receipt, Terms
from agent.decision.promise import Promise, PromiseRequest
from agent.toolkit.instant import Instant, observer_elapsed_s

NO_RECEIPTS: Mapping[str, Receipt] = {}

# ---------------------------------------------------------------------------------------------------- the voter's side


@dataclass(frozen=True, slots=True)
class VoterState:
    """A voter's state when a request arrives. Any uncertainty counts against acknowledging it."""

    node: str
    is_leader: bool
    highest_epoch: int
    has_recent_read: bool
    """Whether it has read the coordinator recently. If not, `record` may be out of date."""
    record: LeaseRecord | None
    went_back: bool
    has_pending_takeover: bool
    has_pending_vote: bool
    """Whether it has voted `down` in the request's epoch, or has sent such a vote that may still commit."""
    has_lost_state: bool
    """Whether its state directory was lost, so that earlier acknowledgements, votes or takeovers that it has forgotten may still count."""
    voted_out_since: Instant | None
    patience_s: float
    standbys: frozenset[str] = frozenset()
    """The standbys whose heartbeats it currently sees in the coordinator."""
    has_duplicate_name: bool = False
    """Whether another agent uses this node's name."""


def refusal_reason(request: PromiseRequest, voter: VoterState, now: Instant) -> str:
    """Return why this voter must refuse a request for a failsafe acknowledgement, or an empty string if it may acknowledge.

    The checks ensure that an acknowledgement and a takeover cannot both take effect. The last two checks keep failsafe mode from preserving
    a primary that clients cannot use.
    """
    record = None if voter.went_back else voter.record
    names_other_leader = record is not None and record.epoch == request.epoch and record.holder != request.holder
    names_other_epoch = record is not None and voter.has_recent_read and record.epoch != request.epoch
    voted_out_since = voter.voted_out_since
    reasons = (
        (request.holder == voter.node, "the request carries this node's own name"),
        (voter.is_leader, "this node holds a lease itself"),
        (voter.highest_epoch > request.epoch, f"epoch {voter.highest_epoch} has already begun"),
        (voter.went_back and not request.knows_conditions, "the coordinator's data went back in time or was replaced"),
        (names_other_leader or names_other_epoch, "the coordinator shows a different leader or epoch"),
        (not names_other_leader and record is not None and _is_released(record, request.epoch), "the lease of this epoch was released"),
        (voter.has_lost_state, "this node lost its state directory, and its earlier votes may still count"),
        (voter.has_duplicate_name, "another agent uses this node's name and could vote for a failover"),
        (voter.has_pending_takeover, "this node's own attempt to take the lease may still commit"),
        (voter.has_pending_vote, "this node has voted for a failover in this epoch, or such a vote may still commit"),
        (
            voted_out_since is not None and observer_elapsed_s(voted_out_since, now) > voter.patience_s,
            "a quorum has reported this primary as down for longer than `patience`",
        ),
        (
            voter.has_recent_read and not voter.standbys.isdisjoint(request.awaits),
            "commits on this primary wait for a healthy standby that it cannot reach",
        ),
    )
    return next((sentence for applies, sentence in reasons if applies), "")


def _is_released(record: LeaseRecord, epoch: int) -> bool:
    return record.epoch == epoch and record.state is LeaseState.VACATED


def new_promise(request: PromiseRequest, previous: Promise | None, local_terms: Terms, record: LeaseRecord | None, now: Instant) -> Promise:
    """Return the failsafe acknowledgement by which this voter is bound if it accepts `request` at `now`.

    Its duration is never shorter than that of a `previous` acknowledgement that is still in force, because the leader may still have a
    deadline that is based on the previous one.
    """
    waits_s = [request.wait_s, local_terms.takeover_wait_s]
    if record is not None:
        waits_s.append(record.longest_wait_s)
    if previous is not None and is_in_force(previous, local_terms, None, now):
        waits_s.append(previous.wait_s)
    return Promise(request.epoch, request.holder, max(waits_s), now)


def is_in_force(promise: Promise, local_terms: Terms, record: LeaseRecord | None, now: Instant) -> bool:
    """Return whether the failsafe acknowledgement still binds this voter.

    It does until the longest takeover_wait that any node may apply has elapsed by both clocks.
    """
    return observer_elapsed_s(promise.since, now) < binding_period_s(promise, local_terms, record)


def binding_period_s(promise: Promise, local_terms: Terms, record: LeaseRecord | None) -> float:
    """Return how long a failsafe acknowledgement binds its voter, counted from `promise.since`."""
    return max(promise.wait_s, local_terms.takeover_wait_s, 0.0 if record is None else record.longest_wait_s)


def covers_epoch(promise: Promise, epoch: int) -> bool:
    """Return whether the acknowledgement forbids voting against this epoch or taking it over. It also covers all earlier epochs."""
    return promise.epoch is None or epoch <= promise.epoch


def is_ended_by(promise: Promise, record: LeaseRecord, node: str, receipts: Mapping[str, Receipt] = NO_RECEIPTS) -> bool:
    """Return whether the lease record or a fencing confirmation ends this failsafe acknowledgement early.

    It ends if the lease of its epoch was released, if its leader has confirmed that it is fenced, or if a recovery has replaced that
    leader.

    If this node has lost its state directory, the acknowledgement's epoch is unknown. An acknowledgement to the leader of an older epoch is
    then void, because each older epoch was taken over with votes. An acknowledgement to the current leader is void if that leader is this
    node, or has released the lease.
    """
    if promise.epoch is None:
        return record.state is LeaseState.VACATED or record.holder == node
    recovery = record.last_recovery
    if recovery is not None and promise.epoch < recovery.epoch == record.epoch and promise.holder in record.voters:
        return promise.holder not in recovery.assumed_down  # unless assumed down, it has consented to the recovery
    receipt = receipts.get(promise.holder)
    is_fenced = receipt is not None and record.epoch > promise.epoch and receipt.epoch >= promise.epoch
    return is_fenced or _is_released(record, promise.epoch)


# ---------------------------------------------------------------------------------------------------- the leader's side

VoterSet = tuple[frozenset[str], int]
"""The voters of one record, and the number of votes (k) that a takeover needs."""


def promises_needed(voters: int, votes_needed: int) -> int:
    """Return how many failsafe acknowledgements a leader needs, so that too few voters remain for a takeover.

    This is `voters - votes_needed + 1`, and at least one, which is the leader's own.
    """
    return max(1, voters - votes_needed + 1)


def voter_sets(held_lease: HeldLease) -> tuple[VoterSet, ...]:
    """Return the voters and the number of votes needed, for each lease record on which a takeover could be based.

    These records are the last confirmed one and all that were sent after it.
    """
    records = (held_lease.record, *(a.record for a in held_lease.attempts))
    return tuple(dict.fromkeys((frozenset(r.voters), r.votes_needed) for r in records))


def voters_to_contact(held_lease: HeldLease) -> tuple[str, ...]:
    """Return the sorted names of all voters whose acknowledgement may count, except the leader."""
    return tuple(sorted(frozenset[str]().union(*(voters for voters, _ in voter_sets(held_lease))) - {held_lease.record.holder}))


def extension_start(promises: Mapping[str, Instant], sets: Iterable[VoterSet]) -> Instant | None:
    """Return the time from which failsafe acknowledgements extend the lease, or None if any of the voter `sets` has too few.

    `promises` maps each voter to the send time of the newest request that it acknowledged. From each voter set, the required number of
    acknowledgements is taken, newest first. The result is the oldest send time among those taken. Several rounds may be combined, but each
    acknowledgement is dated by its own request, so that a new request does not make an old acknowledgement last longer.
    """
    counted: list[Instant] = []
    for voters, votes_needed in sets:
        needed = promises_needed(len(voters), votes_needed)
        newest = sorted(
            (requested_at for name, requested_at in promises.items() if name in voters),
            key=lambda requested_at: requested_at.boot_ns,
            reverse=True,
        )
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


def promise_count(held_lease: HeldLease) -> tuple[int, int]:
    """Return, for display, how many failsafe acknowledgements support the latest extension of the lease, and how many are needed.

    If the voters are being changed, the numbers are for the set of voters with the smallest surplus.
    """
    since = held_lease.extended_at

    def count_in(voters: frozenset[str]) -> int:
        return sum(
            name in voters and (since is None or requested_at.boot_ns >= since.boot_ns) for name, requested_at in held_lease.promises
        )

    tallies = [(count_in(voters), promises_needed(len(voters), k)) for voters, k in voter_sets(held_lease)]
    return min(tallies, key=lambda pair: pair[0] - pair[1])


def with_round(held_lease: HeldLease, requested_at: Instant) -> HeldLease:
    """Return the held lease, updated for a round of failsafe requests that was sent at `requested_at`.

    The leader's own acknowledgement counts from that time, and may be enough to extend the lease.
    """
    return with_promise(replace(held_lease, last_round_at=requested_at), held_lease.record.holder, requested_at)


def with_promise(held_lease: HeldLease, voter: str, requested_at: Instant) -> HeldLease:
    """Return the held lease after `voter` acknowledged a request that was sent at `requested_at`.

    The extension never moves backwards, and acknowledgements are ignored once a release has been sent.
    """
    if held_lease.is_releasing:
        return held_lease
    promises = dict(held_lease.promises)
    if voter not in promises or promises[voter].boot_ns < requested_at.boot_ns:
        promises[voter] = requested_at
    since = extension_start(promises, voter_sets(held_lease))
    previous = held_lease.extended_at
    if since is None or (previous is not None and since.boot_ns < previous.boot_ns):
        since = previous
    return replace(held_lease, promises=tuple(sorted(promises.items())), extended_at=since)


def build_request(
    held_lease: HeldLease, nonce: str, wrote_to: Position | None = None, awaited_standbys: tuple[str, ...] = ()
) -> PromiseRequest:
    """Build the request that the leader sends to the voters in one round of failsafe acknowledgements."""
    record = held_lease.record
    waits_s = (record.longest_wait_s, *(a.record.longest_wait_s for a in held_lease.attempts))
    return PromiseRequest(record.group, record.epoch, nonce, record.holder, max(waits_s), wrote_to, awaited_standbys, knows_conditions=True)


# ---------------------------------------------------------------------------------------------------- the leader's persistent state


def failsafe_fields(record: LeaseRecord) -> tuple[object, ...]:
    """Return the fields of a lease record that a restarted agent needs in order to request failsafe acknowledgements.

    A renewal that changes none of these fields does not have to be saved to disk.
    """
    return (record.epoch, record.voters, record.votes_needed, record.terms, record.prior_wait_s, record.paused, record.state)


def with_failsafe_fields_of(record: LeaseRecord, stored: LeaseRecord) -> LeaseRecord:
    """Return `record` with the voters, timeouts and pause flag of `stored`, so that it can be sent without a disk write."""
    return replace(
        record,
        voters=stored.voters,
        votes_needed=stored.votes_needed,
        terms=stored.terms,
        prior_wait_s=stored.prior_wait_s,
        paused=stored.paused,
    )


def guaranteed_fields(record: LeaseRecord) -> tuple[object, ...]:
    """Return the fields of a lease record that other nodes rely on while it is current: the sync set, the voters and the timeouts."""
    return (record.sync_set, *failsafe_fields(record))


def records_to_store_before(stored_records: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
    """Return the lease records to keep on disk before `record` is sent to the coordinator.

    These are the stored records of the same epoch, any of which may be in force. `record` is added unless one of them already has the same
    `failsafe_fields`.
    """
    of_epoch = tuple(r for r in stored_records if r.epoch == record.epoch)
    return of_epoch if any(failsafe_fields(r) == failsafe_fields(record) for r in of_epoch) else (*of_epoch, record)


def records_to_store_after(stored_records: tuple[LeaseRecord, ...], held_lease: HeldLease) -> tuple[LeaseRecord, ...]:
    """Return the lease records to keep on disk after a renewal is confirmed.

    These are the confirmed record, and any later record that may still commit. If they have the same `failsafe_fields` as `stored_records`,
    that same object is returned.
    """
    records: tuple[LeaseRecord, ...] = (held_lease.record,)
    for attempt in held_lease.attempts:
        records = records_to_store_before(records, attempt.record)
    return stored_records if [failsafe_fields(r) for r in stored_records] == [failsafe_fields(r) for r in records] else records


def restored_attempts(stored_records: tuple[LeaseRecord, ...], record: LeaseRecord, deadline: Instant) -> tuple[Attempt, ...]:
    """Return the lease writes that may still commit after an agent restart, which are the stored records later than `record`.

    `deadline` is the deadline that the restarted agent adopts from the watchdog. Each of the writes may shorten it, if the write has a
    shorter ttl. Their send times are not stored, but cannot be earlier than the send time of the renewal that set the deadline.
    """
    sent = deadline.after(-record.terms.ttl_s)
    later = (r for r in stored_records if r.epoch == record.epoch and r.sequence > record.sequence and r.state is LeaseState.HELD)
    return tuple(Attempt(r, sent) for r in later)


def restored_lease(stored_records: tuple[LeaseRecord, ...], node: str, deadline: Instant, acquired_at: Instant) -> HeldLease | None:
    """Return the lease that a restarted agent holds according to its disk and the watchdog's deadline, or None if it holds none.

    The index of the lease key is unknown, so the agent may request failsafe acknowledgements, but cannot renew before it has read the
    lease.
    """
    if not stored_records or any(
        r.holder != node or r.epoch != stored_records[0].epoch or r.paused or r.state is not LeaseState.HELD for r in stored_records
    ):
        return None
    return HeldLease(
        stored_records[0],
        0,
        "",
        confirmed_sent_at=None,
        adopted_deadline=deadline,
        attempts=restored_attempts(stored_records, stored_records[0], deadline),
        acquired_at=acquired_at,
    )
