"""Which times a WAL archive and its base backups can restore, along one timeline history. Pure.

A restore replays the segments after a backup in order, and stops at the first one that is missing. pgBackRest's `check` and `verify` do
not notice such a hole when it lies at a change of timeline.
"""

from __future__ import annotations

import bisect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import islice, pairwise
from typing import Annotated

from msgspec import Meta

MAX_MISSING = 1024
"""The maximum number of missing segments that are listed."""
SEGMENT_SIZES = (1 << 24, *(1 << bits for bits in range(20, 31)))
"""The possible WAL segment sizes, with the default first."""


@dataclass(frozen=True, slots=True)
class Backup:
    """A base backup. It is consistent once the WAL from `start_lsn` to `stop_lsn` has been replayed."""

    label: Annotated[str, Meta(pattern=r"^[0-9A-Z_-]+\Z")]
    """Restricted by a pattern, because it is read from stored jobs and passed to pgBackRest as an argument."""
    type: str
    started_wall_s: float
    ended_wall_s: float
    start_segment: str
    start_lsn: int
    stop_lsn: int
    size_bytes: int = 0
    has_damaged_pages: bool = False

    @property
    def timeline(self) -> int:
        return int(self.start_segment[:8], 16)


@dataclass(frozen=True, slots=True)
class History:
    """A timeline, and its ancestors from the oldest on, each with the LSN at which it ended."""

    timeline: int
    ancestors: tuple[tuple[int, int], ...] = ()

    def includes(self, backup: Backup) -> bool:
        return backup.timeline == self.timeline or any(
            ancestor == backup.timeline and backup.stop_lsn <= end for ancestor, end in self.ancestors
        )

    def segment(self, number: int, segment_bytes: int) -> str:
        """Return the name of the file from which recovery reads this segment, on the timeline that completed it."""
        timeline = next((ancestor for ancestor, end in self.ancestors if number < end // segment_bytes), self.timeline)
        return segment_name(timeline, number, segment_bytes)


@dataclass(frozen=True, slots=True)
class Period:
    """A period of Unix time."""

    from_wall_s: float
    to_wall_s: float


@dataclass(frozen=True, slots=True)
class Coverage:
    """What one repository can restore. A period ends when its last segment was archived, so its last commit may be earlier."""

    backups: tuple[Backup, ...] = ()
    """The backups that belong to the history and have the WAL that makes them consistent, oldest first."""
    restorable: tuple[Period, ...] = ()
    holes: tuple[Period, ...] = ()
    missing: tuple[str, ...] = ()
    """The segments in all holes, newest first."""
    is_broken: bool = False
    """A hole follows the newest backup, so the present cannot be restored."""

    def backup_for(self, target_wall_s: float) -> Backup | None:
        """Return the backup from which to restore to this time, or None if the time is in a hole or outside the archive."""
        if not any(period.from_wall_s <= target_wall_s <= period.to_wall_s for period in self.restorable):
            return None
        return next(backup for backup in reversed(self.backups) if backup.ended_wall_s <= target_wall_s)


def segment_name(timeline: int, number: int, segment_bytes: int) -> str:
    high, low = divmod(number, (1 << 32) // segment_bytes)
    return f"{timeline:08X}{high:08X}{low:08X}"


def segment_number(name: str, segment_bytes: int) -> int:
    return int(name[8:16], 16) * ((1 << 32) // segment_bytes) + int(name[16:24], 16)


def history_name(timeline: int) -> str:
    return f"{timeline:08X}.history"


def timelines_in(archived: Mapping[str, float]) -> tuple[int, ...]:
    """Return the timelines that have WAL in the archive, sorted."""
    return tuple(sorted({int(name[:8], 16) for name in archived if len(name) == 24}))


def segment_bytes_of(backups: Sequence[Backup]) -> int:
    """Return the WAL segment size. pgBackRest does not report it, so it is derived from each backup's start LSN and segment name."""

    def matches_all(size: int) -> bool:
        return all(segment_name(backup.timeline, backup.start_lsn // size, size) == backup.start_segment for backup in backups)

    return next(filter(matches_all, SEGMENT_SIZES), SEGMENT_SIZES[0])


def coverage(backups: Sequence[Backup], archived: Mapping[str, float], history: History, last_archived: str = "") -> Coverage:
    """Return the periods that the backups and the archive can restore, and the holes between them.

    `archived` maps each file to the time when it was archived. `last_archived` is the last file that the primary regards as archived. Later
    segments of the last timeline are not expected in the archive yet.
    """
    size = segment_bytes_of(backups)
    in_history = sorted(filter(history.includes, backups), key=lambda backup: backup.stop_lsn)
    times = _segment_times(archived, history, size)
    numbers = sorted(times)
    run_ends = [number for number in numbers if number + 1 not in times]
    usable = [backup for backup in in_history if _is_consistent(backup, archived, times, size)]
    if not usable:
        return Coverage()
    last_expected = max([*numbers[-1:], history.ancestors[-1][1] // size - 1 if history.ancestors else 0])
    if len(last_archived) == 24 and last_archived == history.segment(segment_number(last_archived, size), size):
        last_expected = max(last_expected, segment_number(last_archived, size))
    periods: list[Period] = []
    reached_segment = -1
    for backup in usable:
        last = _last_segment(backup, size)
        if last > reached_segment:
            reached_segment = run_ends[bisect.bisect_right(run_ends, last)] if last + 1 in times else last
            periods.append(Period(backup.ended_wall_s, times.get(reached_segment, 0.0)))
        periods[-1] = Period(periods[-1].from_wall_s, max(periods[-1].to_wall_s, backup.ended_wall_s))
    holes = [Period(min(before.to_wall_s, after.from_wall_s), after.from_wall_s) for before, after in pairwise(periods)]
    if reached_segment < last_expected:
        holes.append(Period(periods[-1].to_wall_s, max([periods[-1].to_wall_s, *archived.values()])))
    missing_numbers = (number for number in range(last_expected, _last_segment(usable[0], size), -1) if number not in times)
    missing = tuple(history.segment(number, size) for number in islice(missing_numbers, MAX_MISSING))
    return Coverage(tuple(usable), tuple(periods), tuple(holes), missing, reached_segment < last_expected)


def last_restore_wall_s(archived: Mapping[str, float], history: History, segment_bytes: int) -> float | None:
    """Return the time of the last point-in-time restore in this timeline history, or None if there was none.

    A restore is recognised as a timeline switch that abandoned WAL that was already archived. A failover does not look like this, because
    the old timeline's last segment is then incomplete, and so not in `archived`.
    """
    children = (*(timeline for timeline, _ in history.ancestors[1:]), history.timeline)
    times = [
        archived[history_name(child)]
        for (parent, end_lsn), child in zip(history.ancestors, children, strict=False)
        if segment_name(parent, end_lsn // segment_bytes, segment_bytes) in archived and history_name(child) in archived
    ]
    return max(times, default=None)


def _last_segment(backup: Backup, size: int) -> int:
    return (backup.stop_lsn - 1) // size


def _is_consistent(backup: Backup, archived: Mapping[str, float], times: Mapping[int, float], size: int) -> bool:
    needed = range(backup.start_lsn // size, _last_segment(backup, size) + 1)
    return all(number in times or segment_name(backup.timeline, number, size) in archived for number in needed)


def _segment_times(archived: Mapping[str, float], history: History, size: int) -> dict[int, float]:
    """Return, by segment number, an upper bound for the time at which each archived WAL segment of `history` was completed.

    The bound is the earliest archive time of that segment or any later one, because a repair archives segments out of order.
    """
    times: dict[int, float] = {}
    earliest = float("inf")
    for number, name in sorted(((segment_number(name, size), name) for name in archived if len(name) == 24), reverse=True):
        if name == history.segment(number, size):
            times[number] = earliest = min(earliest, archived[name])
    return times
