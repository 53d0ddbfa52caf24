"""Classifies this node's state in the group, before any rule is applied. Pure. The first matching row of the table gives the state."""

from __future__ import annotations

from collections.abc import Callable

from agent.decision import conditions
from agent.decision.command import StopService
from agent.decision.context import Context
from agent.decision.engine_contract import Rejoin
from agent.decision.safeguards import switchover_target
from agent.decision.situation import Situation
from agent.decision.succession import runs_already, unheard
from agent.decision.view import ServiceState
from agent.toolkit.instant import observer_elapsed_s

__all__ = ["Situation", "diagnose"]


def diagnose(ctx: Context) -> Situation:
    """Return this node's state in the group at this moment."""
    for situation, holds in _TABLE:  # the last row always matches
        if holds(ctx):
            return situation
    raise AssertionError("a table without a last line")


def _leads(ctx: Context) -> bool:
    return ctx.tenure is not None


def _is_primary(ctx: Context) -> bool:
    return _leads(ctx) and ctx.state is ServiceState.PRIMARY


def _steps_down(ctx: Context) -> bool:
    return _leads(ctx) and (ctx.is_shutting_down or switchover_target(ctx) is not None)


def _has_crashed(ctx: Context) -> bool:
    """Return whether the leader's service has crashed. One that the agent stopped for a switchover or a shutdown has not."""
    if not _leads(ctx) or ctx.state not in (ServiceState.DOWN, ServiceState.CRASHED):
        return False
    last = ctx.view.outcomes.get(StopService.stored_as)
    since = ctx.view.service.since
    was_stopped = last is not None and last.ok and since is not None and observer_elapsed_s(since, last.ended) >= 0
    return not ((was_stopped or ctx.in_flight(StopService)) and _steps_down(ctx))


def _is_silent(ctx: Context) -> bool:
    return ctx.is_led_by_other and ctx.lease_silence_s >= ctx.group.terms.ttl_s / 2


def _follows(ctx: Context) -> bool:
    assert ctx.record is not None
    if ctx.state is not ServiceState.STANDBY or ctx.rejoin is not Rejoin.FOLLOW:
        return False
    return not ctx.engine.has_data or ctx.view.service.upstream == ctx.record.holder


_TABLE: tuple[tuple[Situation, Callable[[Context], bool]], ...] = (
    (Situation.LATE, lambda c: c.is_late and c.may_be_writable),
    (Situation.RECOVERING, lambda c: c.recovery is not None and not c.is_blind),
    (Situation.WENT_BACK, lambda c: c.view.coordination.went_back or (c.is_restored and not _is_primary(c))),
    (Situation.STRAY_PRIMARY, lambda c: conditions.is_stray(c) and not (c.never_formed and (unheard(c) or runs_already(c)))),
    (Situation.BLIND, lambda c: c.is_blind and c.tenure is None),
    (Situation.AWAITING_SITE, conditions.awaits_site),
    (Situation.CRASHED, _has_crashed),
    (Situation.HUNG, lambda c: _leads(c) and c.state is ServiceState.HUNG),
    (Situation.UNFENCED, conditions.is_unfenced),
    (Situation.STEPPING_DOWN, _steps_down),
    (Situation.VETOED, lambda c: c.is_vetoed),
    (Situation.FORCE_HELD, conditions.is_force_held),
    (Situation.CALLED_UNUSABLE, lambda c: c.is_called and c.lease_silence_s < c.group.terms.ttl_s / 2),
    (Situation.PROMOTING, lambda c: _leads(c) and c.state is not ServiceState.PRIMARY),
    (Situation.PAUSED, lambda c: c.record is not None and c.record.paused),
    (Situation.WAITING, lambda c: c.sync_wait is not None),
    (Situation.FAILSAFE, conditions.commits_nothing),
    (Situation.LEADING, _leads),
    (Situation.UNREADABLE, lambda c: c.view.lease.exists and c.record is None),
    (Situation.UNFORMED, lambda c: c.never_formed),
    (Situation.KEY_LOST, lambda c: not c.view.lease.exists),
    (Situation.VACANT, lambda c: c.was_given_up),
    (Situation.EXPIRED, lambda c: c.is_expired),
    (Situation.SILENT, _is_silent),
    (Situation.WITNESSING, lambda c: not c.is_member),
    (Situation.DIVERGED, lambda c: c.diverged is not None),
    (Situation.FOLLOWING, _follows),
    (Situation.REJOINING, lambda _: True),
)
