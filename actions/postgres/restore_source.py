"""Finds the repository, the timeline and the backup that can restore a target. It only reads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from actions.base import ActionError
from actions.postgres.archive_history import History, history_name
from actions.postgres.pgbackrest import Stanza
from actions.postgres.restore_choice import Source, candidate_timelines, choose_history, choose_source, most_complete

MAX_TIMELINES = 200


async def find_source(
    stanza: Stanza,
    *,
    repository: int | None = None,
    timeline: History | int | None = None,
    target_wall_s: float | None = None,
    system_identifier: str | None = None,
    label: str | None = None,
    on_skip: Callable[[str], None] = lambda _: None,
) -> Source:
    """Use the first repository that can restore the target or, without a target, the one whose archive reaches furthest.

    `timeline` is the history of a running group, or the number that an operator has chosen. Raises ActionError with the reason for each
    repository.
    """
    stanza.command()  # a missing program is the first thing to report
    numbers = await stanza.repository_numbers()
    if repository is not None and repository not in numbers:
        raise ActionError(f"pgBackRest has no repository {repository}; repositories: {', '.join(map(str, numbers))}")
    problems: list[str] = []
    sources: list[tuple[Source, History]] = []
    for number in numbers if repository is None else (repository,):
        try:
            sources.append(await _source_in(stanza, number, timeline, target_wall_s, system_identifier, label))
        except ActionError as error:
            problems.append(f"repository {number}: {error}")
        if sources and target_wall_s is not None:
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


async def _source_in(
    stanza: Stanza,
    number: int,
    timeline: History | int | None,
    target_wall_s: float | None,
    system_identifier: str | None,
    label: str | None,
) -> tuple[Source, History]:
    repository = await stanza.info(number)
    if repository.problem:
        raise ActionError(repository.problem)
    if system_identifier not in (None, str(repository.system_id)):
        raise ActionError(f"it belongs to another cluster, with the system identifier {repository.system_id}")
    if not repository.backups:
        raise ActionError("it has no backup")
    archived = await stanza.archived(repository)
    if timeline is None:
        candidates = candidate_timelines(repository.backups, archived)[-MAX_TIMELINES:]
        if not candidates:
            raise ActionError("the WAL of its newest backup is missing")
        timeline = choose_history(repository.backups, archived, [await stanza.history(repository, each) for each in candidates])
    elif isinstance(timeline, int):
        if timeline != 1 and history_name(timeline) not in archived:
            raise ActionError(f"it has no timeline {timeline}")
        timeline = await stanza.history(repository, timeline)
    source = await asyncio.to_thread(choose_source, number, repository.backups, archived, timeline, target_wall_s, label)
    return source, timeline
