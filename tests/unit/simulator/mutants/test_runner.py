import pytest

from tests.simulator.directed import catalogue as directed
from tests.simulator.directed.schedule import DirectedSchedule
from tests.simulator.mutants import runner
from tests.simulator.mutants.catalogue import MUTANTS, MutantSearchResult
from tests.simulator.phases import RunResult
from tests.simulator.report import MutantResult

FIRST = next(mutant for mutant in MUTANTS if mutant.schedule is not None)
SECOND = next(mutant for mutant in MUTANTS if mutant.schedule not in {None, FIRST.schedule})


def catch_only_first(mutant: object, seeds: range) -> MutantSearchResult:
    name = getattr(mutant, "name", "")
    invariant = getattr(mutant, "invariant", "")
    is_caught = name == FIRST.name
    return MutantSearchResult(name, invariant, 3 if is_caught else len(seeds), seeds[2] if is_caught else None)


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # those threads are pytest's, and the workers do not use them
def test_each_mutant_is_reported_with_its_number_of_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "search_for_violation", catch_only_first)
    results: list[MutantResult] = []
    assert runner.check_all_mutants(results.append, 2, first_seed=7, max_runs=50, names=[FIRST.name, SECOND.name])
    results.sort(key=lambda result: not result.caught)
    assert [(result.name, result.caught, result.runs, result.seed) for result in results] == [
        (FIRST.name, True, 3, 9),
        (SECOND.name, False, 50, None),
    ]
    assert results[0].invariant == FIRST.invariant


def test_unmodified_agent_is_run_on_the_schedules_that_caught_a_mutant(monkeypatch: pytest.MonkeyPatch) -> None:
    def run_schedule(schedule: DirectedSchedule, seed: int) -> RunResult:
        is_broken = schedule.name == FIRST.schedule
        return RunResult(seed, "one-history" if is_broken else None, "why", 2.0, None, 0, 0, 0, needs_operator=False)

    monkeypatch.setattr(directed, "run_schedule", run_schedule)
    caught = [MutantResult(item.name, item.invariant, caught=True, runs=1, seed=4, sentence="") for item in (FIRST, SECOND)]
    survived = MutantResult(FIRST.name, FIRST.invariant, caught=False, runs=9, seed=None, sentence="")
    failed = runner.unmutated_failures([*caught, survived], 1)
    assert [(item.seed, item.invariant, item.sentence) for item in failed] == [(4, "one-history", f"{FIRST.schedule}, with all rules: why")]
