from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.coordination.coordinator import Committed
from agent.coordination.values import ConsentValue, VoteValue, encode
from agent.decision import lease
from agent.decision.command import BootstrapGroup, RenewLease, TakeLease, VacateLease
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import (
    MAX_ATTEMPTS,
    Attempt,
    CountedVote,
    LeaseRecord,
    LeaseState,
    bootstrap_key,
    decode_record,
    encode_record,
    lease_key,
    member_key,
    takeover_transaction,
    vote_key,
    with_attempt,
)
from agent.decision.transaction import Entry, Operation, Transaction, Verb
from agent.group.commands import lease as lease_writer
from agent.group.disk.state_directory import TakeoverIntent
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.files import StorageError
from tests.unit.agent.node_harness import NODE, SPEC, TIMEOUT_S, NodeHarness, first_record, node_harness, stored_heartbeat

KEY = lease_key(SPEC.name)


async def put(harness: NodeHarness, key: str, value: bytes) -> int:
    outcome = await harness.coordinator.real.transact((Operation(Verb.SET, key, value=value),), TIMEOUT_S)
    assert isinstance(outcome, Committed)
    return outcome.index


async def bootstrap(harness: NodeHarness) -> LeaseRecord:
    """Make this node the leader of epoch 1, and return its record."""
    index = await put(harness, bootstrap_key(SPEC.name, NODE), encode(ConsentValue("life-1", None, None)))
    await lease_writer.bootstrap_group(harness.context, BootstrapGroup(0, first_record(), (CountedVote(NODE, index),)))
    assert harness.runtime_state.held_lease is not None
    return harness.runtime_state.held_lease.record


def next_record(harness: NodeHarness, **changes: object) -> LeaseRecord:
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    return replace(held_lease.record, sequence=held_lease.last_sequence + 1, **changes)  # type: ignore[arg-type]


def renewal(harness: NodeHarness, **changes: object) -> RenewLease:
    return RenewLease(1, next_record(harness, **changes))


def release_command(harness: NodeHarness) -> VacateLease:
    return VacateLease(1, next_record(harness, state=LeaseState.VACATED, cause="it crashed"))


async def lease_entry(harness: NodeHarness) -> Entry:
    return (await harness.coordinator.real.read(KEY, TIMEOUT_S)).entries[KEY]


async def held_by_pg2(harness: NodeHarness, state: LeaseState = LeaseState.HELD) -> Entry:
    """Write a lease of pg2 as its agent would, and return the entry."""
    session = await harness.coordinator.real.open_session("pg2")
    record = first_record(holder="pg2", incarnation="life-2", nonce="theirs", state=state)
    lock = Operation(Verb.LOCK, KEY, session=session, value=encode_record(record))
    assert isinstance(await harness.coordinator.real.transact((lock,), TIMEOUT_S), Committed)
    return await lease_entry(harness)


def on_send(harness: NodeHarness, callback: Callable[[], None]) -> list[Transaction]:
    """Call `callback` just before each transaction is sent. Return the list in which the transactions are collected."""
    transactions: list[Transaction] = []

    async def before(transaction: Transaction) -> None:
        callback()
        transactions.append(transaction)

    harness.coordinator.before_transact = before
    return transactions


# ---------------------------------------------------------------------------------------------------- bootstrap


async def test_bootstrap_makes_this_node_the_leader(harness: NodeHarness) -> None:
    record = await bootstrap(harness)
    held_lease = harness.runtime_state.held_lease
    entry = await lease_entry(harness)
    assert held_lease is not None
    assert (decode_record(entry.value), entry.session, entry.index) == (record, harness.runtime_state.session, held_lease.index)
    assert held_lease.acquired_at is not None
    assert (held_lease.attempts, record.nonce != "") == ((), True)
    assert harness.runtime_state.committed_index == held_lease.index
    assert (harness.runtime_state.highest_seen.epoch, harness.runtime_state.highest_seen.sequence) == (1, 1)
    assert harness.state_dir.load(SPEC.name).highest == HighWaterMark(1, 1)
    assert harness.watchdog.deadlines == [(1, held_lease.deadline, record.nonce)]


