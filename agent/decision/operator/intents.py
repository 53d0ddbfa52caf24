"""Decides the result of operators' requests. Pure. The leader completes them; without one, the next leader does."""

from __future__ import annotations

from agent.decision.command import IntentOutcome
from agent.decision.conditions import may_unseal
from agent.decision.context import INTENT_TIMEOUT_S, REPLAY_WAIT_S, Context
from agent.decision.election.candidate import (
    ObjectionKind,
    knows_the_timeline,
    needs_only_sync_set,
    switchover_obstacle,
)
from agent.decision.election.fitness import late_testers, switchover_loss
from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.operator import handover_loss
from agent.decision.replication.durability import is_silent
from agent.decision.resume import resume_refusal
from agent.decision.safeguards import switchover_failure, switchover_target
from agent.decision.view import Intent, IntentKind, ServiceState
from agent.decision.wording import state_text
from agent.toolkit.instant import observer_elapsed_s

IntentResult = tuple[Intent, IntentOutcome, str]


def next_finished_intent(ctx: Context) -> IntentResult | None:
    """Return the oldest request that has ended, with its outcome and a message for the operator, or None if none has.

    The oldest is closed first, because a pause that a resume has superseded would take effect again if the resume were closed before it.
    """
    if ctx.held_lease is None or ctx.record is None:
        return None
    for intent in sorted(ctx.view.intents, key=lambda pending: pending.index):
        result = _evaluate(ctx, intent)
        if result is not None:
            return result
    return None


def _evaluate(ctx: Context, intent: Intent) -> IntentResult | None:
    evaluators = {IntentKind.PAUSE: _evaluate_pause, IntentKind.RESUME: _evaluate_resume, IntentKind.SWITCHOVER: _evaluate_switchover}
    result = evaluators[intent.kind](ctx, intent)
    if result is not None:
        return intent, *result
    if observer_elapsed_s(intent.seen_at, ctx.now) >= INTENT_TIMEOUT_S:
        return _timed_out(ctx, intent)
    return None


def _timed_out(ctx: Context, intent: Intent) -> IntentResult | None:
    """Return the result of a request that has timed out, with the group's actual state.

    It returns None while a renewal that would change that state may still commit.
    """
    assert ctx.record is not None
    assert ctx.held_lease is not None
    is_paused = ctx.record.paused
    if any(attempt.record.paused != is_paused for attempt in ctx.held_lease.attempts):
        return None
    if intent.kind is IntentKind.SWITCHOVER:
        state = f"{ctx.view.node} holds the lease, and {state_text(ctx.group.engine, ctx.view.service)}"
    elif not is_paused:
        state = "The group is not paused"
    elif intent.kind is IntentKind.RESUME:
        state = "The group is still paused"
    elif ctx.is_watchdog_disarmed:
        state = f"The group IS paused, but the primary on {ctx.view.node} would come up read-only after a restart"
    else:
        state = f"The group IS paused, but the watchdog on {ctx.view.node} is still armed, so do not stop that agent"
    return intent, IntentOutcome.EXPIRED, f"timed out after {INTENT_TIMEOUT_S:.0f} s. {state}. See: quorate status"


def _superseded(ctx: Context, intent: Intent) -> tuple[IntentOutcome, str] | None:
    later = ctx.pause_intent
    if later is None or later == intent:
        return None
    return IntentOutcome.REFUSED, f"superseded by a later {later.kind.value} request from {later.who}"


def _evaluate_pause(ctx: Context, intent: Intent) -> tuple[IntentOutcome, str] | None:
    """Return the outcome of a pause request, or None while it is pending.

    It is done only when the fences are disarmed too, because only then may the agent be stopped or the service restarted.
    """
    assert ctx.record is not None
    if superseded := _superseded(ctx, intent):
        return superseded
    if not ctx.record.paused or not ctx.is_watchdog_disarmed or may_unseal(ctx):
        return None
    if ctx.view.service.sync_names and not ctx.is_sync and not ctx.engine.survives_a_crash:
        return None  # replies are still held, and nothing would release them once the agent is stopped
    if ctx.state is not ServiceState.PRIMARY:
        state = state_text(ctx.group.engine, ctx.view.service, ctx.view.node)
        return IntentOutcome.DONE, f"the group is paused, but {state}. It is not restarted until you resume"
    return IntentOutcome.DONE, "the group is paused. Automatic failover is off, and quorate will not start or stop the service"


def _evaluate_resume(ctx: Context, intent: Intent) -> tuple[IntentOutcome, str] | None:
    """Return the outcome of a resume request, or None while it is pending.

    It is done when the record is not paused, no write that would pause it can still commit, and the forced takeovers are cleared.
    """
    assert ctx.record is not None
    if superseded := _superseded(ctx, intent):
        return superseded
    if ctx.is_lease_paused and (refusal := resume_refusal(ctx)):
        return IntentOutcome.REFUSED, refusal
    attempts = () if ctx.held_lease is None else ctx.held_lease.attempts
    may_be_paused = ctx.record.paused or any(attempt.record.paused for attempt in attempts)
    is_done = not may_be_paused and not ctx.record.forced_epochs
    return (IntentOutcome.DONE, "the group is resumed. Automatic failover is on") if is_done else None


