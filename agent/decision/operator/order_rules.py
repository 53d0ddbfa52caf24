"""Carries orders out: the conditions and commands of their rules. Pure. docs/protocol.md gives the reasons.

In a recovery, each node makes its service read-only, drops any lease and publishes its consent. The named member then replaces the lease in
one transaction, which fails if the order was closed or the lease key has changed.
"""

from __future__ import annotations

from dataclasses import replace
from typing import cast

from agent.decision import conditions, records, safeguards, sites
from agent.decision.command import (
    Command,
    ConsentToRecovery,
    FinishOrder,
    IntentOutcome,
    MoveToSite,
    RecoverGroup,
    RejoinMode,
    RejoinService,
    Resource,
    StartService,
    StopReceiving,
    StopService,
    TakeLease,
)
from agent.decision.context import Context
from agent.decision.election import quorum
from agent.decision.lease import MAX_OVERRIDES, RESERVED_LSN, Debt, LeaseRecord, Override, Promotion
from agent.decision.operator import order_checks
from agent.decision.operator.order import ABANDON_AFTER_S, FAILOVER_TIMEOUT_S, ORDER_TIMEOUT_S, OpenOrder, Order, OrderKind
from agent.decision.operator.order_loss import bytes_behind_record, was_last_primary
from agent.decision.replication.divergence import EMPTY_POSITION, MAX_FAILED_STARTS, extra_bytes
from agent.decision.view import Branch, MemberView, Outcome, ServiceState
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import size_text


def _order_for_this_node(ctx: Context, kind: OrderKind) -> OpenOrder | None:
    return next(
        (
            open_order
            for open_order in ctx.view.orders
            if (open_order.order.request.kind, open_order.order.request.node) == (kind, ctx.view.node)
        ),
        None,
    )


def _with_override(ctx: Context, record: LeaseRecord, order: Order) -> LeaseRecord:
    request = order.request
    position = ctx.view.service.position or EMPTY_POSITION
    timeline = max((promotion.timeline for promotion in record.promotions), default=0)
    is_recovery = request.kind is OrderKind.RECOVER
    override = Override(record.epoch, request.node, timeline, position, is_recovery, order.copy_all, request.assume_down)
    if record.complete_servers is not None:  # no other member may be promoted instead of the one that the operator has chosen
        record = replace(record, complete_servers=None, sync_set=(), had_all=())
    return replace(record, overrides=(*record.overrides, override)[-MAX_OVERRIDES:], cause=order.summary)


def position_shortfall(ctx: Context, order: Order) -> str:
    """Return a message if the local service has less data than when the operator confirmed the order, or else an empty string.

    This can happen after a Redis restart.
    """
    if order.position is None or (ctx.view.service.position or EMPTY_POSITION) >= order.position:
        return ""
    return f"{ctx.view.node} has less data than the plan showed"


# ------------------------------------------------------------------ failover


def can_force_failover(ctx: Context) -> bool:
    """Return whether this node may take the lease for an operator's forced failover that names it."""
    open_order = _order_for_this_node(ctx, OrderKind.FAILOVER)
    return (
        open_order is not None
        and ctx.may_try(TakeLease)
        and not void_reason(ctx, open_order)
        and not failover_obstacle(ctx, open_order.order)
    )


def failover_obstacle(ctx: Context, order: Order) -> str:
    """Return what keeps this node from carrying out a forced failover, or an empty string. The usual takeover safeguards apply."""
    if refusal := order_checks.failover_refusal(ctx, ctx.view.node):
        return refusal.sentence
    if reason := next(iter(safeguards.takeover_blockers(ctx)), ""):
        return reason
    assert ctx.record is not None
    if ctx.record.is_cleanly_released and not ctx.has_seen_other_voters:
        return "too many voters are unreachable"
    if ctx.engine.has_data and ctx.view.service.stopped_for_epoch != ctx.record.epoch:
        return f"{ctx.view.node} has not stopped replicating"
    return position_shortfall(ctx, order)


def force_failover(ctx: Context) -> tuple[Command, ...]:
    open_order = _order_for_this_node(ctx, OrderKind.FAILOVER)
    entry = ctx.view.lease.entry
    assert open_order is not None
    assert entry is not None
    record = _with_override(ctx, records.takeover_record(ctx, ""), open_order.order)
    return (TakeLease(conditions.current_epoch(ctx), record, entry, () if ctx.was_released else ctx.down_votes, open_order.order.identity),)


