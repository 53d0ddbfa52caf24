"""Mutants of the lease: its dating and expiry, the conditions of its transactions, and the contents of its record."""

from __future__ import annotations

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
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.patching import Patch, everywhere, member, together
from agent.toolkit.instant import Instant


def takeover_wait(seconds: object) -> Patch:
    return member(Terms, "takeover_wait_s", property(seconds))  # type: ignore[arg-type]


def _vacant_since(ctx: Context) -> Instant | None:
    sight = ctx.view.lease.sight
    return None if sight is None or ctx.record is None else sight.since


def dated_by_the_newest() -> Patch:
    real = lease.settle

    def settle(tenure: Tenure, record: LeaseRecord, index: int) -> Tenure | None:
        after = real(tenure, record, index)
        if after is None or after.dated is None or not tenure.attempts or after.dated == tenure.dated:
            return after
        return replace(after, dated=tenure.attempts[-1].sent)

    return everywhere(real, settle)


def no_prior_wait() -> Patch:
    return together(everywhere(records._prior_wait_s, lambda _ctx, _record: 0.0), everywhere(lease.look, _look_at_this_record_alone))


_real_look = lease.look


def _look_at_this_record_alone(sight: lease.ObservedLease | None, record: LeaseRecord, index: int, seen: Instant) -> lease.ObservedLease:
    found = _real_look(sight, record, index, seen)
    wait_s = max(record.terms.takeover_wait_s, record.prior_wait_s)
    return replace(found, wait_s=wait_s, record_wait_s=wait_s)


@mutant("dated-by-the-reply", family="D", violates="single-writer", schedule="late-news")
def dated_by_the_reply() -> Patch:
    """The lease counts from when its commit was confirmed, not from when it was sent."""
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


@mutant("no-drift-margin", family="A15", violates="single-writer", schedule="edge-of-the-clocks")
def no_drift_margin() -> Patch:
    """takeover_wait has no margin for clocks of different rates."""
    return takeover_wait(lambda terms: terms.ttl_s + terms.fence_budget_s)


@mutant("no-fence-budget", family="A15", violates="single-writer", schedule="slow-fence")
def no_fence_budget() -> Patch:
    """takeover_wait leaves no time for the fence."""
    return takeover_wait(lambda terms: terms.ttl_s * (1 + lease.RATE_ERROR) / (1 - lease.RATE_ERROR))


@mutant("takeover-without-lease-index", family="A1", violates="epoch-monotonic", schedule="holder-returns-as-it-is-taken")
def no_lease_index() -> Patch:
    """A takeover does not check that the lease is unchanged."""

    def release(group: str, entry: Entry) -> Transaction:
        return () if entry.session is None else (Operation(Verb.UNLOCK, lease.lease_key(group), session=entry.session),)

    return everywhere(lease._release, release)


@mutant("takeover-without-vote-index", family="votes", violates="quorate-action", schedule="voter-restarts-as-it-is-counted")
def no_vote_index() -> Patch:
    """A takeover does not check the votes it counts."""
    real = lease.takeover

    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        return real(record, session, entry, ())

    return everywhere(real, takeover)


@mutant("renewal-by-set", family="A9", violates="epoch-monotonic")
def renewal_by_set() -> Patch:
    """A renewal checks neither its session nor the previous write."""

    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        return (Operation(Verb.SET, lease.lease_key(record.group), value=lease.encode_record(record)),)

    return everywhere(lease.renewal, renewal)


@mutant("renewal-without-index", family="A14", violates="epoch-monotonic")
def renewal_without_index() -> Patch:
    """A renewal does not check the previous write."""

    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        key = lease.lease_key(record.group)
        return (
            Operation(Verb.CHECK_SESSION, key, session=session),
            Operation(Verb.SET, key, value=lease.encode_record(record)),
        )

    return everywhere(lease.renewal, renewal)


@mutant("unlocked-is-vacant", family="A4", violates="quorate-action", schedule="session-ended-behind-a-cut")
def unlocked_is_vacant() -> Patch:
    """A lease key that no session locks is treated as free."""
    real = Context.__dict__["is_vacancy"].func

    def is_vacancy(ctx: Context) -> bool:
        entry = ctx.view.lease.entry
        return bool(real(ctx)) or (ctx.is_led_by_other and entry is not None and entry.session is None)

    return together(member(Context, "is_vacancy", property(is_vacancy)), member(Context, "vacancy_began", property(_vacant_since)))


@mutant("retries-share-a-name", family="A14", violates="single-writer", schedule="late-news")
def retries_share_a_name() -> Patch:
    """A committed renewal is dated by the newest attempt, as if all attempts had the same nonce."""
    return dated_by_the_newest()


