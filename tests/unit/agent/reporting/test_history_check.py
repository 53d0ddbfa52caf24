from __future__ import annotations

from dataclasses import replace

import pytest

from agent.coordination.history import HistoryEntry, HistoryReason
from agent.reporting.history_check import contradictions

FORMED = HistoryEntry(1, "pg1", None, HistoryReason.FORMED, 10.0, 11.0, 1.0, 2, None, "the group was formed")
CRASHED = HistoryEntry(2, "pg2", "pg1", HistoryReason.CRASHED, 50.0, 50.4, 0.4, 3, 0, "pg1 crashed")
BACK = HistoryEntry(3, "pg1", "pg2", HistoryReason.SWITCHOVER, 90.0, 90.2, 0.2, 4, 0, "wanted")
GOOD = (FORMED, CRASHED, BACK)


def test_a_good_history_has_none() -> None:
    assert contradictions(GOOD) == ()
    assert contradictions(()) == ()
    assert contradictions(GOOD[1:]) == (), "the oldest entries may have been pruned"


@pytest.mark.parametrize(
    ("entries", "sentence"),
    [
        ((FORMED, BACK), "between epoch 1 and epoch 3"),
        ((CRASHED, FORMED), "epochs must increase"),
        ((FORMED, replace(CRASHED, previous_leader="pg3")), "pg1 led epoch 1"),
        ((CRASHED, replace(BACK, timeline=3)), "timelines must increase"),
        ((CRASHED, replace(BACK, reason=HistoryReason.FORMED, previous_leader=None)), "already existed"),
        ((replace(FORMED, previous_leader="pg2"),), "names a previous leader"),
        ((replace(FORMED, epoch=0),), "start at 1"),
        ((replace(CRASHED, duration_s=-1.0),), "negative duration"),
    ],
)
def test_each_contradiction_is_said(entries: tuple[HistoryEntry, ...], sentence: str) -> None:
    assert any(sentence in said for said in contradictions(entries)), contradictions(entries)


def test_unknown_timelines_contradict_nothing() -> None:
    assert contradictions((FORMED, replace(CRASHED, timeline=None), BACK)) == ()


def test_a_recovery_may_skip_epochs_and_orders_within_an_epoch_are_ignored() -> None:
    recovered = replace(BACK, epoch=1_800_000_000, reason=HistoryReason.RECOVERED, previous_leader=None)
    within = (replace(recovered, reason=reason) for reason in (HistoryReason.LEASE_REWRITTEN, HistoryReason.REINIT))
    assert contradictions((FORMED, recovered, *within)) == ()
