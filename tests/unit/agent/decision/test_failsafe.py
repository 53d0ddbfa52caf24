from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.decision import failsafe as rules
from agent.decision.election.quorum import votes_needed
from agent.decision.failsafe import VoterState
from agent.decision.lease import Attempt, Debt, HeldLease, LeaseRecord, LeaseState, Receipt, Terms, reconcile, with_attempt
from agent.decision.promise import Promise, PromiseReply, PromiseRequest, StoredPromise
from agent.toolkit.instant import Instant

NOW = Instant(1_000 * 10**9, 700 * 10**9)
TERMS = Terms(2.0, 0.3)
WAIT_S = TERMS.takeover_wait_s
REQUEST = PromiseRequest("pg", 7, "n1", "pg1", WAIT_S)
RECORD = LeaseRecord("pg", "pg1", "life-1", 7, 40, "r40", TERMS, LeaseState.HELD, ("pg1", "pg2", "pg3"), 2)
HELD_LEASE = HeldLease(RECORD, 900, "s", confirmed_sent_at=NOW.after(-3))
UNBOUND_VOTER = VoterState(
    node="pg2",
    is_leader=False,
    highest_epoch=7,
    has_recent_read=True,
    record=RECORD,
    went_back=False,
    has_pending_takeover=False,
    has_pending_vote=False,
    has_lost_state=False,
    voted_out_since=None,
    patience_s=10.0,
)


def at(seconds: float) -> Instant:
    return NOW.after(seconds)


def attempt_for(record: LeaseRecord, ago_s: float = 0.1) -> Attempt:
    return Attempt(record, at(-ago_s))


# ------------------------------------------------------------------ n - k + 1


@pytest.mark.parametrize("n", range(1, 8))
def test_required_promises_leave_too_few_voters_for_a_takeover_quorum(n: int) -> None:
    """Check every set of acknowledging voters, given that a voter never both votes and acknowledges."""
    voters = range(n)
    k = votes_needed(n)
    needed = rules.promises_needed(n, k)
    assert 1 <= needed <= n
    for promised in (set(c) for size in range(needed, n + 1) for c in combinations(voters, size)):
        assert len(set(voters) - promised) < k


@pytest.mark.parametrize("n", range(1, 8))
def test_takeover_quorum_is_possible_with_one_promise_fewer_than_required(n: int) -> None:
    k = votes_needed(n)
    assert n - (rules.promises_needed(n, k) - 1) >= k


@pytest.mark.parametrize(("n", "needed"), [(1, 1), (2, 2), (3, 2), (4, 2), (5, 3), (6, 3), (7, 4)])
def test_number_of_promises_needed_for_each_group_size(n: int, needed: int) -> None:
    assert rules.promises_needed(n, votes_needed(n)) == needed


def test_lease_that_needs_no_votes_is_never_extended() -> None:
    assert rules.extension_start({"a": NOW, "b": NOW}, [(frozenset({"a", "b"}), 0)]) is None


VOTERS = st.frozensets(st.sampled_from("abcdefg"), min_size=1)


@given(st.lists(VOTERS, min_size=1, max_size=3), st.dictionaries(st.sampled_from("abcdefg"), st.integers(0, 5)), st.data())
def test_lease_extension_starts_at_the_latest_time_at_which_promises_block_every_quorum(
    sets: list[frozenset[str]], rounds: dict[str, int], data: st.DataObject
) -> None:
    """This must hold for every record that a takeover could be based on.

    The start is the oldest request counted, and no later one suffices.
    """
    promises = {name: at(number) for name, number in rounds.items()}
    quorums = [(voters, votes_needed(len(voters))) for voters in sets]
    since = rules.extension_start(promises, quorums)

    def suffices(moment: Instant) -> bool:
        bound = {name for name, requested_at in promises.items() if requested_at.boot_ns >= moment.boot_ns}
        return all(len(voters - bound) < k for voters, k in quorums)

    if since is None:
        assert not suffices(at(0))
        return
    assert suffices(since)
    newer = data.draw(st.sampled_from([at(n) for n in range(7)]))
    assert newer.boot_ns <= since.boot_ns or not suffices(newer)


