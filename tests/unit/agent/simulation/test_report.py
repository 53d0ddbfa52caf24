from __future__ import annotations

from agent.simulation.report import MAX_KEPT_FAILURES, RunTotals
from agent.simulation.run import TimedResult
from agent.simulation.world import RunResult


def ended(seed: int, *, broken: str | None = None, healed_s: float | None = None, needs_person: bool = False) -> TimedResult:
    return TimedResult(RunResult(seed, broken, "why" if broken else "", 10.0, healed_s, 2, 1, 100, needs_person), 0.5)


def test_everything_is_counted() -> None:
    tally = RunTotals()
    for timed in (ended(1, healed_s=1.0), ended(2, broken="single-writer"), ended(3, needs_person=True)):
        tally.add(timed)
    assert (tally.runs, tally.violations, tally.needs_operator) == (3, 1, 1)
    assert (tally.promotions, tally.takeovers, tally.events) == (6, 3, 300)
    assert tally.violations_by_invariant() == {"single-writer": 1}
    assert tally.runs_per_core_s == 2.0
    assert [(each.seed, each.invariant, each.sentence) for each in tally.failed] == [(2, "single-writer", "why")]


def test_the_order_in_which_runs_end_changes_nothing() -> None:
    runs = [ended(seed, broken="one-history" if seed % 3 == 0 else None, healed_s=seed / 10) for seed in range(600)]
    first = RunTotals()
    other = RunTotals()
    for timed in runs:
        first.add(timed)
    for timed in sorted(runs, key=lambda each: each.result.seed * 7919 % 600):
        other.add(timed)
    assert first == other
    assert [each.seed for each in first.failed] == list(range(0, 3 * MAX_KEPT_FAILURES, 3))
    assert first.violations == 200
