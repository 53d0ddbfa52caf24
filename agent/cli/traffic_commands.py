"""`quorate rollout` moves a split's traffic to its other side, if that is healthy. `quorate traffic` shows and sets the weights."""

from __future__ import annotations

import re
import time
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient, agents_in, client_at
from agent.cli.errors import NobodyAnswered, Refused
from agent.cli.job_progress import JobCommand, split_client
from agent.cli.operator_requests import DetachOption, ReasonOption, who
from agent.cli.options import Asked, Output, asking, say, say_json
from agent.cli.traffic_view import traffic_lines
from agent.configuration.traffic import validate_rollout_steps
from agent.reporting.traffic_status import CONFIRM_TIMEOUT_S, SETTLE_S, TrafficStatus, WeightsAccepted
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import has_passed
from agent.toolkit.units import parse_duration_s

POLL_S = 0.2

app = typer.Typer()


@asking(app)
def rollout(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of the traffic split.", show_default=False)],
    reason: ReasonOption = "",
    *,
    asked: Asked,
    to: Annotated[str | None, typer.Option("--to", metavar="SIDE", help="Refuse unless this is the new side.", show_default=False)] = None,
    steps: Annotated[
        str | None, typer.Option("--steps", metavar="LIST", help="Percentages, such as 10,100. 100 is blue-green.", show_default=False)
    ] = None,
    hold: Annotated[str | None, typer.Option("--hold", metavar="TIME", help="Minimum time of each step.", show_default=False)] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show the steps.")] = False,
    detach: DetachOption = False,
) -> None:
    """Move traffic to the other side in steps, and roll back if it is worse.

    Exit codes: 0 the new side serves all traffic, 1 rolled back or refused, 3 too little traffic to decide (also rolled back)
    or no agent answers. Ctrl-C does not stop the rollout; `quorate job abort` rolls it back.

    Example: quorate rollout shop --to green --reason v1.4
    """
    parameters = {"to": to, "steps": None if steps is None else _steps(steps), "hold": None if hold is None else _duration(hold)}
    given = {key: value for key, value in parameters.items() if value is not None}
    command = JobCommand(split_client(asked, asked.configuration(), name), name, "rollout", given, asked.output)
    if dry_run:
        command.dry_run()
    else:
        command.run(reason, detach=detach)


def _steps(written: str) -> tuple[int, ...]:
    words = written.replace("%", "").replace(",", " ").split()
    try:
        return validate_rollout_steps(tuple(int(word) if re.fullmatch(r"[0-9]{1,3}", word) else 0 for word in words))
    except ValueError as error:
        raise UsageError(f"--steps: {error}") from None


def _duration(written: str) -> str:
    try:
        parse_duration_s(written)
    except ValueError as error:
        raise UsageError(f"--hold: {error}") from None
    return written


@asking(app)
def traffic(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help="Name of the traffic split. Default: all.", show_default=False)
    ] = None,
    reason: ReasonOption = "",
    *,
    asked: Asked,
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
    given = _weights(weights or [])
    if name is None:
        configuration = asked.configuration()
        if not configuration.traffic:
            raise UsageError("the configuration has no traffic section")
        _show([split_client(asked, configuration, each).read(TrafficStatus, _path(each)) for each in configuration.traffic], asked.output)
        return
    client = _client(asked, name)
    response = client.get(_path(name))
    before = response.parsed(TrafficStatus)
    if not given and not release:
        _show(before, asked.output)
        return
    body = {"who": who(), "why": reason, **({} if release else {"weights": given, "force": force})}
    response = client.preferring(response.node).post(f"{_path(name)}/release" if release else _path(name), body, is_repeatable=True)
    serial = response.parsed(WeightsAccepted).serial
    _verify(client.preferring(response.node), before, serial, asked.output, is_forced=force)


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
        raise NobodyAnswered(f"the change is stored, but not confirmed by {', '.join(waiting)}")
    if status.outage and not is_forced:
        raise Refused(f"the weights are set, but {status.outage}")


def _client(asked: Asked, name: str) -> ApiClient:
    """Return a client for the split.

    Like `status`, this needs only the agents' addresses, so that an error elsewhere in the file does not stop it in an emergency.
    """
    known = agents_in(asked.config)
    if known is not None and name in known.splits and (asked.node is None or asked.node in known.api):
        return client_at(known.api, known.first(asked.node), asked.shown_token_file)
    return split_client(asked, asked.configuration(), name)


def _path(name: str) -> str:
    return f"/api/v1/traffic/{name}"


def _weights(options: list[str]) -> dict[str, int]:
    pairs = [re.fullmatch(r"\s*([a-z0-9_-]+)\s*=\s*([0-9]{1,3})\s*%?\s*", each) for option in options for each in option.split(",")]
    weights = {pair[1]: int(pair[2]) for pair in pairs if pair is not None}
    if len(weights) != len(pairs) or len(weights) > 2:
        raise UsageError("--set: expected SIDE=PERCENT for one side or for both, such as blue=90,green=10")
    return weights


def _await_proxies(client: ApiClient, name: str, serial: int) -> tuple[TrafficStatus, list[str]]:
    """Wait for the proxies to confirm the change. Return the last status, and the nodes whose proxies have not confirmed it."""
    clock = SystemClock()
    deadline = clock.now().after(CONFIRM_TIMEOUT_S)
    while True:
        status = client.read(TrafficStatus, _path(name))
        waiting = [proxy.node for proxy in status.proxies if min(proxy.serial, status.serial) < serial or proxy.problem]
        if not waiting or has_passed(deadline, clock.now()):
            return status, waiting
        time.sleep(POLL_S)


def _show(found: TrafficStatus | list[TrafficStatus], output: Output) -> None:
    if output is Output.JSON:
        say_json(found)
        return
    for status in found if isinstance(found, list) else [found]:
        for line, _ in traffic_lines(status):
            say(line)
