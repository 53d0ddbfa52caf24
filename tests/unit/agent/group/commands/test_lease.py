from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.coordination.coordinator import Committed
from agent.coordination.values import ConsentValue, MemberValue, VoteValue, encode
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
from agent.decision.view import ServiceState
from agent.group.commands import lease as lease_writer
from agent.group.disk.state_folder import TakeoverIntent
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.files import StorageError
from tests.unit.agent.stage import NODE, SPEC, TIMEOUT_S, Stage, first_record, staged

KEY = lease_key(SPEC.name)


async def put(stage: Stage, key: str, value: bytes) -> int:
    outcome = await stage.wires.real.transact((Operation(Verb.SET, key, value=value),), TIMEOUT_S)
    assert isinstance(outcome, Committed)
    return outcome.index


async def form(stage: Stage) -> LeaseRecord:
    """Make this node the leader of epoch 1, and return its record."""
    index = await put(stage, bootstrap_key(SPEC.name, NODE), encode(ConsentValue("life-1", None, None)))
    await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(0, first_record(), (CountedVote(NODE, index),)))
    assert stage.runtime_state.held_lease is not None
    return stage.runtime_state.held_lease.record


def next_record(stage: Stage, **changes: object) -> LeaseRecord:
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    return replace(held_lease.record, sequence=held_lease.last_sequence + 1, **changes)  # type: ignore[arg-type]


def renewal(stage: Stage, **changes: object) -> RenewLease:
    return RenewLease(1, next_record(stage, **changes))


def vacating(stage: Stage) -> VacateLease:
    return VacateLease(1, next_record(stage, state=LeaseState.VACATED, cause="it crashed"))


async def lease_entry(stage: Stage) -> Entry:
    return (await stage.wires.real.read(KEY, TIMEOUT_S)).entries[KEY]


async def held_by_pg2(stage: Stage, state: LeaseState = LeaseState.HELD) -> Entry:
    """Write a lease of pg2 as its agent would, and return the entry."""
    session = await stage.wires.real.open_session("pg2")
    record = first_record(holder="pg2", incarnation="life-2", nonce="theirs", state=state)
    lock = Operation(Verb.LOCK, KEY, session=session, value=encode_record(record))
    assert isinstance(await stage.wires.real.transact((lock,), TIMEOUT_S), Committed)
    return await lease_entry(stage)


def on_send(stage: Stage, look: Callable[[], None]) -> list[Transaction]:
    """Call `callback` just before each transaction is sent. Return the list in which the transactions are collected."""
    seen: list[Transaction] = []

    async def before(transaction: Transaction) -> None:
        look()
        seen.append(transaction)

    stage.wires.before_transact = before
    return seen


# ---------------------------------------------------------------------------------------------------- bootstrap


async def test_the_first_record_makes_this_node_the_holder(stage: Stage) -> None:
    record = await form(stage)
    held_lease = stage.runtime_state.held_lease
    entry = await lease_entry(stage)
    assert held_lease is not None
    assert (decode_record(entry.value), entry.session, entry.index) == (record, stage.runtime_state.session, held_lease.index)
    assert held_lease.acquired_at is not None
    assert (held_lease.attempts, record.nonce != "") == ((), True)
    assert stage.runtime_state.committed_index == held_lease.index
    assert (stage.runtime_state.highest_seen.epoch, stage.runtime_state.highest_seen.sequence) == (1, 1)
    assert stage.folder.load(SPEC.name).highest == HighWaterMark(1, 1)
    assert stage.watchdog.handed == [(1, held_lease.deadline, record.nonce)]


async def test_a_word_that_changed_meanwhile_stops_the_formation(stage: Stage) -> None:
    index = await put(stage, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("x", None, None)))
    await put(stage, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("y", None, None)))
    with pytest.raises(CoordinationRefused, match="at operation 1 "):
        await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(0, first_record(), (CountedVote("pg2", index),)))
    assert (stage.runtime_state.held_lease, await stage.stored(KEY)) == (None, None)


# ---------------------------------------------------------------------------------------------------- renewal


