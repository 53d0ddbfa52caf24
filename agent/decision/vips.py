"""Decides when VIPs are assigned, removed and probed, and when hooks run. Pure functions of a context.

The service is killed before its VIP is removed, so that the last packets to its clients still leave from that address. Releasing the lease
waits for the removal, so a released lease means that no VIP remains. The wait is limited, because a failing removal must not prolong the
outage: the address expires by itself, and the next leader does not assign one for which this host still answers.
"""

from __future__ import annotations

from agent.decision import conditions, safeguards
from agent.decision.command import (
    DropVips,
    FenceService,
    HookRole,
    ProbeVips,
    PromoteService,
    RaiseVips,
    Resource,
    RunHooks,
    StopService,
    VacateLease,
)
from agent.decision.context import Context
from agent.decision.view import ServiceState, VipView
from agent.toolkit.instant import holder_elapsed_s, observer_elapsed_s

PROBE_FRESH_S = 5.0
"""How long a probe that found no other host remains valid for an address that is about to be assigned."""
PROBE_HELD_S = 10.0
"""The interval between probes of an address that is assigned to this host."""
RIVAL_PAUSE_S = 0.5
"""The interval between attempts to assign an address for which another host answers. A frozen leader's address will soon expire."""
MAX_FAILED_HOOKS = 3
"""A hook is abandoned after this many consecutive failures, except on election: that one may be all that routes clients here."""


def is_raised(ctx: Context) -> bool:
    """Return whether any VIP is assigned to this host, or is not known to be absent."""
    return any(route.present is not False for route in ctx.view.routes)


def must_drop(ctx: Context) -> bool:
    """Return whether a VIP must be removed because this node is not the primary. In a pause, VIPs are left to the operator."""
    if not is_raised(ctx) or conditions.paused(ctx) or ctx.is_suspended or not ctx.may_try(DropVips):
        return False
    if ctx.is_live:
        return ctx.state in (ServiceState.DOWN, ServiceState.STANDBY) and not ctx.in_flight(PromoteService)
    return not conditions.is_covered_restart(ctx) and not _waits_for_a_fence(ctx)


def _waits_for_a_fence(ctx: Context) -> bool:
    """Return whether the service is being fenced, or is about to be. The VIP stays until then, so that its last packets reach clients."""
    if not ctx.may_be_writable or not (ctx.is_late or conditions.is_stray(ctx) or conditions.is_crashed(ctx)):
        return False
    last = ctx.view.outcomes.get(FenceService.stored_as)
    began = [f.since for f in ctx.view.in_flight if isinstance(f.command, FenceService)]
    in_vain = last is not None and not last.ok
    return not in_vain and all(holder_elapsed_s(since, ctx.now) < ctx.group.terms.fence_budget_s for since in began)


def holds_up_give_up(ctx: Context) -> bool:
    """Return whether a release of the lease must wait for a VIP to be removed. It waits at most fence_budget after the fence."""
    proof = ctx.view.outcomes.get(FenceService.stored_as)
    waited = proof is not None and observer_elapsed_s(proof.ended, ctx.now) >= ctx.group.terms.fence_budget_s
    return is_raised(ctx) and not waited


def may_give_up(ctx: Context) -> bool:
    """Return whether to release the lease now: the service is fenced, another member should lead, and the VIPs need no more waiting."""
    wanted = bool(safeguards.gives_up(ctx)) and not conditions.must_relock(ctx) and ctx.may_try(VacateLease)
    return wanted and not holds_up_give_up(ctx)


def leads(ctx: Context) -> bool:
    """Return whether clients should be routed here: this node is the leader, its deadline has not passed, and it accepts writes."""
    return is_elected(ctx) and ctx.has_time and ctx.state is ServiceState.PRIMARY


def is_elected(ctx: Context) -> bool:
    """Return whether this node holds the newest lease, which is valid, not paused and not being released."""
    tenure = ctx.tenure
    if tenure is None or tenure.vacating or conditions.paused(ctx) or ctx.is_suspended:
        return False
    return ctx.is_live and ctx.view.highest_epoch <= tenure.epoch and not ctx.view.coordination.went_back


