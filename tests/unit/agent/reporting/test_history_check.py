from dataclasses import replace

import pytest

from agent.coordination.history import HistoryEntry, HistoryReason
from agent.reporting.history_check import contradictions

BOOTSTRAP = HistoryEntry(1, "pg1", None, HistoryReason.FORMED, 10.0, 11.0, 1.0, 2, None, "the group was formed")
CRASHED = HistoryEntry(2, "pg2", "pg1", HistoryReason.CRASHED, 50.0, 50.4, 0.4, 3, 0, "pg1 crashed")
SWITCHOVER = HistoryEntry(3, "pg1", "pg2", HistoryReason.SWITCHOVER, 90.0, 90.2, 0.2, 4, 0, "wanted")
CONSISTENT = (BOOTSTRAP, CRASHED, SWITCHOVER)


def test_consistent_history_has_no_contradictions() -> None:
    assert contradictions(CONSISTENT) == ()
    assert contradictions(()) == ()
    assert contradictions(CONSISTENT[1:]) == (), "the oldest entries may have been pruned"


@pytest.mark.parametrize(
    ("entries", "sentence"),
    [
        ((BOOTSTRAP, SWITCHOVER), "between epoch 1 and epoch 3"),
        ((CRASHED, BOOTSTRAP), "epochs must increase"),
        ((BOOTSTRAP, replace(CRASHED, previous_leader="pg3")), "pg1 led epoch 1"),
        ((CRASHED, replace(SWITCHOVER, timeline=3)), "timelines must increase"),
        ((CRASHED, replace(SWITCHOVER, reason=HistoryReason.FORMED, previous_leader=None)), "already existed"),
        ((replace(BOOTSTRAP, previous_leader="pg2"),), "names a previous leader"),
        ((replace(BOOTSTRAP, epoch=0),), "start at 1"),
        ((replace(CRASHED, duration_s=-1.0),), "negative duration"),
    ],
)
def test_each_kind_of_inconsistency_is_reported(entries: tuple[HistoryEntry, ...], sentence: str) -> None:
    assert any(sentence in message for message in contradictions(entries)), contradictions(entries)


def test_unknown_timelines_are_not_inconsistent() -> None:
    assert contradictions((BOOTSTRAP, replace(CRASHED, timeline=None), SWITCHOVER)) == ()


def test_epoch_jump_after_recovery_and_entries_within_one_epoch_are_not_contradictions() -> None:
    recovered = replace(SWITCHOVER, epoch=1_800_000_000, reason=HistoryReason.RECOVERED, previous_leader=None)
    within = (replace(recovered, reason=reason) for reason in (HistoryReason.LEASE_REWRITTEN, HistoryReason.REINIT))
    assert contradictions((BOOTSTRAP, recovered, *within)) == ()
