"""`quorate check`: run this node's checks once, now, without any agent. Exit 0 healthy, 1 degraded, 2 unhealthy, 3 unknown."""

from __future__ import annotations

import asyncio
import json
import re
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated

import typer
lazy from rich.table import Table
lazy from rich.text import Text

from agent.cli.defaults import DEFAULT_FILE
from agent.cli.options import ConfigOption, NodeOption, console, echo, echo_json, echo_stderr, load_configuration, local_node
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.configuration.parsing.error_messages import did_you_mean
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.facts import as_tree
from agent.monitoring.probing import Prober
from agent.monitoring.scheduler import ScheduledCheck
from agent.toolkit.errors import ConfigurationError, UsageError
from agent.toolkit.security.masked_output import masked_output
from agent.toolkit.text import size_text, without_controls
from checks.base import Check, Result, Status, Unit
from checks.measuring import Measured
lazy from agent.cli.views.status_view import COLOURS

MAX_CONCURRENT_CHECKS = 32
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
        list[str] | None, typer.Argument(metavar="[NAME|URL]...", help="Checks to run (default: all checks of this node), or URLs.")
    ] = None,
    config: ConfigOption = DEFAULT_FILE,
    node: NodeOption = None,
    output: Annotated[CheckOutput, typer.Option("--output", "-o", help="Output format.")] = CheckOutput.TABLE,
) -> None:
    """Run this node's checks once, without an agent. The causes and measurements of named checks are shown too.

    A URL needs no configuration, and its redirects are followed. Exit codes: 0 healthy, 1 degraded, 2 unhealthy, 3 unknown.

    Example: quorate check pg-alive --output nagios
    """
    if any("://" in name for name in names or ()):
        configuration = _configuration_for(names or [])
        (node_name,) = configuration.nodes
        selected = None
    else:
        configuration = load_configuration(config)
        node_name = local_node(configuration, node)
        selected = _selected_checks(configuration, node_name, names or [])
    with masked_output():
        checks = catalogue_of(configuration.in_site(configuration.nodes[node_name].site), node_name, selected, is_read_only=True)
        check_results = asyncio.run(_run_all(checks))
    {CheckOutput.TABLE: _show_table, CheckOutput.JSON: _show_json, CheckOutput.NAGIOS: _show_nagios}[output](check_results)
    if names and output is CheckOutput.TABLE:
        _show_details(check_results)
    raise typer.Exit(EXIT_CODES[_worst_status(check_results)])


CheckResults = list[tuple["ScheduledCheck", "Result", "Measured"]]


def _configuration_for(urls: list[str]) -> Configuration:
    """Return a configuration with an http check for each URL, named after its host."""
    checks: dict[str, object] = {}
    for url in urls:
        match = re.match(r"https?://([^/?#@]+)(?:[/?#]|$)", url, re.IGNORECASE)
        if match is None:
            raise UsageError("expected either names of checks, or URLs that begin with http:// or https:// and have no credentials")
        name = re.sub("[^a-z0-9]+", "-", match[1].lower())[:55].strip("-") or "url"
        check = {"type": "http", "url": url.replace("${", "$${"), "follow_redirects": True, "every": "10s", "timeout": "10s"}
        checks[f"{name}-{len(checks) + 1}" if name in checks else name] = check
    try:
        return parse(json.dumps({"checks": checks}, ensure_ascii=False), "URL", {})
    except ConfigurationError:
        raise UsageError("expected a valid URL, such as https://example.org/health") from None


def _selected_checks(configuration: Configuration, node: str, names: list[str]) -> frozenset[str] | None:
    """Validate the check names and return them as a set, or None to run all checks."""
    for name in names:
        entry = configuration.checks.get(name)
        if entry is None:
            raise UsageError(f"unknown check {name}{did_you_mean(name, configuration.checks)}")
        if entry.on is not None and node not in entry.on:
            raise UsageError(f"{name} runs on {', '.join(entry.on)}, not on {node}. Select the node with --node")
    return frozenset(names) or None


async def _run_all(checks: tuple[ScheduledCheck, ...]) -> CheckResults:
    """Run the checks with bounded concurrency, and return the results in the order of their names."""
    semaphore = asyncio.Semaphore(MAX_CONCURRENT_CHECKS)

    async def run(scheduled: ScheduledCheck) -> tuple[Result, Measured]:
        async with semaphore:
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
        echo_stderr(f"check {scheduled.name} raised an exception:\n{outcome.bug.traceback}")
    if outcome.timed_out:
        message = f"the check did not finish within {scheduled.timeout_s + GRACE_S:g} s"
        return Result(Status.UNKNOWN, message, scheduled.timeout_s, causes=("timeout",)), outcome.measured
    return outcome.result, outcome.measured


