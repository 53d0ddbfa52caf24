"""`quorate rollout` moves a split's traffic to its other side, if that is healthy. `quorate traffic` shows and sets the weights."""

from __future__ import annotations

import re
import time
from dataclasses import replace
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient, Seen, client_at, read_known_agents
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.job_progress import JobCommand, split_client
from agent.cli.operator_requests import DetachOption, ReasonOption, operator_name
from agent.cli.options import ClientOptions, Output, client_command, echo, echo_json
from agent.cli.views.traffic_view import traffic_lines
from agent.configuration.sections.traffic import validate_rollout_steps
from agent.reporting.seen import split_state
from agent.reporting.traffic_status import CONFIRM_TIMEOUT_S, SETTLE_S, TrafficStatus, WeightsAccepted
from agent.toolkit.errors import UsageError
from agent.toolkit.polling import Polling
from agent.toolkit.units import parse_duration_s

POLL_S = 0.2

app = typer.Typer()


@client_command(app)
def rollout(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the traffic split.", show_default=False)],
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    to: Annotated[str | None, typer.Option("--to", metavar="SIDE", help="Refuse unless this is the new side.", show_default=False)] = None,
    steps: Annotated[
        str | None, typer.Option("--steps", metavar="LIST", help="Percentages, such as 10,100. 100 is blue-green.", show_default=False)
    ] = None,
    hold: Annotated[str | None, typer.Option("--hold", metavar="TIME", help="Minimum time of each step.", show_default=False)] = None,
    without: Annotated[
        list[str] | None, typer.Option("--without", metavar="NODE", help="Do not wait for this node's dead proxy.", show_default=False)
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show the steps.")] = False,
    detach: DetachOption = False,
) -> None:
    """Move traffic to the other side in steps, and roll back if it is worse.

    Exit codes: 0 the new side serves all traffic, 1 rolled back or refused, 3 too little evidence to decide (also rolled back)
    or no agent answers. Ctrl-C does not stop the rollout; `quorate job abort` rolls it back.

    Example: quorate rollout shop --to green --reason v1.4
    """
    parameters = {
        "to": to,
        "steps": None if steps is None else _parse_steps(steps),
        "hold": None if hold is None else _validate_duration(hold),
        "without": without or None,
    }
    set_parameters = {key: value for key, value in parameters.items() if value is not None}
    command = JobCommand(split_client(options, options.configuration(), name), name, "rollout", set_parameters, options.output)
    if dry_run:
        command.dry_run()
    else:  # the new side is whichever has no traffic, so a late rollout could undo another change
        seen = Seen(split_state(command.client.read(TrafficStatus, _path(name))), _path(name))
        replace(command, seen=seen).run(reason, detach=detach)


def _parse_steps(text: str) -> tuple[int, ...]:
    tokens = text.replace("%", "").replace(",", " ").split()
    try:
        return validate_rollout_steps(tuple(int(token) if re.fullmatch(r"[0-9]{1,3}", token) else 0 for token in tokens))
    except ValueError as error:
        raise UsageError(f"--steps: {error}") from None


def _validate_duration(text: str) -> str:
    try:
        parse_duration_s(text)
    except ValueError as error:
        raise UsageError(f"--hold: {error}") from None
    return text


@client_command(app)
def traffic(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help="Name of the traffic split. Default: all.", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    options: ClientOptions,
    weights: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="SIDE=PERCENT", help="Set the weights; the other side gets the rest.", show_default=False),
    ] = None,
    force: Annotated[bool, typer.Option("--force", help="With --set: also if the side is unhealthy or was rolled back.")] = False,
    release: Annotated[bool, typer.Option("--release", help="Let `balance` decide the weights again.")] = False,
) -> None:
    """Show the weights of a traffic split on each proxy, or set them.

    --set takes effect at once, without steps, and aborts an open rollout. It exits with 0 when every proxy has confirmed the weights,
    with 3 if one has not or cannot serve clients, and with 1 if a side with traffic is unhealthy (unless forced).

    Example: quorate traffic shop --set blue=100 --reason "v1.4 loses orders"
    """
    if (weights and release) or (force and not weights) or (name is None and (weights or release)):
        raise UsageError("expected NAME with either --set or --release, and --force only with --set")
    new_weights = _parse_weights(weights or [])
    if name is None:
        configuration = options.configuration()
        if not configuration.traffic:
            raise UsageError("the configuration has no traffic section")
        _show(
            [split_client(options, configuration, split).read(TrafficStatus, _path(split)) for split in configuration.traffic],
            options.output,
        )
        return
    client = _client(options, name)
    response = client.get(_path(name))
    before = response.parsed(TrafficStatus)
    if not new_weights and not release:
        _show(before, options.output)
        return
    body = {"who": operator_name(), "why": reason, **({} if release else {"weights": new_weights, "force": force})}
    path = f"{_path(name)}/release" if release else _path(name)
    response = client.preferring(response.node).post(path, body, seen=Seen(split_state(before), _path(name)), is_repeatable=True)
    serial = response.parsed(WeightsAccepted).serial
    _verify(client.preferring(response.node), before, serial, options.output, is_forced=force)


