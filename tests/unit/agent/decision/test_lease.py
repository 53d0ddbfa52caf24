"""Tests of the lease's record, time limits and transactions. The encoding is also tested with Hypothesis."""

import json
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.decision import lease
from agent.decision.lease import (
    MAX_ATTEMPTS,
    Attempt,
    CountedVote,
    Debt,
    HeldLease,
    LeaseRecord,
    LeaseState,
    ObservedLease,
    Position,
    Promotion,
    Terms,
    UnreadableRecord,
    decode_record,
    encode_record,
    is_expired,
    observe,
    reconcile,
    with_attempt,
    without_attempt,
)
from agent.decision.lease_record import CompleteServer
from agent.decision.transaction import Entry, Operation, Verb
from agent.toolkit.instant import Instant

MINIMAL_RECORD = LeaseRecord("pg", "a", "boot-1", 3, 7, "n7", Terms(5.0, 0.5), LeaseState.HELD, ("a", "b", "c"), 2)
FULL_RECORD = replace(
    MINIMAL_RECORD,
    state=LeaseState.VACATED,
    sync_set=("b",),
    promotions=(Promotion(2, "b", 2, 1, 4096), Promotion(3, "a", 3, 2, 8192)),
    paused=True,
    heir="b",
    final_position=Position(3, 9000),
    wrote_to=Position(3, 8800),
    had_all=("pg1", "pg2"),
    debts=(Debt(2, "b", 5.6),),
    system_identifier="7300000000000000000",
    cause="switched over",
)
ZERO = Instant(0, 0)


# ---------------------------------------------------------------------------------------------------- timeouts and the record


def test_takeover_wait_is_ttl_plus_fence_budget_with_clock_drift() -> None:
    assert Terms(5.0, 0.5).takeover_wait_s == pytest.approx(5.5 * 1.01 / 0.99)


@pytest.mark.parametrize(
    ("record", "is_free"),
    [
        (MINIMAL_RECORD, False),
        (replace(MINIMAL_RECORD, state=LeaseState.VACATED), True),
        (replace(MINIMAL_RECORD, state=LeaseState.VACATED, debts=(Debt(2, "b", 5.6),)), False),
        (replace(MINIMAL_RECORD, debts=(Debt(2, "b", 5.6),)), False),
    ],
)
def test_lease_is_cleanly_released_only_without_a_pending_fencing_wait(record: LeaseRecord, is_free: bool) -> None:
    assert record.is_cleanly_released is is_free


@pytest.mark.parametrize("record", [MINIMAL_RECORD, FULL_RECORD, replace(MINIMAL_RECORD, sync_set=())])
def test_record_survives_encoding_and_decoding(record: LeaseRecord) -> None:
    assert decode_record(encode_record(record)) == record


names = st.text(max_size=20)
integers = st.integers(0, 2**63)
seconds = st.floats(0, 1e6)
records = st.builds(
    LeaseRecord,
    group=names,
    holder=names,
    incarnation=names,
    epoch=integers,
    sequence=integers,
    nonce=names,
    terms=st.builds(Terms, seconds, seconds),
    state=st.sampled_from(LeaseState),
    voters=st.lists(names, max_size=4).map(tuple),
    votes_needed=integers,
    sync_set=st.none() | st.lists(names, max_size=4).map(tuple),
    promotions=st.lists(st.builds(Promotion, integers, names, integers, integers, integers), max_size=3).map(tuple),
    paused=st.booleans(),
    heir=st.none() | names,
    final_position=st.none() | st.builds(Position, integers, integers),
    wrote_to=st.none() | st.builds(Position, integers, integers),
    required=st.none() | st.builds(Position, integers, integers),
    debts=st.lists(st.builds(Debt, integers, names, seconds, names, names), max_size=4).map(tuple),
    system_identifier=st.none() | names,
    cause=names,
    complete_servers=st.none() | st.lists(st.builds(CompleteServer, names, names, names), max_size=3).map(tuple),
)


