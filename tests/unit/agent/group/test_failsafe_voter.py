"""Tests of the failsafe voter. Above all, a promise excludes both a vote and a takeover in every interleaving."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from itertools import count

import pytest

from agent.coordination.coordinator import Committed
from agent.coordination.values import VoteValue, encode
from agent.decision.command import CastVote, TakeLease
from agent.decision.failsafe import Promise, PromiseReply, PromiseRequest, StoredPromise, binding_period_s
from agent.decision.lease import LeaseRecord, LeaseState, encode_record, lease_key, vote_key
from agent.decision.transaction import Operation, Verb
from agent.group.commands import lease as lease_writer
from agent.group.commands import votes as vote_writer
from agent.group.disk import state_folder as node_state
from agent.group.disk.state_folder import GroupState, SentVote, TakeoverIntent
from agent.group.failsafe_voter import FailsafeVoter, clear_lost_mark_if_safe, restore_saved_state, save_settled_vote
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.files import StorageError
from tests.unit.agent.stage import NODE, SPEC, TIMEOUT_S, Stage, first_record, staged

KEY = lease_key(SPEC.name)
WAIT_S = SPEC.terms.takeover_wait_s
THEIRS = first_record(holder="pg2", incarnation="life-2", nonce="theirs", sequence=3)
DOWN = CastVote(1, down=True, expected_index=0, evidence="no answer")


@pytest.fixture
async def stage() -> AsyncIterator[Stage]:
    async with staged() as one:
        await one.tools.persistent_state.clear_lost_mark()
        yield one


@pytest.fixture
def desk(stage: Stage) -> FailsafeVoter:
    return FailsafeVoter(stage.runtime_state, stage.tools.persistent_state, stage.clock)


_numbers = count()


def question(**changes: object) -> PromiseRequest:
    plain = PromiseRequest(SPEC.name, 1, f"n{next(_numbers)}", "pg2", WAIT_S)
    return replace(plain, **changes)  # type: ignore[arg-type]


async def led(stage: Stage, record: LeaseRecord = THEIRS) -> None:
    """Write the lease as its holder would, and let this node read it."""
    await write(stage, KEY, encode_record(record))
    await stage.read()


async def write(stage: Stage, key: str, value: bytes) -> int:
    outcome = await stage.wires.real.transact((Operation(Verb.SET, key, value=value),), TIMEOUT_S)
    assert isinstance(outcome, Committed)
    return outcome.index


async def order(stage: Stage) -> TakeLease:
    entry = (await stage.wires.real.read(KEY, TIMEOUT_S)).entries[KEY]
    return TakeLease(1, first_record(epoch=2, nonce=""), entry, ())


# ------------------------------------------------------------------ a single request


async def test_a_promise_is_on_the_disk_and_in_force_before_it_is_answered(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    asked = question()
    assert await desk.handle_request(asked) == PromiseReply(NODE, SPEC.name, 1, asked.nonce, promised=True)
    assert stage.folder.load(SPEC.name).promise == StoredPromise(1, "pg2", WAIT_S)
    promise = stage.runtime_state.view(stage.clock.now()).promise
    assert promise is not None
    assert (promise.epoch, promise.holder) == (1, "pg2")


async def test_it_counts_from_the_answer_however_long_the_disk_took(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await led(stage)
    slow = asyncio.Event()
    real = stage.folder.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        await slow.wait()
        return await real(group, state, durable)

    monkeypatch.setattr(stage.folder, "save", save)
    answering = asyncio.create_task(desk.handle_request(question()))
    await asyncio.sleep(0)
    marked = stage.runtime_state.promise
    assert marked is not None, "it is binding before it is on disk"
    stage.clock.shift_s += 5.0
    slow.set()
    assert (await answering).promised
    assert stage.runtime_state.promise is not None
    assert stage.runtime_state.promise.since.boot_ns - marked.since.boot_ns >= 5 * 10**9


async def test_what_the_disk_did_not_keep_is_not_promised_and_binds_all_the_same(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The write may have succeeded, and a restarted agent would then find the promise on disk."""
    await led(stage)

    def refuse(*_: object, **__: object) -> None:
        raise StorageError("the disk is full")

    monkeypatch.setattr(node_state, "replace_file", refuse)
    answer = await desk.handle_request(question())
    assert (answer.promised, answer.reason) == (False, "the disk is full")
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(stage.tools, DOWN)


async def test_a_question_of_an_epoch_that_was_not_read_yet_raises_the_height(stage: Stage, desk: FailsafeVoter) -> None:
    """This node cannot read the coordinator. A record of an earlier epoch that it reads later is known to be outdated."""
    await led(stage)
    stage.clock.shift_s += 10.0
    assert (await desk.handle_request(question(epoch=4))).promised
    assert (stage.runtime_state.highest_seen.epoch, stage.folder.load(SPEC.name).highest.epoch) == (4, 4)
    assert not (await desk.handle_request(question(epoch=3))).promised


