"""Helpers for the Postgres restore and restore drill: queries on the member's own server, and the job's staging area."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, LiteralString

from psycopg.rows import TupleRow

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES
from actions.postgres import files
from actions.postgres.archive_history import History
from actions.postgres.instance import PostgresInstance
from actions.postgres.pgbackrest import Stanza
from actions.postgres.session import as_action_error, query_once
from actions.postgres.stage import Stage, Supervision
from agent.engines.postgres.backups import stanza_of
from agent.jobs.contract import JobContext, JobRefused
from agent.jobs.host import Host
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

QUERY_TIMEOUT_S = 30.0
LIST_INTERVAL_S = 5.0


def require_backups(host: Host, group: str) -> None:
    backups = host.configuration.groups[group].backups
    if backups is None or backups.pgbackrest is None:
        raise JobRefused(f"{group} has no backups. Set groups.{group}.backups.pgbackrest, and run: quorate backup setup {group}")


def local_stanza(host: Host, group: str) -> Stanza:
    """Return this member's pgBackRest stanza. Raise JobRefused if a reload has removed the group's backups."""
    require_backups(host, group)
    return stanza_of(host.configuration, group, host.node)


async def query(instance: PostgresInstance, statement: LiteralString, parameters: Sequence[object] = ()) -> TupleRow:
    """Run a statement on this member's server and return its first row. Raise ActionError if it fails."""
    with as_action_error(f"cannot query Postgres on {instance.node}"):
        return (await query_once(replace(instance, query_timeout_s=QUERY_TIMEOUT_S), statement, parameters))[0]


async def history_of(instance: PostgresInstance) -> History:
    timeline = await in_thread(files.newest_timeline, instance.data_dir)
    return History(timeline, await in_thread(files.read_history, instance.data_dir, timeline))


async def wait_until_archived(stanza: Stanza, segment: str, timeout_s: float) -> bool:
    """Wait on the primary until the WAL segment has reached a repository, and return whether it did within the timeout."""
    wal = stanza.instance.data_dir / "pg_wal"

    def is_archived() -> bool:
        # A segment is recycled only after it has been archived.
        return (wal / "archive_status" / f"{segment}.done").exists() or not (wal / segment).exists()

    numbers = await stanza.repository_numbers()
    tasks: list[asyncio.Future[object]] = [asyncio.ensure_future(Polling(None).until(lambda: in_thread(is_archived)))]
    if len(numbers) > 1:
        tasks += [asyncio.ensure_future(_wait_for_repository(stanza, number, segment)) for number in numbers]
    try:
        done, _ = await asyncio.wait(tasks, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
    finally:
        await cancel_and_wait(*tasks)
    return bool(done)


async def _wait_for_repository(stanza: Stanza, number: int, segment: str) -> None:
    """Wait until the repository with this number contains the WAL segment.

    The repository is listed directly, because the archiver reports no success while any other repository is down.
    """
    ready = stanza.instance.data_dir / "pg_wal" / "archive_status" / f"{segment}.ready"
    await asyncio.sleep(LIST_INTERVAL_S)
    async for _ in Polling(None, LIST_INTERVAL_S):
        if await in_thread(ready.exists):
            repository = await stanza.info(number)
            with contextlib.suppress(ActionError):
                if not repository.problem and segment in await stanza.archived(repository):
                    return


async def job_stage(
    context: JobContext[Any], stanza: Stanza, parent: Path, check: Callable[[], None] = lambda: None, reserve_bytes: int = RESERVE_BYTES
) -> Stage:
    """Return the job's staging area in `parent`. Its server is stopped and its directory deleted when the job ends."""
    stage = Stage(stanza, await context.scratch_dir(parent), Supervision(context.progress, context.adopt, check, reserve_bytes))
    if "stage" not in context.local:
        context.local["stage"] = stage
        context.resources.push_async_callback(stage.close)
    return stage