def _evaluate_switchover(ctx: Context, intent: Intent) -> tuple[IntentOutcome, str] | None:
    assert ctx.record is not None
    if ctx.record.epoch > intent.epoch:
        return _evaluate_switchover_in_new_epoch(ctx, intent)
    if ctx.record.paused:
        return IntentOutcome.REFUSED, f"the group is paused. Run `quorate resume {ctx.group.name}` first"
    if intent.node == ctx.view.node:
        return IntentOutcome.REFUSED, f"{intent.node} is already the leader"
    if ctx.state is ServiceState.PRIMARY and (failure := switchover_failure(ctx)):
        return IntentOutcome.REFUSED, f"{failure}. {ctx.view.node} is still the primary. See: quorate status {ctx.group.name}"
    if ctx.state is ServiceState.PRIMARY and switchover_target(ctx) is None and ctx.target_awaiting_sync is None:
        if ctx.awaits_tests or _awaits_heartbeats(ctx):
            return None
        obstacle = _passing_obstacle(ctx, intent)
        if not obstacle or observer_elapsed_s(intent.seen_at, ctx.now) >= REPLAY_WAIT_S:
            return IntentOutcome.REFUSED, obstacle or _no_target_text(ctx, intent)
    return None


def _awaits_heartbeats(ctx: Context) -> bool:
    """Return whether this agent has only just started or reconnected, so that a member which seems unreachable may not be."""
    since = ctx.view.coordination.connected_since
    is_new = since is not None and observer_elapsed_s(since, ctx.now) < FRESH_PERIODS * ctx.group.renew_s
    return is_new and any(objection.kind is ObjectionKind.NOT_HEARD for objection in ctx.forecast_ranking.objections.values())


def _passing_obstacle(ctx: Context, intent: Intent) -> str:
    """Return a message if a suitable standby is silent, or lacks only the timeline, the replay of its WAL or a logical slot, or else ""."""
    joins_the_sync_set = intent.node is not None and needs_only_sync_set(intent.node, ctx.forecast_ranking, ctx.view.service.replicas)
    for name, member in sorted(ctx.view.members.items()):
        if intent.node not in (None, name) or not (joins_the_sync_set or name in ctx.forecast_ranking.order):
            continue
        if name in ctx.unfit or switchover_loss(ctx.view, name) is not None:
            continue
        if is_silent(ctx.view, ctx.engine, name):
            return f"{name} does not respond to the primary on {ctx.view.node}. See: quorate status {ctx.group.name}"
        if not knows_the_timeline(ctx.view, ctx.engine, name):
            return f"{name} has not replicated from {ctx.view.node} since its promotion. See: quorate status {ctx.group.name}"
        if obstacle := switchover_obstacle(ctx.view.service.logical_slots, member):
            return obstacle
    return ""


def _evaluate_switchover_in_new_epoch(ctx: Context, intent: Intent) -> tuple[IntentOutcome, str] | None:
    """Return the outcome of a switchover whose epoch has ended. It succeeded if the requested member took over without a loss."""
    if ctx.state is not ServiceState.PRIMARY:
        return None
    assert ctx.record is not None
    has_led_before = any((promotion.epoch, promotion.node) == (intent.epoch, ctx.view.node) for promotion in ctx.record.promotions)
    if has_led_before and intent.node != ctx.view.node:
        return IntentOutcome.REFUSED, f"no standby took over, so {ctx.view.node} is the leader again. See: quorate status {ctx.group.name}"
    if loss := handover_loss.describe(ctx, intent):
        result = f"{ctx.view.node} is now the leader. However, the switchover ended as a failover, and {loss}"
        return IntentOutcome.EXPIRED, f"{result}. See: quorate history {ctx.group.name}"
    if intent.node in (None, ctx.view.node):
        late = ", ".join(late_testers(ctx.view, ctx.now))
        caveat = f". The preconditions on {late} were not tested in time, so their result is unknown" if late else ""
        return IntentOutcome.DONE, f"{ctx.view.node} is now the leader{caveat}"
    return IntentOutcome.REFUSED, f"{ctx.view.node} became the leader instead of {intent.node}"


def _no_target_text(ctx: Context, intent: Intent) -> str:
    successors = ctx.forecast_ranking.order if intent.node is None else (intent.node,)
    if unfit := next((name for name in successors if name in ctx.unfit), None):
        return ctx.unfit[unfit].refusal
    if loss := next(filter(None, (switchover_loss(ctx.view, name) for name in successors)), None):
        return loss.refusal
    if intent.node is not None:
        objection = ctx.forecast_ranking.objections.get(intent.node)
        if objection is not None and objection.kind is ObjectionKind.SYNC_SET:
            problem = f"{intent.node} is not eligible: {objection.sentence}, and it must be streaming from the primary to become one"
            return f"{problem}. See: quorate status {ctx.group.name}"
        return f"{intent.node} is not eligible: {'not a member of the group' if objection is None else objection.sentence}"
    reasons = ", ".join(f"{n} ({r})" for n, r in sorted(ctx.forecast_ranking.reasons.items()) if n != ctx.view.node)
    return f"no other member is eligible: {reasons}"
