"""The options that `quorate restore` and `quorate create --from-backup` share."""

from __future__ import annotations

from typing import Annotated

import typer

from actions.postgres.restore_target import Target, parse_target
from agent.toolkit.errors import UsageError
from agent.toolkit.time_text import EXAMPLE, parse_time

TARGET_HELP = (
    f'Time to restore to, with a time zone, such as "{EXAMPLE}".'
    " For Postgres also backup:LABEL, name:RESTORE_POINT, lsn:LSN, xid:ID or before-xid:ID."
)

TargetOption = Annotated[str | None, typer.Option("--to", metavar="TARGET", help=TARGET_HELP, show_default=False)]
RepoOption = Annotated[
    int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Repository to read (default: the best for the target).")
]
BackupOption = Annotated[
    str | None,
    typer.Option("--backup", metavar="LABEL", help="Backup to start from (default: the newest intact one before the target)."),
]
TimelineOption = Annotated[
    int | None,
    typer.Option("--timeline", metavar="N", min=1, max=(1 << 32) - 1, help="Postgres timeline to follow (default: the group's)."),
]


def target_of(to: str | None, engine: str) -> Target:
    """Parse the --to option as a recovery target. Raises UsageError if it is invalid."""
    try:
        if to is None:
            return Target()
        return parse_target(to) if engine == "postgres" else Target(parse_time(to))
    except ValueError as error:
        raise UsageError(f"--to: {error}") from None
