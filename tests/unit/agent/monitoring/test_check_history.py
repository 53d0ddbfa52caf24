from __future__ import annotations

from pathlib import Path
from random import Random

import pytest
from structlog.testing import capture_logs

from agent.monitoring.check_history import MAGIC, PERIOD_S, PERIODS, CheckHistory, Day, day_of, decode
from agent.monitoring.history_file import FILE_NAME, HistoryFile
from agent.toolkit.clock import SystemClock
from checks.base import Status

NOW_S = 1_800_000_000.0


def history_of(*runs):
    history = CheckHistory()
    history.track(["web"], {})
    for status, latency_s, periods_ago in runs:
        history.record("web", status, latency_s, NOW_S - periods_ago * PERIOD_S)
    return history


def test_daily_history_shows_the_worst_status_and_mean_latency_of_each_period() -> None:
    history = history_of(
        (Status.UNHEALTHY, 2.0, PERIODS),
        (Status.HEALTHY, 0.25, PERIODS - 1),
        (Status.UNKNOWN, 9.0, 2),
        (Status.DEGRADED, 0.5, 1),
        (Status.HEALTHY, 0.5, 0),
        (Status.UNHEALTHY, 1.5, 0),
        (Status.UNKNOWN, 9.0, 0),
    )
    assert day_of(history.ring("web"), NOW_S) == Day(0.5, "h" + "-" * 44 + "?du", (0.25, *[None] * 45, 0.5, 1.0))


@pytest.mark.parametrize("shift_s", [PERIODS * PERIOD_S, -PERIOD_S])
def test_runs_outside_the_last_day_do_not_count(shift_s: float) -> None:
    assert day_of(history_of((Status.HEALTHY, 0.1, 0)).ring("web"), NOW_S + shift_s) == Day(None, "-" * PERIODS, (None,) * PERIODS)


def test_history_file_size_does_not_depend_on_the_number_of_check_runs() -> None:
    month = ((Status.HEALTHY, 0.1, periods_ago) for periods_ago in range(30 * PERIODS, 0, -1))
    busy = history_of(*month, *[(Status.HEALTHY, 0.125, 0)] * 70_000)
    assert len(busy.encode()) == len(history_of().encode()) == len(MAGIC) + 784 + 4
    assert day_of(busy.ring("web"), NOW_S).latencies_s[-1] == 0.125


def test_truncated_or_corrupt_history_file_is_rejected() -> None:
    content = history_of((Status.HEALTHY, 0.1, 0)).encode()
    random = Random(1)  # noqa: S311 - test data
    assert decode(content)
    for _ in range(300):
        offset = random.randrange(len(content))
        assert decode(content[:offset]) is None
        assert decode(content[:offset] + bytes([content[offset] ^ random.randrange(1, 256)]) + content[offset + 1 :]) is None


async def test_the_history_survives_a_restart_except_for_removed_checks(tmp_path: Path) -> None:
    days = []
    for names in (["web", "old"], ["web"], ["old", "web"]):
        file = HistoryFile(tmp_path, SystemClock())
        await file.track(names)
        days.append({name: day_of(file.history.ring(name), NOW_S).availability_ratio for name in names})
        for name in names:
            file.history.record(name, Status.HEALTHY if len(days) == 1 else Status.UNHEALTHY, 0.1, NOW_S)
        await file.close()
    assert days == [{"web": None, "old": None}, {"web": 1.0}, {"old": None, "web": 0.5}]


async def test_an_unusable_file_causes_only_warnings(tmp_path: Path) -> None:
    (tmp_path / FILE_NAME).mkdir()
    with capture_logs() as logged:
        file = HistoryFile(tmp_path, SystemClock())
        await file.track(["web"])
        file.history.record("web", Status.HEALTHY, 0.1, NOW_S)
        await file.close()
    assert [entry["event"] for entry in logged] == ["checks.history_lost", "checks.history_not_saved"]
    assert day_of(file.history.ring("web"), NOW_S).availability_ratio == 1.0
