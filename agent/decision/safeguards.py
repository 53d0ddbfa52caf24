"""Preconditions of irreversible actions. Each safeguard returns the reasons that forbid its action; none permits it. Pure."""

from __future__ import annotations

from typing import cast

from agent.decision.candidate import has_replay_backlog
from agent.decision.command import FenceService, StopService
from agent.decision.context import Context
from agent.decision.group import FenceLayer, OnCrash
from agent.decision.lease import LeaseState
from agent.decision.quorum import is_fresh
from agent.decision.view import IntentKind, ServiceState
from agent.toolkit.instant import observer_elapsed_s, remaining_s

LONGEST_TRY_S = 600.0
KILLED = "quorate killed its service"
"""Begins the cause of a release after a running service was fenced. Agents of all versions compare it: do not reword it."""
CRASHED = "the service crashed"
SWITCHOVER = "switchover"
SHUTDOWN = "it was shutting down"
MAY_HAVE_MOVED = "the group may have been recovered in the other site"
MAX_FAILED_PROMOTIONS = 3
"""After so many failed promotions in a row the holder lets somebody else try."""


def forbids_promotion(ctx: Context) -> tuple[str, ...]:
    """Why the local service must not become writable now. The lease, its time, the fences, the service's own state: all must fit."""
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
    """The timeline number that the confirmed record keeps for this node's next promotion; None: none, or it is used up.

    A holder can die between its promotion and the renewal that records it. Without a reservation its successor would take the same number
    again, perhaps at the same LSN, and nobody could tell the two histories apart.
    """
    tenure = ctx.tenure
    position = ctx.view.service.position
    if tenure is None or position is None:
        return None
    own = (p.timeline for p in tenure.record.promotions if p.is_reserved and (p.epoch, p.node) == (tenure.epoch, ctx.view.node))
    return next((timeline for timeline in own if timeline > position.timeline), None)


def missing_before_promotion(ctx: Context) -> tuple[str, ...]:
    """Required layers that do not stand, but for the seal: that one is set by the promotion itself."""
    return tuple(layer for layer in ctx.missing_fences if layer != FenceLayer.SEAL.value)


def remaining_left_s(ctx: Context) -> float:
    """Seconds left of the own lease; 0 without one."""
    return 0.0 if ctx.deadline is None else remaining_s(ctx.deadline, ctx.now)


def forbids_takeover(ctx: Context) -> tuple[str, ...]:
    """Why this node must not send a takeover over the record it sees."""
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
    """An operator resumes and this node is the paused holder that forgot its tenure: nobody else can ever end that pause."""
    wish = ctx.pause_intent
    return ctx.is_holder_by_record and wish is not None and wish.kind is IntentKind.RESUME


def resume_refusal(ctx: Context) -> str:
    """Why ending the pause would undo an operator's restore; empty: it would not."""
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
    """The member to hand over to, for a pending request of this epoch or after a stop for a shutdown; None if there is none."""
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
    return next(iter(ready or (wanted if has_begun else ())), None)


def gives_up(ctx: Context) -> str:
    """Why this holder, whose service is proven down, should let another member lead; empty: it should not."""
    if ctx.tenure is None or ctx.record is None or ctx.record.paused or ctx.state is not ServiceState.DOWN or not ctx.fenced_since_crash:
        return ""
    if ctx.tenure.record.paused or any(attempt.record.paused for attempt in ctx.tenure.attempts):
        return ""  # the pause is newer than what was read: given up in it, the lease would be nobody's, and nobody could resume
    if ctx.tenure.is_by_promises and not ctx.is_late:
        return ""  # nothing commits: a give-up that hangs would only keep the service down here, too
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
    return ctx.group.on_crash is OnCrash.FAILOVER and has_led(ctx) and not would_leave_the_site(ctx)


def would_leave_the_site(ctx: Context) -> bool:
    """All candidates are in other sites. The leader then tries to restart its service before it releases the lease."""
    candidates = () if ctx.group.sites is None or ctx.record is None else ctx.prospects.order
    return bool(candidates) and all(ctx.group.are_apart(name, ctx.view.node) for name in candidates)


