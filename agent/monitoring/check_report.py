"""The detailed report of one check: its last run with log and measurements, and the results of earlier runs.

The report is bounded: measurements are text, limited in number and length. This module also handles the side effects of a run: it is
counted, a status change becomes an event, and a service whose health depends on the check is notified.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

import structlog

from agent.decision.event_kind import EventKind
from agent.monitoring.availability.report import Day
from agent.monitoring.cloudspaces import cloudspace_status
from agent.monitoring.facts import MAX_TEXT, flatten
from agent.monitoring.scheduler import CheckState, RunStatus
from agent.reporting.events import EventLog
from agent.reporting.metrics import CheckKey, Metrics
from agent.reporting.status import CheckStatus
from agent.toolkit.instant import NANOSECONDS, Instant
from checks.base import Status
from checks.measuring import Description

logger = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class CheckReport:
    """The detailed report of one check. `check` is its entry in the status document."""

    check: CheckStatus
    runs: tuple[RunStatus, ...] = ()
    """The recent runs, oldest first."""
    log: tuple[str, ...] = ()
    """The steps of the last run."""
    facts: Mapping[str, str] = field(default_factory=dict)
    """The most recent facts that any run returned, by dotted path."""
    stale_facts_wall_s: float | None = None
    """When `facts` were collected, if the last run returned none."""
    measurements: tuple[Description, ...] = ()
    """Describes `check.measurements`."""
    day: Day | None = None


def check_status(state: CheckState, now: Instant, wall_s: float) -> CheckStatus:
    """Return a check's entry in the status document."""
    last = state.last
    since = state.since
    return CheckStatus(
        name=state.name,
        kind=state.scheduled.check.kind,
        level=state.scheduled.check.level.value,
        status=state.status.value,
        sentence=state.sentence,
        since_wall_s=None if since is None else wall_s - (now.boot_ns - since.boot_ns) / NANOSECONDS,
        latency_s=None if last is None else last.latency_s,
        last_run_wall_s=state.ran_wall_s,
        every_s=state.scheduled.every_s,
        part=state.scheduled.check.part,
        cloudspace=cloudspace_status(None if last is None else last.facts, state.facts),
        severity=state.scheduled.severity.value,
        causes=state.causes,
        measurements=state.measured.samples,
        labels=dict(state.scheduled.labels),
    )


def check_report(check: CheckStatus, state: CheckState, day: Day | None = None) -> CheckReport:
    """Build the detailed report of `check` from its state."""
    log = () if state.last is None else tuple(line[:MAX_TEXT] for line in state.last.log)
    if state.measured.omitted:
        log = (*log, f"{state.measured.omitted} values exceed the limits for measurements and are not exported")
    facts = {} if state.facts is None else flatten(state.facts)
    is_stale = state.last is not None and state.last.facts is None
    return CheckReport(check, state.recent, log, facts, state.facts_wall_s if is_stale else None, state.measured.descriptions, day)


def descriptions_of(states: Iterable[CheckState]) -> tuple[Description, ...]:
    """Return the descriptions of these checks' current measurements, without duplicates."""
    return tuple({description.metric: description for state in states for description in state.measured.descriptions}.values())


def count_run(metrics: Metrics, state: CheckState) -> None:
    """Count the last run in the metrics, and log it at the level debug."""
    last = state.last
    if last is not None:
        key = CheckKey(state.name, state.scheduled.check.kind, state.scheduled.check.level.value)
        metrics.check_ran(key, last.status, last.latency_s, state.ran_wall_s or 0.0)
        logger.debug("check.ran", check=state.name, status=last.status, latency_s=last.latency_s, sentence=last.sentence, steps=last.log)


def notify_service(report_status: Callable[[str, Status, str], bool], poll_service_now: Callable[[], None], state: CheckState) -> None:
    """Pass a check's status to a group's service, and trigger a poll if the service's health depends on that check."""
    if report_status(state.name, state.action_status, "" if state.last is None else state.last.sentence):
        poll_service_now()


def note_change(audit: EventLog, state: CheckState) -> None:
    """Record a change of status as an event. A change to any status but healthy is logged as a warning."""
    record = audit.note if state.status is Status.HEALTHY or state.last is None else audit.warn
    record(EventKind.CHECK_CHANGED, None, None, f"{state.name} is {state.status.value}: {state.sentence}", check=state.name)
