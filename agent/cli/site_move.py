"""`--site` of `quorate switchover`, `failover` and `recover`: promotes the best member of a site in each group, all at the same time.

Nothing is submitted unless the plans of all groups are acceptable. If a switchover is refused nevertheless, the other groups are moved
back. A group that is already in the site is skipped, so the command can be repeated after a partial failure. If each site has its own
coordinator, a switchover is a recovery order that may lose nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

import typer

from agent.cli.api_client import ApiClient, Seen
from agent.cli.errors import EXIT_OK, EXIT_UNKNOWN, NoAgentReachable, Refused
from agent.cli.operator_requests import ApiRequest, ChangePrinter
from agent.cli.options import ClientOptions, Output, echo, echo_json, echo_stderr
from agent.cli.orders import Arguments, Confirmation, confirm_plan, plan_order, print_plan, submit_order
from agent.cli.override_progress import OrderWatch, Result, deferred_interrupts, result_of, verify_result
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import Configuration
from agent.configuration.site_choice import groups_for_site, nodes_named
from agent.decision.view import IntentKind
from agent.reporting.orders import PlanStatus
from agent.reporting.site_switchover import running_primary, switchover_plan
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import UsageError
from agent.toolkit.polling import Polling

SWITCHOVER = "switchover"
MOVE_BACK_TIMEOUT_S = 60.0
PROBE_TIMEOUT_S = 0.5
"""How long to wait for a response from the agents that are assumed down. The wait overlaps with planning the groups."""


@dataclass(frozen=True, slots=True)
class SiteRequest:
    """The arguments of the command. `group` is None for all groups, and `assume_down` names nodes and sites."""

    kind: str
    site: str
    group: str | None
    assume_down: tuple[str, ...] = ()

    def command_line(self, group: str | None) -> str:
        down = f" --assume-down {','.join(self.assume_down)}" if self.assume_down else ""
        return f"quorate {self.kind}{f' {group}' if group else ''} --site {self.site}{down}"


@dataclass(frozen=True, slots=True)
class Move:
    """The move of one group. It has a `result` once it has ended, or if there is nothing to submit."""

    group: str
    client: ApiClient
    planner: str = ""
    arguments: Arguments | None = None
    """None for an ordinary switchover, which is submitted as a request and not as an order."""
    plan: PlanStatus | None = None
    result: Result | None = None
    identity: str | None = None
    leader: str | None = None
    """The group's leader when the move was planned."""


def move_to_site(request: SiteRequest, confirmation: Confirmation, options: ClientOptions) -> None:
    configuration = options.configuration()
    moves = _plan_all(configuration, request, options.client(configuration))
    plans = [move.plan for move in moves if move.result is None and move.plan is not None]
    refusal = _refusal(moves)
    if not refusal and plans:
        _print_plans(plans, options.output)
        if not confirmation.dry_run:
            refusal = confirm_plan(
                request.site, confirmation, needs_acceptance=any(plan.needs_acceptance for plan in plans)
            ) or _changed_plan_refusal(configuration, request, moves)
    if refusal:
        if options.output is Output.JSON:
            _report(
                request, _with_default_result(moves, Result("refused", "nothing was changed")), Result("refused", refusal), options.output
            )
        raise Refused(refusal)
    if confirmation.dry_run:
        planned = Result("planned", "this was a dry run, so nothing was changed", EXIT_OK)
        _report(request, _with_default_result(moves, Result("planned", "nothing was changed", EXIT_OK)), planned, options.output)
        return
    with deferred_interrupts() as is_interrupted, ThreadPoolExecutor(len(moves)) as pool:
        moves = list(pool.map(partial(_execute, reason=confirmation.reason, is_interrupted=is_interrupted), moves))
        outcomes = {move.result.outcome for move in moves if move.result is not None}
        if request.kind == SWITCHOVER and outcomes - {"skipped"} == {"done", "refused"}:
            moves = list(pool.map(partial(_move_back, configuration, confirmation.reason, is_interrupted), moves))
    result = _summary(request, {move.group: move.result for move in moves if move.result is not None})
    _report(request, moves, result, options.output)
    raise typer.Exit(result.exit_code)


# ------------------------------------------------------------------ the plans


def _plan_all(configuration: Configuration, request: SiteRequest, client: ApiClient) -> list[Move]:
    groups = groups_for_site(configuration, request.site, request.group)
    site_nodes = nodes_named(configuration, (request.site,))
    down = nodes_named(configuration, request.assume_down)
    if site_nodes <= down:
        raise UsageError(f"site {request.site} cannot be both promoted and assumed down")
    witnesses = {node for node in down if not any(node in configuration.groups[group].members for group in groups)} - {*request.assume_down}
    site_first_client = _site_first(client, site_nodes)
    with ThreadPoolExecutor(len(groups) + len(down)) as pool:
        probes = {node: pool.submit(client.is_alive, node, PROBE_TIMEOUT_S) for node in sorted(down - witnesses)}
        planned = [pool.submit(_plan, configuration, request, site_first_client, group) for group in groups]
    if running := [node for node, probe in probes.items() if probe.result()]:
        hint = f"For a planned move, use `{replace(request, kind=SWITCHOVER, assume_down=()).command_line(request.group)}`"
        refused = Result("refused", f"--assume-down names {', '.join(running)}, where the agent is running. {hint}")
        return [Move(group, client, result=refused) for group in groups]
    return [future.result() for future in planned]


