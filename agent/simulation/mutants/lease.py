"""Mutants of the lease: its dating and expiry, the conditions of its transactions, and the contents of its record."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.coordination.coordinator import Snapshot
from agent.decision import lease, quorum, records, safeguards
from agent.decision.context import Context
from agent.decision.lease import CountedVote, LeaseRecord, LeaseState, Tenure, Terms
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.decision.view import View
from agent.group.commands import lease as lease_writer
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import everywhere, member, together
from agent.toolkit.instant import Instant


def dated_by_the_reply() -> AbstractContextManager[None]:
    real = lease_writer._hold

    async def hold(tools: ExecutorContext, record: LeaseRecord, index: int, sent: Instant) -> None:
        now = tools.clock.now()
        tenure = tools.knowledge.tenure
        if tenure is not None:
            tools.knowledge.tenure = replace(tenure, attempts=tuple(replace(a, sent=now) for a in tenure.attempts))
        await real(tools, record, index, now)

    real_settle = GroupRuntimeState.__dict__["take_snapshot"]

    def take_snapshot(knowledge: GroupRuntimeState, snapshot: Snapshot, floor: int, arrived: Instant) -> bool:
        tenure = knowledge.tenure
        if tenure is not None:
            knowledge.tenure = replace(tenure, attempts=tuple(replace(a, sent=arrived) for a in tenure.attempts))
        return bool(real_settle(knowledge, snapshot, floor, arrived))

    return together(everywhere(real, hold), member(GroupRuntimeState, "take_snapshot", take_snapshot))


def takeover_wait(seconds: object) -> AbstractContextManager[None]:
    return member(Terms, "takeover_wait_s", property(seconds))  # type: ignore[arg-type]


def no_drift_margin() -> AbstractContextManager[None]:
    return takeover_wait(lambda terms: terms.ttl_s + terms.fence_budget_s)


def no_fence_budget() -> AbstractContextManager[None]:
    return takeover_wait(lambda terms: terms.ttl_s * (1 + lease.RATE_ERROR) / (1 - lease.RATE_ERROR))


def no_lease_index() -> AbstractContextManager[None]:
    def release(group: str, entry: Entry) -> Transaction:
        return () if entry.session is None else (Operation(Verb.UNLOCK, lease.lease_key(group), session=entry.session),)

    return everywhere(lease._release, release)


def no_vote_index() -> AbstractContextManager[None]:
    real = lease.takeover

    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        return real(record, session, entry, ())

    return everywhere(real, takeover)


def renewal_by_set() -> AbstractContextManager[None]:
    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        return (Operation(Verb.SET, lease.lease_key(record.group), value=lease.encode_record(record)),)

    return everywhere(lease.renewal, renewal)


def renewal_without_index() -> AbstractContextManager[None]:
    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        key = lease.lease_key(record.group)
        return (
            Operation(Verb.CHECK_SESSION, key, session=session),
            Operation(Verb.SET, key, value=lease.encode_record(record)),
        )

    return everywhere(lease.renewal, renewal)


def unlocked_is_vacant() -> AbstractContextManager[None]:
    real = Context.__dict__["is_vacancy"].func

    def is_vacancy(ctx: Context) -> bool:
        entry = ctx.view.lease.entry
        return bool(real(ctx)) or (ctx.is_led_by_other and entry is not None and entry.session is None)

    return together(member(Context, "is_vacancy", property(is_vacancy)), member(Context, "vacancy_began", property(_vacant_since)))


def _vacant_since(ctx: Context) -> Instant | None:
    sight = ctx.view.lease.sight
    return None if sight is None or ctx.record is None else sight.since


def dated_by_the_newest() -> AbstractContextManager[None]:
    real = lease.settle

    def settle(tenure: Tenure, record: LeaseRecord, index: int) -> Tenure | None:
        after = real(tenure, record, index)
        if after is None or after.dated is None or not tenure.attempts or after.dated == tenure.dated:
            return after
        return replace(after, dated=tenure.attempts[-1].sent)

    return everywhere(real, settle)


def vacating_forgotten() -> AbstractContextManager[None]:
    """And promoted: of itself a restart waits for a renewal, which would end the give-up, because its number has to be reserved."""
    real = safeguards.reserved_timeline

    def reserved_timeline(ctx: Context) -> int | None:
        position = ctx.view.service.position
        return real(ctx) or (None if position is None else position.timeline + 1)

    return together(
        member(Tenure, "vacating", property(lambda tenure: tenure.record.state is LeaseState.VACATED)), everywhere(real, reserved_timeline)
    )


def shorter_cuts_nothing() -> AbstractContextManager[None]:
    def deadline(tenure: Tenure) -> Instant | None:
        committed = tenure.adopted_deadline if tenure.dated is None else tenure.dated.after(tenure.record.terms.ttl_s)
        if tenure.promised is None:
            return committed
        promised = tenure.promised.after(tenure.record.terms.ttl_s)
        return promised if committed is None or committed.boot_ns < promised.boot_ns else committed

    return together(member(Tenure, "deadline", property(deadline)), no_prior_wait())


def no_prior_wait() -> AbstractContextManager[None]:
    return together(everywhere(records._prior_wait_s, lambda _ctx, _record: 0.0), everywhere(lease.look, _look_at_this_record_alone))


_real_look = lease.look


def _look_at_this_record_alone(sight: lease.ObservedLease | None, record: LeaseRecord, index: int, seen: Instant) -> lease.ObservedLease:
    found = _real_look(sight, record, index, seen)
    wait_s = max(record.terms.takeover_wait_s, record.prior_wait_s)
    return replace(found, wait_s=wait_s, record_wait_s=wait_s)


def votes_of_any_epoch() -> AbstractContextManager[None]:
    def counted(record: LeaseRecord, view: View, now: Instant) -> tuple[CountedVote, ...]:
        return tuple(
            CountedVote(voter, view.votes[voter].index)
            for voter in sorted(record.voters)
            if voter in view.votes and view.votes[voter].down and quorum.is_fresh(view.members.get(voter), view.group.renew_s, now)
        )

    return everywhere(quorum.counted_votes, counted)


def votes_of_the_silent() -> AbstractContextManager[None]:
    def counted(record: LeaseRecord, view: View, _now: Instant) -> tuple[CountedVote, ...]:
        against = {voter: vote for voter, vote in view.votes.items() if vote.down and vote.epoch == record.epoch}
        return tuple(CountedVote(voter, against[voter].index) for voter in sorted(record.voters) if voter in against)

    return everywhere(quorum.counted_votes, counted)


def votes_from_a_gap() -> AbstractContextManager[None]:
    return everywhere(quorum.has_spoken, lambda _member, _since: True)


def one_vote_too_few() -> AbstractContextManager[None]:
    def has_quorum(ctx: Context) -> bool:
        return ctx.record is not None and len(ctx.votes) >= ctx.record.votes_needed - 1

    return member(Context, "has_quorum", property(has_quorum))


def expired_at_once() -> AbstractContextManager[None]:
    def stood(ctx: Context) -> bool:
        return ctx.lease_silence_s >= ctx.group.terms.ttl_s / 2

    return member(Context, "has_stood_still", property(stood))


def time_runs_on_over_changes() -> AbstractContextManager[None]:
    def look(sight: lease.ObservedLease | None, record: LeaseRecord, index: int, seen: Instant) -> lease.ObservedLease:
        found = _real_look(sight, record, index, seen)
        return replace(found, since=sight.since) if sight is not None and sight.epoch == record.epoch else found

    return everywhere(_real_look, look)


MUTANTS = (
    Mutant(
        "dated-by-the-reply",
        "The lease is dated by when its commit was heard of, not by when it was sent.",
        "D",
        "single-writer",
        dated_by_the_reply,
        "late-news",
    ),
    Mutant(
        "no-drift-margin",
        "takeover_wait has no margin for clocks of different rates.",
        "A15",
        "single-writer",
        no_drift_margin,
        "edge-of-the-clocks",
    ),
    Mutant("no-fence-budget", "takeover_wait leaves no time for the fence.", "A15", "single-writer", no_fence_budget, "slow-fence"),
    Mutant(
        "takeover-without-lease-index",
        "A takeover does not check that the lease is as it was seen.",
        "A1",
        "epoch-monotonic",
        no_lease_index,
        "holder-returns-as-it-is-taken",
    ),
    Mutant(
        "takeover-without-vote-index",
        "A takeover does not check the votes it counts.",
        "votes",
        "quorate-action",
        no_vote_index,
        "voter-restarts-as-it-is-counted",
    ),
    Mutant("renewal-by-set", "A renewal checks neither its session nor what was written last.", "A9", "epoch-monotonic", renewal_by_set),
    Mutant("renewal-without-index", "A renewal does not check what was written last.", "A14", "epoch-monotonic", renewal_without_index),
    Mutant(
        "unlocked-is-vacant",
        "A key that no session locks is taken for vacant.",
        "A4",
        "quorate-action",
        unlocked_is_vacant,
        "session-ended-behind-a-cut",
    ),
    Mutant(
        "retries-share-a-name",
        "What was found is dated by the newest attempt, as if all had one nonce.",
        "A14",
        "single-writer",
        dated_by_the_newest,
        "late-news",
    ),
    Mutant(
        "restarted-after-a-give-up",
        "A service is started again and promoted although `vacated` was sent and may commit.",
        "A7",
        "single-writer",
        vacating_forgotten,
        "wish-taken-back",
    ),
    Mutant(
        "shorter-ttl-cuts-nothing",
        "A shorter ttl leaves the holder's own deadline as it was, and others wait for the shorter one alone.",
        "A11",
        "single-writer",
        shorter_cuts_nothing,
        "shorter-terms",
    ),
    Mutant(
        "prior-wait-dropped",
        "After the timeouts are shortened, observers do not wait for the earlier, longer ones.",
        "A11",
        "single-writer",
        no_prior_wait,
        "shorter-terms-then-death",
    ),
    Mutant(
        "votes-of-any-epoch",
        "A vote counts against a later epoch, too.",
        "C3",
        "quorate-action",
        votes_of_any_epoch,
        "vote-of-an-older-epoch",
    ),
    Mutant(
        "votes-of-the-silent",
        "A vote counts although its voter has not been heard for long.",
        "C3",
        "quorate-action",
        votes_of_the_silent,
        "vote-of-the-dead",
    ),
    Mutant(
        "votes-from-a-gap",
        "A vote counts although its voter was last heard before this node could read again.",
        "C3",
        "quorate-action",
        votes_from_a_gap,
        "vote-of-who-died-in-a-gap",
    ),
    Mutant("one-vote-too-few", "One vote less than a majority takes the lease over.", "votes", "quorate-action", one_vote_too_few),
    Mutant(
        "takeover-after-half-a-ttl",
        "The lease counts as run out after ttl/2.",
        "D",
        "single-writer",
        expired_at_once,
        "holder-cut-off",
    ),
    Mutant(
        "time-runs-on-over-changes",
        "An observed renewal does not restart the observer's wait.",
        "D",
        "single-writer",
        time_runs_on_over_changes,
    ),
)
