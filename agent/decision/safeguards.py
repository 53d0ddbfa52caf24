"""Preconditions of irreversible actions. Each safeguard returns the reasons that forbid its action, so an empty result permits it. Pure."""

from __future__ import annotations

from typing import cast

from agent.decision.candidate import has_replay_backlog
from agent.decision.command import FenceService, StopService
from agent.decision.context import Context
from agent.decision.group import FenceLayer, OnCrash
from agent.decision.lease import KILLED, LeaseState
from agent.decision.quorum import is_fresh
from agent.decision.view import IntentKind, ServiceState
from agent.toolkit.instant import observer_elapsed_s, remaining_s

LONGEST_TRY_S = 600.0
CRASHED = "the service crashed"
SWITCHOVER = "switchover"
SHUTDOWN = "it was shutting down"
MAY_HAVE_MOVED = "the group may have been recovered in the other site"
MAX_FAILED_PROMOTIONS = 3
"""After this many consecutive failed promotions, the leader lets another member try."""


def forbids_promotion(ctx: Context) -> tuple[str, ...]:
    """Return every reason why the local service must not become writable now.

    Together the checks keep a promotion from creating a second primary or discarding acknowledged writes. This node must hold the newest
    lease, with time to spare. Every earlier primary must be fenced. The local fences must be armed for this epoch, so that the new primary
    can be stopped in turn. The service must be a disconnected standby that has lost no data.
    """
    tenure = ctx.tenure
    if tenure is None:
        return ("this node does not hold the lease",)
    reasons = [
        (not ctx.is_live, "the lease has expired"),
        (tenure.dated is None, "the lease was adopted after a restart and not yet renewed"),
        (tenure.vacating, "a release of the lease was sent and may still commit"),
        (tenure.record.state is not LeaseState.HELD, "the lease was released"),
        (ctx.is_restored, "the coordinator's data went back in time"),
        (not ctx.is_site_active, MAY_HAVE_MOVED),
        (ctx.may_be_overtaken, "the lease predates a loss of contact with the coordinator, and not all voters were seen since"),
        (tenure.record.paused or (ctx.record is not None and ctx.record.paused), "the group is paused"),
        (ctx.view.highest_epoch > tenure.epoch, "a higher epoch was seen"),
        (reserved_timeline(ctx) is None, "no timeline is reserved for this promotion"),
        (bool(tenure.record.debts), "the record does not yet show that the previous leader is fenced"),
        (bool(ctx.vetoes), "a former primary still accepts writes"),
        (ctx.is_promised_to_predecessor, "this node's failsafe acknowledgement to the previous leader has not expired"),
        (bool(missing_before_promotion(ctx)), f"required fencing is not available: {', '.join(missing_before_promotion(ctx))}"),
        (not ctx.is_armed, f"the watchdog is not armed for epoch {tenure.epoch} {ctx.view.fences.refused}".strip()),
        (not ctx.is_port_leased, f"the kernel fence is not armed for epoch {tenure.epoch} {ctx.view.fences.kernel_problem}".strip()),
        (ctx.state is not ServiceState.STANDBY, f"the service is {ctx.state.value}"),
        (ctx.loss is not None, "" if ctx.loss is None else ctx.loss.sentence),
        (ctx.view.service.receiving or ctx.view.service.upstream is not None, "the service still replicates from an earlier epoch"),
        (ctx.is_live and remaining_left_s(ctx) <= ctx.group.terms.fence_budget_s, "the lease is about to expire and must be renewed first"),
    ]
    return tuple(sentence for forbidden, sentence in reasons if forbidden)


def reserved_timeline(ctx: Context) -> int | None:
    """Return the unused timeline that the confirmed record reserves for this node's next promotion, or None.

    A leader can fail between its promotion and the renewal that records it. Without a reservation, its successor would use the same number
    again, perhaps at the same LSN, and the two histories could not be distinguished.
    """
    tenure = ctx.tenure
    position = ctx.view.service.position
    if tenure is None or position is None:
        return None
    own = (p.timeline for p in tenure.record.promotions if p.is_reserved and (p.epoch, p.node) == (tenure.epoch, ctx.view.node))
    return next((timeline for timeline in own if timeline > position.timeline), None)


