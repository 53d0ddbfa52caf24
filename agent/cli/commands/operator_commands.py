"""`quorate switchover`, `pause` and `resume` submit a request with its author and reason, which the group's leader carries out.

They show progress until the request has finished. Exit codes: 0 done, 1 refused or timed out, 3 unknown.

`quorate restart` restarts a member's service, after a switchover if it is the leader. `quorate leave` undoes quorate's changes to this
host's server and kernel, and leaves the server running.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from dataclasses import dataclass, replace
from typing import Annotated

import typer

from actions.base import ActionError
from agent.cli.api_client import ApiClient, client_of
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.job_progress import JobCommand, client_for
from agent.cli.operator_requests import (
    DetachOption,
    ReasonOption,
    YesOption,
    await_clients,
    confirm,
    follow_intent,
    group_status,
    require_member,
    submit_intent,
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
from agent.configuration.model import Configuration
from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.reporting.inventories import REPORT_PERIODS
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import UsageError
from agent.toolkit.files import is_locked

app = typer.Typer()


NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Return as soon as the request is submitted.")]


@dataclass(frozen=True, slots=True)
class IntentRequest:
    """A request to submit, and the options of the command that submits it."""

    kind: str
    group: str
    node: str | None
    reason: str
    question: str
    yes: bool
    wait: bool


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
    request = IntentRequest("switchover", group, to, reason, question, yes=yes, wait=not no_wait)
    execute_request(request, options.configuration(), options)


@client_command(app)
def pause(
    group: GroupArgument, reason: ReasonOption = "", *, options: ClientOptions, yes: YesOption = False, no_wait: NoWaitOption = False
) -> None:
    """Turn automatic failover off (maintenance mode).

    Example: quorate pause pg-main --reason "storage work until 15:00"
    """
    question = f"Pause {group}? Automatic failover will be off until you resume the group."
    request = IntentRequest("pause", group, None, reason, question, yes=yes, wait=not no_wait)
    execute_request(request, options.configuration(), options)


@client_command(app)
def resume(group: GroupArgument, reason: ReasonOption = "", *, options: ClientOptions, no_wait: NoWaitOption = False) -> None:
    """Turn automatic failover back on after a pause.

    Example: quorate resume pg-main
    """
    request = IntentRequest("resume", group, None, reason, "", yes=True, wait=not no_wait)
    execute_request(request, options.configuration(), options)


def execute_request(request: IntentRequest, configuration: Configuration, options: ClientOptions) -> None:
    """Submit the request and follow it until it has finished. Raises typer.Exit if it was refused."""
    require_known("group", request.group, configuration.groups)
    if request.node is not None:
        require_member(configuration, request.group, request.node, "--to ")
    client = options.client(configuration)
    question = request.question
    status = None
    if request.kind == "switchover":
        with contextlib.suppress(NoAgentReachable):  # submitting the request reports this error
            status = group_status(client, request.group)
            for site in status.sites:
                if request.node in site.nodes and site.coordinator_up is not None and not site.is_active:
                    raise Refused(f"{request.node} is in the standby site. Use `quorate switchover {request.group} --site {site.name}`")
            if warn_of_switchover(status):
                question += " Acknowledged writes WILL BE LOST."
    if not request.yes and sys.stdin.isatty() and not confirm(question):
        raise Refused("cancelled")
    identity = submit_intent(client, request.kind, request.group, request.node, request.reason)
    finished = follow_intent(client, request.group, identity) if request.wait else None
    if finished is not None and finished.outcome == "done" and request.kind != "pause":
        before = status if status is not None and status.leader is not None and status.epoch == finished.epoch else None
        finished = _verify_usable(finished, client, request, before, configuration)
    _report(request, options.output, identity, finished)


def _verify_usable(
    finished: StoredIntent, client: ApiClient, request: IntentRequest, before: GroupStatus | None, configuration: Configuration
) -> StoredIntent:
    """Verify the finished request, and mark it as expired if clients still cannot use the group.

    The leader has completed its steps, but the command succeeds only once clients can use the group.
    """
    has_routing = bool(configuration.groups[request.group].follows_leader)
    try:
        status, problem = await_clients(client, request.group, before, request.node, has_routing=has_routing)
    except NoAgentReachable as error:
        raise NoAgentReachable(f"{finished.sentence}. Whether clients can use {request.group} is unknown: {error}") from None
    if problem:
        sentence = f"{finished.sentence}. However, {problem}. See: quorate status {request.group}"
        return replace(finished, outcome=IntentOutcome.EXPIRED, sentence=sentence)
    if request.kind == "resume" and not status.paused and status.blocking:
        echo_stderr(f"warning: no failover is possible at the moment: {status.blocking[0]}")
    return finished


def _report(request: IntentRequest, output: Output, identity: str, finished: StoredIntent | None) -> None:
    outcome = "recorded" if finished is None or finished.outcome is None else finished.outcome.value
    sentence = "" if finished is None else finished.sentence
    if output is Output.JSON:
        echo_json({"identity": identity, "group": request.group, "kind": request.kind, "outcome": outcome, "sentence": sentence})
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
    shared = {"discard_runtime_changes": True} if discards else {}  # an older agent rejects the parameter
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
    JobCommand(client, group, "restart", {"member": name, "switchover": is_leader, **shared}, options.output).run(reason, detach=detach)


def _restart_in_turn(command: JobCommand, renew_s: float, reason: str, *, dry_run: bool, yes: bool, detach: bool) -> None:
    time.sleep(REPORT_PERIODS * renew_s)
    if dry_run:
        command.dry_run()
        return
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
    from agent.engines.parts import parts_of  # noqa: PLC0415 - slow, and not always needed
    from agent.group.fences.kernel_lease import remove_stale_rules  # noqa: PLC0415 - slow, and not always needed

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
        stop_hint = "stop the agent and the watchdog on every host (`systemctl stop quorate.target`)"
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
