import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.coordination import intents
from agent.coordination.coordinator import Committed, Refused
from agent.coordination.intents import StoredIntent, decode_intent, finish_transaction, submit
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import decode, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import LeaseRecord, LeaseState, Terms, encode_record, intent_key, lease_key
from agent.decision.transaction import Entry, Operation, Verb
from agent.decision.view import Intent, IntentKind
from agent.operations import expiry
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.instant import Instant
from tests.polling import holds_async
from tests.unit.agent.node_harness import ShiftedClock

STORED = StoredIntent(IntentKind.SWITCHOVER, "b", 3, "ada", "maintenance of a", 1_700_000_000.5)
RECORD = LeaseRecord("pg", "a", "boot", 5, 1, "n", Terms(5, 0.5), LeaseState.HELD, ("a", "b"), 1)
SEEN_AT = Instant(1, 2)
CLOCK = ShiftedClock()


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[LocalCoordinator]:
    coordinator = await LocalCoordinator.open(tmp_path / "store.db", CLOCK)
    yield coordinator
    await coordinator.close()


async def entries(coordinator: LocalCoordinator) -> dict[str, Entry]:
    return dict((await coordinator.read(intent_key("pg", ""), 5)).entries)


async def submit_pause(coordinator: LocalCoordinator, reason: str = "") -> str:
    return await submit(coordinator, CLOCK, "pg", IntentKind.PAUSE, None, "ada", reason)


async def finish(coordinator: LocalCoordinator, intent_id: str) -> None:
    entry = (await entries(coordinator))[intent_key("pg", intent_id)]
    stored = decode(StoredIntent, entry.value)
    assert stored is not None
    outcome = await coordinator.transact(finish_transaction("pg", intent_id, entry.index, stored, IntentOutcome.DONE, "paused"), 5)
    assert isinstance(outcome, Committed)


def test_intent_round_trips() -> None:
    assert decode(StoredIntent, encode(STORED)) == STORED
    expected = Intent("id", 7, IntentKind.SWITCHOVER, "b", 3, "ada", "maintenance of a", SEEN_AT)
    assert decode_intent("id", 7, encode(STORED), SEEN_AT) == expected


@pytest.mark.parametrize("value", [b"", b"{}", b"[]", b"\xff", encode(STORED).replace(b"switchover", b"explode")])
def test_unreadable_intent_decodes_to_none(value: bytes) -> None:
    assert decode_intent("id", 7, value, SEEN_AT) is None


async def test_submitted_intent_is_stored_with_operator_reason_and_current_epoch(coordinator: LocalCoordinator) -> None:
    await coordinator.transact((Operation(Verb.SET, lease_key("pg"), value=encode_record(RECORD)),), 5)
    intent_id = await submit(coordinator, CLOCK, "pg", IntentKind.SWITCHOVER, "b", "ada", "x" * 1000)
    stored = decode(StoredIntent, (await entries(coordinator))[intent_key("pg", intent_id)].value)
    assert stored is not None
    assert (stored.kind, stored.node, stored.epoch, stored.who, stored.why) == (IntentKind.SWITCHOVER, "b", 5, "ada", "x" * 500)
    assert stored.created_wall_s == CLOCK.wall_s()
    assert stored.outcome is None


@pytest.mark.parametrize("lease", [None, b"no record"])
async def test_intent_has_epoch_0_without_a_readable_lease(coordinator: LocalCoordinator, lease: bytes | None) -> None:
    if lease is not None:
        await coordinator.transact((Operation(Verb.SET, lease_key("pg"), value=lease),), 5)
    intent_id = await submit_pause(coordinator)
    stored = decode(StoredIntent, (await entries(coordinator))[intent_key("pg", intent_id)].value)
    assert stored is not None
    assert stored.epoch == 0


