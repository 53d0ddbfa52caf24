"""Decides this node's vote on the primary's health. Pure. The leader never votes in its own epoch; it releases the lease instead."""

from __future__ import annotations

from agent.decision.context import Context
from agent.decision.election.quorum import FRESH_PERIODS, has_heartbeat_since
from agent.decision.lease import Terms
from agent.decision.view import Observation, VoteView
from agent.toolkit.instant import observer_elapsed_s


def local_vote(ctx: Context) -> VoteView | None:
    """Return this node's stored vote, whichever epoch it is for."""
    return ctx.view.votes.get(ctx.view.node)


def _failed_probe(ctx: Context) -> Observation | None:
    """Return this node's recent probe of the leader's service if it found the service unusable, or else None.

    A probe from another epoch does not count, so that a leader that was elected again is not voted out for an earlier failure.
    """
    observation = ctx.view.observation
    if (
        observation is None
        or observation.writable is not False
        or ctx.record is None
        or (observation.node, observation.epoch) != (ctx.record.holder, ctx.record.epoch)
    ):
        return None
    return observation if observer_elapsed_s(observation.probed_at, ctx.now) <= FRESH_PERIODS * ctx.group.renew_s else None


def silence_s(terms: Terms) -> float:
    """Return how long the lease must be unchanged for a vote: until the leader's own deadline.

    A node that has voted gives no failsafe acknowledgement, which a leader needs if it returns from a short partition just in time.
    """
    return max(terms.ttl_s / 2, terms.ttl_s - terms.fence_budget_s)


def _is_leader_down(ctx: Context) -> bool:
    """Return whether this voter considers the leader to be down.

    Its probe of the leader must fail. In addition, the lease must have been unchanged for `silence_s`, or the probe must have failed for
    `patience`. Without these delays, a voter with a brief network fault would vote against a healthy primary. `patience` counts only from
    when the leader was allowed to promote, not while it had a pending fencing wait.
    """
    observation = _failed_probe(ctx)
    debts_seen_at = ctx.memory.debts_seen_at
    if observation is None:
        return False
    if ctx.lease_unchanged_s >= silence_s(ctx.group.terms):
        return True
    had_time_to_promote = debts_seen_at is None or observer_elapsed_s(debts_seen_at, ctx.now) >= ctx.group.patience_s
    return had_time_to_promote and observer_elapsed_s(observation.since, ctx.now) >= ctx.group.patience_s


def _has_voted_down(ctx: Context) -> bool:
    vote = local_vote(ctx)
    return vote is not None and ctx.record is not None and vote.epoch == ctx.record.epoch and vote.down


def _may_vote(ctx: Context) -> bool:
    return (
        ctx.is_led_by_other
        and not ctx.is_coordinator_unreachable
        and not ctx.view.coordination.went_back
        and ctx.view.node in ctx.group.voters
    )


def should_vote_down(ctx: Context) -> bool:
    """Return whether to send a `down` vote now.

    A vote is written only when it changes. A node never votes against a leader while its failsafe acknowledgement to that leader is in
    force. Nor does it vote if a reachable node has seen a later lease record than the stored one, because a candidate that counts the vote
    may not know of that later record.
    """
    return (
        _may_vote(ctx)
        and not ctx.is_coordinator_restored
        and _is_leader_down(ctx)
        and not _has_voted_down(ctx)
        and not ctx.is_promised_to_holder
        and has_waited_for_the_leader(ctx)
    )


def has_waited_for_the_leader(ctx: Context) -> bool:
    """Return whether the leader has had time to renew or reacquire its lease since this node regained access to the coordinator.

    After a stall of all hosts, a suspended primary looks like a dead one. The wait is short unless its agent has shown that it is alive.
    """
    since = ctx.view.coordination.connected_since
    periods = FRESH_PERIODS if has_heartbeat_since(ctx.leader, since) else 1
    return since is not None and observer_elapsed_s(since, ctx.now) >= periods * ctx.group.renew_s


def should_withdraw_vote(ctx: Context) -> bool:
    """Return whether to withdraw a `down` vote: the service is usable again, or the lease is renewed and `patience` has not elapsed.

    This also applies to a vote that is not stored but may still commit. A committed withdrawal makes that vote fail.
    """
    return _may_vote(ctx) and (_has_voted_down(ctx) or ctx.view.vote_is_uncertain) and not _is_leader_down(ctx)
