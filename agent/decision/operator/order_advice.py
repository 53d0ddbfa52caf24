"""Finds the command that gets a group out of a state which the rules cannot leave by themselves. Pure. No rule reads it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.decision import sites
from agent.decision.conditions import is_waiting_for_other_site
from agent.decision.context import Context
from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.election.succession import bootstrap_ambiguity
from agent.decision.forecast import cannot_write
from agent.decision.group import Candidacy
from agent.decision.lease import LeaseRecord
from agent.decision.operator import order_checks
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.operator.order_checks import reachable_nodes
from agent.decision.operator.order_loss import has_the_newest_data, is_empty, was_last_primary
from agent.decision.operator.order_plan import OrderPlan, context_for_order, plan
from agent.decision.replication.divergence import EMPTY_POSITION
from agent.decision.view import MemberView, ServiceState
from agent.toolkit.instant import observer_elapsed_s


@dataclass(frozen=True, slots=True)
class Advice:
    """A command that would resolve the current state. `when_to_run` explains it; if that is empty, only the plan's refusal is useful."""

    when_to_run: str
    plan: OrderPlan
    command: str = ""
    """The equivalent command for all groups, if a whole site is assumed down."""


def advice(ctx: Context, wall_s: float) -> Advice | None:
    """Return the command that the operator should run to repair the group, or None if there is nothing to suggest.

    Nothing is suggested while the group is healthy or recovering by itself, or while an operator's order is open.
    """
    if cannot_write(ctx):
        return None
    if ctx.view.standby_site is not None and ctx.is_coordinator_unreachable:
        ctx = _from_the_other_site(ctx)
    since = ctx.view.coordination.connected_since
    wait_s = ctx.group.terms.takeover_wait_s
    if (
        ctx.is_coordinator_unreachable
        or sites.current_orders(ctx.view, ctx.now)
        or since is None
        or observer_elapsed_s(since, ctx.now) < wait_s
    ):
        return None
    suggestion = _for_the_standby_site(ctx) if ctx.view.has_swapped_sites else _for_the_group(ctx) or _for_a_member(ctx)
    if suggestion is None:
        return None
    when_to_run, request = suggestion
    site_command = _site_command(ctx, request)
    if when_to_run and (last_leader := _passed_over_leader(ctx, request)):
        remedy = f"recover this group on {last_leader} first" if site_command else f"name {last_leader} in the following command"
        when_to_run = (
            f"{last_leader} was the last leader and may have newer writes than {request.node}. Unless its files were restored or replaced, "
            f"{remedy}. {when_to_run}"
        )
    return Advice(when_to_run, plan(ctx, request, wall_s), site_command)


def _passed_over_leader(ctx: Context, request: OrderRequest) -> str | None:
    """Return the last leader if it has loaded an append-only file of unknown age, and the request would promote another member.

    Only the operator can tell that file from an old backup.
    """
    if request.kind is OrderKind.REINIT or request.restored:
        return None
    for name, member in reachable_nodes(ctx).items():
        is_age_unknown = member.is_reloaded and (member.position or EMPTY_POSITION).timeline == 0
        if name != request.node and is_age_unknown and _was_promoted_last(ctx, member):
            return name
    return None


def _was_promoted_last(ctx: Context, member: MemberView) -> bool:
    """Return whether the member was the last primary, by its own report or by the lease record.

    A Redis member reports that only for the epoch of its promotion. It begins another if it reacquires the lease after a restart.
    """
    promotion = None if ctx.record is None or order_checks.is_untrusted(ctx) else ctx.record.newest_promotion
    return was_last_primary(ctx, member) or (promotion is not None and promotion.node == member.name)


def best_in_site(ctx: Context, site: str) -> str | None:
    """Return the member to promote in this site, or None if no member there is reachable and has data."""
    ctx = Context(sites.with_all_heartbeats(ctx.view, ctx.now), ctx.memory, ctx.engine, ctx.now)
    members = {
        name: replace(candidacy, is_in_standby_site=False)
        for name, candidacy in ctx.group.members.items()
        if ctx.group.site_of(name) == site
    }
    if order_checks.running_primary(ctx) is not None:  # a planned move
        members = {name: candidacy for name, candidacy in members.items() if not _is_excluded(ctx, name)}
    return _best_member(ctx, members)


def _is_excluded(ctx: Context, name: str) -> bool:
    """Return whether the member's settings exclude it from elections, apart from its being in the standby site."""
    members = {name: replace(ctx.group.members[name], is_in_standby_site=False)}
    return bool(exclusion_by_settings(name, replace(ctx.group, members=members), None, ctx.view.members.get(name)))


def _from_the_other_site(ctx: Context) -> Context:
    member = next((name for name in ctx.group.members if name not in ctx.group.voters), "")
    return context_for_order(ctx, OrderRequest(OrderKind.RECOVER, member))


