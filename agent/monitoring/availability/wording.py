"""The figures of a report as text, for the command line and the web UI alike. Pure."""

from __future__ import annotations

import math

from agent.monitoring.availability.report import Availability, Objective, Outage
from agent.toolkit.units import format_precisely

MIN_GAP_S = 1.0
MIN_DECIMALS = 3


def availability_text(subject: Availability) -> str:
    """Round down, so that only a ratio of 1 is 100%, and to as many decimals as the objective has, so that the two can be compared."""
    if subject.availability_ratio is None:
        return "no data"
    decimals = max(MIN_DECIMALS, 0 if subject.objective is None else len(_percentage(subject.objective).partition(".")[2]))
    return f"{math.floor(subject.availability_ratio * 10 ** (decimals + 2) + 1e-6) / 10**decimals:.{decimals}f}%"


def _percentage(objective: Objective) -> str:
    return f"{100 * objective.ratio:.9g}"


def objective_text(objective: Objective) -> str:
    return f"{_percentage(objective)}% {objective.state}"


def budget_text(objective: Objective) -> str:
    return f"{format_precisely(objective.budget_left_s)} of {format_precisely(objective.budget_s)}"


def length_text(outage: Outage) -> str:
    """Return how long an outage has lasted and, if it has passing runs or was not always observed, for how long it was seen."""
    if outage.maintenance_s:
        return f"{format_precisely(outage.maintenance_s)}, in a pause" + ", ongoing" * outage.is_ongoing
    span_s = outage.end_wall_s - outage.start_wall_s
    down = format_precisely(outage.down_s)
    has_gaps = outage.count == 1 and span_s - outage.down_s >= MIN_GAP_S
    return (f"{format_precisely(span_s)} ({down} seen down)" if has_gaps else down) + ", ongoing" * outage.is_ongoing