async def test_changed_confirmation_stops_the_bootstrap(harness: NodeHarness) -> None:
    index = await put(harness, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("x", None, None)))
    await put(harness, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("y", None, None)))
    with pytest.raises(CoordinationRefused, match="at operation 1 "):
        await lease_writer.bootstrap_group(harness.context, BootstrapGroup(0, first_record(), (CountedVote("pg2", index),)))
    assert (harness.runtime_state.held_lease, await harness.stored(KEY)) == (None, None)


# ---------------------------------------------------------------------------------------------------- renewal


async def test_renewal_is_recorded_before_it_is_sent_and_dated_by_its_send_time(harness: NodeHarness) -> None:
    await bootstrap(harness)
    persistent_state: list[tuple[Attempt, ...]] = []

    def capture() -> None:
        assert harness.runtime_state.held_lease is not None
        persistent_state.append(harness.runtime_state.held_lease.attempts)
        harness.clock.shift_s += 1.0  # the response is slow

    on_send(harness, capture)
    before = harness.clock.now()
    assert "(sequence 2)" in await lease_writer.renew_lease(harness.context, renewal(harness))
    (attempts,) = persistent_state
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert [a.record.sequence for a in attempts] == [2]
    assert (held_lease.confirmed_sent_at, held_lease.record.nonce, held_lease.attempts) == (
        attempts[0].sent_at,
        attempts[0].record.nonce,
        (),
    )
    assert before.boot_ns <= attempts[0].sent_at.boot_ns <= harness.clock.now().after(-1.0).boot_ns
    assert harness.watchdog.deadlines[-1] == (1, attempts[0].sent_at.after(SPEC.terms.ttl_s), held_lease.record.nonce)
    assert (harness.runtime_state.highest_seen.sequence, harness.runtime_state.committed_index) == (2, held_lease.index)


async def test_every_attempt_has_a_unique_nonce(harness: NodeHarness) -> None:
    await bootstrap(harness)
    nonces = []
    for _ in range(3):
        await lease_writer.renew_lease(harness.context, renewal(harness, nonce="n"))
        nonces.append(decode_record((await lease_entry(harness)).value).nonce)
    assert len({*nonces, "n"}) == 4


async def test_refused_renewal_is_followed_by_a_read_that_can_end_the_lease(harness: NodeHarness) -> None:
    await bootstrap(harness)
    before = harness.runtime_state.held_lease
    await put(harness, KEY, encode_record(replace(first_record(), nonce="somebody")))
    with pytest.raises(CoordinationRefused, match=r"at operation 1 .* has index "):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert before is not None
    assert harness.runtime_state.held_lease is None, "the next read shows a record that this node never wrote"


async def test_refused_renewal_leaves_the_held_lease_unchanged(harness: NodeHarness) -> None:
    await bootstrap(harness)
    before = harness.runtime_state.held_lease
    harness.runtime_state.session = await harness.coordinator.open_session("another one")
    with pytest.raises(CoordinationRefused, match="not locked by this session"):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert harness.runtime_state.held_lease == before


async def test_renewal_with_a_lost_response_stays_pending_until_the_next_read(harness: NodeHarness) -> None:
    await bootstrap(harness)
    first = harness.runtime_state.held_lease
    assert first is not None
    harness.coordinator.lost_response_error = CoordinationError("the answer was lost")
    harness.clock.shift_s += SPEC.renew_s
    sent_at = harness.clock.now()
    with pytest.raises(CoordinationError, match="lost"):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    undecided = harness.runtime_state.held_lease
    assert undecided is not None
    assert [a.record.sequence for a in undecided.attempts] == [2]
    assert (undecided.confirmed_sent_at, undecided.index) == (first.confirmed_sent_at, first.index)
    harness.clock.shift_s += 0.5
    await harness.read()
    settled = harness.runtime_state.held_lease
    assert settled is not None
    assert (settled.confirmed_sent_at, settled.attempts, settled.record.sequence) == (undecided.attempts[0].sent_at, (), 2)
    assert undecided.attempts[0].sent_at == sent_at


