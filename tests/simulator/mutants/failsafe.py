"""Mutants of votes and failsafe acknowledgements: their mutual exclusion, counting and persistence."""

from dataclasses import replace

from agent.decision import failsafe
from agent.decision.context import Context
from agent.decision.failsafe import VoterSet, VoterState
from agent.decision.lease import HeldLease, LeaseRecord, Terms
from agent.decision.promise import Promise
from agent.group import failsafe_voter
from agent.group.context import ExecutorContext
from agent.group.disk.state_directory import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member


def date_by_newest_request() -> Patch:
    def newest(moments: list[Instant]) -> Instant | None:
        return max(moments, key=lambda moment: moment.boot_ns, default=None)

    return patch_everywhere(failsafe._oldest, newest)


def override_voter_state(**overrides: object) -> Patch:
    """Return a patch that replaces fields of the voter's state with `overrides`, to hide a reason for refusing failsafe requests."""
    original = failsafe_voter.voter_state

    def voter_state(runtime_state: GroupRuntimeState, epoch: int, now: Instant) -> VoterState:
        return replace(original(runtime_state, epoch, now), **overrides)  # type: ignore[arg-type]

    return patch_everywhere(original, voter_state)


def _alter_restored_state(change: object) -> Patch:
    original = failsafe_voter.restore_saved_state

    def restore_saved_state(runtime_state: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        original(runtime_state, change(state), now)  # type: ignore[operator]

    return patch_everywhere(original, restore_saved_state)


@mutant("promise-too-short", violates="single-writer", schedule="promised-then-cut")
def acknowledgement_binds_too_briefly() -> Patch:
    """A failsafe acknowledgement binds its voter for only half of takeover_wait."""
    original = failsafe.binding_period_s

    def wait_s(promise: Promise, local_terms: Terms, record: LeaseRecord | None) -> float:
        return original(promise, local_terms, record) / 2

    return patch_everywhere(original, wait_s)


@mutant("one-promise-too-few", violates="single-writer", schedule="holder-cut-off")
def one_acknowledgement_too_few() -> Patch:
    """Failsafe mode extends the lease with one acknowledgement too few."""
    return patch_everywhere(failsafe.promises_needed, lambda voters, votes_needed: max(1, voters - votes_needed))


@mutant("promises-dated-by-the-newest", violates="single-writer", schedule="promised-then-cut")
def extension_is_dated_by_newest_request() -> Patch:
    """A failsafe extension counts from the newest of the acknowledged requests, not from the oldest."""
    return date_by_newest_request()


@mutant("vote-and-promise-at-once", violates="fence-before-promote", schedule="frozen-service-behind-a-cut")
def acknowledges_despite_vote() -> Patch:
    """A voter sends a failsafe acknowledgement although it has voted against that epoch's leader."""
    return override_voter_state(has_pending_vote=False)


@mutant("promise-ignored", violates="single-writer", schedule="promised-then-cut")
def acknowledgement_is_ignored() -> Patch:
    """A failsafe acknowledgement does not prevent a vote or a takeover."""
    return patch_all(
        patch_member(ExecutorContext, "refuse_if_promised", lambda _tools, _epoch: None),
        patch_member(Context, "is_promised_to_holder", property(lambda _: False)),
        patch_member(Context, "is_promised_to_predecessor", property(lambda _: False)),
    )


@mutant("promise-forgotten-on-restart", violates="single-writer", schedule="voter-dies-after-its-promise")
def acknowledgement_forgotten_on_restart() -> Patch:
    """A restarted agent forgets its failsafe acknowledgement."""
    return _alter_restored_state(lambda state: replace(state, promise=None))


@mutant("vote-forgotten-on-restart", violates="fence-before-promote", schedule="voter-dies-after-its-vote")
def vote_forgotten_on_restart() -> Patch:
    """A restarted agent does not know that its vote may yet commit."""
    return _alter_restored_state(lambda state: replace(state, vote=None, takeover=None))


@mutant("lost-folder-forgotten", violates="single-writer", schedule="voter-loses-its-folder")
def lost_state_is_ignored() -> Patch:
    """An agent that has lost its state directory behaves as if it had never voted or acknowledged."""
    return _alter_restored_state(lambda state: replace(state, lost=False))


@mutant("voters-of-the-confirmed-record", violates="single-writer", schedule="voters-change-in-the-dark")
def failsafe_counts_only_confirmed_voters() -> Patch:
    """Failsafe mode counts only the voters of the last confirmed lease, and ignores writes that were sent since."""

    def voter_sets(held_lease: HeldLease) -> tuple[VoterSet, ...]:
        return ((frozenset(held_lease.record.voters), held_lease.record.votes_needed),)

    return patch_everywhere(failsafe.voter_sets, voter_sets)


@mutant("kept-records-not-united", violates="single-writer", schedule="voters-change-and-the-agent-dies")
def only_newest_sent_record_is_saved() -> Patch:
    """A restarted leader knows only the newest lease record that it sent.

    Only that record is saved to disk, whether or not it committed.
    """

    def records_to_store(stored_records: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
        return (record,)

    return patch_all(
        patch_everywhere(failsafe.records_to_store_before, records_to_store),
        patch_everywhere(failsafe.records_to_store_after, lambda stored_records, _held_lease: stored_records),
        patch_everywhere(failsafe.restored_attempts, lambda _stored_records, _record, _deadline: ()),
    )
