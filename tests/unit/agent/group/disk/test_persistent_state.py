import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import HeldLease
from agent.decision.promise import StoredPromise
from agent.group.disk import state_directory as node_state
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import GroupState, OwnPromotion, SentVote, StateDirectory, TakeoverIntent
from agent.toolkit.files import StorageError, WriteOutcomeUnknown, replace_file
from tests.unit.agent.node_harness import SPEC, WRITER, NodeHarness, first_record

TAKEOVER_RECORD = first_record(epoch=4, nonce="r1")
DOWN = SentVote(3, down=True, over_index=17)

Write = Callable[[PersistentGroupState], Awaitable[None]]


@pytest.fixture
def persistent_state(harness: NodeHarness) -> PersistentGroupState:
    return harness.context.persistent_state


def on_disk(harness: NodeHarness) -> GroupState:
    return harness.state_dir.load(SPEC.name)


@pytest.fixture
def writes(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Return a list that receives the `durable` flag of each disk write.

    The first epoch that a node sees causes one extra write, to a separate file.
    """
    durable_flags: list[bool] = []
    real = replace_file

    def record_write(path: object, content: bytes, durable: bool) -> None:
        durable_flags.append(durable)
        real(path, content, durable)  # type: ignore[arg-type]

    monkeypatch.setattr(node_state, "replace_file", record_write)
    return durable_flags


async def test_new_state_directory_counts_as_lost(persistent_state: PersistentGroupState) -> None:
    assert persistent_state.state == GroupState(lost=True)
    assert persistent_state.own_timelines == ()


async def test_new_epoch_is_written_durably_and_a_new_sequence_without_fsync(
    persistent_state: PersistentGroupState, harness: NodeHarness, writes: list[bool]
) -> None:
    for epoch, sequence in ((2, 5), (2, 6), (2, 6), (2, 4), (1, 99), (3, 1)):
        await persistent_state.note_seen(epoch, sequence)
    assert writes == [True, True, False, True]
    assert on_disk(harness).highest == HighWaterMark(3, 1)


async def test_sequence_at_which_the_sync_set_changed_is_written_durably(
    persistent_state: PersistentGroupState, writes: list[bool]
) -> None:
    for sequence, sync_set in ((1, ()), (2, ("pg2",)), (3, ("pg2",)), (4, None), (5, ("pg2",)), (6, ("pg3",)), (7, ()), (8, ())):
        await persistent_state.note_seen(1, sequence, sync_set)
    assert writes == [True, True, True, False, False, False, True, True, False]


async def test_previous_shared_settings_survive_a_restart(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    assert await persistent_state.note_shared_settings("old") == ""
    assert await persistent_state.note_shared_settings("new") == "old"
    restarted = PersistentGroupState(harness.state_dir, SPEC.name)
    assert await restarted.note_shared_settings("new") == "old"


async def test_failure_to_store_the_shared_settings_is_ignored(
    persistent_state: PersistentGroupState, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise StorageError("the disk is full")

    monkeypatch.setattr(node_state, "replace_file", refuse)
    assert await persistent_state.note_shared_settings("new") == ""


async def test_coordinator_identity_is_stored_once(
    persistent_state: PersistentGroupState, harness: NodeHarness, writes: list[bool]
) -> None:
    await persistent_state.note_store("store-1")
    await persistent_state.note_store("store-1")
    assert (writes, on_disk(harness).coordinator) == ([True], "store-1")


async def test_pending_takeover_and_vote_are_written_to_disk(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    await persistent_state.note_takeover(TAKEOVER_RECORD, 99)
    await persistent_state.note_vote(DOWN)
    state = on_disk(harness)
    assert (state.takeover, state.vote) == (TakeoverIntent(4, 99), DOWN)


async def test_committed_vote_is_settled_without_clearing_the_lost_mark(
    persistent_state: PersistentGroupState, harness: NodeHarness
) -> None:
    await persistent_state.note_vote(DOWN)
    await persistent_state.note_vote_committed(replace(DOWN, over_index=16, settled=True))
    assert on_disk(harness).vote == DOWN, "that is another vote"
    await persistent_state.note_vote_committed(replace(DOWN, settled=True))
    assert on_disk(harness).vote == replace(DOWN, settled=True)
    assert on_disk(harness).lost


async def test_clearing_the_lost_mark_writes_only_once(
    persistent_state: PersistentGroupState, harness: NodeHarness, writes: list[bool]
) -> None:
    await persistent_state.clear_lost_mark()
    await persistent_state.clear_lost_mark()
    assert (writes, persistent_state.state.lost, on_disk(harness).lost) == ([True], False, False)


async def test_promise_equal_to_the_stored_one_is_not_written_again(
    persistent_state: PersistentGroupState, harness: NodeHarness, writes: list[bool]
) -> None:
    """A stored promise is binding in full after each agent start, so it outlasts every reply that was given under it."""
    for _ in range(3):
        await persistent_state.note_promise(StoredPromise(4, "pg2", 3.0))
    assert writes == [True, True]
    assert (on_disk(harness).promise, on_disk(harness).highest) == (StoredPromise(4, "pg2", 3.0), HighWaterMark(4, 0))
    await persistent_state.note_promise(StoredPromise(4, "pg2", 5.0))
    assert writes == [True, True, True]


async def test_down_vote_or_takeover_removes_the_expired_promise_from_disk(
    persistent_state: PersistentGroupState, harness: NodeHarness
) -> None:
    await persistent_state.note_promise(StoredPromise(3, "pg2", 3.0))
    await persistent_state.note_vote(replace(DOWN, down=False))
    assert on_disk(harness).promise is not None, "withdrawing a vote does not conflict with a promise"
    await persistent_state.note_vote(DOWN)
    assert on_disk(harness).promise is None
    await persistent_state.note_promise(StoredPromise(3, "pg2", 3.0))
    await persistent_state.note_takeover(TAKEOVER_RECORD, 99)
    assert on_disk(harness).promise is None


async def test_stored_takeover_is_cleared_when_its_epoch_is_seen(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    await persistent_state.note_takeover(TAKEOVER_RECORD, 99)
    await persistent_state.note_seen(3, 7)
    assert on_disk(harness).takeover == TakeoverIntent(4, 99)
    await persistent_state.note_seen(4, 1)
    assert on_disk(harness).takeover is None


async def test_records_that_failsafe_mode_depends_on_are_stored(
    persistent_state: PersistentGroupState, harness: NodeHarness, writes: list[bool]
) -> None:
    changed = replace(TAKEOVER_RECORD, sequence=2, nonce="r2", voters=("pg1",))
    await persistent_state.note_takeover(TAKEOVER_RECORD, 99)
    await persistent_state.note_record(replace(TAKEOVER_RECORD, sequence=2, nonce="r2"))
    await persistent_state.note_record(changed)
    assert (writes, on_disk(harness).kept_records) == ([True, True], (TAKEOVER_RECORD, changed))
    await persistent_state.note_record_confirmed(HeldLease(changed, 7, "s", None))
    assert on_disk(harness).kept_records == (changed,)


async def test_state_knows_whether_it_was_written_in_this_boot(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    assert not persistent_state.is_from_this_boot, "no boot is recorded yet"
    await persistent_state.clear_lost_mark()
    harness.state_dir.close()
    for boot, expected in ((WRITER.boot, True), ("boot-2", False)):
        state_dir = StateDirectory.open(harness.state_dir.path, replace(WRITER, boot=boot))
        assert PersistentGroupState(state_dir, SPEC.name).is_from_this_boot is expected
        state_dir.close()


async def test_promotions_are_stored_with_their_final_timeline(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    for epoch, timeline in ((1, 2), (3, 6), (3, 5), (3, 5)):
        await persistent_state.note_promotion(epoch, timeline)
    assert on_disk(harness).own_promotions == (OwnPromotion(1, 2), OwnPromotion(3, 5))
    assert PersistentGroupState(harness.state_dir, SPEC.name).own_timelines == ((1, 2), (3, 5))


@pytest.mark.parametrize(
    "write",
    [
        lambda r: r.note_promotion(3, 5),
        lambda r: r.note_takeover(TAKEOVER_RECORD, 99),
        lambda r: r.note_vote(DOWN),
        lambda r: r.note_seen(5, 1),
        lambda r: r.note_store("s"),
        lambda r: r.clear_lost_mark(),
        lambda r: r.note_promise(StoredPromise(4, "pg2", 3.0)),
        lambda r: r.note_record(TAKEOVER_RECORD),
    ],
)
async def test_failed_write_does_not_change_the_state_in_memory(
    persistent_state: PersistentGroupState, harness: NodeHarness, monkeypatch: pytest.MonkeyPatch, write: Write
) -> None:
    """Otherwise a retry would succeed without a write, because the state in memory already has the change."""

    def refuse(*_: object, **__: object) -> None:
        raise StorageError("the disk is full")

    before = persistent_state.state
    with monkeypatch.context() as patch:
        patch.setattr(node_state, "replace_file", refuse)
        for _ in range(2):
            with pytest.raises(StorageError):
                await write(persistent_state)
    assert persistent_state.state == before
    await write(persistent_state)
    assert persistent_state.state != before
    assert replace(on_disk(harness), writer=None) == replace(persistent_state.state, writer=None)


async def test_write_after_one_with_an_unknown_outcome_is_not_skipped(
    persistent_state: PersistentGroupState, harness: NodeHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Regression test: a timed-out vote removed the promise from disk but not from memory, so the next promise was never written."""
    promise = StoredPromise(3, "pg2", 1.0)
    save = harness.state_dir.save
    await persistent_state.note_promise(promise)

    async def save_and_time_out(group: str, state: GroupState, durable: bool) -> bool:
        await save(group, state, durable)
        raise WriteOutcomeUnknown("it hangs")

    monkeypatch.setattr(harness.state_dir, "save", save_and_time_out)
    with pytest.raises(WriteOutcomeUnknown):
        await persistent_state.note_vote(DOWN)
    assert (persistent_state.state.promise, on_disk(harness).promise) == (promise, None)
    monkeypatch.setattr(harness.state_dir, "save", save)
    await persistent_state.note_promise(promise)
    assert on_disk(harness).promise == promise


async def test_concurrent_writes_lose_no_update(persistent_state: PersistentGroupState, harness: NodeHarness) -> None:
    await asyncio.gather(
        persistent_state.note_takeover(TAKEOVER_RECORD, 99),
        persistent_state.note_vote(DOWN),
        persistent_state.note_promotion(3, 5),
        persistent_state.note_seen(3, 2),
        persistent_state.note_store("s"),
    )
    state = on_disk(harness)
    assert replace(persistent_state.state, writer=None) == replace(state, writer=None)
    assert (state.takeover, state.vote) == (TakeoverIntent(4, 99), DOWN)
    assert (state.own_promotions, state.highest, state.coordinator) == ((OwnPromotion(3, 5),), HighWaterMark(3, 2), "s")
