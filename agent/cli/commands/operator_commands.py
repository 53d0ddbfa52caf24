"""`quorate switchover`, `pause` and `resume` submit a request with its author and reason, which the group's leader carries out.

They show progress until the request has finished. Exit codes: 0 done, 1 refused or timed out, 3 unknown.

`quorate restart` restarts a member's service, after a switchover if it is the leader. `quorate leave` undoes quorate's changes to this
host's server and kernel, and leaves the server running.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from typing import Annotated

import typer

from actions.base import ActionError
from agent.cli.api_client import client_of
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import (
    ApiRequest,
    ChangePrinter,
    DetachOption,
    ReasonOption,
    YesOption,
    confirm,
    group_status,
    leadership,
    require_member,
    warn_of_switchover,
)
from agent.cli.options import (
    ClientOptions,
    GroupArgument,
    GroupOrAllArgument,
    Output,
    SiteOption,
    client_command,
    echo,
    echo_json,
    echo_stderr,
    local_node,
    reject_with_site,
    require_known,
)
from agent.cli.orders import Confirmation
from agent.cli.site_move import SiteRequest, move_to_site
from agent.configuration.group_spec import group_spec_of
from agent.decision.view import IntentKind
from agent.operations.requests import RequestResult
from agent.reporting.inventories import REPORT_PERIODS
from agent.reporting.remedies import remedies
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import UsageError
from agent.toolkit.files import is_locked
from agent.toolkit.system.machine import runs_in_container
lazy from agent.engines.parts import parts_of
lazy from agent.group.fences.kernel_lease import remove_stale_rules

app = typer.Typer()


NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Return as soon as the request is submitted.")]


@client_command(app)
def switchover(
    group: GroupOrAllArgument = None,
    to: Annotated[
        str | None, typer.Option("--to", metavar="NODE", help="Member to promote (default: the best).", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    site: SiteOption = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="With --site, print the plan and change nothing.")] = False,
    yes: YesOption = False,
    no_wait: NoWaitOption = False,
) -> None:
    """Switch over to another member or site.

    Shuts the primary down cleanly and promotes a standby. No committed write is lost, unless replication is asynchronous and a member fails
    meanwhile, or a Sentinel group has no login on Redis. The command succeeds once the new primary accepts writes and client routing
    points to it. With --site, all groups that have `sites` move there at the same time. Use that for a planned move and for failback.

    Example: quorate switchover pg-main --to pg2 --reason "kernel update of pg1"
    """
    if site is not None:
        reject_with_site({"--to": to, "--no-wait": no_wait})
        move_to_site(SiteRequest("switchover", site, group), Confirmation(reason, dry_run, yes, accepts_loss=False), options)
        return
    if group is None:
        raise UsageError("expected GROUP, or --site for all groups (see: quorate switchover --help)")
    if dry_run:
        raise UsageError(f"--dry-run needs --site. For the candidates of a switchover, run `quorate explain {group}`")
    question = f"Switch {group} over to {to or 'the best candidate'}? Clients will be disconnected briefly."
    _execute(IntentKind.SWITCHOVER, group, reason, options, node=to, question="" if yes else question, no_wait=no_wait)


@client_command(app)
def pause(
    group: GroupArgument, reason: ReasonOption = "", *, options: ClientOptions, yes: YesOption = False, no_wait: NoWaitOption = False
) -> None:
    """Turn automatic failover off (maintenance mode).

    Example: quorate pause pg-main --reason "storage work until 15:00"
    """
    question = f"Pause {group}? Automatic failover will be off until you resume the group."
    _execute(IntentKind.PAUSE, group, reason, options, question="" if yes else question, no_wait=no_wait)


@client_command(app)
def resume(group: GroupArgument, reason: ReasonOption = "", *, options: ClientOptions, no_wait: NoWaitOption = False) -> None:
    """Turn automatic failover back on after a pause.

    Example: quorate resume pg-main
    """
    _execute(IntentKind.RESUME, group, reason, options, no_wait=no_wait)


def _execute(
    kind: IntentKind, group: str, reason: str, options: ClientOptions, *, node: str | None = None, question: str = "", no_wait: bool
) -> None:
    """Ask any question, submit the request and follow it until it has finished. Raises typer.Exit if it was refused."""
    configuration = options.configuration()
    require_known("group", group, configuration.groups)
    if node is not None:
        require_member(configuration, group, node, "--to ")
    client = options.client(configuration)
    response = client.get(f"/api/v1/groups/{group}")
    status = response.parsed(GroupStatus)
    leader = None
    if kind is IntentKind.SWITCHOVER:
        leader = status.leader
        for site in status.sites:
            if node in site.nodes and site.coordinator_up is not None and not site.is_active:
                raise Refused(f"{node} is in the standby site. Use `quorate switchover {group} --site {site.name}`")
        warn_of_switchover(status)
    if question and sys.stdin.isatty() and not confirm(question):
        raise Refused("cancelled")
    has_routing = bool(configuration.groups[group].follows_leader)
    request = ApiRequest(
        client=client.preferring(response.node),
        group=group,
        reason=reason,
        has_routing=has_routing,
        seen=leadership(status),
        show=ChangePrinter(),
    )
    result = asyncio.run(request.submit(kind, node) if no_wait else request.run(kind, node, leader, status.epoch))
    _report(kind, request, result or RequestResult(None), options.output)


def _report(kind: IntentKind, request: ApiRequest, result: RequestResult, output: Output) -> None:
    outcome = "recorded" if result.outcome is None else result.outcome.value
    sentence = result.sentence
    status = result.status
    if result.error is not None:
        raise NoAgentReachable(sentence) if isinstance(result.error, NoAgentReachable) else result.error
    if kind is IntentKind.RESUME and outcome == "done" and status is not None and not status.paused and status.blocking:
        echo_stderr(f"warning: no failover is possible at the moment: {status.blocking[0]}")
    if output is Output.JSON:
        echo_json({"identity": request.identity, "group": request.group, "kind": kind.value, "outcome": outcome, "sentence": sentence})
    elif outcome == "expired" and sentence:
        echo(sentence)
    else:
        echo(f"{outcome}: {sentence}" if sentence else outcome)
    if outcome not in {"recorded", "done"}:
        raise typer.Exit(1)


@client_command(app)
def restart(
    group: GroupArgument,
    member: Annotated[str | None, typer.Argument(metavar="[MEMBER]", help="Member to restart (default: this node).")] = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    restarts_all: Annotated[bool, typer.Option("--all", help="Restart all members, one after another.")] = False,
    pending: Annotated[bool, typer.Option("--pending", help="Restart the members that need it, one after another.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="With --all or --pending, print the plan and change nothing.")] = False,
    discards: Annotated[
        bool,
        typer.Option("--discard-runtime-changes", help="Redis: continue although users or settings that exist only in memory are lost."),
    ] = False,
    yes: YesOption = False,
    detach: DetachOption = False,
) -> None:
    """Restart one member's service, or all in turn.

    Use it to apply a setting that needs a restart, or a new minor version. If a member is the leader, a switchover is done first. In a
    paused group, restart the service manually instead; it keeps its role.

    Example: quorate restart pg-main --pending --reason "max_connections"
    """
    if restarts_all + pending + (member is not None) > 1:
        raise UsageError("expected only one of MEMBER, --all and --pending")
    if dry_run and not (restarts_all or pending):
        raise UsageError("--dry-run requires --all or --pending")
    configuration = options.configuration()
    client = client_for(options, configuration, group)
    shared = {"discard_runtime_changes": True} if discards else {}
    if restarts_all or pending:
        command = JobCommand(client, group, "rolling-restart", {"pending": pending, **shared}, options.output)
        _restart_in_turn(command, configuration.groups[group].lease.renew, reason, dry_run=dry_run, yes=yes, detach=detach)
        return
    name = member or local_node(configuration, options.node)
    require_member(configuration, group, name, "")
    status = group_status(client, group)
    is_leader = status.leader == name and not status.paused
    if is_leader:
        warn_of_switchover(status)
        if not yes and sys.stdin.isatty() and not confirm(f"{name} is the leader of {group}. Switch over to another member first?"):
            raise Refused("cancelled")
    parameters = {"member": name, "switchover": is_leader, **shared}
    JobCommand(client, group, "restart", parameters, options.output, leadership(status)).run(reason, detach=detach)


def _restart_in_turn(command: JobCommand, renew_s: float, reason: str, *, dry_run: bool, yes: bool, detach: bool) -> None:
    time.sleep(REPORT_PERIODS * renew_s)
    if dry_run:
        command.dry_run()
        return
    command = command.for_current_leader()
    plan = command.plan()
    if plan.refusal:
        raise Refused(plan.refusal)
    for number, line in enumerate(plan.lines, 1):
        echo_stderr(f"{number}. {line}")
    if not yes and sys.stdin.isatty():
        warn_of_switchover(group_status(command.client, command.subject))
        if not confirm("Proceed?"):
            raise Refused("cancelled")
    command.run(reason, detach=detach)


@client_command(app, prints=False)
def leave(group: GroupArgument, *, options: ClientOptions) -> None:
    """Stop managing this host's server, without downtime.

    First run `quorate pause GROUP`, then stop the agent and the watchdog on every host (`systemctl stop quorate.target`). Then run this
    command on each host as the agent's user.

    Example: quorate leave pg-main
    """
    configuration = options.configuration()
    require_known("group", group, configuration.groups)
    name = local_node(configuration, options.node)
    if name not in configuration.groups[group].members:
        raise UsageError(f"{name} is not a member of {group}")
    hand_back = None if configuration.groups[group].has_external_failover else parts_of(configuration, group).hand_back
    if hand_back is None:
        raise Refused(f"{group} is not a PostgreSQL group. Pause it, stop the agents, and remove quorate's lines from its configuration")
    try:
        client_of(configuration, name, options.effective_token_file).only(name).get("/livez")
        is_running = True
    except NoAgentReachable:
        is_running = is_locked(configuration.state_dir / name / "agent.lock")  # it may be starting, or hung
    if is_running:
        stop_hint = remedies(in_container=runs_in_container(os.environ)).stop_all_agents
        raise Refused(f"the agent on {name} is still running. Run `quorate pause {group}`, {stop_hint}, then retry")
    try:
        server_state = asyncio.run(hand_back(configuration, group, name))
    except ActionError as error:
        raise Refused(str(error)) from None
    table = remove_stale_rules(configuration, group_spec_of(configuration, group), name)
    echo(f"quorate no longer manages this host's server: {server_state}")
    echo(f"not removed: {configuration.state_dir / name}, the replication slots named quorate_*, and quorate's keys in the coordinator")
    if table:
        echo(f"if the nftables table still exists (it blocks nothing), remove it as root: nft delete table inet {table}")
