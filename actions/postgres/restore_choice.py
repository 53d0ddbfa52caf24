"""Chooses the timeline and the backup for a restore, or says why the target cannot be reached. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from actions.base import ActionError
from actions.postgres.archive_history import Backup, History, coverage, segment_bytes_of, segment_number, timelines_in
from agent.toolkit.time_text import format_time
from agent.toolkit.words import format_lsn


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
    """The highest number that is taken in the repository."""


def highest_timeline(archived: Mapping[str, float]) -> int:
    return max((int(name[:8], 16) for name in archived), default=1)


def choose_history(backups: Sequence[Backup], archived: Mapping[str, float], histories: Sequence[History]) -> History:
    """The history that a lost group had, going by the repository alone. `histories` are those of the timelines after the newest backup's.

    After a failover, the old timeline ends where the new one begins. Anything else may come from a test restore, so it is not guessed.
    """
    size, newest = segment_bytes_of(backups), max(histories, key=lambda history: history.timeline)
    ends = {history.timeline: max(name for name in archived if _is_segment_of(name, history.timeline)) for history in histories}
    forks = dict(newest.ancestors)
    has_ended = all(own in forks and segment_number(end, size) < forks[own] // size for own, end in ends.items() if own != newest.timeline)
    if has_ended and newest.includes(backups[-1]):
        return newest
    choices = "; ".join(f"{_describe(history)}, archived until {format_time(archived[ends[history.timeline]])}" for history in histories)
    raise ActionError(f"several timelines continue the newest backup ({choices}). Choose one with --timeline")


def candidate_timelines(backups: Sequence[Backup], archived: Mapping[str, float]) -> tuple[int, ...]:
    """The timelines whose histories `choose_history` needs."""
    return tuple(timeline for timeline in timelines_in(archived) if timeline >= backups[-1].timeline)


def choose_source(
    repository: int,
    backups: Sequence[Backup],
    archived: Mapping[str, float],
    history: History,
    target_wall_s: float | None,
    label: str | None = None,
) -> Source:
    """The newest intact backup that reaches the target, or the one with this label. Without a target, that is the end of the archive."""
    if label is not None:
        named = [backup for backup in backups if backup.label == label]
        if not named:
            raise ActionError(f"it has no backup {label}")
        return _newest_source(repository, named, archived, history, target_wall_s)
    newest = _newest_source(repository, backups, archived, history, target_wall_s)
    if not newest.backup.has_damaged_pages:
        return newest
    try:
        return _newest_source(repository, [each for each in backups if not each.has_damaged_pages], archived, history, target_wall_s)
    except ActionError:
        damaged = newest.backup.label
        raise ActionError(
            f"backup {damaged} has pages with invalid checksums, and no intact one reaches the target. To use it, pass --backup {damaged}"
        ) from None


def most_complete(sources: Sequence[tuple[Source, History]]) -> Source:
    """The source whose archive continues those of all others; the first one among equals. Raises ActionError if there is none."""
    best, history = max(sources, key=lambda each: (each[0].last_segment, each[1].timeline))
    for source, other in sources:
        last = source.last_segment
        if history.segment(last, source.segment_bytes) != other.segment(last, source.segment_bytes):
            raise ActionError(
                f"repository {best.repository} ends with {_describe(history)}, and repository {source.repository} with {_describe(other)}."
                " Choose one with --repo"
            )
    return best


def _newest_source(
    repository: int, backups: Sequence[Backup], archived: Mapping[str, float], history: History, target_wall_s: float | None
) -> Source:
    found, size = coverage(backups, archived, history), segment_bytes_of(backups)
    if not found.backups:
        raise ActionError(f"no backup with its WAL belongs to the history of timeline {history.timeline}")
    periods = " and ".join(f"from {format_time(each.from_wall_s)} to {format_time(each.to_wall_s)}" for each in found.restorable[-3:])
    if target_wall_s is None:
        if found.is_broken:
            raise ActionError(f"the WAL segment {found.missing[0]} is missing after the newest backup; it can restore only {periods}")
        backup = found.backups[-1]
    else:
        # Both kinds of time are rounded down to the second: a backup may have ended, and a segment been archived, up to a second later.
        chosen = found.backup_for(target_wall_s - 1) or found.backup_for(target_wall_s)
        if chosen is None:
            is_early, is_late = target_wall_s < found.restorable[0].from_wall_s, target_wall_s > found.restorable[-1].to_wall_s
            is_in_hole = any(hole.from_wall_s <= target_wall_s <= hole.to_wall_s for hole in found.holes)
            where = "in a hole of the WAL archive"
            if is_early or (is_late and not is_in_hole):
                where = "before the end of the first backup" if is_early else "after the end of the WAL archive"
            raise ActionError(f"{format_time(target_wall_s)} is {where}; it can restore {periods}")
        backup = chosen
    numbers = ((segment_number(name, size), name) for name in archived if len(name) == 24)
    last = max((number for number, name in numbers if name == history.segment(number, size)), default=backup.start_lsn // size)
    has_history = f"{history.timeline:08X}.history" in archived or not history.ancestors
    timeline = history.timeline if has_history else int(history.segment(last, size)[:8], 16)
    return Source(repository, backup, max(timeline, backup.timeline), size, last, highest_timeline(archived))


def _is_segment_of(name: str, timeline: int) -> bool:
    return len(name) == 24 and name.startswith(f"{timeline:08X}")


def _describe(history: History) -> str:
    if not history.ancestors:
        return f"timeline {history.timeline}"
    parent, switch_lsn = history.ancestors[-1]
    return f"timeline {history.timeline}, which left {parent} at LSN {format_lsn(switch_lsn)}"