# ------------------------------------------------------------------ recover: every node


def _recovery_order(ctx: Context) -> Order:
    assert ctx.recovery is not None
    return ctx.recovery.order


def _is_recovery_target(ctx: Context) -> bool:
    return _recovery_order(ctx).request.node == ctx.view.node


def _has_consented(ctx: Context) -> bool:
    return ctx.view.members[ctx.view.node].consent == _recovery_order(ctx).identity


def suspends_service_rules(ctx: Context) -> bool:
    """Return whether a recovery suspends the rules that start, promote and rewind the service."""
    return ctx.recovery is not None and not ctx.recovery.order.keeps_primary


def suspends_lease_rules(ctx: Context) -> bool:
    """Return whether a recovery suspends the ordinary lease rules. A leader keeps renewing until its service has stopped."""
    return ctx.recovery is not None and (ctx.recovery.order.keeps_primary or not (ctx.has_valid_lease and ctx.may_be_writable))


def _must_stop(ctx: Context) -> bool:
    if not ctx.is_member or _has_consented(ctx):
        return False
    return ctx.may_be_writable or (_is_recovery_target(ctx) and _recovery_order(ctx).copy_all and ctx.state is not ServiceState.DOWN)


def _last_start(ctx: Context) -> Outcome | None:
    """Return the outcome of the last attempt to start the service for the open recovery, or None if there was none.

    Starts from before the recovery do not count, because a member that needs a recovery has often failed to start already.
    """
    assert ctx.recovery is not None
    last = ctx.view.outcomes.get(StartService.stored_as)
    if last is None or last.command.epoch != ctx.recovery.order.epoch:
        return None
    is_for_this_order = observer_elapsed_s(ctx.recovery.seen_at, last.ended_at) > 0
    return last if is_for_this_order else None


def prepare_service(ctx: Context) -> tuple[Command, ...]:
    """Return the next command that prepares the local service for a recovery, if any.

    The goal is a read-only service that has stopped replicating, so that its position is final. The commands carry the recovery's epoch, so
    they are never rejected as stale.
    """
    order = _recovery_order(ctx)
    service = ctx.view.service
    if _must_stop(ctx):
        is_primary = ctx.state is ServiceState.PRIMARY
        return (StopService(order.epoch, "recovery", immediate=not is_primary, saves_data=is_primary),) if ctx.may_try(StopService) else ()
    if not ctx.is_member or not _has_consented(ctx):
        return ()
    if ctx.state is ServiceState.DOWN and (_is_recovery_target(ctx) or ctx.view.node in order.awaited):
        if _last_start(ctx) is not None and not ctx.may_try(StartService):
            return ()
        return (StartService(order.epoch, isolated=True, finish_recovery=_is_recovery_target(ctx) and order.copy_all),)
    lacks_final_position = ctx.state is ServiceState.STANDBY and ctx.engine.has_data and service.stopped_for_epoch != order.epoch
    has_received_everything = not other_nodes_obstacle(ctx) if _is_recovery_target(ctx) else order_checks.running_primary(ctx) is None
    return (StopReceiving(order.epoch),) if lacks_final_position and has_received_everything and ctx.may_try(StopReceiving) else ()


def must_consent(ctx: Context) -> bool:
    """Return whether this node must consent to the recovery now. Unless the order keeps the primary, its service must be read-only."""
    if ctx.recovery is None or _has_consented(ctx) or not ctx.may_try(ConsentToRecovery):
        return False
    if ctx.is_busy(Resource.LEASE) or (ctx.view.coordination.session is None and ctx.view.standby_site is None):
        return False
    return _recovery_order(ctx).keeps_primary or not (_must_stop(ctx) or ctx.is_busy(Resource.SERVICE))


def consent(ctx: Context) -> tuple[Command, ...]:
    order = _recovery_order(ctx)
    return (ConsentToRecovery(order.epoch, order.identity, keeps_lease=order.keeps_primary),)


# ------------------------------------------------------------------ recover: the named member


def other_nodes_obstacle(ctx: Context) -> str:
    """Return a message that names another node for which the recovery is waiting, or an empty string if there is none.

    The recovery waits for the nodes to consent, and to report their final positions.
    """
    order = _recovery_order(ctx)
    nodes = order_checks.reachable_nodes(ctx)
    for name in order.nodes:
        member = nodes.get(name)
        if name == ctx.view.node:
            continue
        if member is None or member.consent != order.identity:
            return f"{name} has not consented" + ("" if member is None or not member.last_error else f" ({member.last_error})")
        if name in order.awaited and member.stopped_for_epoch != order.epoch and not _does_not_start(ctx, member):
            return f"{name} has not reported its final position" + (f" ({member.last_error})" if member.last_error else "")
    return ""


