"""The shipped expressions agree with the model, and the scores count what they claim to."""

import numpy as np
import pytest

from tests.forecasts import model
from tests.forecasts.evaluation import alert_expression, firing, prometheus_with_series
from tests.forecasts.scoring import Score
from tests.forecasts.series import BEGIN, DAY, END, HOUR, KINDS, LENGTH, Generator
from tests.plugins.left_out import require_part


@pytest.mark.extended
@pytest.mark.slow
def test_prometheus_and_the_python_model_fire_alerts_at_the_same_samples() -> None:
    generator = Generator(seed=1)
    free = generator.headroom(KINDS, rows_per_kind=3)
    (latency, _) = generator.latency(12)
    with prometheus_with_series(require_part("Prometheus"), require_part("promtool"), free, latency) as prometheus:
        actual = firing(prometheus, alert_expression("QuorateRunsOut"), len(free))
        actual["slower"] = firing(prometheus, alert_expression("QuorateCheckSlower"), len(latency))[""]
    for name, expected in (model.runs_out(free) | {"slower": model.is_slower(latency)}).items():
        assert expected[:, BEGIN:END].any(), name
        np.testing.assert_array_equal(actual[name][:, BEGIN:], expected[:, BEGIN:END], name)


@pytest.mark.parametrize(
    ("runs_out", "hours_before", "expected"),
    [
        (True, [10, 5], Score(true_warnings=1, events=1, leads_h=[10])),
        (True, [73, 2], Score(true_warnings=1, false_warnings=1, events=1, leads_h=[2])),
        (True, [0.5], Score(true_warnings=1, events=1)),
        (True, [-1], Score(events=1)),
        (False, [10, 2], Score(false_warnings=2, healthy=1, false_on_healthy=2)),
    ],
)
def test_exhaustion_counts_as_detected_only_after_a_correct_and_timely_warning(
    runs_out: bool, hours_before: list[float], expected: Score
) -> None:
    at = END - DAY
    free = np.ones((1, LENGTH))
    fires = np.zeros((1, END), bool)
    score = Score()
    free[0, at:] = not runs_out
    fires[0, [at - int(hours * HOUR) for hours in hours_before]] = True
    score.add_exhaustions(free, fires)
    assert score == expected
