"""Plans an order: what would happen, what may be lost, or why it is refused. Pure.

Any node can plan, from the heartbeats that it reads. The operator confirms a plan by its token, so a plan that has changed in the meantime
is not carried out.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, replace

from agent.decision import sites
from agent.decision.command import RejoinMode
from agent.decision.context import Context
from agent.decision.election.candidate import switchover_obstacle
from agent.decision.election.fitness import planned_loss
from agent.decision.lease import LeaseState, Position
from agent.decision.operator import order_checks
from agent.decision.operator.order import DataLoss, Order, OrderKind, OrderRequest, Refusal
from agent.decision.operator.order_checks import reachable_nodes, running_primary
from agent.decision.operator.order_loss import (
    RUNNING_STATES,
    estimate_loss,
    has_the_newest_data,
    is_empty,
    is_lossless,
    known_extra_bytes,
    other_members,
)
from agent.decision.replication import durability
from agent.decision.replication.divergence import extra_bytes
from agent.decision.view import MemberView, ServiceState, Storage
from agent.toolkit.text import size_text

EPOCH_MARGIN = 1000
"""Added to the epoch of a recovery, because nodes that are assumed down may have begun epochs that no other node knows."""


@dataclass(frozen=True, slots=True)
class OrderPlan:
    """The plan of a request. Either `order` or `refusal` is set."""

    request: OrderRequest
    order: Order | None = None
    refusal: Refusal | None = None
    steps: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    token: str = ""
    """Changes whenever the operator would have to confirm the plan again. It is valid only on the node that made the plan."""


def plan(ctx: Context, request: OrderRequest, wall_s: float) -> OrderPlan:
    """Return what an operator's `failover`, `recover` or `reinit` request would do, or the reason for refusing it.

    `wall_s` is used to date the loss for the operator and to rank recoveries. No waiting period depends on it.
    """
    ctx = context_for_order(ctx, request)
    request = replace(request, assume_down=tuple(sorted({node for name in request.assume_down for node in _expand_site_name(ctx, name)})))
    planner = {OrderKind.FAILOVER: _plan_failover, OrderKind.RECOVER: _plan_recovery, OrderKind.REINIT: _plan_reinit}[request.kind]
    planned = planner(ctx, request, wall_s)
    return planned if planned.order is None else replace(planned, token=_token(ctx, planned.order))


def context_for_order(ctx: Context, request: OrderRequest) -> Context:
    view = sites.view_for_order(ctx.view, request, ctx.now)
    return ctx if view is ctx.view else Context(view, ctx.memory, ctx.engine, ctx.now)


def _expand_site_name(ctx: Context, name: str) -> tuple[str, ...]:
    """Return the nodes of the site with this name, or else the name itself. A witness that still runs there takes part instead."""
    nodes = () if ctx.group.sites is None else ctx.group.sites.nodes_in(name)
    return tuple(node for node in nodes if node in ctx.group.members or node not in reachable_nodes(ctx)) if nodes else (name,)


def _token(ctx: Context, order: Order) -> str:
    """Return a digest of the facts that the operator confirms in the plan for an order.

    The size of the data loss is included only if no primary is running, because a running primary makes it grow.
    """
    if order.loss is None:
        size = None
    elif running_primary(ctx):
        size = 0
    else:
        size = order.loss.lost_bytes or 0
    signs_of_life = [moment.boot_ns for node in order.request.assume_down for moment in order_checks.signs_of_life(ctx, node)]
    facts = (order.request, order_checks.highest_epoch(ctx), order.nonce, order.nodes, order.keeps_primary, order.copy_all, order.modes)
    return hashlib.blake2s(repr((facts, size, signs_of_life)).encode(), digest_size=8).hexdigest()


# ------------------------------------------------------------------ failover


def _plan_failover(ctx: Context, request: OrderRequest, wall_s: float) -> OrderPlan:
    if refusal := order_checks.failover_refusal(ctx, request.node):
        return OrderPlan(request, refusal=refusal)
    assert ctx.record is not None
    target = ctx.view.members[request.node]
    loss = estimate_loss(ctx, target, wall_s) if ctx.engine.has_data else None
    order = Order(request, ctx.record.epoch, loss, _replayed_position(target), nonce=ctx.record.nonce)
    steps = (f"Promote {target.name}, although it is not eligible: {ctx.ranking.reasons[target.name]}.", *_follow_up_steps(ctx, order))
    return OrderPlan(request, order, steps=steps, warnings=(*_promotion_warnings(ctx, target), *_strict_warning(ctx, order)))


def _replayed_position(member: MemberView) -> Position | None:
    """Return the position up to which the member has replayed WAL, or None if it is unknown.

    The received position is not used, because it may end inside a WAL record, and the member's final position can then be lower.
    """
    return None if member.position is None else replace(member.position, lsn=member.position.lsn - (member.replay_lag_bytes or 0))


def _follow_up_steps(ctx: Context, order: Order) -> Iterator[str]:
    if order.copy_all:
        yield "Keep every other member read-only with its present data, until `quorate reinit` rebuilds it."
    elif order.loss is not None:
        yield f"Let the other members follow {order.request.node}. One that has more data is kept read-only until `quorate reinit`."
    elif ctx.engine.has_data:
        yield f"Let the other members follow {order.request.node}."


def _promotion_warnings(ctx: Context, target: MemberView) -> Iterator[str]:
    slots = {slot for member in ctx.view.members.values() if member.inventory is not None for slot in member.inventory.logical_slots}
    if slots:
        yield f"Resynchronise the consumers of the logical replication slots ({', '.join(sorted(slots))}), or they may skip changes."
    if target.is_delayed:
        yield f"{target.name} is a delayed standby. It replays all its WAL before the promotion, so save what you need from it first."
    if target.state is ServiceState.STANDBY and running_primary(ctx) is None:
        for member in other_members(ctx, reachable_nodes(ctx), target):
            if member.state is ServiceState.STANDBY and extra_bytes(member, target) > extra_bytes(target, member):
                yield f"{member.name} has {size_text(extra_bytes(member, target))} that {target.name} lacks. Consider --to {member.name}."


def _strict_warning(ctx: Context, order: Order) -> Iterator[str]:
    """Yield a warning if, in strict mode, commits will wait because no member can be the new primary's synchronous standby."""
    if not ctx.group.is_strict:
        return
    target = ctx.view.members[order.request.node]
    group = durability.with_delayed_as_nosync(ctx.group, ctx.view.members)
    standbys = (member for member in other_members(ctx, reachable_nodes(ctx), target) if group.members[member.name].may_be_synchronous)
    if order.copy_all or not any(order.loss is None or not extra_bytes(member, target) for member in standbys):
        yield (
            f"Commits on {target.name} will wait, because the group is in strict mode and no member can be its synchronous standby."
            " Start or rebuild one, or set sync_timeout to a duration on every member and reload."
        )