async def test_renewal_that_never_arrived_stays_pending_after_a_read(harness: NodeHarness) -> None:
    await bootstrap(harness)
    harness.coordinator.outage_error = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    harness.coordinator.outage_error = None
    await harness.read()
    assert harness.runtime_state.held_lease is not None
    assert [a.record.sequence for a in harness.runtime_state.held_lease.attempts] == [2]


async def fill_attempts(harness: NodeHarness, **changes: object) -> Attempt:
    """Add the maximum number of pending attempts, as after a minute without a coordinator. Return the newest."""
    await bootstrap(harness)
    for number in range(MAX_ATTEMPTS):
        assert harness.runtime_state.held_lease is not None
        record = next_record(harness, nonce=f"n{number}", **changes)
        harness.runtime_state.held_lease = with_attempt(harness.runtime_state.held_lease, Attempt(record, harness.clock.now()))
    return harness.runtime_state.held_lease.attempts[-1]


async def test_newest_attempt_is_resent_when_too_many_are_pending(harness: NodeHarness) -> None:
    """Otherwise, if none of the attempts has committed when the coordinator returns, no renewal would ever be sent again."""
    newest = await fill_attempts(harness)
    harness.clock.shift_s += 1.0
    await lease_writer.renew_lease(harness.context, renewal(harness))
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.record.nonce, held_lease.confirmed_sent_at, held_lease.attempts) == (newest.record.nonce, newest.sent_at, ())


async def test_resent_attempt_that_had_already_committed_keeps_the_lease(harness: NodeHarness) -> None:
    """Its response was lost. The second copy is refused, because the first has changed the index."""
    newest = await fill_attempts(harness)
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert harness.runtime_state.session is not None
    done = await harness.coordinator.real.transact(
        lease.renewal_transaction(newest.record, harness.runtime_state.session, held_lease.index), TIMEOUT_S
    )
    assert isinstance(done, Committed)
    with pytest.raises(CoordinationRefused):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert harness.runtime_state.held_lease is not None, "the lease is still its own"
    assert (harness.runtime_state.held_lease.record.nonce, harness.runtime_state.held_lease.index) == (newest.record.nonce, done.index)


async def test_pending_release_is_not_resent_as_a_renewal(harness: NodeHarness) -> None:
    await fill_attempts(harness, state=LeaseState.VACATED)
    sent = on_send(harness, lambda: None)
    with pytest.raises(CoordinationRefused, match="unconfirmed"):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert sent == []


async def test_lease_that_was_lost_since_the_decision_is_not_renewed(harness: NodeHarness) -> None:
    await bootstrap(harness)
    command = renewal(harness)
    sent = on_send(harness, lambda: None)
    with pytest.raises(CoordinationRefused, match="no longer holds the lease of epoch 2"):
        await lease_writer.renew_lease(harness.context, replace(command, epoch=2))
    harness.runtime_state.held_lease = None
    with pytest.raises(CoordinationRefused, match="no longer holds the lease of epoch 1"):
        await lease_writer.renew_lease(harness.context, command)
    assert sent == []


async def test_renewal_is_not_sent_without_a_coordinator_session(harness: NodeHarness) -> None:
    await bootstrap(harness)
    sent = on_send(harness, lambda: None)
    harness.runtime_state.session = None
    with pytest.raises(CoordinationRefused, match="no coordinator session"):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert sent == []


