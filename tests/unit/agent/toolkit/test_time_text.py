"""Tests the parsing of times that operators enter."""

import contextlib
from collections import defaultdict
from datetime import datetime
from zoneinfo import ZoneInfo, available_timezones

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.toolkit.time_text import AMBIGUOUS_ZONES, OFFSETS, format_time, parse_time

NOON_S = 1_799_150_400


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2027-01-05 12:00:00Z", NOON_S),
        ("2027-01-05T13:00+01:00", NOON_S),
        (" 2027-01-05 12:00:00 UTC\n", NOON_S),
        ("2027-01-05 06:30:00.25 -0530", NOON_S + 0.25),
        ("2027-01-05 13:00:00.123456+01", NOON_S + 0.123456),
        ("2027-01-05 13:00:00.125 CET", NOON_S + 0.125),
        ("2027-01-05 12:00:00 GMT", NOON_S),
    ],
)
def test_time_with_a_zone_is_parsed(text: str, expected: float) -> None:
    assert parse_time(text) == expected


@pytest.mark.parametrize(
    "text",
    [
        "",
        "2027-01-05",
        "2027-01-05 12:00",
        "2027-01-05 12:00 CST",
        "2027-01-05 12:00 XYZ",
        "2027-02-30 12:00Z",
        "2027-01-05 12:00+99",
        "0001-01-01 00:00+05",
    ],
)
def test_incomplete_ambiguous_or_invalid_time_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected|time zone|not a valid"):
        parse_time(text)


def test_each_abbreviation_has_its_meaning_in_the_tz_database() -> None:
    offsets_by_zone = defaultdict(set)
    for name in available_timezones():
        for month in (1, 7):
            moment = datetime(2024, month, 15, tzinfo=ZoneInfo(name))
            offsets_by_zone[moment.tzname()].add(moment.utcoffset())
    for zone, offset in OFFSETS.items():
        assert zone == "Z" or offsets_by_zone[zone] == {datetime.fromisoformat(f"2024-01-15 00:00{offset}").utcoffset()}, zone
    assert all(len(offsets_by_zone[zone]) > 1 for zone in AMBIGUOUS_ZONES)


@settings(derandomize=True)
@given(st.integers(10**15, 4 * 10**15), st.integers(0, 27), st.text(max_size=2))
def test_formatted_time_round_trips_and_a_typo_raises_only_value_error(wall_us: int, position: int, typo: str) -> None:
    text = format_time(wall_us / 1e6)
    assert parse_time(text) == wall_us / 1e6
    with contextlib.suppress(ValueError):
        parse_time(text[:position] + typo + text[position + 1 :])
