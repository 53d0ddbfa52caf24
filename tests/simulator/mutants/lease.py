"""Mutants of the lease: its dating and expiry, the conditions of its transactions, and the contents of its record."""

from dataclasses import replace

from agent.coordination.coordinator import Snapshot
from agent.decision import lease, records, safeguards
from agent.decision.context import Context
from agent.decision.election import quorum, votes
from agent.decision.lease import CountedVote, HeldLease, LeaseRecord, LeaseState, Terms
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.decision.view import View
from agent.group.commands import lease as lease_writer
from agent.group.context import ExecutorContext
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member


def patch_takeover_wait(compute_wait_s: object) -> Patch:
    return patch_member(Terms, "takeover_wait_s", property(compute_wait_s))  # type: ignore[arg-type]


def _free_since(ctx: Context) -> Instant | None:
    observed_lease = ctx.view.lease.observed_lease
    return None if observed_lease is None or ctx.record is None else observed_lease.since


def date_lease_by_newest_attempt() -> Patch:
    original = lease.reconcile

    def reconcile(held_lease: HeldLease, record: LeaseRecord, index: int) -> HeldLease | None:
        reconciled = original(held_lease, record, index)
        if (
            reconciled is None
            or reconciled.confirmed_sent_at is None
            or not held_lease.attempts
            or reconciled.confirmed_sent_at == held_lease.confirmed_sent_at
        ):
            return reconciled
        return replace(reconciled, confirmed_sent_at=held_lease.attempts[-1].sent_at)

    return patch_everywhere(original, reconcile)


def remove_prior_wait() -> Patch:
    return patch_all(
        patch_everywhere(records._prior_wait_s, lambda _ctx, _record: 0.0), patch_everywhere(lease.observe, _observe_without_earlier_waits)
    )


_original_observe = lease.observe


def _observe_without_earlier_waits(
    observed_lease: lease.ObservedLease | None, record: LeaseRecord, index: int, seen_at: Instant
) -> lease.ObservedLease:
    observed = _original_observe(observed_lease, record, index, seen_at)
    wait_s = max(record.terms.takeover_wait_s, record.prior_wait_s)
    return replace(observed, wait_s=wait_s, record_wait_s=wait_s)


@mutant("dated-by-the-reply", violates="single-writer", schedule="late-news")
def lease_is_dated_by_response() -> Patch:
    """The lease counts from when its commit was confirmed, not from when it was sent."""
    original = lease_writer._apply_commit

    async def apply_commit(tools: ExecutorContext, record: LeaseRecord, index: int, sent_at: Instant) -> None:
        now = tools.clock.now()
        held_lease = tools.runtime_state.held_lease
        if held_lease is not None:
            tools.runtime_state.held_lease = replace(
                held_lease, attempts=tuple(replace(attempt, sent_at=now) for attempt in held_lease.attempts)
            )
        await original(tools, record, index, now)

    original_take_snapshot = GroupRuntimeState.__dict__["apply_snapshot"]

    def take_snapshot(runtime_state: GroupRuntimeState, snapshot: Snapshot, min_index: int, received_at: Instant) -> bool:
        held_lease = runtime_state.held_lease
        if held_lease is not None:
            runtime_state.held_lease = replace(
                held_lease, attempts=tuple(replace(attempt, sent_at=received_at) for attempt in held_lease.attempts)
            )
        return bool(original_take_snapshot(runtime_state, snapshot, min_index, received_at))

    return patch_all(patch_everywhere(original, apply_commit), patch_member(GroupRuntimeState, "apply_snapshot", take_snapshot))


@mutant("no-drift-margin", violates="single-writer", schedule="edge-of-the-clocks")
def no_drift_margin() -> Patch:
    """takeover_wait has no margin for clocks of different rates."""
    return patch_takeover_wait(lambda terms: terms.ttl_s + terms.fence_budget_s)


