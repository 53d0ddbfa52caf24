"""Runs the mutants (catalogue.py) in parallel processes, and counts the runs until each violates its invariant.

A surviving mutant means that the simulator lacks a fault or an invariant.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence
from contextlib import closing

from agent.simulation.mutants.catalogue import BY_NAME, MOST_RUNS, MUTANTS, hunt, play
from agent.simulation.pool import spread
from agent.simulation.report import Failed, MutantResult


def hunt_all(
    told: Callable[[MutantResult], None], jobs: int, *, first: int = 0, most: int = MOST_RUNS, names: Sequence[str] | None = None
) -> bool:
    """Test the mutants, and call `on_result` as each finishes. Return False if Ctrl-C interrupted it. Call it inside `run.quiet`."""
    wanted = [mutant.name for mutant in MUTANTS] if names is None else names
    try:
        with closing(spread(functools.partial(hunt_one, first=first, most=most), wanted, jobs)) as results:
            for result in results:
                told(result)
    except KeyboardInterrupt:
        return False
    return True


def failures_of_the_whole(results: Sequence[MutantResult], jobs: int) -> list[Failed]:
    """Repeat each run that caught a mutant with the unmodified agent, and return the failures, of which there must be none.

    Call it inside `run.quiet`.
    """
    caught = [result for result in results if result.seed is not None]
    with closing(spread(_whole, caught, jobs)) as endings:
        failed = [each for each in endings if each is not None]
    return sorted(failed, key=lambda each: (each.sentence, each.seed))


def _whole(result: MutantResult) -> Failed | None:
    seed = result.seed or 0
    mutant = BY_NAME[result.name]
    ending = play(mutant, seed)
    if ending.broken is None:
        return None
    return Failed(seed, ending.broken, round(ending.at_s, 3), f"{mutant.schedule or 'the seed'}, with all rules: {ending.sentence}")


def hunt_one(name: str, *, first: int = 0, most: int = MOST_RUNS) -> MutantResult:
    """Test one mutant, given its name. Call it inside `run.quiet`."""
    mutant = BY_NAME[name]
    hunted = hunt(mutant, range(first, first + most))
    return MutantResult(name, mutant.invariant, hunted.is_caught, hunted.runs, hunted.seed, mutant.sentence)
