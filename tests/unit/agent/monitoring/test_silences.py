"""Silences on a real local coordinator, with a clock that the tests move."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.silences import KEY
from agent.coordination.watch import Then
from agent.monitoring.silences import MAX_SILENCES, Silences
from agent.reporting.events import EventLog
from agent.toolkit.errors import ConfigurationError, RequestRefused
from tests.unit.agent.node_harness import ShiftedClock

CHECKS = "checks:\n" + "".join(f"  web-{number}: {{type: tcp, address: '127.0.0.1:1'}}\n" for number in range(MAX_SILENCES + 1))
WINDOW = "maintenance_windows:\n  night: {schedule: '30 23 * * *', timezone: Europe/Berlin, duration: 1h, checks: ['web-[12]']}\n"


@pytest.fixture
def clock() -> ShiftedClock:
    return ShiftedClock()


@pytest.fixture
async def silences(tmp_path: Path, clock: ShiftedClock) -> AsyncIterator[Silences]:
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", clock)
    silences = Silences(clock, coordinator, EventLog(clock, structlog.get_logger()))
    silences.reconfigure(parse(CHECKS, "f", {}))
    await silences._task
    yield silences
    await silences.stop()
    await coordinator.close()


def silenced(silences: Silences) -> list[str]:
    return [silence.check for silence in silences.active()]


async def test_new_silence_replaces_the_previous_one_of_its_check_and_each_expires(silences: Silences, clock: ShiftedClock) -> None:
    await silences.start(["web-1", "web-2"], 3600, "anna", "")
    await silences.start(["web-2"], 60, "ben", "")
    assert silenced(silences) == ["web-1", "web-2"]
    clock.shift_s = 61
    assert silenced(silences) == ["web-1"]
    clock.shift_s = 3601
    assert silenced(silences) == []


async def test_window_follows_its_time_zone_across_midnight_and_recurs(silences: Silences, clock: ShiftedClock) -> None:
    silences.reconfigure(parse(CHECKS + WINDOW, "f", {}))
    expected = {"01-10T22:29": False, "01-10T22:30": True, "01-10T23:29": True, "01-10T23:31": False, "07-10T21:31": True}
    for time, is_silenced in expected.items():
        clock.shift_s += datetime.fromisoformat(f"2030-{time}:01").replace(tzinfo=UTC).timestamp() - clock.wall_s()
        assert silenced(silences) == (["web-1", "web-2"] if is_silenced else []), time


async def test_unknown_check_or_one_silence_too_many_changes_nothing(silences: Silences, clock: ShiftedClock) -> None:
    with pytest.raises(RequestRefused):
        await silences.start(["web-1", "wbe-2"], 60, "anna", "")
    assert silenced(silences) == []
    for number in range(MAX_SILENCES):
        await silences.start([f"web-{number}"], 60, "anna", "")
    with pytest.raises(RequestRefused):
        await silences.start([f"web-{MAX_SILENCES}"], 60, "anna", "")
    clock.shift_s = 61
    await silences.start([f"web-{MAX_SILENCES}"], 60, "anna", "")
    assert silenced(silences) == [f"web-{MAX_SILENCES}"]


@pytest.mark.parametrize(
    ("addition", "location"),
    [
        ("maintenance_windows:\n  n: {schedule: '0 3 * * *', duration: 1h, checks: [wbe]}", "f:4: maintenance_windows.n.checks[0]:"),
        ("maintenance_windows:\n  n: {schedule: nightly, duration: 1h, checks: [web]}", "f:4: maintenance_windows.n.schedule:"),
        ("  db: {type: tcp, address: 'db:1', labels: {severity: low}}", "f:3: checks.db.labels.severity:"),
        ("  db: {type: tcp, address: 'db:1', labels: {my-team: a}}", "f:3: checks.db.labels.my-team:"),
        ("  db: {type: tcp, address: 'db:1', labels: [a]}", "f:3: checks.db.labels:"),
        (
            "  job: {type: heartbeat, period: 1h, token: 0123456789abcdef}\nnodes: {a: {}, b: {api: 'b:1'}}\ncoordination: {consul: {}}",
            "f:3: checks.job:",
        ),
    ],
)
def test_bad_window_label_or_heartbeat_is_reported_with_its_line(addition: str, location: str) -> None:
    with pytest.raises(ConfigurationError) as error:
        parse(f"checks:\n  web: {{type: tcp, address: 'web:1'}}\n{addition}\n", "f", {})
    assert [problem[: len(location)] for problem in error.value.problems] == [location]


async def test_read_that_began_before_a_silence_does_not_end_it(silences: Silences) -> None:
    before = await silences._coordinator.read(KEY, 5)
    await silences.start(["web-1"], 60, "anna", "")
    assert await silences._on_snapshot(before) is Then.READ
    assert silenced(silences) == ["web-1"]
