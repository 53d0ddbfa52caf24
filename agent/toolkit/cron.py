"""Cron expressions and time zones: their validation as options, and the times that they name. Pure."""

from __future__ import annotations

import math
from datetime import UTC, datetime, tzinfo
from typing import Annotated
lazy from zoneinfo import ZoneInfo

from pydantic import AfterValidator, Field
lazy from cronsim import CronSim, CronSimError

MAX_CLOCK_CHANGE_S = 7200
SHORTCUTS = {
    "@hourly": "0 * * * *",
    **dict.fromkeys(("@daily", "@midnight"), "0 0 * * *"),
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    **dict.fromkeys(("@yearly", "@annually"), "0 0 1 1 *"),
}
CRON_EXPECTED = 'expected five cron fields (minute, hour, day of month, month, day of week), such as "30 2 * * *"'


def time_zone_named(name: str) -> tzinfo:
    """Return the time zone with this name, or raise ValueError. UTC needs no time zone database."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except KeyError, ValueError, OSError:
        raise ValueError("expected a time zone such as UTC or Europe/Berlin. If the name is correct, install the tzdata package") from None


def _validate_time_zone(name: str) -> str:
    time_zone_named(name)
    return name


def _validate_cron(expression: str) -> str:
    expression = SHORTCUTS.get(expression.strip().lower(), expression)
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
TimeZone = Annotated[str, Field(max_length=64), AfterValidator(_validate_time_zone)]


def surrounding_times(expression: str, time_zone: str, wall_s: float) -> tuple[int, float]:
    """Return the latest scheduled time up to `wall_s` (0 if there is none), and the first one after it."""
    zone = time_zone_named(time_zone)
    now_s = math.floor(wall_s)
    earlier = CronSim(expression, datetime.fromtimestamp(now_s + MAX_CLOCK_CHANGE_S + 1, zone), reverse=True)
    later = CronSim(expression, datetime.fromtimestamp(now_s, zone))
    # In the hour that repeats when daylight saving time ends, a search that starts there skips times, or gives one on the wrong side.
    latest = next((int(time.timestamp()) for time in earlier if time.timestamp() <= now_s), 0)
    return latest, next((time.timestamp() for time in later if time.timestamp() > now_s), math.inf)
