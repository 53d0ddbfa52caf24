"""Finds the repository, the timeline and the backup that can restore a target. It only reads."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from actions.base import ActionError
from actions.postgres.archive_history import Backup, History, history_name
from actions.postgres.backup_files import BackupFiles
from actions.postgres.pgbackrest import Repository, Stanza
from actions.postgres.restore_choice import Source, candidate_timelines, choose_history, choose_source, most_complete
from actions.postgres.restore_target import Target
from agent.toolkit.threads import in_thread

MAX_TIMELINES = 200


@dataclass(frozen=True, slots=True)
class Search:
    """What to restore, the operator's choices, and what earlier attempts have ruled out."""

    target: Target = field(default_factory=Target)
    repository: int | None = None
    timeline: History | int | None = None
    """The history of a running group, or the number that an operator has chosen."""
    label: str | None = None
    system_identifier: str | None = None
    damaged_backups: tuple[tuple[int, str], ...] = ()
    """The repository number and label of each damaged backup."""
    damaged_archives: tuple[int, ...] = ()
    before_lsn: int | None = None
    """Only backups that ended before this LSN are used."""

    def allows(self, repository: int, backup: Backup) -> bool:
        return (repository, backup.label) not in self.damaged_backups and (self.before_lsn is None or backup.stop_lsn < self.before_lsn)


async def find_source(stanza: Stanza, search: Search | None = None, on_skip: Callable[[str], None] = lambda _: None) -> Source:
    """Return the repository and backup from which to restore.

    This is the first repository that can reach the restore target. If the target's position in the WAL is not known in advance, it is the
    repository whose archive reaches furthest. If no repository is usable, raises ActionError with the reason for each.
    """
    search = search or Search()
    problems: list[str] = []
    sources: list[tuple[Source, History]] = []
    for number in await _repositories(stanza, search):
        try:
            sources.append(await _source_in(stanza, number, search, on_skip))
        except ActionError as error:
            problems.append(f"repository {number}: {error}")
        if sources and not (search.target.is_latest or search.target.needs_search):
            break
    if not sources:
        raise ActionError("; ".join(problems))
    for problem in problems:
        on_skip(f"skipped {problem}")
    best = most_complete(sources)
    for source, _ in sources:
        if source.last_segment < best.last_segment:
            on_skip(f"skipped repository {source.repository}: its WAL archive ends before that of repository {best.repository}")
    return best


async def _repositories(stanza: Stanza, search: Search) -> list[int]:
    """Return the repositories to try. Those with a damaged backup come last, because their other backups may share the damaged files."""
    stanza.command()  # a missing program is the first thing to report
    numbers = await stanza.repository_numbers()
    if search.repository is not None and search.repository not in numbers:
        raise ActionError(f"pgBackRest has no repository {search.repository}; repositories: {', '.join(map(str, numbers))}")
    failures = [number for number, _ in search.damaged_backups]
    return sorted((number for number in numbers if search.repository in (None, number)), key=failures.count)


async def _source_in(stanza: Stanza, number: int, search: Search, on_skip: Callable[[str], None]) -> tuple[Source, History]:
    if number in search.damaged_archives:
        raise ActionError("its WAL does not reach the target")
    repository = await stanza.readable(number)
    if search.system_identifier not in (None, str(repository.system_id)):
        raise ActionError(f"it belongs to another cluster, with the system identifier {repository.system_id}")
    _refuse_earlier_cluster(repository, search)
    backups = [backup for backup in repository.backups if search.allows(number, backup)]
    if not backups:
        raise ActionError("it has no other backup" if repository.backups else "it has no backup")
    archived = await stanza.archived(repository)
    timeline = next((backup.timeline for backup in backups if backup.label == search.target.backup), search.timeline)
    if timeline is None:
        candidates = candidate_timelines(repository.backups, archived)[-MAX_TIMELINES:]
        if not candidates:
            raise ActionError("the WAL of its newest backup is missing")
        timeline = choose_history(repository.backups, archived, [await stanza.history(repository, candidate) for candidate in candidates])
    elif isinstance(timeline, int):
        if timeline != 1 and history_name(timeline) not in archived:
            raise ActionError(f"it has no timeline {timeline}")
        timeline = await stanza.history(repository, timeline)
    choose = partial(choose_source, number, archived=archived, history=timeline, target=search.target, label=search.label)
    if search.label or search.target.backup:  # the operator may know that it does not need a file that is missing
        return await in_thread(choose, backups), timeline
    return await _complete_source(stanza, repository, backups, choose, on_skip), timeline


async def _complete_source(
    stanza: Stanza,
    repository: Repository,
    backups: Sequence[Backup],
    choose: Callable[[Sequence[Backup]], Source],
    on_skip: Callable[[str], None],
) -> Source:
    """Return the choice among the backups that have all their files. The others are listed only if the first choice lacks any."""
    source = await in_thread(choose, backups)
    label = source.backup.label
    backup_files = BackupFiles(stanza)
    try:
        if not await backup_files.incomplete(repository, [source.backup]):
            return source
        incomplete = await backup_files.incomplete(repository, backups)
    except ActionError:  # the restore itself shows whether the files exist
        return source
    problem = f"backup {label} cannot be restored, because {incomplete[label]}"
    try:
        source = await in_thread(choose, [backup for backup in backups if backup.label not in incomplete])
    except ActionError:
        raise ActionError(f"{problem}, and no complete backup reaches the target") from None
    on_skip(f"repository {repository.number}: {problem}")
    return source


def _refuse_earlier_cluster(repository: Repository, search: Search) -> None:
    """Raise ActionError if the restore target lies in the cluster as it was before a major version upgrade.

    This includes a time between the upgrade and the first backup after it, which nothing can restore.
    """
    wall_s = search.target.wall_s
    first_wall_s = min((backup.ended_wall_s for backup in repository.backups), default=math.inf)
    for earlier in reversed(repository.earlier_backups):
        is_named = earlier.backup.label in (search.label, search.target.backup)
        if is_named or (wall_s is not None and earlier.backup.ended_wall_s <= wall_s < first_wall_s):
            raise ActionError(
                f"backup {earlier.backup.label} belongs to the cluster before an upgrade (Postgres {earlier.version}), which only"
                ' pgBackRest itself can restore. See "After pg_upgrade" in docs/backups.md'
            )
