"""Decides this node's vote on the primary's health. Pure. The leader never votes in its own epoch; it releases the lease instead."""

from __future__ import annotations

from agent.decision.context import Context
from agent.decision.quorum import FRESH_PERIODS
from agent.decision.view import Observation, VoteView
from agent.toolkit.instant import observer_elapsed_s


def own_vote(ctx: Context) -> VoteView | None:
    """Return this node's stored vote, whichever epoch it is for."""
    return ctx.view.votes.get(ctx.view.node)


def _sees_down(ctx: Context) -> Observation | None:
    """Return this node's recent probe of the leader's service if it found the service unusable, or else None.

    A probe from another epoch does not count, so that a leader that was elected again is not voted out for an earlier failure.
    """
    seen = ctx.view.observation
    if seen is None or seen.writable is not False or ctx.record is None or (seen.node, seen.epoch) != (ctx.record.holder, ctx.record.epoch):
        return None
    return seen if observer_elapsed_s(seen.asked, ctx.now) <= FRESH_PERIODS * ctx.group.renew_s else None


def _calls_down(ctx: Context) -> bool:
    """Return whether the probe fails, and either the lease has not changed for half its ttl or the failure has lasted for `patience`.

    Without these delays, a voter with a brief network fault would vote against a healthy primary. `patience` counts only from when the
    leader was allowed to promote, not while it had a pending fencing wait.
    """
    seen = _sees_down(ctx)
    debts_seen = ctx.memory.debts_seen
    if seen is None:
        return False
    if ctx.lease_silence_s >= ctx.group.terms.ttl_s / 2:
        return True
    allowed = debts_seen is None or observer_elapsed_s(debts_seen, ctx.now) >= ctx.group.patience_s
    return allowed and observer_elapsed_s(seen.since, ctx.now) >= ctx.group.patience_s


def _says_down(ctx: Context) -> bool:
    vote = own_vote(ctx)
    return vote is not None and ctx.record is not None and vote.epoch == ctx.record.epoch and vote.down


def _may_vote(ctx: Context) -> bool:
    return ctx.is_led_by_other and not ctx.is_blind and not ctx.view.coordination.went_back and ctx.view.node in ctx.group.voters


def may_call_down(ctx: Context) -> bool:
    """Return whether to send a `down` vote now. A vote is written only when it changes.

    A node never votes against a leader to which its failsafe acknowledgement is in force. Nor does it vote on a record that is older than
    one that a reachable node has seen, because a candidate that counts the vote may not know of the later record.
    """
    return _may_vote(ctx) and not ctx.is_restored and _calls_down(ctx) and not _says_down(ctx) and not ctx.is_promised_to_holder


def wants_withdrawal(ctx: Context) -> bool:
    """Return whether to withdraw a `down` vote: the service is usable again, or the lease is renewed and `patience` has not elapsed.

    This also applies to a vote that is not stored but may still commit. A committed withdrawal makes that vote fail.
    """
    return _may_vote(ctx) and (_says_down(ctx) or ctx.view.vote_is_uncertain) and not _calls_down(ctx)