def missing_before_promotion(ctx: Context) -> tuple[str, ...]:
    """Return the required fencing layers that are not available, except the seal, which the promotion itself sets."""
    return tuple(layer for layer in ctx.missing_fences if layer != FenceLayer.SEAL.value)


def remaining_left_s(ctx: Context) -> float:
    """Return the time until this node's deadline, or 0 if it has none."""
    return 0.0 if ctx.deadline is None else remaining_s(ctx.deadline, ctx.now)


def forbids_takeover(ctx: Context) -> tuple[str, ...]:
    """Return every reason why this node must not try to take over the recorded lease.

    Its view of the lease must be current and trustworthy, no acknowledgement or veto may protect the old leader, and the local service must
    be read-only and possible to fence.
    """
    record = ctx.record
    if record is None:
        return ("there is no readable lease",)
    reasons = [
        (ctx.is_blind, "the coordinator is unreachable"),
        (ctx.is_restored, "the coordinator's data went back in time"),
        (ctx.view.coordination.lags, "the last read is older than this node's last write"),
        (not ctx.is_site_active, MAY_HAVE_MOVED),
        (ctx.is_live, "this node holds the lease"),
        (ctx.is_shutting_down, "this node is shutting down"),
        (ctx.view.coordination.session is None, "this node has no session"),
        (record.paused and not _resumes_own(ctx), "the group is paused"),
        (ctx.is_promised_to_holder and not ctx.is_holder_by_record, "this node's failsafe acknowledgement to the leader has not expired"),
        (bool(ctx.vetoes), "a former primary still accepts writes"),
        (bool(ctx.own_receipt_due) and not ctx.is_proven_over, "the local service has not been fenced since the forced takeover"),
        (ctx.may_be_writable, f"the local service is {ctx.state.value}"),
        (ctx.diverged is not None, "the local data has diverged"),
        (bool(missing_before_promotion(ctx)), f"required fencing is not available: {', '.join(missing_before_promotion(ctx))}"),
    ]
    return tuple(sentence for forbidden, sentence in reasons if forbidden)


def _resumes_own(ctx: Context) -> bool:
    """Return whether a resume is requested and this node is the paused leader.

    If it has lost track of its lease, it may reacquire it in spite of the pause, because no other node can end that pause.
    """
    wish = ctx.pause_intent
    return ctx.is_holder_by_record and wish is not None and wish.kind is IntentKind.RESUME


def resume_refusal(ctx: Context) -> str:
    """Return why ending the pause would undo an operator's restore, or an empty string if it would not."""
    record = ctx.record
    service = ctx.view.service
    if record is None or not record.paused:
        return ""
    for name, member in sorted(ctx.view.members.items()):
        if member.pending_restore and is_fresh(member, ctx.group.renew_s, ctx.now):
            return f"Resuming would undo the restore on {name}: {member.pending_restore}"
    if record.acknowledged is None or service.position is None or service.state is ServiceState.PRIMARY:
        return ""
    timeline = service.position.timeline
    if timeline <= record.acknowledged.timeline or any(promotion.timeline == timeline for promotion in record.promotions):
        return ""
    return (
        f"Resuming would discard the restored data on {ctx.view.node}: it is on timeline {timeline}, which the group has never used."
        f" To keep it, run `quorate recover {ctx.group.name} --to {ctx.view.node} --restored`"
    )


def switchover_target(ctx: Context) -> str | None:
    """Return the member to hand over to, for a switchover requested in this epoch or after a stop for a shutdown, or None."""
    intent = ctx.intent(IntentKind.SWITCHOVER)
    if ctx.record is None or ctx.record.paused or (intent is None and not ctx.is_shutting_down):
        return None
    has_begun = ctx.state is not ServiceState.PRIMARY or ctx.in_flight(StopService)  # too late to wait for a backlog
    wanted: tuple[str, ...] = ()
    if intent is not None and intent.epoch == ctx.record.epoch:
        wanted = tuple(name for name in ctx.prospects.order if intent.node in (None, name))
    if not wanted and ctx.is_shutting_down and has_begun:
        wanted = ctx.prospects.order
    ready = [name for name in wanted if not has_replay_backlog(ctx.view.members.get(name))]
    if ready:
        return ready[0]
    return wanted[0] if wanted and has_begun else None


