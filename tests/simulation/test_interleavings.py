"""Explores every order of the steps of two members, with and without a witness.

No order violates an invariant, and removing a safety rule causes a violation within a few steps.
"""

import sys
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from tests.simulation import ordering_mutants
from tests.simulator.mutants import failsafe as mutants_promises
from tests.simulator.mutants import lease as mutants_lease
from tests.simulator.stepped.initial_state import BY_NAME
from tests.simulator.stepped.interleavings import CONFIGURATIONS, Configuration, ExplorationResult, explore

pytestmark = pytest.mark.extended

MAX_STATES = 12_000
"""The limit for each configuration in these tests. The simulator's `--interleavings` can explore more."""
STEPS_PER_MEMBER = 8

MUTANT_CASES = (
    (ordering_mutants.promise_marked_after_disk_write, "vote against promise", "vote-or-promise"),
    (ordering_mutants.vote_marked_after_disk_write, "vote against promise", "vote-or-promise"),
    (mutants_promises.acknowledges_despite_vote.apply, "vote against promise", "vote-or-promise"),
    (mutants_promises.acknowledgement_is_ignored.apply, "vote against promise", "vote-or-promise"),
    (mutants_lease.no_fence_budget.apply, "taking over", "single-writer"),
    (mutants_lease.no_drift_margin.apply, "taking over", "single-writer"),
    (mutants_lease.no_vote_index.apply, "taking over, with a witness", "quorate-action"),
)


def format_result(result: ExplorationResult) -> str:
    coverage = "everything" if result.is_complete else f"every schedule of {result.depth} steps"
    return f"{result.configuration}: {coverage}; {result.states} states, {result.transitions} steps taken, deepest {dict(result.steps)}"


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=lambda configuration: configuration.name)
def test_no_order_of_steps_violates_an_invariant(configuration: Configuration) -> None:
    result = explore(configuration, MAX_STATES)
    sys.stdout.write(f"{format_result(result)}\n")
    assert result.violation is None, "\n".join(("", result.violation.sentence, *result.violation.schedule))
    assert result.is_complete or result.states > MAX_STATES


def test_exploration_reaches_eight_steps_for_each_of_two_members() -> None:
    result = explore(BY_NAME["taking over"], 8 * MAX_STATES)
    assert result.depth >= 2 * STEPS_PER_MEMBER
    assert min(result.steps.values()) >= STEPS_PER_MEMBER, format_result(result)


@pytest.mark.parametrize(("mutant", "configuration", "invariant"), MUTANT_CASES, ids=[mutant.__name__ for mutant, _, _ in MUTANT_CASES])
def test_removing_a_safety_rule_causes_a_violation(
    mutant: Callable[[], AbstractContextManager[None]], configuration: str, invariant: str
) -> None:
    with mutant():
        result = explore(BY_NAME[configuration], MAX_STATES)
    assert result.violation is not None
    assert result.violation.invariant == invariant
    assert len(result.violation.schedule) <= result.depth + 1


def test_exploration_is_deterministic() -> None:
    first, second = (explore(BY_NAME["vote against promise"], 2000) for _ in range(2))
    assert (first.states, first.transitions, first.steps) == (second.states, second.transitions, second.steps)
