"""Mutants of an agent's assumptions after a restart."""

from __future__ import annotations

from contextlib import AbstractContextManager

from agent.decision import command_builders, conditions, records, succession
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.fences.watchdog_client import Armed
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member
from agent.simulation.mutants.service import row
from agent.simulation.watchdog import HostWatchdog
from agent.toolkit.instant import has_passed
from agent.watchdog.deadline import Deadline, GroupState, Refusal, Target


def an_adopted_deadline_settles() -> AbstractContextManager[None]:
    real = records._prior_wait_s

    def prior_wait_s(ctx: Context, record: LeaseRecord) -> float:
        is_adopted = ctx.tenure is not None and ctx.tenure.dated is None and record.terms == ctx.group.terms
        return 0.0 if is_adopted else real(ctx, record)

    return everywhere(real, prior_wait_s)


def failed_writes_never_land() -> AbstractContextManager[None]:
    return member(PersistentGroupState, "_is_in_doubt", property(lambda _: False, lambda _self, _value: None))


def a_pause_covers_nobody() -> AbstractContextManager[None]:
    def is_covered(ctx: Context) -> bool:
        deadline = ctx.view.fences.armed_deadline
        return ctx.view.fences.watchdog_alive and deadline is not None and not has_passed(deadline, ctx.now)

    return everywhere(conditions._is_covered, is_covered)


def paused_stays_sealed() -> AbstractContextManager[None]:
    return row("unseal", command_builders.nothing)


def resumed_stays_open() -> AbstractContextManager[None]:
    return row("seal", command_builders.nothing)


def nobody_guards_what_runs() -> AbstractContextManager[None]:
    async def guard_as_it_runs(_tools: ExecutorContext, _first: Armed) -> None:
        """Not before the record is written."""

    return member(ExecutorContext, "guard_as_it_runs", guard_as_it_runs)


def a_trial_never_ends() -> AbstractContextManager[None]:
    real = HostWatchdog.register

    def register(watchdog: HostWatchdog, target: Target, first: Deadline | None) -> GroupState | Refusal:
        was_on_trial = watchdog._is_on_trial
        result = real(watchdog, target, first)
        watchdog._is_on_trial |= was_on_trial
        return result

    return member(HostWatchdog, "register", register)


def all_are_stopped_first() -> AbstractContextManager[None]:
    return everywhere(succession.runs_already, lambda _: False)


def nothing_ran_before_it_has_read() -> AbstractContextManager[None]:
    def may_have_run_before(ctx: Context) -> bool:
        return ctx.knows_of_no_lease and ctx.view.coordination.answered is not None

    return everywhere(conditions._may_have_run_before, may_have_run_before)


MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "formed-unguarded",
        "A group is formed around a primary that runs before its watchdog has a deadline.",
        "late",
        "single-writer",
        nobody_guards_what_runs,
        "formed-and-gone",
    ),
    Mutant(
        "left-after-its-trial",
        "The watchdog forgets a service that was on trial, although its agent has registered it for good since.",
        "late",
        "progress-after-heal",
        a_trial_never_ends,
        "crashed-on-trial",
    ),
    Mutant(
        "stopped-to-be-formed",
        "A primary that runs is stopped before its group is formed.",
        "late",
        "progress-after-heal",
        all_are_stopped_first,
        "taken-over-as-it-runs",
    ),
    Mutant(
        "fenced-before-it-has-read",
        "A primary that was never sealed is fenced by an agent that has yet to reach its coordinator.",
        "late",
        "progress-after-heal",
        nothing_ran_before_it_has_read,
        "coordinator-comes-last",
    ),
    Mutant(
        "paused-stays-sealed",
        "In a pause the leader's service comes back read-only.",
        "late",
        "progress-after-heal",
        paused_stays_sealed,
        "service-restarted-in-a-pause",
    ),
    Mutant(
        "resumed-stays-open",
        "After a pause, the old leader's server is writable when it is started manually.",
        "late",
        "single-writer",
        resumed_stays_open,
        "service-restarted-in-a-pause",
    ),
    Mutant(
        "adopted-deadline-settles",
        "An agent that took the watchdog's deadline over forgets that others must wait for a longer one.",
        "late",
        "single-writer",
        an_adopted_deadline_settles,
        "shorter-ttl-then-restarted",
    ),
    Mutant(
        "failed-writes-never-land",
        "What the disk gave up is taken for not written.",
        "late",
        "single-writer",
        failed_writes_never_land,
        "vote-written-late",
    ),
    Mutant(
        "pause-covers-nobody",
        "A restarted agent fences a paused primary whose lease it cannot read.",
        "late",
        "pause-disarms",
        a_pause_covers_nobody,
        "restarted-in-a-pause",
    ),
)
