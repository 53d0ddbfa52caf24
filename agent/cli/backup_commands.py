"""`quorate backup`: set up, take and list a group's backups. `setup` and `list` run the backup tool here, and need no agent."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from actions.base import ActionError
from agent.cli.defaults import DEFAULT_FILE
from agent.cli.errors import NO, NobodyAnswered, Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import DetachOption, ReasonOption
from agent.cli.options import (
    Asked,
    ConfigOption,
    GroupArgument,
    NodeOption,
    Output,
    asking,
    load_configuration,
    note,
    own_node,
    refuse_unknown,
    say,
    say_json,
)
from agent.configuration.model import Configuration
from agent.reporting.backup_status import RepositoryStatus, utc_text
from agent.reporting.job_status import JobList
from agent.reporting.status import from_json
from agent.toolkit.errors import ConfigurationError, QuorateError, UsageError
from agent.toolkit.words import size_text

if TYPE_CHECKING:
    from agent.engines.backup_tool import BackupTool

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
    _refuse_unconfigured(configuration, group)
    here = own_node(configuration, node)
    members = configuration.groups[group].members
    if here not in members:
        raise UsageError(f"{here} is not a member of {group}; run this command on each of {', '.join(members)}")
    try:
        is_ready = asyncio.run(_set_up(_tool(configuration, group, here)))
    except ActionError as error:
        raise Refused(str(error)) from None
    if not is_ready:
        raise typer.Exit(NO)


async def _set_up(tool: BackupTool) -> bool:
    await tool.begin_command()
    for notice in await tool.require_ownership():
        note(notice)
    unmet = await tool.unmet_requirements()
    for requirement in unmet:
        say(f"{requirement.problem}{':' if requirement.lines else ''}")
        for line in requirement.lines:
            say(f"    {line}")
    if unmet:
        say(f"{tool.node} is not ready for backups. Correct this, and run the command again")
        return False
    note(f"testing the repositories with {tool.name}")
    if not await tool.prepare():
        say(f"{tool.node} sees a repository that is not initialised. Run this command on the primary first")
        say("If you have, check that all members mount the same directory")
        return False
    say(f"{tool.node} is ready for backups. To take one now: quorate backup run {tool.group}")
    return True


@asking(app)
def run(
    group: GroupArgument,
    backup_type: Annotated[BackupType | None, typer.Option("--type", help="Type of backup (default: full).", show_default=False)] = None,
    repo: Annotated[
        int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Only this repository (default: all).", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    asked: Asked,
    detach: DetachOption = False,
) -> None:
    """Take a backup now, to each repository in turn.

    The backup runs in the agents, so it continues if this command ends or the leader changes.

    Example: quorate backup run pg-main --type diff
    """
    configuration = asked.configuration()
    _refuse_unconfigured(configuration, group)
    given = {"type": backup_type and backup_type.value, "repo": repo}
    parameters = {name: value for name, value in given.items() if value is not None}
    JobCommand(client_for(asked, configuration, group), group, "backup", parameters, asked.output).run(reason, detach=detach)


@asking(app, "list")
def list_backups(
    group: GroupArgument,
    repo: Annotated[
        int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="Only this repository (default: all).", show_default=False)
    ] = None,
    *,
    asked: Asked,
) -> None:
    """List the backups, the times that can be restored, and the holes in the WAL archive.

    On a member it reads the repositories, and works without an agent. Elsewhere it shows the leader's last report, which has only the
    newest backups. The exit code is 1 if a repository cannot be used.

    Example: quorate backup list pg-main
    """
    configuration = asked.configuration()
    _refuse_unconfigured(configuration, group)
    try:
        here = own_node(configuration, asked.node)
    except ConfigurationError:
        if asked.node is not None:
            raise
        here = ""
    if here in configuration.groups[group].members:
        repositories = asyncio.run(_read(_tool(configuration, group, here), repo, asked.output))
    else:
        repositories = _reported(asked, configuration, group, repo)
    if asked.output is Output.JSON:
        say_json({"group": group, "repositories": repositories})
    else:
        _show_last_drill(asked, configuration, group)
    if any(each.problem for each in repositories):
        raise typer.Exit(NO)


def _show_last_drill(asked: Asked, configuration: Configuration, group: str) -> None:
    """Print the result of the last restore drill, or nothing if no agent is reachable: the list must also work without agents."""
    with contextlib.suppress(QuorateError):
        jobs = client_for(asked, configuration, group).read(JobList, f"/api/v1/jobs?subject={group}&kind=restore-drill&limit=0")
        last = next((each.last for each in jobs.kinds), None)
        never = f"none. To test these backups: quorate drill {group} restore"
        result = never if last is None else f"{utc_text(last.started_wall_s)}, {last.result}"
        say(f"Last restore drill: {result}")


async def _read(tool: BackupTool, only: int | None, output: Output) -> list[RepositoryStatus]:
    """Read the repositories concurrently, and print each as soon as it and those before it have been read."""

    async def read(number: int) -> RepositoryStatus:
        try:
            return await tool.read(number)
        except ActionError as error:
            return RepositoryStatus(number, problem=str(error))

    await tool.begin_command()
    try:
        numbers = _chosen(await tool.repository_numbers(), only)
    except ActionError as error:
        raise Refused(str(error)) from None
    repositories = []
    for number, task in [(number, asyncio.create_task(read(number))) for number in numbers]:
        if not (await asyncio.wait({task}, timeout=3))[0]:
            note(f"waiting for repository {number}; --repo selects another one")
        repositories.append(await task)
        _show(repositories[-1], output)
    return repositories


def _reported(asked: Asked, configuration: Configuration, group: str, only: int | None) -> list[RepositoryStatus]:
    """Print and return the repositories as the leader last reported them."""
    document = from_json(client_for(asked, configuration, group).get("/api/v1/status").body)
    status = next((each for each in document.backups if each.group == group), None)
    if status is None or not status.repositories:
        why = f"{document.node} has no backups configured" if status is None else status.sentence
        raise NobodyAnswered(f"{why}. Run this command on a member of {group}")
    note(f"as read by {status.node} at {utc_text(status.read_wall_s)}; run this command on a member for all backups")
    numbers = _chosen(tuple(each.number for each in status.repositories), only)
    repositories = [each for each in status.repositories if each.number in numbers]
    for repository in repositories:
        _show(repository, asked.output)
    return repositories


def _chosen(numbers: tuple[int, ...], only: int | None) -> tuple[int, ...]:
    if only is not None and only not in numbers:
        raise UsageError(f"unknown repository {only}; configured: {', '.join(map(str, numbers))}")
    return numbers if only is None else (only,)


def _show(repository: RepositoryStatus, output: Output) -> None:
    for line in repository_lines(repository) if output is Output.TABLE else ():
        say(line)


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
    periods = [(each, "Restorable:") for each in repository.restorable if each.from_wall_s < each.to_wall_s]
    periods += [(each, "HOLE:      ") for each in repository.holes]
    for period, title in sorted(periods, key=lambda pair: pair[0].from_wall_s):
        is_open = bool(repository.holes) and repository.is_broken and period is repository.holes[-1]
        yield f"  {title} {utc_text(period.from_wall_s)} to {'the next backup' if is_open else utc_text(period.to_wall_s)}"
    if repository.earlier_backups:
        yield '  To restore an earlier cluster, see "After pg_upgrade" in docs/backups.md'


def _refuse_unconfigured(configuration: Configuration, group: str) -> None:
    refuse_unknown("group", group, configuration.groups)
    if configuration.groups[group].backups is None:
        raise Refused(f"{group} has no backups section in the configuration; see docs/backups.md")


def _tool(configuration: Configuration, group: str, node: str) -> BackupTool:
    from agent.configuration.this_host import require_os_users  # noqa: PLC0415 - slow, and not always needed
    from agent.engines.backup_tool import backup_tool_of  # noqa: PLC0415 - slow, and not always needed

    require_os_users(configuration, node)
    return backup_tool_of(configuration, group, node)