async def test_while_the_reading_is_fresh_another_epoch_is_none_to_promise_in(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    assert "different leader or epoch" in (await desk.handle_request(question(epoch=4))).reason


async def test_a_give_up_that_is_read_while_the_disk_writes_takes_the_promise_back(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await led(stage)
    real = stage.folder.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        done = await real(group, state, durable)
        await led(stage, replace(THEIRS, sequence=4, state=LeaseState.VACATED))
        return done

    monkeypatch.setattr(stage.folder, "save", save)
    answer = await desk.handle_request(question())
    assert (answer.promised, stage.runtime_state.promise) == (False, None)
    assert "ended while" in answer.reason


async def test_a_promise_never_gets_shorter(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    await desk.handle_request(question(wait_s=60.0))
    await desk.handle_request(question(wait_s=1.0))
    assert stage.runtime_state.promise is not None
    assert binding_period_s(stage.runtime_state.promise, SPEC.terms, None) == 60.0


async def test_a_quorum_that_calls_it_unusable_for_longer_than_patience_ends_the_promises(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    for voter in ("edge1", "pg3"):
        await write(stage, vote_key(SPEC.name, voter), encode(VoteValue(1, down=True)))
    await stage.read()
    assert stage.runtime_state.voted_out_since is None, "pg3 is not a recorded voter"
    await write(stage, vote_key(SPEC.name, "pg2"), encode(VoteValue(1, down=True)))
    await stage.read()
    assert (await desk.handle_request(question())).promised
    stage.clock.shift_s += SPEC.patience_s + 0.1
    await stage.read()
    assert "patience" in (await desk.handle_request(question())).reason


# ------------------------------------------------------------------ interleavings: each operation is started at every await of the other

Step = Callable[[], Awaitable[object]]


async def meanwhile(stage: Stage, monkeypatch: pytest.MonkeyPatch, at: str, then: Step) -> list[object]:
    """Run `step` once, at the given point of the next operation: before or after its disk write or its request.

    Return a list that then contains the step's result or refusal.
    """
    came: list[object] = []

    async def once(_: object = None) -> None:
        if not came:
            came.append(None)
            try:
                came[0] = await then()
            except CoordinationRefused as refused:
                came[0] = refused

    if at in DISK:
        around_the_disk(stage, monkeypatch, at, once)
    elif at == "after the fresh read":
        stage.wires.after_read = once
    elif at == "before it is sent":
        stage.wires.before_transact = once
    else:
        stage.wires.after_transact = once
    return came


def around_the_disk(stage: Stage, monkeypatch: pytest.MonkeyPatch, at: str, once: Step) -> None:
    real = stage.folder.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        if at == "before the disk":
            await once()
        done = await real(group, state, durable)
        if at == "after the disk":
            await once()
        return done

    monkeypatch.setattr(stage.folder, "save", save)


DISK = ["before the disk", "after the disk"]
SENDING = [*DISK, "before it is sent", "after it was sent"]


@pytest.mark.parametrize("at", SENDING)
async def test_a_question_while_a_vote_is_under_way_gets_no_promise(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    await led(stage)
    came = await meanwhile(stage, monkeypatch, at, lambda: desk.handle_request(question()))
    await vote_writer.cast_vote(stage.tools, DOWN)
    assert isinstance(came[0], PromiseReply)
    assert not came[0].promised, came[0]


async def test_a_question_before_the_vote_is_marked_gets_its_promise_and_there_is_no_vote(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The request arrives after the vote writer's fresh read, and before it marks the vote in memory."""
    await led(stage)
    came = await meanwhile(stage, monkeypatch, "after the fresh read", lambda: desk.handle_request(question()))
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(stage.tools, DOWN)
    assert isinstance(came[0], PromiseReply)
    assert came[0].promised
    assert await stage.stored(vote_key(SPEC.name, NODE)) is None


@pytest.mark.parametrize("at", DISK)
async def test_a_vote_while_a_promise_is_written_is_refused(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    await led(stage)
    came = await meanwhile(stage, monkeypatch, at, lambda: vote_writer.cast_vote(stage.tools, DOWN))
    assert (await desk.handle_request(question())).promised
    assert isinstance(came[0], CoordinationRefused)
    assert await stage.stored(vote_key(SPEC.name, NODE)) is None


@pytest.mark.parametrize("at", SENDING)
async def test_a_question_while_a_takeover_is_under_way_gets_no_promise(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    await led(stage)
    taking = await order(stage)
    came = await meanwhile(stage, monkeypatch, at, lambda: desk.handle_request(question()))
    await lease_writer.acquire_lease(stage.tools, taking)
    assert isinstance(came[0], PromiseReply)
    assert not came[0].promised, came[0]


@pytest.mark.parametrize("at", DISK)
async def test_a_takeover_while_a_promise_is_written_is_refused(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    await led(stage)
    taking = await order(stage)

    async def take() -> str:
        return await lease_writer.acquire_lease(stage.tools, taking)

    came = await meanwhile(stage, monkeypatch, at, take)
    assert (await desk.handle_request(question())).promised
    assert isinstance(came[0], CoordinationRefused)
    assert stage.runtime_state.undecided_takeover_index is None


async def test_a_give_up_may_be_taken_all_the_same(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    assert (await desk.handle_request(question())).promised
    await led(stage, replace(THEIRS, sequence=4, state=LeaseState.VACATED))
    assert stage.runtime_state.promise is None
    await lease_writer.acquire_lease(stage.tools, await order(stage))


async def test_a_promise_that_is_over_forbids_nothing_more(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    await desk.handle_request(question())
    stage.clock.shift_s += WAIT_S - 0.5
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(stage.tools, DOWN)
    stage.clock.shift_s += 0.6
    await vote_writer.cast_vote(stage.tools, DOWN)


# ------------------------------------------------------------------ pending votes and takeovers


async def test_a_vote_whose_answer_is_lost_is_out_until_a_withdrawal_has_committed(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    stage.wires.away = CoordinationError("gone")
    runtime_state = stage.runtime_state
    with pytest.raises(CoordinationError):
        await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False))
    stage.wires.away = None
    await stage.read()
    assert "vote" in (await desk.handle_request(question())).reason, "the vote is not stored, but may still arrive"
    assert runtime_state.view(stage.clock.now()).vote_is_uncertain
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False))
    assert not (await desk.handle_request(question())).promised, (
        "it committed, but a takeover that counted the old one may have come before"
    )
    await stage.read()
    assert not runtime_state.view(stage.clock.now()).vote_is_uncertain
    assert (await desk.handle_request(question())).promised


async def test_a_vote_that_was_taken_back_is_out_until_that_is_read_with_the_epoch_unchanged(stage: Stage, desk: FailsafeVoter) -> None:
    """Another node forces a takeover with this vote. This node has not read that yet, and withdraws the vote.

    If it gave a promise now, the partitioned old leader would extend its lease beyond the new leader's wait.
    """
    await led(stage)
    await vote_writer.cast_vote(stage.tools, DOWN)
    await stage.read()
    await write(stage, KEY, encode_record(replace(THEIRS, epoch=2, holder="edge1")))
    vote = stage.runtime_state.own_vote
    assert vote is not None
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False, expected_index=vote.over_index))
    assert "vote" in (await desk.handle_request(question())).reason
    await stage.read()
    assert "epoch 2 has already begun" in (await desk.handle_request(question())).reason


async def test_a_restarted_agent_does_not_know_what_was_never_read_back(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    await vote_writer.cast_vote(stage.tools, DOWN)
    await stage.read()
    vote = stage.runtime_state.own_vote
    assert vote is not None
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False, expected_index=vote.over_index))
    assert not on_disk_vote(stage).settled
    restore_saved_state(stage.runtime_state, stage.tools.persistent_state.state, stage.clock.now())
    assert "vote" in (await desk.handle_request(question())).reason
    await stage.read()
    await save_settled_vote(stage.runtime_state, stage.tools.persistent_state)
    assert on_disk_vote(stage).settled
    assert not on_disk_vote(stage).down
    assert (await desk.handle_request(question())).promised


async def test_a_newer_vote_on_disk_is_not_replaced_by_one_that_was_read(stage: Stage) -> None:
    await led(stage)
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False))
    await stage.read()
    newer = SentVote(1, down=True, over_index=99)
    await stage.tools.persistent_state.note_vote(newer)
    await save_settled_vote(stage.runtime_state, stage.tools.persistent_state)
    assert on_disk_vote(stage) == newer


def on_disk_vote(stage: Stage) -> SentVote:
    vote = stage.folder.load(SPEC.name).vote
    assert vote is not None
    return vote


async def test_a_vote_that_was_refused_by_the_disk_was_never_out(
    stage: Stage, desk: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await led(stage)

    def refuse(*_: object) -> None:
        raise StorageError("the disk is full")

    with monkeypatch.context() as broken:
        broken.setattr(node_state, "replace_file", refuse)
        with pytest.raises(StorageError):
            await vote_writer.cast_vote(stage.tools, DOWN)
    assert (await desk.handle_request(question())).promised


async def test_a_vote_of_another_epoch_that_stands_is_none_against_this_one(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    await write(stage, vote_key(SPEC.name, NODE), encode(VoteValue(0, down=True)))
    await stage.read()
    assert (await desk.handle_request(question())).promised


async def test_a_takeover_of_which_nothing_is_known_forbids_a_promise_until_its_index_is_gone(stage: Stage, desk: FailsafeVoter) -> None:
    await led(stage)
    taking = await order(stage)
    stage.wires.away = CoordinationError("gone")
    with pytest.raises(CoordinationError):
        await lease_writer.acquire_lease(stage.tools, taking)
    assert "attempt to take the lease" in (await desk.handle_request(question())).reason
    stage.wires.away = None
    await stage.read()
    assert "attempt to take the lease" in (await desk.handle_request(question())).reason
    await led(stage, replace(THEIRS, sequence=4))
    assert (await desk.handle_request(question())).promised


# ------------------------------------------------------------------ after an agent restart


async def test_a_restarted_agent_counts_its_promise_anew_and_in_full(stage: Stage) -> None:
    now = stage.clock.now()
    restore_saved_state(stage.runtime_state, GroupState(promise=StoredPromise(4, "pg2", 9.0)), now)
    assert stage.runtime_state.promise == Promise(4, "pg2", 9.0, now)


async def test_a_restarted_agent_remembers_what_may_be_out(stage: Stage, desk: FailsafeVoter) -> None:
    vote = SentVote(1, down=True, over_index=7)
    restore_saved_state(stage.runtime_state, GroupState(vote=vote, takeover=TakeoverIntent(2, 9)), stage.clock.now())
    assert (stage.runtime_state.own_vote, stage.runtime_state.undecided_takeover_index) == (vote, 9)
    assert not (await desk.handle_request(question())).promised


async def test_after_a_lost_state_folder_nothing_is_promised_voted_or_taken_before_all_of_it_must_be_over(
    stage: Stage, desk: FailsafeVoter
) -> None:
    restore_saved_state(stage.runtime_state, GroupState(lost=True), stage.clock.now())
    await led(stage)
    runtime_state = stage.runtime_state

    async def is_over() -> bool:
        await clear_lost_mark_if_safe(runtime_state, stage.tools.persistent_state, stage.clock.now())
        return runtime_state.lost_since is None

    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(stage.tools, DOWN)
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await lease_writer.acquire_lease(stage.tools, await order(stage))
    assert runtime_state.view(stage.clock.now()).vote_is_uncertain, "so that the core withdraws it"
    assert "lost" in (await desk.handle_request(question())).reason
    stage.clock.shift_s += WAIT_S + 0.1
    await stage.read()
    assert not await is_over(), "a vote may be pending"
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False))
    assert not await is_over(), "a takeover of the lease that was first read may be pending"
    await led(stage, replace(THEIRS, sequence=4))
    assert await is_over()
    assert (await desk.handle_request(question())).promised


async def test_after_a_lost_state_folder_the_vote_that_is_read_is_not_the_last_word(stage: Stage, desk: FailsafeVoter) -> None:
    """A vote from an earlier run may still be in flight. During a partition, a request can outlive its agent by minutes."""
    restore_saved_state(stage.runtime_state, GroupState(lost=True), stage.clock.now())
    index = await write(stage, vote_key(SPEC.name, NODE), encode(VoteValue(0, down=False)))
    await led(stage)
    stage.clock.shift_s += WAIT_S + 0.1
    await led(stage, replace(THEIRS, sequence=4))
    runtime_state = stage.runtime_state
    await clear_lost_mark_if_safe(runtime_state, stage.tools.persistent_state, stage.clock.now())
    assert runtime_state.view(stage.clock.now()).vote_is_uncertain, "so that the core withdraws it"
    assert not (await desk.handle_request(question())).promised
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False, expected_index=index))
    await stage.read()
    await clear_lost_mark_if_safe(runtime_state, stage.tools.persistent_state, stage.clock.now())
    assert (await desk.handle_request(question())).promised


async def test_it_is_not_over_before_the_longest_wait(stage: Stage) -> None:
    restore_saved_state(stage.runtime_state, GroupState(lost=True), stage.clock.now())
    await led(stage, replace(THEIRS, prior_wait_s=30.0))
    await vote_writer.cast_vote(stage.tools, replace(DOWN, down=False))
    await led(stage, replace(THEIRS, sequence=4, prior_wait_s=30.0))
    stage.clock.shift_s += 29.0
    assert not stage.runtime_state.can_clear_lost_mark(stage.clock.now())
    stage.clock.shift_s += 1.1
    assert stage.runtime_state.can_clear_lost_mark(stage.clock.now())
