from __future__ import annotations

from dataclasses import replace

import pytest

from agent.simulation import run
from agent.simulation.invariants import INVARIANT_NAMES
from agent.simulation.mutants import catalogue as mutants
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.world import RunResult

ANY = mutants.MUTANTS[0]


def ending(seed: int, broken: str | None) -> RunResult:
    return RunResult(seed, broken, "why", 1.0, None, 0, 0, 0, needs_operator=False)


def hunted(monkeypatch: pytest.MonkeyPatch, broken: dict[int, str]) -> mutants.MutantSearchResult:
    monkeypatch.setattr(mutants, "run_mutated", lambda _, seed: ending(seed, broken.get(seed)))
    mutant: Mutant = replace(ANY, invariant="single-writer")
    return mutants.search_for_violation(mutant, range(10, 20))


def test_a_hunt_ends_when_the_own_invariant_breaks(monkeypatch: pytest.MonkeyPatch) -> None:
    found = hunted(monkeypatch, {11: "single-vip", 13: "single-writer", 14: "single-writer"})
    assert (found.is_caught, found.runs, found.seed, found.other_violations) == (True, 4, 13, ("single-vip",))


def test_another_invariant_is_no_catch(monkeypatch: pytest.MonkeyPatch) -> None:
    found = hunted(monkeypatch, {11: "single-vip"})
    assert (found.is_caught, found.runs, found.seed) == (False, 10, None)


def test_each_names_an_invariant_that_there_is() -> None:
    assert {mutant.invariant for mutant in mutants.MUTANTS} <= {*INVARIANT_NAMES, run.NO_ERROR}


@pytest.mark.parametrize("mutant", mutants.MUTANTS, ids=lambda mutant: mutant.name)
def test_each_can_be_applied_and_taken_back(mutant: Mutant) -> None:
    """The second application finds its target only if the first one was reverted."""
    for _ in range(2):
        with mutant.apply():
            """The mutant is active here."""
