"""Decides whether a primary whose deadline has passed is suspended, continues or is killed. Pure. docs/protocol.md has the argument."""

from __future__ import annotations

from typing import cast

from agent.decision.command import ContinueService, RequestPromises, Resource, SuspendService
from agent.decision.context import Context
from agent.decision.view import ServiceState
from agent.toolkit.instant import has_passed, observer_elapsed_s, remaining_s

SUSPENSION_LIMIT_S = 300.0
"""How long the watchdog keeps a server suspended before it kills it. No client waits meanwhile, and a kill can lose Redis's writes."""
EXTENSION_LIMIT_S = 30.0
"""How long the lease may be extended for a server that cannot continue, because no other member can take over meanwhile."""


def is_overdue(ctx: Context) -> bool:
    """Return whether the service must not run: its deadline has passed, or it was suspended and has not continued."""
    return (ctx.is_past_deadline and ctx.may_be_writable) or (ctx.view.fences.suspends_at(ctx.now) and ctx.state is not ServiceState.DOWN)


def is_abandoned(ctx: Context) -> bool:
    """Return whether the watchdog has stopped the service for a lease that this agent could not restore, so that it can never continue."""
    fences = ctx.view.fences
    return ctx.held_lease is None and fences.armed_deadline is not None and not fences.paused and has_passed(fences.armed_deadline, ctx.now)


def reason_to_kill(ctx: Context) -> str:
    """Return why an overdue service cannot continue in its epoch, or an empty string if it still may."""
    held_lease = ctx.held_lease
    record = ctx.record
    fences = ctx.view.fences
    if held_lease is None or ctx.view.highest_epoch > held_lease.epoch:
        return "another lease has replaced it"
    reasons = (
        (fences.suspendable_epoch != held_lease.epoch or not fences.watchdog_alive, "the watchdog cannot suspend the service"),
        (is_coordinator_in_doubt(ctx), "the coordinator's data was lost or went back in time"),
        (record is not None and record.holder != ctx.view.node, "another lease has replaced it"),
        (ctx.recovery is not None, "a recovery is in progress"),
        (ctx.is_shutting_down, "this node is shutting down"),
        (held_lease.is_releasing or is_being_changed(ctx), "the service was being stopped or changed"),
        (ctx.state is ServiceState.CRASHED, "the service has crashed"),
        (is_blocking_others(ctx), f"it could not continue within {EXTENSION_LIMIT_S:g} s of an extension"),
    )
    return next((sentence for applies, sentence in reasons if applies), "")


def is_coordinator_in_doubt(ctx: Context) -> bool:
    return ctx.record is None or ctx.is_coordinator_restored


def is_blocking_others(ctx: Context) -> bool:
    since = ctx.memory.extended_since
    return since is not None and observer_elapsed_s(since, ctx.now) >= EXTENSION_LIMIT_S


def is_being_changed(ctx: Context) -> bool:
    commands = (flight.command for flight in ctx.view.in_flight)
    return any(command.resource is Resource.SERVICE and not isinstance(command, SuspendService | ContinueService) for command in commands)


def must_kill(ctx: Context) -> bool:
    return is_overdue(ctx) and bool(reason_to_kill(ctx))


def is_waiting(ctx: Context) -> bool:
    """Return whether the service is suspended, or is about to be, and may still continue."""
    return is_overdue(ctx) and not reason_to_kill(ctx)


def must_suspend(ctx: Context) -> bool:
    return is_waiting(ctx) and not ctx.view.fences.is_suspended


def may_continue(ctx: Context) -> bool:
    """Return whether the suspended service may continue: its lease was extended, and no other node can have led meanwhile."""
    is_suspended = is_waiting(ctx) and ctx.view.fences.is_suspended
    return is_suspended and is_lease_extended(ctx) and has_heard_from_voters(ctx) and is_site_still_active(ctx)


def is_lease_extended(ctx: Context) -> bool:
    """Return whether renewals or failsafe acknowledgements have given the lease a new deadline, with time to spare."""
    deadline = None if ctx.held_lease is None else ctx.held_lease.deadline
    return deadline is not None and remaining_s(deadline, ctx.now) > ctx.group.terms.fence_budget_s


def has_heard_from_voters(ctx: Context) -> bool:
    """Return whether the other voters have shown that they know of no later lease, which a restored coordinator would hide.

    Either all of them are bound by a failsafe acknowledgement now, or a current read has the evidence that reacquiring the lease needs.
    """
    held_lease = ctx.held_lease
    assert held_lease is not None
    ttl_s = held_lease.record.terms.ttl_s
    bound = {name for name, requested_at in held_lease.promises if not has_passed(requested_at.after(ttl_s), ctx.now)}
    has_current_read = not ctx.is_coordinator_unreachable and not ctx.view.coordination.is_read_stale
    return bound >= {*held_lease.record.voters, *ctx.group.voters} or (has_current_read and ctx.has_seen_other_voters)


def is_renewed_since_last_round(ctx: Context) -> bool:
    """Return whether a suspended leader has renewed its lease since its last failsafe round, so that the voters may now acknowledge."""
    held_lease = ctx.held_lease
    if held_lease is None or held_lease.confirmed_sent_at is None or held_lease.last_round_at is None:
        return False
    return is_waiting(ctx) and held_lease.confirmed_sent_at.boot_ns > held_lease.last_round_at.boot_ns


def standbys_out_of_reach(ctx: Context) -> tuple[str, ...]:
    """Return the standbys for which commits were waiting before the suspension, while the coordinator is still unreachable.

    A voter that sees one of them has refused to acknowledge, so that it can take over. The suspension must not change that.
    """
    last_round = ctx.view.outcomes.get(RequestPromises.stored_as)
    if last_round is None or last_round.ok or not ctx.is_coordinator_unreachable:
        return ()
    return cast("RequestPromises", last_round.command).awaited_standbys


def is_site_still_active(ctx: Context) -> bool:
    return ctx.is_site_active
