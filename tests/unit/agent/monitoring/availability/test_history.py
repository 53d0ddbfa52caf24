"""Tests of recording and storing availability, with a real SQLite file."""

import base64
import re
import sqlite3
import zlib
from contextlib import closing
from dataclasses import asdict, replace
from pathlib import Path
from random import Random

import pytest
from structlog.testing import capture_logs

from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.calculation import Definition, combine, node_part
from agent.monitoring.availability.history import MAX_CAUSE_BYTES, MAX_NOTE_BYTES
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.report import Day, UptimeReport
from agent.monitoring.availability.spans import DAY_MS, Span, State, compact, span_of
from agent.monitoring.availability.store import FILE_NAME, Changes, Store
from agent.monitoring.rise_fall import RiseFall
from checks.base import Result, Status
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.monitoring.availability.generated import GeneratedHistory, SettableClock, run_of, started_history

NOW_S = 1_800_000_000
RELEASED_HISTORY = b"c-kv0%`ZwUNmWSBNKMXG$jB@%$uFu@FyvCNzY$%|c#8c>Mdy-O=GR>e!wlFu@iSyF!gyPp?0|e7Am4z22guiRwg>VV7*wG00!|F0U_=9{y~S6XzjHUtnsL{j<HAP6(flw9Ms$9dSmO==25BO1"  # noqa: E501
"""A file of version 0.3.0, compressed. In the three half hours before NOW_S, `web` had 360 healthy runs; then 300 healthy, 48 unhealthy and
12 unknown ones; then 36 degraded ones."""


async def report_of(history, start_s: float) -> UptimeReport:
    query = UptimeQuery("", round(1000 * start_s), history.wall_ms(), history.wall_ms(), outages=100)
    return combine(query, {"n1": await history.part(query)}, history.definitions)


def play(history, clock: SettableClock, letters: str) -> None:
    """Run `web` every 5 s, except at `-`."""
    for letter in letters:
        if letter != "-":
            history.record_check(run_of("web", {"h": Status.HEALTHY, "u": Status.UNHEALTHY}[letter]))
        clock.elapsed_s += 5


async def durations_s(history) -> tuple[float, float, float, float]:
    (web,) = (await report_of(history, NOW_S)).subjects
    return web.available_s, web.down_s, web.maintenance_s, web.unobserved_s


async def test_ninety_days_equal_an_independent_calculation(tmp_path: Path) -> None:
    generated = GeneratedHistory(3, NOW_S)
    await generated.record(tmp_path)
    history = started_history(tmp_path, SettableClock(NOW_S), tuple(generated.timelines), objective="99.5%")
    for days in (1, 30, 91):
        report = await report_of(history, NOW_S - days * 86400)
        assert generated.differences([asdict(subject) for subject in report.subjects], NOW_S - days * 86400) == []
    await history.close()


async def test_hang_counts_from_the_start_of_its_run(tmp_path: Path) -> None:
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"])
    play(history, clock, "h-")
    history.record_check(replace(run_of("web", Status.UNHEALTHY), last=Result(Status.UNHEALTHY, "no response", 5.0, causes=("timeout",))))
    play(history, clock, "h")
    assert await durations_s(history) == (10, 5, 0, 0)
    await history.close()


async def test_frozen_agent_has_observed_nothing(tmp_path: Path) -> None:
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"])
    play(history, clock, "hh" + "-" * 12)
    assert await durations_s(history) == (10, 0, 0, 60)
    play(history, clock, "h-h")
    assert await durations_s(history) == (25, 0, 0, 60)
    await history.close()


@pytest.mark.parametrize(("before", "expected_s"), [("hu", (5, 15, 10, 0)), ("hh", (10, 0, 20, 0)), ("-u", (0, 0, 25, 5))])
async def test_silence_does_not_end_an_outage_unless_the_agent_has_only_just_started(tmp_path: Path, before: str, expected_s) -> None:
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"], lambda: ["web"] if clock.elapsed_s else [])
    play(history, clock, before)
    history.follow_silences()
    play(history, clock, "uuhu")
    assert await durations_s(history) == expected_s
    await history.close()