@mutant("restarted-after-a-give-up", family="A7", violates="single-writer", schedule="wish-taken-back")
def vacating_forgotten() -> Patch:
    """A server is restarted and promoted although a release of the lease was sent and may still commit.

    Normally the restart waits for a renewal that reserves its timeline, and that renewal would supersede the release. The reservation is
    therefore removed too.
    """
    real = safeguards.reserved_timeline

    def reserved_timeline(ctx: Context) -> int | None:
        position = ctx.view.service.position
        return real(ctx) or (None if position is None else position.timeline + 1)

    return together(
        member(Tenure, "vacating", property(lambda tenure: tenure.record.state is LeaseState.VACATED)), everywhere(real, reserved_timeline)
    )


@mutant("shorter-ttl-cuts-nothing", family="A11", violates="single-writer", schedule="shorter-terms")
def shorter_cuts_nothing() -> Patch:
    """A shorter ttl does not shorten the leader's own deadline, while the other nodes wait only for the shorter one."""

    def deadline(tenure: Tenure) -> Instant | None:
        committed = tenure.adopted_deadline if tenure.dated is None else tenure.dated.after(tenure.record.terms.ttl_s)
        if tenure.promised is None:
            return committed
        promised = tenure.promised.after(tenure.record.terms.ttl_s)
        return promised if committed is None or committed.boot_ns < promised.boot_ns else committed

    return together(member(Tenure, "deadline", property(deadline)), no_prior_wait())


@mutant("prior-wait-dropped", family="A11", violates="single-writer", schedule="shorter-terms-then-death")
def prior_wait_dropped() -> Patch:
    """After the timeouts are shortened, observers do not wait for the earlier, longer ones."""
    return no_prior_wait()


@mutant("votes-of-any-epoch", family="C3", violates="quorate-action", schedule="vote-of-an-older-epoch")
def votes_of_any_epoch() -> Patch:
    """A vote also counts in later epochs."""

    def counted(record: LeaseRecord, view: View, now: Instant) -> tuple[CountedVote, ...]:
        return tuple(
            CountedVote(voter, view.votes[voter].index)
            for voter in sorted(record.voters)
            if voter in view.votes and view.votes[voter].down and quorum.is_fresh(view.members.get(voter), view.group.renew_s, now)
        )

    return everywhere(quorum.counted_votes, counted)


@mutant("votes-of-the-silent", family="C3", violates="quorate-action", schedule="vote-of-the-dead")
def votes_of_the_silent() -> Patch:
    """A vote counts although its voter has been unreachable for long."""

    def counted(record: LeaseRecord, view: View, _now: Instant) -> tuple[CountedVote, ...]:
        against = {voter: vote for voter, vote in view.votes.items() if vote.down and vote.epoch == record.epoch}
        return tuple(CountedVote(voter, against[voter].index) for voter in sorted(record.voters) if voter in against)

    return everywhere(quorum.counted_votes, counted)


@mutant("votes-from-a-gap", family="C3", violates="quorate-action", schedule="vote-of-who-died-in-a-gap")
def votes_from_a_gap() -> Patch:
    """A vote counts although its voter was last seen before this node could read from the coordinator again."""
    return everywhere(quorum.has_spoken, lambda _member, _since: True)


@mutant("one-vote-too-few", family="votes", violates="quorate-action")
def one_vote_too_few() -> Patch:
    """A takeover needs one vote less than a majority."""

    def has_quorum(ctx: Context) -> bool:
        return ctx.record is not None and len(ctx.votes) >= ctx.record.votes_needed - 1

    return member(Context, "has_quorum", property(has_quorum))


@mutant("takeover-after-half-a-ttl", family="D", violates="single-writer", schedule="holder-cut-off")
def expired_at_once() -> Patch:
    """The lease counts as expired after half the ttl."""

    def stood(ctx: Context) -> bool:
        return ctx.lease_silence_s >= ctx.group.terms.ttl_s / 2

    return member(Context, "has_stood_still", property(stood))


@mutant("time-runs-on-over-changes", family="D", violates="single-writer")
def time_runs_on_over_changes() -> Patch:
    """An observed renewal does not restart the observer's wait."""

    def look(sight: lease.ObservedLease | None, record: LeaseRecord, index: int, seen: Instant) -> lease.ObservedLease:
        found = _real_look(sight, record, index, seen)
        return replace(found, since=sight.since) if sight is not None and sight.epoch == record.epoch else found

    return everywhere(_real_look, look)
