"""Predicts a failover: the candidates if the primary failed now, and each named reason that would block or delay it. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from agent.decision.blocker import Blocker
from agent.decision.conditions import is_waiting_for_other_site
from agent.decision.context import Context
from agent.decision.election.candidate import ObjectionKind, Ranking
from agent.decision.election.confirmed_writes import missing_replicas
from agent.decision.election.quorum import is_fresh, unreachable_members
from agent.decision.election.succession import (
    bootstrap_ambiguity,
    can_adopt_running_primary,
    site_delay_s,
    unconfirmed_members,
)
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.preconditions import STATE_DIRECTORY
from agent.decision.safeguards import missing_fences_for_promotion
from agent.decision.situation import Situation
from agent.decision.view import ServiceState


@dataclass(frozen=True, slots=True)
class Reason:
    """A reason that affects a failover.

    With `prevents_failover`, no failover is possible. Otherwise the reason only delays one, excludes this node, or forbids a forced
    takeover.
    """

    blocker: Blocker
    sentence: str
    prevents_failover: bool = True
    members: tuple[str, ...] = ()
    """The members whose objection `sentence` quotes."""


@dataclass(frozen=True, slots=True)
class FailoverForecast:
    """What would happen if the primary failed now.

    `candidates` are in order of preference. `blocking` has the messages of the `reasons` that prevent a failover. `rejected` has the
    members that are not eligible, each with its reason.
    """

    is_possible: bool
    candidates: tuple[str, ...]
    blocking: tuple[str, ...]
    rejected: tuple[tuple[str, str], ...]
    reasons: tuple[Reason, ...] = ()


NO_CANDIDATE = "no failover candidate"
PAUSED = "the group is paused"
MAX_LISTED_CAUSES = 3
"""How many ineligible members one message lists. `rejected` has all of them."""
BLOCKER_BY_OBJECTION = {ObjectionKind.LAG: Blocker.LAG, ObjectionKind.SYNC_SET: Blocker.SYNC_SET, ObjectionKind.TERMS: Blocker.TERMS_DIFFER}


def failover_forecast(ctx: Context) -> FailoverForecast:
    """Return the failover forecast as this node sees it."""
    if refusal := ctx.view.coordination.refusal:
        reason = Reason(Blocker.NO_LEASE, refusal)
        return FailoverForecast(is_possible=False, candidates=(), blocking=(refusal,), rejected=(), reasons=(reason,))
    if ctx.record is None:
        is_unread = ctx.view.coordination.last_read_at is None and bool(ctx.view.highest_epoch)
        reason = Reason(Blocker.BLIND if is_unread else Blocker.NO_LEASE, _no_lease_text(ctx))
        return FailoverForecast(is_possible=False, candidates=(), blocking=(reason.sentence,), rejected=(), reasons=(reason,))
    ranking = _ranking(ctx, ctx.record)
    candidates = ranking.order or ranking.eligible_soon
    reasons = (*_group_reasons(ctx, ranking, candidates), *_member_reasons(ranking, candidates), *_local_reasons(ctx, candidates))
    blocking = tuple(reason.sentence for reason in reasons if reason.prevents_failover)
    return FailoverForecast(not blocking, candidates, blocking, tuple(sorted(ranking.reasons.items())), reasons)


def _ranking(ctx: Context, record: LeaseRecord) -> Ranking:
    """Return the ranking of the failover candidates that the decision rules currently use.

    This is the election ranking if the lease was released or has expired, and otherwise the forecast ranking.
    """
    return ctx.ranking if record.is_cleanly_released or ctx.is_expired else ctx.forecast_ranking


def _no_lease_text(ctx: Context) -> str:
    """Return a message that explains why there is no lease, and what the group is waiting for."""
    if ctx.view.coordination.last_read_at is None or (ctx.is_coordinator_unreachable and ctx.knows_of_no_lease):
        return Situation.BLIND.sentence
    if not ctx.needs_bootstrap:
        return (Situation.UNREADABLE if ctx.view.lease.exists else Situation.KEY_LOST).sentence
    unreachable = unreachable_members(ctx.view, ctx.now)
    if unreachable:
        return f"bootstrap is waiting for the agents of all members (unreachable: {', '.join(unreachable)})"
    if ctx.view.standby_site is not None and not ctx.is_site_active:
        return f"bootstrap is waiting for the coordinator of site {ctx.view.standby_site.name}"
    if can_adopt_running_primary(ctx) and (unconfirmed := unconfirmed_members(ctx)):
        return f"bootstrap is waiting for all other members to run as standbys (not ready: {', '.join(unconfirmed)})"
    return bootstrap_ambiguity(ctx) or "the group is being bootstrapped"


def _no_candidate_text(ranking: Ranking) -> Reason:
    """Return the reason to report when the group has no failover candidate, with the objections to the first few members."""
    members = sorted(name for name, objection in ranking.objections.items() if objection.kind is not ObjectionKind.LEADS)
    quoted = tuple(members[:MAX_LISTED_CAUSES])
    causes = ", ".join(f"{name} ({ranking.objections[name].sentence})" for name in quoted)
    more = f" and {len(members) - MAX_LISTED_CAUSES} more" if len(members) > MAX_LISTED_CAUSES else ""
    return Reason(Blocker.NO_HEIR, f"{NO_CANDIDATE}: {causes or 'the group has no other member'}{more}", members=quoted)


def _group_reasons(ctx: Context, ranking: Ranking, candidates: tuple[str, ...]) -> Iterator[Reason]:
    record = ctx.record
    assert record is not None
    may_have_lease = ctx.is_coordinator_unreachable or ctx.is_promised_to_holder  # the holder, by renewals that this node does not see
    vetoes = [veto for veto in ctx.vetoes if not (may_have_lease and veto.node == record.holder)]
    veto_text = "; ".join(f"{veto.node} still accepts writes without a lease, as seen by {', '.join(veto.seen_by)}" for veto in vetoes)
    site_text = "" if ctx.group.active_site is None else f" of site {ctx.group.active_site}"
    untrusted_text = "the coordinator's data went back in time, as after a restore"
    if ctx.view.standby_site is not None and ctx.recovery is not None:  # sites.view_for_decision distrusts the record meanwhile
        untrusted_text = "a recovery or a move between the sites is in progress"
    rows = (
        (ctx.is_coordinator_unreachable, Reason(Blocker.BLIND, f"{ctx.view.node} cannot reach the coordinator{site_text}")),
        (cannot_write(ctx), Reason(Blocker.BLIND, f"{ctx.view.node} cannot write to the coordinator{site_text}")),
        (ctx.is_coordinator_restored, Reason(Blocker.WENT_BACK, untrusted_text)),
        (record.paused, Reason(Blocker.PAUSED, PAUSED)),
        (is_waiting_for_other_site(ctx), Reason(Blocker.AWAITING_SITE, Situation.AWAITING_SITE.sentence)),
        (not candidates, _no_candidate_text(ranking)),
        (bool(no_quorum_text := _no_quorum_text(ctx, record)), Reason(Blocker.TOO_FEW_VOTERS, no_quorum_text)),
        (bool(vetoes) and not ctx.is_coordinator_restored, Reason(Blocker.VETO, f"risk of split brain: {veto_text}")),
    )
    yield from (reason for applies, reason in rows if applies)
    is_held = record.state is LeaseState.HELD and not ctx.is_expired  # afterwards, the ranking has the same reason
    if is_held and candidates and (doubt := missing_replicas(ctx.group, record, record.holder, ctx.view.members, ctx.now)):
        yield Reason(Blocker.LAG, doubt.sentence)
    if record.debts:
        waited_for = ", ".join(f"{debt.node} (epoch {debt.epoch})" for debt in record.debts)
        yield Reason(
            Blocker.DEBTS,
            f"promotion waits until {waited_for} confirms that it is fenced, or its lease must have expired",
            prevents_failover=False,
        )
    if candidates and ctx.group.sites is not None and (delay_s := site_delay_s(ctx, candidates[0])):
        sentence = f"{candidates[0]} is in another site, and waits up to {delay_s:.0f} s for a free lease"
        yield Reason(Blocker.SITE_DELAY, sentence, prevents_failover=False)
    if ctx.active_cooldown is not None:
        yield Reason(Blocker.COOLDOWN, f"forced takeover is suspended: {ctx.active_cooldown.sentence}", prevents_failover=False)


def cannot_write(ctx: Context) -> bool:
    """Return whether the coordinator only serves reads, so that a missing heartbeat says nothing about its node."""
    others = (member for name, member in ctx.view.members.items() if name != ctx.view.node)
    is_failing = ctx.view.coordination.is_write_failing and not ctx.is_coordinator_unreachable
    return is_failing and not all(is_fresh(member, ctx.group.renew_s, ctx.now) for member in others)


def _no_quorum_text(ctx: Context, record: LeaseRecord) -> str:
    """Return why too few nodes could vote against the leader, or an empty string. A vote has to be stored before it is cast."""
    others = (ctx.view.members.get(name) for name in sorted(record.voters) if name != record.holder)
    reachable = [voter for voter in others if voter is not None and is_fresh(voter, ctx.group.renew_s, ctx.now)]
    unable = [
        finding
        for voter in reachable
        for finding in (voter.preconditions.findings if voter.preconditions is not None else ())
        if finding.name == STATE_DIRECTORY and finding.degrades
    ]
    if (available := len(reachable) - len(unable)) >= record.votes_needed:
        return ""
    cause = f", because {unable[0].sentence}" if unable else ""
    return f"no failover quorum (votes needed from nodes other than the leader: {record.votes_needed}, available: {available}){cause}"


def _member_reasons(ranking: Ranking, candidates: tuple[str, ...]) -> Iterator[Reason]:
    """Yield a reason for each ineligible member whose kind of objection is listed in BLOCKER_BY_OBJECTION.

    These reasons prevent a failover only if there is no other candidate.
    """
    for name, objection in sorted(ranking.objections.items()):
        if objection.kind in BLOCKER_BY_OBJECTION:
            yield Reason(
                BLOCKER_BY_OBJECTION[objection.kind], f"{name}: {objection.sentence}", prevents_failover=not candidates, members=(name,)
            )


def _local_reasons(ctx: Context, candidates: tuple[str, ...]) -> Iterator[Reason]:
    """Yield the reasons that keep this node from taking over. If it is the only candidate, they prevent any failover."""
    if ctx.is_promised_to_holder:
        yield Reason(Blocker.PROMISE, f"{ctx.view.node} has acknowledged the leader in failsafe mode, and must wait for that to expire")
    if ctx.data_loss is not None and ctx.state is ServiceState.STANDBY:
        yield Reason(Blocker.LOSS, f"{ctx.view.node} holds the lease but cannot be promoted: {ctx.data_loss.sentence}")
    is_only_candidate = candidates == (ctx.view.node,)
    if ctx.view.coordination.session is None:
        yield Reason(
            Blocker.NO_SESSION,
            f"{ctx.view.node} cannot take the lease because it has no session with the coordinator",
            prevents_failover=is_only_candidate,
        )
    missing = missing_fences_for_promotion(ctx) if ctx.is_member else ()
    if missing:
        yield Reason(
            Blocker.FENCES_MISSING,
            f"required fencing is not available on {ctx.view.node}: {', '.join(missing)}",
            prevents_failover=is_only_candidate,
        )
