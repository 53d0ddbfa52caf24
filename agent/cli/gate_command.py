"""`quorate gate` blocks a script, a CI job or Terragrunt until a gate is open. Exit codes: 0 open, 1 closed, 3 unknown.

`quorate ha-status` prints the HA pair of Kubernetes clusters and the state of their gate, always as JSON.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from agent.cli.options import Asked, NobodyAnswered, Output, Refused, asking, note, refuse_unknown, say, say_json
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.instant import Instant, observer_elapsed_s, remaining_s

if TYPE_CHECKING:
    from agent.cli.api_client import ApiClient
    from agent.reporting.status import GateStatus

POLL_S = 1.0
STILL_S = 60.0
"""After so long without news it is said again that the gate is not open: CI ends a job that says nothing."""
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

    Exit codes: 0 open, 1 closed, 3 unknown. With --wait, progress goes to standard error.

    Example: quorate gate ha --wait 75m && terragrunt apply
    """
    wait_s, configuration = _seconds(wait), asked.configuration()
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
    from agent.toolkit.units import parse_duration_s  # noqa: PLC0415 - beside its one use

    try:
        return None if wait is None else parse_duration_s(wait)
    except ValueError as error:
        raise UsageError(f"--wait: {error}") from None


def _ask(client: ApiClient, name: str) -> GateStatus:
    from agent.reporting.status import GateStatus  # noqa: PLC0415 - slow; only when a command runs

    try:
        return client.read(GateStatus, f"/gates/{name}", also=CLOSED)
    except Refused as error:  # whoever may not ask, or asks an agent with an older file, does not know that it is closed
        raise NobodyAnswered(f"cannot determine whether gate {name} is open: {error}") from None


def _wait(client: ApiClient, name: str, wait_s: float) -> GateStatus:
    """Ask until it is open or the time is over, and say what changes. Raises NobodyAnswered when nobody could tell at the end."""
    clock = SystemClock()
    began, said, told = clock.now(), "", Instant(0, 0)
    end = began.after(wait_s)
    while True:
        found, trouble = None, None
        try:
            found = _ask(client, name)
            news = found.state + "".join(need.name + need.state for need in found.needs if need.blocks)
        except NobodyAnswered as error:
            trouble, news = error, str(error)
        now = clock.now()
        if found is not None and (found.is_open or remaining_s(end, now) <= 0):
            return found
        if trouble is not None and remaining_s(end, now) <= 0:
            raise trouble
        if news != said or observer_elapsed_s(told, now) >= STILL_S:
            said, told = news, now
            _progress(found, str(trouble), clock.wall_s(), observer_elapsed_s(began, now))
        time.sleep(min(POLL_S, remaining_s(end, now)))


def _progress(found: GateStatus | None, trouble: str, wall_s: float, waited_s: float) -> None:
    from agent.reporting.status import lasting  # noqa: PLC0415 - slow; only when a command runs

    for line in [trouble] if found is None else gate_lines(found, wall_s):
        note(f"{lasting(waited_s):>6}  {line}")


def gate_lines(found: GateStatus, wall_s: float) -> Iterator[str]:
    """The gate as a person reads it: what it is, then each thing that blocks it, since when, and what to do."""
    from agent.reporting.gate_status import RERUN, health_text  # noqa: PLC0415 - slow; only when a command runs
    from agent.reporting.status import lasting  # noqa: PLC0415 - the same

    yield f"gate {found.name} has been {found.state} for {lasting(wall_s - found.since_wall_s)}: {found.sentence}"
    blocking = [need for need in found.needs if need.blocks]
    for need in blocking:
        yield f"  {need.name} has been {health_text(need.state)} for {lasting(wall_s - need.since_wall_s)}"
        yield from (f"    {line}" for line in (need.sentence, need.todo) if line and not line.startswith(RERUN))
    if any(need.todo.startswith(RERUN) for need in blocking):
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