@pytest.mark.parametrize(("stopped_s", "outages"), [(30, [(25, True)]), (3600, [(15, True), (10, False)])])
async def test_outage_continues_across_a_short_restart(tmp_path: Path, stopped_s: int, outages: list) -> None:
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"])
    play(history, clock, "huu")
    await history.save(WAIT_LIMIT_S)
    await history.close()
    clock.elapsed_s += stopped_s
    history = started_history(tmp_path, clock, ["web"])
    first_failure = run_of("web", Status.UNHEALTHY)
    history.record_check(replace(first_failure, verdict=RiseFall(1, 2).step(Status.UNHEALTHY)))
    play(history, clock, "-uu")
    report = await report_of(history, NOW_S)
    assert [(outage.down_s, outage.is_ongoing) for outage in report.outages] == outages
    assert [(web.outages, web.unknown_s, web.unobserved_s) for web in report.subjects] == [(len(outages), 0, stopped_s)]
    await history.close()


async def test_a_year_on_a_wrong_clock_deletes_no_history(tmp_path: Path) -> None:
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"])
    for step_s in (0, 365 * 86400, -365 * 86400):
        clock.wall_at_zero_s += step_s
        play(history, clock, "hu")
        await history.save(WAIT_LIMIT_S)
    assert await durations_s(history) == (10, 10, 0, 10)
    await history.close()


async def test_history_of_the_last_release_is_imported_once(tmp_path: Path) -> None:
    (tmp_path / "check-history").write_bytes(zlib.decompress(base64.b85decode(RELEASED_HISTORY)))
    for _ in range(2):
        history = started_history(tmp_path, SettableClock(NOW_S), ["web"])
        (web,) = (await report_of(history, NOW_S - 5400)).subjects
        assert (web.available_s, web.down_s, web.unknown_s, web.unobserved_s, web.outages) == (3480, 240, 60, 1620, 1)
        assert await history.day("web") == Day(696 / 756, "-" * 44 + "hud-", (*[None] * 44, 0.25, 0.5, 1.0, None))
        await history.close()


async def test_history_of_removed_checks_is_deleted_only_by_age(tmp_path: Path) -> None:
    clock = SettableClock(NOW_S)
    down_s = []
    for absent_days in (92, 94, 0):
        history = started_history(tmp_path, clock, ["web"])
        play(history, clock, "u")
        down_s.append((await durations_s(history))[1])
        await history.save(WAIT_LIMIT_S)
        await history.close()
        clock.elapsed_s += absent_days * 86400
        for names in ([f"c{number}" for number in range(30)], ["other"]):
            history = started_history(tmp_path, clock, names)
            await history.save(WAIT_LIMIT_S)
            await history.close()
    assert down_s == [5, 10, 5]


@pytest.mark.parametrize("seed", range(5))
async def test_each_run_counts_and_only_verdicts_are_listed(tmp_path: Path, seed: int) -> None:
    random = Random(seed)  # noqa: S311 - test data
    letters = "".join(random.choice(("h", "u", "hh", "uu", "h" * 70, "huu" * 30)) for _ in range(100))
    clock = SettableClock(NOW_S)
    history = started_history(tmp_path, clock, ["web"])
    verdict = RiseFall(rise=2, fall=3)
    for letter in letters:
        run = run_of("web", Status.HEALTHY if letter == "h" else Status.UNHEALTHY)
        verdict = verdict.step(run.status)
        history.record_check(replace(run, verdict=verdict))
        clock.elapsed_s += 5
        if random.random() < 0.003:
            await history.save(WAIT_LIMIT_S)
    await history.save(WAIT_LIMIT_S)
    await history.close()
    history = started_history(tmp_path, clock, ["web"])
    assert await durations_s(history) == (5 * letters.count("h"), 5 * letters.count("u"), 0, 0)
    expected = [(NOW_S + 5 * match.start(), 5 * match[0].count("u")) for match in re.finditer("uuu(h?u)*", letters)]
    assert [(outage.start_wall_s, outage.down_s) for outage in (await report_of(history, NOW_S)).outages] == expected[::-1]
    await history.close()