# ------------------------------------------------------------------ recover


def _plan_recovery(ctx: Context, request: OrderRequest, wall_s: float) -> OrderPlan:
    if refusal := order_checks.recovery_refusal(ctx, request) or _unneeded_recovery_refusal(ctx, request):
        return OrderPlan(request, refusal=refusal)
    target = ctx.view.members[request.node]
    nodes = tuple(reachable_nodes(ctx))
    epoch = order_checks.highest_epoch(ctx)
    epoch_state = target.epoch_state
    has_no_options = not request.assume_down and not request.restored
    if has_no_options and target.state is ServiceState.PRIMARY and epoch_state.leads and epoch_state.epoch == epoch:
        steps = ("Make every node accept this coordinator.", f"Write the lease of {target.name} again. It stays the primary throughout.")
        return OrderPlan(request, Order(request, epoch, nodes=nodes, keeps_primary=True), steps=steps)
    is_stuck = target.state is ServiceState.STARTING and ctx.engine.survives_a_crash and not has_the_newest_data(ctx, target)
    copy_all = ctx.engine.has_data and (request.restored or is_stuck or (target.diverged is not None and not target.diverged.may_rewind))
    is_compared = ctx.engine.has_data and has_no_options and not copy_all
    has_evidence = not ctx.engine.has_data or (is_compared and is_lossless(ctx, target))
    loss = None if has_evidence else estimate_loss(ctx, target, wall_s, restored=request.restored)
    order = Order(
        request,
        _recovery_epoch(ctx, request, wall_s),
        loss,
        _replayed_position(target),
        nodes=nodes,
        awaited=_members_to_compare(ctx, target, loss) if is_compared else (),
        copy_all=copy_all,
    )
    warnings = (
        *_assume_down_warning(request),
        *(() if request.restored else _promotion_warnings(ctx, target)),
        *_strict_warning(ctx, order),
        *_backup_warning(ctx, order),
    )
    return OrderPlan(request, order, steps=tuple(_recovery_steps(ctx, order)), warnings=warnings)


