"""Computes the next time at which an unchanged view could lead to a different decision. Pure.

Waking too early costs one extra decision; waking too late prolongs an outage. So every time limit that a rule checks is listed here, and
measured as that rule measures it: the leader's by the faster of the two clocks, and all others by the slower. A test steps through time
over random views to find any that is missing.
"""

from __future__ import annotations

from math import ceil

from agent.decision import stuck_shutdown
from agent.decision.command import FenceRemotely, FenceService, StopService
from agent.decision.conditions import (
    FOLLOW_RETRY_S,
    NOT_STREAMING_GRACE_S,
    PROMOTION_WAIT_S,
    REMOTE_FENCE_AFTER_PERIODS,
    REMOTE_FENCE_RETRY_S,
    REPLICA_POSITION_WAIT_PERIODS,
    REQUEST_PROMISES_AFTER_PERIODS,
    WATCHDOG_RESTART_INTERVAL_S,
)
from agent.decision.context import BACKOFF_S, INTENT_TIMEOUT_S, REPLAY_WAIT_S, UNREACHABLE_AFTER_PERIODS, Context
from agent.decision.election.candidate import POSITION_WAIT_S
from agent.decision.election.cooldown import WINDOW_S, cooldown_end
from agent.decision.election.fitness import TEST_WAIT_S
from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.election.succession import takeover_due_at
from agent.decision.election.votes import silence_s
from agent.decision.failsafe import binding_period_s
from agent.decision.operator.order import ABANDON_AFTER_S, FAILOVER_TIMEOUT_S, ORDER_TIMEOUT_S
from agent.decision.routing.stale_clients import next_disconnect
from agent.decision.routing.vips import CONFLICT_RETRY_S, PROBE_FRESH_S, PROBE_INTERVAL_S
from agent.decision.safeguards import min_promotion_time_s
from agent.decision.shutdown import CANDIDATE_WAIT_S, SYNC_SET_WAIT_S
from agent.decision.sites import evidence_lifetime_s
from agent.decision.suspension import EXTENSION_LIMIT_S
from agent.toolkit.instant import NANOSECONDS, Instant

MAX_SLEEP_NS = NANOSECONDS
"""The longest time between two decisions."""
SLACK_NS = 2
"""Added to each limit. Rules compare seconds as floats, so a wake-up exactly at a limit could come a nanosecond early and miss it."""

TimeLimit = tuple[Instant | None, float]
"""A number of seconds after a start time. It is ignored if the start time is None."""


def next_decision_at(ctx: Context) -> Instant:
    """Return when to decide again, unless something happens earlier. It is always in the future, by both clocks."""
    now_boot_ns = ctx.now.boot_ns
    now_raw_ns = ctx.now.raw_ns
    sleep_ns = MAX_SLEEP_NS
    for uses_faster_clock, limits in ((True, _leader_limits(ctx)), (False, _observer_limits(ctx))):
        for moment, seconds in limits:
            if moment is None:
                continue
            boot_ns = moment.boot_ns - now_boot_ns
            raw_ns = moment.raw_ns - now_raw_ns
            start_offset_ns = boot_ns if (boot_ns < raw_ns) is uses_faster_clock else raw_ns
            remaining_ns = start_offset_ns + ceil(seconds * NANOSECONDS) + SLACK_NS
            if 0 < remaining_ns < sleep_ns:
                sleep_ns = remaining_ns
    return Instant(now_boot_ns + sleep_ns, now_raw_ns + sleep_ns)


def _leader_limits(ctx: Context) -> list[TimeLimit]:
    group = ctx.group
    held_lease = ctx.held_lease
    budget_s = group.terms.fence_budget_s
    limits: list[TimeLimit] = [(ctx.deadline, 0), (ctx.deadline, -budget_s), (ctx.view.fences.armed_deadline, 0)]
    if held_lease is not None:
        limits += [
            (ctx.deadline, -group.terms.ttl_s / 2),
            (held_lease.deadline, -budget_s),
            *((requested_at, held_lease.record.terms.ttl_s) for _, requested_at in held_lease.promises),
            (held_lease.last_sent_at, group.renew_s),
            (held_lease.confirmed_sent_at, REQUEST_PROMISES_AFTER_PERIODS * group.renew_s),
            (held_lease.last_round_at, group.renew_s),
        ]
    if ctx.view.standby_site is not None:
        evidence = (ctx.view.active_at, ctx.view.standby_site.contact_at, ctx.view.coordination.last_read_at)
        limits += [(moment, evidence_lifetime_s(ctx.view)) for moment in evidence]
    limits += [(flight.since, budget_s) for flight in ctx.view.in_flight if isinstance(flight.command, FenceService)]
    return limits


def _observer_limits(ctx: Context) -> list[TimeLimit]:
    limits = [*_lease_limits(ctx), *_freshness_limits(ctx), *_service_limits(ctx), *_vip_limits(ctx)]
    for outcome in ctx.view.outcomes.values():
        if not outcome.ok:
            limits += [(ctx.retry_at(type(outcome.command)), 0), (outcome.ended_at, BACKOFF_S)]
    limits += [(intent.seen_at, after_s) for intent in ctx.view.intents for after_s in (TEST_WAIT_S, REPLAY_WAIT_S, INTENT_TIMEOUT_S)]
    for open_order in ctx.view.orders:
        target = ctx.view.members.get(open_order.order.request.node)
        limits += [(open_order.seen_at, after_s) for after_s in (ABANDON_AFTER_S, FAILOVER_TIMEOUT_S, ORDER_TIMEOUT_S)]
        limits += [
            (ctx.view.coordination.connected_since, ABANDON_AFTER_S),
            (None if target is None else target.heartbeat_at, ABANDON_AFTER_S),
        ]
    return limits


