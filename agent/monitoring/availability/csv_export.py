"""A report as CSV, in which a spreadsheet takes no text for a formula, a number or a date. Pure."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Sequence

from agent.monitoring.availability.report import Availability, Outage, UptimeReport
from agent.toolkit.text import pluralise, without_controls
from agent.toolkit.time_text import format_timestamp

_SUBJECT_COLUMNS = (
    *("kind", "name", "node", "labels", "start", "end", "availability_ratio", "available_s", "down_s", "unknown_s", "maintenance_s"),
    *("unobserved_s", "outages", "objective_ratio", "objective_state", "budget_s", "budget_left_s"),
)
_OUTAGE_COLUMNS = ("kind", "name", "node", "start", "end", "down_s", "count", "cause", "message")
_FORMULA = re.compile(r"(^|;)(?=[\s\"]*[=+\-@＝＋－＠])")  # noqa: RUF001 - spreadsheets accept the full-width forms
"""Where a formula would begin. In some countries a spreadsheet splits a line at semicolons."""
_VALUE = re.compile(r"[\d\s.,:/e%+-]+|true|false|(\d+-)?(jan|feb|mar|apr|may|jun|jul|aug|sept?|oct|nov|dec)(-?\d+)?", re.IGNORECASE)


def subjects_csv(report: UptimeReport) -> str:
    """Return a line for each check and group."""
    return _csv(_SUBJECT_COLUMNS, (_subject_row(subject, report) for subject in report.subjects))


def outages_csv(report: UptimeReport) -> str:
    """Return a line for each outage. An ongoing one has no end, and one in a pause is left out, because it is no downtime."""
    return _csv(_OUTAGE_COLUMNS, (_outage_row(outage) for outage in report.outages if not outage.maintenance_s))


def omissions(report: UptimeReport, *, lists_outages: bool) -> list[str]:
    """Return what the CSV lacks. This is not written into it, because a program would take any further line for a record."""
    omitted = f"{pluralise(report.omitted_outages, 'older outage')} omitted; select fewer checks or a shorter period"
    return [*report.problems, *([omitted] if lists_outages and report.omitted_outages else [])]


def _subject_row(subject: Availability, report: UptimeReport) -> Sequence[object]:
    labels = " ".join(f"{name}={value}" for name, value in sorted(subject.labels.items()))
    objective = subject.objective
    return (
        *map(_text, (subject.kind, subject.name, subject.node, labels)),
        *(format_timestamp(report.start_wall_s), format_timestamp(report.end_wall_s), subject.availability_ratio),
        *(subject.available_s, subject.down_s, subject.unknown_s, subject.maintenance_s, subject.unobserved_s, subject.outages),
        *((None,) * 4 if objective is None else (objective.ratio, objective.state.value, objective.budget_s, objective.budget_left_s)),
    )


def _outage_row(outage: Outage) -> Sequence[object]:
    times = (format_timestamp(outage.start_wall_s), None if outage.is_ongoing else format_timestamp(outage.end_wall_s))
    names = map(_text, (outage.kind, outage.name, outage.node))
    return (*names, *times, outage.down_s, outage.count, _text(outage.cause), _text(outage.message))


def _text(text: str) -> str:
    text = _FORMULA.sub(r"\1'", without_controls(text))
    return f"'{text}" if _VALUE.fullmatch(text) else text


def _csv(columns: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    output = io.StringIO()
    csv.writer(output, quoting=csv.QUOTE_NONNUMERIC).writerows((columns, *rows))
    return output.getvalue()
