"""Computes the next time at which an unchanged view could lead to a different decision. Pure.

Waking too early costs one extra decision; waking too late prolongs an outage. So every time limit that a rule checks is listed here, and
measured as that rule measures it: the leader's by the faster of the two clocks, and all others by the slower. A test steps through time
over random views to find any that is missing.
"""

from __future__ import annotations

from math import ceil

from agent.decision.candidate import GATHERING_S
from agent.decision.command import FenceRemotely, FenceService
from agent.decision.conditions import (
    ASK_AFTER_PERIODS,
    DEAF_S,
    POSITIONS_PERIODS,
    RECEIVER_PATIENCE_S,
    REMOTE_AFTER_PERIODS,
    REMOTE_AGAIN_S,
)
from agent.decision.context import BACKOFF_S, BLIND_PERIODS, INTENT_TIMEOUT_S, REPLAY_WAIT_S, Context
from agent.decision.cooldown import WINDOW_S, hold_ends
from agent.decision.failsafe import wait_s
from agent.decision.order import ABANDONED_S, FAILOVER_TIMEOUT_S, ORDER_TIMEOUT_S
from agent.decision.quorum import FRESH_PERIODS
from agent.decision.safeguards import tries_for_s
from agent.decision.shutdown import CANDIDATE_WAIT_S, SYNC_SET_WAIT_S
from agent.decision.sites import evidence_lasts_s
from agent.decision.stale_clients import converged_after_s
from agent.decision.succession import turn_comes_at
from agent.decision.vips import PROBE_FRESH_S, PROBE_HELD_S, RIVAL_PAUSE_S
from agent.toolkit.instant import NANOSECONDS, Instant

LONGEST_NS = NANOSECONDS
"""The longest time between two decisions."""
SLACK_NS = 2
"""Added to each limit. Rules compare seconds as floats, so a wake-up exactly at a limit could come a nanosecond early and miss it."""

Bound = tuple[Instant | None, float]
"""A number of seconds after a start time. It is ignored if the start time is None."""


def wake_up(ctx: Context) -> Instant:
    """Return when to decide again, unless something happens earlier. It is always in the future, by both clocks."""
    now_boot_ns = ctx.now.boot_ns
    now_raw_ns = ctx.now.raw_ns
    pause_ns = LONGEST_NS
    for by_the_faster, bounds in ((True, _holder_bounds(ctx)), (False, _observer_bounds(ctx))):
        for moment, seconds in bounds:
            if moment is None:
                continue
            boot_ns = moment.boot_ns - now_boot_ns
            raw_ns = moment.raw_ns - now_raw_ns
            nearer_ns = boot_ns if (boot_ns < raw_ns) is by_the_faster else raw_ns
            left_ns = nearer_ns + ceil(seconds * NANOSECONDS) + SLACK_NS
            if 0 < left_ns < pause_ns:
                pause_ns = left_ns
    return Instant(now_boot_ns + pause_ns, now_raw_ns + pause_ns)


def _holder_bounds(ctx: Context) -> list[Bound]:
    group = ctx.group
    tenure = ctx.tenure
    budget_s = group.terms.fence_budget_s
    bounds: list[Bound] = [(ctx.deadline, 0), (ctx.deadline, -budget_s), (ctx.view.fences.armed_deadline, 0)]
    if tenure is not None:
        bounds += [(tenure.last_sent, group.renew_s), (tenure.dated, ASK_AFTER_PERIODS * group.renew_s), (tenure.asked, group.renew_s)]
    if ctx.view.standby_site is not None:
        evidence = (ctx.view.active_at, ctx.view.standby_site.contact, ctx.view.coordination.answered)
        bounds += [(moment, evidence_lasts_s(ctx.view)) for moment in evidence]
    bounds += [(flight.since, budget_s) for flight in ctx.view.in_flight if isinstance(flight.command, FenceService)]
    return bounds


