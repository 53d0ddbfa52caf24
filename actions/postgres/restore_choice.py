"""Chooses the timeline and the backup for a restore, or explains why the target cannot be reached. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from actions.base import ActionError
from actions.postgres.archive_history import (
    Backup,
    Coverage,
    History,
    coverage,
    history_name,
    segment_bytes_of,
    segment_number,
    timelines_in,
)
from actions.postgres.restore_target import Target
from agent.toolkit.text import format_lsn
from agent.toolkit.time_text import format_time

LATE_WAL_S = 60.0
"""How long after a promotion the previous primary's last WAL may still arrive."""


@dataclass(frozen=True, slots=True)
class Source:
    """What a restore reads from one repository."""

    repository: int
    backup: Backup
    timeline: int
    segment_bytes: int
    last_segment: int
    """The number of the newest archived segment of this timeline's history."""
    highest_timeline: int
    """The highest timeline number that is in use in the repository."""


def highest_timeline(archived: Mapping[str, float]) -> int:
    return max((int(name[:8], 16) for name in archived), default=1)


def choose_history(backups: Sequence[Backup], archived: Mapping[str, float], histories: Sequence[History]) -> History:
    """Return the timeline history to restore for a lost group, using only the contents of the repository.

    `histories` are the histories of the timelines from `candidate_timelines`. After a failover, the old timeline ends where the new one
    begins. Any other branch may come from a test restore, so this raises ActionError instead of guessing.
    """
    size = segment_bytes_of(backups)
    newest = max(histories, key=lambda history: history.timeline)
    ends = {history.timeline: max(name for name in archived if _is_segment_of(name, history.timeline)) for history in histories}
    forks = dict(newest.ancestors)
    has_ended = all(
        timeline in forks and segment_number(end, size) < forks[timeline] // size
        for timeline, end in ends.items()
        if timeline != newest.timeline
    )
    if has_ended and newest.includes(backups[-1]):
        return newest
    choices = "; ".join(f"{_describe(history)}, archived until {format_time(archived[ends[history.timeline]])}" for history in histories)
    raise ActionError(f"the archive has several branches ({choices}). Choose one with --timeline")


def candidate_timelines(backups: Sequence[Backup], archived: Mapping[str, float]) -> tuple[int, ...]:
    """Return the timelines whose histories `choose_history` needs.

    These are the newest backup's timeline, all later timelines, and any earlier timeline that was still archiving WAL after the next
    timeline had begun.
    """
    timelines = timelines_in(archived)
    size = segment_bytes_of(backups)
    earlier = (
        timeline
        for timeline, later in pairwise(timelines)
        if timeline < backups[-1].timeline and _has_continued(archived, timeline, later, size)
    )
    return (*earlier, *(timeline for timeline in timelines if timeline >= backups[-1].timeline))


def _has_continued(archived: Mapping[str, float], timeline: int, later: int, segment_bytes: int) -> bool:
    """Return whether new WAL of `timeline` was archived after the timeline `later` had begun.

    If so, two groups have shared the stanza.
    """
    last = max(name for name in archived if _is_segment_of(name, timeline))
    first = min(name for name in archived if _is_segment_of(name, later))
    began_wall_s = archived.get(history_name(later), archived[first])
    return segment_number(last, segment_bytes) >= segment_number(first, segment_bytes) and archived[last] > began_wall_s + LATE_WAL_S


def choose_source(
    repository: int,
    backups: Sequence[Backup],
    archived: Mapping[str, float],
    history: History,
    target: Target,
    label: str | None = None,
) -> Source:
    """Choose the newest intact backup that reaches the target, or the one with this label."""
    label = target.backup or label
    if label is not None:
        named = [backup for backup in backups if backup.label == label]
        if not named:
            raise ActionError(f"it has no backup {label}")
        return _newest_source(repository, named, archived, history, target)
    newest = _newest_source(repository, backups, archived, history, target)
    if not newest.backup.has_damaged_pages:
        return newest
    try:
        return _newest_source(
            repository, [candidate for candidate in backups if not candidate.has_damaged_pages], archived, history, target
        )
    except ActionError:
        damaged = newest.backup.label
        raise ActionError(
            f"backup {damaged} has pages with invalid checksums, and no intact one reaches the target. To use it, pass --backup {damaged}"
        ) from None


