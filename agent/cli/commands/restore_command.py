"""`quorate restore`: starts the job that restores a running group, and follows it."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from agent.cli.commands.override_commands import AcceptOption, AssumeDownOption, DryRunOption
from agent.cli.errors import Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import DetachOption, ReasonOption, YesOption
from agent.cli.options import ClientOptions, GroupArgument, client_command
from agent.cli.restore_dump import run_dump
from agent.cli.restore_options import BackupOption, RepoOption, TargetOption, TimelineOption, target_of
from agent.toolkit.errors import UsageError

app = typer.Typer()

STAGE_ONLY_HELP = "Restore a read-only copy, and leave the job waiting for `quorate job confirm` or `abort`."
DUMP_HELP = "Leave the group as it is, and write a pg_dump archive of --database at the target to this new file."
TABLE_HELP = "With --dump: only this table, with its partitions. Can be repeated."


@client_command(app)
def restore(
    group: GroupArgument,
    to: TargetOption = None,
    repo: RepoOption = None,
    timeline: TimelineOption = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    backup: BackupOption = None,
    dump: Annotated[Path | None, typer.Option("--dump", metavar="FILE", help=DUMP_HELP, show_default=False)] = None,
    database: Annotated[str | None, typer.Option("--database", metavar="NAME", help="With --dump: the database to dump.")] = None,
    tables: Annotated[list[str] | None, typer.Option("--table", metavar="NAME", help=TABLE_HELP, show_default=False)] = None,
    stage_only: Annotated[bool, typer.Option("--stage-only", help=STAGE_ONLY_HELP)] = False,
    assume_down: AssumeDownOption = None,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    accept_data_loss: AcceptOption = False,
    detach: DetachOption = False,
) -> None:
    """Restore a group, a database or a table from a backup.

    The backup is restored into a copy while the group keeps running. After your confirmation, the copy replaces the data of every member,
    and all later writes are discarded. The replaced data is kept in another directory. If all hosts are new, use create --from-backup.

    With --dump, the copy is restored on a standby and dumped to a file here. The group is not changed.

    Example: quorate restore pg-main --to "2027-01-05 14:29:00+01" --dry-run
    """
    configuration = options.configuration()
    client = client_for(options, configuration, group)
    engine = configuration.groups[group].engine
    target_of(to, engine)
    source = {"to": to, "repo": repo, "timeline": timeline, "backup": backup}
    if dump is not None:
        database = _dumped_database(engine, database, has_other_options=bool(stage_only or assume_down or detach))
        command = JobCommand(client, group, "dump", _without_unset({**source, "database": database, "tables": tables}), options.output)
        if dry_run:
            command.dry_run()
        else:
            run_dump(command, dump, database, reason, has_tables=bool(tables))
        return
    if database is not None or tables:
        raise UsageError("--database and --table need --dump FILE. Without them, the whole group would be restored")
    is_confirmed = yes and accept_data_loss
    if stage_only and (yes or accept_data_loss):
        raise UsageError("--stage-only waits for `quorate job confirm`, so it cannot be combined with --yes or --accept-data-loss")
    down = sorted({name.strip() for names in assume_down or () for name in names.split(",")})
    command = JobCommand(
        client, group, "restore", _without_unset({**source, "assume_down": down, "stage_only": stage_only}), options.output
    )
    if dry_run:
        command.dry_run()
        return
    if not (is_confirmed or stage_only or detach or (sys.stdin is not None and sys.stdin.isatty())):
        no_terminal = (
            "nothing was changed, because there is no terminal to confirm the restore. To confirm it, pass --yes --accept-data-loss"
        )
        raise Refused(command.plan().refusal or no_terminal)
    job = command.for_current_leader().run(reason, detach=detach, is_confirmed=is_confirmed, stops_at_question=stage_only)
    if job.outcome is None and not (stage_only or detach):
        raise Refused("the restore was not confirmed, so the group is unchanged")


def _dumped_database(engine: str, database: str | None, *, has_other_options: bool) -> str:
    """Return the database to dump. Raises UsageError unless the options are valid with --dump."""
    if engine != "postgres":
        raise UsageError("--dump applies only to Postgres. To read a copy of another engine, use --stage-only")
    if not database:
        raise UsageError("--dump needs --database")
    if has_other_options:
        raise UsageError("--dump cannot be combined with --stage-only, --assume-down or --detach")
    return database


def _without_unset(options: Mapping[str, object]) -> dict[str, object]:
    return {name: value for name, value in options.items() if value}