@given(records)
def test_any_record_survives_encoding_and_decoding(record: LeaseRecord) -> None:
    assert decode_record(encode_record(record)) == record


def damaged(**changes: Any) -> bytes:
    return json.dumps(json.loads(encode_record(FULL_RECORD)) | changes).encode()


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"\xff\xfe",
        b"no json",
        b"[]",
        b"7",
        b"{}",
        b'{"protocol": 1}',
        b"[" * 100_000,
        damaged(protocol=4),
        damaged(protocol=0),
        damaged(protocol=True),
        damaged(forced_epochs=["7"]),
        damaged(shared=None),
        damaged(epoch="3"),
        damaged(epoch=True),
        damaged(epoch=3.5),
        damaged(holder=None),
        damaged(state="lost"),
        damaged(voters="abc"),
        damaged(voters=[1]),
        damaged(paused="false"),
        damaged(paused=0),
        damaged(ttl_s="5"),
        damaged(ttl_s=True),
        damaged(ttl_s=-1),
        damaged(ttl_s=float("nan")),
        damaged(ttl_s=float("inf")),
        damaged(ttl_s=10**400),
        damaged(fence_budget_s=None),
        damaged(final_position=[]),
        damaged(final_position=[1, 2, 3]),
        damaged(wrote_to=[3]),
        damaged(required=[3]),
        damaged(debts=[[1]]),
        damaged(debts=[[1, "b", float("nan"), "", ""]]),
        damaged(promotions=[[1]]),
        damaged(promotions=[[1, "a", 1, 1, 1, 1]]),
        damaged(sync_set=7),
        damaged(heir=7),
        damaged(system_identifier=7),
    ],
    ids=lambda value: value[:40].decode("latin-1"),
)
def test_invalid_record_raises_unreadable_record(value: bytes) -> None:
    with pytest.raises(UnreadableRecord):
        decode_record(value)


@given(
    st.binary(max_size=200)
    | st.recursive(st.none() | st.integers() | st.text(), st.lists, max_leaves=5).map(lambda v: json.dumps(v).encode())
)
def test_arbitrary_bytes_raise_unreadable_record(value: bytes) -> None:
    with pytest.raises(UnreadableRecord):
        decode_record(value)


@given(
    st.sampled_from(sorted(json.loads(encode_record(FULL_RECORD)))),
    st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.lists(st.integers()),
)
def test_record_with_one_changed_field_is_either_valid_or_unreadable(name: str, value: object) -> None:
    try:
        record = decode_record(damaged(**{name: value}))
    except UnreadableRecord:
        return
    assert decode_record(encode_record(record)) == record


def test_keys_are_distinct_and_only_history_is_outside_the_group_prefix() -> None:
    assert lease.group_prefix("pg") == "pg/"
    keys = [
        lease.lease_key("pg"),
        lease.vote_key("pg", "a"),
        lease.member_key("pg", "a"),
        lease.bootstrap_key("pg", "a"),
        lease.receipt_key("pg", "a"),
        lease.intent_key("pg", "a"),
    ]
    assert not lease.history_key("pg", 3).startswith(lease.group_prefix("pg")), "every iteration reads the group's prefix"
    assert all(key.startswith(lease.group_prefix("pg")) for key in keys)
    assert len(set(keys)) == len(keys)
    assert lease.history_key("pg", 9) < lease.history_key("pg", 10)


# ---------------------------------------------------------------------------------------------------- the leader


def attempt(sequence: int, sent_s: float, ttl_s: float = 5.0, state: LeaseState = LeaseState.HELD) -> Attempt:
    return Attempt(
        replace(MINIMAL_RECORD, sequence=sequence, nonce=f"n{sequence}", terms=Terms(ttl_s, 0.5), state=state), ZERO.after(sent_s)
    )


HELD = HeldLease(MINIMAL_RECORD, 100, "session", ZERO)
ADOPTED = HeldLease(MINIMAL_RECORD, 100, "session", None, adopted_deadline=ZERO.after(4))


