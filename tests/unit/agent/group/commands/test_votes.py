from dataclasses import replace

import pytest

from agent.coordination.coordinator import Committed
from agent.coordination.intents import StoredIntent
from agent.coordination.values import ConsentValue, VoteValue, decode, encode
from agent.decision.command import CastVote, ConfirmBootstrap, FinishIntent, IntentOutcome
from agent.decision.lease import LeaseRecord, Position, bootstrap_key, encode_record, intent_key, lease_key, vote_key
from agent.decision.transaction import Operation, Transaction, Verb
from agent.decision.view import Branch, IntentKind, ServiceState, ServiceView
from agent.group.commands import votes as vote_writer
from agent.group.disk.state_directory import SentVote
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from tests.unit.agent.node_harness import NODE, SPEC, TIMEOUT_S, NodeHarness, first_record

VOTE_KEY = vote_key(SPEC.name, NODE)
DOWN = CastVote(1, down=True, expected_index=0, evidence="no answer")
INTENT = StoredIntent(IntentKind.PAUSE, None, 1, "ann", "work", 0.0)


async def put(harness: NodeHarness, key: str, value: bytes) -> int:
    outcome = await harness.coordinator.real.transact((Operation(Verb.SET, key, value=value),), TIMEOUT_S)
    assert isinstance(outcome, Committed)
    return outcome.index


async def write_lease_of_pg2(harness: NodeHarness, **changes: object) -> LeaseRecord:
    record = first_record(holder="pg2", **changes)
    await put(harness, lease_key(SPEC.name), encode_record(record))
    return record


async def stored_vote(harness: NodeHarness) -> VoteValue | None:
    value = await harness.stored(VOTE_KEY)
    return None if value is None else decode(VoteValue, value)


# ---------------------------------------------------------------------------------------------------- votes


async def test_vote_is_written_to_disk_before_it_is_sent(harness: NodeHarness) -> None:
    await write_lease_of_pg2(harness)
    await harness.read()
    stored_votes: list[SentVote | None] = []

    async def before(_: Transaction) -> None:
        stored_votes.append(harness.state_dir.load(SPEC.name).vote)

    harness.coordinator.before_transact = before
    assert await vote_writer.cast_vote(harness.context, DOWN) == "voted for a failover in epoch 1 (last probe: no answer)"
    assert stored_votes == [SentVote(1, down=True, over_index=0)]
    assert await stored_vote(harness) == VoteValue(1, down=True, evidence="no answer")
    settled = SentVote(1, down=True, over_index=0, settled=True)
    assert (harness.runtime_state.own_vote, harness.context.persistent_state.state.vote) == (settled, settled)


@pytest.mark.parametrize("changes", [{"sequence": 2}, {"epoch": 2}])
async def test_down_vote_is_not_cast_if_the_lease_has_changed(harness: NodeHarness, changes: dict[str, object]) -> None:
    await write_lease_of_pg2(harness)
    await harness.read()
    await write_lease_of_pg2(harness, **changes)
    with pytest.raises(CoordinationRefused, match="lease changed"):
        await vote_writer.cast_vote(harness.context, DOWN)
    assert await stored_vote(harness) is None
    assert harness.state_dir.load(SPEC.name).vote is None


@pytest.mark.parametrize("value", [b"{}", None])
async def test_down_vote_is_not_cast_if_the_lease_is_missing_or_unreadable(harness: NodeHarness, value: bytes | None) -> None:
    await write_lease_of_pg2(harness)
    await harness.read()
    entry = (await harness.coordinator.read(lease_key(SPEC.name), TIMEOUT_S)).entries[lease_key(SPEC.name)]
    if value is None:
        await harness.coordinator.transact((Operation(Verb.DELETE_CAS, lease_key(SPEC.name), index=entry.index),), TIMEOUT_S)
    else:
        await put(harness, lease_key(SPEC.name), value)
    with pytest.raises(CoordinationRefused, match="lease changed"):
        await vote_writer.cast_vote(harness.context, DOWN)


async def test_down_vote_is_not_cast_in_another_epoch_than_decided(harness: NodeHarness) -> None:
    await write_lease_of_pg2(harness, epoch=2)
    await harness.read()
    with pytest.raises(CoordinationRefused, match="lease changed"):
        await vote_writer.cast_vote(harness.context, DOWN)


async def test_down_vote_is_not_cast_before_the_first_read(harness: NodeHarness) -> None:
    await write_lease_of_pg2(harness)
    with pytest.raises(CoordinationRefused, match="lease changed"):
        await vote_writer.cast_vote(harness.context, DOWN)


async def test_withdrawal_needs_no_fresh_read_of_the_lease(harness: NodeHarness) -> None:
    harness.coordinator.after_read = None
    index = await put(harness, VOTE_KEY, encode(VoteValue(1, down=True)))
    command = CastVote(1, down=False, expected_index=index, evidence="it answers")
    assert await vote_writer.cast_vote(harness.context, command) == "withdrew the failover vote in epoch 1 (last probe: it answers)"
    assert await stored_vote(harness) == VoteValue(1, down=False, evidence="it answers")


