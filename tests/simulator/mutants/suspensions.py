"""Mutants of the rules that suspend a primary at its deadline, and that continue or kill it."""

from agent.decision import safeguards, suspension
from agent.decision.context import Context
from agent.decision.election import votes
from agent.decision.replication import durability
from agent.group.commands import service as service_commands
from agent.group.context import ExecutorContext
from agent.watchdog import deadline
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere

PROGRESS = "progress-after-heal"


def without_retraction() -> Patch:
    async def do_nothing(_context: ExecutorContext, _epoch: int) -> None:
        pass

    return patch_everywhere(service_commands._retract_final_position, do_nothing)


@mutant("late-primary-is-killed", violates=PROGRESS, schedule="all-hosts-are-cut-off")
def late_primary_is_killed() -> Patch:
    """A primary is killed at its deadline although no other node could take over."""
    return patch_everywhere(suspension.reason_to_kill, lambda _: "it is late")


@mutant("replaced-primary-stays-suspended", violates=PROGRESS, schedule="suspended-primary-is-replaced")
def replaced_primary_stays_suspended() -> Patch:
    """A suspended primary is not killed when another node leads."""
    reason_to_kill = suspension.reason_to_kill
    return patch_everywhere(reason_to_kill, lambda ctx: "" if ctx.held_lease is None else reason_to_kill(ctx))


@mutant("continues-without-a-renewal", violates=PROGRESS, schedule="renewals-fail-during-a-suspension")
def primary_continues_without_a_renewal() -> Patch:
    """The agent asks to continue a primary whose lease was not extended, and kills it when the watchdog refuses."""
    return patch_everywhere(suspension.is_lease_extended, lambda _: True)


@mutant("renewal-continues-the-primary", violates="single-writer", schedule="restored-under-a-suspended-primary")
def renewal_continues_the_primary() -> Patch:
    """The watchdog continues a suspended primary on any new deadline."""
    hand_over = deadline.hand_over

    def continue_or_hand_over(state: deadline.GroupState, new: deadline.Deadline, now: deadline.Moment, **proof: bool) -> object:
        return hand_over(state, new, now, **proof) if state.suspended_until is None else deadline.end_suspension(state, new, now)

    return patch_everywhere(hand_over, continue_or_hand_over)


@mutant("continues-without-the-voters", violates="single-writer", schedule="restored-under-a-suspended-primary")
def primary_continues_without_the_voters() -> Patch:
    """A suspended primary continues after a renewal, although the silent voters may know of a later lease."""
    return patch_everywhere(suspension.has_heard_from_voters, lambda _: True)


@mutant("continues-in-a-restored-coordinator", violates="single-writer", schedule="restore-is-reported-to-a-suspended-primary")
def primary_continues_in_a_restored_coordinator() -> Patch:
    """A suspended primary continues although another node reports a later lease."""
    return patch_everywhere(suspension.is_coordinator_in_doubt, lambda _: False)


@mutant("continues-in-a-lost-site", violates="single-writer", schedule="suspended-site-returns")
def primary_continues_in_a_lost_site() -> Patch:
    """A suspended primary continues although the group may have been recovered in the other site."""
    return patch_everywhere(suspension.is_site_still_active, lambda _: True)


@mutant("suspension-has-no-limit", violates=PROGRESS, schedule="stall-outlasts-the-suspension")
def suspension_has_no_limit() -> Patch:
    """The watchdog never kills a suspended primary."""
    expire = deadline.expire
    return patch_everywhere(expire, lambda state, now: expire(state, now) if state.suspended_until is None else state)


@mutant("suspension-blocks-a-failover", violates=PROGRESS, schedule="only-the-witness-returns")
def suspension_blocks_a_failover() -> Patch:
    """A leader keeps extending the lease of a primary that cannot continue."""
    return patch_everywhere(suspension.is_blocking_others, lambda _: False)


@mutant("suspension-outlives-its-agent", violates=PROGRESS, schedule="agent-exits-during-a-suspension")
def suspension_outlives_its_agent() -> Patch:
    """A primary stays suspended after its agent has exited."""
    return patch_everywhere(deadline.abandon_suspension, lambda state: state)


