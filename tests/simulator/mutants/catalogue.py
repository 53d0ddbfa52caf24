"""Mutants remove or weaken one safety rule at a time, which shows that the simulator can detect its absence.

A mutant names the invariant that must be violated without its rule, and the runs that expose it: random seeds, or a directed schedule if
the rule rarely matters. The unmodified agent passes the same runs (tests/simulation). A surviving mutant means that the simulator lacks a
fault or an invariant.

The mutants run with voters that vote early. No safety rule may rely on late votes, which would hide the absence of several.
"""

from collections.abc import Iterable
from contextlib import nullcontext
from dataclasses import dataclass

from tests.simulator import run
from tests.simulator.directed import catalogue as directed
from tests.simulator.mutants import (
    bypass,
    delayed_requests,
    engines,
    failsafe,
    fences,
    forced,
    handovers,
    held_replies,
    lease,
    lost_writes,
    old_commits,
    orders,
    pauses,
    preconditions,
    promotions,
    recoveries,
    restarts,
    restores,
    service,
    shutdowns,
    sites,
    stalls,
    strict,
    stuck_shutdowns,
    suspensions,
)
from tests.simulator.mutants.mutant import Mutant
from tests.simulator.phases import RunResult

MAX_RUNS = 2000
"""Each mutant must be caught within this many runs."""

_MODULES = (
    lease,
    failsafe,
    forced,
    fences,
    service,
    engines,
    delayed_requests,
    restarts,
    promotions,
    handovers,
    pauses,
    preconditions,
    orders,
    recoveries,
    bypass,
    restores,
    shutdowns,
    sites,
    stalls,
    strict,
    suspensions,
    old_commits,
    lost_writes,
    stuck_shutdowns,
    held_replies,
)
MUTANTS = tuple(value for module in _MODULES for value in vars(module).values() if isinstance(value, Mutant))
BY_NAME = {mutant.name: mutant for mutant in MUTANTS}
EARLY_VOTES = stalls.voters_vote_before_the_deadline


@dataclass(frozen=True, slots=True)
class MutantSearchResult:
    """The result for one mutant. `seed` is the run that violated its invariant, or None if it survived all `runs`.

    `other_violations` lists the other invariants that runs violated. They show an effect of the mutant, but not the expected one.
    """

    mutant: str
    invariant: str
    runs: int
    seed: int | None
    sentence: str = ""
    other_violations: tuple[str, ...] = ()

    @property
    def is_caught(self) -> bool:
        return self.seed is not None


def run_mutated(mutant: Mutant, seed: int) -> RunResult:
    """Run one seed with the mutant applied. Call it inside `run.quiet`."""
    with mutant.apply():
        return run_seed_for(mutant, seed)


def run_seed_for(mutant: Mutant, seed: int) -> RunResult:
    """Run one seed of the mutant's schedule or engine, without applying the mutant. Call it inside `run.quiet`."""
    with nullcontext() if mutant is EARLY_VOTES else EARLY_VOTES.apply():
        if mutant.schedule is not None:
            return directed.run_schedule(directed.BY_NAME[mutant.schedule], seed)
        return run.run(run.draw(seed, engine=mutant.engine))


def search_for_violation(mutant: Mutant, seeds: Iterable[int]) -> MutantSearchResult:
    """Run seeds until the mutant violates its invariant. The patch is removed after each run. Call it inside `run.quiet`."""
    runs = 0
    other_violations = list[str]()
    for seed in seeds:
        runs += 1
        result = run_mutated(mutant, seed)
        if result.violation == mutant.invariant:
            return MutantSearchResult(mutant.name, mutant.invariant, runs, seed, result.sentence, tuple(other_violations))
        if result.violation is not None:
            other_violations.append(result.violation)
    return MutantSearchResult(mutant.name, mutant.invariant, runs, None, other_violations=tuple(other_violations))
