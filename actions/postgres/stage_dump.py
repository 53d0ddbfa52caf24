"""Write a pg_dump archive of one database of a staged copy, or of some of its tables."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import require_space
from actions.postgres import commands
from actions.postgres.stage import WATCH_INTERVAL_S, Stage
from actions.postgres.stage_repair import DATABASES_QUERY
from agent.toolkit.text import clean, size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

TIMEOUT_S = 7 * 24 * 3600.0
MAX_LISTED = 10
TABLES_QUERY = """
SELECT c.oid::bigint, format('%%I.%%I', n.nspname, c.relname)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'm', 'v', 'f', 'S') AND n.nspname !~ '^(pg_|information_schema$)'
  AND %s IN (c.relname::text, quote_ident(c.relname), n.nspname || '.' || c.relname, format('%%I.%%I', n.nspname, c.relname))
ORDER BY 2
"""
DESCENDANTS_QUERY = """
WITH RECURSIVE family(oid) AS (SELECT unnest(%s::bigint[])::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = oid)
SELECT n.nspname, c.relname FROM family JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = c.relnamespace ORDER BY 1, 2
"""
UNLOGGED_QUERY = """
SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind = 'r' AND c.relpersistence = 'u' ORDER BY 1, 2
"""


@dataclass(frozen=True, slots=True)
class Selection:
    """What to dump. Each table is a schema and a name. Without tables, it is the whole database."""

    database: str
    tables: tuple[tuple[str, str], ...]
    unlogged: tuple[tuple[str, str], ...]
    """The selected tables that a restore leaves empty."""


async def select_tables(stage: Stage, database: str, names: Sequence[str]) -> Selection:
    """Resolve table names, including their partitions and child tables. Raises ActionError if the copy lacks the database or a table."""
    databases = [name for (name,) in await stage.rows(DATABASES_QUERY)]
    if database not in databases:
        choices = clean(", ".join(databases[:MAX_LISTED]), 200)
        raise ActionError(f'the database "{database}" did not exist at the target. Choose another target, or one of: {choices}')
    oids = [await _table_oid(stage, database, name) for name in names]
    tables = tuple(map(tuple, await stage.rows(DESCENDANTS_QUERY, (oids,), database=database)))
    unlogged = (table for table in map(tuple, await stage.rows(UNLOGGED_QUERY, database=database)) if not tables or table in tables)
    return Selection(database, tables, tuple(unlogged))


async def _table_oid(stage: Stage, database: str, name: str) -> int:
    matches = await stage.rows(TABLES_QUERY, (name,), database=database) or await stage.rows(
        TABLES_QUERY, (name.lower(),), database=database
    )
    if not matches:
        raise ActionError(f'the table "{name}" did not exist in database {database} at the target. Check the name, or change --to')
    if len(matches) > 1:
        choices = clean(", ".join(qualified for _, qualified in matches[:MAX_LISTED]), 200)
        raise ActionError(f'several schemas have a table "{name}". Name one of: {choices}')
    return int(matches[0][0])


async def dump(stage: Stage, selection: Selection, file: Path, reserve_bytes: int, progress: Callable[[str], None]) -> None:
    """Write an archive in the custom format. Raises ActionError, also when less than `reserve_bytes` is free."""
    task = asyncio.ensure_future(_run_pg_dump(stage, selection, file))
    try:
        while not (await asyncio.wait({task}, timeout=WATCH_INTERVAL_S))[0]:
            await in_thread(require_space, file.parent, reserve_bytes, "the dump to continue")
            with contextlib.suppress(FileNotFoundError):
                progress(f"writing the dump, {size_text((await in_thread(file.stat)).st_size)}")
        task.result()
    finally:
        await cancel_and_wait(task)


async def _run_pg_dump(stage: Stage, selection: Selection, file: Path) -> None:
    """Run pg_dump. The database is named in the environment, because pg_dump would read an argument as a connection string."""
    tables = (f"--table={_literal_pattern(schema)}.{_literal_pattern(name)}" for schema, name in selection.tables)
    output = ("--format=custom", "--compress=1", f"--file={file}")
    arguments = (*stage.client_options, *output, "--strict-names", *tables)
    result = await commands.run(
        stage.instance, "pg_dump", *arguments, timeout_s=TIMEOUT_S, extra_environment={"PGDATABASE": selection.database}
    )
    if result.code != 0:
        raise ActionError(f"cannot dump the restored copy: {clean(result.error_line, 400)}")


def _literal_pattern(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
