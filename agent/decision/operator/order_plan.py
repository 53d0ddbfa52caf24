"""Plans an order: what would happen, what may be lost, or why it is refused. Pure.

Any node can plan, from the heartbeats that it reads. The operator confirms a plan by its token, so a plan that has changed in the meantime
is not carried out.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from agent.decision import sites
from agent.decision.command import RejoinMode
from agent.decision.context import Context
from agent.decision.election.candidate import has_replay_backlog
from agent.decision.lease import LeaseState, Position
from agent.decision.operator import order_checks
from agent.decision.operator.order import DataLoss, Order, OrderKind, OrderRequest, Refusal
from agent.decision.operator.order_checks import reachable_nodes, running_primary
from agent.decision.replication import durability
from agent.decision.replication.acknowledged import missing_bytes
from agent.decision.replication.divergence import extra_bytes, is_on_same_timeline
from agent.decision.view import MemberView, ServiceState, Storage
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import size_text

EPOCH_MARGIN = 1000
"""Added to the epoch of a recovery, because nodes that are assumed down may have begun epochs that no other node knows."""
MAX_CLOCK_SKEW_S = 3600.0
"""A commit time that is further than this in the future is not shown."""
RUNNING_STATES = (ServiceState.STANDBY, ServiceState.PRIMARY)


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
    request = replace(request, assume_down=tuple(sorted({node for name in request.assume_down for node in _expand_site_name(ctx, name)})))
    ctx = context_for_order(ctx, request)
    planner = {OrderKind.FAILOVER: _plan_failover, OrderKind.RECOVER: _plan_recovery, OrderKind.REINIT: _plan_reinit}[request.kind]
    planned = planner(ctx, request, wall_s)
    return planned if planned.order is None else replace(planned, token=_token(ctx, planned.order))


def context_for_order(ctx: Context, request: OrderRequest) -> Context:
    view = sites.view_for_order(ctx.view, request, ctx.now)
    return ctx if view is ctx.view else Context(view, ctx.memory, ctx.engine, ctx.now)


def _expand_site_name(ctx: Context, name: str) -> tuple[str, ...]:
    """Return the nodes of the site with this name, or else the name itself."""
    return (() if ctx.group.sites is None else ctx.group.sites.nodes_in(name)) or (name,)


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
    loss = _estimate_loss(ctx, target, wall_s) if ctx.engine.has_data else None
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
    for name, member in sorted(ctx.view.members.items()):
        if member.epoch_state is None and name in ctx.group.members:
            yield f"{name} last ran an older agent, which cannot rejoin after this command. Upgrade it when its host is back."
    slots = {slot for member in ctx.view.members.values() if member.inventory is not None for slot in member.inventory.logical_slots}
    if slots:
        yield f"Resynchronise the consumers of the logical replication slots ({', '.join(sorted(slots))}), or they may skip changes."
    if target.is_delayed:
        yield f"{target.name} is a delayed standby. It replays all its WAL before the promotion, so save what you need from it first."
    if target.state is ServiceState.STANDBY and running_primary(ctx) is None:
        for member in _other_members(ctx, reachable_nodes(ctx), target):
            if member.state is ServiceState.STANDBY and extra_bytes(member, target) > extra_bytes(target, member):
                yield f"{member.name} has {size_text(extra_bytes(member, target))} that {target.name} lacks. Consider --to {member.name}."


def _strict_warning(ctx: Context, order: Order) -> Iterator[str]:
    """Yield a warning if, in strict mode, commits will wait because no member can be the new primary's synchronous standby."""
    if not ctx.group.is_strict:
        return
    target = ctx.view.members[order.request.node]
    group = durability.with_delayed_as_nosync(ctx.group, ctx.view.members)
    standbys = (member for member in _other_members(ctx, reachable_nodes(ctx), target) if group.members[member.name].may_be_synchronous)
    if order.copy_all or not any(order.loss is None or not extra_bytes(member, target) for member in standbys):
        yield (
            f"Commits on {target.name} will wait, because the group is in strict mode and no member can be its synchronous standby."
            " Start or rebuild one, or set sync_timeout to a duration on every member and reload."
        )


# ------------------------------------------------------------------ data loss


def _other_members(ctx: Context, nodes: Mapping[str, MemberView], target: MemberView) -> list[MemberView]:
    """Return the members other than `target` whose data is compared with the target's to estimate a loss.

    Diverged members are left out, because their extra writes were abandoned earlier and remain on those members.
    """
    return [member for name, member in nodes.items() if name != target.name and name in ctx.group.members and member.diverged is None]