async def test_a_renewal_is_remembered_before_it_leaves_and_dated_by_its_sending(stage: Stage) -> None:
    await form(stage)
    persistent_state: list[tuple[Attempt, ...]] = []

    def look() -> None:
        assert stage.runtime_state.held_lease is not None
        persistent_state.append(stage.runtime_state.held_lease.attempts)
        stage.clock.shift_s += 1.0  # the response is slow

    on_send(stage, look)
    before = stage.clock.now()
    assert "(sequence 2)" in await lease_writer.renew_lease(stage.tools, renewal(stage))
    (attempts,) = persistent_state
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert [a.record.sequence for a in attempts] == [2]
    assert (held_lease.confirmed_sent_at, held_lease.record.nonce, held_lease.attempts) == (
        attempts[0].sent_at,
        attempts[0].record.nonce,
        (),
    )
    assert before.boot_ns <= attempts[0].sent_at.boot_ns <= stage.clock.now().after(-1.0).boot_ns
    assert stage.watchdog.handed[-1] == (1, attempts[0].sent_at.after(SPEC.terms.ttl_s), held_lease.record.nonce)
    assert (stage.runtime_state.highest_seen.sequence, stage.runtime_state.committed_index) == (2, held_lease.index)


async def test_every_attempt_has_a_name_of_its_own(stage: Stage) -> None:
    await form(stage)
    names = []
    for _ in range(3):
        await lease_writer.renew_lease(stage.tools, renewal(stage, nonce="n"))
        names.append(decode_record((await lease_entry(stage)).value).nonce)
    assert len({*names, "n"}) == 4


async def test_a_refused_renewal_is_forgotten_and_read_back(stage: Stage) -> None:
    await form(stage)
    before = stage.runtime_state.held_lease
    await put(stage, KEY, encode_record(replace(first_record(), nonce="somebody")))
    with pytest.raises(CoordinationRefused, match=r"at operation 1 .* has index "):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert before is not None
    assert stage.runtime_state.held_lease is None, "the next read shows a record that this node never wrote"


async def test_a_refusal_leaves_the_confirmed_lease_as_it_is(stage: Stage) -> None:
    await form(stage)
    before = stage.runtime_state.held_lease
    stage.runtime_state.session = await stage.wires.open_session("another one")
    with pytest.raises(CoordinationRefused, match="not locked by this session"):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert stage.runtime_state.held_lease == before


async def test_a_lost_answer_stays_undecided_until_the_next_reading_dates_it(stage: Stage) -> None:
    await form(stage)
    first = stage.runtime_state.held_lease
    assert first is not None
    stage.wires.lose = CoordinationError("the answer was lost")
    stage.clock.shift_s += SPEC.renew_s
    sent_at = stage.clock.now()
    with pytest.raises(CoordinationError, match="lost"):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    undecided = stage.runtime_state.held_lease
    assert undecided is not None
    assert [a.record.sequence for a in undecided.attempts] == [2]
    assert (undecided.confirmed_sent_at, undecided.index) == (first.confirmed_sent_at, first.index)
    stage.clock.shift_s += 0.5
    await stage.read()
    settled = stage.runtime_state.held_lease
    assert settled is not None
    assert (settled.confirmed_sent_at, settled.attempts, settled.record.sequence) == (undecided.attempts[0].sent_at, (), 2)
    assert undecided.attempts[0].sent_at == sent_at


async def test_an_attempt_that_never_arrived_stays_undecided_after_a_reading(stage: Stage) -> None:
    await form(stage)
    stage.wires.away = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    stage.wires.away = None
    await stage.read()
    assert stage.runtime_state.held_lease is not None
    assert [a.record.sequence for a in stage.runtime_state.held_lease.attempts] == [2]


async def full_of_attempts(stage: Stage, **changes: object) -> Attempt:
    """Add the maximum number of pending attempts, as after a minute without a coordinator. Return the newest."""
    await form(stage)
    for number in range(MAX_ATTEMPTS):
        assert stage.runtime_state.held_lease is not None
        record = next_record(stage, nonce=f"n{number}", **changes)
        stage.runtime_state.held_lease = with_attempt(stage.runtime_state.held_lease, Attempt(record, stage.clock.now()))
    return stage.runtime_state.held_lease.attempts[-1]


async def test_when_too_much_is_undecided_the_newest_is_sent_once_more(stage: Stage) -> None:
    """Otherwise, if none of the attempts has committed when the coordinator returns, no renewal would ever be sent again."""
    newest = await full_of_attempts(stage)
    stage.clock.shift_s += 1.0
    await lease_writer.renew_lease(stage.tools, renewal(stage))
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.record.nonce, held_lease.confirmed_sent_at, held_lease.attempts) == (newest.record.nonce, newest.sent_at, ())


