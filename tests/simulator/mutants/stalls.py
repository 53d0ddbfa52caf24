"""Mutants of the rules for stalled disks, long checkpoints and harmless disturbances."""

from agent.decision import conditions, records
from agent.decision.context import Context
from agent.decision.election import votes
from agent.group import failsafe_voter
from agent.watchdog import deadline
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere


@mutant("stalled-primary-is-shut-down", violates="progress-after-heal", schedule="data-disk-hangs")
def stalled_primary_is_shut_down() -> Patch:
    """A primary whose disk hangs is shut down cleanly, which needs that disk."""
    return patch_everywhere(conditions._is_disk_hung, lambda _: False)


@mutant("promise-stored-on-demand", violates="progress-after-heal", schedule="system-disks-stall")
def promise_is_stored_on_demand() -> Patch:
    """The first failsafe acknowledgement of an epoch needs a disk write."""
    return patch_everywhere(failsafe_voter._expected_promise, lambda _runtime_state, _now: None)


@mutant("promotion-waits-for-the-checkpointer", violates="progress-after-heal", schedule="crash-during-a-restartpoint")
def promotion_waits_for_the_checkpointer() -> Patch:
    """A promotion waits for a busy checkpointer although no guarantee depends on it."""
    return patch_everywhere(records.may_start_alone, lambda _: False)


@mutant("starts-alone-with-a-sync-set", violates="no-acknowledged-loss", schedule="restart-with-a-busy-checkpointer")
def primary_starts_alone_with_a_sync_set() -> Patch:
    """A restarted primary acknowledges commits alone although the lease record lists a synchronous standby."""
    return patch_everywhere(records.may_start_alone, lambda _: True)


@mutant("recovered-primary-is-stopped", violates="progress-after-heal", schedule="recovered-as-it-is-voted-out")
def recovered_primary_is_stopped() -> Patch:
    """A primary that has just recovered is stopped before the voters can withdraw their votes."""
    return patch_everywhere(conditions._has_just_become_primary, lambda _: False)


@mutant("votes-before-the-deadline", violates="progress-after-heal", schedule="network-stalls")
def voters_vote_before_the_deadline() -> Patch:
    """Voters vote after half of the ttl, and so stop a leader that returns from a short partition."""
    return patch_everywhere(votes.silence_s, lambda terms: terms.ttl_s / 2)


@mutant("watchdog-forgets-its-deadline", violates="progress-after-heal", schedule="watchdog-is-restarted")
def watchdog_forgets_its_deadline() -> Patch:
    """A restarted watchdog knows no deadline, and fences a healthy primary."""
    return patch_everywhere(deadline.restore_deadline, lambda state, _saved, _now: state)


@mutant("waits-for-the-watchdog-unfenced", violates="single-writer", schedule="agent-dies-without-a-watchdog")
def leader_waits_for_the_watchdog_without_a_kernel_fence() -> Patch:
    """A leader waits for its watchdog to restart although no kernel fence would stop the primary if the agent died too."""

    def is_enforced(_: Context) -> bool:
        return True

    return patch_everywhere(conditions._is_deadline_enforced_by_kernel, is_enforced)