def must_raise(ctx: Context) -> bool:
    absent = [route for route in ctx.view.routes if route.present is not True]
    return bool(absent) and leads(ctx) and any(_may_be_tried(ctx, route) for route in absent)


def _may_be_tried(ctx: Context, route: VipView) -> bool:
    if route.rival and route.asked is not None:
        return observer_elapsed_s(route.asked, ctx.now) >= RIVAL_PAUSE_S
    return ctx.may_try(RaiseVips)


def must_probe(ctx: Context) -> bool:
    """Return whether to check that no other host answers for a VIP: before the promotion, and periodically while it is assigned."""
    if not is_elected(ctx) or not ctx.may_try(ProbeVips):
        return False
    return any(is_probe_due(ctx, route) for route in ctx.view.routes)


def is_probe_due(ctx: Context, route: VipView) -> bool:
    """Return whether the last probe of this VIP is too old. An unassigned VIP of a primary is probed as part of its assignment instead."""
    on_its_way = ctx.state is ServiceState.STANDBY or (ctx.in_flight(PromoteService) and ctx.state is not ServiceState.PRIMARY)
    needs_probes = ctx.state is ServiceState.PRIMARY if route.present else on_its_way
    if not needs_probes:
        return False
    limit_s = PROBE_HELD_S if route.present else PROBE_FRESH_S
    return route.asked is None or observer_elapsed_s(route.asked, ctx.now) >= limit_s


# ------------------------------------------------------------------ hooks


def occasion(ctx: Context) -> tuple[HookRole, int] | None:
    """Return the role and epoch that have not been reported to the hooks yet, or None.

    - `error`: this node is the leader, and its service has failed.
    - `elected`: its service accepts writes, and all VIPs are assigned.
    - `defeated`: it no longer holds the lease, and no VIP remains. This is reported only after `elected` or `error`.

    Nothing is reported in a pause.
    """
    told = ctx.view.told
    tenure = ctx.tenure
    if not ctx.group.hooks or conditions.paused(ctx):
        return None
    if tenure is not None and has_failed(ctx):
        is_reported = told is not None and (told.epoch, told.role) == (tenure.epoch, HookRole.ERROR)
        return None if is_reported else (HookRole.ERROR, tenure.epoch)
    if leads(ctx) and tenure is not None and all(route.present for route in ctx.view.routes):
        fresh = told is None or (told.epoch, told.role) != (tenure.epoch, HookRole.ELECTED)
        return (HookRole.ELECTED, tenure.epoch) if fresh else None
    gone = tenure is None and not ctx.may_be_writable and not is_raised(ctx) and not ctx.is_blind
    if gone and told is not None and told.role is not HookRole.DEFEATED:
        return (HookRole.DEFEATED, told.epoch)
    return None


def has_failed(ctx: Context) -> bool:
    """Return whether the leader's service has stopped unexpectedly, failed to be promoted, or is unhealthy.

    It is always False if no hook is configured for errors.
    """
    if HookRole.ERROR not in ctx.group.hooks or ctx.is_busy(Resource.SERVICE):
        return False
    if ctx.state is ServiceState.PRIMARY:
        return bool(ctx.view.service.unwell)
    promotion = ctx.view.outcomes.get(PromoteService.stored_as)
    since = ctx.view.service.since
    if promotion is not None and not promotion.ok and ctx.tenure is not None and promotion.command.epoch == ctx.tenure.epoch:
        return True
    told_to = (ctx.view.outcomes.get(kind.stored_as) for kind in (StopService, FenceService))
    by_itself = since is not None and all(last is None or observer_elapsed_s(since, last.ended) < 0 for last in told_to)
    return by_itself and safeguards.has_led(ctx) and ctx.state in (ServiceState.DOWN, ServiceState.CRASHED, ServiceState.HUNG)


def must_run_hooks(ctx: Context) -> bool:
    wanted = occasion(ctx)
    last = ctx.view.outcomes.get(RunHooks.stored_as)
    if wanted is None:
        return False
    if last is None or last.ok or not isinstance(last.command, RunHooks) or (last.command.role, last.command.epoch) != wanted:
        return True
    return ctx.may_try(RunHooks) and (last.command.role is HookRole.ELECTED or last.failures < MAX_FAILED_HOOKS)
