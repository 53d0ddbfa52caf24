"""Mutants of votes and failsafe acknowledgements: their mutual exclusion, counting and persistence."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.decision import failsafe
from agent.decision.context import Context
from agent.decision.failsafe import Promise, VoterSet, VoterState
from agent.decision.lease import LeaseRecord, Tenure, Terms
from agent.group import failsafe_voter
from agent.group.disk.state_folder import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member, together
from agent.toolkit.instant import Instant


def shorter_promise() -> AbstractContextManager[None]:
    real = failsafe.wait_s

    def wait_s(promise: Promise, own: Terms, record: LeaseRecord | None) -> float:
        return real(promise, own, record) / 2

    return everywhere(real, wait_s)


def one_too_few() -> AbstractContextManager[None]:
    return everywhere(failsafe.promises_needed, lambda voters, votes_needed: max(1, voters - votes_needed))


def dated_by_the_newest() -> AbstractContextManager[None]:
    def newest(moments: list[Instant]) -> Instant | None:
        return max(moments, key=lambda moment: moment.boot_ns, default=None)

    return everywhere(failsafe._oldest, newest)


def standing_without(**known: object) -> AbstractContextManager[None]:
    """The desk does not see some of what forbids a promise."""
    real = failsafe_voter.standing_of

    def standing_of(knowledge: GroupRuntimeState, epoch: int, now: Instant) -> VoterState:
        return replace(real(knowledge, epoch, now), **known)  # type: ignore[arg-type]

    return everywhere(real, standing_of)


def promises_beside_a_vote() -> AbstractContextManager[None]:
    return standing_without(vote_is_out=False)


def ignored() -> AbstractContextManager[None]:
    return together(
        member(ExecutorContext, "refuse_when_bound", lambda _tools, _epoch: None),
        member(Context, "is_promised_to_holder", property(lambda _: False)),
        member(Context, "is_promised_to_predecessor", property(lambda _: False)),
    )


def _recalling(change: object) -> AbstractContextManager[None]:
    real = failsafe_voter.recall

    def recall(knowledge: GroupRuntimeState, state: GroupState, now: Instant) -> None:
        real(knowledge, change(state), now)  # type: ignore[operator]

    return everywhere(real, recall)


def forgotten_on_restart() -> AbstractContextManager[None]:
    return _recalling(lambda state: replace(state, promise=None))


def vote_forgotten_on_restart() -> AbstractContextManager[None]:
    return _recalling(lambda state: replace(state, vote=None, takeover=None))


def loss_forgotten() -> AbstractContextManager[None]:
    return _recalling(lambda state: replace(state, lost=False))


def confirmed_voters_alone() -> AbstractContextManager[None]:
    def voter_sets(tenure: Tenure) -> tuple[VoterSet, ...]:
        return ((frozenset(tenure.record.voters), tenure.record.votes_needed),)

    return everywhere(failsafe.voter_sets, voter_sets)


def kept_records_not_united() -> AbstractContextManager[None]:
    """The newest record alone is on disk, whether it committed or not."""

    def kept_with(kept: tuple[LeaseRecord, ...], record: LeaseRecord) -> tuple[LeaseRecord, ...]:
        return (record,)

    return together(
        everywhere(failsafe.kept_with, kept_with),
        everywhere(failsafe.kept_after, lambda kept, _tenure: kept),
        everywhere(failsafe.undecided_of, lambda _kept, _record, _deadline: ()),
    )


MUTANTS = (
    Mutant(
        "promise-too-short",
        "A promise binds for half of takeover_wait.",
        "A15",
        "single-writer",
        shorter_promise,
        "promised-then-cut",
    ),
    Mutant(
        "one-promise-too-few",
        "The lease goes on with n - k promises.",
        "A5",
        "single-writer",
        one_too_few,
        "holder-cut-off",
    ),
    Mutant(
        "promises-dated-by-the-newest",
        "Promises date the lease by the newest question among those counted.",
        "A6",
        "single-writer",
        dated_by_the_newest,
        "promised-then-cut",
    ),
    Mutant(
        "vote-and-promise-at-once",
        "A voter promises although its vote against the epoch stands.",
        "votes",
        "fence-before-promote",
        promises_beside_a_vote,
        "frozen-service-behind-a-cut",
    ),
    Mutant(
        "promise-ignored",
        "A failsafe acknowledgement does not prevent a vote or a takeover.",
        "A10",
        "single-writer",
        ignored,
        "promised-then-cut",
    ),
    Mutant(
        "promise-forgotten-on-restart",
        "A restarted agent does not know what it promised.",
        "A16",
        "single-writer",
        forgotten_on_restart,
        "voter-dies-after-its-promise",
    ),
    Mutant(
        "vote-forgotten-on-restart",
        "A restarted agent does not know that its vote may yet commit.",
        "A9",
        "fence-before-promote",
        vote_forgotten_on_restart,
        "voter-dies-after-its-vote",
    ),
    Mutant(
        "lost-folder-forgotten",
        "An agent whose state folder is gone behaves as if it had never said anything.",
        "A16",
        "single-writer",
        loss_forgotten,
        "voter-loses-its-folder",
    ),
    Mutant(
        "voters-of-the-confirmed-record",
        "Promises suffice for the record last confirmed, whatever was sent since.",
        "A5",
        "single-writer",
        confirmed_voters_alone,
        "voters-change-in-the-dark",
    ),
    Mutant(
        "kept-records-not-united",
        "A restarted holder knows only the newest of the records that it sent.",
        "A5",
        "single-writer",
        kept_records_not_united,
        "voters-change-and-the-agent-dies",
    ),
)