async def test_renewal_under_a_new_session_relocks_its_own_record(harness: NodeHarness) -> None:
    await bootstrap(harness)
    assert harness.runtime_state.session is not None
    await harness.coordinator.close_session(harness.runtime_state.session)
    harness.runtime_state.session = await harness.coordinator.open_session("the next one")
    await harness.read()
    entry = await lease_entry(harness)
    assert entry.session is None
    await lease_writer.renew_lease(harness.context, replace(renewal(harness), relock_entry=entry))
    after = await lease_entry(harness)
    assert (after.session, decode_record(after.value).sequence) == (harness.runtime_state.session, 2)


async def test_renewal_does_not_relock_the_key_based_on_a_stale_read(harness: NodeHarness) -> None:
    await bootstrap(harness)
    stale = replace(await lease_entry(harness), session=None)
    await lease_writer.renew_lease(harness.context, renewal(harness))
    await lease_writer.renew_lease(harness.context, replace(renewal(harness), relock_entry=stale))
    assert [operation.verb for operation in harness.coordinator.sent[-1]] == [Verb.CHECK_SESSION, Verb.CAS]


async def test_late_renewal_response_does_not_restore_a_superseded_lease(harness: NodeHarness) -> None:
    """The agent stalled between its renewal and the response. A read in the meantime has shown another leader."""
    await bootstrap(harness)

    async def take_over() -> None:
        harness.coordinator.after_transact = None
        entry = await lease_entry(harness)
        session = await harness.coordinator.open_session("pg2")
        theirs = first_record(holder="pg2", epoch=2, nonce="theirs")
        outcome = await harness.coordinator.real.transact(takeover_transaction(theirs, session, entry, ()), TIMEOUT_S)
        assert isinstance(outcome, Committed)
        await harness.read()

    harness.coordinator.after_transact = take_over
    with pytest.raises(CoordinationRefused, match="late reply"):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    assert harness.runtime_state.held_lease is None
    assert (harness.runtime_state.highest_seen.epoch, harness.state_dir.load(SPEC.name).highest.epoch) == (2, 1)
    assert len(harness.watchdog.deadlines) == 1, "the watchdog was not armed again for the old epoch"


# ---------------------------------------------------------------------------------------------------- release


async def test_release_ends_the_held_lease_and_invalidates_older_reads(harness: NodeHarness) -> None:
    await bootstrap(harness)
    old = await harness.coordinator.read(f"{SPEC.name}/", TIMEOUT_S)
    assert (await lease_writer.release_lease(harness.context, release_command(harness))).endswith("epoch 1: it crashed")
    entry = await lease_entry(harness)
    assert (harness.runtime_state.held_lease, entry.session) == (None, None)
    assert decode_record(entry.value).is_cleanly_released
    assert harness.runtime_state.committed_index == entry.index
    assert not harness.runtime_state.apply_snapshot(old, old.index, harness.clock.now())


async def test_release_with_a_lost_response_stays_pending_until_the_next_read(harness: NodeHarness) -> None:
    await bootstrap(harness)
    harness.coordinator.lost_response_error = CoordinationError("the answer was lost")
    with pytest.raises(CoordinationError):
        await lease_writer.release_lease(harness.context, release_command(harness))
    assert harness.runtime_state.held_lease is not None
    assert harness.runtime_state.held_lease.is_releasing
    await harness.read()
    assert harness.runtime_state.held_lease is None


async def test_refused_release_keeps_the_lease(harness: NodeHarness) -> None:
    await bootstrap(harness)
    harness.runtime_state.session = await harness.coordinator.open_session("another one")
    with pytest.raises(CoordinationRefused):
        await lease_writer.release_lease(harness.context, release_command(harness))
    assert harness.runtime_state.held_lease is not None
    assert not harness.runtime_state.held_lease.is_releasing
    assert (await lease_entry(harness)).session is not None


# ---------------------------------------------------------------------------------------------------- takeover


