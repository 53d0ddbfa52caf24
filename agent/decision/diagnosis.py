"""Classifies this node's state in the group, before any rule is applied. Pure. The first matching row of the table gives the state."""

from __future__ import annotations

from collections.abc import Callable

from agent.decision import conditions, suspension
from agent.decision.command import StopService
from agent.decision.context import Context
from agent.decision.election import handover
from agent.decision.election.quorum import unreachable_members
from agent.decision.election.succession import can_adopt_running_primary
from agent.decision.engine_contract import RejoinStep
from agent.decision.safeguards import completed_stop, switchover_target
from agent.decision.situation import Situation
from agent.decision.view import ServiceState

__all__ = ["Situation", "diagnose"]


def diagnose(ctx: Context) -> Situation:
    """Return this node's state in the group at this moment."""
    for situation, matches in _TABLE:  # the last row always matches
        if matches(ctx):
            return situation
    raise AssertionError("a table without a last line")


def _is_leader(ctx: Context) -> bool:
    return ctx.held_lease is not None


def _is_primary(ctx: Context) -> bool:
    return _is_leader(ctx) and ctx.state is ServiceState.PRIMARY


def _is_stepping_down(ctx: Context) -> bool:
    return _is_leader(ctx) and (ctx.is_shutting_down or (ctx.is_holder_by_record and switchover_target(ctx) is not None))


def _has_crashed(ctx: Context) -> bool:
    """Return whether the leader's service has crashed.

    A service that the agent stopped for a switchover or a shutdown does not count as crashed.
    """
    if not _is_leader(ctx) or ctx.state not in (ServiceState.DOWN, ServiceState.CRASHED):
        return False
    was_stopped = completed_stop(ctx) is not None
    return not ((was_stopped or ctx.in_flight(StopService)) and _is_stepping_down(ctx))


def _is_leader_overdue(ctx: Context) -> bool:
    return ctx.is_led_by_other and ctx.lease_unchanged_s >= ctx.group.terms.ttl_s / 2


def _is_following(ctx: Context) -> bool:
    assert ctx.record is not None
    if handover.must_follow_successor(ctx) or handover.awaits_last_wal(ctx):
        return True
    if ctx.state is not ServiceState.STANDBY or ctx.rejoin_step is not RejoinStep.FOLLOW:
        return False
    return not ctx.engine.has_data or ctx.view.service.upstream == ctx.record.holder


_TABLE: tuple[tuple[Situation, Callable[[Context], bool]], ...] = (
    (Situation.SUSPENDED, suspension.is_waiting),
    (Situation.LATE, suspension.is_overdue),
    (Situation.NOT_ADMITTED, lambda c: bool(c.view.coordination.refusal) and c.held_lease is None),
    (Situation.RECOVERING, lambda c: c.recovery is not None and not c.is_coordinator_unreachable),
    (Situation.WENT_BACK, lambda c: c.view.coordination.went_back or (c.is_coordinator_restored and not _is_primary(c))),
    (
        Situation.STRAY_PRIMARY,
        lambda c: (
            conditions.is_writable_without_lease(c)
            and not (c.needs_bootstrap and (unreachable_members(c.view, c.now) or can_adopt_running_primary(c)))
        ),
    ),
    (Situation.BLIND, lambda c: c.is_coordinator_unreachable and c.held_lease is None),
    (Situation.AWAITING_SITE, conditions.is_waiting_for_other_site),
    (Situation.CRASHED, _has_crashed),
    (Situation.HUNG, lambda c: _is_leader(c) and c.state is ServiceState.HUNG),
    (Situation.UNFENCED, conditions.is_primary_without_fencing),
    (Situation.STEPPING_DOWN, _is_stepping_down),
    (Situation.VETOED, lambda c: c.is_vetoed),
    (Situation.FORCE_HELD, conditions.is_forced_takeover_suspended),
    (Situation.CALLED_UNUSABLE, lambda c: c.is_voted_out and c.lease_unchanged_s < c.group.terms.ttl_s / 2),
    (Situation.CRASHED, lambda c: _is_leader(c) and c.view.service.is_stopping),
    (Situation.PROMOTING, lambda c: _is_leader(c) and c.state is not ServiceState.PRIMARY and not c.view.service.is_overloaded),
    (Situation.PAUSED, lambda c: c.record is not None and c.record.paused),
    (Situation.WAITING, lambda c: c.sync_wait is not None),
    (Situation.FAILSAFE, conditions.is_in_failsafe_mode),
    (Situation.LEADING, _is_leader),
    (Situation.UNREADABLE, lambda c: c.view.lease.exists and c.record is None),
    (Situation.UNFORMED, lambda c: c.needs_bootstrap),
    (Situation.KEY_LOST, lambda c: not c.view.lease.exists),
    (Situation.VACANT, lambda c: c.was_released),
    (Situation.EXPIRED, lambda c: c.is_expired),
    (Situation.SILENT, _is_leader_overdue),
    (Situation.WITNESSING, lambda c: not c.is_member),
    (Situation.DIVERGED, lambda c: c.diverged is not None),
    (Situation.FOLLOWING, _is_following),
    (Situation.REJOINING, lambda _: True),
)
