from dataclasses import replace

import pytest

from tests.simulator import run
from tests.simulator.invariants import DESCRIPTIONS
from tests.simulator.mutants import catalogue as mutants
from tests.simulator.mutants.mutant import Mutant
from tests.simulator.phases import RunResult

ANY_MUTANT = mutants.MUTANTS[0]


def run_result(seed: int, violation: str | None) -> RunResult:
    return RunResult(seed, violation, "why", 1.0, None, 0, 0, 0, needs_operator=False)


def search_with_violations(monkeypatch: pytest.MonkeyPatch, violations: dict[int, str]) -> mutants.MutantSearchResult:
    monkeypatch.setattr(mutants, "run_mutated", lambda _, seed: run_result(seed, violations.get(seed)))
    mutant: Mutant = replace(ANY_MUTANT, invariant="single-writer")
    return mutants.search_for_violation(mutant, range(10, 20))


def test_search_stops_when_the_mutants_own_invariant_is_violated(monkeypatch: pytest.MonkeyPatch) -> None:
    result = search_with_violations(monkeypatch, {11: "single-vip", 13: "single-writer", 14: "single-writer"})
    assert (result.is_caught, result.runs, result.seed, result.other_violations) == (True, 4, 13, ("single-vip",))


def test_violation_of_another_invariant_does_not_catch_the_mutant(monkeypatch: pytest.MonkeyPatch) -> None:
    result = search_with_violations(monkeypatch, {11: "single-vip"})
    assert (result.is_caught, result.runs, result.seed) == (False, 10, None)


def test_every_mutant_names_an_existing_invariant() -> None:
    assert {mutant.invariant for mutant in mutants.MUTANTS} <= {*DESCRIPTIONS, run.NO_ERROR}


@pytest.mark.extended
@pytest.mark.parametrize("mutant", mutants.MUTANTS, ids=lambda mutant: mutant.name)
def test_every_mutant_can_be_applied_and_reverted(mutant: Mutant) -> None:
    """The second application finds its target only if the first one was reverted."""
    for _ in range(2):
        with mutant.apply():
            """The mutant is active here."""
