"""The options that `quorate restore` and `quorate create --from-backup` share."""

from __future__ import annotations

from typing import Annotated

import typer

from agent.toolkit.errors import UsageError
from agent.toolkit.time_text import EXAMPLE, parse_time

TimeOption = Annotated[
    str | None, typer.Option("--to", metavar="TIME", help=f'Time to restore to, with a time zone, such as "{EXAMPLE}".', show_default=False)
]
RepoOption = Annotated[
    int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Repository to read (default: the most complete one).")
]
BackupOption = Annotated[
    str | None,
    typer.Option("--backup", metavar="LABEL", help="Postgres backup to start from (default: the newest intact one before the target)."),
]
TimelineOption = Annotated[
    int | None,
    typer.Option("--timeline", metavar="N", min=1, max=(1 << 32) - 1, help="Postgres timeline to follow (default: the group's)."),
]


def target_of(to: str | None) -> float | None:
    """Raises UsageError."""
    try:
        return None if to is None else parse_time(to)
    except ValueError as error:
        raise UsageError(f"--to: {error}") from None