def test_the_deadline_counts_from_when_the_confirmed_write_was_sent() -> None:
    assert HELD.deadline == ZERO.after(5)
    assert HELD.epoch == 3


def test_pending_renewal_does_not_extend_the_deadline() -> None:
    assert with_attempt(HELD, attempt(8, 1)).deadline == ZERO.after(5)


def test_unconfirmed_ttl_change_can_shorten_the_deadline_but_not_extend_it() -> None:
    """The shorter ttl counts from when it was sent. No node can see it earlier, and the last renewal may be older than the new ttl."""
    assert with_attempt(HELD, attempt(8, 1, ttl_s=2)).deadline == ZERO.after(3)
    assert with_attempt(HELD, attempt(8, 4, ttl_s=2)).deadline == ZERO.after(5)
    promised = replace(HELD, extended_at=ZERO.after(3))
    assert with_attempt(promised, attempt(8, 1, ttl_s=2)).deadline == ZERO.after(5), "the voters acknowledged after it was sent"
    assert with_attempt(HELD, attempt(8, 1, ttl_s=9)).deadline == ZERO.after(5)


def test_lease_without_a_confirmed_renewal_has_the_adopted_deadline_or_none() -> None:
    assert ADOPTED.deadline == ZERO.after(4)
    assert replace(ADOPTED, adopted_deadline=None).deadline is None
    assert with_attempt(replace(ADOPTED, adopted_deadline=None), attempt(8, 1)).deadline is None


def test_shorter_ttl_also_shortens_an_adopted_deadline() -> None:
    assert with_attempt(ADOPTED, attempt(8, 1, ttl_s=1)).deadline == ZERO.after(2)
    assert with_attempt(ADOPTED, attempt(8, 1)).deadline == ZERO.after(4)


def test_last_sequence_and_send_time_are_those_of_the_newest_attempt() -> None:
    assert (HELD.last_sequence, HELD.last_sent_at) == (7, ZERO)
    sent = with_attempt(with_attempt(HELD, attempt(8, 1)), attempt(9, 2))
    assert (sent.last_sequence, sent.last_sent_at) == (9, ZERO.after(2))


def test_lease_counts_as_releasing_until_a_later_renewal_commits() -> None:
    assert not HELD.is_releasing
    releasing = with_attempt(HELD, attempt(8, 1, state=LeaseState.VACATED))
    assert releasing.is_releasing
    assert with_attempt(releasing, attempt(9, 2)).is_releasing
    renewed = reconcile(with_attempt(releasing, attempt(9, 2)), attempt(9, 2).record, 101)
    assert renewed is not None
    assert not renewed.is_releasing
    released = reconcile(releasing, releasing.attempts[0].record, 101)
    assert released is not None
    assert released.is_releasing


def test_number_of_pending_attempts_is_limited() -> None:
    held_lease = HELD
    for number in range(MAX_ATTEMPTS):
        held_lease = with_attempt(held_lease, attempt(8 + number, number))
    with pytest.raises(ValueError, match="too many"):
        with_attempt(held_lease, attempt(999, 999))


def test_reading_the_confirmed_record_again_changes_only_the_index() -> None:
    held_lease = with_attempt(HELD, attempt(8, 1))
    assert reconcile(held_lease, MINIMAL_RECORD, 105) == replace(held_lease, index=105)


def test_deadline_counts_from_the_write_attempt_whose_nonce_was_committed() -> None:
    held_lease = HELD
    for number in (1, 2, 3):
        held_lease = with_attempt(held_lease, attempt(7 + number, number))
    settled = reconcile(held_lease, attempt(9, 2).record, 101)
    assert settled is not None
    assert (settled.confirmed_sent_at, settled.index, settled.deadline) == (ZERO.after(2), 101, ZERO.after(7))
    assert settled.attempts == (attempt(10, 3),)


