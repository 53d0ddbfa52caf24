"""What a remediation needs in order to start."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

from agent.configuration.references.remediation_references import remediation_specs
from agent.decision.severity import Severity
from agent.monitoring.alertmanagers import fetch_open_alerts
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition
from checks.default_level import DefaultLevelOptions


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="it confirms no alert for a remediation",
    remedy="Start it, or correct alerts.alertmanagers",
    applies=lambda context: context.configuration.remediations,
)
async def alertmanager_access(context: Context) -> AsyncIterator[Observation]:
    """Each Alertmanager answers the query that precedes a remediation's step."""
    configuration = context.configuration
    _, failures = await fetch_open_alerts(configuration.alerts, (spec.matchers for spec in remediation_specs(configuration)))
    for url in configuration.alerts.alertmanagers:
        yield failed(url, f"on {context.node}, {failures[url]}") if url in failures else passed(url)


@precondition(
    Scope.FILE,
    Severity.INFO,
    in_check=Severity.WARNING,
    consequence="only a failure at liveness confirms the alert",
    remedy="Set the level whose failures should start the remediation",
)
def confirming_levels(context: Context) -> Iterator[Observation]:
    """A check that confirms a remediation has a `level`, if it tests more than liveness."""
    for name, remediation in context.configuration.remediations.items():
        for check in sorted(remediation.confirm.keys() & context.configuration.checks.keys()):
            entry = context.configuration.checks[check]
            is_staged = isinstance(entry.options, DefaultLevelOptions) and entry.options.tests_liveness_first(entry.level)
            if is_staged and entry.type not in ("http", "systemd"):  # no level makes these confirm more
                yield failed(f"{name}/{check}", f"checks.{check}, which confirms remediation {name}, has no level")
