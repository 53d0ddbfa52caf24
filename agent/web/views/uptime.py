"""The view of a report on availability."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator

from agent.monitoring.availability.report import Availability, ObjectiveState, Outage, UptimeReport
from agent.monitoring.availability.wording import availability_text, budget_text, length_text, objective_text
from agent.reporting.status import Level
from agent.toolkit.text import pluralise
from agent.toolkit.units import format_precisely
from agent.web.views.parts import View, value

MAX_LISTED = 20
MOSTLY_OBSERVED = 0.99
OBJECTIVE_LEVELS = {ObjectiveState.MET: Level.GOOD, ObjectiveState.MISSED: Level.BAD, ObjectiveState.UNDECIDED: Level.UNKNOWN}
OBJECTIVE_HELP = "An objective is undecided while the time that was not observed, or the rest of the period, could change the result"
BAR_STATES = {"h": "healthy", "d": "degraded", "u": "unhealthy", "?": "unknown", "m": "maintenance", "-": "no data"}


def uptime_view(report: UptimeReport, services: Collection[str]) -> View:
    """`services` are the groups that serve, instead of accepting writes."""
    listed = [
        subject
        for subject in report.subjects
        if subject.kind == "group" or (subject.objective is not None and subject.objective.state is ObjectiveState.MISSED)
    ]
    count = sum(subject.outages for subject in report.subjects)
    omitted = len(listed) - MAX_LISTED
    notes = [f"The figures may be incomplete. {problem}" for problem in report.problems]
    notes += [f"{pluralise(omitted, 'further group')} or missed objectives are not listed here. See: quorate uptime"] if omitted > 0 else []
    return {
        "start_wall_s": report.start_wall_s,
        "end_wall_s": report.end_wall_s,
        "notes": notes,
        "subjects": {_key(subject): _subject(subject, report) for subject in report.subjects},
        "listed": [{"key": _key(subject), "name": subject.name, "what": _what(subject, services)} for subject in listed[:MAX_LISTED]],
        "outages_title": pluralise(count, "outage") if count or report.outages else "",
        "outages": [_outage(outage) for outage in report.outages],
        "omits_outages": report.omitted_outages > 0,
    }


def _key(subject: Availability) -> str:
    return f"{subject.node}/{subject.name}"


def _what(subject: Availability, services: Collection[str]) -> str:
    return f"on {subject.node}" if subject.kind != "group" else "serves" if subject.name in services else "accepts writes"


def _subject(subject: Availability, report: UptimeReport) -> View:
    durations_s = {
        "down": subject.down_s,
        "unknown": subject.unknown_s,
        "maintenance": subject.maintenance_s,
        "not observed": subject.unobserved_s,
    }
    counts = ", ".join(f"{subject.bars.count(letter)} {state}" for letter, state in BAR_STATES.items() if letter in subject.bars)
    bar_s = (report.end_wall_s - report.start_wall_s) / max(1, len(subject.bars))
    return {
        "availability": availability_text(subject),
        "observed": _observed(subject),
        "bars": subject.bars,
        "bars_label": f"periods of {format_precisely(bar_s)}: {counts}",
        "outages": subject.outages,
        "objective": [*_objective(subject)],
        "figures": [value("outages", str(subject.outages)), *(value(name, format_precisely(s)) for name, s in durations_s.items() if s)],
    }


def _observed(subject: Availability) -> str:
    """Return the share of the period to which the availability applies, unless that is nearly all of it."""
    observed_s = subject.available_s + subject.down_s + subject.unknown_s
    if not observed_s or (ratio := observed_s / (observed_s + subject.unobserved_s)) >= MOSTLY_OBSERVED:
        return ""
    return f"{math.floor(100 * ratio) or '<1'}% seen"


def _objective(subject: Availability) -> Iterator[View]:
    if (objective := subject.objective) is not None:
        yield value("objective", objective_text(objective), OBJECTIVE_LEVELS[objective.state], OBJECTIVE_HELP)
        yield value("budget left", budget_text(objective))


def _outage(outage: Outage) -> View:
    cause = (f"{outage.count} outages; the longest: " if outage.count > 1 else "") + (outage.message or outage.cause)
    return {"start_wall_s": outage.start_wall_s, "length": length_text(outage), "name": outage.name, "node": outage.node, "cause": cause}