def _members_to_compare(ctx: Context, target: MemberView, loss: DataLoss | None) -> tuple[str, ...]:
    """Return the members whose final positions the recovery verifies, so that it gives up no data that its plan did not show.

    The position of a stopped server is only a lower bound, so it is started for that.
    """
    others = other_members(ctx, reachable_nodes(ctx), target)
    running = [member for member in others if member.state in RUNNING_STATES]
    if loss is None:
        return tuple(member.name for member in running)
    stopped = [member for member in others if member.state is ServiceState.DOWN and not is_empty(member) and not member.pending_restore]
    if running_primary(ctx) is not None or not (stopped or target.state is ServiceState.DOWN):
        return ()
    return tuple(sorted(member.name for member in (*running, *stopped) if not known_extra_bytes(ctx, member, target)))


def _recovery_epoch(ctx: Context, request: OrderRequest, wall_s: float) -> int:
    """Return the number of the epoch that a recovery begins.

    If another recovery may happen independently, the number is based on the Unix time, so that the later recovery wins. With two sites, one
    site uses even numbers and the other odd numbers, so that they never choose the same epoch.
    """
    group = ctx.group
    highest = order_checks.highest_epoch(ctx)
    if not request.assume_down and ctx.view.standby_site is None:
        return highest + 1
    epoch = int(wall_s) if int(wall_s) > highest else highest + (EPOCH_MARGIN if request.assume_down else 1)
    if ctx.view.standby_site is None or group.active_site is None:
        return epoch
    return epoch + (epoch + (group.active_site < ctx.view.standby_site.name)) % 2


def _unneeded_recovery_refusal(ctx: Context, request: OrderRequest) -> Refusal | None:
    primary = running_primary(ctx)
    record = ctx.record
    name = ctx.group.name
    if request.restored:
        return None if ctx.engine.has_data else Refusal(f"--restored does not apply to {name}, which has no data")
    if primary is None or record is None or order_checks.is_untrusted(ctx) or record.state is not LeaseState.HELD:
        return None
    if ctx.view.standby_site is not None and primary.name not in record.voters:  # each site has a lease
        return None
    if primary.name not in ctx.group.voters and not record.paused:  # a planned move
        loss = planned_loss(ctx.view, primary.name, request.node)
        obstacle = switchover_obstacle(primary.logical_slots, ctx.view.members[request.node]) if loss is None else loss.refusal
        return Refusal(obstacle) if obstacle else None
    alternative = f"quorate resume {name}" if record.paused else f"quorate switchover {name} --to {request.node}"
    is_leader = primary.name == request.node and not record.paused
    return Refusal(f"{primary.name} is the primary, and the group needs no recovery", "" if is_leader else f"Use `{alternative}`")


def _recovery_steps(ctx: Context, order: Order) -> Iterator[str]:
    node = order.request.node
    if primary := running_primary(ctx):
        yield f"Stop the primary on {primary.name} cleanly. Clients are disconnected."
    if order.copy_all:
        yield f"Start {node} read-only from its own files, without the WAL archive."
    if stopped := [name for name in order.awaited if ctx.view.members[name].state is ServiceState.DOWN]:
        yield f"Start {', '.join(stopped)} read-only."
    if order.awaited:
        yield f"Verify that {node} has everything that the other running members have, and give up if it does not."
    ends_pause = ", which ends the pause" if ctx.record is not None and ctx.record.paused else ""
    site_text = "" if ctx.group.active_site is None else f" in the coordinator of site {ctx.group.active_site}"
    yield f"Give {node} a new lease{site_text}{ends_pause}."
    if down := ", ".join(order.request.assume_down):
        role_text = "votes" if {*order.request.assume_down} & {*ctx.group.voters} else "stands by"
        yield f"Continue without {down}. A node {role_text} again as soon as it is back."
    yield f"Promote {node}."
    yield from _follow_up_steps(ctx, order)