async def test_takeover_is_written_to_disk_before_it_is_sent(harness: NodeHarness) -> None:
    entry = await held_by_pg2(harness)
    vote = await put(harness, vote_key(SPEC.name, NODE), encode(VoteValue(1, down=True)))
    intents: list[TakeoverIntent | None] = []
    on_send(harness, lambda: intents.append(harness.state_dir.load(SPEC.name).takeover))
    command = TakeLease(1, first_record(epoch=2, cause="they vote"), entry, (CountedVote(NODE, vote),))
    assert (await lease_writer.acquire_lease(harness.context, command)).endswith("epoch 2: they vote")
    assert intents == [TakeoverIntent(2, entry.index)]
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.epoch, harness.runtime_state.undecided_takeover_index) == (2, None)
    assert harness.watchdog.deadlines == [(2, held_lease.deadline, held_lease.record.nonce)]
    assert harness.state_dir.load(SPEC.name).highest == HighWaterMark(2, 1)


async def test_takeover_is_dated_by_its_send_time(harness: NodeHarness) -> None:
    entry = await held_by_pg2(harness, LeaseState.VACATED)

    def slow() -> None:
        harness.clock.shift_s += 1.5

    on_send(harness, slow)
    await lease_writer.acquire_lease(harness.context, TakeLease(1, first_record(epoch=2), entry, ()))
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert held_lease.confirmed_sent_at is not None
    assert held_lease.acquired_at is not None
    assert 1.5 <= (held_lease.acquired_at.boot_ns - held_lease.confirmed_sent_at.boot_ns) / 1e9 < 1.5 + TIMEOUT_S


async def test_a_withdrawn_vote_stops_a_takeover(harness: NodeHarness) -> None:
    entry = await held_by_pg2(harness)
    vote = await put(harness, vote_key(SPEC.name, "edge1"), encode(VoteValue(1, down=True)))
    await put(harness, vote_key(SPEC.name, "edge1"), encode(VoteValue(1, down=False)))
    with pytest.raises(CoordinationRefused, match="operation 0"):
        await lease_writer.acquire_lease(harness.context, TakeLease(1, first_record(epoch=2), entry, (CountedVote("edge1", vote),)))
    assert (harness.runtime_state.held_lease, harness.runtime_state.undecided_takeover_index) == (None, None)
    assert (await lease_entry(harness)) == entry


async def test_takeover_without_a_response_stays_pending_until_the_lease_index_changes(harness: NodeHarness) -> None:
    entry = await held_by_pg2(harness, LeaseState.VACATED)
    harness.coordinator.outage_error = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError):
        await lease_writer.acquire_lease(harness.context, TakeLease(1, first_record(epoch=2), entry, ()))
    assert (harness.runtime_state.held_lease, harness.runtime_state.undecided_takeover_index) == (None, entry.index)
    harness.coordinator.outage_error = None
    await harness.read()
    assert harness.runtime_state.undecided_takeover_index == entry.index, "it may still be in flight"
    await put(harness, KEY, encode_record(first_record(holder="pg2", sequence=2)))
    await harness.read()
    assert harness.runtime_state.undecided_takeover_index is None


# ---------------------------------------------------------------------------------------------------- the watchdog


async def test_effective_deadline_is_the_one_that_the_watchdog_acknowledged(harness: NodeHarness) -> None:
    harness.watchdog.shorten_by_s = 0.5
    await bootstrap(harness)
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    assert held_lease.deadline is not None
    assert harness.context.effective_deadline == held_lease.deadline.after(-0.5) == harness.runtime_state.fences.armed_deadline
    assert harness.runtime_state.fences.armed_epoch == 1


async def test_previous_deadline_applies_if_the_watchdog_refuses_the_new_one(harness: NodeHarness) -> None:
    await bootstrap(harness)
    before = harness.context.effective_deadline
    harness.watchdog.error = "it is busy"
    harness.clock.shift_s += SPEC.renew_s
    await lease_writer.renew_lease(harness.context, renewal(harness))
    fences = harness.runtime_state.fences
    assert (harness.context.effective_deadline, fences.watchdog_refusal, fences.armed_deadline) == (before, "it is busy", before)
    harness.watchdog.error = ""
    await lease_writer.renew_lease(harness.context, renewal(harness))
    assert harness.runtime_state.fences.watchdog_refusal == ""
    assert harness.context.effective_deadline != before