def _does_not_start(ctx: Context, member: MemberView) -> bool:
    """Return whether to continue without comparing a member that fails to start. The operator must have accepted an unknown loss."""
    assert ctx.recovery is not None
    is_failing = member.state is not ServiceState.STANDBY and bool(member.last_error)
    return is_failing and ctx.recovery.order.loss is not None and observer_elapsed_s(ctx.recovery.seen_at, ctx.now) >= ABANDON_AFTER_S


def _recovery_obstacle(ctx: Context) -> str:
    """Return what this node, as the member to be promoted, is still waiting for in the recovery, or an empty string."""
    order = _recovery_order(ctx)
    node = ctx.view.node
    if obstacle := other_nodes_obstacle(ctx):
        return obstacle
    if not _has_consented(ctx):
        return f"{node} has not stopped its service"
    if order.keeps_primary:
        return ""
    if ctx.state is not ServiceState.STANDBY or (ctx.engine.has_data and ctx.view.service.stopped_for_epoch != order.epoch):
        return f"{node} is not running read-only yet"
    missing = safeguards.missing_fences_for_promotion(ctx)
    return f"required fencing is not available on {node}: {', '.join(missing)}" if missing else ""


def _recovery_failure(ctx: Context, open_order: OpenOrder) -> str:
    """Return why this node, as the member to be promoted, must abandon the recovery at once, or an empty string."""
    order = open_order.order
    if refusal := order_checks.recovery_refusal(ctx, order.request):
        return refusal.sentence
    if not {*order.nodes} >= order_checks.reachable_nodes(ctx).keys():
        return "a node has appeared since the plan was made"
    if order.keeps_primary:
        holds_lease = (
            ctx.is_before_deadline and ctx.held_lease is not None and ctx.held_lease.epoch == order.epoch == order_checks.highest_epoch(ctx)
        )
        return "" if holds_lease and ctx.state is ServiceState.PRIMARY else f"{ctx.view.node} is no longer the primary"
    if order_checks.highest_epoch(ctx) >= order.epoch:
        return "a new epoch has begun since the plan was made"
    last_start = _last_start(ctx)
    if last_start is not None and last_start.failures >= MAX_FAILED_STARTS:
        return f"{ctx.view.node} does not start: {last_start.sentence}"
    return unreadable_member(ctx, open_order) if _recovery_obstacle(ctx) else position_shortfall(ctx, order) or unplanned_loss(ctx, order)


def unreadable_member(ctx: Context, open_order: OpenOrder) -> str:
    """Return a message if a recovery that was to lose nothing waits for a member that does not start. There is no primary meanwhile."""
    order = open_order.order
    if order.loss is not None or observer_elapsed_s(open_order.seen_at, ctx.now) < ABANDON_AFTER_S:
        return ""
    members = (ctx.view.members[name] for name in order.awaited if name in ctx.view.members and name != ctx.view.node)
    failing = (member for member in members if member.state is ServiceState.DOWN and member.last_error)
    return next((f"{member.name} does not start, so its data cannot be compared ({member.last_error})" for member in failing), "")


def unplanned_loss(ctx: Context, order: Order) -> str:
    """Return a message if the final positions show a loss that the plan did not, or else an empty string."""
    members = ctx.view.members
    local_member = members[ctx.view.node]
    for name in order.awaited:
        if (extra := extra_bytes(members[name], local_member)) > 0:
            return f"{name} has {size_text(extra)} that {local_member.name} lacks, which the plan did not show"
    if order.loss is not None or not ctx.engine.has_data:
        return ""
    last_primaries = [members[name] for name in order.awaited if was_last_primary(ctx, members[name])]
    if uncertain := [member.name for member in last_primaries if member.is_position_uncertain]:
        return f"{uncertain[0]} did not stop cleanly and may have writes that {local_member.name} lacks, and the plan showed no loss"
    for member in (local_member, *(last_primaries if ctx.engine.survives_a_crash else ())):
        if missing := bytes_behind_record(ctx, member):
            return f"{member.name} lacks {size_text(missing)} that the last primary had written, and the plan showed no loss"
    return ""