def _unreachable_nodes(ctx: Context) -> tuple[str, ...]:
    return tuple(name for name in order_checks.known_nodes(ctx) if name not in reachable_nodes(ctx))


def _for_the_standby_site(ctx: Context) -> tuple[str, OrderRequest] | None:
    """Return advice to recover the group in the standby site, as a message and an order request, or None if that is not advisable.

    This is used when the active site's coordinator does not respond.
    """
    assert ctx.view.standby_site is not None
    lost_site = ctx.view.standby_site
    unreachable = _unreachable_nodes(ctx)
    best = best_in_site(ctx, ctx.group.active_site or "")
    last_read_at = lost_site.coordination.last_read_at
    if best is None or (last_read_at is not None and observer_elapsed_s(last_read_at, ctx.now) < ctx.group.terms.takeover_wait_s):
        return None
    if order_checks.running_primary(ctx) is not None or any(order_checks.is_seen_as_primary(ctx, name) for name in unreachable):
        return None
    when_to_run = f"If site {lost_site.name} is lost, and not only the link to it, promote {best} in site {ctx.group.active_site}"
    return when_to_run, OrderRequest(OrderKind.RECOVER, best, unreachable)


def _site_command(ctx: Context, request: OrderRequest) -> str:
    lost_sites = sorted({ctx.group.site_of(name) or "" for name in request.assume_down})
    if ctx.group.sites is None or request.restored or not lost_sites:
        return ""
    is_whole_site = {*request.assume_down} >= {name for name in ctx.group.members if ctx.group.site_of(name) in lost_sites}
    is_whole_site = is_whole_site and ctx.group.site_of(request.node) not in lost_sites
    return f"quorate recover --site {ctx.group.site_of(request.node)} --assume-down {','.join(lost_sites)}" if is_whole_site else ""


def _for_the_group(ctx: Context) -> tuple[str, OrderRequest] | None:
    record = ctx.record
    best = _best_for_the_group(ctx)
    if best is None or _bootstraps_by_itself(ctx):
        return None
    unreachable = _unreachable_nodes(ctx)
    recover = OrderRequest(OrderKind.RECOVER, best, unreachable)
    hosts = "the hosts are" if len(unreachable) > 1 else "the host is"
    if_lost_text = f"If {', '.join(unreachable)} cannot be brought back, make sure that {hosts} powered off, then promote {best}"
    if any(order_checks.is_seen_as_primary(ctx, name) for name in unreachable):
        if_lost_text = ""  # never advise powering off the only primary
    if record is None or order_checks.is_untrusted(ctx):
        when_to_run = (
            if_lost_text if unreachable else f"If the coordinator is the intended one, form the group in it again with {best} as the leader"
        )
        return when_to_run, recover
    if record.paused:
        if restored := _restored_member(ctx, record):
            when_to_run = f"To make the restored data on {restored} the group's data"
            return when_to_run, OrderRequest(OrderKind.RECOVER, restored, unreachable, restored=True)
        return (if_lost_text, recover) if record.holder in unreachable and if_lost_text else None
    if (
        (other_site := ctx.view.standby_site) is not None
        and is_waiting_for_other_site(ctx)
        and not sites.is_standby_site_reachable(ctx.view, ctx.now)
    ):
        return f"If site {other_site.name} stays unreachable, make sure that it has no primary, then promote {best}", recover
    fails_to_start = ctx.view.members[best].state is ServiceState.DOWN and bool(ctx.view.members[best].last_error)
    if fails_to_start or not _is_stuck(ctx, record):
        return None
    if not order_checks.failover_refusal(ctx, best):
        return f"If no eligible member can be brought back, promote {best} and accept the loss", OrderRequest(OrderKind.FAILOVER, best)
    return if_lost_text if unreachable else f"If {record.holder} cannot be repaired, promote {best}", recover


def _bootstraps_by_itself(ctx: Context) -> bool:
    return ctx.needs_bootstrap and not bootstrap_ambiguity(ctx) and not ctx.view.coordination.went_back


def _best_for_the_group(ctx: Context) -> str | None:
    """Return the member that an operator should promote, or None if there is none.

    This is the best member of the active site. If that site may have lost data that the standby site still has, it is the best member of
    both sites.
    """
    holder = None if ctx.record is None else reachable_nodes(ctx).get(ctx.record.holder)
    may_have_lost = ctx.engine.has_data and (not ctx.engine.survives_a_crash or (holder is not None and bool(holder.problem)))
    local = {name: candidacy for name, candidacy in ctx.group.members.items() if not candidacy.is_in_standby_site}
    best_local = None if may_have_lost and sites.is_standby_site_reachable(ctx.view, ctx.now) else _best_member(ctx, local)
    return best_local or _best_member(ctx, ctx.group.members)


