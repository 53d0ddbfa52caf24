"""The period of a report, as users write it. Pure."""

from __future__ import annotations

import re
from datetime import date, datetime, time, timedelta, tzinfo

from agent.toolkit.text import clean
from agent.toolkit.time_text import parse_time
from agent.toolkit.units import parse_duration_s

DEFAULT_PERIOD = "30d"
EXPECTED = "expected day, week, month, a duration such as 30d, a month such as 2027-01, a date, or FROM..TO"
_MONTH_OR_DATE = re.compile(r"(2\d{3})-(\d\d)(?:-(\d\d))?", re.ASCII)
_LOCAL_TIME = re.compile(r"2\d{3}-\d\d-\d\d[ T]\d\d:\d\d(:\d\d)?", re.ASCII)


def parse_period(text: str, wall_s: float, zone: tzinfo | None) -> tuple[float, float]:
    """Return the start and the end as Unix times, or raise ValueError. Dates are those of `zone`, or of the host if it is None."""
    first, separator, last = (part.strip() for part in text.partition(".."))
    if separator:
        start_s = _bounds(first, wall_s, zone)[0]
        end_s = _bounds(last, wall_s, zone)[1] if last else wall_s
    elif re.fullmatch(r"[\d.]+ ?[a-z]+", first):
        start_s = wall_s - parse_duration_s(first)
        end_s = wall_s
    else:
        start_s, end_s = _bounds(first, wall_s, zone)
    if start_s > wall_s:
        raise ValueError("the period has not begun yet")
    if end_s <= start_s:
        raise ValueError("expected a period that ends after it begins")
    return start_s, end_s


def _bounds(text: str, wall_s: float, zone: tzinfo | None) -> tuple[float, float]:
    if ":" in text and not _LOCAL_TIME.fullmatch(text):
        return (parse_time(text),) * 2
    try:
        if ":" in text:
            return (datetime.fromisoformat(text).replace(tzinfo=zone).timestamp(),) * 2
        first_day, next_day = _days(text, datetime.fromtimestamp(wall_s, zone).date())
    except ValueError:
        raise ValueError(f'{EXPECTED}, but got "{clean(text, 60)}"') from None
    return datetime.combine(first_day, time(), zone).timestamp(), datetime.combine(next_day, time(), zone).timestamp()


def _days(text: str, today: date) -> tuple[date, date]:
    """Return the first day of a calendar period, and the day after its last."""
    if text == "week":
        monday = today - timedelta(today.weekday())
        return monday, monday + timedelta(7)
    match = _MONTH_OR_DATE.fullmatch({"day": f"{today}", "month": f"{today:%Y-%m}"}.get(text, text))
    if match is None:
        raise ValueError(text)
    first_day = date(int(match[1]), int(match[2]), int(match[3] or 1))
    return first_day, first_day + timedelta(1) if match[3] else (first_day + timedelta(31)).replace(day=1)
