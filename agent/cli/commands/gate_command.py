"""`quorate gate` blocks a script, a CI job or Terragrunt until a gate is open. Exit codes: 0 open, 1 closed, 3 unknown.

`quorate ha-status` prints the HA pair of Kubernetes clusters and the state of their gate, always as JSON.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Annotated

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.options import ClientOptions, Output, client_command, echo, echo_json, echo_stderr, require_known
from agent.reporting.gate_status import health_text
from agent.reporting.status import GateStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.units import format_elapsed, parse_duration_s

POLL_S = 1.0
KEEPALIVE_S = 60.0
"""A line is printed after this long without a change, because CI systems end a silent job."""
GATE_KEY = ""
UNREACHABLE = "unreachable"
"""GATE_KEY is the key of the gate itself among the states of its needs. UNREACHABLE is its state while no agent responds."""
CLOSED_HTTP_STATUS = 503
EXIT_CODES = {"open": 0, "closed": 1, "unknown": 3}

app = typer.Typer()


@client_command(app)
def gate(
    name: Annotated[str, typer.Argument(metavar="GATE", help="Name of the gate.", show_default=False)],
    *,
    options: ClientOptions,
    wait: Annotated[
        str | None,
        typer.Option("--wait", metavar="TIME", help="Wait for the gate to open, up to this timeout (e.g. 75m).", show_default=False),
    ] = None,
) -> None:
    """Show whether a gate is open, and what blocks it.

    Exit codes: 0 open, 1 closed, 3 unknown. With --wait, each change is one line on standard error.

    Example: quorate gate ha --wait 75m && terragrunt apply
    """
    wait_s = _parse_timeout_s(wait)
    configuration = options.configuration()
    require_known("gate", name, configuration.gates)
    client = options.client(configuration)
    status = _read_gate(client, name) if wait_s is None else _wait_until_open(client, name, wait_s)
    if options.output is Output.JSON:
        echo_json(status)
    else:
        for line in gate_lines(status, SystemClock().wall_s()):
            echo(line)
    raise typer.Exit(EXIT_CODES.get(status.state, 3))


def _parse_timeout_s(wait: str | None) -> float | None:
    try:
        return None if wait is None else parse_duration_s(wait)
    except ValueError as error:
        raise UsageError(f"--wait: {error}") from None


def _read_gate(client: ApiClient, name: str) -> GateStatus:
    try:
        return client.read(GateStatus, f"/gates/{name}", also_accept=CLOSED_HTTP_STATUS)
    except Refused as error:  # a denied request, or an agent with an older configuration, does not show that the gate is closed
        raise NoAgentReachable(f"cannot determine whether gate {name} is open: {error}") from None


def _wait_until_open(client: ApiClient, name: str, wait_s: float) -> GateStatus:
    """Poll until the gate opens or the timeout expires, and print one line per change. Raises NoAgentReachable if the last poll failed."""
    clock = SystemClock()
    started_at = printed_at = clock.now()
    states: dict[str, str] = {}
    for is_last in Polling(wait_s, POLL_S):
        try:
            status = _read_gate(client, name)
            if status.is_open or is_last:
                break
            lines = [*_changes(status, states)]
        except NoAgentReachable as error:
            if is_last:
                raise
            lines = [] if states.get(GATE_KEY) == UNREACHABLE else [str(error)]
            states[GATE_KEY] = UNREACHABLE
        now = clock.now()
        if not lines and observer_elapsed_s(printed_at, now) >= KEEPALIVE_S:
            lines = [f"still waiting for gate {name}"]
        for line in lines:
            printed_at = now
            echo_stderr(f"{format_elapsed(observer_elapsed_s(started_at, now)):>6}  {line}")
    return status


def _changes(status: GateStatus, states: dict[str, str]) -> Iterator[str]:
    """Yield a line for the gate if its state has changed, and a line for each of its requirements whose state has changed.

    `states` holds the states that were printed last, and is updated. A requirement is first printed when it blocks the gate.
    """
    if states.get(GATE_KEY) != status.state:
        states[GATE_KEY] = status.state
        yield f"gate {status.name} is {status.state}: {status.sentence}"
    for need in status.needs:
        if (need.blocks or need.name in states) and states.get(need.name) != need.state:
            states[need.name] = need.state
            todo = f". {need.todo}" if need.blocks and need.todo and not need.suggests_rerun else ""
            yield f"  {need.name} is {health_text(need)}: {need.sentence}{todo}"


def gate_lines(status: GateStatus, wall_s: float) -> Iterator[str]:
    """Yield lines that describe the gate's state and, for each requirement that blocks it, the duration and the recommended action."""
    yield f"gate {status.name} has been {status.state} for {format_elapsed(wall_s - status.since_wall_s)}: {status.sentence}"
    blocking = [need for need in status.needs if need.blocks]
    for need in blocking:
        yield f"  {need.name} has been {health_text(need)} for {format_elapsed(wall_s - need.since_wall_s)}"
        todo = "" if need.suggests_rerun else need.todo
        yield from (f"    {line}" for line in (need.sentence, todo) if line)
    if any(need.suggests_rerun for need in blocking):
        yield "To re-run a check, on a node that reports it: quorate check NAME"


@client_command(app, "ha-status", prints=False)
def ha_status(*, options: ClientOptions) -> None:
    """Print the HA pair of Kubernetes clusters as JSON.

    Shows the names, regions and node pools of the clusters in the `ha` section, and whether their gate is open.

    Example: quorate ha-status | jq -r .primary.region
    """
    configuration = options.configuration()
    if configuration.ha is None:
        raise UsageError("the configuration has no ha section")
    echo_json(json.loads(options.client(configuration).get("/ha-status").body))
