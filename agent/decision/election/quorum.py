"""Counts the voters' votes that the primary is down. Pure. Safety never depends on the votes alone."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.lease import CountedVote, LeaseRecord, LeaseState
from agent.decision.view import MemberView, ServiceState, View
from agent.toolkit.instant import Instant, observer_elapsed_s

FRESH_PERIODS = 3
"""A heartbeat is fresh if it has changed within this many renewal periods, by the reader's clock."""


def votes_needed(voters: int) -> int:
    """Return how many votes (k) a takeover needs in a group with this number of voters.

    It needs a majority. With two voters one vote is enough, because a majority of two would have to include the failed leader.
    """
    return 1 if voters <= 2 else voters // 2 + 1


def votes_to_force(record: LeaseRecord) -> int:
    """Return how many votes a forced takeover needs: as many as any takeover, and a majority of all voters.

    With two voters that is never reached, because a disagreement between two nodes does not show which of them has the network fault.
    """
    return max(record.votes_needed, len(record.voters) // 2 + 1)


def is_fresh(member: MemberView | None, renew_s: float, now: Instant) -> bool:
    """Return whether the member's heartbeat has changed recently. A stale heartbeat proves neither that it is up nor that it is down."""
    return member is not None and observer_elapsed_s(member.heartbeat_at, now) <= FRESH_PERIODS * renew_s


def unreachable_members(view: View, now: Instant) -> tuple[str, ...]:
    """Return the other members whose agents are unreachable. The group cannot be bootstrapped without them."""
    others = (name for name in view.group.members if name != view.node)
    return tuple(sorted(name for name in others if not is_fresh(view.members.get(name), view.group.renew_s, now)))


def has_heartbeat_since(member: MemberView | None, since: Instant | None) -> bool:
    """Return whether the member's heartbeat has changed after the time `since`.

    `since` is when this node last reconnected to the coordinator. It is None while this node is disconnected, and the result is then False.
    """
    return since is not None and member is not None and observer_elapsed_s(since, member.heartbeat_at) > 0


def counted_votes(record: LeaseRecord, view: View, now: Instant) -> tuple[CountedVote, ...]:
    """Return the `down` votes that count against the leader in this lease record, sorted by voter name.

    A vote counts if it is for the record's epoch, and comes from a reachable voter that the record lists. The voter's heartbeat must also
    have changed since this node last reconnected to the coordinator. A heartbeat that merely looks new after an interruption may be as old
    as the interruption, and the voter may have failed meanwhile.
    """
    down_vote_indexes = {voter: vote.index for voter, vote in view.votes.items() if vote.down and vote.epoch == record.epoch}
    if not down_vote_indexes:
        return ()
    voter_heartbeats = ((voter, view.members.get(voter)) for voter in sorted(record.voters) if voter in down_vote_indexes)
    since = view.coordination.connected_since
    renew_s = view.group.renew_s
    return tuple(
        CountedVote(voter, down_vote_indexes[voter])
        for voter, member in voter_heartbeats
        if is_fresh(member, renew_s, now) and has_heartbeat_since(member, since)
    )


def may_lease_be_extended(record: LeaseRecord, view: View, now: Instant) -> bool:
    """Return whether the leader may be extending its lease in failsafe mode.

    That is ruled out only if enough reachable voters for a takeover (k) report that they have given it no failsafe acknowledgement.
    """
    if record.state is not LeaseState.HELD:
        return False
    other_voters = [view.members.get(name) for name in record.voters if name != record.holder]
    unbound_voters = [
        m for m in other_voters if m is not None and is_fresh(m, view.group.renew_s, now) and m.promised_epoch != record.epoch
    ]
    return len(unbound_voters) < record.votes_needed


def last_heartbeats(view: View, now: Instant) -> dict[str, MemberView | None]:
    """Return each other member's last heartbeat, with the state set to unknown if the heartbeat is stale."""
    others = {name: view.members.get(name) for name in view.group.members if name != view.node}
    for name, member in others.items():
        if member is not None and not is_fresh(member, view.group.renew_s, now):
            others[name] = replace(member, state=ServiceState.UNKNOWN)
    return others
