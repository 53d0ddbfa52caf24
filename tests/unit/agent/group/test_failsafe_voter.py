"""Tests of the failsafe voter. Above all, a promise excludes both a vote and a takeover in every interleaving."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from itertools import count

import pytest

from agent.coordination.coordinator import Committed
from agent.coordination.values import VoteValue, encode
from agent.decision.command import CastVote, TakeLease
from agent.decision.failsafe import binding_period_s
from agent.decision.lease import LeaseRecord, LeaseState, encode_record, lease_key, vote_key
from agent.decision.promise import Promise, PromiseReply, PromiseRequest, StoredPromise
from agent.decision.transaction import Operation, Verb
from agent.group.commands import lease as lease_writer
from agent.group.commands import votes as vote_writer
from agent.group.disk import state_directory as node_state
from agent.group.disk.state_directory import GroupState, SentVote, TakeoverIntent
from agent.group.failsafe_voter import FailsafeVoter, clear_lost_mark_if_safe, restore_saved_state, save_settled_vote
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.files import StorageError
from tests.unit.agent.node_harness import NODE, SPEC, TIMEOUT_S, NodeHarness, first_record, node_harness

KEY = lease_key(SPEC.name)
WAIT_S = SPEC.terms.takeover_wait_s
LEADER_RECORD = first_record(holder="pg2", incarnation="life-2", nonce="theirs", sequence=3)
DOWN = CastVote(1, down=True, expected_index=0, evidence="no answer")


@pytest.fixture
async def harness() -> AsyncIterator[NodeHarness]:
    async with node_harness() as node:
        await node.context.persistent_state.clear_lost_mark()
        yield node


@pytest.fixture
def failsafe_voter(harness: NodeHarness) -> FailsafeVoter:
    return FailsafeVoter(harness.runtime_state, harness.context.persistent_state, harness.clock)


_nonce_numbers = count()


def request(**changes: object) -> PromiseRequest:
    default = PromiseRequest(SPEC.name, 1, f"n{next(_nonce_numbers)}", "pg2", WAIT_S)
    return replace(default, **changes)  # type: ignore[arg-type]


async def write_and_read_lease(harness: NodeHarness, record: LeaseRecord = LEADER_RECORD) -> None:
    """Write the lease as its holder would, and let this node read it."""
    await write(harness, KEY, encode_record(record))
    await harness.read()


async def write(harness: NodeHarness, key: str, value: bytes) -> int:
    outcome = await harness.coordinator.real.transact((Operation(Verb.SET, key, value=value),), TIMEOUT_S)
    assert isinstance(outcome, Committed)
    return outcome.index


async def takeover_command(harness: NodeHarness) -> TakeLease:
    entry = (await harness.coordinator.real.read(KEY, TIMEOUT_S)).entries[KEY]
    return TakeLease(1, first_record(epoch=2, nonce=""), entry, ())


# ------------------------------------------------------------------ a single request


async def test_promise_is_stored_and_binding_before_the_reply_is_sent(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    await write_and_read_lease(harness)
    sent_request = request()
    assert await failsafe_voter.handle_request(sent_request) == PromiseReply(NODE, SPEC.name, 1, sent_request.nonce, promised=True)
    assert harness.state_dir.load(SPEC.name).promise == StoredPromise(1, "pg2", WAIT_S)
    promise = harness.runtime_state.view(harness.clock.now()).promise
    assert promise is not None
    assert (promise.epoch, promise.holder) == (1, "pg2")


async def test_promise_period_starts_at_the_reply_even_after_a_slow_disk_write(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await write_and_read_lease(harness)
    gate = asyncio.Event()
    real = harness.state_dir.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        await gate.wait()
        return await real(group, state, durable)

    monkeypatch.setattr(harness.state_dir, "save", save)
    task = asyncio.create_task(failsafe_voter.handle_request(request()))
    await asyncio.sleep(0)
    marked = harness.runtime_state.promise
    assert marked is not None, "it is binding before it is on disk"
    harness.clock.shift_s += 5.0
    gate.set()
    assert (await task).promised
    assert harness.runtime_state.promise is not None
    assert harness.runtime_state.promise.since.boot_ns - marked.since.boot_ns >= 5 * 10**9


async def test_promise_that_cannot_be_stored_is_refused_but_still_binding(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The write may have succeeded, and a restarted agent would then find the promise on disk."""
    await write_and_read_lease(harness)

    def refuse(*_: object, **__: object) -> None:
        raise StorageError("the disk is full")

    monkeypatch.setattr(node_state, "replace_file", refuse)
    reply = await failsafe_voter.handle_request(request())
    assert (reply.promised, reply.reason) == (False, "the disk is full")
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(harness.context, DOWN)


