"""Mutants of votes and failsafe acknowledgements: their mutual exclusion, counting and persistence."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import failsafe
from agent.decision.context import Context
from agent.decision.failsafe import Promise, VoterSet, VoterState
from agent.decision.lease import LeaseRecord, Tenure, Terms
from agent.group import failsafe_voter
from agent.group.disk.state_folder import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together
from agent.toolkit.instant import Instant


def dated_by_the_newest() -> Patch:
    def newest(moments: list[Instant]) -> Instant | None:
        return max(moments, key=lambda moment: moment.boot_ns, default=None)

    return everywhere(failsafe._oldest, newest)


def standing_without(**known: object) -> Patch:
    """Return a patch that hides from the voter some of the state that forbids a failsafe acknowledgement."""
    real = failsafe_voter.standing_of

    def standing_of(knowledge: GroupRuntimeState, epoch: int, now: Instant) -> VoterState:
        return replace(real(knowledge, epoch, now), **known)  # type: ignore[arg-type]

    return everywhere(real, standing_of)


def _recalling(change: object) -> Patch:
    real = failsafe_voter.recall

    def recall(knowledge: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        real(knowledge, change(state), now)  # type: ignore[operator]

    return everywhere(real, recall)


@mutant("promise-too-short", family="A15", violates="single-writer", schedule="promised-then-cut")
def shorter_promise() -> Patch:
    """A failsafe acknowledgement binds its voter for only half of takeover_wait."""
    real = failsafe.wait_s

    def wait_s(promise: Promise, own: Terms, record: LeaseRecord | None) -> float:
        return real(promise, own, record) / 2

    return everywhere(real, wait_s)


@mutant("one-promise-too-few", family="A5", violates="single-writer", schedule="holder-cut-off")
def one_too_few() -> Patch:
    """Failsafe mode extends the lease with one acknowledgement too few."""
    return everywhere(failsafe.promises_needed, lambda voters, votes_needed: max(1, voters - votes_needed))


@mutant("promises-dated-by-the-newest", family="A6", violates="single-writer", schedule="promised-then-cut")
def promises_dated_by_the_newest() -> Patch:
    """A failsafe extension counts from the newest of the acknowledged requests, not from the oldest."""
    return dated_by_the_newest()


@mutant("vote-and-promise-at-once", family="votes", violates="fence-before-promote", schedule="frozen-service-behind-a-cut")
def promises_beside_a_vote() -> Patch:
    """A voter sends a failsafe acknowledgement although it has voted against that epoch's leader."""
    return standing_without(vote_is_out=False)


@mutant("promise-ignored", family="A10", violates="single-writer", schedule="promised-then-cut")
def ignored() -> Patch:
    """A failsafe acknowledgement does not prevent a vote or a takeover."""
    return together(
        member(ExecutorContext, "refuse_when_bound", lambda _tools, _epoch: None),
        member(Context, "is_promised_to_holder", property(lambda _: False)),
        member(Context, "is_promised_to_predecessor", property(lambda _: False)),
    )


@mutant("promise-forgotten-on-restart", family="A16", violates="single-writer", schedule="voter-dies-after-its-promise")
def forgotten_on_restart() -> Patch:
    """A restarted agent forgets its failsafe acknowledgement."""
    return _recalling(lambda state: replace(state, promise=None))


@mutant("vote-forgotten-on-restart", family="A9", violates="fence-before-promote", schedule="voter-dies-after-its-vote")
def vote_forgotten_on_restart() -> Patch:
    """A restarted agent does not know that its vote may yet commit."""
    return _recalling(lambda state: replace(state, vote=None, takeover=None))


@mutant("lost-folder-forgotten", family="A16", violates="single-writer", schedule="voter-loses-its-folder")
def loss_forgotten() -> Patch:
    """An agent that has lost its state directory behaves as if it had never voted or acknowledged."""
    return _recalling(lambda state: replace(state, lost=False))


@mutant("voters-of-the-confirmed-record", family="A5", violates="single-writer", schedule="voters-change-in-the-dark")
def confirmed_voters_alone() -> Patch:
    """Failsafe mode counts only the voters of the last confirmed lease, and ignores writes that were sent since."""

    def voter_sets(tenure: Tenure) -> tuple[VoterSet, ...]:
        return ((frozenset(tenure.record.voters), tenure.record.votes_needed),)

    return everywhere(failsafe.voter_sets, voter_sets)


@mutant("kept-records-not-united", family="A5", violates="single-writer", schedule="voters-change-and-the-agent-dies")
def kept_records_not_united() -> Patch:
    """A restarted leader knows only the newest lease record that it sent.

    Only that record is saved to disk, whether or not it committed.
    """

    def kept_with(kept: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
        return (record,)

    return together(
        everywhere(failsafe.kept_with, kept_with),
        everywhere(failsafe.kept_after, lambda kept, _tenure: kept),
        everywhere(failsafe.undecided_of, lambda _kept, _record, _deadline: ()),
    )
