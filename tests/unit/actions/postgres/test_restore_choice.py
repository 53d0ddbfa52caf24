"""The choice of a timeline and a backup, on archives that are written down as tables."""

from __future__ import annotations

import pytest

from actions.base import ActionError
from actions.postgres.archive_history import Backup, History, history_name, segment_name
from actions.postgres.restore_choice import choose_history, choose_source

SIZE = 1 << 24


def backup(segment: int, timeline: int = 1) -> Backup:
    """Segment N is archived at 100 N + 50 s, and a backup within it ends at 100 N s."""
    start = segment * SIZE + 40
    return Backup(f"b{segment}", "full", segment * 100 - 5, segment * 100, segment_name(timeline, segment, SIZE), start, start + 200)


def archive(**timelines: tuple[int, ...]) -> dict[str, float]:
    segments = {segment_name(int(name[1:]), each, SIZE): each * 100 + 50.0 for name, numbers in timelines.items() for each in numbers}
    return segments | {history_name(int(name[1:])): 0.0 for name in timelines if name != "t1"}


@pytest.mark.parametrize(
    ("target_wall_s", "expected"),
    [
        (199, "before the end of the first backup"),
        (200.5, "b2"),
        (350.9, "b2"),
        (450, "in a hole"),
        (600.5, "b6"),
        (700.5, "b6"),  # b7 may have ended later in that second
        (701, "b7"),
        (851.5, "after the end"),
        (None, "b7"),
    ],
)
def test_the_backup_for_a_target(target_wall_s: float | None, expected: str) -> None:
    arguments = (1, [backup(2), backup(6), backup(7)], archive(t1=(2, 3, 5, 6, 7, 8), t9=(8,)), History(1), target_wall_s)
    if len(expected) > 2:
        with pytest.raises(ActionError, match=expected):
            choose_source(*arguments)
    else:
        source = choose_source(*arguments)
        assert (source.backup.label, source.timeline, source.last_segment, source.highest_timeline) == (expected, 1, 8, 9)


def test_a_hole_after_the_newest_backup_allows_only_an_earlier_target() -> None:
    arguments = (1, [backup(2)], archive(t1=(2, 3, 5)), History(1))
    assert choose_source(*arguments, 300).backup.label == "b2"
    with pytest.raises(ActionError, match=segment_name(1, 4, SIZE)):
        choose_source(*arguments, None)


def test_a_timeline_that_has_archived_nothing_is_not_named() -> None:
    assert choose_source(1, [backup(2)], archive(t1=(2, 3)), History(2, ((1, 4 * SIZE + 99),)), 300).timeline == 1


@pytest.mark.parametrize(
    ("old_segments", "fork_lsn", "expected"),
    [((2, 3), 4 * SIZE + 99, 3), ((2, 3), 4 * SIZE, 3), ((2, 3, 4), 4 * SIZE + 99, None), ((2,), 2 * SIZE + 50, None)],
    ids=["failover", "failover between segments", "the old timeline continues", "a fork within the backup"],
)
def test_a_lost_groups_timeline_is_not_guessed(old_segments: tuple[int, ...], fork_lsn: int, expected: int | None) -> None:
    arguments = ([backup(2)], archive(t1=old_segments, t3=(4, 5)), [History(1), History(3, ((1, fork_lsn),))])
    if expected is None:
        with pytest.raises(ActionError, match="--timeline"):
            choose_history(*arguments)
    else:
        assert choose_history(*arguments).timeline == expected