async def test_vote_commits_only_if_the_lease_is_still_the_one_it_was_cast_on(harness: NodeHarness) -> None:
    """The lease changes between the fresh read and the write, or the write arrives much later."""
    await write_lease_of_pg2(harness)
    await harness.read()

    async def before(_: Transaction) -> None:
        await write_lease_of_pg2(harness)

    harness.coordinator.before_transact = before
    with pytest.raises(CoordinationRefused, match="at operation 0 "):
        await vote_writer.cast_vote(harness.context, DOWN)
    assert await stored_vote(harness) is None


async def test_vote_with_a_stale_index_is_refused_and_the_stored_vote_is_reread(harness: NodeHarness) -> None:
    await write_lease_of_pg2(harness)
    await harness.read()
    index = await put(harness, VOTE_KEY, encode(VoteValue(1, down=False)))
    with pytest.raises(CoordinationRefused, match="at operation 1 "):
        await vote_writer.cast_vote(harness.context, DOWN)
    assert await stored_vote(harness) == VoteValue(1, down=False)
    assert harness.runtime_state.reading is not None
    assert harness.runtime_state.reading.votes[NODE].index == index
    assert harness.context.persistent_state.state.lost, "a refused vote does not clear the lost-state mark"


async def test_vote_with_a_lost_response_stays_unsettled(harness: NodeHarness) -> None:
    await write_lease_of_pg2(harness)
    await harness.read()
    harness.coordinator.lost_response_error = CoordinationError("the answer was lost")
    with pytest.raises(CoordinationError, match="lost"):
        await vote_writer.cast_vote(harness.context, DOWN)
    assert harness.context.persistent_state.state.lost
    assert harness.state_dir.load(SPEC.name).vote == SentVote(1, down=True, over_index=0)


# ---------------------------------------------------------------------------------------------------- bootstrap confirmations


async def test_bootstrap_confirmation_contains_the_data_for_choosing_the_first_leader(harness: NodeHarness) -> None:
    harness.runtime_state.service = ServiceView(
        ServiceState.STANDBY,
        position=Position(2, 9),
        system_identifier="7",
        history=(Branch(1, 5),),
        replication_id="ab",
        was_primary_before_bootstrap=True,
    )
    assert "bootstrap" in await vote_writer.confirm_bootstrap(harness.context, ConfirmBootstrap(0))
    value = await harness.stored(bootstrap_key(SPEC.name, NODE))
    assert value is not None
    assert decode(ConsentValue, value) == ConsentValue("life-1", Position(2, 9), "7", (Branch(1, 5),), "ab", took_writes=True)


@pytest.mark.parametrize("state", [ServiceState.PRIMARY, ServiceState.CRASHED, ServiceState.UNKNOWN])
async def test_bootstrap_is_not_confirmed_while_the_service_may_accept_writes(harness: NodeHarness, state: ServiceState) -> None:
    harness.runtime_state.service = ServiceView(state)
    with pytest.raises(CoordinationRefused, match="may accept writes"):
        await vote_writer.confirm_bootstrap(harness.context, ConfirmBootstrap(0))
    assert await harness.stored(bootstrap_key(SPEC.name, NODE)) is None


# ---------------------------------------------------------------------------------------------------- intents


async def finish(harness: NodeHarness, index: int) -> str:
    return await vote_writer.finish_intent(harness.context, FinishIntent(1, "i1", index, IntentOutcome.DONE, "paused"))


async def test_outcome_is_written_to_the_stored_intent(harness: NodeHarness) -> None:
    index = await put(harness, intent_key(SPEC.name, "i1"), encode(INTENT))
    assert await finish(harness, index) == "done: paused"
    value = await harness.stored(intent_key(SPEC.name, "i1"))
    assert value is not None
    assert decode(StoredIntent, value) == replace(INTENT, outcome=IntentOutcome.DONE, sentence="paused")


async def test_intent_that_another_node_finished_is_not_overwritten(harness: NodeHarness) -> None:
    index = await put(harness, intent_key(SPEC.name, "i1"), encode(INTENT))
    other_result = replace(INTENT, outcome=IntentOutcome.REFUSED, sentence="no")
    await put(harness, intent_key(SPEC.name, "i1"), encode(other_result))
    with pytest.raises(CoordinationRefused, match="at operation 0"):
        await finish(harness, index)
    value = await harness.stored(intent_key(SPEC.name, "i1"))
    assert value is not None
    assert decode(StoredIntent, value) == other_result


@pytest.mark.parametrize("value", [None, b"junk"])
async def test_an_intent_that_is_gone_cannot_be_finished(harness: NodeHarness, value: bytes | None) -> None:
    index = 1 if value is None else await put(harness, intent_key(SPEC.name, "i1"), value)
    with pytest.raises(CoordinationRefused, match="no longer exists"):
        await finish(harness, index)