def test_lease_extension_start_takes_the_minimum_of_each_clock_separately() -> None:
    drifted = {"a": Instant(5, 9), "b": Instant(6, 8)}
    assert rules.extension_start(drifted, [(frozenset({"a", "b"}), 1)]) == Instant(5, 8)


# ------------------------------------------------------------------ the leader


def test_lease_is_extended_from_the_send_time_of_the_oldest_promise_needed() -> None:
    """In round 1, pg2 replies and pg3's reply is lost. In round 2, pg3 replies and pg2 is gone."""
    first = rules.with_promise(rules.with_round(HELD_LEASE, at(0)), "pg2", at(0))
    assert (first.extended_at, first.deadline) == (at(0), at(2))
    second = rules.with_round(first, at(0.4))
    assert (second.extended_at, second.last_round_at) == (at(0), at(0.4))
    assert rules.with_promise(second, "pg3", at(0.4)).deadline == at(2.4)
    assert rules.with_promise(second, "stranger", at(0.4)).deadline == at(2)


def test_late_reply_does_not_shorten_the_deadline() -> None:
    held_lease = rules.with_promise(rules.with_round(rules.with_round(HELD_LEASE, at(0)), at(0.4)), "pg2", at(0.4))
    assert rules.with_promise(held_lease, "pg2", at(0)) == held_lease
    assert held_lease.deadline == at(2.4)


def test_leaders_own_promise_suffices_only_if_it_is_the_only_voter() -> None:
    assert rules.with_round(HELD_LEASE, at(0)).deadline == HELD_LEASE.deadline
    alone = replace(HELD_LEASE, record=replace(RECORD, voters=("pg1",), votes_needed=1))
    assert rules.with_round(alone, at(0)).deadline == at(2)
    assert rules.voters_to_contact(alone) == ()


def test_promises_must_suffice_for_both_the_confirmed_and_the_unconfirmed_voter_list() -> None:
    """The reply to a change of the voter list is lost, so the voters of both the old and the new list are asked."""
    undecided = with_attempt(HELD_LEASE, attempt_for(replace(RECORD, sequence=41, nonce="r41", voters=("pg1",), votes_needed=1)))
    assert rules.voters_to_contact(undecided) == ("pg2", "pg3")
    assert rules.with_round(undecided, at(0)).extended_at is None
    grown = with_attempt(HELD_LEASE, attempt_for(replace(RECORD, nonce="r41", voters=("pg1", "pg2", "pg3", "pg4", "pg5"), votes_needed=3)))
    assert rules.voters_to_contact(grown) == ("pg2", "pg3", "pg4", "pg5")
    partial = rules.with_promise(rules.with_round(grown, at(0)), "pg2", at(0))
    assert partial.extended_at is None, "2 of 3 are enough, 2 of 5 are not"
    assert rules.promise_count(partial) == (2, 3)
    assert rules.with_promise(partial, "pg5", at(0)).extended_at == at(0)
    new_voters_only = rules.with_promise(rules.with_promise(rules.with_round(grown, at(0)), "pg4", at(0)), "pg5", at(0))
    assert new_voters_only.extended_at is None, "of the three confirmed voters, only the leader has acknowledged"


def test_shorter_ttl_shortens_the_extended_deadline_once_it_is_sent() -> None:
    held_lease = rules.with_promise(rules.with_round(HELD_LEASE, at(0)), "pg2", at(0))
    assert with_attempt(held_lease, attempt_for(replace(RECORD, nonce="x", terms=Terms(0.5, 0.3)))).deadline == at(0.5)
    assert with_attempt(held_lease, attempt_for(replace(RECORD, nonce="x", terms=Terms(9.0, 0.3)))).deadline == at(2)


def test_sending_a_release_discards_all_promises() -> None:
    held_lease = rules.with_promise(rules.with_round(HELD_LEASE, at(0)), "pg2", at(0))
    released = with_attempt(held_lease, attempt_for(replace(RECORD, nonce="v", state=LeaseState.VACATED)))
    assert (released.deadline, released.promises) == (HELD_LEASE.deadline, ())
    assert rules.with_promise(released, "pg3", at(0.5)) == released