@mutant("no-fence-budget", violates="single-writer", schedule="slow-fence")
def no_fence_budget() -> Patch:
    """takeover_wait leaves no time for the fence."""
    return patch_takeover_wait(lambda terms: terms.ttl_s * (1 + lease.RATE_ERROR) / (1 - lease.RATE_ERROR))


@mutant("takeover-without-lease-index", violates="epoch-monotonic", schedule="holder-returns-as-it-is-taken")
def takeover_ignores_lease_index() -> Patch:
    """A takeover does not check that the lease is unchanged."""

    def release(group: str, entry: Entry) -> Transaction:
        return () if entry.session is None else (Operation(Verb.UNLOCK, lease.lease_key(group), session=entry.session),)

    return patch_everywhere(lease._check_and_unlock, release)


@mutant("takeover-without-vote-index", violates="quorate-action", schedule="voter-restarts-as-it-is-counted")
def no_vote_index() -> Patch:
    """A takeover does not check the votes it counts."""
    original = lease.takeover_transaction

    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        return original(record, session, entry, ())

    return patch_everywhere(original, takeover)


@mutant("renewal-by-set", violates="epoch-monotonic")
def renewal_by_set() -> Patch:
    """A lease renewal checks neither that its session holds the lock nor that the key is unchanged since the previous write."""

    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        return (Operation(Verb.SET, lease.lease_key(record.group), value=lease.encode_record(record)),)

    return patch_everywhere(lease.renewal_transaction, renewal)


@mutant("renewal-without-index", violates="epoch-monotonic")
def renewal_without_index() -> Patch:
    """A lease renewal does not check that the key is unchanged since the previous write."""

    def renewal(record: LeaseRecord, session: str, index: int) -> Transaction:
        key = lease.lease_key(record.group)
        return (
            Operation(Verb.CHECK_SESSION, key, session=session),
            Operation(Verb.SET, key, value=lease.encode_record(record)),
        )

    return patch_everywhere(lease.renewal_transaction, renewal)


@mutant("unlocked-is-vacant", violates="quorate-action", schedule="session-ended-behind-a-cut")
def unlocked_key_is_free() -> Patch:
    """A lease key that no session locks is treated as free."""
    original = Context.__dict__["is_lease_free"].func

    def is_lease_free(ctx: Context) -> bool:
        entry = ctx.view.lease.entry
        return bool(original(ctx)) or (ctx.is_led_by_other and entry is not None and entry.session is None)

    return patch_all(
        patch_member(Context, "is_lease_free", property(is_lease_free)), patch_member(Context, "lease_free_since", property(_free_since))
    )


@mutant("retries-share-a-name", violates="single-writer", schedule="late-news")
def retries_share_a_nonce() -> Patch:
    """A committed renewal is dated by the newest attempt, as if all attempts had the same nonce."""
    return date_lease_by_newest_attempt()


@mutant("restarted-after-a-give-up", violates="single-writer", schedule="wish-taken-back")
def pending_release_is_forgotten() -> Patch:
    """A server is restarted and promoted although a release of the lease was sent and may still commit.

    Normally the restart waits for a renewal that reserves its timeline and records its position, and that renewal would supersede the
    release. Both are therefore removed too.
    """
    original = safeguards.reserved_timeline

    def reserved_timeline(ctx: Context) -> int | None:
        position = ctx.view.service.position
        return original(ctx) or (None if position is None else position.timeline + 1)

    return patch_all(
        patch_member(HeldLease, "is_releasing", property(lambda held_lease: held_lease.record.state is LeaseState.VACATED)),
        patch_everywhere(original, reserved_timeline),
        patch_everywhere(safeguards.exposes_unrecorded_commits, lambda _: False),
    )


