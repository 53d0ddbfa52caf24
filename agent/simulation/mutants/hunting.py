"""Runs the mutants (catalogue.py) in parallel processes, and counts the runs until each violates its invariant.

One that survives means that a fault or an invariant is missing in the simulator.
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
    """Tell of each hunt as it ends; whether it came to all of them (False: a Ctrl-C). `first`: the first seed. Inside `run.quiet`."""
    wanted = [mutant.name for mutant in MUTANTS] if names is None else names
    try:
        with closing(spread(functools.partial(hunt_one, first=first, most=most), wanted, jobs)) as results:
            for result in results:
                told(result)
    except KeyboardInterrupt:
        return False
    return True


def failures_of_the_whole(results: Sequence[MutantResult], jobs: int) -> list[Failed]:
    """Where the agent with all of its rules fails in a run in which a mutant was caught: it must in none. Inside `run.quiet`."""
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
    """One mutant by its name. Inside `run.quiet`."""
    mutant = BY_NAME[name]
    hunted = hunt(mutant, range(first, first + most))
    return MutantResult(name, mutant.invariant, hunted.is_caught, hunted.runs, hunted.seed, mutant.sentence)
