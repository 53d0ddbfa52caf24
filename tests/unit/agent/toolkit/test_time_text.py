"""Times that operators type."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.toolkit.time_text import format_time, parse_time

NOON_S = 1_799_150_400


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2027-01-05 12:00:00Z", NOON_S),
        ("2027-01-05T13:00+01:00", NOON_S),
        (" 2027-01-05 12:00:00 UTC\n", NOON_S),
        ("2027-01-05 06:30:00.25 -0530", NOON_S + 0.25),
        ("2027-01-05 13:00:00.123456+01", NOON_S + 0.123456),
    ],
)
def test_a_time_with_a_zone(text: str, expected: float) -> None:
    assert parse_time(text) == expected


@pytest.mark.parametrize(
    "text",
    ["", "2027-01-05", "2027-01-05 12:00", "2027-01-05 12:00 CET", "2027-02-30 12:00Z", "2027-01-05 12:00+99", "0001-01-01 00:00+05"],
)
def test_anything_ambiguous_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"expected|time zone|not a valid"):
        parse_time(text)


@settings(max_examples=100, derandomize=True)
@given(st.integers(10**15, 4 * 10**15), st.integers(0, 27), st.text(max_size=2))
def test_what_is_printed_is_read_and_a_typo_raises_only_value_errors(wall_us: int, at: int, typo: str) -> None:
    text = format_time(wall_us / 1e6)
    assert parse_time(text) == wall_us / 1e6
    with contextlib.suppress(ValueError):
        parse_time(text[:at] + typo + text[at + 1 :])