def test_committed_renewal_keeps_the_promises_and_the_later_deadline_applies() -> None:
    renewed = replace(RECORD, sequence=41, nonce="r41")
    held_lease = with_attempt(rules.with_promise(rules.with_round(HELD_LEASE, at(0)), "pg2", at(0)), Attempt(renewed, at(-1)))
    settled = reconcile(held_lease, renewed, 901)
    assert settled is not None
    assert (settled.deadline, settled.is_extended_by_promises) == (at(2), True)
    newer = replace(settled, confirmed_sent_at=at(1))
    assert (newer.deadline, newer.is_extended_by_promises) == (at(3), False)
    assert reconcile(held_lease, replace(renewed, epoch=8), 902) is None


def test_failsafe_request_carries_the_longest_takeover_wait_that_may_apply() -> None:
    longer = attempt_for(replace(RECORD, sequence=41, nonce="x", terms=Terms(6.0, 0.3)))
    request = rules.build_request(with_attempt(HELD_LEASE, longer), "n2")
    assert request == PromiseRequest("pg", 7, "n2", "pg1", Terms(6.0, 0.3).takeover_wait_s, knows_conditions=True)
    shortened = replace(HELD_LEASE, record=replace(RECORD, prior_wait_s=60.0))
    assert rules.build_request(shortened, "n2").wait_s == 60.0


# ------------------------------------------------------------------ the voter


def test_voter_without_a_pending_vote_or_takeover_promises() -> None:
    assert rules.refusal_reason(REQUEST, UNBOUND_VOTER, NOW) == ""


def test_voter_that_cannot_read_the_coordinator_promises_based_on_its_last_read() -> None:
    older = replace(UNBOUND_VOTER, has_recent_read=False, record=replace(RECORD, epoch=6, holder="pg3"), highest_epoch=6)
    assert rules.refusal_reason(REQUEST, older, NOW) == ""
    assert rules.refusal_reason(REQUEST, replace(UNBOUND_VOTER, has_recent_read=False, record=None, highest_epoch=0), NOW) == ""


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"node": "pg1"}, "own name"),
        ({"has_duplicate_name": True}, "another agent"),
        ({"is_leader": True}, "holds a lease itself"),
        ({"highest_epoch": 8}, "epoch 8"),
        ({"went_back": True}, "went back"),
        ({"record": replace(RECORD, epoch=6)}, "different leader or epoch"),
        ({"record": replace(RECORD, holder="pg3")}, "different leader or epoch"),
        ({"record": replace(RECORD, holder="pg3"), "has_recent_read": False}, "different leader or epoch"),
        ({"record": replace(RECORD, state=LeaseState.VACATED)}, "released"),
        ({"record": replace(RECORD, state=LeaseState.VACATED, debts=(Debt(6, "pg3", 1.0),)), "has_recent_read": False}, "released"),
        ({"has_lost_state": True}, "state directory"),
        ({"has_pending_takeover": True}, "take the lease"),
        ({"has_pending_vote": True}, "vote"),
        ({"voted_out_since": NOW.after(-10.1)}, "patience"),
    ],
)
def test_voter_refuses_a_promise_with_the_reason(changes: dict[str, object], reason: str) -> None:
    assert reason in rules.refusal_reason(REQUEST, replace(UNBOUND_VOTER, **changes), NOW)  # type: ignore[arg-type]


def test_voter_promises_for_an_unusable_leader_until_patience_has_passed() -> None:
    assert rules.refusal_reason(REQUEST, replace(UNBOUND_VOTER, voted_out_since=NOW.after(-9.9)), NOW) == ""


def test_voter_refuses_if_the_leaders_commits_wait_for_a_healthy_standby() -> None:
    """Regression test: a leader reached neither Consul nor its standby, so no commit completed, but a witness kept extending its lease."""
    waiting = replace(REQUEST, awaits=("pg2",))
    assert "healthy standby" in rules.refusal_reason(waiting, replace(UNBOUND_VOTER, standbys=frozenset({"pg2"})), NOW)
    assert rules.refusal_reason(waiting, replace(UNBOUND_VOTER, standbys=frozenset({"pg3"})), NOW) == ""
    assert rules.refusal_reason(waiting, replace(UNBOUND_VOTER, standbys=frozenset({"pg2"}), has_recent_read=False), NOW) == ""