def _verify(client: ApiClient, before: TrafficStatus, serial: int, output: Output, *, is_forced: bool) -> None:
    """Show the result of a change, and raise unless clients are served with its weights."""
    status, waiting = _await_proxies(client, before.name, serial)
    if not waiting and any(weight and not before.weights.get(side) for side, weight in status.weights.items()):
        time.sleep(SETTLE_S)
        status, waiting = _await_proxies(client, before.name, serial)
    _show(status, output)
    if status.serial > serial:
        raise Refused("the change was stored, but a later change has replaced it")
    if waiting:
        raise NoAgentReachable(f"the change is stored, but not confirmed by {', '.join(waiting)}")
    if status.outage and not is_forced:
        raise Refused(f"the weights are set, but {status.outage}")


def _client(options: ClientOptions, name: str) -> ApiClient:
    """Return an API client for the agents that manage this traffic split.

    If possible, only the agents' addresses are read from the configuration file, as in `quorate status`. An error elsewhere in the file
    then does not block the command in an emergency.
    """
    agents = read_known_agents(options.config)
    if agents is not None and name in agents.splits and (options.node is None or options.node in agents.api):
        return client_at(agents.api, agents.preferred_node(options.node), options.effective_token_file)
    return split_client(options, options.configuration(), name)


def _path(name: str) -> str:
    return f"/api/v1/traffic/{name}"


def _parse_weights(options: list[str]) -> dict[str, int]:
    pairs = [
        re.fullmatch(r"\s*([a-z0-9_-]+)\s*=\s*([0-9]{1,3})\s*%?\s*", assignment) for option in options for assignment in option.split(",")
    ]
    weights = {pair[1]: int(pair[2]) for pair in pairs if pair is not None}
    if len(weights) != len(pairs) or len(weights) > 2:
        raise UsageError("--set: expected SIDE=PERCENT for one side or for both, such as blue=90,green=10")
    return weights


def _await_proxies(client: ApiClient, name: str, serial: int) -> tuple[TrafficStatus, list[str]]:
    """Wait for the proxies to confirm the change. Return the last status, and the nodes whose proxies have not confirmed it."""
    for _ in Polling(CONFIRM_TIMEOUT_S, POLL_S):
        status = client.read(TrafficStatus, _path(name))
        waiting = [proxy.node for proxy in status.proxies if min(proxy.serial, status.serial) < serial or proxy.problem]
        if not waiting:
            break
    return status, waiting


def _show(statuses: TrafficStatus | list[TrafficStatus], output: Output) -> None:
    if output is Output.JSON:
        echo_json(statuses)
        return
    for status in statuses if isinstance(statuses, list) else [statuses]:
        for line, _ in traffic_lines(status):
            echo(line)