def test_first_committed_renewal_replaces_the_adopted_deadline() -> None:
    settled = reconcile(with_attempt(ADOPTED, attempt(8, 1)), attempt(8, 1).record, 101)
    assert settled is not None
    assert (settled.confirmed_sent_at, settled.adopted_deadline, settled.deadline) == (ZERO.after(1), None, ZERO.after(6))


@pytest.mark.parametrize(
    "foreign",
    [replace(MINIMAL_RECORD, holder="b"), replace(MINIMAL_RECORD, epoch=4), replace(MINIMAL_RECORD, nonce="of another life")],
)
def test_reading_a_record_that_this_agent_did_not_write_ends_the_held_lease(foreign: LeaseRecord) -> None:
    assert reconcile(HELD, foreign, 101) is None


def test_refused_write_is_removed_from_the_pending_attempts() -> None:
    held_lease = with_attempt(with_attempt(HELD, attempt(8, 1, ttl_s=2)), attempt(9, 2))
    assert without_attempt(held_lease, "n8") == replace(held_lease, attempts=(attempt(9, 2),))


# ---------------------------------------------------------------------------------------------------- the observers


FIRST_OBSERVATION = observe(None, MINIMAL_RECORD, 100, ZERO)


def test_observers_wait_starts_at_the_first_read() -> None:
    wait_s = MINIMAL_RECORD.terms.takeover_wait_s
    assert observe(None, MINIMAL_RECORD, 100, ZERO) == ObservedLease(3, 7, 100, ZERO, wait_s, wait_s, MINIMAL_RECORD.nonce)


@pytest.mark.parametrize(
    "changed",
    [
        replace(MINIMAL_RECORD, sequence=8),
        replace(MINIMAL_RECORD, epoch=4),
        replace(MINIMAL_RECORD, epoch=2),
        replace(MINIMAL_RECORD, sequence=6),
    ],
)
def test_changed_lease_record_restarts_the_takeover_wait(changed: LeaseRecord) -> None:
    assert observe(FIRST_OBSERVATION, changed, 101, ZERO.after(3)).since == ZERO.after(3)


def test_lower_coordinator_index_restarts_the_takeover_wait() -> None:
    assert observe(FIRST_OBSERVATION, MINIMAL_RECORD, 99, ZERO.after(3)) == replace(FIRST_OBSERVATION, index=99, since=ZERO.after(3))


def test_new_nonce_restarts_the_takeover_wait_even_with_the_same_epoch_and_sequence() -> None:
    """Found by the simulator: a recreated key had the same epoch and sequence as a renewal that was not known to have committed."""
    recreated = replace(MINIMAL_RECORD, nonce="another")
    assert observe(FIRST_OBSERVATION, recreated, 101, ZERO.after(3)) == replace(
        FIRST_OBSERVATION, index=101, since=ZERO.after(3), nonce="another"
    )


@pytest.mark.parametrize("index", [100, 105])
def test_takeover_wait_continues_if_the_leader_has_not_written(index: int) -> None:
    """Consul holds an election for 3 s and drops the dead leader's session. That time counts for a node that saw the lease before."""
    assert observe(FIRST_OBSERVATION, MINIMAL_RECORD, index, ZERO.after(3)) == replace(FIRST_OBSERVATION, index=index)


def test_lost_lock_does_not_count_as_a_renewal() -> None:
    released = observe(FIRST_OBSERVATION, MINIMAL_RECORD, 105, ZERO.after(3))
    assert released == replace(FIRST_OBSERVATION, index=105)
    assert observe(released, MINIMAL_RECORD, 104, ZERO.after(4)).since == ZERO.after(4)


def test_wait_is_the_longer_of_the_current_and_the_previous_record() -> None:
    short = Terms(1.0, 0.5).takeover_wait_s
    long = MINIMAL_RECORD.terms.takeover_wait_s
    shortened = observe(FIRST_OBSERVATION, replace(MINIMAL_RECORD, sequence=8, terms=Terms(1.0, 0.5)), 101, ZERO)
    assert (shortened.record_wait_s, shortened.wait_s) == (short, long)
    confirmed = observe(shortened, replace(MINIMAL_RECORD, sequence=9, terms=Terms(1.0, 0.5)), 102, ZERO)
    assert (confirmed.record_wait_s, confirmed.wait_s) == (short, short)