def gives_up(ctx: Context) -> str:
    """Return why this leader should release the lease, or an empty string if it should keep it.

    The lease is released only after the service is proven fenced, because the next leader promotes without waiting. It is released only if
    another member is eligible.
    """
    if ctx.tenure is None or ctx.record is None or ctx.record.paused or ctx.state is not ServiceState.DOWN or not ctx.fenced_since_crash:
        return ""
    if ctx.tenure.record.paused or any(attempt.record.paused for attempt in ctx.tenure.attempts):
        return ""  # The pause is newer than the last read. A lease released in a pause would have no leader left to resume it.
    if ctx.tenure.is_by_promises and not ctx.is_late:
        return ""  # a release would hang like the renewals, and keep the service down
    if switchover_target(ctx) is not None:
        return SHUTDOWN if ctx.is_shutting_down else SWITCHOVER
    if not ctx.prospects.order:
        return ""
    if ctx.is_late:
        return "" if would_leave_the_site(ctx) else f"{KILLED} because the lease expired"
    if yields(ctx):
        return "a quorum of voters reported the service as down"
    fence = cast("FenceService", ctx.view.outcomes[FenceService.stored_as].command)
    if fence.hands_over and fence.epoch == ctx.tenure.epoch:
        return f"{KILLED} because {fence.cause}"
    return defers(ctx) or cannot_lead(ctx) or (CRASHED if fails_over_on_crash(ctx) else "")


def fails_over_on_crash(ctx: Context) -> bool:
    """Return whether a crash leads to a failover, as opposed to a restart in place."""
    return ctx.group.on_crash is OnCrash.FAILOVER and has_led(ctx) and not would_leave_the_site(ctx)


def would_leave_the_site(ctx: Context) -> bool:
    """Return whether all candidates are in other sites. The leader then tries to restart its service before it releases the lease."""
    candidates = () if ctx.group.sites is None or ctx.record is None else ctx.prospects.order
    return bool(candidates) and all(ctx.group.are_apart(name, ctx.view.node) for name in candidates)


def defers(ctx: Context) -> str:
    """Return why an eligible member should lead instead, or an empty string.

    Either the local service is unhealthy, or a member with a higher priority has been eligible for long enough.
    """
    if ctx.view.service.unwell and ctx.record is not None and ctx.prospects.order:
        return f"the service is unhealthy: {ctx.view.service.unwell}"
    since = ctx.memory.outranked_since
    after_s = ctx.group.preempt_after_s
    if ctx.is_outranked and since is not None and after_s is not None and observer_elapsed_s(since, ctx.now) >= after_s:
        return "a member with a higher priority is eligible again"
    return ""


def yields(ctx: Context) -> bool:
    """Return whether a quorum has voted this leader out, another member is eligible, and no cooldown applies."""
    return ctx.is_live and _reads_its_epoch(ctx) and ctx.is_called and ctx.hold is None and bool(ctx.prospects.order)


def _reads_its_epoch(ctx: Context) -> bool:
    """Return whether the last read shows this leader's epoch. Just after reacquiring its lease, it still sees the old epoch's votes."""
    return ctx.is_holder_by_record and ctx.record is not None and ctx.tenure is not None and ctx.record.epoch == ctx.tenure.epoch


def has_led(ctx: Context) -> bool:
    """Return whether the local service has accepted writes in this leader's epoch.

    If it has not, a stopped service is restarted instead of failed over. A leader that was fenced and reacquired its own unchanged lease
    has every acknowledged write, and another member may not.
    """
    tenure = ctx.tenure
    if tenure is None or ctx.memory.led_epoch == tenure.epoch:
        return tenure is not None
    return any(p.epoch == tenure.epoch and not p.is_reserved for p in tenure.record.promotions)


