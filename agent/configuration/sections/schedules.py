"""The keys that schedule a job: a cron expression and its time zone."""

from __future__ import annotations

from agent.configuration.section import Section
from agent.toolkit.cron import Cron, TimeZone


class Scheduled(Section):
    """Base class of the sections that can have a schedule."""

    schedule: Cron | None = None
    """When to run, as five cron fields. Default: only by command."""
    timezone: TimeZone = "UTC"
    """Time zone of the schedule."""