async def test_one_that_is_refused_because_it_was_done_before_is_not_forgotten(stage: Stage) -> None:
    """Its response was lost. The second copy is refused, because the first has changed the index."""
    newest = await full_of_attempts(stage)
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert stage.runtime_state.session is not None
    done = await stage.wires.real.transact(
        lease.renewal_transaction(newest.record, stage.runtime_state.session, held_lease.index), TIMEOUT_S
    )
    assert isinstance(done, Committed)
    with pytest.raises(CoordinationRefused):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert stage.runtime_state.held_lease is not None, "the lease is still its own"
    assert (stage.runtime_state.held_lease.record.nonce, stage.runtime_state.held_lease.index) == (newest.record.nonce, done.index)


async def test_a_give_up_is_not_sent_once_more_as_a_renewal(stage: Stage) -> None:
    await full_of_attempts(stage, state=LeaseState.VACATED)
    sent = on_send(stage, lambda: None)
    with pytest.raises(CoordinationRefused, match="unconfirmed"):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert sent == []


async def test_a_lease_that_went_away_since_the_decision_is_not_renewed(stage: Stage) -> None:
    await form(stage)
    order = renewal(stage)
    sent = on_send(stage, lambda: None)
    with pytest.raises(CoordinationRefused, match="no longer holds the lease of epoch 2"):
        await lease_writer.renew_lease(stage.tools, replace(order, epoch=2))
    stage.runtime_state.held_lease = None
    with pytest.raises(CoordinationRefused, match="no longer holds the lease of epoch 1"):
        await lease_writer.renew_lease(stage.tools, order)
    assert sent == []


async def test_without_a_session_nothing_is_sent(stage: Stage) -> None:
    await form(stage)
    sent = on_send(stage, lambda: None)
    stage.runtime_state.session = None
    with pytest.raises(CoordinationRefused, match="no coordinator session"):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert sent == []


async def test_under_a_new_session_it_renews_over_the_very_record_it_wrote(stage: Stage) -> None:
    await form(stage)
    assert stage.runtime_state.session is not None
    await stage.wires.close_session(stage.runtime_state.session)
    stage.runtime_state.session = await stage.wires.open_session("the next one")
    await stage.read()
    entry = await lease_entry(stage)
    assert entry.session is None
    await lease_writer.renew_lease(stage.tools, replace(renewal(stage), relock_entry=entry))
    after = await lease_entry(stage)
    assert (after.session, decode_record(after.value).sequence) == (stage.runtime_state.session, 2)


async def test_an_entry_that_is_not_the_last_own_write_is_not_locked_over(stage: Stage) -> None:
    await form(stage)
    stale = replace(await lease_entry(stage), session=None)
    await lease_writer.renew_lease(stage.tools, renewal(stage))
    await lease_writer.renew_lease(stage.tools, replace(renewal(stage), relock_entry=stale))
    assert [operation.verb for operation in stage.wires.sent[-1]] == [Verb.CHECK_SESSION, Verb.CAS]


async def test_an_answer_that_comes_after_the_next_epoch_brings_nothing_back(stage: Stage) -> None:
    """The agent stalled between its renewal and the response. A read in the meantime has shown another leader."""
    await form(stage)

    async def meanwhile() -> None:
        stage.wires.after_transact = None
        entry = await lease_entry(stage)
        session = await stage.wires.open_session("pg2")
        theirs = first_record(holder="pg2", epoch=2, nonce="theirs")
        outcome = await stage.wires.real.transact(takeover_transaction(theirs, session, entry, ()), TIMEOUT_S)
        assert isinstance(outcome, Committed)
        await stage.read()

    stage.wires.after_transact = meanwhile
    with pytest.raises(CoordinationRefused, match="late reply"):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert stage.runtime_state.held_lease is None
    assert (stage.runtime_state.highest_seen.epoch, stage.folder.load(SPEC.name).highest.epoch) == (2, 1)
    assert len(stage.watchdog.handed) == 1, "the watchdog was not armed again for the old epoch"


# ---------------------------------------------------------------------------------------------------- release


async def test_giving_up_ends_the_tenure_and_outdates_older_readings(stage: Stage) -> None:
    await form(stage)
    old = await stage.wires.read(f"{SPEC.name}/", TIMEOUT_S)
    assert (await lease_writer.release_lease(stage.tools, vacating(stage))).endswith("epoch 1: it crashed")
    entry = await lease_entry(stage)
    assert (stage.runtime_state.held_lease, entry.session) == (None, None)
    assert decode_record(entry.value).is_cleanly_released
    assert stage.runtime_state.committed_index == entry.index
    assert not stage.runtime_state.apply_snapshot(old, old.index, stage.clock.now())


