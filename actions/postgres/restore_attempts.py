"""Restores a readable copy from the best source, and tries others if that one turns out to be damaged or too new."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from actions.base import ActionError
from actions.postgres.restore_choice import Source
from actions.postgres.restore_source import Search, find_source
from actions.postgres.stage import DamagedArchive, DamagedBackup, Stage, TargetBeforeBackup, TargetNotReached
from actions.postgres.stage_repair import StagedCopy, restore_readable
from agent.toolkit.time_text import format_time

MAX_ATTEMPTS = 4


async def restore_best(
    stage: Stage, search: Search, first: Source, highest_timeline: int, report: Callable[[str], None], *, maps_tablespaces: bool = True
) -> StagedCopy:
    """Restore from the backup `first`, try other backups or repositories if that fails, and return the staged copy.

    An alternative that would restore less data is never used. Raises ActionError.
    """
    source = first
    errors: list[str] = []
    while True:
        try:
            return await restore_readable(stage, source, search.target, highest_timeline, maps_tablespaces=maps_tablespaces)
        except (DamagedBackup, DamagedArchive, TargetNotReached, TargetBeforeBackup) as error:
            if search.target.needs_search and isinstance(error, TargetNotReached | TargetBeforeBackup):
                search = replace(search, before_lsn=source.backup.stop_lsn)
                errors.append(_target_not_found_message(source))
                hint = ", or name an earlier backup with --backup" if len(errors) == MAX_ATTEMPTS else ""
                failure = f"{errors[-1]}. Check the target{hint}"
            else:
                search = _exclude_failed(search, source, error)
                errors.append(f"repository {source.repository}: {error}")
                failure = "; ".join(errors)
        next_source = await _next_source(stage, search, first) if len(errors) < MAX_ATTEMPTS else None
        if next_source is None:
            raise ActionError(failure)
        source = next_source
        report(f"{errors[-1]}. Trying backup {source.backup.label} from repository {source.repository}")


def _target_not_found_message(source: Source) -> str:
    return f"the target is not in the WAL that follows backup {source.backup.label}, of {format_time(source.backup.ended_wall_s)}"


def _exclude_failed(search: Search, source: Source, error: ActionError) -> Search:
    if isinstance(error, DamagedBackup | TargetBeforeBackup):
        return replace(search, damaged_backups=(*search.damaged_backups, (source.repository, source.backup.label)))
    return replace(search, damaged_archives=(*search.damaged_archives, source.repository))


async def _next_source(stage: Stage, search: Search, first: Source) -> Source | None:
    try:
        source = await find_source(stage.stanza, search)
    except ActionError:
        return None
    return None if search.target.is_latest and source.last_segment < first.last_segment else source
