"""Tests of the pure parts of a report: periods, objectives, groups that several nodes have observed, and CSV."""

import csv
import io
import re
from datetime import datetime
from random import Random
from zoneinfo import ZoneInfo

import pytest

from agent.coordination.health_report import UptimeQuery
from agent.coordination.history import RecordedOutage
from agent.monitoring import packing
from agent.monitoring.availability.calculation import Definition, NodePart, availability_of, combine, node_part, shortened
from agent.monitoring.availability.csv_export import outages_csv
from agent.monitoring.availability.period import parse_period
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.report import Outage, UptimeReport
from agent.monitoring.availability.spans import Span, State, span_of
from agent.monitoring.availability.timeline import Timeline

BERLIN = ZoneInfo("Europe/Berlin")
WALL_S = datetime(2027, 3, 28, 12, tzinfo=BERLIN).timestamp()
STATES = {"h": State.HEALTHY, "H": State.HEALTHY, "d": State.DEGRADED, "u": State.UNHEALTHY, "k": State.UNKNOWN, "m": State.MAINTENANCE}


def spans_of(letters: str, node: str = "") -> tuple[Span, ...]:
    """Return a span for each run of letters, which are seconds. With `H`, the node's own server accepted the writes."""
    matches = re.finditer(r"(\w)\1*", letters)
    return tuple(span_of(STATES[run[1]], 1000 * run.start(), 1000 * run.end(), note=node if run[1] == "H" else "") for run in matches)


@pytest.mark.parametrize(
    ("text", "start", "end"),
    [
        ("day", "2027-03-28 00:00+01", "2027-03-29 00:00+02"),
        ("week", "2027-03-22 00:00+01", "2027-03-29 00:00+02"),
        ("month", "2027-03-01 00:00+01", "2027-04-01 00:00+02"),
        ("2026-12", "2026-12-01 00:00+01", "2027-01-01 00:00+01"),
        ("24h", "2027-03-27 11:00+01", "2027-03-28 12:00+02"),
        ("2027-01-31..2027-02", "2027-01-31 00:00+01", "2027-03-01 00:00+01"),
        ("2027-02-01 08:00 .. 2027-02-01T09:30:00.000Z", "2027-02-01 08:00+01", "2027-02-01 09:30+00"),
        ("2027-03-01..", "2027-03-01 00:00+01", "2027-03-28 12:00+02"),
    ],
)
def test_period_follows_the_calendar_of_the_time_zone(text: str, start: str, end: str) -> None:
    assert parse_period(text, WALL_S, BERLIN) == (datetime.fromisoformat(start).timestamp(), datetime.fromisoformat(end).timestamp())


def test_any_period_is_refused_or_has_begun_and_has_a_length() -> None:
    random = Random(1)  # noqa: S311 - test data
    pieces = (
        "2027",
        "2999",
        "-03",
        "-12",
        "-31",
        "-00",
        "..",
        " ",
        "T",
        "24:00",
        "10:00",
        "Z",
        "day",
        "month",
        "0",
        "9",
        "d",
        "ms",
        "\0",
        "٣",
    )
    accepted = 0
    for _ in range(5000):
        try:
            start_s, end_s = parse_period("".join(random.choices(pieces, k=random.randrange(6))), WALL_S, BERLIN)
        except ValueError:
            continue
        accepted += 1
        assert start_s < end_s
        assert start_s <= WALL_S
    assert accepted > 50


@pytest.mark.parametrize(
    ("letters", "future_s", "ratio", "state", "left_s"),
    [
        ("hhhhdddddu", 0, 0.9, "met", 0),
        ("hhhhhhhhuk", 0, 0.8, "missed", -1),
        ("hhhhhhhhh-", 0, 1.0, "met", 0.9),
        ("hhhhhhhh--", 0, 1.0, "undecided", 0.8),
        ("hhhhu-----", 0, 0.8, "undecided", -0.5),
        ("hhhhhmmmmm", 0, 1.0, "met", 0.5),
        ("hhhhhhhhuu", 20, 0.8, "undecided", 1),
        ("mmmmm-----", 0, None, "undecided", 0),
    ],
)
def test_time_that_was_not_observed_neither_earns_a_budget_nor_meets_an_objective(letters, future_s, ratio, state, left_s) -> None:
    query = UptimeQuery("", 0, 10_000 + 1000 * future_s, 10_000)
    web = availability_of(Subject("check", "web"), "n1", Definition(0.9), Timeline.of(spans_of(letters)), query)
    assert (web.availability_ratio, web.objective.state, web.objective.budget_left_s) == (ratio, state, left_s)