def _is_stuck(ctx: Context, record: LeaseRecord) -> bool:
    """Return whether the group has no primary and cannot elect one by itself.

    A veto does not count, because no order overrides it: the former primary has to be stopped. Neither does a leader whose agent cannot
    query its server, which may be serving clients.
    """
    holder = reachable_nodes(ctx).get(record.holder)
    may_serve = holder is not None and holder.state is ServiceState.UNKNOWN and not (record.is_cleanly_released or ctx.is_expired)
    if order_checks.running_primary(ctx) is not None or ctx.vetoes or may_serve:
        return False
    if record.is_cleanly_released or ctx.is_expired:
        voters = [name for name in record.voters if name != record.holder and name in reachable_nodes(ctx)]
        lacks_voters = not ctx.has_seen_other_voters if record.is_cleanly_released else len(voters) < record.votes_needed
        return lacks_voters or (not ctx.ranking.eligible_soon and (ctx.is_lease_free or record.holder in reachable_nodes(ctx)))
    observation = ctx.view.observation
    since = ctx.memory.unwritable_since or (observation.since if observation is not None and observation.writable is False else None)
    is_overdue = since is not None and observer_elapsed_s(since, ctx.now) >= ctx.group.restart_timeout_s
    return holder is not None and (is_overdue or bool(holder.problem)) and not ctx.forecast_ranking.order


def _best_member(ctx: Context, candidacies: Mapping[str, Candidacy]) -> str | None:
    """Return the best member to promote among `candidacies`, or None if there is none.

    The first choice is the last primary, if it has all its data. Next is the member that an election would choose, and then the member with
    the most data. A delayed standby comes last, because a promotion destroys the earlier state that it is kept for.
    """
    present = (member for name, member in reachable_nodes(ctx).items() if name in candidacies and not member.pending_restore)
    members = [member for member in present if not is_empty(member)]
    newest = max((member.position for member in members if member.position is not None and member.diverged is None), default=EMPTY_POSITION)

    def sort_key(member: MemberView) -> tuple[object, ...]:
        is_working = member.state in (ServiceState.PRIMARY, ServiceState.STANDBY) or not member.last_error
        is_newest = has_the_newest_data(ctx, member) or _has_the_newest_file(ctx, member)
        position = member.position or EMPTY_POSITION
        max_lag_bytes = 0 if ctx.group.keeps_confirmed_writes else ctx.group.max_lag_bytes
        is_current = position.timeline == newest.timeline and newest.lsn - position.lsn <= max_lag_bytes
        is_sync = ctx.record is not None and member.name in (ctx.record.sync_set or ())
        is_eligible = is_current and (is_sync or not _is_excluded(ctx, member.name))
        is_standby = member.state is ServiceState.STANDBY
        soundness = (is_working, member.diverged is None, is_newest, is_eligible, not member.is_delayed)
        return *soundness, position, is_standby, is_sync, candidacies[member.name].priority

    best = max(members, key=sort_key, default=None)
    return None if best is None else best.name


def _has_the_newest_file(ctx: Context, member: MemberView) -> bool:
    """Return whether the member was the last primary, and has an append-only file that it has not loaded yet."""
    return member.is_append_only and member.position is None and was_last_primary(ctx, member)


def _restored_member(ctx: Context, record: LeaseRecord) -> str | None:
    """Return a member whose data an operator has restored or upgraded, or None if there is none.

    Such a member is on a later timeline than the group ever used, or has the result of pg_upgrade. The result is None if there is a running
    primary, which needs only `resume`.
    """
    if record.acknowledged is None or order_checks.running_primary(ctx) is not None:
        return None
    used_timelines = {promotion.timeline for promotion in record.promotions}
    for name, member in reachable_nodes(ctx).items():
        timeline = 0 if member.position is None else member.position.timeline
        is_upgraded = name == record.holder and member.system_identifier not in (None, record.system_identifier)
        if not member.pending_restore and (is_upgraded or (timeline > record.acknowledged.timeline and timeline not in used_timelines)):
            return name
    return None


def _for_a_member(ctx: Context) -> tuple[str, OrderRequest] | None:
    for name, member in reachable_nodes(ctx).items():
        if name not in ctx.group.members or member.rebuild is not None or order_checks.reinit_refusal(ctx, name):
            continue
        if member.diverged is not None:
            rewind = member.diverged.may_rewind and ctx.engine.survives_a_crash
            tool = "pg_dump" if ctx.engine.survives_a_crash else "redis-cli --rdb"
            when_to_run = f"{name} is read-only at its own address. Save the writes that you need from it, as with {tool}, then rejoin it"
            if member.state is not ServiceState.STANDBY:
                when_to_run = f"Copy the data directory of {name} if you may need it, then rebuild the member"
            return when_to_run, OrderRequest(OrderKind.REINIT, name, rewind=rewind)
        if ctx.record is not None and member.system_identifier not in (None, ctx.record.system_identifier):
            return f"If the data on {name} is not needed, replace it", OrderRequest(OrderKind.REINIT, name)
    return None
