from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.coordination import history
from agent.coordination.history import (
    HistoryEntry,
    HistoryReason,
    HistoryStep,
    append,
    append_predecessor_steps,
    read_history,
)
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import decode, encode
from agent.decision.lease import history_key
from agent.decision.transaction import Operation, Verb
from tests.unit.agent.node_harness import ShiftedClock

ENTRY = HistoryEntry(2, "b", "a", HistoryReason.CRASHED, 1_700_000_000.0, 1_700_000_000.4, 0.4, 2, 0, "a crashed, b took over")


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[LocalCoordinator]:
    coordinator = await LocalCoordinator.open(tmp_path / "store.db", ShiftedClock())
    yield coordinator
    await coordinator.close()


@pytest.mark.parametrize(
    "entry", [ENTRY, replace(ENTRY, previous_leader=None, timeline=None, lost_bytes=None, reason=HistoryReason.FORMED)]
)
def test_entry_round_trips(entry: HistoryEntry) -> None:
    assert decode(HistoryEntry, encode(entry)) == entry


@pytest.mark.parametrize("value", [b"", b"{}", encode(ENTRY).replace(b"crashed", b"vanished", 1)])
def test_unreadable_entry_decodes_to_none(value: bytes) -> None:
    assert decode(HistoryEntry, value) is None


async def test_entries_are_read_oldest_first_and_unreadable_ones_are_skipped(coordinator: LocalCoordinator) -> None:
    for epoch in (10, 2, 9):
        await append(coordinator, "pg", replace(ENTRY, epoch=epoch))
    await append(coordinator, "redis", ENTRY)
    await coordinator.transact((Operation(Verb.SET, history_key("pg", 5), value=b"junk"),), 5)
    assert [entry.epoch for entry in await read_history(coordinator, "pg")] == [2, 9, 10]


async def test_later_entry_for_an_epoch_replaces_the_earlier_one(coordinator: LocalCoordinator) -> None:
    await append(coordinator, "pg", ENTRY)
    await append(coordinator, "pg", replace(ENTRY, lost_bytes=4096))
    assert await read_history(coordinator, "pg") == (replace(ENTRY, lost_bytes=4096),)


async def test_only_the_latest_entries_are_kept(coordinator: LocalCoordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history, "MAX_ENTRIES", 3)
    for epoch in range(1, 7):
        await append(coordinator, "pg", replace(ENTRY, epoch=epoch))
    assert [entry.epoch for entry in await read_history(coordinator, "pg")] == [4, 5, 6]
    assert len((await coordinator.read("_history/pg/", 5)).entries) == 3


async def test_steps_of_the_old_and_new_leader_are_merged_without_comparing_clocks(coordinator: LocalCoordinator) -> None:
    new_leader_steps = (HistoryStep("detected", 0.2), HistoryStep("vacated", 0.25), HistoryStep("promoted", 0.4))
    await append(coordinator, "pg", replace(ENTRY, steps=new_leader_steps))
    await append_predecessor_steps(
        coordinator, "pg", ENTRY.epoch, (HistoryStep("detected", -0.3), HistoryStep("fenced", -0.05), HistoryStep("vacated", 0.0))
    )
    (entry,) = await read_history(coordinator, "pg")
    assert [(step.name, step.at_s) for step in entry.steps] == [("detected", 0.0), ("fenced", 0.2), ("vacated", 0.25), ("promoted", 0.4)]


async def test_old_leaders_steps_are_ignored_without_matching_steps_of_the_new_leader(coordinator: LocalCoordinator) -> None:
    await append_predecessor_steps(coordinator, "pg", 2, (HistoryStep("fenced", -0.05),))
    assert await read_history(coordinator, "pg") == ()
    await append(coordinator, "pg", ENTRY)
    assert await read_history(coordinator, "pg") == (ENTRY,)


@pytest.mark.parametrize(
    ("reason", "commit_s", "duration_s"), [("expired", -3, 6), ("expired", 4.5, 1.5), ("expired", 9, 6), ("recovered", 9, 0)]
)
async def test_outage_begins_no_earlier_than_the_last_commit_of_the_replaced_leader(coordinator, reason, commit_s, duration_s) -> None:
    await append(
        coordinator, "main", replace(ENTRY, reason=HistoryReason(reason), started_wall_s=1000.0, ended_wall_s=1006.0, duration_s=6.0)
    )
    await history.append_last_commit(coordinator, "main", 1, 1000.0 + commit_s)
    (entry,) = await read_history(coordinator, "main")
    assert (entry.duration_s, entry.ended_wall_s - entry.started_wall_s) == (duration_s, duration_s)


def test_outages_of_a_history_are_joined_and_know_their_pause() -> None:
    def entry(reason: HistoryReason, started_s: float, ended_s: float) -> HistoryEntry:
        return replace(ENTRY, reason=reason, started_wall_s=started_s, ended_wall_s=ended_s, duration_s=ended_s - started_s, sentence="")

    times = (("formed", 0, 3), ("expired", 10, 16), ("crashed", 10, 20), ("paused", 30, 30), ("unpaused", 50, 50), ("resumed", 40, 52))
    outages = history.recorded_outages([entry(HistoryReason(reason), *period) for reason, *period in times])
    assert outages == [history.RecordedOutage(10, 20, ""), history.RecordedOutage(40, 52, "", 50)]
