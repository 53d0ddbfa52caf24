"""The report on availability that `quorate uptime`, the API and the web UI show. Its fields are part of the API."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

HALF_HOUR_MS = 1_800_000
HALF_HOURS = 48
MAX_BARS = 100
MAX_OUTAGES = 10_000
MAX_PATTERNS = 20


class ObjectiveState(StrEnum):
    """Whether an objective is met."""

    MET = "met"
    """It is met even if the subject was down whenever it was not observed."""
    MISSED = "missed"
    """It is missed even if the subject was up whenever it was not observed, and stays up."""
    UNDECIDED = "undecided"


@dataclass(frozen=True, slots=True)
class Objective:
    """An objective, with its error budget for the observed time and the rest of the period."""

    ratio: float
    state: ObjectiveState
    budget_s: float
    budget_left_s: float


@dataclass(frozen=True, slots=True)
class Availability:
    """One check on one node, or one group, whose `node` is empty. The five durations add up to the elapsed part of the period."""

    kind: str
    name: str
    node: str
    availability_ratio: float | None
    """`available_s` as a share of the first three durations. None if they are all zero."""
    available_s: float
    down_s: float
    unknown_s: float
    maintenance_s: float
    unobserved_s: float
    outages: int
    objective: Objective | None = None
    labels: dict[str, str] = field(default_factory=dict)
    bars: str = ""
    """A letter for each equal part of the period: `u`nhealthy, `d`egraded, `?` for unknown, `m`aintenance, `h`ealthy, or `-`."""


@dataclass(frozen=True, slots=True)
class Outage:
    """An outage, or a summary of `count` outages between the two times."""

    kind: str
    name: str
    node: str
    start_wall_s: float
    end_wall_s: float
    down_s: float
    count: int
    cause: str
    message: str
    is_ongoing: bool = False
    maintenance_s: float = 0.0
    """The length of a group's outage during a pause. It is listed, but `down_s` and `count` are zero."""


@dataclass(frozen=True, slots=True)
class UptimeReport:
    """The availability of all selected checks and groups in a period."""

    start_wall_s: float
    end_wall_s: float
    subjects: tuple[Availability, ...] = ()
    """The groups, then the checks."""
    outages: tuple[Outage, ...] = ()
    """The newest first."""
    omitted_outages: int = 0
    problems: tuple[str, ...] = ()
    """Why the report may be incomplete."""


@dataclass(frozen=True, slots=True)
class Day:
    """The last 24 hours of a check, by half hour. The current one is last."""

    availability_ratio: float | None = None
    states: str = ""
    """The `bars` of an `Availability`, with `-` for maintenance."""
    latencies_s: tuple[float | None, ...] = ()
    """The mean duration of a run in each half hour."""
