"""Finds and fetches the snapshot for a restore, a drill or a new group, and records a restore in the repositories."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import replace

from actions.base import ActionError
from actions.redis.catalog import Catalog
from actions.redis.restic import READ_TIMEOUT_S, FetchFailed, Restic
from actions.redis.restore_choice import Search, Source, choose
from actions.redis.snapshots import Entry, Snapshot
from agent.configuration.model import Configuration
from agent.jobs.backups.redis_sharing import sharing_problem
from agent.toolkit.threads import in_thread

EventCallback = Callable[[str], None]


async def read_catalogs(restic: Restic, only_repo: int | None = None) -> tuple[dict[int, Catalog], list[str]]:
    """Return the catalogs of the readable repositories, and why the others cannot be read. Raise ActionError if restic cannot run."""
    await in_thread(lambda: (restic.program(), restic.variables()))

    async def read(number: int) -> Catalog | str:
        try:
            return await restic.catalog(number)
        except ActionError as error:
            return f"repository {number}: {error}"

    numbers = restic.numbers(only_repo)
    results = dict(zip(numbers, await asyncio.gather(*map(read, numbers)), strict=True))
    catalogs = {number: result for number, result in results.items() if isinstance(result, Catalog)}
    return catalogs, [result for result in results.values() if isinstance(result, str)]


async def find_source(configuration: Configuration, restic: Restic, search: Search, on_event: EventCallback) -> Source:
    """Choose the snapshot to restore, or raise ActionError.

    A repository that the members do not share may lack the newest snapshots, so it is used only if the search names a snapshot.
    """
    catalogs, problems = await read_catalogs(restic, search.repository)
    for number in tuple(catalogs) if search.label is None else ():
        try:
            problem = await sharing_problem(configuration, restic.group, restic.instance.node, number)
        except ActionError as error:
            problem = str(error)
        if problem:
            problems.append(f"repository {number}: {problem}, or name a snapshot with --backup")
            del catalogs[number]
            continue
        with contextlib.suppress(ActionError):  # fetching the snapshot shows whether its data exists
            catalogs[number] = replace(catalogs[number], missing=await restic.missing_data(number, READ_TIMEOUT_S))
    source, unsuitable = choose(catalogs, restic.members, search)
    if source is None:
        raise ActionError(". ".join((*problems, *unsuitable)))
    for problem in (*problems, *unsuitable):
        on_event(problem)
    return source


async def fetch_intact(
    restic: Restic, source: Source, only_repo: int | None, fetch: Callable[[int, Snapshot], Awaitable[None]], on_event: EventCallback
) -> Source:
    """Fetch the snapshot, falling back to copies of it in other repositories, and return the source that worked.

    Raise ActionError if no copy can be read. Only the operator may decide to use an older snapshot instead.
    """
    untried = [source]
    failures = []
    for attempt in range(len(restic.repositories)):
        candidate = untried.pop(0)
        try:
            await fetch(candidate.repository, candidate.snapshot)
        except FetchFailed as error:
            failures.append(f"cannot read {candidate} ({error})")
        else:
            return candidate
        if attempt == 0 and only_repo is None:
            others = {number: catalog for number, catalog in (await read_catalogs(restic))[0].items() if number != source.repository}
            untried = [Source(number, entry) for number, catalog in others.items() if (entry := catalog.copy_of(source.snapshot))]
        if not untried:
            break
        on_event(failures[-1])
    raise ActionError(f"{'; '.join(failures)}. Choose another snapshot with --backup, and run `restic check --read-data`")


async def record_restore(restic: Restic, entry_for: Callable[[Catalog], Entry | None], on_event: EventCallback) -> None:
    """Record the restore in each repository, by storing the entry that `entry_for` builds from that repository's catalog.

    A repository is skipped if `entry_for` returns None. An error is reported as a warning and does not fail the restore.
    """

    async def record_in(number: int) -> None:
        try:
            if (entry := entry_for(await restic.catalog(number))) is not None:
                await restic.store_restore(number, entry)
        except ActionError as error:
            on_event(f"WARNING: cannot note the restore in repository {number}: {error}")

    await asyncio.gather(*map(record_in, restic.numbers()))
