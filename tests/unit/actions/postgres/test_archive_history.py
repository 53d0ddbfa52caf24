"""Restorable periods and holes. Segment N is archived at the time 10 * N, and a backup in segment N ends at that time too."""

import random

import pytest

from actions.postgres.archive_history import Backup, Coverage, History, Period, coverage, segment_name

SIZE = 1 << 24
FAILOVER = History(3, ((1, 6 * SIZE + 500),))


def backup(timeline: int, number: int, size: int = SIZE) -> Backup:
    start = segment_name(timeline, number, size)
    return Backup(f"{timeline}/{number}", "full", 10 * number - 1, 10 * number, start, number * size + 40, number * size + 256)


def wal(timeline: int, *numbers: int, size: int = SIZE) -> dict[str, float]:
    return {segment_name(timeline, number, size): 10.0 * number for number in numbers}


def pairs(periods: tuple[Period, ...]) -> list[tuple[float, float]]:
    return [(period.from_wall_s, period.to_wall_s) for period in periods]


CASES = {
    "continuous": ([(1, 2)], wal(1, 1, 2, 3, 4, 5) | wal(3, 6, 7), [(20, 70)], [], [], False),
    "the new timeline has archived nothing yet": ([(1, 2)], wal(1, 2, 3, 4, 5), [(20, 50)], [], [], False),
    "a hole at the failover": ([(1, 2)], wal(1, 2, 3) | wal(3, 6, 7), [(20, 30)], [(30, 70)], [(1, 5), (1, 4)], True),
    "a hole at the end of the archive": ([(1, 2)], wal(1, 2, 3, 4), [(20, 40)], [(40, 40)], [(1, 5)], True),
    "a backup after the hole": ([(1, 2), (3, 7)], wal(1, 2, 3, 5) | wal(3, 6, 7, 8), [(20, 30), (70, 80)], [(30, 70)], [(1, 4)], False),
    "the old primary's later WAL fills nothing": ([(1, 2)], wal(1, 2, 3, 4, 5, 6) | wal(3, 7), [(20, 50)], [(50, 70)], [(3, 6)], True),
    "a foreign timeline": ([(1, 2), (4, 9)], wal(1, 2, 3, 4, 5) | wal(3, 6) | wal(4, 9, 10), [(20, 60)], [], [], False),
    "a backup from the abandoned part of a timeline": ([(1, 8)], wal(1, 8) | wal(3, 6), [], [], [], False),
    "a backup without its own WAL": ([(1, 2), (1, 4)], wal(1, 3, 4, 5), [(40, 50)], [], [], False),
}


@pytest.mark.parametrize("case", CASES)
def test_coverage_reports_restorable_periods_holes_and_missing_segments(case):
    backups, archived, restorable, holes, missing, is_broken = CASES[case]
    result = coverage([backup(*position) for position in backups], archived, FAILOVER)
    assert (pairs(result.restorable), pairs(result.holes), result.is_broken) == (restorable, holes, is_broken)
    assert result.missing == tuple(segment_name(*position, SIZE) for position in missing)


def test_segment_archived_late_does_not_extend_the_restorable_period():
    archived = wal(1, 2, 5) | {segment_name(1, 3, SIZE): 999.0}
    assert pairs(coverage([backup(1, 2)], archived, History(1)).restorable) == [(20, 50)]


@pytest.mark.parametrize("seed", range(30))
def test_a_time_is_restorable_if_a_replay_from_some_backup_reaches_it(seed):
    rng = random.Random(seed)  # noqa: S311 (test data)
    size = rng.choice((1 << 20, SIZE, 1 << 30))
    present = {number for number in range(1, 40) if rng.random() < 0.85}
    starts = sorted({1, *rng.sample(range(2, 40), 3)})
    result: Coverage = coverage([backup(1, number, size) for number in starts], wal(1, *present, size=size), History(1))
    for number in range(1, 42):
        reaching = [f"1/{start}" for start in starts if start <= number and present.issuperset(range(start, number + 1))]
        chosen = result.backup_for(10 * number)
        assert ([chosen.label] if chosen else []) == reaching[-1:]


def test_missing_segment_that_the_primary_regards_as_archived_breaks_coverage():
    result = coverage([backup(1, 2)], wal(1, 2, 3), History(1), segment_name(1, 4, SIZE))
    assert (result.is_broken, result.missing) == (True, (segment_name(1, 4, SIZE),))
