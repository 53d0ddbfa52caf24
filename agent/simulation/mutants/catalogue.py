"""Mutants remove or weaken one safety rule at a time, which shows that the simulator can detect its absence.

A mutant names the invariant that must break without its rule, and the schedules in which it does: random seeds, or a directed schedule
where the rule matters in few worlds only. The whole agent passes the same schedules (tests/simulation). One that survives is a fault or an
invariant that the simulator lacks.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from agent.simulation import run
from agent.simulation.directed import catalogue as directed
from agent.simulation.mutants import (
    engines,
    fences,
    forced,
    late,
    lease,
    orders,
    pauses,
    promises,
    promotions,
    restarts,
    restores,
    service,
    shutdowns,
    sites,
    strict,
)
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.world import Ending

MOST_RUNS = 2000
"""In so many runs each mutant has to be caught."""

_MODULES = (
    lease,
    promises,
    forced,
    fences,
    service,
    engines,
    late,
    restarts,
    promotions,
    pauses,
    orders,
    restores,
    shutdowns,
    sites,
    strict,
)
MUTANTS = tuple(value for module in _MODULES for value in vars(module).values() if isinstance(value, Mutant))
BY_NAME = {mutant.name: mutant for mutant in MUTANTS}


@dataclass(frozen=True, slots=True)
class Hunted:
    """The result for one mutant. `seed` is the run that violated its invariant, or None if it survived all `runs`.

    `others`: runs in which another invariant broke: the mutant was noticed, but not as it was foretold.
    """

    mutant: str
    invariant: str
    runs: int
    seed: int | None
    sentence: str = ""
    others: tuple[str, ...] = ()

    @property
    def is_caught(self) -> bool:
        return self.seed is not None


def try_once(mutant: Mutant, seed: int) -> Ending:
    """One run without the rule. Inside `run.quiet`."""
    with mutant.apply():
        return play(mutant, seed)


def play(mutant: Mutant, seed: int) -> Ending:
    """One run in which it would show, with all rules that there are at the moment. Inside `run.quiet`."""
    if mutant.schedule is not None:
        return directed.perform(directed.BY_NAME[mutant.schedule], seed)
    return run.run(run.draw(seed, engine=mutant.engine))


def hunt(mutant: Mutant, seeds: Iterable[int]) -> Hunted:
    """Run until its invariant breaks. Inside `run.quiet`; nothing of it is left in this process."""
    runs = 0
    others = list[str]()
    for seed in seeds:
        runs += 1
        ending = try_once(mutant, seed)
        if ending.broken == mutant.invariant:
            return Hunted(mutant.name, mutant.invariant, runs, seed, ending.sentence, tuple(others))
        if ending.broken is not None:
            others.append(ending.broken)
    return Hunted(mutant.name, mutant.invariant, runs, None, others=tuple(others))