def _missing_bytes(ctx: Context, target: MemberView, *, restored: bool = False) -> int:
    """Return how many bytes `target` is known to lack, compared with the member that is furthest ahead of it.

    The comparison includes unreachable members, and the last recorded position of the last leader.
    """
    epoch = order_checks.highest_epoch(ctx)
    recorded = [epoch_state.wrote_to for epoch_state in order_checks.epoch_states(ctx) if epoch_state.epoch == epoch]
    recorded += [member.leader_wrote_to for member in reachable_nodes(ctx).values()]
    members = _other_members(ctx, ctx.view.members, target)
    if has_the_newest_data(ctx, target) and not restored:  # its reported position may be out of date
        members = [member for member in members if not is_on_same_timeline(member, target)]
        recorded = []
    beyond_target = [extra_bytes(member, target) for member in members]
    beyond_target += [_bytes_behind(target, position) for position in recorded if position is not None]
    return max([0, *beyond_target])


def _bytes_behind(target: MemberView, position: Position) -> int:
    switch_lsn = next((branch.switch_lsn for branch in target.history if branch.timeline == position.timeline), None)
    return position.lsn - (switch_lsn or (0 if target.position is None else target.position.lsn))


def _estimate_loss(ctx: Context, target: MemberView, wall_s: float, *, restored: bool = False) -> DataLoss:
    """Return what promoting the target may lose. Each message begins with the target's name."""
    record = ctx.record
    is_trusted = not order_checks.is_untrusted(ctx)
    if is_trusted and not restored and record is not None and target.name in (record.sync_set or ()) and not missing_bytes(target, record):
        return DataLoss(f"{target.name} may lack only writes that were acknowledged without it, because it is the synchronous standby")
    if record is not None and target.system_identifier != record.system_identifier and target.position is not None:
        return DataLoss(f"{target.name} has another system identifier, so its data cannot be compared. Whatever it lacks is lost")
    lost_bytes = None if target.position is None else _missing_bytes(ctx, target, restored=restored) or None
    size_message = (
        f"{target.name} lacks at least {size_text(lost_bytes)}" if lost_bytes else f"{target.name} may lack writes that no node has seen"
    )
    if restored:
        return DataLoss(f"{size_message}. Everything after the restore point is lost", lost_bytes)
    complete_until = complete_until_wall_s(ctx, target, wall_s)
    if complete_until is None or not 0 < complete_until < wall_s + MAX_CLOCK_SKEW_S:
        return DataLoss(f"{size_message}. The time of its last write is unknown", lost_bytes)
    sentence = f"{size_message}. Any writes after {_time_of_day(complete_until)} are lost"
    lost_s = longest_loss_s(ctx, wall_s - complete_until)
    return DataLoss(sentence if lost_s is None else f"{sentence} (up to {lost_s:.0f} s of them)", lost_bytes, complete_until, lost_s)


def complete_until_wall_s(ctx: Context, target: MemberView, wall_s: float) -> float | None:
    """Return the wall-clock time up to which `target` has every write, or None if that is unknown.

    Postgres reports the time of a commit. Redis reports only when it last received data, which may have been written long before. So the
    time from Redis is used only if the replica has reached the position in the last lease renewal, and this node knows when that renewal
    happened.
    """
    since = target.last_write_wall_s
    if since is None or ctx.engine.survives_a_crash:
        return since
    record = ctx.record
    observed_lease = ctx.view.lease.observed_lease
    if record is None or observed_lease is None or record.wrote_to is None or target.position is None or order_checks.is_untrusted(ctx):
        return None
    was_promoted = any(promotion.epoch == record.epoch and not promotion.is_reserved for promotion in record.promotions)
    is_current = record.state is LeaseState.HELD and was_promoted and target.position >= record.wrote_to
    reads_since = ctx.view.coordination.connected_since
    saw_the_renewal = reads_since is not None and observer_elapsed_s(reads_since, observed_lease.since) >= record.terms.ttl_s
    if not is_current or not saw_the_renewal:
        return None
    return min(since, wall_s - ctx.lease_unchanged_s) - record.terms.ttl_s


def longest_loss_s(ctx: Context, age_s: float) -> float | None:
    """Return an upper bound, in seconds, for the period whose writes are lost.

    Return None if the loss may still grow, or the clocks disagree. `age_s` is the age of the member's data. The period does not end with
    the last lease renewal, because a primary keeps accepting writes after that in failsafe mode, in a pause, and when only the link between
    sites fails.
    """
    record = ctx.record
    has_leader = record is not None and record.state is LeaseState.HELD and record.holder in reachable_nodes(ctx)
    if has_leader or running_primary(ctx) is not None or age_s < 0:
        return None
    return float(math.ceil(age_s + ctx.group.renew_s))


def _time_of_day(wall_s: float) -> str:
    minutes, second = divmod(int(wall_s), 60)
    return f"{minutes // 60 % 24:02d}:{minutes % 60:02d}:{second:02d} UTC"


