"""`quorate uptime` shows the availability of checks and groups, their error budgets and their outages."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Annotated
from urllib.parse import urlencode

import typer

from agent.cli.options import ClientOptions, LabelOption, client_command, echo, echo_json, echo_stderr, label_filter
from agent.monitoring.availability.csv_export import omissions, outages_csv, subjects_csv
from agent.monitoring.availability.period import DEFAULT_PERIOD, parse_period
from agent.monitoring.availability.report import MAX_OUTAGES, Availability, ObjectiveState, Outage, UptimeReport
from agent.monitoring.availability.wording import availability_text, budget_text, length_text, objective_text
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import UsageError
from agent.toolkit.text import pluralise
from agent.toolkit.time_text import format_time
from agent.toolkit.units import format_precisely

app = typer.Typer()

LATEST_OUTAGES = 10
NAMES_HELP = "Checks and groups, or patterns such as 'shop-*' (default: all)."
PERIOD_HELP = "The current day, week or month; a duration until now; a month or date such as 2027-01; or FROM..TO."


class UptimeOutput(StrEnum):
    """The output format of `uptime`."""

    TABLE = "table"
    JSON = "json"
    CSV = "csv"


@client_command(app, prints=False)
def uptime(
    patterns: Annotated[list[str] | None, typer.Argument(metavar="[NAME]...", help=NAMES_HELP, show_default=False)] = None,
    period: Annotated[str, typer.Option("--period", "-p", metavar="PERIOD", help=PERIOD_HELP)] = DEFAULT_PERIOD,
    labels: LabelOption = None,
    output: Annotated[UptimeOutput, typer.Option("--output", "-o", help="Output format.")] = UptimeOutput.TABLE,
    *,
    lists_outages: Annotated[bool, typer.Option("--outages", help="List every outage. As CSV, they replace the figures.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Exit with 1 if an objective is missed, or 3 if one is undecided.")] = False,
    options: ClientOptions,
) -> None:
    """Show availability, error budgets and outages.

    Maintenance is excluded, and time that was not observed never counts as available. Dates and times are those of this host's time zone.

    Example: quorate uptime shop --period month
    """
    parameters = [
        ("period", _absolute(period)),
        ("outages", str(MAX_OUTAGES if lists_outages else LATEST_OUTAGES)),
        *(("name", pattern) for pattern in patterns or ()),
        *(("label", f"{name}={value}") for name, value in label_filter(labels).items()),
    ]
    report = options.quick_client()[0].read(UptimeReport, f"/api/v1/uptime?{urlencode(parameters)}")
    for problem in omissions(report, lists_outages=lists_outages and output is UptimeOutput.CSV):
        echo_stderr(f"warning: {problem}")
    if not report.subjects and (patterns or labels):
        raise UsageError("no check or group matches. To list them all, run: quorate uptime")
    unmatched = [pattern for pattern in patterns or () if not any(fnmatchcase(subject.name, pattern) for subject in report.subjects)]
    for pattern in unmatched:
        echo_stderr(f"warning: no check or group matches {pattern}")
    if output is UptimeOutput.JSON:
        echo_json(report)
    elif output is UptimeOutput.CSV:
        typer.echo((outages_csv if lists_outages else subjects_csv)(report), nl=False)
    else:
        _print(report, lists_outages=lists_outages)
    if check:
        raise typer.Exit(_exit_code(report) or (3 if unmatched else 0))


def _absolute(period: str) -> str:
    """Return the period in a form that does not depend on the agent's time zone."""
    wall_s = SystemClock().wall_s()
    try:
        start_s, end_s = parse_period(period, wall_s, None)
    except ValueError as error:
        raise UsageError(f"--period: {error}") from None
    return f"{format_time(start_s)}..{'' if end_s == wall_s else format_time(end_s)}"


def _exit_code(report: UptimeReport) -> int:
    states = {subject.objective.state for subject in report.subjects if subject.objective is not None}
    if ObjectiveState.MISSED in states:
        return 1
    return 0 if states == {ObjectiveState.MET} and not report.problems else 3


def _print(report: UptimeReport, *, lists_outages: bool) -> None:
    zone = datetime.fromtimestamp(report.start_wall_s).astimezone().tzname()
    echo(f"From {_time(report.start_wall_s)} to {_time(report.end_wall_s)} ({zone})")
    if not report.subjects:
        echo("no checks or groups are configured")
        return
    echo("")
    header = ("Name", "Node", "Availability", "Objective", "Budget left", "Outages", "Down", "Unknown", "Maintenance", "Not observed")
    _print_table(header, [_subject_row(subject) for subject in report.subjects])
    if report.outages:
        echo("")
        _print_table(("Outage began", "Lasted", "Name", "Node", "Cause"), [_outage_row(outage) for outage in report.outages])
    if report.omitted_outages:
        advice = "Select fewer checks or a shorter period" if lists_outages else "To list them, add --outages"
        echo(f"{pluralise(report.omitted_outages, 'older outage')} omitted. {advice}")


def _subject_row(subject: Availability) -> Sequence[str]:
    objective = subject.objective
    durations_s = (subject.down_s, subject.unknown_s, subject.maintenance_s, subject.unobserved_s)
    return (
        subject.name,
        subject.node or "(group)",
        availability_text(subject),
        "" if objective is None else objective_text(objective),
        "" if objective is None else budget_text(objective),
        str(subject.outages),
        *(format_precisely(seconds) if seconds else "-" for seconds in durations_s),
    )


def _outage_row(outage: Outage) -> Sequence[str]:
    cause = outage.message or outage.cause
    if outage.count > 1:
        cause = f"{outage.count} outages until {_time(outage.end_wall_s)}; the longest: {cause}"
    return _time(outage.start_wall_s), length_text(outage), outage.name, outage.node or "(group)", cause


def _print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print the columns that have a value. rich would take half a second for 500 rows."""
    columns = [column for column in zip(header, *rows, strict=True) if any(column[1:])]
    widths = [max(map(len, column)) for column in columns]
    for row in zip(*columns, strict=True):
        echo("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def _time(wall_s: float) -> str:
    return f"{datetime.fromtimestamp(wall_s).astimezone():%Y-%m-%d %H:%M:%S}"
