"""What a Postgres server first needs when it is promoted, or when it rejoins afterwards."""

from __future__ import annotations

import os
import stat
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import LiteralString

import psycopg
from psycopg.rows import TupleRow

from actions.base import ActionError
from actions.postgres.instance import REWIND_FUNCTIONS
from actions.postgres.session import error_summary, query_once
from agent.configuration.engine_section import postgres_of
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, ResultName, Scope, failed, precondition, unknown
from agent.preconditions.local_postgres import local_postgres
from agent.toolkit.text import reason_of
from checks.network import join_some

READABLE_DATA = "readable_data_files"
MAX_EXAMINED_FILES = 200
_FORBIDDEN_FUNCTIONS_QUERY = "SELECT name FROM unnest(%s::text[]) AS name WHERE NOT has_function_privilege(%s::name, name, 'EXECUTE')"


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="a former primary could not be rewound, and would need a new base backup",
    remedy="GRANT EXECUTE on them to that role, in the agent's database",
    applies=lambda context: postgres_of(context.group, context.node).rewind,
    runs_while=lambda context: context.agent is None or context.is_leader,
    every_s=30.0,
)
async def rewind_privileges(context: Context) -> AsyncIterator[Observation]:
    """The role `rewind` may execute the functions that pg_rewind calls."""
    login = postgres_of(context.group, context.node).rewind
    assert login is not None
    try:
        rows = await _local_rows(context, _FORBIDDEN_FUNCTIONS_QUERY, (list(REWIND_FUNCTIONS), login.user))
    except (ActionError, psycopg.Error) as error:
        yield unknown("", f"cannot read the privileges of {login.user} on {context.node}: {error_summary(error)}")
        return
    if rows:
        yield failed("", f"{login.user} may not execute {', '.join(name for (name,) in rows)} on {context.node}")


def _has_data(context: Context) -> bool:
    """A command may block, and runs before the first start, when the directory is often still empty."""
    if context.agent is not None:
        return context.view is not None and context.view.service.position is not None
    return os.path.exists(postgres_of(context.group, context.node).data_dir / "PG_VERSION")  # noqa: PTH110 - it raises no PermissionError


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="Postgres would not start there by hand, and the agent changes the mode to 0700 at the next start",
    remedy="Run `chmod 700` on it",
    names=(
        ResultName("data_directory_mode", "The data directory has a mode that Postgres accepts, 0700 or 0750."),
        ResultName(READABLE_DATA, "Postgres can read the files that others have put in its data directory."),
    ),
    runs_while=_has_data,
)
def data_directory_permissions(context: Context) -> Iterator[Observation]:
    """The permissions in the data directory prevent neither a start nor a copy."""
    directory = postgres_of(context.group, context.node).data_dir
    try:
        status = directory.stat()
        entries = islice(_added_entries(directory), MAX_EXAMINED_FILES)
        unreadable = sorted(str(path) for path in entries if not _is_readable(path, status.st_uid))
    except OSError as error:
        yield unknown("", f"cannot examine {directory} on {context.node}: {reason_of(error)}")
        return
    if (mode := stat.S_IMODE(status.st_mode)) & (stat.S_IWGRP | stat.S_IRWXO):
        yield failed("", f"the data directory {directory} on {context.node} has the mode {mode:04o}")
    if unreadable:
        yield failed(
            "",
            f"Postgres on {context.node} cannot read {join_some(unreadable)}",
            consequence="no other member can be rewound or copied from it",
            remedy="Move that out of the data directory, or give it to the directory's owner",
        ).named(READABLE_DATA)


def _added_entries(directory: Path) -> Iterator[Path]:
    """Yield the top level, and then the contents of the directories that are not Postgres's own."""
    entries = list(directory.iterdir())
    yield from entries
    for entry in entries:
        if not entry.name.startswith("pg_") and entry.name not in ("base", "global") and not entry.is_symlink():
            yield from entry.rglob("*")


def _is_readable(path: Path, uid: int) -> bool:
    """If only the file's group may read it, Postgres is assumed to be in that group, unless it is root's."""
    try:
        status = path.lstat()
    except FileNotFoundError:
        return True
    return bool(status.st_mode & (stat.S_IRUSR if status.st_uid == uid else stat.S_IROTH | (stat.S_IRGRP if status.st_gid else 0)))


async def _local_rows(context: Context, query: LiteralString, parameters: Sequence[object] = ()) -> list[TupleRow]:
    instance = await context.once_in_thread(local_postgres)
    return await query_once(instance, query, parameters)
