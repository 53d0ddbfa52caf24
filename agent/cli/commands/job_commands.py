"""`quorate job`: list, show, abort and confirm backups, restores, drills, restarts and rollouts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Annotated
from urllib.parse import urlencode

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import Refused
from agent.cli.job_progress import client_for, confirm_job, follow, prompt_for_confirmation, report, result_lines, split_client
from agent.cli.operator_requests import DetachOption, ReasonOption, operator_name
from agent.cli.options import ClientOptions, Output, client_command, echo, echo_json
from agent.reporting.job_status import JobList, JobOutcome, JobStatus
from agent.toolkit.errors import UsageError

app = typer.Typer(help="List, follow and abort backups, restores, drills, restarts and rollouts.", no_args_is_help=True)

JobArgument = Annotated[str, typer.Argument(metavar="ID", help="ID of the job, as in `quorate job list`.", show_default=False)]


@client_command(app, "list")
def list_jobs(
    group: Annotated[
        str | None, typer.Argument(metavar="[GROUP]", help="Only the jobs of this group or traffic split.", show_default=False)
    ] = None,
    kind: Annotated[str, typer.Option("--kind", metavar="KIND", help="Only this kind, such as backup or drill.", show_default=False)] = "",
    limit: Annotated[int, typer.Option("--limit", metavar="N", min=0, max=500, help="Number of finished jobs to list.")] = 20,
    *,
    options: ClientOptions,
) -> None:
    """List the running jobs, the next scheduled ones, and the latest results.

    Example: quorate job list pg-main --kind drill
    """
    configuration = options.configuration()
    make_client = split_client if group in configuration.traffic else client_for
    client = options.client(configuration) if group is None else make_client(options, configuration, group)
    jobs = client.read(JobList, f"/api/v1/jobs?{urlencode({'subject': group or '', 'kind': kind, 'limit': limit})}")
    if options.output is Output.JSON:
        echo_json(jobs)
        return
    rows = list(_rows(jobs))
    if not rows:
        echo("no jobs have run, and none is scheduled")
        return
    rows.insert(0, ("ID", "GROUP", "KIND", "TIME (UTC)", "STATE"))
    widths = [max(len(row[column]) for row in rows) for column in range(4)]
    for row in rows:
        echo("  ".join((*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1])))


def _rows(jobs: JobList) -> Iterator[tuple[str, str, str, str, str]]:
    for job in jobs.open:
        yield (
            job.identity,
            job.subject,
            job.kind,
            _format_time(job.started_wall_s),
            f"running{f' on {job.node}' if job.node else ''}: {job.activity}",
        )
    for job_kind in jobs.kinds:
        if job_kind.next_wall_s is not None:
            yield (
                "-",
                job_kind.subject,
                job_kind.kind,
                _format_time(job_kind.next_wall_s),
                "scheduled, and overdue" if job_kind.is_overdue else "scheduled",
            )
    for job in jobs.reports:
        yield job.identity, job.subject, job.kind, _format_time(job.started_wall_s), job.result


def _format_time(wall_s: float) -> str:
    return f"{datetime.fromtimestamp(wall_s, UTC):%Y-%m-%d %H:%M:%S}"


@client_command(app)
def show(
    identity: JobArgument,
    *,
    options: ClientOptions,
    follows: Annotated[
        bool, typer.Option("--follow", "-f", help="Print the progress until the job ends, and exit with its result.")
    ] = False,
) -> None:
    """Show a job's timeline, and its state or result.

    Example: quorate job show 3f9a71c0 --follow
    """
    client, job = _find_job(options, identity)
    if follows:
        report(follow(client, job, prompt_for_confirmation), options.output)
    elif options.output is Output.JSON:
        echo_json(job)
    else:
        echo(
            f"{job.kind} of {job.subject}, started at {_format_time(job.started_wall_s)} UTC by "
            f"{job.who}{f': {job.why}' if job.why else ''}"
        )
        for event in job.events:
            echo(f"  {_format_time(event.wall_s)}  {event.node}: {event.sentence}")
        for line in result_lines(job):
            echo(line)


@client_command(app)
def abort(
    identity: JobArgument,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    force: Annotated[bool, typer.Option("--force", help="Stop a job that is past its point of no return. Nothing is undone.")] = False,
    detach: Annotated[bool, typer.Option("--detach", help="Do not wait until the job has ended.")] = False,
) -> None:
    """Stop a job, and undo what it has done.

    The exit code is 1 if it could not be fully undone.

    Example: quorate job abort 3f9a71c0 --reason "the disk is busy"
    """
    client, _ = _find_job(options, identity)
    body = {"who": operator_name(), "why": reason, "force": force}
    job = client.post(f"/api/v1/jobs/{identity}/abort", body, is_repeatable=True).parsed(JobStatus)
    if not detach:
        job = follow(client, job, None, after_event=job.events[-1].number if job.events else 0)
    report(job, options.output, expected=JobOutcome.ABORTED)


@client_command(app)
def confirm(
    identity: JobArgument,
    *,
    options: ClientOptions,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask. Requires --accept-data-loss.")] = False,
    accept_data_loss: Annotated[bool, typer.Option("--accept-data-loss", help="With --yes: accept what the job discards.")] = False,
    detach: DetachOption = False,
) -> None:
    """Continue a job that is waiting for confirmation, such as a staged restore.

    Example: quorate job confirm 3f9a71c0
    """
    client, job = _find_job(options, identity)
    if not job.question:
        raise Refused(f"job {identity} is not waiting for a confirmation: {job.result if job.outcome else job.activity}")
    answer = (yes and accept_data_loss) or prompt_for_confirmation(job)
    if answer is None:
        raise Refused(f"{job.question.removesuffix('.')}. To accept this without a terminal, add --yes --accept-data-loss")
    if not answer:
        raise Refused("cancelled; the job is still waiting")
    job = confirm_job(client, job)
    if not detach:
        job = follow(client, job, None, after_event=job.events[-1].number if job.events else 0)
    report(job, options.output)


def _find_job(options: ClientOptions, identity: str) -> tuple[ApiClient, JobStatus]:
    if re.fullmatch(r"[0-9a-f]{8,32}", identity) is None:
        raise UsageError("expected the ID of a job, such as 3f9a71c0. See: quorate job list")
    client = options.client(options.configuration())
    return client, client.read(JobStatus, f"/api/v1/jobs/{identity}")