async def test_request_for_an_unread_epoch_raises_the_high_water_mark(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    """This node cannot read the coordinator. A record of an earlier epoch that it reads later is known to be outdated."""
    await write_and_read_lease(harness)
    harness.clock.shift_s += 10.0
    assert (await failsafe_voter.handle_request(request(epoch=4))).promised
    assert (harness.runtime_state.highest_seen.epoch, harness.state_dir.load(SPEC.name).highest.epoch) == (4, 4)
    assert not (await failsafe_voter.handle_request(request(epoch=3))).promised


async def test_request_for_another_epoch_is_refused_while_the_last_read_is_recent(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    await write_and_read_lease(harness)
    assert "different leader or epoch" in (await failsafe_voter.handle_request(request(epoch=4))).reason


async def test_release_read_during_the_disk_write_cancels_the_promise(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await write_and_read_lease(harness)
    real = harness.state_dir.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        done = await real(group, state, durable)
        await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4, state=LeaseState.VACATED))
        return done

    monkeypatch.setattr(harness.state_dir, "save", save)
    reply = await failsafe_voter.handle_request(request())
    assert (reply.promised, harness.runtime_state.promise) == (False, None)
    assert "ended while" in reply.reason


async def test_later_request_with_a_shorter_wait_does_not_shorten_the_promise(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    await write_and_read_lease(harness)
    await failsafe_voter.handle_request(request(wait_s=60.0))
    await failsafe_voter.handle_request(request(wait_s=1.0))
    assert harness.runtime_state.promise is not None
    assert binding_period_s(harness.runtime_state.promise, SPEC.terms, None) == 60.0


async def test_no_promise_once_a_quorum_has_voted_down_for_longer_than_patience(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    await write_and_read_lease(harness)
    for voter in ("edge1", "pg3"):
        await write(harness, vote_key(SPEC.name, voter), encode(VoteValue(1, down=True)))
    await harness.read()
    assert harness.runtime_state.voted_out_since is None, "pg3 is not a recorded voter"
    await write(harness, vote_key(SPEC.name, "pg2"), encode(VoteValue(1, down=True)))
    await harness.read()
    assert (await failsafe_voter.handle_request(request())).promised
    harness.clock.shift_s += SPEC.patience_s + 0.1
    await harness.read()
    assert "patience" in (await failsafe_voter.handle_request(request())).reason


# ------------------------------------------------------------------ interleavings: each operation is started at every await of the other

Step = Callable[[], Awaitable[object]]


async def interleave(harness: NodeHarness, monkeypatch: pytest.MonkeyPatch, point: str, step: Step) -> list[object]:
    """Run `step` once at `point` in the next operation, such as just before its disk write or just after its coordinator request.

    Return a list that receives the step's result, or its CoordinationRefused exception.
    """
    results: list[object] = []

    async def once(_: object = None) -> None:
        if not results:
            results.append(None)
            try:
                results[0] = await step()
            except CoordinationRefused as refused:
                results[0] = refused

    if point in DISK_POINTS:
        patch_save(harness, monkeypatch, point, once)
    elif point == "after the fresh read":
        harness.coordinator.after_read = once
    elif point == "before it is sent":
        harness.coordinator.before_transact = once
    else:
        harness.coordinator.after_transact = once
    return results


def patch_save(harness: NodeHarness, monkeypatch: pytest.MonkeyPatch, point: str, once: Step) -> None:
    real = harness.state_dir.save

    async def save(group: str, state: GroupState, durable: bool) -> bool:
        if point == "before the disk":
            await once()
        done = await real(group, state, durable)
        if point == "after the disk":
            await once()
        return done

    monkeypatch.setattr(harness.state_dir, "save", save)


DISK_POINTS = ["before the disk", "after the disk"]
ALL_POINTS = [*DISK_POINTS, "before it is sent", "after it was sent"]


@pytest.mark.parametrize("point", ALL_POINTS)
async def test_request_during_a_vote_gets_no_promise(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, point: str
) -> None:
    await write_and_read_lease(harness)
    results = await interleave(harness, monkeypatch, point, lambda: failsafe_voter.handle_request(request()))
    await vote_writer.cast_vote(harness.context, DOWN)
    assert isinstance(results[0], PromiseReply)
    assert not results[0].promised, results[0]


async def test_failsafe_request_arriving_just_before_a_vote_gets_a_promise_and_blocks_the_vote(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The request arrives after the vote writer's fresh read, and before it marks the vote in memory."""
    await write_and_read_lease(harness)
    results = await interleave(harness, monkeypatch, "after the fresh read", lambda: failsafe_voter.handle_request(request()))
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(harness.context, DOWN)
    assert isinstance(results[0], PromiseReply)
    assert results[0].promised
    assert await harness.stored(vote_key(SPEC.name, NODE)) is None


@pytest.mark.parametrize("point", DISK_POINTS)
async def test_vote_is_refused_while_a_promise_is_being_saved(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, point: str
) -> None:
    await write_and_read_lease(harness)
    results = await interleave(harness, monkeypatch, point, lambda: vote_writer.cast_vote(harness.context, DOWN))
    assert (await failsafe_voter.handle_request(request())).promised
    assert isinstance(results[0], CoordinationRefused)
    assert await harness.stored(vote_key(SPEC.name, NODE)) is None


@pytest.mark.parametrize("point", ALL_POINTS)
async def test_request_during_a_takeover_gets_no_promise(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, point: str
) -> None:
    await write_and_read_lease(harness)
    takeover = await takeover_command(harness)
    results = await interleave(harness, monkeypatch, point, lambda: failsafe_voter.handle_request(request()))
    await lease_writer.acquire_lease(harness.context, takeover)
    assert isinstance(results[0], PromiseReply)
    assert not results[0].promised, results[0]


@pytest.mark.parametrize("point", DISK_POINTS)
async def test_takeover_is_refused_while_a_promise_is_being_saved(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch, point: str
) -> None:
    await write_and_read_lease(harness)
    takeover = await takeover_command(harness)

    async def take() -> str:
        return await lease_writer.acquire_lease(harness.context, takeover)

    results = await interleave(harness, monkeypatch, point, take)
    assert (await failsafe_voter.handle_request(request())).promised
    assert isinstance(results[0], CoordinationRefused)
    assert harness.runtime_state.undecided_takeover_index is None


async def test_released_lease_may_be_taken_despite_an_earlier_promise(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    await write_and_read_lease(harness)
    assert (await failsafe_voter.handle_request(request())).promised
    await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4, state=LeaseState.VACATED))
    assert harness.runtime_state.promise is None
    await lease_writer.acquire_lease(harness.context, await takeover_command(harness))


async def test_expired_promise_no_longer_blocks_a_vote(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    await write_and_read_lease(harness)
    await failsafe_voter.handle_request(request())
    harness.clock.shift_s += WAIT_S - 0.5
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(harness.context, DOWN)
    harness.clock.shift_s += 0.6
    await vote_writer.cast_vote(harness.context, DOWN)


# ------------------------------------------------------------------ pending votes and takeovers


async def test_vote_with_an_unknown_outcome_blocks_promises_until_a_withdrawal_is_read_back(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    await write_and_read_lease(harness)
    harness.coordinator.outage_error = CoordinationError("gone")
    runtime_state = harness.runtime_state
    with pytest.raises(CoordinationError):
        await vote_writer.cast_vote(harness.context, replace(DOWN, down=False))
    harness.coordinator.outage_error = None
    await harness.read()
    assert "vote" in (await failsafe_voter.handle_request(request())).reason, "the vote is not stored, but may still arrive"
    assert runtime_state.view(harness.clock.now()).vote_is_uncertain
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False))
    assert not (await failsafe_voter.handle_request(request())).promised, (
        "it committed, but a takeover that counted the old one may have come before"
    )
    await harness.read()
    assert not runtime_state.view(harness.clock.now()).vote_is_uncertain
    assert (await failsafe_voter.handle_request(request())).promised


async def test_withdrawn_vote_blocks_promises_until_it_is_read_back_in_the_same_epoch(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    """Another node forces a takeover with this vote. This node has not read that yet, and withdraws the vote.

    If it gave a promise now, the partitioned old leader would extend its lease beyond the new leader's wait.
    """
    await write_and_read_lease(harness)
    await vote_writer.cast_vote(harness.context, DOWN)
    await harness.read()
    await write(harness, KEY, encode_record(replace(LEADER_RECORD, epoch=2, holder="edge1")))
    vote = harness.runtime_state.own_vote
    assert vote is not None
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False, expected_index=vote.over_index))
    assert "vote" in (await failsafe_voter.handle_request(request())).reason
    await harness.read()
    assert "epoch 2 has already begun" in (await failsafe_voter.handle_request(request())).reason


async def test_restarted_agent_treats_a_withdrawal_as_pending_until_it_is_read_back(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    await write_and_read_lease(harness)
    await vote_writer.cast_vote(harness.context, DOWN)
    await harness.read()
    vote = harness.runtime_state.own_vote
    assert vote is not None
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False, expected_index=vote.over_index))
    assert not on_disk_vote(harness).settled
    restore_saved_state(harness.runtime_state, harness.context.persistent_state.state, harness.clock.now())
    assert "vote" in (await failsafe_voter.handle_request(request())).reason
    await harness.read()
    await save_settled_vote(harness.runtime_state, harness.context.persistent_state)
    assert on_disk_vote(harness).settled
    assert not on_disk_vote(harness).down
    assert (await failsafe_voter.handle_request(request())).promised


async def test_newer_vote_on_disk_is_not_overwritten_by_an_older_one_from_the_coordinator(harness: NodeHarness) -> None:
    await write_and_read_lease(harness)
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False))
    await harness.read()
    newer = SentVote(1, down=True, over_index=99)
    await harness.context.persistent_state.note_vote(newer)
    await save_settled_vote(harness.runtime_state, harness.context.persistent_state)
    assert on_disk_vote(harness) == newer