# ------------------------------------------------------------------ printing


EXIT_CODES = {"healthy": 0, "degraded": 1, "unhealthy": 2, "unknown": 3}
_SEVERITY_ORDER = ("healthy", "degraded", "unknown", "unhealthy")
"""From best to worst. A service that is known to be down is worse than one that could not be checked."""
_NAGIOS_STATES = {"healthy": "OK", "degraded": "WARNING", "unhealthy": "CRITICAL", "unknown": "UNKNOWN"}


def _worst_status(check_results: CheckResults) -> str:
    return max((result.status.value for _, result, _ in check_results), key=_SEVERITY_ORDER.index, default="unknown")


def _show_table(check_results: CheckResults) -> None:
    table = Table("Check", "Type", "Level", "Status", "ms", "Message", box=None, pad_edge=False)
    for scheduled, result, _ in check_results:
        status = Text(result.status.value, COLOURS[result.status.value])
        milliseconds = f"{result.latency_s * 1000:.1f}"
        kind = scheduled.check.kind
        table.add_row(scheduled.name, kind, scheduled.check.level.value, status, milliseconds, Text(result.sentence))
    if check_results:
        console().print(table)
    else:
        echo("no checks are configured for this node")


def _show_details(check_results: CheckResults) -> None:
    for scheduled, result, measured in check_results:
        descriptions = {description.metric: description for description in measured.descriptions}
        rows = [("causes", ", ".join(result.causes))] if result.causes else []
        for sample in measured.samples:
            title = descriptions[sample.metric].title + (f" ({', '.join(sample.labels.values())})" if sample.labels else "")
            rows.append((without_controls(title), _value_text(sample.value, descriptions[sample.metric].unit)))
        if rows:
            width = max(len(title) for title, _ in rows)
            echo("")
            echo(f"{scheduled.name}:")
            for title, value in rows:
                echo(f"  {title:<{width}}  {value}")


def _value_text(value: float, unit: Unit) -> str:
    if unit == "bytes" and 0 <= value < 2**63:
        return size_text(round(value))
    if unit == "ratio":
        return f"{value:.1%}"
    if unit == "timestamp_seconds" and 0 <= value < 2**37:  # until the year 6325
        return f"{datetime.fromtimestamp(value, UTC):%Y-%m-%d %H:%M:%S} UTC"
    return f"{round(value, 4):.15g}{' s' if unit == 'seconds' else ''}"


def _show_json(check_results: CheckResults) -> None:
    checks = [
        {
            "name": scheduled.name,
            "kind": scheduled.check.kind,
            "level": scheduled.check.level,
            "status": result.status,
            "sentence": result.sentence,
            "latency_s": result.latency_s,
            "facts": None if result.facts is None else as_tree(result.facts),
            "causes": result.causes,
            "measurements": measured.samples,
        }
        for scheduled, result, measured in check_results
    ]
    echo_json({"status": _worst_status(check_results), "checks": checks})


def _show_nagios(check_results: CheckResults) -> None:
    """Print `SERVICE STATUS - text | performance data`, then a line for each check."""
    worst = _worst_status(check_results)
    problems = [
        f"{scheduled.name}: {_nagios_text(result.sentence)}" for scheduled, result, _ in check_results if result.status.value != "healthy"
    ]
    text = "; ".join(problems) or (f"{len(check_results)} healthy" if check_results else "no checks are configured for this node")
    performance_data = " ".join(
        f"'{scheduled.name}'={result.latency_s:.6f}s;;;0;{scheduled.timeout_s:g}" for scheduled, result, _ in check_results
    )
    echo(f"QUORATE {_NAGIOS_STATES[worst]} - {text}" + (f" | {performance_data}" if performance_data else ""))
    for scheduled, result, _ in check_results:
        echo(f"{_NAGIOS_STATES[result.status.value]}: {scheduled.name}: {_nagios_text(result.sentence)}")


def _nagios_text(sentence: str) -> str:
    """Return the message on one line and without `|`, which starts the performance data in the Nagios format."""
    return " ".join(sentence.replace("|", "/").split())