async def test_dead_watchdog_is_detected_when_arming_fails(harness: NodeHarness) -> None:
    harness.watchdog.error = "there is no connection"
    harness.watchdog.alive = False
    await bootstrap(harness)
    assert not harness.runtime_state.fences.watchdog_alive
    assert harness.context.effective_deadline is None


async def test_watchdog_is_not_armed_if_it_is_not_required() -> None:
    async with node_harness(fenced=False) as harness:
        await bootstrap(harness)
        assert harness.watchdog.calls == []
        assert harness.runtime_state.held_lease is not None
        assert harness.context.effective_deadline == harness.runtime_state.held_lease.deadline


async def test_pause_disarms_the_watchdog_only_when_every_live_voter_has_seen_it(harness: NodeHarness) -> None:
    await bootstrap(harness)
    await harness.read()
    await put(harness, member_key(SPEC.name, "pg2"), stored_heartbeat(1, "life-2"))
    await lease_writer.renew_lease(harness.context, renewal(harness, paused=True))
    await harness.read()
    await lease_writer.arm_fences(harness.context)
    assert "pause pg-main 1" not in harness.watchdog.calls
    await put(harness, member_key(SPEC.name, "pg2"), stored_heartbeat(2, "life-2", paused_epoch=1))
    await harness.read()
    assert lease_writer.can_disarm(harness.context)
    await lease_writer.arm_fences(harness.context)
    assert harness.watchdog.calls[-1] == "pause pg-main 1"
    assert harness.runtime_state.fences.paused


async def test_remaining_lease_time_counts_down_to_zero(harness: NodeHarness) -> None:
    assert lease_writer.lease_time_left_s(harness.context) is None
    await bootstrap(harness)
    remaining_s = lease_writer.lease_time_left_s(harness.context)
    assert remaining_s is not None
    assert SPEC.terms.ttl_s - 1 < remaining_s <= SPEC.terms.ttl_s
    harness.clock.shift_s += SPEC.terms.ttl_s
    assert lease_writer.lease_time_left_s(harness.context) == 0


async def test_write_timeout_is_two_renewal_periods_within_limits(harness: NodeHarness) -> None:
    harness.runtime_state.group = replace(SPEC, renew_s=0.3)
    assert lease_writer._timeout_s(harness.context) == pytest.approx(0.6)
    harness.runtime_state.group = replace(SPEC, renew_s=3.0)
    assert lease_writer._timeout_s(harness.context) == SPEC.terms.ttl_s / 2
    harness.runtime_state.group = replace(SPEC, renew_s=0.01)
    assert lease_writer._timeout_s(harness.context) == lease_writer.MIN_TIMEOUT_S


async def test_full_disk_blocks_a_pause_but_not_the_renewal(harness: NodeHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression test: a pause could not be written to disk, so no renewal was sent, and a healthy primary was fenced."""
    before = await bootstrap(harness)

    async def fail_with_full_disk(_record: LeaseRecord) -> None:
        raise StorageError("no space left on device")

    monkeypatch.setattr(harness.context.persistent_state, "note_record", fail_with_full_disk)
    with pytest.raises(StorageError):
        await lease_writer.renew_lease(harness.context, renewal(harness, paused=True, sync_set=("pg2",)))
    held_lease = harness.runtime_state.held_lease
    written = decode_record((await lease_entry(harness)).value)
    assert held_lease is not None
    assert (written, held_lease.attempts) == (held_lease.record, ())
    assert (written.sequence, written.paused, written.sync_set) == (before.sequence + 1, False, ("pg2",))
