"""Takes a node out of its group before its host shuts down. Pure.

The leader waits briefly for a standby that can take over, stops or demotes its service and releases the lease as in a switchover.
Without such a standby it keeps the lease, which then expires. A synchronous standby first lets the leader stop waiting for it. From the
start of the shutdown, the node takes no lease and starts nothing.
"""

from __future__ import annotations

from agent.decision import conditions, safeguards
from agent.decision.command import Resource, StopService, TakeLease
from agent.decision.context import Context
from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.election.quorum import is_fresh
from agent.decision.routing import vips
from agent.decision.view import ServiceState
from agent.toolkit.instant import Instant, observer_elapsed_s

CANDIDATE_WAIT_S = 10.0
"""How long a leader keeps serving while it waits for a standby to become ready, for example one that has just rebooted."""
SYNC_SET_WAIT_S = 2.0
"""How long a synchronous standby keeps running while it waits to be removed from the sync set."""
SUCCESSOR_WAIT_S = 10.0
"""How long the agent stays for an election. Its host may run a coordinator server, whose loss would delay the promotion."""
MAX_FAILED_STOPS = 3


def must_stop(ctx: Context) -> bool:
    """Return whether to stop the local service now."""
    if not ctx.is_shutting_down or not _is_running(ctx) or not ctx.may_try(StopService):
        return False
    if ctx.has_valid_lease and safeguards.release_cause(ctx):
        return False  # a demoted Redis saves after the release, so that no client waits for it
    return not _waits_for_a_candidate(ctx) and not _waits_to_leave_the_sync_set(ctx)


def must_stay_down(ctx: Context) -> bool:
    """Return whether a host shutdown suspends the rules that start, promote or reconfigure the service.

    They stay active while the service is still the primary, so that it is kept sealed.
    """
    return ctx.is_shutting_down and ctx.state is not ServiceState.PRIMARY


def is_complete(ctx: Context) -> bool:
    """Return whether the agent may exit. If the service cannot be stopped, the watchdog fences it when the lease expires."""
    if not ctx.is_shutting_down or any(map(ctx.is_busy, (Resource.SERVICE, Resource.ROUTES, Resource.HOOKS))) or ctx.in_flight(TakeLease):
        return False
    if ctx.view.coordination.leaves_service_alone:
        return True
    if _is_running(ctx):
        last_stop = ctx.view.outcomes.get(StopService.stored_as)
        return last_stop is not None and last_stop.failures >= MAX_FAILED_STOPS and not _predates_the_shutdown(ctx, last_stop.ended_at)
    if vips.must_remove(ctx) or vips.must_run_hooks(ctx):
        return False
    if ctx.held_lease is not None:
        return not ctx.has_valid_lease or not (conditions.must_fence_after_crash(ctx) or safeguards.release_cause(ctx))
    return not _waits_for_a_successor(ctx)


def _is_running(ctx: Context) -> bool:
    """Return whether there is a service to stop. A service without data has nothing to stop unless this node is its leader."""
    has_something_to_stop = ctx.engine.has_data or ctx.held_lease is not None or ctx.state is ServiceState.PRIMARY
    return ctx.is_member and ctx.state is not ServiceState.DOWN and has_something_to_stop


def _predates_the_shutdown(ctx: Context, moment: Instant) -> bool:
    return ctx.view.shutdown_since is not None and observer_elapsed_s(ctx.view.shutdown_since, moment) < 0


def _is_within(ctx: Context, since: Instant | None, limit_s: float) -> bool:
    return since is not None and observer_elapsed_s(since, ctx.now) < limit_s


def _waits_for_a_candidate(ctx: Context) -> bool:
    """Return whether the leader should keep serving until a standby is ready to take over.

    A standby is ready if it is streaming, because only then does a clean stop send it the last writes.
    """
    if (
        not ctx.has_valid_lease
        or ctx.state is not ServiceState.PRIMARY
        or ctx.record is None
        or ctx.record.paused
        or ctx.is_coordinator_unreachable
    ):
        return False
    standbys = {
        name: member
        for name, member in ctx.view.members.items()
        if name != ctx.view.node and name in ctx.group.members and not exclusion_by_settings(name, ctx.group, ctx.record, member)
        if is_fresh(member, ctx.group.renew_s, ctx.now) and not member.is_shutting_down
    }
    eligible = (member for name, member in standbys.items() if name in ctx.forecast_ranking.order)
    is_ready = any((member.receiving or not ctx.engine.has_data) and ctx.is_ready_successor(member.name) for member in eligible)
    return bool(standbys) and not is_ready and _is_within(ctx, ctx.view.shutdown_since, CANDIDATE_WAIT_S)


def _waits_to_leave_the_sync_set(ctx: Context) -> bool:
    is_awaited = ctx.is_led_by_other and ctx.record is not None and ctx.view.node in (ctx.record.sync_set or ())
    return is_awaited and _is_within(ctx, ctx.view.shutdown_since, SYNC_SET_WAIT_S)


def _waits_for_a_successor(ctx: Context) -> bool:
    if ctx.record is None or ctx.is_coordinator_unreachable or ctx.record.paused:
        return False
    is_promoting = ctx.is_led_by_other and ctx.leader is not None and ctx.leader.state is ServiceState.STANDBY
    since = ctx.view.service.since if ctx.is_member and ctx.state is ServiceState.DOWN else ctx.view.shutdown_since
    return (ctx.record.is_cleanly_released or is_promoting) and _is_within(ctx, since, SUCCESSOR_WAIT_S)