def test_lease_expires_after_the_longest_wait_on_both_clocks() -> None:
    wait_ns = round(FIRST_OBSERVATION.wait_s * 1e9) + 1
    local_terms = Terms(1.0, 0.1)
    assert not is_expired(FIRST_OBSERVATION, local_terms, Instant(wait_ns, wait_ns - 10))
    assert not is_expired(FIRST_OBSERVATION, local_terms, Instant(wait_ns - 10, wait_ns))
    assert is_expired(FIRST_OBSERVATION, local_terms, Instant(wait_ns, wait_ns))
    assert not is_expired(FIRST_OBSERVATION, Terms(60.0, 1.0), Instant(wait_ns, wait_ns))


# ---------------------------------------------------------------------------------------------------- transactions

VOTES = (CountedVote("b", 8), CountedVote("c", 9))
VALUE = encode_record(MINIMAL_RECORD)
LOCK = Operation(Verb.LOCK, "pg/lease", session="mine", value=VALUE)


def test_bootstrap_requires_no_lease_and_consumes_every_confirmation() -> None:
    assert lease.bootstrap_transaction(MINIMAL_RECORD, "mine", VOTES) == (
        Operation(Verb.CHECK_NOT_EXISTS, "pg/lease"),
        Operation(Verb.CHECK_INDEX, "pg/formation/b", index=8),
        Operation(Verb.CHECK_INDEX, "pg/formation/c", index=9),
        Operation(Verb.DELETE_CAS, "pg/formation/b", index=8),
        Operation(Verb.DELETE_CAS, "pg/formation/c", index=9),
        LOCK,
    )


def test_renewal_checks_the_session_and_the_last_index() -> None:
    assert lease.renewal_transaction(MINIMAL_RECORD, "mine", 7) == (
        Operation(Verb.CHECK_SESSION, "pg/lease", session="mine"),
        Operation(Verb.CAS, "pg/lease", index=7, value=VALUE),
    )


def test_relock_unlocks_the_old_session_if_there_is_one() -> None:
    check = Operation(Verb.CHECK_INDEX, "pg/lease", index=7)
    assert lease.relock_transaction(MINIMAL_RECORD, "mine", Entry(b"", 7, None)) == (check, LOCK)
    assert lease.relock_transaction(MINIMAL_RECORD, "mine", Entry(b"", 7, "old")) == (
        check,
        Operation(Verb.UNLOCK, "pg/lease", session="old"),
        LOCK,
    )


def test_release_writes_and_unlocks_in_one_operation() -> None:
    assert lease.release_transaction(MINIMAL_RECORD, "mine", 7) == (
        Operation(Verb.CHECK_INDEX, "pg/lease", index=7),
        Operation(Verb.CHECK_SESSION, "pg/lease", session="mine"),
        Operation(Verb.UNLOCK, "pg/lease", session="mine", value=VALUE),
    )


def test_takeover_checks_the_index_of_every_vote_and_of_the_lease() -> None:
    votes = (Operation(Verb.CHECK_INDEX, "pg/votes/b", index=8), Operation(Verb.CHECK_INDEX, "pg/votes/c", index=9))
    check = Operation(Verb.CHECK_INDEX, "pg/lease", index=7)
    assert lease.takeover_transaction(MINIMAL_RECORD, "mine", Entry(b"", 7, None), VOTES) == (*votes, check, LOCK)
    unlock = Operation(Verb.UNLOCK, "pg/lease", session="old")
    assert lease.takeover_transaction(MINIMAL_RECORD, "mine", Entry(b"", 7, "old"), VOTES) == (*votes, check, unlock, LOCK)
