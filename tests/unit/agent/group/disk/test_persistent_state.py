from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from agent.decision.failsafe import StoredPromise
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import HeldLease
from agent.group.disk import state_folder as node_state
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import GroupState, OwnPromotion, SentVote, StateDirectory, TakeoverIntent
from agent.toolkit.files import StorageError, WriteOutcomeUnknown, replace_file
from tests.unit.agent.stage import SPEC, WRITER, Stage, first_record

TAKEN = first_record(epoch=4, nonce="r1")
DOWN = SentVote(3, down=True, over_index=17)

Write = Callable[[PersistentGroupState], Awaitable[None]]


@pytest.fixture
def persistent_state(stage: Stage) -> PersistentGroupState:
    return stage.tools.persistent_state


def on_disk(stage: Stage) -> GroupState:
    return stage.folder.load(SPEC.name)


@pytest.fixture
def writes(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Return a list that records whether each disk write was durable.

    The first epoch that a node sees is also written to a separate file, once.
    """
    seen: list[bool] = []
    real = replace_file

    def note(path: object, content: bytes, durable: bool) -> None:
        seen.append(durable)
        real(path, content, durable)  # type: ignore[arg-type]

    monkeypatch.setattr(node_state, "replace_file", note)
    return seen


async def test_a_first_life_has_lost_everything(persistent_state: PersistentGroupState) -> None:
    assert persistent_state.state == GroupState(lost=True)
    assert persistent_state.own_timelines == ()


async def test_a_new_epoch_is_durable_and_a_sequence_costs_no_fsync(
    persistent_state: PersistentGroupState, stage: Stage, writes: list[bool]
) -> None:
    for epoch, sequence in ((2, 5), (2, 6), (2, 6), (2, 4), (1, 99), (3, 1)):
        await persistent_state.note_seen(epoch, sequence)
    assert writes == [True, True, False, True]
    assert on_disk(stage).highest == HighWaterMark(3, 1)


async def test_the_height_at_which_the_sync_set_changed_is_durable(persistent_state: PersistentGroupState, writes: list[bool]) -> None:
    for sequence, sync_set in ((1, ()), (2, ("pg2",)), (3, ("pg2",)), (4, None), (5, ("pg2",)), (6, ("pg3",)), (7, ()), (8, ())):
        await persistent_state.note_seen(1, sequence, sync_set)
    assert writes == [True, True, True, False, False, False, True, True, False]


async def test_the_shared_terms_of_before_outlive_a_restart(persistent_state: PersistentGroupState, stage: Stage) -> None:
    assert await persistent_state.note_shared_settings("old") == ""
    assert await persistent_state.note_shared_settings("new") == "old"
    again = PersistentGroupState(stage.folder, SPEC.name)
    assert await again.note_shared_settings("new") == "old"


async def test_terms_that_the_disk_refuses_hold_nothing_up(persistent_state: PersistentGroupState, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise StorageError("the disk is full")

    monkeypatch.setattr(node_state, "replace_file", refuse)
    assert await persistent_state.note_shared_settings("new") == ""


async def test_the_store_is_remembered(persistent_state: PersistentGroupState, stage: Stage, writes: list[bool]) -> None:
    await persistent_state.note_store("store-1")
    await persistent_state.note_store("store-1")
    assert (writes, on_disk(stage).coordinator) == ([True], "store-1")


async def test_what_is_about_to_be_sent_is_on_the_disk(persistent_state: PersistentGroupState, stage: Stage) -> None:
    await persistent_state.note_takeover(TAKEN, 99)
    await persistent_state.note_vote(DOWN)
    state = on_disk(stage)
    assert (state.takeover, state.vote) == (TakeoverIntent(4, 99), DOWN)


async def test_a_committed_vote_is_settled_and_a_lost_folder_stays_lost(persistent_state: PersistentGroupState, stage: Stage) -> None:
    await persistent_state.note_vote(DOWN)
    await persistent_state.note_vote_committed(replace(DOWN, over_index=16, settled=True))
    assert on_disk(stage).vote == DOWN, "that is another vote"
    await persistent_state.note_vote_committed(replace(DOWN, settled=True))
    assert on_disk(stage).vote == replace(DOWN, settled=True)
    assert on_disk(stage).lost


async def test_a_loss_is_over_once(persistent_state: PersistentGroupState, stage: Stage, writes: list[bool]) -> None:
    await persistent_state.clear_lost_mark()
    await persistent_state.clear_lost_mark()
    assert (writes, persistent_state.state.lost, on_disk(stage).lost) == ([True], False, False)


async def test_promises_like_the_one_on_the_disk_cost_no_fsync(
    persistent_state: PersistentGroupState, stage: Stage, writes: list[bool]
) -> None:
    """A stored promise is binding in full after each agent start, so it outlasts every reply that was given under it."""
    for _ in range(3):
        await persistent_state.note_promise(StoredPromise(4, "pg2", 3.0))
    assert writes == [True, True]
    assert (on_disk(stage).promise, on_disk(stage).highest) == (StoredPromise(4, "pg2", 3.0), HighWaterMark(4, 0))
    await persistent_state.note_promise(StoredPromise(4, "pg2", 5.0))
    assert writes == [True, True, True]


async def test_a_promise_that_is_over_leaves_the_disk_with_what_it_forbade(persistent_state: PersistentGroupState, stage: Stage) -> None:
    await persistent_state.note_promise(StoredPromise(3, "pg2", 3.0))
    await persistent_state.note_vote(replace(DOWN, down=False))
    assert on_disk(stage).promise is not None, "withdrawing a vote does not conflict with a promise"
    await persistent_state.note_vote(DOWN)
    assert on_disk(stage).promise is None
    await persistent_state.note_promise(StoredPromise(3, "pg2", 3.0))
    await persistent_state.note_takeover(TAKEN, 99)
    assert on_disk(stage).promise is None


async def test_a_takeover_is_done_with_when_its_epoch_is_seen(persistent_state: PersistentGroupState, stage: Stage) -> None:
    await persistent_state.note_takeover(TAKEN, 99)
    await persistent_state.note_seen(3, 7)
    assert on_disk(stage).takeover == TakeoverIntent(4, 99)
    await persistent_state.note_seen(4, 1)
    assert on_disk(stage).takeover is None


async def test_the_records_that_promises_rest_on_are_kept(persistent_state: PersistentGroupState, stage: Stage, writes: list[bool]) -> None:
    changed = replace(TAKEN, sequence=2, nonce="r2", voters=("pg1",))
    await persistent_state.note_takeover(TAKEN, 99)
    await persistent_state.note_record(replace(TAKEN, sequence=2, nonce="r2"))
    await persistent_state.note_record(changed)
    assert (writes, on_disk(stage).kept_records) == ([True, True], (TAKEN, changed))
    await persistent_state.note_record_confirmed(HeldLease(changed, 7, "s", None))
    assert on_disk(stage).kept_records == (changed,)


async def test_which_boot_it_is_of(persistent_state: PersistentGroupState, stage: Stage) -> None:
    assert not persistent_state.is_from_this_boot, "no boot is recorded yet"
    await persistent_state.clear_lost_mark()
    stage.folder.close()
    for boot, is_it in ((WRITER.boot, True), ("boot-2", False)):
        folder = StateDirectory.open(stage.folder.path, replace(WRITER, boot=boot))
        assert PersistentGroupState(folder, SPEC.name).is_from_this_boot is is_it
        folder.close()


async def test_own_promotions_are_kept_with_the_timeline_that_they_came_to(persistent_state: PersistentGroupState, stage: Stage) -> None:
    for epoch, timeline in ((1, 2), (3, 6), (3, 5), (3, 5)):
        await persistent_state.note_promotion(epoch, timeline)
    assert on_disk(stage).own_promotions == (OwnPromotion(1, 2), OwnPromotion(3, 5))
    assert PersistentGroupState(stage.folder, SPEC.name).own_timelines == ((1, 2), (3, 5))


@pytest.mark.parametrize(
    "write",
    [
        lambda r: r.note_promotion(3, 5),
        lambda r: r.note_takeover(TAKEN, 99),
        lambda r: r.note_vote(DOWN),
        lambda r: r.note_seen(5, 1),
        lambda r: r.note_store("s"),
        lambda r: r.clear_lost_mark(),
        lambda r: r.note_promise(StoredPromise(4, "pg2", 3.0)),
        lambda r: r.note_record(TAKEN),
    ],
)
async def test_what_the_disk_refused_is_not_remembered(
    persistent_state: PersistentGroupState, stage: Stage, monkeypatch: pytest.MonkeyPatch, write: Write
) -> None:
    """Otherwise a retry would succeed without a write, because the state in memory already has the change."""

    def refuse(*_: object, **__: object) -> None:
        raise StorageError("the disk is full")

    before = persistent_state.state
    with monkeypatch.context() as broken:
        broken.setattr(node_state, "replace_file", refuse)
        for _ in range(2):
            with pytest.raises(StorageError):
                await write(persistent_state)
    assert persistent_state.state == before
    await write(persistent_state)
    assert persistent_state.state != before
    assert replace(on_disk(stage), writer=None) == replace(persistent_state.state, writer=None)


async def test_after_a_write_that_may_have_landed_the_next_one_is_made(
    persistent_state: PersistentGroupState, stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Regression test: a timed-out vote removed the promise from disk but not from memory, so the next promise was never written."""
    promise = StoredPromise(3, "pg2", 1.0)
    save = stage.folder.save
    await persistent_state.note_promise(promise)

    async def late(group: str, state: GroupState, durable: bool) -> bool:
        await save(group, state, durable)
        raise WriteOutcomeUnknown("it hangs")

    monkeypatch.setattr(stage.folder, "save", late)
    with pytest.raises(WriteOutcomeUnknown):
        await persistent_state.note_vote(DOWN)
    assert (persistent_state.state.promise, on_disk(stage).promise) == (promise, None)
    monkeypatch.setattr(stage.folder, "save", save)
    await persistent_state.note_promise(promise)
    assert on_disk(stage).promise == promise


async def test_writes_side_by_side_lose_nothing(persistent_state: PersistentGroupState, stage: Stage) -> None:
    await asyncio.gather(
        persistent_state.note_takeover(TAKEN, 99),
        persistent_state.note_vote(DOWN),
        persistent_state.note_promotion(3, 5),
        persistent_state.note_seen(3, 2),
        persistent_state.note_store("s"),
    )
    state = on_disk(stage)
    assert replace(persistent_state.state, writer=None) == replace(state, writer=None)
    assert (state.takeover, state.vote) == (TakeoverIntent(4, 99), DOWN)
    assert (state.own_promotions, state.highest, state.coordinator) == ((OwnPromotion(3, 5),), HighWaterMark(3, 2), "s")
