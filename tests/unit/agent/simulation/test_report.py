from __future__ import annotations

from agent.simulation.report import MAX_KEPT_FAILURES, RunTotals
from agent.simulation.run import TimedResult
from agent.simulation.world import RunResult


def timed_result(seed: int, *, violation: str | None = None, healed_s: float | None = None, needs_operator: bool = False) -> TimedResult:
    return TimedResult(RunResult(seed, violation, "why" if violation else "", 10.0, healed_s, 2, 1, 100, needs_operator), 0.5)


def test_totals_count_runs_violations_promotions_and_speed() -> None:
    totals = RunTotals()
    for timed in (timed_result(1, healed_s=1.0), timed_result(2, violation="single-writer"), timed_result(3, needs_operator=True)):
        totals.add(timed)
    assert (totals.runs, totals.violations, totals.needs_operator) == (3, 1, 1)
    assert (totals.promotions, totals.takeovers, totals.events) == (6, 3, 300)
    assert totals.violations_by_invariant() == {"single-writer": 1}
    assert totals.runs_per_core_s == 2.0
    assert [(failure.seed, failure.invariant, failure.sentence) for failure in totals.failed] == [(2, "single-writer", "why")]


def test_totals_do_not_depend_on_the_order_of_the_runs() -> None:
    runs = [timed_result(seed, violation="one-history" if seed % 3 == 0 else None, healed_s=seed / 10) for seed in range(600)]
    first = RunTotals()
    shuffled = RunTotals()
    for timed in runs:
        first.add(timed)
    for timed in sorted(runs, key=lambda item: item.result.seed * 7919 % 600):
        shuffled.add(timed)
    assert first == shuffled
    assert [item.seed for item in first.failed] == list(range(0, 3 * MAX_KEPT_FAILURES, 3))
    assert first.violations == 200