@pytest.mark.parametrize(
    ("records", "expected", "outages"),
    [
        pytest.param(("HHH-------", "hhuuuuHHHH", "hhuuuuuhhh"), "hhuuuuhhhh", 1, id="a dead host"),
        pytest.param(("HHHHHHHHhh", "hhuuuuHHHH", "hhuuuuuhhh"), "hhuuuuhhhh", 1, id="a frozen host"),
        pytest.param(("HHHHHHHHHH", "hhhhhhhhhh", "hhuuuuuhhh"), "hhhhhhhhhh", 0, id="a partitioned witness"),
        pytest.param(("HHHuhhhhhh", "hhhhHHHHHH", "hhhhhhhhhh"), "hhhuhhhhhh", 1, id="an outage that only one node saw"),
        pytest.param(("HHuu--mmHH", "h--uu-hmmh", "----------"), "hhuuu-mmhh", 1, id="restarts and a pause"),
    ],
)
def test_group_has_one_history_however_many_nodes_observe_it(records: tuple[str, ...], expected: str, outages: int) -> None:
    parts = {f"n{number}": NodePart("", groups={"main": spans_of(letters, f"n{number}")}) for number, letters in enumerate(records)}
    report = combine(UptimeQuery("", 0, 10_000, 10_000, outages=10, bars=10), parts, {})
    assert [(group.bars, group.down_s, group.outages) for group in report.subjects] == [(expected, expected.count("u"), outages)]
    assert [outage.down_s for outage in report.outages] == [expected.count("u")] * outages


def test_part_that_is_too_large_for_the_coordinator_loses_its_oldest_outages() -> None:
    random = Random(1)  # noqa: S311 - test data
    spans = [span_of(State.UNHEALTHY, 2000 * number, 2000 * number + 1000, "", random.randbytes(60).hex()) for number in range(4000)]
    spans = sorted([*spans, *(span_of(State.HEALTHY, span.end_ms, span.end_ms + 1000) for span in spans)])
    web = Subject("check", "web")
    part = node_part("n1", UptimeQuery("q", 0, 10**7, 10**7, outages=3500), {web: Definition()}, [(web, Timeline.of(spans))])
    received = packing.unpack(NodePart, packing.pack(part, shortened))
    assert (len(part.outages), part.omitted_outages, part.outages[0].start_wall_s) == (3500, 500, 7998)
    assert (received.checks, received.outages, received.omitted_outages) == (part.checks, part.outages[:1750], 2250)


@pytest.mark.parametrize(
    ("message", "cell"),
    [
        ("=1+1", "'=1+1"),
        (" @SUM(A1)", "' @SUM(A1)"),
        ('a;-2,"b"', 'a;\'-2,"b"'),
        ("007", "'007"),
        ("1e5", "'1e5"),
        ("mar-1", "'mar-1"),
        ("16 of 17 connections are in use", "16 of 17 connections are in use"),
    ],
)
def test_text_in_csv_stays_text(message: str, cell: str) -> None:
    report = UptimeReport(0, 90, outages=(Outage("check", "web", "n1", 0, 61.5, 61.5, 1, "timeout", message),))
    rows = list(csv.reader(io.StringIO(outages_csv(report)), quoting=csv.QUOTE_NONNUMERIC))
    assert rows[1:] == [["check", "web", "n1", "1970-01-01T00:00:00Z", "1970-01-01T00:01:01Z", 61.5, 1, "timeout", cell]]


@pytest.mark.parametrize(
    ("observed", "recorded", "expected", "listed"),
    [
        pytest.param("HH-----uHH", RecordedOutage(2, 8, "power cut"), "hhuuuuuuhh", [(2, 6, 0)], id="no agent was running"),
        pytest.param("hhuuuuuHHH", RecordedOutage(5, 7, "partition", 0, 3), "hhhhhuuhhh", [(5, 2, 0)], id="the old leader still served"),
        pytest.param("hh--uuuHHH", RecordedOutage(7, 7, "recovery", 0, 5), "hh--hhhhhh", [], id="the old primary served throughout"),
        pytest.param("hhuuuuuHHH", RecordedOutage(5, 7, "restart"), "hhuuuuuhhh", [(2, 5, 0)], id="the leader missed its beginning"),
        pytest.param("hhuuuuuuuu", RecordedOutage(2, 4, "no VIP"), "hhuuuuuuuu", [(2, 8, 0)], id="it has not ended"),
        pytest.param("Hmmmmm-HHH", RecordedOutage(3, 7, "down", 6), "hmmmmmuhhh", [(6, 1, 0), (3, 0, 3)], id="it began in a pause"),
        pytest.param("--HHHHHHHH", RecordedOutage(-5, 2, "down"), "uuhhhhhhhh", [(0, 2, 0)], id="it began before the period"),
    ],
)
def test_outages_of_a_group_are_those_of_its_history(observed: str, recorded: RecordedOutage, expected: str, listed: list) -> None:
    parts = {"n0": NodePart("", groups={"main": spans_of(observed, "n0")})}
    report = combine(UptimeQuery("", 0, 10_000, 10_000, outages=10, bars=10), parts, {}, {"main": [recorded]})
    assert [(group.bars, group.down_s, group.outages) for group in report.subjects] == [
        (expected, expected.count("u"), int("u" in expected))
    ]
    assert [(outage.start_wall_s, outage.down_s, outage.maintenance_s) for outage in report.outages] == listed
