"""`quorate check`: run this node's checks once, now, without any agent. Exit 0 healthy, 1 degraded, 2 unhealthy, 3 unknown."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated

import typer

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.options import ConfigOption, NodeOption, console, load_configuration, note, own_node, say, say_json
from agent.configuration.model import Configuration
from agent.configuration.wording import did_you_mean
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.probing import Prober
from agent.monitoring.scheduler import ScheduledCheck
from agent.toolkit.errors import UsageError
from agent.toolkit.secrets import hide_secrets
from agent.toolkit.words import size_text, without_controls
from checks.base import Check, Result, Status, Unit
from checks.measuring import Measured

MAX_AT_ONCE = 32
GRACE_S = 1.0
"""A check should stop by itself at its deadline. One that does not is cancelled this much later."""

app = typer.Typer()


class CheckOutput(StrEnum):
    """The output format of `check`. NAGIOS is the monitoring plugins' format with performance data."""

    TABLE = "table"
    JSON = "json"
    NAGIOS = "nagios"


@app.command()
def check(
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[NAME]...", help="Checks to run (default: all checks of this node).")
    ] = None,
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
    output: Annotated[CheckOutput, typer.Option("--output", "-o", help="Output format.")] = CheckOutput.TABLE,
) -> None:
    """Run this node's checks once, without an agent. The causes and measurements of named checks are shown too.

    Exit codes: 0 healthy, 1 degraded, 2 unhealthy, 3 unknown.

    Example: quorate check pg-alive --output nagios
    """
    configuration = load_configuration(config)
    here = own_node(configuration, node)
    only = _known(configuration, here, names or [])
    ran = asyncio.run(_run_all(catalogue_of(configuration.in_site(configuration.nodes[here].site), here, only, is_read_only=True)))
    {CheckOutput.TABLE: _show_table, CheckOutput.JSON: _show_json, CheckOutput.NAGIOS: _show_nagios}[output](ran)
    if names and output is CheckOutput.TABLE:
        _show_details(ran)
    raise typer.Exit(EXIT_CODES[_worst_status(ran)])


Ran = list[tuple["ScheduledCheck", "Result", "Measured"]]


def _known(configuration: Configuration, node: str, names: list[str]) -> frozenset[str] | None:
    """Validate the check names and return them as a set, or None to run all checks."""
    for name in names:
        entry = configuration.checks.get(name)
        if entry is None:
            raise UsageError(f"unknown check {name}{did_you_mean(name, configuration.checks)}")
        if entry.on is not None and node not in entry.on:
            raise UsageError(f"{name} runs on {', '.join(entry.on)}, not on {node}. Select the node with --node")
    return frozenset(names) or None


async def _run_all(checks: tuple[ScheduledCheck, ...]) -> Ran:
    """Run the checks with bounded concurrency, and return the results in the order of their names."""
    at_once = asyncio.Semaphore(MAX_AT_ONCE)

    async def run(scheduled: ScheduledCheck) -> tuple[Result, Measured]:
        async with at_once:
            return await _run(scheduled)

    results = await asyncio.gather(*(run(scheduled) for scheduled in checks))
    return [(scheduled, *outcome) for scheduled, outcome in zip(checks, results, strict=True)]


async def _run(scheduled: ScheduledCheck) -> tuple[Result, Measured]:
    assert isinstance(scheduled.check, Check)
    try:
        outcome = await Prober(scheduled.check, GRACE_S).run(scheduled.timeout_s)
    finally:
        await scheduled.check.close()
    if outcome.bug is not None:
        note(f"check {scheduled.name} raised an exception:\n{hide_secrets(outcome.bug.traceback)}")
    if outcome.timed_out:
        words = f"the check did not finish within {scheduled.timeout_s + GRACE_S:g} s"
        return Result(Status.UNKNOWN, words, scheduled.timeout_s, causes=("timeout",)), outcome.measured
    return outcome.result, outcome.measured


# ------------------------------------------------------------------ printing


