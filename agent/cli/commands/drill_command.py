"""`quorate drill`: run a switchover, kill, restore or site drill or a rehearsal, and print its measurements."""

from __future__ import annotations

import sys
from enum import StrEnum
from typing import Annotated

import typer

from agent.cli.errors import Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import DetachOption, ReasonOption, YesOption, confirm
from agent.cli.options import ClientOptions, GroupOrAllArgument, client_command, reject_with_site
from agent.cli.site_drill import SiteDrill
from agent.toolkit.errors import UsageError

app = typer.Typer()


class Drill(StrEnum):
    """The drills. The kind of job is the name followed by `-drill`."""

    SWITCHOVER = "switchover"
    KILL = "kill"
    RESTORE = "restore"
    REHEARSAL = "rehearsal"


APPLIES_TO = {"now": (Drill.SWITCHOVER, Drill.KILL), "allow_data_loss": (Drill.KILL,), "repo": (Drill.RESTORE,)}


@client_command(app)
def drill(
    group: GroupOrAllArgument = None,
    kind: Annotated[
        Drill | None, typer.Argument(metavar="[DRILL]", help="switchover, kill, restore or rehearsal.", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    site: Annotated[
        str | None, typer.Option("--site", metavar="SITE", help="In place of DRILL: move to this site and back.", show_default=False)
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show the guards and the steps; exit 0 if it could start.")] = False,
    yes: YesOption = False,
    now: Annotated[bool, typer.Option("--now", help="Start even if the leader has changed within the last hour.")] = False,
    allow_data_loss: Annotated[bool, typer.Option("--allow-data-loss", help="kill: accept that real writes can be lost.")] = False,
    repo: Annotated[
        int | None, typer.Option("--repo", metavar="N", min=1, max=256, help="restore: the repository to restore from.", show_default=False)
    ] = None,
    detach: DetachOption = False,
) -> None:
    """Run a drill, and compare the measured RTO and RPO with the objectives.

    switchover and kill interrupt the service and measure the outage as a client. restore restores the newest backup into a temporary
    directory, and rehearsal tests that each other site could take over; neither disturbs the group.
    --site moves GROUP, or all groups that have `sites`, to that site and back.

    Example: quorate drill pg-main kill --dry-run
    """
    parameters = {name: value for name, value in {"now": now, "allow_data_loss": allow_data_loss, "repo": repo}.items() if value}
    if site is not None:
        reject_with_site({"DRILL": kind, "--allow-data-loss": allow_data_loss, "--repo": repo})
        site_drill = SiteDrill.of(options, site, group, parameters)
        if dry_run:
            site_drill.dry_run()
        else:
            site_drill.run(reason, yes=yes, detach=detach)
        return
    if group is None or kind is None:
        raise UsageError("expected GROUP and DRILL (switchover, kill, restore or rehearsal), or --site (see: quorate drill --help)")
    for name in parameters:
        if kind not in APPLIES_TO[name]:
            raise UsageError(f"--{name.replace('_', '-')} does not apply to the {kind} drill")
    configuration = options.configuration()
    command = JobCommand(client_for(options, configuration, group), group, f"{kind}-drill", parameters, options.output)
    section = configuration.groups[group]
    if section.has_external_failover and kind is not Drill.SWITCHOVER:
        raise UsageError(f"Sentinel manages {group}, so it has only the switchover drill")
    if dry_run:
        command.dry_run()
        return
    if kind in (Drill.SWITCHOVER, Drill.KILL) and not yes:
        command = command.for_current_leader()
        _confirm(command, kind, may_lose_writes=kind is Drill.KILL and section.engine != "service" and section.durability != "sync")
    command.run(reason, detach=detach)


def _confirm(command: JobCommand, kind: Drill, *, may_lose_writes: bool) -> None:
    if refusal := command.plan().refusal:
        raise Refused(refusal)
    warning = "clients are disconnected" + "; recent writes can be lost" * may_lose_writes
    if not sys.stdin.isatty():
        raise Refused(f"this drill interrupts {command.subject} ({warning}). To run it without a terminal, add --yes")
    action = "Kill the leader's service" if kind is Drill.KILL else "Switch over to another member"
    if not confirm(f"{action} in {command.subject}? {warning.capitalize()}."):
        raise Refused("cancelled")
