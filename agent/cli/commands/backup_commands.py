"""`quorate backup`: set up, take and list a group's backups. `setup` and `list` run the backup tool here, and need no agent."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from enum import StrEnum
from typing import Annotated

import typer

from actions.base import ActionError
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import EXIT_FAILURE, NoAgentReachable, Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import DetachOption, ReasonOption
from agent.cli.options import (
    ClientOptions,
    ConfigOption,
    GroupArgument,
    NodeOption,
    Output,
    client_command,
    echo,
    echo_json,
    echo_stderr,
    load_configuration,
    local_node,
    require_known,
)
from agent.configuration.model import Configuration
from agent.reporting.backup_status import RepositoryStatus, utc_text
from agent.reporting.job_status import JobList
from agent.reporting.status import from_json
from agent.toolkit.errors import ConfigurationError, QuorateError, UsageError
from agent.toolkit.text import size_text
lazy from agent.configuration.host_needs import require_os_users
lazy from agent.engines.backup_tool import BackupTool, backup_tool_of

app = typer.Typer(help="Set up, take and list backups.", no_args_is_help=True)


class BackupType(StrEnum):
    """The types of backup."""

    FULL = "full"
    DIFF = "diff"
    INCR = "incr"


@app.command()
def setup(group: GroupArgument, config: ConfigOption = DEFAULT_FILE, node: NodeOption = None) -> None:
    """Check that this member can take backups, then initialise and test the repositories.

    Prints what is missing, with the lines to add, and exits with 1 if anything is. Run it on every member. It changes no
    configuration file.

    Example: quorate backup setup pg-main
    """
    configuration = load_configuration(config)
    _require_backups_configured(configuration, group)
    node_name = local_node(configuration, node)
    members = configuration.groups[group].members
    if node_name not in members:
        raise UsageError(f"{node_name} is not a member of {group}; run this command on each of {', '.join(members)}")
    try:
        is_ready = asyncio.run(_set_up(_backup_tool(configuration, group, node_name)))
    except ActionError as error:
        raise Refused(str(error)) from None
    if not is_ready:
        raise typer.Exit(EXIT_FAILURE)


async def _set_up(tool: BackupTool) -> bool:
    await tool.begin_command()
    for notice in await tool.require_ownership():
        echo_stderr(notice)
    unmet = await tool.unmet_requirements()
    for requirement in unmet:
        echo(f"{requirement.problem}{':' if requirement.lines else ''}")
        for line in requirement.lines:
            echo(f"    {line}")
    if unmet:
        echo(f"{tool.node} is not ready for backups. Correct this, and run the command again")
        return False
    echo_stderr(f"testing the repositories with {tool.name}")
    if not await tool.prepare():
        echo(f"{tool.node} sees a repository that is not initialised. Run this command on the primary first")
        echo("If you have, check that all members mount the same directory")
        return False
    echo(f"{tool.node} is ready for backups. To take one now: quorate backup run {tool.group}")
    return True


@client_command(app)
def run(
    group: GroupArgument,
    backup_type: Annotated[BackupType | None, typer.Option("--type", help="Type of backup (default: full).", show_default=False)] = None,
    repo: Annotated[
        int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Only this repository (default: all).", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    detach: DetachOption = False,
) -> None:
    """Take a backup now, to each repository in turn.

    The backup runs in the agents, so it continues if this command ends or the leader changes.

    Example: quorate backup run pg-main --type diff
    """
    configuration = options.configuration()
    _require_backups_configured(configuration, group)
    values = {"type": backup_type and backup_type.value, "repo": repo}
    parameters = {name: value for name, value in values.items() if value is not None}
    JobCommand(client_for(options, configuration, group), group, "backup", parameters, options.output).run(reason, detach=detach)


@client_command(app, "list")
def list_backups(
    group: GroupArgument,
    repo: Annotated[
        int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Only this repository (default: all).", show_default=False)
    ] = None,
    *,
    options: ClientOptions,
) -> None:
    """List the backups, the times that can be restored, and the holes in the WAL archive.

    On a member it reads the repositories, and works without an agent. Elsewhere it shows the leader's last report, which has only the
    newest backups. The exit code is 1 if a repository cannot be used.

    Example: quorate backup list pg-main
    """
    configuration = options.configuration()
    _require_backups_configured(configuration, group)
    try:
        node_name = local_node(configuration, options.node)
    except ConfigurationError:
        if options.node is not None:
            raise
        node_name = ""
    if node_name in configuration.groups[group].members:
        repositories = asyncio.run(_read_repositories(_backup_tool(configuration, group, node_name), repo, options.output))
    else:
        repositories = _reported_repositories(options, configuration, group, repo)
    if options.output is Output.JSON:
        echo_json({"group": group, "repositories": repositories})
    else:
        _show_last_drill(options, configuration, group)
    if any(repository.problem for repository in repositories):
        raise typer.Exit(EXIT_FAILURE)


def _show_last_drill(options: ClientOptions, configuration: Configuration, group: str) -> None:
    """Print the result of the last restore drill, or nothing if no agent is reachable: the list must also work without agents."""
    with contextlib.suppress(QuorateError):
        jobs = client_for(options, configuration, group).read(JobList, f"/api/v1/jobs?subject={group}&kind=restore-drill&limit=0")
        last = next((job_kind.last for job_kind in jobs.kinds), None)
        no_drill_text = f"none. To test these backups: quorate drill {group} restore"
        result = no_drill_text if last is None else f"{utc_text(last.started_wall_s)}, {last.result}"
        echo(f"Last restore drill: {result}")


async def _read_repositories(tool: BackupTool, selected_number: int | None, output: Output) -> list[RepositoryStatus]:
    """Read the backup repositories concurrently, print their statuses in order as they become available, and return the statuses."""

    async def read(number: int) -> RepositoryStatus:
        try:
            return await tool.read(number)
        except ActionError as error:
            return RepositoryStatus(number, problem=str(error))

    await tool.begin_command()
    try:
        numbers = _select_repositories(await tool.repository_numbers(), selected_number)
    except ActionError as error:
        raise Refused(str(error)) from None
    repositories = []
    for number, task in [(number, asyncio.create_task(read(number))) for number in numbers]:
        if not (await asyncio.wait({task}, timeout=3))[0]:
            echo_stderr(f"waiting for repository {number}; --repo selects another one")
        repositories.append(await task)
        _show_repository(repositories[-1], output)
    return repositories


def _reported_repositories(
    options: ClientOptions, configuration: Configuration, group: str, selected_number: int | None
) -> list[RepositoryStatus]:
    """Print and return the repositories as the leader last reported them."""
    document = from_json(client_for(options, configuration, group).get("/api/v1/status").body)
    status = next((entry for entry in document.backups if entry.group == group), None)
    if status is None or not status.repositories:
        reason = f"{document.node} has no backups configured" if status is None else status.sentence
        raise NoAgentReachable(f"{reason}. Run this command on a member of {group}")
    echo_stderr(f"as read by {status.node} at {utc_text(status.read_wall_s)}; run this command on a member for all backups")
    numbers = _select_repositories(tuple(entry.number for entry in status.repositories), selected_number)
    repositories = [entry for entry in status.repositories if entry.number in numbers]
    for repository in repositories:
        _show_repository(repository, options.output)
    return repositories


def _select_repositories(numbers: tuple[int, ...], selected_number: int | None) -> tuple[int, ...]:
    if selected_number is not None and selected_number not in numbers:
        raise UsageError(f"unknown repository {selected_number}; configured: {', '.join(map(str, numbers))}")
    return numbers if selected_number is None else (selected_number,)


def _show_repository(repository: RepositoryStatus, output: Output) -> None:
    for line in repository_lines(repository) if output is Output.TABLE else ():
        echo(line)


def repository_lines(repository: RepositoryStatus) -> Iterator[str]:
    yield f"Repository {repository.number}"
    yield from (f"  ! {text}" for text in (repository.problem, repository.warning) if text)
    backups = (*repository.earlier_backups, *repository.backups)
    width = max((len(backup.label) for backup in backups), default=0)
    for backup in backups:
        size = "" if backup.size_bytes is None else size_text(backup.size_bytes)
        yield f"  {utc_text(backup.ended_wall_s)}  {backup.type:<4}  {backup.label:<{width}}  {size:>10}  {backup.problem}".rstrip()
    if not repository.backups and not repository.problem:
        yield "  no backups of the present cluster" if backups else "  no backups"
    periods = [(span, "Restorable:") for span in repository.restorable if span.from_wall_s < span.to_wall_s]
    periods += [(span, "HOLE:      ") for span in repository.holes]
    for period, title in sorted(periods, key=lambda pair: pair[0].from_wall_s):
        is_open = bool(repository.holes) and repository.is_broken and period is repository.holes[-1]
        yield f"  {title} {utc_text(period.from_wall_s)} to {'the next backup' if is_open else utc_text(period.to_wall_s)}"
    if repository.earlier_backups:
        yield '  To restore an earlier cluster, see "After pg_upgrade" in docs/backups.md'


def _require_backups_configured(configuration: Configuration, group: str) -> None:
    require_known("group", group, configuration.groups)
    if configuration.groups[group].backups is None:
        raise Refused(f"{group} has no backups section in the configuration; see docs/backups.md")


def _backup_tool(configuration: Configuration, group: str, node: str) -> BackupTool:
    require_os_users(configuration, node)
    return backup_tool_of(configuration, group, node)