def may_recover(ctx: Context) -> bool:
    """Return whether this node, as the member that the recovery names, may write the new lease now."""
    if ctx.recovery is None or not _is_recovery_target(ctx) or ctx.is_busy(Resource.LEASE) or not ctx.may_try(RecoverGroup):
        return False
    if not (ctx.may_try(MoveToSite) if ctx.view.has_swapped_sites else ctx.view.coordination.session is not None):
        return False
    return not (void_reason(ctx, ctx.recovery) or _recovery_obstacle(ctx) or _recovery_failure(ctx, ctx.recovery))


def recover(ctx: Context) -> tuple[Command, ...]:
    """Build the command that writes the recovered lease.

    A member of the standby site first switches to its own site's coordinator. If the order fails, the `follow-site` rule switches back.
    """
    order = _recovery_order(ctx)
    if ctx.view.has_swapped_sites and ctx.group.active_site is not None:
        return (MoveToSite(order.epoch, ctx.group.active_site),)
    record = records.renewed_record(ctx) if order.keeps_primary else _with_override(ctx, recovered_record(ctx, order), order)
    return (RecoverGroup(order.epoch, record, ctx.view.lease.entry, order.identity, order.keeps_primary),)


def follow_site(ctx: Context) -> tuple[Command, ...]:
    assert ctx.view.standby_site is not None
    is_ready = ctx.may_try(MoveToSite) and not ctx.is_busy(Resource.LEASE)
    return (MoveToSite(conditions.current_epoch(ctx), ctx.view.standby_site.name),) if is_ready else ()


def recovered_record(ctx: Context, order: Order) -> LeaseRecord:
    """Return the record with which a recovery begins its epoch.

    Until the named member has been promoted, no other is eligible, even in `async`. Otherwise its failure would elect a member whose
    history the operator has rejected. Each member that is assumed down gets a pending fencing wait, and is probed for the veto.
    """
    node = ctx.view.node
    position = ctx.view.service.position or EMPTY_POSITION
    previous = ctx.record
    wait_s = max(ctx.group.terms.takeover_wait_s, 0.0 if previous is None else previous.longest_wait_s)
    reserved = Promotion(order.epoch, node, order_checks.highest_timeline(ctx) + 1, position.timeline, RESERVED_LSN)
    voters = tuple(name for name in order.nodes if name in ctx.group.voters or name not in ctx.group.nodes)
    return replace(
        records.first_record(ctx),
        epoch=order.epoch,
        voters=voters,
        votes_needed=quorum.votes_needed(len(voters)),
        sync_set=() if ctx.engine.has_data else None,
        promotions=(*_local_ancestors(ctx), reserved),
        debts=tuple(Debt(order.epoch - 1, name, wait_s) for name in order.request.assume_down if name in ctx.group.members),
        overrides=() if previous is None else previous.overrides,
    )


def _local_ancestors(ctx: Context) -> tuple[Promotion, ...]:
    """Return the promotions in the lease record that are part of the local data's timeline history.

    The remaining promotions are no longer part of the group's history.
    """
    service = ctx.view.service
    if ctx.record is None or service.position is None or ctx.record.system_identifier != service.system_identifier:
        return ()
    children = (*(branch.timeline for branch in service.history[1:]), service.position.timeline)
    branch_by_timeline = dict(zip(children, service.history, strict=False))
    return tuple(p for p in ctx.record.promotions if branch_by_timeline.get(p.timeline) == Branch(p.parent_timeline, p.switch_lsn))


# ------------------------------------------------------------------ reinit


def is_rebuilding(ctx: Context) -> bool:
    return _order_for_this_node(ctx, OrderKind.REINIT) is not None


def _last_attempt(ctx: Context, order: Order) -> Outcome | None:
    last = ctx.view.outcomes.get(RejoinService.stored_as)
    return last if last is not None and cast("RejoinService", last.command).order == order.identity else None


def _next_mode(ctx: Context, order: Order) -> RejoinMode | None:
    last = _last_attempt(ctx, order)
    if last is None:
        return next(iter(order.modes), None)
    tried_index = order.modes.index(cast("RejoinService", last.command).mode)
    return None if last.ok else next(iter(order.modes[tried_index + 1 :]), None)


def rebuild(ctx: Context) -> tuple[Command, ...]:
    open_order = _order_for_this_node(ctx, OrderKind.REINIT)
    assert open_order is not None
    mode = _next_mode(ctx, open_order.order)
    if mode is None or ctx.record is None or void_reason(ctx, open_order) or order_checks.reinit_refusal(ctx, ctx.view.node):
        return ()
    return (RejoinService(ctx.record.epoch, ctx.record.holder, mode, open_order.order.identity),)


