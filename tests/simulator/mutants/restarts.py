"""Mutants of an agent's assumptions after a restart."""

from agent.decision import command_builders, conditions, records
from agent.decision.context import Context
from agent.decision.election import succession
from agent.decision.lease import LeaseRecord
from agent.group.context import ExecutorContext
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.fences.watchdog_client import Armed
from agent.toolkit.instant import has_passed
from agent.watchdog.deadline import Deadline, GroupState, Refusal, Target
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member
from tests.simulator.mutants.service import replace_rule_commands
from tests.simulator.watchdog import HostWatchdog


@mutant("formed-unguarded", violates="single-writer", schedule="formed-and-gone")
def running_primary_is_adopted_unguarded() -> Patch:
    """A group is bootstrapped around a running primary before its watchdog has a deadline."""

    async def guard_running_primary(_tools: ExecutorContext, _initial: Armed) -> None:
        """Do nothing, so that the watchdog is armed only after the lease is written."""

    return patch_member(ExecutorContext, "guard_running_primary", guard_running_primary)


@mutant("left-after-its-trial", violates="progress-after-heal", schedule="crashed-on-trial")
def provisional_registration_never_ends() -> Patch:
    """The watchdog drops a provisionally registered service, although its agent has since registered it permanently."""
    original = HostWatchdog.register

    def register(watchdog: HostWatchdog, target: Target, initial: Deadline | None) -> GroupState | Refusal:
        was_provisional = watchdog._is_provisional
        result = original(watchdog, target, initial)
        watchdog._is_provisional |= was_provisional
        return result

    return patch_member(HostWatchdog, "register", register)


@mutant("stopped-to-be-formed", violates="progress-after-heal", schedule="taken-over-as-it-runs")
def running_primary_is_stopped_for_bootstrap() -> Patch:
    """A running primary is stopped before its group is bootstrapped."""
    return patch_everywhere(succession.can_adopt_running_primary, lambda _: False)


@mutant("fenced-before-it-has-read", violates="progress-after-heal", schedule="coordinator-comes-last")
def running_primary_is_fenced_before_first_read() -> Patch:
    """A primary that was never sealed is fenced by an agent that has yet to reach its coordinator."""

    def may_predate_group(ctx: Context) -> bool:
        return ctx.knows_of_no_lease and ctx.view.coordination.last_read_at is not None

    return patch_everywhere(conditions._may_predate_group, may_predate_group)


@mutant("paused-stays-sealed", violates="progress-after-heal", schedule="service-restarted-in-a-pause")
def paused_primary_stays_sealed() -> Patch:
    """During a pause, the leader's server restarts read-only."""
    return replace_rule_commands("unseal", command_builders.no_commands)


@mutant("resumed-stays-open", violates="single-writer", schedule="service-restarted-in-a-pause")
def resumed_primary_stays_unsealed() -> Patch:
    """After a pause, the old leader's server is writable when it is started manually."""
    return replace_rule_commands("seal", command_builders.no_commands)


@mutant("adopted-deadline-settles", violates="single-writer", schedule="shorter-ttl-then-restarted")
def adopted_deadline_drops_prior_wait() -> Patch:
    """A restarted agent adopts a long deadline from the watchdog, but lets the other nodes wait only for the shorter ttl."""
    original = records._prior_wait_s

    def prior_wait_s(ctx: Context, record: LeaseRecord) -> float:
        is_adopted = ctx.held_lease is not None and ctx.held_lease.confirmed_sent_at is None and record.terms == ctx.group.terms
        return 0.0 if is_adopted else original(ctx, record)

    return patch_everywhere(original, prior_wait_s)


@mutant("failed-writes-never-land", violates="single-writer", schedule="vote-written-late")
def timed_out_save_is_assumed_unwritten() -> Patch:
    """A save that timed out is assumed not to have reached the disk."""
    return patch_member(PersistentGroupState, "_is_in_doubt", property(lambda _: False, lambda _self, _value: None))


@mutant("pause-covers-nobody", violates="pause-disarms", schedule="restarted-in-a-pause")
def restart_ignores_suspended_watchdog() -> Patch:
    """A restarted agent fences a paused primary whose lease it cannot read."""

    def is_covered(ctx: Context) -> bool:
        deadline = ctx.view.fences.armed_deadline
        return ctx.view.fences.watchdog_alive and deadline is not None and not has_passed(deadline, ctx.now)

    return patch_everywhere(conditions._is_covered_by_watchdog, is_covered)


@mutant("pause-dies-with-the-watchdog", violates="pause-disarms", schedule="restarted-in-a-pause")
def confirmed_pause_needs_a_running_watchdog() -> Patch:
    """A restarted agent that cannot read the lease fences a paused primary when its watchdog is restarted."""
    original = conditions._is_covered_by_watchdog
    return patch_everywhere(original, lambda ctx: ctx.view.fences.watchdog_alive and original(ctx))