def test_promise_lasts_for_the_longest_wait_that_any_node_uses() -> None:
    def wait_s(
        request_wait_s: float = 1.0, before: Promise | None = None, record: LeaseRecord | None = None, local_terms: Terms = TERMS
    ) -> float:
        return rules.new_promise(replace(REQUEST, wait_s=request_wait_s), before, local_terms, record, NOW).wait_s

    assert wait_s() == WAIT_S
    assert wait_s(request_wait_s=9.0) == 9.0
    assert wait_s(local_terms=Terms(6.0, 0.3)) == Terms(6.0, 0.3).takeover_wait_s
    assert wait_s(record=replace(RECORD, prior_wait_s=30.0)) == 30.0
    assert wait_s(record=replace(RECORD, terms=Terms(8.0, 0.3))) == Terms(8.0, 0.3).takeover_wait_s
    assert wait_s(before=Promise(7, "pg1", 20.0, NOW.after(-19))) == 20.0, "the earlier, longer wait may still apply"
    assert wait_s(before=Promise(7, "pg1", 20.0, NOW.after(-21))) == WAIT_S


def test_promise_outlasts_the_extended_deadline_with_fencing_and_clock_drift() -> None:
    """The wait includes fence_budget, and allows for a holder whose clock is 1 % slow and a voter whose clock is 1 % fast."""
    promise = rules.new_promise(REQUEST, None, TERMS, None, NOW)
    fenced_at_s = (TERMS.ttl_s + TERMS.fence_budget_s) / 0.99
    assert rules.is_in_force(promise, TERMS, None, NOW.after(fenced_at_s * 1.01 - 0.001))
    assert not rules.is_in_force(promise, TERMS, None, NOW.after(promise.wait_s + 1e-6))
    assert rules.is_in_force(promise, Terms(9.0, 0.3), None, NOW.after(promise.wait_s)), "longer local timeouts count too"
    slow_raw = Instant(NOW.boot_ns + 10**12, NOW.raw_ns + 10**9)
    assert rules.is_in_force(promise, TERMS, None, slow_raw), "the wait must have passed on both clocks"


@pytest.mark.parametrize(("epoch", "is_covered"), [(6, True), (7, True), (8, False)])
def test_promise_covers_its_epoch_and_earlier_ones(epoch: int, is_covered: bool) -> None:
    assert rules.covers_epoch(Promise(7, "pg1", 1.0, NOW), epoch) is is_covered
    assert rules.covers_epoch(Promise(None, "", 1.0, NOW), epoch)


def test_only_a_release_of_the_promised_epoch_ends_the_promise() -> None:
    promise = Promise(7, "pg1", 1.0, NOW)
    released = replace(RECORD, state=LeaseState.VACATED)
    assert rules.is_ended_by(promise, released, "pg2")
    assert not rules.is_ended_by(promise, RECORD, "pg2")
    assert not rules.is_ended_by(promise, replace(released, epoch=8), "pg2")
    assert not rules.is_ended_by(promise, replace(RECORD, epoch=8, holder="pg2"), "pg2"), "a takeover that committed late (A9)"


def test_fencing_confirmation_ends_the_promise_once_a_later_epoch_is_read() -> None:
    promise = Promise(7, "pg1", 1.0, NOW)
    later = replace(RECORD, epoch=8, holder="pg2")
    receipt = Receipt(7, "boot-1", ("n1",))
    assert rules.is_ended_by(promise, later, "pg3", {"pg1": receipt})
    assert not rules.is_ended_by(promise, later, "pg3", {"pg2": receipt}), "it is from another node"
    assert not rules.is_ended_by(promise, later, "pg3", {"pg1": replace(receipt, epoch=6)}), "it is for an earlier epoch"
    assert not rules.is_ended_by(promise, RECORD, "pg3", {"pg1": receipt}), "the last read still shows the promised epoch"


def test_promise_assumed_after_state_loss_ends_once_the_lease_is_released_or_held_locally() -> None:
    unknown = Promise(None, "", 1.0, NOW)
    assert unknown.stored_form is None
    assert not rules.is_ended_by(unknown, RECORD, "pg2")
    assert rules.is_ended_by(unknown, RECORD, "pg1")
    assert rules.is_ended_by(unknown, replace(RECORD, state=LeaseState.VACATED), "pg2")