async def test_a_give_up_whose_answer_is_lost_may_have_happened(stage: Stage) -> None:
    await form(stage)
    stage.wires.lose = CoordinationError("the answer was lost")
    with pytest.raises(CoordinationError):
        await lease_writer.release_lease(stage.tools, vacating(stage))
    assert stage.runtime_state.held_lease is not None
    assert stage.runtime_state.held_lease.is_releasing
    await stage.read()
    assert stage.runtime_state.held_lease is None


async def test_a_refused_give_up_did_not_happen(stage: Stage) -> None:
    await form(stage)
    stage.runtime_state.session = await stage.wires.open_session("another one")
    with pytest.raises(CoordinationRefused):
        await lease_writer.release_lease(stage.tools, vacating(stage))
    assert stage.runtime_state.held_lease is not None
    assert not stage.runtime_state.held_lease.is_releasing
    assert (await lease_entry(stage)).session is not None


# ---------------------------------------------------------------------------------------------------- takeover


async def test_a_takeover_is_on_the_disk_before_it_is_sent(stage: Stage) -> None:
    entry = await held_by_pg2(stage)
    vote = await put(stage, vote_key(SPEC.name, NODE), encode(VoteValue(1, down=True)))
    intents: list[TakeoverIntent | None] = []
    on_send(stage, lambda: intents.append(stage.folder.load(SPEC.name).takeover))
    order = TakeLease(1, first_record(epoch=2, cause="they vote"), entry, (CountedVote(NODE, vote),))
    assert (await lease_writer.acquire_lease(stage.tools, order)).endswith("epoch 2: they vote")
    assert intents == [TakeoverIntent(2, entry.index)]
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.epoch, stage.runtime_state.undecided_takeover_index) == (2, None)
    assert stage.watchdog.handed == [(2, held_lease.deadline, held_lease.record.nonce)]
    assert stage.folder.load(SPEC.name).highest == HighWaterMark(2, 1)


async def test_a_takeover_is_dated_by_its_sending(stage: Stage) -> None:
    entry = await held_by_pg2(stage, LeaseState.VACATED)

    def slow() -> None:
        stage.clock.shift_s += 1.5

    on_send(stage, slow)
    await lease_writer.acquire_lease(stage.tools, TakeLease(1, first_record(epoch=2), entry, ()))
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert held_lease.confirmed_sent_at is not None
    assert held_lease.acquired_at is not None
    assert 1.5 <= (held_lease.acquired_at.boot_ns - held_lease.confirmed_sent_at.boot_ns) / 1e9 < 1.5 + TIMEOUT_S


async def test_a_withdrawn_vote_stops_a_takeover(stage: Stage) -> None:
    entry = await held_by_pg2(stage)
    vote = await put(stage, vote_key(SPEC.name, "edge1"), encode(VoteValue(1, down=True)))
    await put(stage, vote_key(SPEC.name, "edge1"), encode(VoteValue(1, down=False)))
    with pytest.raises(CoordinationRefused, match="operation 0"):
        await lease_writer.acquire_lease(stage.tools, TakeLease(1, first_record(epoch=2), entry, (CountedVote("edge1", vote),)))
    assert (stage.runtime_state.held_lease, stage.runtime_state.undecided_takeover_index) == (None, None)
    assert (await lease_entry(stage)) == entry


async def test_a_takeover_whose_answer_is_lost_is_undecided_until_its_index_is_gone(stage: Stage) -> None:
    entry = await held_by_pg2(stage, LeaseState.VACATED)
    stage.wires.away = CoordinationError("nobody is there")
    with pytest.raises(CoordinationError):
        await lease_writer.acquire_lease(stage.tools, TakeLease(1, first_record(epoch=2), entry, ()))
    assert (stage.runtime_state.held_lease, stage.runtime_state.undecided_takeover_index) == (None, entry.index)
    stage.wires.away = None
    await stage.read()
    assert stage.runtime_state.undecided_takeover_index == entry.index, "it may still be in flight"
    await put(stage, KEY, encode_record(first_record(holder="pg2", sequence=2)))
    await stage.read()
    assert stage.runtime_state.undecided_takeover_index is None


# ---------------------------------------------------------------------------------------------------- the watchdog


