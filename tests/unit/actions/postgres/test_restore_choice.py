"""The choice of a timeline and a backup for a restore, tested on archives that are described by tables."""

from dataclasses import replace

import pytest

from actions.base import ActionError
from actions.postgres.archive_history import Backup, History, history_name, last_restore_wall_s, segment_name
from actions.postgres.restore_choice import candidate_timelines, choose_history, choose_source, most_complete
from actions.postgres.restore_target import Target

SIZE = 1 << 24


def backup(segment: int, timeline: int = 1) -> Backup:
    """Return a backup taken in WAL segment number `segment`. It ends at `segment * 100` s, 50 s before that segment is archived."""
    start = segment * SIZE + 40
    return Backup(f"b{segment}", "full", segment * 100 - 5, segment * 100, segment_name(timeline, segment, SIZE), start, start + 200)


def archive(**timelines: tuple[int, ...]) -> dict[str, float]:
    segments = {segment_name(int(name[1:]), number, SIZE): number * 100 + 50.0 for name, numbers in timelines.items() for number in numbers}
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
def test_backup_is_chosen_for_a_target_time(target_wall_s: float | None, expected: str) -> None:
    arguments = (1, [backup(2), backup(6), backup(7)], archive(t1=(2, 3, 5, 6, 7, 8), t9=(8,)), History(1), Target(target_wall_s))
    if len(expected) > 2:
        with pytest.raises(ActionError, match=expected):
            choose_source(*arguments)
    else:
        source = choose_source(*arguments)
        assert (source.backup.label, source.timeline, source.last_segment, source.highest_timeline) == (expected, 1, 8, 9)


def test_wal_gap_after_the_newest_backup_allows_only_targets_before_the_gap() -> None:
    arguments = (1, [backup(2)], archive(t1=(2, 3, 5)), History(1))
    assert choose_source(*arguments, Target(300)).backup.label == "b2"
    with pytest.raises(ActionError, match=segment_name(1, 4, SIZE)):
        choose_source(*arguments, Target())


def test_timeline_without_archived_wal_is_not_chosen() -> None:
    assert choose_source(1, [backup(2)], archive(t1=(2, 3)), History(2, ((1, 4 * SIZE + 99),)), Target(300)).timeline == 1


@pytest.mark.parametrize(
    ("old_segments", "fork_lsn", "expected"),
    [((2, 3), 4 * SIZE + 99, 3), ((2, 3), 4 * SIZE, 3), ((2, 3, 4), 4 * SIZE + 99, None), ((2,), 2 * SIZE + 50, None)],
    ids=["failover", "failover between segments", "the old timeline continues", "a fork within the backup"],
)
def test_ambiguous_timeline_of_a_lost_group_requires_the_timeline_option(
    old_segments: tuple[int, ...], fork_lsn: int, expected: int | None
) -> None:
    arguments = ([backup(2)], archive(t1=old_segments, t3=(4, 5)), [History(1), History(3, ((1, fork_lsn),))])
    if expected is None:
        with pytest.raises(ActionError, match="--timeline"):
            choose_history(*arguments)
    else:
        assert choose_history(*arguments).timeline == expected


@pytest.mark.parametrize(
    ("old_segments", "started_wall_s", "expected"),
    [((2, 3), 0, (2,)), ((2, 3, 4, 5), 560, (2,)), ((2, 3, 4, 5), 400, (1, 2))],
    ids=["a failover with a repaired hole", "a restore", "a rehearsal beside production"],
)
def test_older_timeline_is_a_restore_candidate_if_it_kept_archiving_after_the_fork(
    old_segments: tuple, started_wall_s: int, expected: tuple
) -> None:
    archived = archive(t1=old_segments, t2=(4, 5)) | {history_name(2): started_wall_s}
    assert candidate_timelines([backup(2), backup(5, timeline=2)], archived) == expected


@pytest.mark.parametrize(
    ("lsn", "expected"),
    [
        (2 * SIZE, "before"),
        (3 * SIZE + 8, "b2"),
        (5 * SIZE + 8, segment_name(1, 4, SIZE)),
        (6 * SIZE + 240, "b6"),
        (8 * SIZE, "lack"),
    ],
)
def test_backup_is_chosen_for_a_target_lsn(lsn: int, expected: str) -> None:
    arguments = (1, [backup(2), backup(6)], archive(t1=(2, 3, 5, 6, 7)), History(1), Target(lsn=lsn))
    if len(expected) > 2:
        with pytest.raises(ActionError, match=expected):
            choose_source(*arguments)
    else:
        assert choose_source(*arguments).backup.label == expected


def test_a_damaged_backup_is_used_only_if_it_is_named() -> None:
    backups = [backup(2), replace(backup(4), has_damaged_pages=True)]
    complete = archive(t1=(2, 3, 4, 5))
    assert choose_source(1, backups, complete, History(1), Target(500)).backup.label == "b2"
    assert choose_source(1, backups, complete, History(1), Target(500), "b4").backup.label == "b4"
    with pytest.raises(ActionError, match="--backup b4"):
        choose_source(1, backups, archive(t1=(2, 4, 5)), History(1), Target())
    with pytest.raises(ActionError, match="no backup b3"):
        choose_source(1, backups, complete, History(1), Target(500), "b3")


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ({"t1": (2, 3)}, {"t1": (2, 3)}, 1),
        ({"t1": (2, 3)}, {"t1": (2, 3, 4)}, 2),
        ({"t1": (2, 3)}, {"t1": (2, 3), "t2": (4,)}, 2),
        ({"t1": (2, 3, 4, 5)}, {"t1": (2, 3), "t2": (4,)}, None),
    ],
)
def test_most_complete_repository_is_chosen(first: dict, second: dict, expected: int | None) -> None:
    sources = []
    for number, timelines in enumerate((first, second), start=1):
        history = History(2, ((1, 4 * SIZE + 99),)) if "t2" in timelines else History(1)
        sources.append((choose_source(number, [backup(2)], archive(**timelines), history, Target()), history))
    if expected is None:
        with pytest.raises(ActionError, match="--repo"):
            most_complete(sources)
    else:
        assert most_complete(sources).repository == expected


@pytest.mark.parametrize(("old_segments", "expected"), [((2, 3), None), ((2, 3, 4), 777.0)], ids=["failover", "restore"])
def test_past_restore_is_detected_from_wal_archived_beyond_the_timeline_fork(old_segments: tuple[int, ...], expected: float | None) -> None:
    archived = archive(t1=old_segments, t2=(4, 5), t3=(6,)) | {history_name(2): 777.0, history_name(3): 999.0}
    history = History(3, ((1, 4 * SIZE + 99), (2, 6 * SIZE + 99)))
    assert last_restore_wall_s(archived, history, SIZE) == expected