def defers(ctx: Context) -> str:
    """Why another member, which can lead, had better: this one is unwell, or of lower priority for long enough; empty: it stays."""
    if ctx.view.service.unwell and ctx.record is not None and ctx.prospects.order:
        return f"the service is unhealthy: {ctx.view.service.unwell}"
    since = ctx.memory.outranked_since
    after_s = ctx.group.preempt_after_s
    if ctx.is_outranked and since is not None and after_s is not None and observer_elapsed_s(since, ctx.now) >= after_s:
        return "a member with a higher priority is eligible again"
    return ""


def yields(ctx: Context) -> bool:
    """A quorum calls this holder's service unusable, another member can lead, and it is not too soon after the last time."""
    return ctx.is_live and _reads_its_epoch(ctx) and ctx.is_called and ctx.hold is None and bool(ctx.prospects.order)


def _reads_its_epoch(ctx: Context) -> bool:
    """Right after a holder has reacquired its lease, it still reads the votes against the previous epoch."""
    return ctx.is_holder_by_record and ctx.record is not None and ctx.tenure is not None and ctx.record.epoch == ctx.tenure.epoch


def has_led(ctx: Context) -> bool:
    """Whether the service took writes in this very epoch. One that did not yet was never well here: it is started, not handed on.

    (A holder that was fenced and took its own unchanged lease back has everything that was ever acknowledged; another member may not.)
    """
    tenure = ctx.tenure
    if tenure is None or ctx.memory.led_epoch == tenure.epoch:
        return tenure is not None
    return any(p.epoch == tenure.epoch and not p.is_reserved for p in tenure.record.promotions)


def wants_pause(ctx: Context) -> bool:
    """An operator asks for a pause. One that was asked of an earlier leader waits until this one leads: in a pause nobody promotes."""
    wish = ctx.pause_intent
    if wish is None or wish.kind is not IntentKind.PAUSE or ctx.tenure is None:
        return False
    return wish.epoch >= ctx.tenure.epoch or has_led(ctx)


def cannot_lead(ctx: Context) -> str:
    """Why this holder's service does not become writable, so that another member had better try; empty: it may yet."""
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
    """A restarted server has less data than another member. Waiting cannot help it, and the other member still takes its time."""
    return ctx.state is ServiceState.STANDBY and not ctx.engine.survives_a_crash and ctx.loss is not None and not ctx.loss.may_pass


def _may_reload_first(ctx: Context) -> bool:
    """What a server that is down has saved is known only once it runs. That is worth waiting for before the lead leaves the site."""
    return ctx.state is ServiceState.DOWN and not ctx.engine.survives_a_crash and would_leave_the_site(ctx)


def tries_for_s(ctx: Context) -> float:
    """How long a holder tries at least: twice as long with each epoch in a row that nobody led.

    Members that all cannot lead would pass the lease around, many times a minute, until no timeline number is left. (What has no data uses
    none, and nothing tells which of its epochs were led.)
    """
    promotions = () if ctx.tenure is None or not ctx.engine.has_data else ctx.tenure.record.promotions
    led = max((at for at, p in enumerate(promotions) if not p.is_reserved), default=-1)
    in_vain = {p.epoch for p in promotions[led + 1 :] if ctx.tenure is not None and p.epoch != ctx.tenure.epoch}
    return min(LONGEST_TRY_S, 2.0 ** len(in_vain)) if in_vain else 0.0


def may_not_start(ctx: Context) -> bool:
    """The holder waits for a predecessor, or keeps an expired lease for its site. restart_timeout does not run meanwhile."""
    return ctx.tenure is not None and (bool(ctx.tenure.record.debts) or _keeps_an_expired_lease(ctx))


def _keeps_an_expired_lease(ctx: Context) -> bool:
    return ctx.group.sites is not None and ctx.is_late


def took_no_writes_for_too_long(ctx: Context) -> bool:
    """Whether the holder's service has taken no writes for restart_timeout; waiting for a predecessor does not count."""
    since = ctx.memory.unwritable_since
    waits = ctx.tenure is not None and bool(ctx.tenure.record.debts)
    return since is not None and not waits and observer_elapsed_s(since, ctx.now) >= ctx.group.restart_timeout_s


def promotion_keeps_failing(ctx: Context) -> bool:
    """What failed in an earlier epoch is tried once in this one: it was chosen again because it had rested."""
    outcome = ctx.view.outcomes.get("PromoteService")
    if outcome is None or outcome.ok or outcome.failures < MAX_FAILED_PROMOTIONS:
        return False
    return ctx.tenure is None or outcome.command.epoch == ctx.tenure.epoch