def test_single_failures_do_not_displace_outages() -> None:
    step_ms = DAY_MS // 288
    spans = [Span(number * step_ms, (number + 1) * step_ms, step_ms - 5000, 0, 5000, 0, 0) for number in range(90 * 288)]
    outages = spans[100::288] = [span_of(State.UNHEALTHY, span.start_ms, span.end_ms, "timeout", "no response") for span in spans[100::288]]
    compacted = compact(compact(spans, 250), 250)
    assert [span for span in compacted if span.outages] == outages
    assert sum(span.unhealthy_ms for span in compacted) == sum(span.unhealthy_ms for span in spans)
    assert len(compacted) <= 250 + 3 * 90


async def test_any_damage_leaves_a_working_history(tmp_path: Path) -> None:
    await GeneratedHistory(1, NOW_S).record(tmp_path)
    file = tmp_path / FILE_NAME
    content = file.read_bytes()
    random = Random(1)  # noqa: S311 - test data
    set_aside = 0
    for _ in range(40):
        offset = random.choice((random.randrange(100), random.randrange(3000, 4096), random.randrange(len(content))))
        file.write_bytes(content[:offset] + random.choice((b"", random.randbytes(8) + content[offset + 8 :])))
        clock = SettableClock(NOW_S)
        history = started_history(tmp_path, clock, ["check-0", "web"])
        await report_of(history, NOW_S - 90 * 86400)
        play(history, clock, "hu")
        for _ in range(2):
            await history.save(WAIT_LIMIT_S)
        await history.close()
        history = started_history(tmp_path, clock, ["web"])
        assert await durations_s(history) == (5, 5, 0, 0), offset
        await history.close()
        set_aside += any(copy.unlink() is None for copy in tmp_path.glob("*.damaged"))
    assert set_aside >= 20


@pytest.mark.parametrize("kind", ["directory", "newer"])
async def test_unusable_file_is_left_alone_and_named_in_the_report(tmp_path: Path, kind: str) -> None:
    if kind == "directory":
        (tmp_path / FILE_NAME).mkdir()
    else:
        with closing(sqlite3.connect(tmp_path / FILE_NAME)) as database:
            database.execute("PRAGMA user_version = 2")
    clock = SettableClock(NOW_S)
    with capture_logs() as logged:
        history = started_history(tmp_path, clock, ["web"])
        play(history, clock, "hu")
        await history.close()
    assert [entry["event"] for entry in logged] == ["checks.history_not_saved"]
    assert [FILE_NAME in problem for problem in (await report_of(started_history(tmp_path, clock, ["web"]), NOW_S)).problems] == [True]
    assert [path.name for path in tmp_path.iterdir()] == [FILE_NAME]


@pytest.mark.parametrize("count", [2, pytest.param(500, marks=[pytest.mark.extended, pytest.mark.timeout(600)])])
def test_flapping_checks_keep_their_totals_for_ninety_days_in_a_bounded_file(tmp_path: Path, count: int) -> None:
    """Each check fails at midnight and seven more times a day, with the longest texts."""
    subjects = [Subject("check", f"{number:063}") for number in range(500)]
    store = Store(tmp_path, {}, 0)
    step_ms = DAY_MS // 16
    texts = ("c" * MAX_CAUSE_BYTES, "m" * MAX_NOTE_BYTES)
    for day in range(1, 140):
        starts_ms = range(day * DAY_MS - step_ms // 2, (day + 1) * DAY_MS - step_ms // 2, 2 * step_ms)
        spans = [span_of(State.UNHEALTHY, start_ms, start_ms + step_ms, *texts) for start_ms in starts_ms]
        spans += [span_of(State.HEALTHY, start_ms + step_ms, start_ms + 2 * step_ms) for start_ms in starts_ms]
        store.save(Changes([(subject, span) for subject in subjects[:count] for span in spans], (), {}, frozenset(subjects), 0))
    query = UptimeQuery("", 49 * DAY_MS, 139 * DAY_MS, 139 * DAY_MS)
    (check,) = node_part("n1", query, {subjects[0]: Definition()}, store.read(subjects[:1], query.start_ms, query.end_ms)).checks
    assert (check.available_s, check.down_s, check.unobserved_s, check.outages) == (45 * 86400, 45 * 86400, 0, 90 * 8 + 1)
    assert (tmp_path / FILE_NAME).stat().st_size <= 120_000 + count * 95_000