def _site_first(client: ApiClient, site_nodes: Collection[str]) -> ApiClient:
    return replace(client, addresses=tuple(sorted(client.addresses, key=lambda address: address[0] not in site_nodes)))


def _plan(configuration: Configuration, request: SiteRequest, client: ApiClient, group: str) -> Move:
    """Plan the move of one group, without contacting the agents that are assumed down."""
    nodes = {*configuration.groups[group].members, *configuration.groups[group].witnesses}
    site_nodes = nodes_named(configuration, (request.site,))
    down = nodes_named(configuration, request.assume_down) & nodes
    client = client.among(nodes - down)
    names = tuple(name for name in request.assume_down if nodes_named(configuration, (name,)) & nodes)
    arguments = Arguments("recover" if request.kind == SWITCHOVER else request.kind, None, names)
    planner, plan = plan_order(client, group, arguments, request.site)
    client = client.preferring(planner)
    status = client.read(GroupStatus, f"/api/v1/groups/{group}")
    move = Move(group, client, planner, replace(arguments, node=plan.node), leader=status.leader)
    primary = running_primary(status)
    has_one_coordinator = not coordinator_sites(configuration)
    if primary in site_nodes and (plan.refusal or request.kind == SWITCHOVER):
        return replace(move, result=Result("skipped", f"{primary} in site {request.site} is already the leader", EXIT_OK))
    if primary is not None and primary not in down and request.assume_down and has_one_coordinator:
        return replace(move, result=Result("skipped", f"{primary} is the leader, and the group needs no recovery", EXIT_OK))
    if request.kind == SWITCHOVER:
        plan = switchover_plan(status, plan, site_nodes, is_order=not has_one_coordinator)
        move = replace(move, arguments=None) if has_one_coordinator else move
    plan = replace(plan, command=request.command_line(group), refusal=_in_terms_of_sites(plan, status, request))
    return replace(move, plan=plan, result=Result("refused", plan.refusal) if plan.refusal else None)


def _in_terms_of_sites(plan: PlanStatus, status: GroupStatus, request: SiteRequest) -> str:
    """Return the reason why the plan was refused, with any suggested `quorate recover` command rewritten to use --site.

    The rewritten command is the same for all groups, so their refusal messages are identical and are reported only once.
    """
    suggested = plan.suggested
    if suggested is None:
        return plan.refusal
    assume_down = next(((site.name,) for site in status.sites if set(site.nodes) == set(suggested.assume_down)), suggested.assume_down)
    for_site = SiteRequest("recover", request.site, None, assume_down)
    return plan.refusal.replace(suggested.command_line(status.name), for_site.command_line(request.group))


def _refusal(moves: Sequence[Move]) -> str:
    """Combine the reasons why the groups cannot move into one message, or return "" if all of them can.

    Refusals that end after a waiting time are reported only if there is no other refusal, and then only the one with the longest wait.
    """
    groups_by_refusal: dict[str, list[str]] = {}
    waits: list[tuple[int, str]] = []
    for move in moves:
        if move.result is None or move.result.exit_code == EXIT_OK:
            continue
        if move.plan is not None and move.plan.retry_after_s is not None:
            waits.append((move.plan.retry_after_s, move.result.sentence))
        else:
            groups_by_refusal.setdefault(move.result.sentence, []).append(move.group)
    if groups_by_refusal:
        reasons = (f"{', '.join(groups)}: {refusal}" for refusal, groups in groups_by_refusal.items())
        return ". ".join(("nothing was changed", *reasons))
    if waits:
        _, longest = max(waits)
        return f"nothing was changed, because {longest}"
    return ""


def _print_plans(plans: Sequence[PlanStatus], output: Output) -> None:
    """Print the plans, with each warning only once, at the end."""
    warnings = tuple(dict.fromkeys(warning for plan in plans for warning in plan.warnings))
    for plan in plans:
        print_plan(replace(plan, warnings=warnings if plan is plans[-1] else ()), output)


