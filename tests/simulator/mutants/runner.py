"""Runs the mutants (catalogue.py) in parallel processes, and counts the runs until each violates its invariant.

A surviving mutant means that the simulator lacks a fault or an invariant.
"""

import functools
from collections.abc import Callable, Sequence
from contextlib import closing

from tests.simulator.mutants.catalogue import BY_NAME, MAX_RUNS, MUTANTS, run_seed_for, search_for_violation
from tests.simulator.pool import parallel_map
from tests.simulator.report import FailedRun, MutantResult


def check_all_mutants(
    on_result: Callable[[MutantResult], None],
    jobs: int,
    *,
    first_seed: int = 0,
    max_runs: int = MAX_RUNS,
    names: Sequence[str] | None = None,
) -> bool:
    """Test the mutants, and call `on_result` as each finishes. Return False if Ctrl-C interrupted it. Call it inside `run.quiet`."""
    selected = [mutant.name for mutant in MUTANTS] if names is None else names
    try:
        with closing(parallel_map(functools.partial(check_mutant, first_seed=first_seed, max_runs=max_runs), selected, jobs)) as results:
            for result in results:
                on_result(result)
    except KeyboardInterrupt:
        return False
    return True


def unmutated_failures(results: Sequence[MutantResult], jobs: int) -> list[FailedRun]:
    """Run each seed that caught a mutant again without the mutation, and return the runs that fail.

    The result must be empty. Call it inside `run.quiet`.
    """
    caught = [result for result in results if result.seed is not None]
    with closing(parallel_map(_run_unmutated, caught, jobs)) as failures:
        failed = [failure for failure in failures if failure is not None]
    return sorted(failed, key=lambda failure: (failure.sentence, failure.seed))


def _run_unmutated(result: MutantResult) -> FailedRun | None:
    seed = result.seed or 0
    mutant = BY_NAME[result.name]
    run_result = run_seed_for(mutant, seed)
    if run_result.violation is None:
        return None
    return FailedRun(
        seed, run_result.violation, round(run_result.at_s, 3), f"{mutant.schedule or 'the seed'}, with all rules: {run_result.sentence}"
    )


def check_mutant(name: str, *, first_seed: int = 0, max_runs: int = MAX_RUNS) -> MutantResult:
    """Test one mutant, given its name. Call it inside `run.quiet`."""
    mutant = BY_NAME[name]
    search = search_for_violation(mutant, range(first_seed, first_seed + max_runs))
    return MutantResult(name, mutant.invariant, search.is_caught, search.runs, search.seed, mutant.sentence)