def on_disk_vote(harness: NodeHarness) -> SentVote:
    vote = harness.state_dir.load(SPEC.name).vote
    assert vote is not None
    return vote


async def test_vote_that_could_not_be_stored_does_not_block_a_promise(
    harness: NodeHarness, failsafe_voter: FailsafeVoter, monkeypatch: pytest.MonkeyPatch
) -> None:
    await write_and_read_lease(harness)

    def refuse(*_: object) -> None:
        raise StorageError("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(node_state, "replace_file", refuse)
        with pytest.raises(StorageError):
            await vote_writer.cast_vote(harness.context, DOWN)
    assert (await failsafe_voter.handle_request(request())).promised


async def test_vote_of_another_epoch_does_not_block_a_promise(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    await write_and_read_lease(harness)
    await write(harness, vote_key(SPEC.name, NODE), encode(VoteValue(0, down=True)))
    await harness.read()
    assert (await failsafe_voter.handle_request(request())).promised


async def test_takeover_with_an_unknown_outcome_blocks_promises_until_the_lease_index_changes(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    await write_and_read_lease(harness)
    takeover = await takeover_command(harness)
    harness.coordinator.outage_error = CoordinationError("gone")
    with pytest.raises(CoordinationError):
        await lease_writer.acquire_lease(harness.context, takeover)
    assert "attempt to take the lease" in (await failsafe_voter.handle_request(request())).reason
    harness.coordinator.outage_error = None
    await harness.read()
    assert "attempt to take the lease" in (await failsafe_voter.handle_request(request())).reason
    await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4))
    assert (await failsafe_voter.handle_request(request())).promised


# ------------------------------------------------------------------ after an agent restart


async def test_restarted_agent_restarts_the_full_period_of_its_saved_promise(harness: NodeHarness) -> None:
    now = harness.clock.now()
    restore_saved_state(harness.runtime_state, GroupState(promise=StoredPromise(4, "pg2", 9.0)), now)
    assert harness.runtime_state.promise == Promise(4, "pg2", 9.0, now)


async def test_restarted_agent_remembers_its_pending_vote_and_takeover(harness: NodeHarness, failsafe_voter: FailsafeVoter) -> None:
    vote = SentVote(1, down=True, over_index=7)
    restore_saved_state(harness.runtime_state, GroupState(vote=vote, takeover=TakeoverIntent(2, 9)), harness.clock.now())
    assert (harness.runtime_state.own_vote, harness.runtime_state.undecided_takeover_index) == (vote, 9)
    assert not (await failsafe_voter.handle_request(request())).promised


async def test_state_loss_blocks_promises_votes_and_takeovers_until_none_can_still_be_pending(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    restore_saved_state(harness.runtime_state, GroupState(lost=True), harness.clock.now())
    await write_and_read_lease(harness)
    runtime_state = harness.runtime_state

    async def is_lost_mark_cleared() -> bool:
        await clear_lost_mark_if_safe(runtime_state, harness.context.persistent_state, harness.clock.now())
        return runtime_state.lost_since is None

    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await vote_writer.cast_vote(harness.context, DOWN)
    with pytest.raises(CoordinationRefused, match="has acknowledged"):
        await lease_writer.acquire_lease(harness.context, await takeover_command(harness))
    assert runtime_state.view(harness.clock.now()).vote_is_uncertain, "so that the core withdraws it"
    assert "lost" in (await failsafe_voter.handle_request(request())).reason
    harness.clock.shift_s += WAIT_S + 0.1
    await harness.read()
    assert not await is_lost_mark_cleared(), "a vote may be pending"
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False))
    assert not await is_lost_mark_cleared(), "a takeover of the lease that was first read may be pending"
    await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4))
    assert await is_lost_mark_cleared()
    assert (await failsafe_voter.handle_request(request())).promised


