"""`quorate restore`: starts the job that restores a running group, and follows it."""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from agent.cli.operator_requests import DetachOption, ReasonOption, YesOption
from agent.cli.options import Asked, GroupArgument, Refused, asking
from agent.cli.override_commands import AcceptOption, AssumeDownOption, DryRunOption
from agent.cli.restore_options import BackupOption, RepoOption, TimelineOption, TimeOption, target_of
from agent.toolkit.errors import UsageError

app = typer.Typer()

STAGE_ONLY = "Restore a read-only copy, and leave the job waiting for `quorate job confirm` or `abort`."


@asking(app)
def restore(
    group: GroupArgument,
    to: TimeOption = None,
    repo: RepoOption = None,
    timeline: TimelineOption = None,
    reason: ReasonOption = "",
    *,
    asked: Asked,
    backup: BackupOption = None,
    stage_only: Annotated[bool, typer.Option("--stage-only", help=STAGE_ONLY)] = False,
    assume_down: AssumeDownOption = None,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    accept_data_loss: AcceptOption = False,
    detach: DetachOption = False,
) -> None:
    """Restore a running group to a point in time.

    The backup is restored into a copy while the group keeps running. After your confirmation, the copy replaces the data of every member,
    and all later writes are discarded. The replaced data is kept in another directory. If all hosts are new, use create --from-backup.

    Example: quorate restore pg-main --to "2027-01-05 14:29:00+01" --dry-run
    """
    from agent.cli.job_progress import JobCommand, client_for  # noqa: PLC0415 - slow; only when a command runs

    target_of(to)
    is_confirmed = yes and accept_data_loss
    if stage_only and (yes or accept_data_loss):
        raise UsageError("--stage-only waits for `quorate job confirm`, so it cannot be combined with --yes or --accept-data-loss")
    down = sorted({name.strip() for names in assume_down or () for name in names.split(",")})
    options = {"to": to, "repo": repo, "timeline": timeline, "assume_down": down, "backup": backup, "stage_only": stage_only}
    parameters = {name: value for name, value in options.items() if value}
    command = JobCommand(client_for(asked, asked.configuration(), group), group, "restore", parameters, asked.output)
    if dry_run:
        command.dry_run()
        return
    if not (is_confirmed or stage_only or detach or (sys.stdin is not None and sys.stdin.isatty())):
        no_terminal = (
            "nothing was changed, because there is no terminal to confirm the restore. To confirm it, pass --yes --accept-data-loss"
        )
        raise Refused(command.plan().refusal or no_terminal)
    job = command.run(reason, detach=detach, is_confirmed=is_confirmed, stops_at_question=stage_only)
    if job.outcome is None and not (stage_only or detach):
        raise Refused("the restore was not confirmed, so the group is unchanged")
