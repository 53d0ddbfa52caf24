"""Tests the forecast rules and their recording rules on series that are too long to write out for `promtool test rules`."""

import json
import subprocess
from collections.abc import Callable, Mapping
from itertools import accumulate
from pathlib import Path

import pytest

from tests.forecasts.evaluation import rule_groups
from tests.plugins.left_out import require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended]
HOUR = 60
DAY = 24 * 60


def assert_firing(directory: Path, series: Mapping[str, list[float]], step_min: int, expected: Mapping[tuple[int, int], list[str]]) -> None:
    """Assert which checks have an alert in each period. The keys of `expected` are the start and end of a period, in minutes."""
    severity = rule_groups()["quorate-checks"]["rules"][0]
    rules = {"groups": [{"name": "forecasts", "rules": [severity, *rule_groups()["quorate-forecasts"]["rules"]]}]}
    queries = [
        {
            "expr": f"group by (check) (last_over_time(ALERTS[{end - start}m]))",
            "eval_time": f"{end}m",
            "exp_samples": [{"labels": f'{{check="{check}"}}', "value": 1} for check in checks],
        }
        for (start, end), checks in expected.items()
    ]
    inputs = [{"series": name, "values": " ".join(f"{value:.6f}" for value in values)} for name, values in series.items()]
    test = {"interval": f"{step_min}m", "input_series": inputs, "promql_expr_test": queries}
    (directory / "rules.yml").write_text(json.dumps(rules))
    (directory / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "evaluation_interval": f"{step_min}m", "tests": [test]}))
    command = [require_part("promtool"), "test", "rules", directory / "test.yml"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_exhaustion_alert_fires_when_cleanup_stops_but_not_for_cyclic_or_one_time_growth(tmp_path: Path) -> None:
    def sawtooth(minute: int, last_cleanup: int = 14 * DAY) -> float:
        return max(0.5 - 0.4 * (minute - min(minute // DAY * DAY, last_cleanup)) / DAY, 0)

    free: dict[str, Callable[[int], float]] = {
        "sawtooth": sawtooth,
        "cleanup-stopped": lambda minute: sawtooth(minute, last_cleanup=12 * DAY),  # full at 13 days and 6 hours
        "step": lambda minute: 0.5 if minute < 10 * DAY else 0.04,
        "enlarged": lambda minute: 1.05 - 0.1 * minute / DAY if DAY < minute < 9 * DAY else 0.95,
    }
    minutes = range(0, 14 * DAY + 1, 15)
    series = {}
    for check, value_at in free.items():
        series[f'quorate_headroom_ratio{{check="{check}", resource="disk"}}'] = [value_at(minute) for minute in minutes]
        series |= {f'quorate_check_status{{check="{check}", state="{state}"}}': [0] * len(minutes) for state in ("unhealthy", "degraded")}
    expected = {
        (7 * DAY, 9 * DAY): ["enlarged"],
        (9 * DAY + 31, 13 * DAY): [],
        (13 * DAY, 13 * DAY + 2 * HOUR): ["cleanup-stopped"],
        (13 * DAY, 14 * DAY): ["cleanup-stopped"],
    }
    assert_firing(tmp_path, series, 15, expected)


def test_latency_alert_fires_30_minutes_after_latency_triples_but_not_for_a_nightly_slow_hour(tmp_path: Path) -> None:
    slow_from = 2 * DAY + 3 * HOUR
    seconds: dict[str, Callable[[int], float]] = {
        "threefold": lambda minute: 0.06 if minute > slow_from else 0.02,
        "nightly": lambda minute: 0.06 if 3 * HOUR < minute % DAY <= 4 * HOUR else 0.02,
        "still-fast": lambda minute: 0.003 if minute > slow_from else 0.001,
    }
    minutes = range(0, slow_from + 2 * HOUR + 1, 2)
    series = {}
    for check, value_at in seconds.items():
        series[f'quorate_check_duration_seconds_sum{{check="{check}"}}'] = list(accumulate(value_at(minute) for minute in minutes))
        series[f'quorate_check_duration_seconds_count{{check="{check}"}}'] = list(range(1, len(minutes) + 1))
    expected = {(0, slow_from + 30): [], (slow_from + 30, slow_from + 40): ["threefold"], (0, slow_from + 2 * HOUR): ["threefold"]}
    assert_firing(tmp_path, series, 2, expected)