def _backup_warning(ctx: Context, order: Order) -> Iterator[str]:
    if order.copy_all and ctx.engine.survives_a_crash:
        yield "Take a new base backup afterwards. A restore from an earlier backup may not reach the new timeline."


def _assume_down_warning(request: OrderRequest) -> Iterator[str]:
    if names := ", ".join(request.assume_down):
        yield (
            f"No response from {names} does not prove a failure. By confirming, you state that no primary has run there for the last"
            " minute, and that a paused leader there is powered off. Otherwise there will be two primaries (split brain)."
        )


# ------------------------------------------------------------------ reinit


def _plan_reinit(ctx: Context, request: OrderRequest, _wall_s: float) -> OrderPlan:
    if refusal := order_checks.reinit_refusal(ctx, request.node):
        return OrderPlan(request, refusal=refusal)
    assert ctx.record is not None
    target = ctx.view.members[request.node]
    leader = ctx.view.members[ctx.record.holder]
    source = leader.storage or Storage(0, 0)
    free_bytes = None if target.storage is None else target.storage.free_bytes
    is_foreign = target.system_identifier != leader.system_identifier or (target.diverged is not None and not target.diverged.may_rewind)
    may_rewind = request.rewind and ctx.engine.survives_a_crash
    rewinds = may_rewind and not is_foreign and target.state is not ServiceState.STARTING
    steps = [f"Rewind {target.name} to the history of {leader.name}."] if rewinds else []
    warnings = [f"The data on {target.name} cannot be rewound, so it gets a full copy."] if may_rewind and not rewinds else []
    copy_step = f"copy all data{f' ({size_text(source.data_bytes)})' if source.data_bytes else ''} from {leader.name}"
    needed_bytes = source.data_bytes + source.reserve_bytes
    lacks_space = free_bytes is not None and needed_bytes > free_bytes
    if lacks_space:
        copy_step = f"delete the data on {target.name}, and then {copy_step}"
        space_text = f"A second copy needs {size_text(needed_bytes)}, and only {size_text(free_bytes or 0)} is free"
        warnings.append(f"{space_text}. {target.name} has no data until the copy is complete.")
    else:
        copy_step = f"{copy_step} to {target.name}, and then remove its old data"
    steps.append(f"Only if that fails, {copy_step}." if rewinds else f"{copy_step[0].upper()}{copy_step[1:]}.")
    if target.name in (ctx.record.sync_set or ()):
        warnings.append(f"{target.name} is the synchronous standby. Commits wait until it is replaced.")
    modes = (*(RejoinMode.REWIND,) * rewinds, RejoinMode.REPLACE if lacks_space else RejoinMode.COPY)
    order = Order(request, ctx.record.epoch, _discarded_data(target, leader, is_deleted_first=lacks_space), modes=modes)
    return OrderPlan(request, order, steps=(*steps, f"Let {target.name} follow {leader.name}."), warnings=tuple(warnings))


def _discarded_data(target: MemberView, leader: MemberView, *, is_deleted_first: bool) -> DataLoss | None:
    if target.diverged is not None:
        sentence = f"{target.name} loses its present data, although {target.diverged.sentence}"
        return DataLoss(sentence, target.diverged.extra_bytes)
    if is_empty(target):
        return None
    if not (target.receiving and target.upstream == leader.name):
        return DataLoss(f"{target.name} loses its present data. It is not streaming, so it may have writes that {leader.name} lacks")
    return DataLoss(f"{target.name} loses its present data before the replacement is complete", 0) if is_deleted_first else None
