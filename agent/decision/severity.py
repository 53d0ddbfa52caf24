"""How urgent a check's status is. Alerts, notifications, `quorate status` and the web UI all follow this rule."""

from __future__ import annotations

from enum import StrEnum

SKIPPED = "required_check_unhealthy"
"""The cause of a check whose result is no problem of its own: one that it `requires` is unhealthy, or its service runs on another node."""


class Severity(StrEnum):
    """Prometheus's usual severities, the most urgent first."""

    CRITICAL = "critical"
    WARNING = "warning"
    INFO = "info"


def severity_of(status: str, configured: str) -> Severity | None:
    """Return the severity of a check in this status, or None if it is healthy. Only an unhealthy check can be critical."""
    if status == "healthy":
        return None
    if configured == Severity.INFO:
        return Severity.INFO
    return Severity.CRITICAL if status == "unhealthy" and configured == Severity.CRITICAL else Severity.WARNING