async def test_the_acknowledged_deadline_is_believed(stage: Stage) -> None:
    stage.watchdog.shorter_s = 0.5
    await form(stage)
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    assert held_lease.deadline is not None
    assert stage.tools.effective_deadline == held_lease.deadline.after(-0.5) == stage.runtime_state.fences.armed_deadline
    assert stage.runtime_state.fences.armed_epoch == 1


async def test_without_an_acknowledgement_the_deadline_of_before_stays_in_force(stage: Stage) -> None:
    await form(stage)
    before = stage.tools.effective_deadline
    stage.watchdog.error = "it is busy"
    stage.clock.shift_s += SPEC.renew_s
    await lease_writer.renew_lease(stage.tools, renewal(stage))
    fences = stage.runtime_state.fences
    assert (stage.tools.effective_deadline, fences.watchdog_refusal, fences.armed_deadline) == (before, "it is busy", before)
    stage.watchdog.error = ""
    await lease_writer.renew_lease(stage.tools, renewal(stage))
    assert stage.runtime_state.fences.watchdog_refusal == ""
    assert stage.tools.effective_deadline != before


async def test_a_dead_watchdog_is_seen_in_its_refusal(stage: Stage) -> None:
    stage.watchdog.error = "there is no connection"
    stage.watchdog.alive = False
    await form(stage)
    assert not stage.runtime_state.fences.watchdog_alive
    assert stage.tools.effective_deadline is None


async def test_where_no_watchdog_has_to_stand_none_is_asked() -> None:
    async with staged(fenced=False) as stage:
        await form(stage)
        assert stage.watchdog.calls == []
        assert stage.runtime_state.held_lease is not None
        assert stage.tools.effective_deadline == stage.runtime_state.held_lease.deadline


async def test_a_pause_disarms_only_when_everybody_alive_has_seen_it(stage: Stage) -> None:
    await form(stage)
    blind = MemberValue(1, "life-2", ServiceState.STANDBY)
    await stage.read()
    await put(stage, member_key(SPEC.name, "pg2"), encode(blind))
    await lease_writer.renew_lease(stage.tools, renewal(stage, paused=True))
    await stage.read()
    await lease_writer.arm_fences(stage.tools)
    assert "suspend pg-main 1" not in stage.watchdog.calls
    await put(stage, member_key(SPEC.name, "pg2"), encode(replace(blind, beat=2, paused_epoch=1)))
    await stage.read()
    assert lease_writer.can_disarm(stage.tools)
    await lease_writer.arm_fences(stage.tools)
    assert stage.watchdog.calls[-1] == "suspend pg-main 1"
    assert stage.runtime_state.fences.suspended


async def test_what_is_left_of_the_lease(stage: Stage) -> None:
    assert lease_writer.lease_time_left_s(stage.tools) is None
    await form(stage)
    left_s = lease_writer.lease_time_left_s(stage.tools)
    assert left_s is not None
    assert SPEC.terms.ttl_s - 1 < left_s <= SPEC.terms.ttl_s
    stage.clock.shift_s += SPEC.terms.ttl_s
    assert lease_writer.lease_time_left_s(stage.tools) == 0


async def test_a_write_that_takes_too_long_is_given_up(stage: Stage) -> None:
    stage.runtime_state.group = replace(SPEC, renew_s=0.3)
    assert lease_writer._timeout_s(stage.tools) == pytest.approx(0.6)
    stage.runtime_state.group = replace(SPEC, renew_s=3.0)
    assert lease_writer._timeout_s(stage.tools) == SPEC.terms.ttl_s / 2
    stage.runtime_state.group = replace(SPEC, renew_s=0.01)
    assert lease_writer._timeout_s(stage.tools) == lease_writer.MIN_TIMEOUT_S


async def test_a_full_disk_keeps_changes_back_and_not_the_lease(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression test: a pause could not be written to disk, so no renewal was sent, and a healthy primary was fenced."""
    before = await form(stage)

    async def full(_record: LeaseRecord) -> None:
        raise StorageError("no space left on device")

    monkeypatch.setattr(stage.tools.persistent_state, "note_record", full)
    with pytest.raises(StorageError):
        await lease_writer.renew_lease(stage.tools, renewal(stage, paused=True, sync_set=("pg2",)))
    held_lease = stage.runtime_state.held_lease
    written = decode_record((await lease_entry(stage)).value)
    assert held_lease is not None
    assert (written, held_lease.attempts) == (held_lease.record, ())
    assert (written.sequence, written.paused, written.sync_set) == (before.sequence + 1, False, ("pg2",))
