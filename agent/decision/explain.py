"""Predicts a failover: the candidates if the primary failed now, and each named reason that would block or delay it. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from agent.decision.candidate import Kind, Ranking
from agent.decision.conditions import awaits_site
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord
from agent.decision.quorum import is_fresh
from agent.decision.safeguards import missing_before_promotion
from agent.decision.situation import Situation
from agent.decision.succession import runs_already, silent_on_their_word, site_delay_s, undecided, unheard
from agent.decision.view import ServiceState


class Blocker(StrEnum):
    """The stable name of a reason that blocks or delays a failover. Used as a metric label."""

    NO_LEASE = "no_lease"
    BLIND = "blind"
    WENT_BACK = "went_back"
    PAUSED = "paused"
    NO_HEIR = "no_heir"
    LAG = "lag"
    SYNC_SET = "sync_set"
    TERMS_DIFFER = "terms_differ"
    TOO_FEW_VOTERS = "too_few_voters"
    VETO = "veto"
    PROMISE = "promise"
    NO_SESSION = "no_session"
    FENCES_MISSING = "fences_missing"
    DEBTS = "debts"
    COOLDOWN = "cooldown"
    LOSS = "loss"
    AWAITING_SITE = "awaiting_site"
    SITE_DELAY = "site_delay"


@dataclass(frozen=True, slots=True)
class Reason:
    """A reason that affects a failover.

    With `prevents_failover`, no failover is possible. Otherwise the reason only delays one, excludes this node, or forbids a forced
    takeover.
    """

    blocker: Blocker
    sentence: str
    stops: bool = True
    members: tuple[str, ...] = ()
    """The members whose objection `sentence` quotes."""


@dataclass(frozen=True, slots=True)
class Outlook:
    """What would happen if the primary failed now.

    `candidates` are in order of preference. `blocking` has the messages of the `reasons` that prevent a failover. `rejected` has the
    members that are not eligible, each with its reason.
    """

    possible: bool
    heirs: tuple[str, ...]
    blocking: tuple[str, ...]
    rejected: tuple[tuple[str, str], ...]
    reasons: tuple[Reason, ...] = ()


NO_CANDIDATE = "no failover candidate"
PAUSED = "the group is paused"
MOST_CAUSES = 3
"""How many ineligible members one message lists. `rejected` has all of them."""
BY_MEMBER = {Kind.LAG: Blocker.LAG, Kind.SYNC_SET: Blocker.SYNC_SET, Kind.TERMS: Blocker.TERMS_DIFFER}


def outlook(ctx: Context) -> Outlook:
    """Return the failover forecast as this node sees it."""
    if ctx.record is None:
        reason = Reason(Blocker.NO_LEASE, _no_lease(ctx))
        return Outlook(possible=False, heirs=(), blocking=(reason.sentence,), rejected=(), reasons=(reason,))
    ranking = _ranking(ctx, ctx.record)
    heirs = ranking.order or ranking.eligible_soon
    reasons = (*_of_the_group(ctx, ranking, heirs), *_of_members(ranking, heirs), *_of_this_node(ctx, heirs))
    blocking = tuple(reason.sentence for reason in reasons if reason.stops)
    return Outlook(not blocking, heirs, blocking, tuple(sorted(ranking.rejected.items())), reasons)


def _ranking(ctx: Context, record: LeaseRecord) -> Ranking:
    """Return the ranking that the rules use: the election ranking for a released or expired lease, and otherwise the forecast."""
    return ctx.ranking if record.is_vacant or ctx.is_expired else ctx.prospects


def _no_lease(ctx: Context) -> str:
    """Return a message that explains why there is no lease, and what the group is waiting for."""
    if ctx.is_blind and ctx.knows_of_no_lease:
        return Situation.BLIND.sentence
    if not ctx.never_formed:
        return (Situation.UNREADABLE if ctx.view.lease.exists else Situation.KEY_LOST).sentence
    absent = unheard(ctx)
    if absent:
        return f"bootstrap is waiting for the agents of all members (unreachable: {', '.join(absent)})"
    if ctx.view.standby_site is not None and not ctx.is_site_active:
        return f"bootstrap is waiting for the coordinator of site {ctx.view.standby_site.name}"
    if runs_already(ctx) and (late := silent_on_their_word(ctx)):
        return f"bootstrap is waiting for all other members to run as standbys (not ready: {', '.join(late)})"
    return undecided(ctx) or "the group is being bootstrapped"


def _nobody(ranking: Ranking) -> Reason:
    """Return the reason for a group without a candidate, which quotes the objections to the first few members."""
    members = sorted(name for name, objection in ranking.objections.items() if objection.kind is not Kind.LEADS)
    quoted = tuple(members[:MOST_CAUSES])
    causes = ", ".join(f"{name} ({ranking.objections[name].sentence})" for name in quoted)
    more = f" and {len(members) - MOST_CAUSES} more" if len(members) > MOST_CAUSES else ""
    return Reason(Blocker.NO_HEIR, f"{NO_CANDIDATE}: {causes or 'the group has no other member'}{more}", members=quoted)


def _of_the_group(ctx: Context, ranking: Ranking, heirs: tuple[str, ...]) -> Iterator[Reason]:
    record = ctx.record
    assert record is not None
    voters = [v for v in record.voters if v != record.holder and is_fresh(ctx.view.members.get(v), ctx.group.renew_s, ctx.now)]
    few = f"no failover quorum (votes needed from nodes other than the leader: {record.votes_needed}, available: {len(voters)})"
    seen = "; ".join(f"{veto.node} still accepts writes without a lease, as seen by {', '.join(veto.witnesses)}" for veto in ctx.vetoes)
    of_site = "" if ctx.group.active_site is None else f" of site {ctx.group.active_site}"
    distrust = "the coordinator's data went back in time, as after a restore"
    if ctx.view.standby_site is not None and ctx.recovery is not None:  # sites.for_decision distrusts the record meanwhile
        distrust = "a recovery or a move between the sites is in progress"
    rows = (
        (ctx.is_blind, Reason(Blocker.BLIND, f"{ctx.view.node} cannot reach the coordinator{of_site}")),
        (ctx.is_restored, Reason(Blocker.WENT_BACK, distrust)),
        (record.paused, Reason(Blocker.PAUSED, PAUSED)),
        (awaits_site(ctx), Reason(Blocker.AWAITING_SITE, Situation.AWAITING_SITE.sentence)),
        (not heirs, _nobody(ranking)),
        (len(voters) < record.votes_needed, Reason(Blocker.TOO_FEW_VOTERS, few)),
        (bool(ctx.vetoes) and not ctx.is_restored, Reason(Blocker.VETO, f"risk of split brain: {seen}")),
    )
    yield from (reason for holds, reason in rows if holds)
    if record.debts:
        waited_for = ", ".join(f"{debt.node} (epoch {debt.epoch})" for debt in record.debts)
        yield Reason(
            Blocker.DEBTS, f"promotion waits until {waited_for} confirms that it is fenced, or its lease must have expired", stops=False
        )
    if heirs and ctx.group.sites is not None and (delay_s := site_delay_s(ctx, heirs[0])):
        yield Reason(Blocker.SITE_DELAY, f"{heirs[0]} is in another site, and waits {delay_s:.0f} s for a free lease", stops=False)
    if ctx.hold is not None:
        yield Reason(Blocker.COOLDOWN, f"forced takeover is suspended: {ctx.hold.sentence}", stops=False)


def _of_members(ranking: Ranking, heirs: tuple[str, ...]) -> Iterator[Reason]:
    """Yield the objections to members that have their own blocker name. They prevent a failover only if there is no candidate."""
    for name, objection in sorted(ranking.objections.items()):
        if objection.kind in BY_MEMBER:
            yield Reason(BY_MEMBER[objection.kind], f"{name}: {objection.sentence}", stops=not heirs, members=(name,))


def _of_this_node(ctx: Context, heirs: tuple[str, ...]) -> Iterator[Reason]:
    """Yield the reasons that keep this node from taking over. If it is the only candidate, they prevent any failover."""
    if ctx.is_promised_to_holder:
        yield Reason(Blocker.PROMISE, f"{ctx.view.node} has acknowledged the leader in failsafe mode, and must wait for that to expire")
    if ctx.loss is not None and ctx.state is ServiceState.STANDBY:
        yield Reason(Blocker.LOSS, f"{ctx.view.node} holds the lease but cannot be promoted: {ctx.loss.sentence}")
    alone = heirs == (ctx.view.node,)
    if ctx.view.coordination.session is None:
        yield Reason(
            Blocker.NO_SESSION, f"{ctx.view.node} cannot take the lease because it has no session with the coordinator", stops=alone
        )
    missing = missing_before_promotion(ctx) if ctx.is_member else ()
    if missing:
        yield Reason(Blocker.FENCES_MISSING, f"required fencing is not available on {ctx.view.node}: {', '.join(missing)}", stops=alone)