def _changed_plan_refusal(configuration: Configuration, request: SiteRequest, moves: Sequence[Move]) -> str:
    """Return an error message if any group's planned move is out of date, or "" if none is.

    A group can change while the operator is being prompted, for example. The agent would refuse the outdated move itself, but by then the
    other groups would already have moved.
    """
    for move in moves:
        if (
            move.result is None
            and request.kind == SWITCHOVER
            and (refusal := _refusal([_plan(configuration, request, move.client, move.group)]))
        ):
            return refusal
        if move.result is None and move.arguments is not None and move.plan is not None:
            _, plan = plan_order(move.client.only(move.planner), move.group, move.arguments)
            if plan.token != move.plan.token:
                return f"nothing was changed, because {move.group} has changed since the plan was made. Run the command again"
    return ""


# ------------------------------------------------------------------ executing the plans


def _execute(move: Move, reason: str, is_interrupted: Callable[[], bool]) -> Move:
    """Submit the move of one group to the target site, wait for it to finish, and return `move` with its result.

    Client access is verified even for a group that needs no move. The operator may be repeating the command because the group had moved but
    clients could not use it.
    """
    label = f"{move.group}: "
    request = ApiRequest(client=move.client, group=move.group, reason=reason, is_interrupted=is_interrupted, show=ChangePrinter(label))
    if move.result is not None:
        return replace(move, result=verify_result(move.result, request))
    assert move.plan is not None
    try:
        if move.arguments is not None:
            order = submit_order(move.client.only(move.planner), move.group, move.arguments, move.plan, reason)
            return replace(move, identity=order.identity, result=OrderWatch(move.client, move.group, order, is_interrupted, label).follow())
        request.seen = Seen({"leader": move.leader}, f"/api/v1/groups/{move.group}")
        result = result_of(asyncio.run(request.run(IntentKind.SWITCHOVER, move.plan.node, move.leader)), request)
    except Refused as error:
        result = Result("refused", str(error))
    except NoAgentReachable as error:
        result = Result("unknown", str(error), EXIT_UNKNOWN)
    return replace(move, identity=request.identity or None, result=result)


def _move_back(configuration: Configuration, reason: str, is_interrupted: Callable[[], bool], move: Move) -> Move:
    """Return a group that has moved to the site it came from, as soon as its former primary can take over again."""
    if move.result is None or move.result.outcome != "done" or move.leader is None:
        return move
    request = SiteRequest(SWITCHOVER, configuration.nodes[move.leader].site or "", move.group)
    echo_stderr(f"{move.group}: moving back to site {request.site}, because another group has not moved")
    client = _site_first(move.client, nodes_named(configuration, (request.site,)))
    result = None
    with contextlib.suppress(Refused, NoAgentReachable):
        for _ in Polling(MOVE_BACK_TIMEOUT_S, 1.0):
            back = _plan(configuration, request, client, move.group)
            if back.result is None or back.result.exit_code == EXIT_OK or is_interrupted():
                break
        result = (back if is_interrupted() else _execute(back, reason, is_interrupted)).result
    if result is not None and result.outcome in ("done", "skipped"):
        return replace(move, result=Result("refused", f"it was moved back to site {request.site}, because another group has not moved"))
    note = f"it was not moved back{'' if result is None else f' ({result.sentence})'}. To do that: {request.command_line(move.group)}"
    return replace(move, result=replace(move.result, notes=(*move.result.notes, note)))


def _with_default_result(moves: Sequence[Move], result: Result) -> list[Move]:
    return [replace(move, result=move.result or result) for move in moves]


def _summary(request: SiteRequest, results: Mapping[str, Result]) -> Result:
    if incomplete := [group for group, result in results.items() if result.outcome not in ("done", "skipped")]:
        worst = max((results[group] for group in incomplete), key=lambda result: result.exit_code)
        retry_hint = f"Check `quorate status`, then run the command again; it skips the groups that are in site {request.site}"
        return Result(worst.outcome, f"the {request.kind} of {', '.join(incomplete)} is not complete. {retry_hint}", worst.exit_code)
    moved = [group for group, result in results.items() if result.outcome == "done"]
    sentence = f"site {request.site} has the leader of {', '.join(moved)}" if moved else "there was nothing to do"
    return Result("done", sentence, max(result.exit_code for result in results.values()))


def _report(request: SiteRequest, moves: Sequence[Move], overall: Result, output: Output) -> None:
    ended = [(move, move.result) for move in moves if move.result is not None]
    if output is Output.JSON:
        groups = [
            {"identity": move.identity, "group": move.group, "node": (move.plan and move.plan.node) or None}
            | {"outcome": result.outcome, "sentence": result.sentence, "notes": result.notes, "plan": move.plan}
            for move, result in ended
        ]
        echo_json({"kind": request.kind, "site": request.site, "outcome": overall.outcome, "sentence": overall.sentence, "groups": groups})
        return
    for move, result in ended:
        if result.outcome != "planned":
            echo(f"{move.group}: {result.outcome}, {result.sentence}")
        for line in result.notes:
            echo(f"  {line}")
    echo(f"{overall.outcome}: {overall.sentence}")