def _observer_bounds(ctx: Context) -> list[Bound]:
    bounds = [*_lease_bounds(ctx), *_witness_bounds(ctx), *_service_bounds(ctx), *_route_bounds(ctx)]
    for outcome in ctx.view.outcomes.values():
        if not outcome.ok:
            bounds += [(ctx.retry_at(type(outcome.command)), 0), (outcome.ended, BACKOFF_S)]
    bounds += [(intent.seen, after_s) for intent in ctx.view.intents for after_s in (REPLAY_WAIT_S, INTENT_TIMEOUT_S)]
    for found in ctx.view.orders:
        named = ctx.view.members.get(found.order.request.node)
        bounds += [(found.seen, after_s) for after_s in (ABANDONED_S, FAILOVER_TIMEOUT_S, ORDER_TIMEOUT_S)]
        bounds += [(ctx.view.coordination.since, ABANDONED_S), (None if named is None else named.moved, ABANDONED_S)]
    return bounds


def _lease_bounds(ctx: Context) -> list[Bound]:
    sight = ctx.view.lease.sight
    terms = ctx.group.terms
    tenure = ctx.tenure
    memory = ctx.memory
    remote = ctx.view.outcomes.get(FenceRemotely.stored_as)
    bounds: list[Bound] = [
        (turn_comes_at(ctx), 0),
        (ctx.vacancy_began, GATHERING_S),
        (None if remote is None else remote.ended, REMOTE_AGAIN_S),
        (memory.vetoed_since, REMOTE_AFTER_PERIODS * ctx.group.renew_s),
    ]
    bounds.append((ctx.view.coordination.since, terms.takeover_wait_s))
    if sight is not None:
        bounds += [(sight.since, terms.ttl_s / 2), (sight.since, max(sight.wait_s, terms.takeover_wait_s))]
    if ctx.view.promise is not None:
        bounds.append((ctx.view.promise.since, wait_s(ctx.view.promise, terms, ctx.record)))
    if tenure is not None:
        bounds += [(tenure.began, debt.wait_s) for debt in tenure.record.debts]
    if memory.called_since is not None:
        bounds.append((memory.called_since, ctx.force_wait_s))
    if ctx.view.forced:
        bounds += [(hold_ends(ctx.group, ctx.view.forced, ctx.now), 0), *((moment, WINDOW_S) for _, moment in ctx.view.forced)]
    return bounds


def _witness_bounds(ctx: Context) -> list[Bound]:
    """Return the limits after which reads, heartbeats and probe results become stale, or `patience` elapses."""
    seen = ctx.view.observation
    renew_s = ctx.group.renew_s
    patience_s = ctx.group.patience_s
    fresh_s = FRESH_PERIODS * renew_s
    bounds: list[Bound] = [(ctx.view.coordination.answered, BLIND_PERIODS * renew_s), (ctx.memory.debts_seen, patience_s)]
    for member in ctx.view.members.values():
        bounds.append((member.moved, fresh_s))
        bounds += [(member.moved, fresh_s - witness.age_s) for witness in member.witnessed]
    if (site := ctx.view.standby_site) is not None:
        bounds += [(site.coordination.answered, fresh_s), *((member.moved, fresh_s) for member in site.members.values())]
    if seen is not None:
        bounds += [(seen.asked, fresh_s), (seen.since, patience_s)]
    return bounds


def _service_bounds(ctx: Context) -> list[Bound]:
    follow = ctx.view.outcomes.get("FollowLeader")
    since = ctx.view.service.since
    memory = ctx.memory
    return [
        (None if follow is None else follow.ended, RECEIVER_PATIENCE_S),
        (memory.deaf_since, DEAF_S),
        (ctx.view.shutdown_since, CANDIDATE_WAIT_S),
        (ctx.view.shutdown_since, SYNC_SET_WAIT_S),
        (memory.rerouted_since, converged_after_s(ctx)),
        (memory.outranked_since, ctx.group.preempt_after_s or 0),
        (since, POSITIONS_PERIODS * ctx.group.renew_s),
        (since, ctx.group.terms.ttl_s),
        (since, ctx.group.patience_s),
        (since, ctx.group.terms.ttl_s + ctx.group.patience_s),
        (memory.unwritable_since, ctx.group.restart_timeout_s),
        (memory.unwritable_since, tries_for_s(ctx)),
    ]


def _route_bounds(ctx: Context) -> list[Bound]:
    proof = ctx.view.outcomes.get(FenceService.stored_as)
    bounds: list[Bound] = [(None if proof is None else proof.ended, ctx.group.terms.fence_budget_s)]
    for route in ctx.view.routes:
        bounds += [(route.asked, PROBE_FRESH_S), (route.asked, PROBE_HELD_S), (route.asked, RIVAL_PAUSE_S)]
    return bounds