def has_the_newest_data(ctx: Context, member: MemberView) -> bool:
    """Return whether the member was the last primary and cannot have lost anything since.

    While it is not running, its reported position is only a lower bound.
    """
    is_complete = was_last_primary(ctx, member) and ctx.engine.survives_a_crash and member.state is not ServiceState.STANDBY
    return member.state is ServiceState.PRIMARY or is_complete


def was_last_primary(ctx: Context, member: MemberView) -> bool:
    epoch_state = member.epoch_state
    return epoch_state is not None and epoch_state.was_primary and epoch_state.epoch == order_checks.highest_epoch(ctx)


def _is_lossless(ctx: Context, target: MemberView) -> bool:
    """Predict whether promoting the target loses nothing. The target verifies this later with the final positions."""
    others = _other_members(ctx, reachable_nodes(ctx), target)
    primary = running_primary(ctx)
    source = primary if primary is not None and target.receiving and target.upstream == primary.name else target
    if has_the_newest_data(ctx, source):
        return all(is_on_same_timeline(member, source) or not extra_bytes(member, source) for member in others)
    are_positions_known = all(
        m.state is ServiceState.STANDBY or (m.epoch_state is not None and m.epoch_state.is_empty) for m in (target, *others)
    )
    return are_positions_known and not any(member.is_reloaded for member in others) and not _missing_bytes(ctx, target)


# ------------------------------------------------------------------ recover


def _plan_recovery(ctx: Context, request: OrderRequest, wall_s: float) -> OrderPlan:
    if refusal := order_checks.recovery_refusal(ctx, request) or _unneeded_recovery_refusal(ctx, request):
        return OrderPlan(request, refusal=refusal)
    target = ctx.view.members[request.node]
    nodes = tuple(reachable_nodes(ctx))
    epoch = order_checks.highest_epoch(ctx)
    epoch_state = target.epoch_state
    has_no_options = not request.assume_down and not request.restored
    if (
        has_no_options
        and target.state is ServiceState.PRIMARY
        and epoch_state is not None
        and epoch_state.leads
        and epoch_state.epoch == epoch
    ):
        steps = ("Make every node accept this coordinator.", f"Write the lease of {target.name} again. It stays the primary throughout.")
        return OrderPlan(request, Order(request, epoch, nodes=nodes, keeps_primary=True), steps=steps)
    is_stuck = target.state is ServiceState.STARTING and ctx.engine.survives_a_crash and not has_the_newest_data(ctx, target)
    copy_all = ctx.engine.has_data and (request.restored or is_stuck or (target.diverged is not None and not target.diverged.may_rewind))
    is_lossless = not ctx.engine.has_data or (has_no_options and not copy_all and _is_lossless(ctx, target))
    running = tuple(member.name for member in _other_members(ctx, reachable_nodes(ctx), target) if member.state in RUNNING_STATES)
    order = Order(
        request,
        _recovery_epoch(ctx, request, wall_s),
        None if is_lossless else _estimate_loss(ctx, target, wall_s, restored=request.restored),
        _replayed_position(target),
        nodes=nodes,
        awaited=running if is_lossless and ctx.engine.has_data else (),
        copy_all=copy_all,
    )
    warnings = (
        *_assume_down_warning(request),
        *(() if request.restored else _promotion_warnings(ctx, target)),
        *_strict_warning(ctx, order),
        *_backup_warning(ctx, order),
    )
    return OrderPlan(request, order, steps=tuple(_recovery_steps(ctx, order)), warnings=warnings)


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
        target = ctx.view.members[request.node]
        if not has_replay_backlog(target):
            return None
        backlog = size_text(target.replay_lag_bytes or 0)
        return Refusal(f"{request.node} still has {backlog} of WAL to replay, and clients would have to wait for it")
    alternative = f"quorate resume {name}" if record.paused else f"quorate switchover {name} --to {request.node}"
    is_leader = primary.name == request.node and not record.paused
    return Refusal(f"{primary.name} is the primary, and the group needs no recovery", "" if is_leader else f"Use `{alternative}`")


def _recovery_steps(ctx: Context, order: Order) -> Iterator[str]:
    node = order.request.node
    if primary := running_primary(ctx):
        yield f"Stop the primary on {primary.name} cleanly. Clients are disconnected."
    if order.copy_all:
        yield f"Start {node} read-only from its own files, without the WAL archive."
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
    if target.epoch_state is not None and target.epoch_state.is_empty:
        return None
    if not (target.receiving and target.upstream == leader.name):
        return DataLoss(f"{target.name} loses its present data. It is not streaming, so it may have writes that {leader.name} lacks")
    return DataLoss(f"{target.name} loses its present data before the replacement is complete", 0) if is_deleted_first else None
