"""Counts the voters' votes that the primary is down. Pure. Safety never depends on the votes alone."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.lease import CountedVote, LeaseRecord, LeaseState
from agent.decision.view import MemberView, ServiceState, View
from agent.toolkit.instant import Instant, observer_elapsed_s

FRESH_PERIODS = 3
"""A voter counts while its heartbeat moved within this many renew periods of the reader's clock."""


def votes_needed(voters: int) -> int:
    """k: a majority of the voters; one of two (with two a majority would need the dead one's vote)."""
    return 1 if voters <= 2 else voters // 2 + 1


def votes_to_force(record: LeaseRecord) -> int:
    """How many votes take a lease over a live holder's head: those of any takeover, and a majority of all voters.

    With two voters that is more than there can be: one's word against the other's does not tell whose network is bad.
    """
    return max(record.votes_needed, len(record.voters) // 2 + 1)


def is_fresh(member: MemberView | None, renew_s: float, now: Instant) -> bool:
    """Whether this node's heartbeat moved lately. Nothing is concluded from a stale one, neither up nor down."""
    return member is not None and observer_elapsed_s(member.moved, now) <= FRESH_PERIODS * renew_s


def has_spoken(member: MemberView | None, since: Instant | None) -> bool:
    """Whether its heartbeat has moved since this node reads without a gap (`since`; None: it does not read)."""
    return since is not None and member is not None and observer_elapsed_s(since, member.moved) > 0


def counted_votes(record: LeaseRecord, view: View, now: Instant) -> tuple[CountedVote, ...]:
    """The votes `down` that speak of this very epoch, by voters of the record that are alive. Sorted by name.

    Only of those who have spoken since this node reads without a gap. What is new after a gap may be old all the same: whoever said it
    can have died in the gap.
    """
    against = {voter: vote.index for voter, vote in view.votes.items() if vote.down and vote.epoch == record.epoch}
    if not against:
        return ()
    heard = ((voter, view.members.get(voter)) for voter in sorted(record.voters) if voter in against)
    since = view.coordination.since
    renew_s = view.group.renew_s
    return tuple(CountedVote(voter, against[voter]) for voter, m in heard if is_fresh(m, renew_s, now) and has_spoken(m, since))


def may_be_promised(record: LeaseRecord, view: View, now: Instant) -> bool:
    """Whether so few voters are known to be free of a promise to this holder that it may lead on without the coordinator."""
    if record.state is not LeaseState.HELD:
        return False
    heard = [view.members.get(name) for name in record.voters if name != record.holder]
    free = [m for m in heard if m is not None and is_fresh(m, view.group.renew_s, now) and m.promised_epoch != record.epoch]
    return len(free) < record.votes_needed


def last_words(view: View, now: Instant) -> dict[str, MemberView | None]:
    """What each other member said last; whose words are old, of that nobody knows the state."""
    others = {name: view.members.get(name) for name in view.group.members if name != view.node}
    for name, member in others.items():
        if member is not None and not is_fresh(member, view.group.renew_s, now):
            others[name] = replace(member, state=ServiceState.UNKNOWN)
    return others
