"""The keys that schedule a job: a cron expression and its time zone."""

from __future__ import annotations

from datetime import UTC, datetime, tzinfo
from typing import Annotated

from pydantic import AfterValidator, Field

from agent.configuration.section import Section

CRON_EXPECTED = 'expected five cron fields (minute, hour, day of month, month, day of week), such as "30 2 * * *"'


def time_zone_named(name: str) -> tzinfo:
    """Return the time zone with this name, or raise ValueError. UTC needs no time zone database."""
    if name == "UTC":
        return UTC
    from zoneinfo import ZoneInfo  # noqa: PLC0415 - only for a file with a time zone

    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        raise ValueError("expected a time zone such as UTC or Europe/Berlin. If the name is correct, install the tzdata package") from None


def _validate_time_zone(name: str) -> str:
    time_zone_named(name)
    return name


def _validate_cron(expression: str) -> str:
    from cronsim import CronSim, CronSimError  # noqa: PLC0415 - only for a file with a schedule

    fields = expression.split()
    if len(fields) != 5 or not expression.isascii():
        raise ValueError(CRON_EXPECTED)
    try:
        next(CronSim(expression, datetime(2025, 1, 1, tzinfo=UTC)))
    except CronSimError as error:
        raise ValueError(f"{str(error).lower()}; {CRON_EXPECTED}") from None
    except StopIteration:
        raise ValueError("no date matches this schedule") from None
    return " ".join(fields)


Cron = Annotated[str, Field(max_length=200), AfterValidator(_validate_cron)]


class Scheduled(Section):
    """Base class of the sections that can have a schedule."""

    schedule: Cron | None = None
    """When to run, as five cron fields. Default: only by command."""
    timezone: Annotated[str, Field(max_length=64), AfterValidator(_validate_time_zone)] = "UTC"
    """Time zone of the schedule."""
