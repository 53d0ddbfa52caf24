"""Tests the comparison of notifications with recorded outages."""

import pytest

from tests.lab.measurement.downtime import Gap
from tests.lab.measurement.messages import Heard, end_of_slow_bootstrap, false_outages, unreported_loss, unreported_outages

OUTAGE = Gap(100.0, 160.0, 58.0, 60.0)
PAGE = Heard(111.0, "group.no_writes", "began", "main: WRITE OUTAGE for 11 s")
HEDGED = Heard(111.0, "group.no_writes", "began", "main: WRITE OUTAGE for 11 s, as far as h3 can see")


def resolution(length_s: int, at_s: float = 170.0, stage: str = "over") -> Heard:
    return Heard(at_s, "group.no_writes", stage, f"main accepts writes again on h1 after {length_s} s of downtime")


@pytest.mark.parametrize(
    ("heard", "steps_s", "faults"),
    [
        ([PAGE, resolution(59)], [], 0),
        ([], [], 1),
        ([PAGE], [], 1),
        ([PAGE, resolution(6)], [], 1),
        ([PAGE, resolution(20, 130.0), resolution(59)], [], 1),
        ([resolution(59, 163.0, "happened")], [], 1),
        ([resolution(59, 163.0, "happened")], [150.0], 0),
    ],
)
def test_long_outage_needs_a_timely_message_and_its_length(heard: list[Heard], steps_s: list[float], faults: int) -> None:
    assert len(list(unreported_outages([OUTAGE], heard, steps_s, 200.0))) == faults


def test_outage_that_the_client_did_not_have_is_a_fault() -> None:
    short = [Gap(100.0, 102.0, 1.0, 2.0)]
    assert [len(list(false_outages(short, [notice]))) for notice in (PAGE, HEDGED, resolution(30), resolution(2))] == [1, 0, 1, 0]
    assert list(false_outages([OUTAGE], [PAGE, resolution(59)])) == []


def test_only_the_resolutions_of_a_page_before_the_first_write_are_excused() -> None:
    heard = [PAGE, resolution(13, 120.0), resolution(14, 120.2), resolution(30, 121.0), resolution(13)]
    assert [end_of_slow_bootstrap(heard, first_write_s) for first_write_s in (115.0, 100.0)] == [heard[1:3], []]


def test_lost_rows_must_be_named() -> None:
    named = Heard(1.0, "leader.changed", "happened", "h2 replaced h1, with a loss of at least 787 KiB")
    assert [len(list(unreported_loss(*case))) for case in ((3, [PAGE]), (3, [named]), (0, []))] == [1, 0, 0]