def most_complete(sources: Sequence[tuple[Source, History]]) -> Source:
    """Return the restore source whose WAL archive reaches furthest, or the first of several that reach equally far.

    Raises ActionError if the archive of another source ends on a different branch of the timeline history.
    """
    best, history = max(sources, key=lambda candidate: (candidate[0].last_segment, candidate[1].timeline))
    for source, other in sources:
        last = source.last_segment
        if history.segment(last, source.segment_bytes) != other.segment(last, source.segment_bytes):
            raise ActionError(
                f"repository {best.repository} ends with {_describe(history)}, and repository {source.repository} with {_describe(other)}."
                " Choose one with --repo"
            )
    return best


def _newest_source(repository: int, backups: Sequence[Backup], archived: Mapping[str, float], history: History, target: Target) -> Source:
    covered = coverage(backups, archived, history)
    size = segment_bytes_of(backups)
    if not covered.backups:
        raise ActionError(f"no backup with its WAL belongs to the history of timeline {history.timeline}")
    if target.wall_s is not None:
        backup = _backup_before_time(covered, target.wall_s)
    elif target.lsn is not None:
        backup = _backup_before_lsn(covered, archived, history, target.lsn)
    elif target.is_latest and covered.is_broken:
        raise ActionError(
            f"the WAL segment {covered.missing[0]} is missing after the newest backup; it can restore only {_describe_periods(covered)}"
        )
    else:
        backup = covered.backups[-1]
    numbers = ((segment_number(name, size), name) for name in archived if len(name) == 24)
    last = max((number for number, name in numbers if name == history.segment(number, size)), default=backup.start_lsn // size)
    has_history = f"{history.timeline:08X}.history" in archived or not history.ancestors
    timeline = history.timeline if has_history else int(history.segment(last, size)[:8], 16)
    return Source(repository, backup, max(timeline, backup.timeline), size, last, highest_timeline(archived))


def _backup_before_time(covered: Coverage, wall_s: float) -> Backup:
    """Return the backup from which to restore to a time, or raise ActionError.

    The repository's times are rounded down, so a backup may have ended, and a segment been archived, up to a second later.
    """
    backup = covered.backup_for(wall_s - 1) or covered.backup_for(wall_s)
    if backup is not None:
        return backup
    position = "in a hole of the WAL archive"
    if wall_s < covered.restorable[0].from_wall_s:
        position = "before the end of the first backup"
    elif wall_s > covered.restorable[-1].to_wall_s and not any(hole.from_wall_s <= wall_s <= hole.to_wall_s for hole in covered.holes):
        position = "after the end of the WAL archive"
    raise ActionError(f"{format_time(wall_s)} is {position}; it can restore {_describe_periods(covered)}")


def _backup_before_lsn(covered: Coverage, archived: Mapping[str, float], history: History, lsn: int) -> Backup:
    backup = next((candidate for candidate in reversed(covered.backups) if candidate.stop_lsn <= lsn), None)
    if backup is None:
        raise ActionError(f"LSN {format_lsn(lsn)} is before the end of the first backup, at {format_lsn(covered.backups[0].stop_lsn)}")
    size = segment_bytes_of(covered.backups)
    for number in range(backup.stop_lsn // size, lsn // size + 1):
        if history.segment(number, size) not in archived:
            raise ActionError(f"the WAL archive does not reach LSN {format_lsn(lsn)}; it lacks the segment {history.segment(number, size)}")
    return backup


def _describe_periods(covered: Coverage) -> str:
    return " and ".join(f"from {format_time(period.from_wall_s)} to {format_time(period.to_wall_s)}" for period in covered.restorable[-3:])


def _is_segment_of(name: str, timeline: int) -> bool:
    return len(name) == 24 and name.startswith(f"{timeline:08X}")


def _describe(history: History) -> str:
    if not history.ancestors:
        return f"timeline {history.timeline}"
    parent, switch_lsn = history.ancestors[-1]
    return f"timeline {history.timeline}, which left {parent} at LSN {format_lsn(switch_lsn)}"