async def test_duplicate_intent_id_is_refused(coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(CLOCK, "nonce", lambda: "same")
    await submit_pause(coordinator)
    with pytest.raises(CoordinationRefused, match="was not stored"):
        await submit_pause(coordinator)


async def test_finished_intent_is_no_longer_pending_and_records_its_outcome(coordinator: LocalCoordinator) -> None:
    intent_id = await submit_pause(coordinator)
    await finish(coordinator, intent_id)
    entry = (await entries(coordinator))[intent_key("pg", intent_id)]
    assert decode_intent(intent_id, entry.index, entry.value, SEEN_AT) is None
    stored = decode(StoredIntent, entry.value)
    assert stored is not None
    assert (stored.outcome, stored.sentence) == (IntentOutcome.DONE, "paused")


async def test_intent_cannot_be_finished_twice(coordinator: LocalCoordinator) -> None:
    intent_id = await submit_pause(coordinator)
    entry = (await entries(coordinator))[intent_key("pg", intent_id)]
    await finish(coordinator, intent_id)
    second_finish = finish_transaction("pg", intent_id, entry.index, STORED, IntentOutcome.REFUSED, "too late")
    assert isinstance(await coordinator.transact(second_finish, 5), Refused)


async def test_number_of_pending_intents_is_limited(coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intents, "MAX_PENDING", 3)
    identities = [await submit_pause(coordinator) for _ in range(3)]
    with pytest.raises(CoordinationRefused, match="3 pending requests"):
        await submit_pause(coordinator)
    await finish(coordinator, identities[0])
    await submit_pause(coordinator)


async def test_oldest_finished_intents_are_deleted_but_pending_ones_are_kept(
    coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(intents, "MAX_FINISHED", 2)
    pending = await submit_pause(coordinator)
    finished = []
    for _ in range(4):
        finished.append(await submit_pause(coordinator))
        await finish(coordinator, finished[-1])
    last = await submit_pause(coordinator)
    remaining = {key.rpartition("/")[2] for key in await entries(coordinator)}
    assert remaining == {pending, *finished[-2:], last}


async def test_unreadable_intents_are_deleted_like_finished_ones(coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intents, "MAX_FINISHED", 1)
    for name in ("x", "y"):
        await coordinator.transact((Operation(Verb.SET, intent_key("pg", name), value=b"junk"),), 5)
    await submit_pause(coordinator)
    assert intent_key("pg", "x") not in await entries(coordinator)


def test_a_request_with_a_field_of_a_newer_version_is_still_pending() -> None:
    newer = json.dumps({**json.loads(encode(STORED)), "deadline_s": 5}).encode()
    assert decode_intent("i", 7, newer, SEEN_AT) == Intent("i", 7, IntentKind.SWITCHOVER, "b", 3, "ada", "maintenance of a", SEEN_AT)


async def test_request_for_an_epoch_that_has_ended_is_not_stored(coordinator: LocalCoordinator) -> None:
    await coordinator.transact((Operation(Verb.SET, lease_key("pg"), value=encode_record(RECORD)),), 5)
    with pytest.raises(CoordinationRefused, match="has just changed"):
        await submit(coordinator, CLOCK, "pg", IntentKind.SWITCHOVER, None, "ada", "", seen_epoch=RECORD.epoch - 1)
    assert await entries(coordinator) == {}
    assert await submit(coordinator, CLOCK, "pg", IntentKind.SWITCHOVER, None, "ada", "", seen_epoch=RECORD.epoch)


async def test_request_expires_only_if_no_leader_finishes_it(coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(expiry, "LEADER_WAIT_S", 0)
    monkeypatch.setattr(expiry, "POLL_S", 0.01)
    clock = ShiftedClock()
    identities = [await submit_pause(coordinator), await submit_pause(coordinator)]
    await finish(coordinator, identities[0])
    waits = asyncio.gather(*(expiry.expire_unless_finished(coordinator, clock, "pg", identity, str) for identity in identities))
    await holds_async(lambda: not waits.done(), 0.2)
    clock.shift_s = expiry.TIMEOUT_S
    await waits
    stored = await entries(coordinator)
    assert [decode(StoredIntent, stored[intent_key("pg", identity)].value).outcome for identity in identities] == ["done", "expired"]