def _evaluate_rebuild(ctx: Context, open_order: OpenOrder) -> tuple[IntentOutcome, str] | None:
    if any(isinstance(flight.command, RejoinService) and flight.command.order for flight in ctx.view.in_flight):
        return None
    last = _last_attempt(ctx, open_order.order)
    if last is not None and _next_mode(ctx, open_order.order) is None:
        return IntentOutcome.DONE if last.ok else IntentOutcome.REFUSED, last.sentence
    if reason := void_reason(ctx, open_order):
        return IntentOutcome.REFUSED, reason
    if refusal := order_checks.reinit_refusal(ctx, ctx.view.node):
        return IntentOutcome.REFUSED, refusal.sentence
    has_timed_out = last is None and observer_elapsed_s(open_order.seen_at, ctx.now) >= ORDER_TIMEOUT_S
    return (IntentOutcome.EXPIRED, f"{ctx.view.node} is busy with another change to its service") if has_timed_out else None


# ------------------------------------------------------------------ closing an order


def void_reason(ctx: Context, open_order: OpenOrder) -> str:
    """Return why the member that an operator's order names must no longer carry it out, or an empty string if it still may.

    An order is valid only for the lease that it was planned for. An order that is first seen after an agent restart, or after losing
    contact with the coordinator, may be hours old and must not be carried out in the next outage.
    """
    order = open_order.order
    record = ctx.record
    since = ctx.view.coordination.connected_since
    if order.request.kind is OrderKind.REINIT:
        return "the leader has changed since the plan was made" if record is None or record.epoch != order.epoch else ""
    if order.request.kind is OrderKind.FAILOVER and (record is None or record.nonce != order.nonce):
        return "the lease has changed since the plan was made"
    if since is None or observer_elapsed_s(since, open_order.seen_at) <= 0:
        return f"the agent on {ctx.view.node} was restarted, or lost contact with the coordinator"
    return ""


def _evaluate_promotion(ctx: Context, open_order: OpenOrder) -> tuple[IntentOutcome, str] | None:
    if ctx.in_flight(TakeLease) or ctx.in_flight(RecoverGroup):
        return None
    is_failover = open_order.order.request.kind is OrderKind.FAILOVER
    if failure := void_reason(ctx, open_order) or ("" if is_failover else _recovery_failure(ctx, open_order)):
        return IntentOutcome.REFUSED, failure
    if observer_elapsed_s(open_order.seen_at, ctx.now) < (FAILOVER_TIMEOUT_S if is_failover else ORDER_TIMEOUT_S):
        return None
    obstacle = failover_obstacle(ctx, open_order.order) if is_failover else _recovery_obstacle(ctx)
    return IntentOutcome.EXPIRED, obstacle or "the coordinator did not accept the new lease"


def _evaluate(ctx: Context, open_order: OpenOrder) -> tuple[IntentOutcome, str] | None:
    request = open_order.order.request
    if request.node != ctx.view.node:
        member = ctx.view.members.get(request.node)
        since = ctx.view.coordination.connected_since
        waits_since = (open_order.seen_at, since, None if member is None else member.heartbeat_at)
        is_abandoned = all(moment is None or observer_elapsed_s(moment, ctx.now) >= ABANDON_AFTER_S for moment in waits_since)
        return (IntentOutcome.EXPIRED, f"the agent on {request.node} is unreachable") if is_abandoned else None
    if request.kind is OrderKind.RECOVER and ctx.recovery is not open_order:
        cause = "a new epoch has begun" if ctx.recovery is None else "a recovery was ordered in the other site"
        return IntentOutcome.REFUSED, f"{cause} since the plan was made"
    return _evaluate_rebuild(ctx, open_order) if request.kind is OrderKind.REINIT else _evaluate_promotion(ctx, open_order)


def finish_order(ctx: Context) -> tuple[Command, ...]:
    """Return the command that closes the first order that has ended, if any has."""
    if not ctx.view.orders or ctx.is_coordinator_unreachable or not ctx.may_try(FinishOrder):
        return ()
    orders = sites.current_orders(ctx.view, ctx.now)
    ended = ((open_order.order.identity, verdict) for open_order in orders if (verdict := _evaluate(ctx, open_order)) is not None)
    return tuple(FinishOrder(conditions.current_epoch(ctx), identity, *verdict) for identity, verdict in ended)[:1]
