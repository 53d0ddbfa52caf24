"""The judge of the agents' statements finds a late promise and a false obstacle, and nothing else."""

import pytest

from tests.lab.measurement.downtime import Gap
from tests.lab.measurement.promises import Statement, broken_promises, false_obstacles

pytestmark = pytest.mark.extended
GAP = Gap(100.0, 106.0, 6.0, 6.0)


@pytest.mark.parametrize(("length", "count"), [("8 s", 0), ("11 s", 1), ("2 min", 1)])
def test_promise_is_broken_once_the_outage_has_outlasted_a_failover(length, count):
    statement = Statement(0.0, "h2", f"main: WRITE OUTAGE for {length}; h1 is down. No action is needed yet")
    assert len(list(broken_promises([statement, statement], 5.0))) == count


@pytest.mark.parametrize(
    ("steps", "end_s", "count"),
    [([(99.9, 100.1)], 200.0, 1), ([(99.9, 100.1), (104.0, 104.1)], 200.0, 0), ([(99.9, 100.1)], 105.0, 0)],
    ids=["succeeds", "is repaired", "has not ended"],
)
def test_obstacle_is_false_if_the_failover_succeeds_without_a_further_step(steps, end_s, count):
    statement = Statement(103.0, "h2", "main: WRITE OUTAGE for 3 s; h1 is down. Failover is blocked; no failover candidate")
    assert len(list(false_obstacles([statement], [GAP], steps, end_s))) == count
