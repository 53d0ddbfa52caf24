"""What the restore and the restore drill of Postgres share: the member's own server, and a stage that belongs to the job."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, LiteralString

import psycopg
from psycopg.rows import TupleRow

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES
from actions.postgres import files
from actions.postgres.archive_history import History
from actions.postgres.instance import PostgresInstance
from actions.postgres.pgbackrest import Stanza
from actions.postgres.session import PostgresSession, words_of
from actions.postgres.stage import Stage, Supervision
from agent.jobs.contract import JobContext, JobRefused
from agent.jobs.host import Host

QUERY_TIMEOUT_S = 30.0
POLL_S = 0.1


def require_backups(host: Host, group: str) -> None:
    backups = host.configuration.groups[group].backups
    if backups is None or backups.pgbackrest is None:
        raise JobRefused(f"{group} has no backups. Set groups.{group}.backups.pgbackrest, and run: quorate backup setup {group}")


async def query(instance: PostgresInstance, statement: LiteralString, parameters: Sequence[object] = ()) -> TupleRow:
    """The first row of a statement on the member's own server. Raises ActionError."""
    session = PostgresSession(replace(instance, query_timeout_s=QUERY_TIMEOUT_S))
    try:
        return (await session.rows(statement, parameters))[0]
    except psycopg.Error as error:
        raise ActionError(f"cannot query Postgres on {instance.node}: {words_of(error)}") from None
    finally:
        await session.drop()


async def history_of(instance: PostgresInstance) -> History:
    timeline = await asyncio.to_thread(files.newest_timeline, instance.data_dir)
    return History(timeline, await asyncio.to_thread(files.read_history, instance.data_dir, timeline))


async def wait_until_archived(instance: PostgresInstance, segment: str, timeout_s: float) -> bool:
    """Whether the primary's archiver has sent this segment within the time."""
    marker = instance.data_dir / "pg_wal" / "archive_status" / f"{segment}.done"

    def is_archived() -> bool:
        return marker.exists() or not (instance.data_dir / "pg_wal" / segment).exists()  # only an archived segment is recycled

    try:
        async with asyncio.timeout(timeout_s):
            while not await asyncio.to_thread(is_archived):  # noqa: ASYNC110 (another process changes it)
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        return False
    return True


async def job_stage(
    context: JobContext[Any], stanza: Stanza, parent: Path, check: Callable[[], None] = lambda: None, reserve_bytes: int = RESERVE_BYTES
) -> Stage:
    """The job's stage in `parent`. Its server is stopped and its directory deleted when the job ends."""
    stage = Stage(stanza, await context.scratch(parent), Supervision(context.progress, context.adopt, check, reserve_bytes))
    if "stage" not in context.local:
        context.local["stage"] = stage
        context.resources.push_async_callback(stage.close)
    return stage