EXIT_CODES = {"healthy": 0, "degraded": 1, "unhealthy": 2, "unknown": 3}
_WORSE = ("healthy", "degraded", "unknown", "unhealthy")
"""From best to worst. A service that is known to be down is worse than one that could not be checked."""
_PLUGIN_WORDS = {"healthy": "OK", "degraded": "WARNING", "unhealthy": "CRITICAL", "unknown": "UNKNOWN"}


def _worst_status(ran: Ran) -> str:
    return max((result.status.value for _, result, _ in ran), key=_WORSE.index, default="unknown")


def _show_table(ran: Ran) -> None:
    from rich.table import Table  # noqa: PLC0415 - slow; only for tables
    from rich.text import Text  # noqa: PLC0415 - slow, and not always needed

    from agent.cli.status_view import COLOURS  # noqa: PLC0415 - it imports rich

    table = Table("Check", "Type", "Level", "Status", "ms", "Message", box=None, pad_edge=False)
    for scheduled, result, _ in ran:
        status = Text(result.status.value, COLOURS[result.status.value])
        milliseconds = f"{result.latency_s * 1000:.1f}"
        kind = scheduled.check.kind
        table.add_row(scheduled.name, kind, scheduled.check.level.value, status, milliseconds, Text(result.sentence))
    if ran:
        console().print(table)
    else:
        say("no checks are configured for this node")


def _show_details(ran: Ran) -> None:
    for scheduled, result, measured in ran:
        described = {each.metric: each for each in measured.descriptions}
        rows = [("causes", ", ".join(result.causes))] if result.causes else []
        for sample in measured.samples:
            title = described[sample.metric].title + (f" ({', '.join(sample.labels.values())})" if sample.labels else "")
            rows.append((without_controls(title), _value_text(sample.value, described[sample.metric].unit)))
        if rows:
            width = max(len(title) for title, _ in rows)
            say("")
            say(f"{scheduled.name}:")
            for title, value in rows:
                say(f"  {title:<{width}}  {value}")


def _value_text(value: float, unit: Unit) -> str:
    if unit == "bytes" and 0 <= value < 2**63:
        return size_text(round(value))
    if unit == "ratio":
        return f"{value:.1%}"
    if unit == "timestamp_seconds" and 0 <= value < 2**37:  # until the year 6325
        return f"{datetime.fromtimestamp(value, UTC):%Y-%m-%d %H:%M:%S} UTC"
    return f"{round(value, 4):.15g}{' s' if unit == 'seconds' else ''}"


def _show_json(ran: Ran) -> None:
    checks = [
        {
            "name": scheduled.name,
            "kind": scheduled.check.kind,
            "level": scheduled.check.level,
            "status": result.status,
            "sentence": result.sentence,
            "latency_s": result.latency_s,
            "facts": result.facts,
            "causes": result.causes,
            "measurements": measured.samples,
        }
        for scheduled, result, measured in ran
    ]
    say_json({"status": _worst_status(ran), "checks": checks})


def _show_nagios(ran: Ran) -> None:
    """Print `SERVICE STATUS - text | performance data`, then a line for each check."""
    worst = _worst_status(ran)
    bad = [f"{s.name}: {_bare(r.sentence)}" for s, r, _ in ran if r.status.value != "healthy"]
    text = "; ".join(bad) or (f"{len(ran)} healthy" if ran else "no checks are configured for this node")
    data = " ".join(f"'{s.name}'={r.latency_s:.6f}s;;;0;{s.timeout_s:g}" for s, r, _ in ran)
    say(f"QUORATE {_PLUGIN_WORDS[worst]} - {text}" + (f" | {data}" if data else ""))
    for scheduled, result, _ in ran:
        say(f"{_PLUGIN_WORDS[result.status.value]}: {scheduled.name}: {_bare(result.sentence)}")


def _bare(sentence: str) -> str:
    """Return the message on one line and without `|`, which starts the performance data in the Nagios format."""
    return " ".join(sentence.replace("|", "/").split())