def _lease_limits(ctx: Context) -> list[TimeLimit]:
    observed_lease = ctx.view.lease.observed_lease
    terms = ctx.group.terms
    held_lease = ctx.held_lease
    memory = ctx.memory
    last_remote_fence = ctx.view.outcomes.get(FenceRemotely.stored_as)
    limits: list[TimeLimit] = [
        (takeover_due_at(ctx), 0),
        (ctx.lease_free_since, POSITION_WAIT_S),
        (None if last_remote_fence is None else last_remote_fence.ended_at, REMOTE_FENCE_RETRY_S),
        (memory.vetoed_since, REMOTE_FENCE_AFTER_PERIODS * ctx.group.renew_s),
    ]
    limits.append((ctx.view.coordination.connected_since, terms.takeover_wait_s))
    if observed_lease is not None:
        limits += [
            (observed_lease.since, terms.ttl_s / 2),
            (observed_lease.since, silence_s(terms)),
            (observed_lease.since, max(observed_lease.wait_s, terms.takeover_wait_s)),
        ]
    if ctx.view.promise is not None:
        limits.append((ctx.view.promise.since, binding_period_s(ctx.view.promise, terms, ctx.record)))
    if held_lease is not None:
        limits += [(held_lease.acquired_at, debt.wait_s) for debt in held_lease.record.debts]
    if memory.voted_out_since is not None:
        limits.append((memory.voted_out_since, ctx.forced_takeover_wait_s))
    if ctx.view.forced_epochs:
        limits += [
            (cooldown_end(ctx.group, ctx.view.forced_epochs, ctx.now), 0),
            *((moment, WINDOW_S) for _, moment in ctx.view.forced_epochs),
        ]
    return limits


def _freshness_limits(ctx: Context) -> list[TimeLimit]:
    """Return the time limits at which a read, heartbeat or probe result becomes stale, or `patience` elapses.

    Each limit is a start time and a duration.
    """
    observation = ctx.view.observation
    renew_s = ctx.group.renew_s
    patience_s = ctx.group.patience_s
    fresh_s = FRESH_PERIODS * renew_s
    limits: list[TimeLimit] = [
        (ctx.view.coordination.last_read_at, UNREACHABLE_AFTER_PERIODS * renew_s),
        (ctx.view.coordination.connected_since, renew_s),
        (ctx.view.coordination.connected_since, fresh_s),
        (ctx.memory.debts_seen_at, patience_s),
    ]
    for member in ctx.view.members.values():
        limits.append((member.heartbeat_at, fresh_s))
        limits += [(member.heartbeat_at, fresh_s - sighting.age_s) for sighting in member.sightings]
    if (site := ctx.view.standby_site) is not None:
        limits += [(site.coordination.last_read_at, fresh_s), *((member.heartbeat_at, fresh_s) for member in site.members.values())]
    if observation is not None:
        limits += [(observation.probed_at, fresh_s), (observation.since, patience_s)]
    return limits


def _service_limits(ctx: Context) -> list[TimeLimit]:
    last_follow = ctx.view.outcomes.get("FollowLeader")
    last_fence = ctx.last_fence
    since = ctx.view.service.since
    memory = ctx.memory
    return [
        (None if last_follow is None else last_follow.ended_at, FOLLOW_RETRY_S),
        (None if last_fence is None else last_fence.ended_at, PROMOTION_WAIT_S),
        (memory.stopping_since, stuck_shutdown.GRACE_S),
        (memory.extended_since, EXTENSION_LIMIT_S),
        (memory.not_streaming_since, NOT_STREAMING_GRACE_S),
        (ctx.view.shutdown_since, CANDIDATE_WAIT_S),
        (ctx.view.shutdown_since, SYNC_SET_WAIT_S),
        next_disconnect(ctx),
        (memory.outranked_since, ctx.group.preempt_after_s or 0),
        (since, REPLICA_POSITION_WAIT_PERIODS * ctx.group.renew_s),
        (ctx.view.fences.watchdog_restarted_at, WATCHDOG_RESTART_INTERVAL_S),
        (since, FRESH_PERIODS * ctx.group.renew_s),
        (since, ctx.group.terms.ttl_s),
        (since, ctx.group.patience_s),
        (since, ctx.group.terms.ttl_s + ctx.group.patience_s),
        (memory.unwritable_since, ctx.group.restart_timeout_s),
        (memory.unwritable_since, min_promotion_time_s(ctx)),
    ]


def _vip_limits(ctx: Context) -> list[TimeLimit]:
    last_fence = ctx.view.outcomes.get(StopService.stored_as) if ctx.demoted_for else ctx.last_fence
    limits: list[TimeLimit] = [(None if last_fence is None else last_fence.ended_at, ctx.group.terms.fence_budget_s)]
    for vip in ctx.view.vips:
        limits += [(vip.probed_at, PROBE_FRESH_S), (vip.probed_at, PROBE_INTERVAL_S), (vip.probed_at, CONFLICT_RETRY_S)]
    return limits
