"""The `maintenance_windows` section: recurring periods in which checks are silenced."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import Annotated

from pydantic import Field

from agent.configuration.section import Section
from agent.toolkit.cron import Cron, TimeZone
from agent.toolkit.option_types import Duration


class MaintenanceWindow(Section):
    """A recurring period in which checks cause no notification, alert or remediation. It never affects a failover."""

    schedule: Cron
    """When the window begins, as five cron fields."""
    timezone: TimeZone = "UTC"
    """Time zone of the schedule."""
    duration: Duration
    """How long the window lasts."""
    checks: Annotated[tuple[Annotated[str, Field(max_length=100)], ...], Field(min_length=1, max_length=100)]
    """Checks to silence. Patterns such as shop-* are allowed."""

    def covers(self, check: str) -> bool:
        return any(fnmatchcase(check, pattern) for pattern in self.checks)