@mutant("shorter-ttl-cuts-nothing", violates="single-writer", schedule="shorter-terms")
def shorter_ttl_keeps_old_deadline() -> Patch:
    """A shorter ttl does not shorten the leader's own deadline, while the other nodes wait only for the shorter one."""

    def deadline(held_lease: HeldLease) -> Instant | None:
        committed = (
            held_lease.adopted_deadline
            if held_lease.confirmed_sent_at is None
            else held_lease.confirmed_sent_at.after(held_lease.record.terms.ttl_s)
        )
        if held_lease.extended_at is None:
            return committed
        extended = held_lease.extended_at.after(held_lease.record.terms.ttl_s)
        return extended if committed is None or committed.boot_ns < extended.boot_ns else committed

    return patch_all(patch_member(HeldLease, "deadline", property(deadline)), remove_prior_wait())


@mutant("prior-wait-dropped", violates="single-writer", schedule="shorter-terms-then-death")
def prior_wait_dropped() -> Patch:
    """After the timeouts are shortened, observers do not wait for the earlier, longer ones."""
    return remove_prior_wait()


@mutant("votes-of-any-epoch", violates="quorate-action", schedule="vote-of-an-older-epoch")
def votes_of_any_epoch() -> Patch:
    """A vote also counts in later epochs."""

    def counted_votes(record: LeaseRecord, view: View, now: Instant) -> tuple[CountedVote, ...]:
        return tuple(
            CountedVote(voter, view.votes[voter].index)
            for voter in sorted(record.voters)
            if voter in view.votes and view.votes[voter].down and quorum.is_fresh(view.members.get(voter), view.group.renew_s, now)
        )

    return patch_everywhere(quorum.counted_votes, counted_votes)


@mutant("votes-of-the-silent", violates="quorate-action", schedule="vote-of-the-dead")
def votes_of_unreachable_voters_count() -> Patch:
    """A vote counts although its voter has been unreachable for long."""

    def counted_votes(record: LeaseRecord, view: View, _now: Instant) -> tuple[CountedVote, ...]:
        down_votes = {voter: vote for voter, vote in view.votes.items() if vote.down and vote.epoch == record.epoch}
        return tuple(CountedVote(voter, down_votes[voter].index) for voter in sorted(record.voters) if voter in down_votes)

    return patch_everywhere(quorum.counted_votes, counted_votes)


@mutant("votes-from-a-gap", violates="quorate-action", schedule="vote-of-who-died-in-a-gap")
def votes_from_before_reconnect_count() -> Patch:
    """A vote counts although its voter was last seen before this node could read from the coordinator again."""
    without_wait = patch_everywhere(votes.has_waited_for_the_leader, lambda _: True)
    return patch_all(patch_everywhere(quorum.has_heartbeat_since, lambda _member, _since: True), without_wait)


@mutant("one-vote-too-few", violates="quorate-action")
def one_vote_too_few() -> Patch:
    """A takeover needs one vote less than a majority."""

    def has_quorum(ctx: Context) -> bool:
        return ctx.record is not None and len(ctx.down_votes) >= ctx.record.votes_needed - 1

    return patch_member(Context, "has_quorum", property(has_quorum))


@mutant("takeover-after-half-a-ttl", violates="single-writer", schedule="holder-cut-off")
def lease_expires_after_half_ttl() -> Patch:
    """The lease counts as expired after half the ttl."""

    def has_wait_elapsed(ctx: Context) -> bool:
        return ctx.lease_unchanged_s >= ctx.group.terms.ttl_s / 2

    return patch_member(Context, "has_takeover_wait_elapsed", property(has_wait_elapsed))


@mutant("time-runs-on-over-changes", violates="single-writer")
def renewal_does_not_restart_wait() -> Patch:
    """A node that sees a lease renewal does not restart its wait for the lease to expire."""

    def observe(observed_lease: lease.ObservedLease | None, record: LeaseRecord, index: int, seen_at: Instant) -> lease.ObservedLease:
        observed = _original_observe(observed_lease, record, index, seen_at)
        return (
            replace(observed, since=observed_lease.since)
            if observed_lease is not None and observed_lease.epoch == record.epoch
            else observed
        )

    return patch_everywhere(_original_observe, observe)