def wants_pause(ctx: Context) -> bool:
    """Return whether this leader should record a requested pause.

    A request that was made to an earlier leader waits until this one has been promoted, because nothing is promoted in a pause.
    """
    wish = ctx.pause_intent
    if wish is None or wish.kind is not IntentKind.PAUSE or ctx.tenure is None:
        return False
    return wish.epoch >= ctx.tenure.epoch or has_led(ctx)


def cannot_lead(ctx: Context) -> str:
    """Return why this leader's service cannot become writable, so that another member should try, or an empty string if it still may."""
    since = ctx.memory.unwritable_since
    if since is not None and observer_elapsed_s(since, ctx.now) < tries_for_s(ctx) and not _came_back_with_less(ctx):
        return ""
    if promotion_keeps_failing(ctx):
        return "promotion keeps failing"
    if missing_before_promotion(ctx):
        return f"required fencing is not available: {', '.join(missing_before_promotion(ctx))}"
    if ctx.loss is not None and not ctx.loss.may_pass and not _may_reload_first(ctx):
        return ctx.loss.sentence
    if took_no_writes_for_too_long(ctx):
        return f"the service did not accept writes for {ctx.group.restart_timeout_s:g} s"
    return ""


def _came_back_with_less(ctx: Context) -> bool:
    """Return whether a restarted Redis has less data than another member. Waiting cannot bring it back, so no back-off applies here."""
    return ctx.state is ServiceState.STANDBY and not ctx.engine.survives_a_crash and ctx.loss is not None and not ctx.loss.may_pass


def _may_reload_first(ctx: Context) -> bool:
    """Return whether to restart a stopped Redis before failing over to another site. What it has saved is known only once it runs."""
    return ctx.state is ServiceState.DOWN and not ctx.engine.survives_a_crash and would_leave_the_site(ctx)


def tries_for_s(ctx: Context) -> float:
    """Return the minimum time for which a leader tries to promote. It doubles with each consecutive epoch without a promotion.

    Otherwise members that all fail to promote would pass the lease on many times a minute, until no timeline number is left. A service
    without data has no back-off: it uses no timelines, and the record does not show which of its epochs had a promotion.
    """
    promotions = () if ctx.tenure is None or not ctx.engine.has_data else ctx.tenure.record.promotions
    led = max((at for at, p in enumerate(promotions) if not p.is_reserved), default=-1)
    in_vain = {p.epoch for p in promotions[led + 1 :] if ctx.tenure is not None and p.epoch != ctx.tenure.epoch}
    return min(LONGEST_TRY_S, 2.0 ** len(in_vain)) if in_vain else 0.0


def may_not_start(ctx: Context) -> bool:
    """Return whether restart_timeout does not run, because the leader has a fencing wait or keeps an expired lease for its site."""
    return ctx.tenure is not None and (bool(ctx.tenure.record.debts) or _keeps_an_expired_lease(ctx))


def _keeps_an_expired_lease(ctx: Context) -> bool:
    return ctx.group.sites is not None and ctx.is_late


def took_no_writes_for_too_long(ctx: Context) -> bool:
    """Return whether the leader's service has accepted no writes for restart_timeout, not counting a pending fencing wait."""
    since = ctx.memory.unwritable_since
    waits = ctx.tenure is not None and bool(ctx.tenure.record.debts)
    return since is not None and not waits and observer_elapsed_s(since, ctx.now) >= ctx.group.restart_timeout_s


def promotion_keeps_failing(ctx: Context) -> bool:
    """Return whether promotion has failed MAX_FAILED_PROMOTIONS times in a row.

    After failures in an earlier epoch it is tried once more in this one, because the member has been elected again after a hold-down time.
    """
    outcome = ctx.view.outcomes.get("PromoteService")
    if outcome is None or outcome.ok or outcome.failures < MAX_FAILED_PROMOTIONS:
        return False
    return ctx.tenure is None or outcome.command.epoch == ctx.tenure.epoch
