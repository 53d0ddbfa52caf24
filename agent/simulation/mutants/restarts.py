"""Mutants of an agent's assumptions after a restart."""

from __future__ import annotations

from agent.decision import command_builders, conditions, records, succession
from agent.decision.context import Context
from agent.decision.lease import LeaseRecord
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.fences.watchdog_client import Armed
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member
from agent.simulation.mutants.service import row
from agent.simulation.watchdog import HostWatchdog
from agent.toolkit.instant import has_passed
from agent.watchdog.deadline import Deadline, GroupState, Refusal, Target


@mutant("formed-unguarded", family="late", violates="single-writer", schedule="formed-and-gone")
def nobody_guards_what_runs() -> Patch:
    """A group is bootstrapped around a running primary before its watchdog has a deadline."""

    async def guard_as_it_runs(_tools: ExecutorContext, _first: Armed) -> None:
        """Do nothing, so that the watchdog is armed only after the lease is written."""

    return member(ExecutorContext, "guard_as_it_runs", guard_as_it_runs)


@mutant("left-after-its-trial", family="late", violates="progress-after-heal", schedule="crashed-on-trial")
def a_trial_never_ends() -> Patch:
    """The watchdog drops a provisionally registered service, although its agent has since registered it permanently."""
    real = HostWatchdog.register

    def register(watchdog: HostWatchdog, target: Target, first: Deadline | None) -> GroupState | Refusal:
        was_on_trial = watchdog._is_on_trial
        result = real(watchdog, target, first)
        watchdog._is_on_trial |= was_on_trial
        return result

    return member(HostWatchdog, "register", register)


@mutant("stopped-to-be-formed", family="late", violates="progress-after-heal", schedule="taken-over-as-it-runs")
def all_are_stopped_first() -> Patch:
    """A running primary is stopped before its group is bootstrapped."""
    return everywhere(succession.runs_already, lambda _: False)


@mutant("fenced-before-it-has-read", family="late", violates="progress-after-heal", schedule="coordinator-comes-last")
def nothing_ran_before_it_has_read() -> Patch:
    """A primary that was never sealed is fenced by an agent that has yet to reach its coordinator."""

    def may_have_run_before(ctx: Context) -> bool:
        return ctx.knows_of_no_lease and ctx.view.coordination.answered is not None

    return everywhere(conditions._may_have_run_before, may_have_run_before)


@mutant("paused-stays-sealed", family="late", violates="progress-after-heal", schedule="service-restarted-in-a-pause")
def paused_stays_sealed() -> Patch:
    """During a pause, the leader's server restarts read-only."""
    return row("unseal", command_builders.nothing)


@mutant("resumed-stays-open", family="late", violates="single-writer", schedule="service-restarted-in-a-pause")
def resumed_stays_open() -> Patch:
    """After a pause, the old leader's server is writable when it is started manually."""
    return row("seal", command_builders.nothing)


@mutant("adopted-deadline-settles", family="late", violates="single-writer", schedule="shorter-ttl-then-restarted")
def an_adopted_deadline_settles() -> Patch:
    """An agent that adopted the watchdog's deadline forgets that the other nodes must wait for it, although it is longer."""
    real = records._prior_wait_s

    def prior_wait_s(ctx: Context, record: LeaseRecord) -> float:
        is_adopted = ctx.tenure is not None and ctx.tenure.dated is None and record.terms == ctx.group.terms
        return 0.0 if is_adopted else real(ctx, record)

    return everywhere(real, prior_wait_s)


@mutant("failed-writes-never-land", family="late", violates="single-writer", schedule="vote-written-late")
def failed_writes_never_land() -> Patch:
    """A save that timed out is assumed not to have reached the disk."""
    return member(PersistentGroupState, "_is_in_doubt", property(lambda _: False, lambda _self, _value: None))


@mutant("pause-covers-nobody", family="late", violates="pause-disarms", schedule="restarted-in-a-pause")
def a_pause_covers_nobody() -> Patch:
    """A restarted agent fences a paused primary whose lease it cannot read."""

    def is_covered(ctx: Context) -> bool:
        deadline = ctx.view.fences.armed_deadline
        return ctx.view.fences.watchdog_alive and deadline is not None and not has_passed(deadline, ctx.now)

    return everywhere(conditions._is_covered, is_covered)
