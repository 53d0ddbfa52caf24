"""`quorate failover`, `recover` and `reinit`: the operator's overrides for states that quorate cannot leave by itself.

Each prints a plan, has it confirmed, and submits it as an order to the agent that made the plan. override_progress.py follows the order.
Exit codes: 0 done, 1 refused or failed, 3 unknown, 130 interrupted.
"""

from __future__ import annotations

from typing import Annotated

import typer

from agent.cli.errors import Refused
from agent.cli.operator_requests import ReasonOption, YesOption, require_member
from agent.cli.options import (
    ClientOptions,
    GroupArgument,
    GroupOrAllArgument,
    Output,
    SiteOption,
    client_command,
    echo,
    echo_json,
    reject_with_site,
    require_known,
)
from agent.cli.orders import Arguments, Confirmation, confirm_plan, plan_order, print_plan, submit_order
from agent.cli.override_progress import OrderWatch, Result, deferred_interrupts
from agent.cli.site_move import SiteRequest, move_to_site
from agent.configuration.model import Configuration
from agent.reporting.orders import PlanStatus
from agent.toolkit.errors import UsageError

app = typer.Typer()

ToOption = Annotated[str | None, typer.Option("--to", metavar="NODE", help="Member to promote.", show_default=False)]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Print the plan and change nothing.")]
AssumeDownOption = Annotated[
    list[str] | None,
    typer.Option("--assume-down", metavar="NODES", help="Comma-separated nodes or sites that you know to be down.", show_default=False),
]
AcceptOption = Annotated[bool, typer.Option("--accept-data-loss", help="With --yes, confirm a plan that may lose data.")]


@client_command(app)
def failover(
    group: GroupOrAllArgument = None,
    to: ToOption = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    site: SiteOption = None,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    accept_data_loss: AcceptOption = False,
) -> None:
    """Promote a member that is not eligible.

    Use it when the primary is lost and automatic failover refuses, for example because every standby lags. Writes that the member lacks are
    lost. If the primary is running, use switchover. The command succeeds once the member accepts writes and client routing points to it.

    Example: quorate failover pg-main --to pg2 --dry-run
    """
    _promote(group, site, Arguments("failover", to), Confirmation(reason, dry_run, yes, accept_data_loss), options)


@client_command(app)
def recover(
    group: GroupOrAllArgument = None,
    to: ToOption = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    site: SiteOption = None,
    assume_down: AssumeDownOption = None,
    restored: Annotated[bool, typer.Option("--restored", help="The member's data was restored, and replaces all other data.")] = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    accept_data_loss: AcceptOption = False,
) -> None:
    """Recover a group, with the named member as leader.

    Use it after a lost quorum, a lost or restored coordinator, the loss of a paused leader, or a point-in-time restore. Every node must
    take part or be named in --assume-down. If a node that is assumed down still runs a primary, there will be two primaries.

    After the loss of a site, --site with --assume-down recovers all groups that have `sites` in another one.

    Example: quorate recover pg-main --to pg2 --assume-down pg1 --dry-run
    """
    down = tuple(name.strip() for names in assume_down or () for name in names.split(","))
    if "" in down:
        raise UsageError("--assume-down: expected nodes or sites separated by commas")
    _promote(group, site, Arguments("recover", to, down, restored), Confirmation(reason, dry_run, yes, accept_data_loss), options)


@client_command(app)
def reinit(
    group: GroupArgument,
    member: Annotated[str, typer.Argument(metavar="NODE", help="Member to rebuild.", show_default=False)],
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    rewind: Annotated[bool, typer.Option("--rewind", help="Try pg_rewind before a full copy.")] = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
    accept_data_loss: AcceptOption = False,
) -> None:
    """Rebuild a member from the primary.

    Discards the member's data, including the extra writes of a diverged member. Shows the progress until the member streams. After Ctrl-C
    the rebuild continues.

    Example: quorate reinit pg-main pg2 --rewind --dry-run
    """
    _override(group, Arguments("reinit", member, rewind=rewind), Confirmation(reason, dry_run, yes, accept_data_loss), options)


def _promote(group: str | None, site: str | None, arguments: Arguments, confirmation: Confirmation, options: ClientOptions) -> None:
    if site is not None:
        reject_with_site({"--to": arguments.node, "--restored": arguments.restored})
        move_to_site(SiteRequest(arguments.kind, site, group, arguments.assume_down), confirmation, options)
    elif group is None or arguments.node is None:
        raise UsageError(f"expected GROUP and --to, or --site (see: quorate {arguments.kind} --help)")
    else:
        _override(group, arguments, confirmation, options)


def _override(group: str, arguments: Arguments, confirmation: Confirmation, options: ClientOptions) -> None:
    configuration = options.configuration()
    _validate(configuration, group, arguments)
    client = options.client(configuration).among({*configuration.groups[group].members, *configuration.groups[group].witnesses})
    planner, plan = plan_order(client, group, arguments)
    if not plan.refusal:
        print_plan(plan, options.output)
    refusal = plan.refusal
    if not refusal and not confirmation.dry_run:
        refusal = confirm_plan(group, confirmation, needs_acceptance=plan.needs_acceptance)
    if refusal:
        if options.output is Output.JSON:
            _report(group, arguments, plan, Result("refused", refusal), options.output)
        raise Refused(refusal)
    if confirmation.dry_run:
        _report(group, arguments, plan, Result("planned", "this was a dry run, so nothing was changed"), options.output)
        return
    with deferred_interrupts() as is_interrupted:
        order = submit_order(client.only(planner), group, arguments, plan, confirmation.reason)
        result = OrderWatch(client.preferring(planner), group, order, is_interrupted).follow()
    _report(group, arguments, plan, result, options.output, order.identity)
    raise typer.Exit(result.exit_code)


def _validate(configuration: Configuration, group: str, arguments: Arguments) -> None:
    """Validate the arguments against the configuration.

    The names in --assume-down are left to the agent, because a node that was removed from this file may still be a voter.
    """
    require_known("group", group, configuration.groups)
    if configuration.groups[group].has_external_failover:
        raise Refused(f"Redis Sentinel fails over {group}, so {arguments.kind} does not apply to it")
    require_member(configuration, group, arguments.node or "", "" if arguments.kind == "reinit" else "--to ")
    if arguments.node in arguments.assume_down:
        raise UsageError(f"{arguments.node} cannot be both promoted and assumed down")


def _report(group: str, arguments: Arguments, plan: PlanStatus, result: Result, output: Output, identity: str | None = None) -> None:
    if output is Output.JSON:
        subject = {"identity": identity, "group": group, "kind": arguments.kind, "node": arguments.node}
        echo_json(subject | {"outcome": result.outcome, "sentence": result.sentence, "notes": result.notes, "plan": plan})
        return
    echo(f"{result.outcome}: {result.sentence}")
    for line in result.notes:
        echo(line)