async def test_after_state_loss_the_stored_vote_is_uncertain_until_it_is_overwritten(
    harness: NodeHarness, failsafe_voter: FailsafeVoter
) -> None:
    """A vote from an earlier run may still be in flight. During a partition, a request can outlive its agent by minutes."""
    restore_saved_state(harness.runtime_state, GroupState(lost=True), harness.clock.now())
    index = await write(harness, vote_key(SPEC.name, NODE), encode(VoteValue(0, down=False)))
    await write_and_read_lease(harness)
    harness.clock.shift_s += WAIT_S + 0.1
    await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4))
    runtime_state = harness.runtime_state
    await clear_lost_mark_if_safe(runtime_state, harness.context.persistent_state, harness.clock.now())
    assert runtime_state.view(harness.clock.now()).vote_is_uncertain, "so that the core withdraws it"
    assert not (await failsafe_voter.handle_request(request())).promised
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False, expected_index=index))
    await harness.read()
    await clear_lost_mark_if_safe(runtime_state, harness.context.persistent_state, harness.clock.now())
    assert (await failsafe_voter.handle_request(request())).promised


async def test_lost_mark_is_not_cleared_before_the_longest_wait(harness: NodeHarness) -> None:
    restore_saved_state(harness.runtime_state, GroupState(lost=True), harness.clock.now())
    await write_and_read_lease(harness, replace(LEADER_RECORD, prior_wait_s=30.0))
    await vote_writer.cast_vote(harness.context, replace(DOWN, down=False))
    await write_and_read_lease(harness, replace(LEADER_RECORD, sequence=4, prior_wait_s=30.0))
    harness.clock.shift_s += 29.0
    assert not harness.runtime_state.can_clear_lost_mark(harness.clock.now())
    harness.clock.shift_s += 1.1
    assert harness.runtime_state.can_clear_lost_mark(harness.clock.now())
