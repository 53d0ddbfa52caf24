"""`quorate gate` blocks a script, a CI job or Terragrunt until a gate is open. Exit codes: 0 open, 1 closed, 3 unknown.

`quorate ha-status` prints the HA pair of Kubernetes clusters and the state of their gate, always as JSON.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import NobodyAnswered, Refused
from agent.cli.options import Asked, Output, asking, note, refuse_unknown, say, say_json
from agent.reporting.gate_status import health_text
from agent.reporting.status import GateStatus, format_elapsed
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import observer_elapsed_s, remaining_s
from agent.toolkit.units import parse_duration_s

POLL_S = 1.0
STILL_S = 60.0
"""A line is printed after this long without a change, because CI systems end a silent job."""
GATE = ""
UNREACHABLE = "unreachable"
"""GATE_KEY is the key of the gate itself among the states of its needs. UNREACHABLE is its state while no agent responds."""
CLOSED = 503
EXIT_CODES = {"open": 0, "closed": 1, "unknown": 3}

app = typer.Typer()


@asking(app)
def gate(
    name: Annotated[str, typer.Argument(metavar="GATE", help="Name of the gate.", show_default=False)],
    *,
    asked: Asked,
    wait: Annotated[
        str | None,
        typer.Option("--wait", metavar="TIME", help="Wait for the gate to open, up to this timeout (e.g. 75m).", show_default=False),
    ] = None,
) -> None:
    """Show whether a gate is open, and what blocks it.

    Exit codes: 0 open, 1 closed, 3 unknown. With --wait, each change is one line on standard error.

    Example: quorate gate ha --wait 75m && terragrunt apply
    """
    wait_s = _seconds(wait)
    configuration = asked.configuration()
    refuse_unknown("gate", name, configuration.gates)
    client = asked.client(configuration)
    found = _ask(client, name) if wait_s is None else _wait(client, name, wait_s)
    if asked.output is Output.JSON:
        say_json(found)
    else:
        for line in gate_lines(found, SystemClock().wall_s()):
            say(line)
    raise typer.Exit(EXIT_CODES.get(found.state, 3))


def _seconds(wait: str | None) -> float | None:
    try:
        return None if wait is None else parse_duration_s(wait)
    except ValueError as error:
        raise UsageError(f"--wait: {error}") from None


def _ask(client: ApiClient, name: str) -> GateStatus:
    try:
        return client.read(GateStatus, f"/gates/{name}", also=CLOSED)
    except Refused as error:  # a denied request, or an agent with an older configuration, does not show that the gate is closed
        raise NobodyAnswered(f"cannot determine whether gate {name} is open: {error}") from None


def _wait(client: ApiClient, name: str, wait_s: float) -> GateStatus:
    """Poll until the gate opens or the timeout expires, and print one line per change. Raises NoAgentReachable if the last poll failed."""
    clock = SystemClock()
    began = printed = clock.now()
    end = began.after(wait_s)
    states: dict[str, str] = {}
    while True:
        try:
            found = _ask(client, name)
            if found.is_open or remaining_s(end, clock.now()) <= 0:
                return found
            lines = [*_changes(found, states)]
        except NobodyAnswered as error:
            if remaining_s(end, clock.now()) <= 0:
                raise
            lines = [] if states.get(GATE) == UNREACHABLE else [str(error)]
            states[GATE] = UNREACHABLE
        now = clock.now()
        if not lines and observer_elapsed_s(printed, now) >= STILL_S:
            lines = [f"still waiting for gate {name}"]
        for line in lines:
            printed = now
            note(f"{format_elapsed(observer_elapsed_s(began, now)):>6}  {line}")
        time.sleep(max(0.0, min(POLL_S, remaining_s(end, now))))


def _changes(found: GateStatus, states: dict[str, str]) -> Iterator[str]:
    """Yield a line for the gate and for each need whose state differs from that in `states`, and update `states`."""
    if states.get(GATE) != found.state:
        states[GATE] = found.state
        yield f"gate {found.name} is {found.state}: {found.sentence}"
    for need in found.needs:
        if (need.blocks or need.name in states) and states.get(need.name) != need.state:
            states[need.name] = need.state
            todo = f". {need.todo}" if need.blocks and need.todo and not need.suggests_rerun else ""
            yield f"  {need.name} is {health_text(need.state)}: {need.sentence}{todo}"


def gate_lines(found: GateStatus, wall_s: float) -> Iterator[str]:
    """Yield a description of the gate: its state, then each need that blocks it, for how long, and what to do."""
    yield f"gate {found.name} has been {found.state} for {format_elapsed(wall_s - found.since_wall_s)}: {found.sentence}"
    blocking = [need for need in found.needs if need.blocks]
    for need in blocking:
        yield f"  {need.name} has been {health_text(need.state)} for {format_elapsed(wall_s - need.since_wall_s)}"
        todo = "" if need.suggests_rerun else need.todo
        yield from (f"    {line}" for line in (need.sentence, todo) if line)
    if any(need.suggests_rerun for need in blocking):
        yield "To re-run a check, on a node that reports it: quorate check NAME"


@asking(app, "ha-status", prints=False)
def ha_status(*, asked: Asked) -> None:
    """Print the HA pair of Kubernetes clusters as JSON.

    Shows the names, regions and node pools of the clusters in the `ha` section, and whether their gate is open.

    Example: quorate ha-status | jq -r .primary.region
    """
    configuration = asked.configuration()
    if configuration.ha is None:
        raise UsageError("the configuration has no ha section")
    say_json(json.loads(asked.client(configuration).get("/ha-status").body))