@mutant("shutdown-waits-for-a-suspension", violates=PROGRESS, schedule="shutdown-during-a-suspension")
def shutdown_waits_for_a_suspension() -> Patch:
    """A primary stays suspended while its host shuts down."""
    reason_to_kill = suspension.reason_to_kill
    return patch_everywhere(reason_to_kill, lambda ctx: "" if ctx.is_shutting_down else reason_to_kill(ctx))


@mutant("suspended-primary-is-paused", violates=PROGRESS, schedule="pause-during-a-suspension")
def suspended_primary_is_paused() -> Patch:
    """A pause is recorded while the primary is suspended."""
    return patch_everywhere(safeguards.should_pause, lambda ctx: ctx.pause_intent is not None)


@mutant("only-the-watchdog-suspends", violates="single-writer", schedule="watchdog-is-frozen-at-the-deadline")
def only_the_watchdog_suspends() -> Patch:
    """The agent relies on the watchdog to suspend the primary."""
    is_waiting = suspension.is_waiting
    return patch_everywhere(is_waiting, lambda ctx: ctx.view.fences.is_suspended and is_waiting(ctx))


@mutant("unconfirmed-suspension-is-kept", violates="single-writer", schedule="watchdog-is-frozen-at-the-deadline")
def unconfirmed_suspension_is_kept() -> Patch:
    """The agent does not kill a primary whose suspension the watchdog has not confirmed."""
    reason_to_kill = suspension.reason_to_kill

    def despite_a_lost_watchdog(ctx: Context) -> str:
        return "" if ctx.view.fences.is_suspended else reason_to_kill(ctx)

    return patch_everywhere(reason_to_kill, despite_a_lost_watchdog)


@mutant("suspension-waits-for-a-stop", violates="single-writer", schedule="deadline-passes-in-a-switchover")
def suspension_waits_for_a_stop() -> Patch:
    """A primary that is being stopped is not killed at its deadline."""
    reason_to_kill = suspension.reason_to_kill
    return patch_everywhere(reason_to_kill, lambda ctx: "" if suspension.is_being_changed(ctx) else reason_to_kill(ctx))


@mutant("final-position-is-not-retracted", violates="no-acknowledged-loss", schedule="redis-final-position-is-outdated")
def final_position_is_not_retracted() -> Patch:
    """A replica follows a primary that has continued while its heartbeat still shows a final position."""
    return without_retraction()


@mutant("suspension-hides-a-lost-standby", violates=PROGRESS, schedule="standby-out-of-reach")
def suspension_hides_a_lost_standby() -> Patch:
    """A suspended primary gets the acknowledgement that was refused because it cannot reach its standby."""
    return patch_everywhere(suspension.standbys_out_of_reach, lambda _: ())


@mutant("voters-do-not-wait-after-a-stall", violates=PROGRESS, schedule="leader-returns-a-moment-later")
def voters_do_not_wait_after_a_stall() -> Patch:
    """Voters vote as soon as they reach the coordinator again."""
    return patch_everywhere(votes.has_waited_for_the_leader, lambda _: True)


@mutant("late-leader-hands-over-with-a-loss", violates="no-acknowledged-loss", schedule="stall-without-a-suspension")
def late_leader_hands_over_with_a_loss() -> Patch:
    """A leader that finds its record unchanged releases the lease to a standby with less data."""
    return patch_everywhere(safeguards.may_have_more_data_after_expiry, lambda _: False)


@mutant("silent-standby-is-successor", violates=PROGRESS, schedule="switchover-after-a-stall")
def silent_standby_is_successor() -> Patch:
    """A switchover begins although its target does not respond to the primary."""
    return patch_everywhere(durability.is_silent, lambda *_: False)


@mutant("last-cause-is-kept", violates=PROGRESS, schedule="redis-is-killed-twice")
def last_cause_is_kept() -> Patch:
    """A release of the lease names only what went wrong after the primary had failed."""
    return patch_everywhere(safeguards.with_first_failure, lambda _ctx, cause: cause)