def test_stored_promise_has_no_timestamp() -> None:
    assert Promise(7, "pg1", 1.0, NOW).stored_form == Promise(7, "pg1", 1.0, at(9)).stored_form == StoredPromise(7, "pg1", 1.0)


@pytest.mark.parametrize("change", [{"member": "pg3"}, {"group": "other"}, {"epoch": 8}, {"nonce": "n0"}])
def test_reply_must_match_the_member_group_epoch_and_nonce_of_the_request(change: dict[str, object]) -> None:
    reply = PromiseReply("pg2", "pg", 7, "n1", promised=True)
    assert reply.is_reply_to(REQUEST, "pg2")
    assert not replace(reply, **change).is_reply_to(REQUEST, "pg2")  # type: ignore[arg-type]


# ------------------------------------------------------------------ records that the leader stores on disk


def test_renewal_without_failsafe_changes_needs_no_disk_write() -> None:
    stored = rules.records_to_store_before((), RECORD)
    assert stored == (RECORD,)
    assert rules.records_to_store_before(stored, replace(RECORD, sequence=41, nonce="r41", sync_set=("pg2",), cause="x")) == stored
    assert rules.records_to_store_after(stored, replace(HELD_LEASE, record=replace(RECORD, sequence=41, nonce="r41"))) is stored


@pytest.mark.parametrize(
    "change",
    [{"voters": ("pg1", "pg2")}, {"votes_needed": 1}, {"terms": Terms(9.0, 0.3)}, {"paused": True}, {"prior_wait_s": 9.0}],
)
def test_record_that_changes_failsafe_settings_stays_on_disk_until_its_outcome_is_known(change: dict[str, object]) -> None:
    changed = replace(RECORD, sequence=41, nonce="r41", **change)  # type: ignore[arg-type]
    stored = rules.records_to_store_before((RECORD,), changed)
    assert stored == (RECORD, changed)
    assert rules.records_to_store_after(stored, replace(HELD_LEASE, attempts=(attempt_for(changed),))) == stored
    assert rules.records_to_store_after(stored, replace(HELD_LEASE, record=changed)) == (changed,)
    assert rules.records_to_store_before(stored, replace(RECORD, epoch=8)) == (replace(RECORD, epoch=8),)


def test_restarted_agent_restores_its_lease_from_disk_and_the_watchdog_deadline() -> None:
    shorter = replace(RECORD, sequence=41, nonce="r41", terms=Terms(0.5, 0.3), voters=("pg1", "pg4"), votes_needed=1)
    held_lease = rules.restored_lease((RECORD, shorter), "pg1", at(1.5), NOW)
    assert held_lease is not None
    assert (held_lease.epoch, held_lease.index, held_lease.confirmed_sent_at, held_lease.last_sequence) == (7, 0, None, 41)
    assert held_lease.deadline == at(0), "the shorter ttl, from the earliest moment at which it may have been sent"
    assert rules.voters_to_contact(held_lease) == ("pg2", "pg3", "pg4")
    plain = rules.restored_lease((RECORD,), "pg1", at(1.5), NOW)
    assert plain is not None
    assert plain.deadline == at(1.5)
    assert rules.with_promise(rules.with_round(plain, at(1)), "pg3", at(1)).deadline == at(3)


@pytest.mark.parametrize(
    "stored",
    [
        (),
        (replace(RECORD, holder="pg2"),),
        (replace(RECORD, paused=True),),
        (RECORD, replace(RECORD, nonce="v", state=LeaseState.VACATED)),
        (RECORD, replace(RECORD, epoch=8)),
    ],
)
def test_lease_is_not_restored_from_unsuitable_stored_records(stored: tuple[LeaseRecord, ...]) -> None:
    assert rules.restored_lease(stored, "pg1", at(1.5), NOW) is None


def test_saved_lease_record_newer_than_the_coordinators_counts_as_a_pending_write() -> None:
    later = replace(RECORD, sequence=41, nonce="r41", voters=("pg1", "pg4"))
    assert rules.restored_attempts((RECORD, later), RECORD, at(1.5)) == (Attempt(later, at(-0.5)),)
    assert rules.restored_attempts((RECORD, later), replace(RECORD, sequence=42), at(1.5)) == ()
    assert rules.restored_attempts((replace(later, epoch=6),), RECORD, at(1.5)) == ()
