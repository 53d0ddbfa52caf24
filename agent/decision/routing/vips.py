"""Decides when VIPs are assigned, removed and probed, and when hooks run. Pure functions of a context.

The service is killed before its VIP is removed, so that the last packets to its clients still leave from that address. Releasing the lease
waits for the removal, so a released lease means that no VIP remains. The wait is limited, because a failing removal must not prolong the
outage: the address expires by itself, and the next leader does not assign one for which this host still answers.
"""

from __future__ import annotations

from agent.decision import conditions, safeguards, suspension
from agent.decision.command import (
    AssignVips,
    FenceService,
    HookRole,
    ProbeVips,
    PromoteService,
    RemoveVips,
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
PROBE_INTERVAL_S = 10.0
"""The interval between probes of an address that is assigned to this host."""
CONFLICT_RETRY_S = 0.5
"""The interval between attempts to assign an address for which another host answers. A frozen leader's address will soon expire."""
MAX_FAILED_HOOKS = 3
"""A hook is abandoned after this many consecutive failures, except on election: that one may be all that routes clients here."""


def may_be_assigned(ctx: Context) -> bool:
    """Return whether any VIP is assigned to this host, or is not known to be absent."""
    return any(vip.present is not False for vip in ctx.view.vips)


def must_remove(ctx: Context) -> bool:
    """Return whether a VIP must be removed because this node is not the primary. In a pause, VIPs are left to the operator."""
    if not may_be_assigned(ctx) or conditions.is_paused(ctx) or ctx.is_lease_paused or not ctx.may_try(RemoveVips):
        return False
    if ctx.has_valid_lease:
        return ctx.state in (ServiceState.DOWN, ServiceState.STANDBY) and not ctx.in_flight(PromoteService)
    return not conditions.is_restart_covered_by_watchdog(ctx) and not _waits_for_a_fence(ctx)


def _waits_for_a_fence(ctx: Context) -> bool:
    """Return whether the service is being fenced, or is about to be. The VIP stays until then, so that its last packets reach clients.

    The watchdog removes the VIP of a suspended service.
    """
    if not ctx.may_be_writable or not (
        ctx.is_past_deadline or conditions.is_writable_without_lease(ctx) or conditions.must_fence_remaining_processes(ctx)
    ):
        return False
    last_fence = ctx.view.outcomes.get(FenceService.stored_as)
    start_times = [f.since for f in ctx.view.in_flight if isinstance(f.command, FenceService)]
    has_fence_failed = last_fence is not None and not last_fence.ok
    return not has_fence_failed and all(holder_elapsed_s(since, ctx.now) < ctx.group.terms.fence_budget_s for since in start_times)


def is_release_waiting_for_removal(ctx: Context) -> bool:
    """Return whether a release of the lease must wait for a VIP to be removed. It waits at most fence_budget after the fence."""
    last_fence = ctx.view.outcomes.get(StopService.stored_as) if ctx.demoted_for else ctx.last_fence
    has_waited = last_fence is not None and observer_elapsed_s(last_fence.ended_at, ctx.now) >= ctx.group.terms.fence_budget_s
    return may_be_assigned(ctx) and not has_waited


def can_release_lease(ctx: Context) -> bool:
    """Return whether to release the lease now.

    The service must be fenced, another member must be due to lead, and the wait for the removal of the VIPs must be over.
    """
    should_release = bool(safeguards.release_cause(ctx)) and not conditions.must_relock(ctx) and ctx.may_try(VacateLease)
    return should_release and not is_release_waiting_for_removal(ctx)


def is_serving_primary(ctx: Context) -> bool:
    """Return whether clients should be routed here: this node is the leader, its deadline has not passed, and it accepts writes."""
    return is_elected(ctx) and ctx.is_before_deadline and ctx.state is ServiceState.PRIMARY


def is_elected(ctx: Context) -> bool:
    """Return whether this node holds the newest lease, which is valid, not paused and not being released."""
    held_lease = ctx.held_lease
    if held_lease is None or held_lease.is_releasing or conditions.is_paused(ctx) or ctx.is_lease_paused:
        return False
    return ctx.has_valid_lease and ctx.view.highest_epoch <= held_lease.epoch and not ctx.view.coordination.went_back


def must_assign(ctx: Context) -> bool:
    """Return whether to assign a missing VIP. A demotion removes the VIPs while the service is still the primary."""
    absent = [vip for vip in ctx.view.vips if vip.present is not True]
    return (
        bool(absent) and is_serving_primary(ctx) and not ctx.in_flight(StopService) and any(_is_assignment_due(ctx, vip) for vip in absent)
    )


def _is_assignment_due(ctx: Context, vip: VipView) -> bool:
    if vip.conflicting_mac and vip.probed_at is not None:
        return observer_elapsed_s(vip.probed_at, ctx.now) >= CONFLICT_RETRY_S
    return ctx.may_try(AssignVips)


def must_probe(ctx: Context) -> bool:
    """Return whether to check that no other host answers for a VIP: before the promotion, and periodically while it is assigned."""
    if not is_elected(ctx) or not ctx.may_try(ProbeVips):
        return False
    return any(is_probe_due(ctx, vip) for vip in ctx.view.vips)


def is_probe_due(ctx: Context, vip: VipView) -> bool:
    """Return whether the last probe of this VIP is too old. An unassigned VIP of a primary is probed as part of its assignment instead."""
    is_being_promoted = ctx.state is ServiceState.STANDBY or (ctx.in_flight(PromoteService) and ctx.state is not ServiceState.PRIMARY)
    needs_probes = ctx.state is ServiceState.PRIMARY if vip.present else is_being_promoted
    if not needs_probes:
        return False
    limit_s = PROBE_INTERVAL_S if vip.present else PROBE_FRESH_S
    return vip.probed_at is None or observer_elapsed_s(vip.probed_at, ctx.now) >= limit_s


# ------------------------------------------------------------------ hooks


def pending_role_change(ctx: Context) -> tuple[HookRole, int] | None:
    """Return the role and epoch that have not been reported to the hooks yet, or None.

    - `error`: this node is the leader, and its service has failed.
    - `elected`: its service accepts writes, and all VIPs are assigned.
    - `defeated`: it no longer holds the lease, and no VIP remains. This is reported only after `elected` or `error`.

    Nothing is reported in a pause.
    """
    last_run = ctx.view.last_hook_run
    held_lease = ctx.held_lease
    if not ctx.group.hooks or conditions.is_paused(ctx):
        return None
    if held_lease is not None and has_failed(ctx):
        is_reported = last_run is not None and (last_run.epoch, last_run.role) == (held_lease.epoch, HookRole.ERROR)
        return None if is_reported else (HookRole.ERROR, held_lease.epoch)
    if is_serving_primary(ctx) and held_lease is not None and all(vip.present for vip in ctx.view.vips):
        is_unreported = last_run is None or (last_run.epoch, last_run.role) != (held_lease.epoch, HookRole.ELECTED)
        return (HookRole.ELECTED, held_lease.epoch) if is_unreported else None
    is_demoted = held_lease is None and not ctx.may_be_writable and not may_be_assigned(ctx) and not ctx.is_coordinator_unreachable
    if is_demoted and last_run is not None and last_run.role is not HookRole.DEFEATED:
        return (HookRole.DEFEATED, last_run.epoch)
    return None


def has_failed(ctx: Context) -> bool:
    """Return whether the leader's service has stopped unexpectedly, failed to be promoted, or is unhealthy.

    It is always False if no hook is configured for errors.
    """
    if HookRole.ERROR not in ctx.group.hooks or ctx.is_busy(Resource.SERVICE) or suspension.is_waiting(ctx):
        return False
    if ctx.state is ServiceState.PRIMARY:
        return bool(ctx.view.service.unhealthy_reason)
    promotion = ctx.view.outcomes.get(PromoteService.stored_as)
    since = ctx.view.service.since
    if promotion is not None and not promotion.ok and ctx.held_lease is not None and promotion.command.epoch == ctx.held_lease.epoch:
        return True
    requested_stops = (ctx.view.outcomes.get(command_type.stored_as) for command_type in (StopService, FenceService))
    is_unexpected = since is not None and all(last is None or observer_elapsed_s(since, last.ended_at) < 0 for last in requested_stops)
    return (
        is_unexpected and safeguards.was_primary_in_epoch(ctx) and ctx.state in (ServiceState.DOWN, ServiceState.CRASHED, ServiceState.HUNG)
    )


def must_run_hooks(ctx: Context) -> bool:
    role_change = pending_role_change(ctx)
    last_run = ctx.view.outcomes.get(RunHooks.stored_as)
    if role_change is None:
        return False
    if (
        last_run is None
        or last_run.ok
        or not isinstance(last_run.command, RunHooks)
        or (last_run.command.role, last_run.command.epoch) != role_change
    ):
        return True
    return ctx.may_try(RunHooks) and (last_run.command.role is HookRole.ELECTED or last_run.failures < MAX_FAILED_HOOKS)
