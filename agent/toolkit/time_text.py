"""Times that operators type and read. They always have a time zone. Pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime

from agent.toolkit.text import clean

EXAMPLE = "2027-01-05 14:29:00+01"
_TIME = re.compile(r"(\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?([A-Z]{1,4}|[+-]\d\d(?::?[0-5]\d)?)?", re.ASCII)
_ZONES_BY_OFFSET = {
    "-11": "SST",
    "-10": "HST",
    "-09": "AKST HDT",
    "-08": "AKDT",
    "-07": "MST PDT",
    "-06": "MDT",
    "-05": "EST",
    "-04": "AST EDT",
    "-03:30": "NST",
    "-03": "ADT",
    "-02:30": "NDT",
    "+00": "GMT UTC WET Z",
    "+01": "BST CET WAT WEST",
    "+02": "CAT CEST EET SAST",
    "+03": "EAT EEST IDT MSK",
    "+05": "PKT",
    "+07": "WIB",
    "+08": "AWST HKT WITA",
    "+09": "JST KST WIT",
    "+09:30": "ACST",
    "+10": "AEST",
    "+10:30": "ACDT",
    "+11": "AEDT",
    "+12": "NZST",
    "+13": "NZDT",
}
"""The abbreviations that have one meaning in the tz database, which PostgreSQL's log uses."""
OFFSETS = {zone: offset for offset, zones in _ZONES_BY_OFFSET.items() for zone in zones.split()}
AMBIGUOUS_ZONES = {
    "CDT": "-05 (North America) or -04 (Cuba)",
    "CST": "-06 (North America), +08 (China) or -05 (Cuba)",
    "IST": "+05:30 (India), +01 (Ireland) or +02 (Israel)",
    "PST": "-08 (North America) or +08 (Philippines)",
}


def parse_time(text: str) -> float:
    """Parse ISO 8601, PostgreSQL's format or the output of `format_time`, and return the Unix time. Raises ValueError."""
    match = _TIME.fullmatch(text.strip())
    quoted_text = f'"{clean(text, 60)}"'
    if match is None:
        raise ValueError(f'expected a date, a time and a UTC offset, such as "{EXAMPLE}", but got {quoted_text}')
    if match[2] is None:
        raise ValueError(f'{quoted_text} has no time zone; add "UTC" or an offset, as in "{EXAMPLE}"')
    zone = match[2]
    if zone.isalpha() and zone not in OFFSETS:
        problem = "an ambiguous" if zone in AMBIGUOUS_ZONES else "an unknown"
        raise ValueError(f"{quoted_text} has {problem} time zone; replace {zone} with {AMBIGUOUS_ZONES.get(zone, 'its UTC offset')}")
    try:
        moment = datetime.fromisoformat(match[1] + OFFSETS.get(zone, zone))
    except ValueError:
        raise ValueError(f"{quoted_text} is not a valid date and time") from None
    if not 2000 <= moment.year < 3000:
        raise ValueError(f"{quoted_text} is out of range; expected a year from 2000 to 2999")
    return moment.timestamp()


def format_time(wall_s: float) -> str:
    """Format a Unix time in UTC, with a fraction of a second only if there is one."""
    return f"{datetime.fromtimestamp(wall_s, UTC).replace(tzinfo=None).isoformat(' ')}Z"


def format_timestamp(wall_s: float) -> str:
    """Format a Unix time as an RFC 3339 timestamp in UTC."""
    return f"{datetime.fromtimestamp(wall_s, UTC):%Y-%m-%dT%H:%M:%SZ}"
