"""Times that operators type and read. They always have a time zone. Pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime

from agent.toolkit.words import clean

EXAMPLE = "2027-01-05 14:29:00+01"
_TIME = re.compile(r"(\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(Z|UTC|[+-]\d\d(?::?[0-5]\d)?)?", re.ASCII)


def parse_time(text: str) -> float:
    """Unix time. It accepts ISO 8601, what PostgreSQL prints, and what `format_time` prints. Raises ValueError."""
    match, shown = _TIME.fullmatch(text.strip()), f'"{clean(text, 60)}"'
    if match is None:
        raise ValueError(f'expected a date, a time and a UTC offset, such as "{EXAMPLE}", but got {shown}')
    if match[2] is None:
        raise ValueError(f'{shown} has no time zone; add "UTC" or an offset, as in "{EXAMPLE}"')
    try:
        moment = datetime.fromisoformat(match[1] + match[2].replace("UTC", "Z"))
    except ValueError:
        raise ValueError(f"{shown} is not a valid date and time") from None
    if not 2000 <= moment.year < 3000:
        raise ValueError(f"{shown} is out of range; expected a year from 2000 to 2999")
    return moment.timestamp()


def format_time(wall_s: float) -> str:
    """In UTC, with a fraction of a second only if there is one."""
    return f"{datetime.fromtimestamp(wall_s, UTC).replace(tzinfo=None).isoformat(' ')}Z"
