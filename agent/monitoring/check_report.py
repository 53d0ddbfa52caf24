"""The detailed report of one check: its last run with log and measurements, and the results of earlier runs.

The report is bounded: measurements are text, limited in number and length. This module also handles the side effects of a run: it is
counted, a status change becomes an event, and a service whose health depends on the check is notified.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from agent.decision.event_kind import EventKind
from agent.monitoring.facts import MAX_TEXT, flatten
from agent.monitoring.scheduler import CheckState, RunStatus
from agent.reporting.events import EventLog
from agent.reporting.metrics import CheckKey, Metrics
from agent.reporting.status import CheckStatus
from checks.base import Status


@dataclass(frozen=True, slots=True)
class CheckReport:
    """The detailed report of one check. `check` is its entry in the status document."""

    check: CheckStatus
    runs: tuple[RunStatus, ...] = ()
    """The newest at the end."""
    log: tuple[str, ...] = ()
    """The steps of the last run."""
    facts: Mapping[str, str] = field(default_factory=dict)
    """What the last run read that brought any, by its path."""


def check_report(check: CheckStatus, state: CheckState) -> CheckReport:
    """The report of `check`, which is in this state."""
    log = () if state.last is None else tuple(line[:MAX_TEXT] for line in state.last.log)
    facts = {} if state.facts is None else flatten(state.facts)
    return CheckReport(check, state.recent, log, facts)


def count_run(metrics: Metrics, state: CheckState) -> None:
    """Each run counts."""
    last = state.last
    if last is not None:
        key = CheckKey(state.name, state.scheduled.check.kind, state.scheduled.check.level.value)
        metrics.check_ran(key, last.status, last.latency_s, state.ran_wall_s or 0.0)


def judge(hear: Callable[[str, Status, str], bool], look_anew: Callable[[], None], state: CheckState) -> None:
    """Have a group look anew when the check is one of its service's."""
    if hear(state.name, state.status, "" if state.last is None else state.last.sentence):
        look_anew()


def note_change(audit: EventLog, state: CheckState) -> None:
    """Each change of a verdict is an event."""
    audit.note(EventKind.CHECK_CHANGED, None, None, f"{state.name} is {state.status.value}: {state.sentence}", check=state.name)
