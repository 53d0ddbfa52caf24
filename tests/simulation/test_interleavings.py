"""Explores every order of the steps of two members, with and without a witness.

No order violates an invariant, and removing a safety rule causes a violation within a few steps.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from agent.simulation.mutants import lease as mutants_lease
from agent.simulation.mutants import promises as mutants_promises
from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.interleavings import CONFIGURATIONS, Configuration, ExplorationResult, explore
from tests.simulation import late_marks

STATES = 12_000
"""The limit for each configuration in these tests. `quorate simulate --interleavings` can explore more."""
STEPS_OF_A_MEMBER = 8

CAUGHT = (
    (late_marks.promise_marked_after_its_disk, "vote against promise", "vote-or-promise"),
    (late_marks.vote_marked_after_its_disk, "vote against promise", "vote-or-promise"),
    (mutants_promises.acknowledges_despite_vote.apply, "vote against promise", "vote-or-promise"),
    (mutants_promises.acknowledgement_is_ignored.apply, "vote against promise", "vote-or-promise"),
    (mutants_lease.no_fence_budget.apply, "taking over", "single-writer"),
    (mutants_lease.no_drift_margin.apply, "taking over", "single-writer"),
    (mutants_lease.no_vote_index.apply, "taking over, with a witness", "quorate-action"),
)


def line(found: ExplorationResult) -> str:
    how = "everything" if found.is_complete else f"every schedule of {found.depth} steps"
    return f"{found.configuration}: {how}; {found.states} states, {found.transitions} steps taken, deepest {dict(found.steps)}"


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=lambda configuration: configuration.name)
def test_no_order_of_steps_breaks_anything(configuration: Configuration) -> None:
    found = explore(configuration, STATES)
    sys.stdout.write(f"{line(found)}\n")
    assert found.violation is None, "\n".join(("", found.violation.sentence, *found.violation.schedule))
    assert found.is_complete or found.states > STATES


def test_eight_steps_of_each_of_two_members_are_reached() -> None:
    found = explore(BY_NAME["taking over"], 4 * STATES)
    assert found.depth >= 2 * STEPS_OF_A_MEMBER
    assert min(found.steps.values()) >= STEPS_OF_A_MEMBER, line(found)


@pytest.mark.parametrize(("rule", "configuration", "invariant"), CAUGHT, ids=[rule.__name__ for rule, _, _ in CAUGHT])
def test_a_rule_taken_away_is_missed(rule: Callable[[], AbstractContextManager[None]], configuration: str, invariant: str) -> None:
    with rule():
        found = explore(BY_NAME[configuration], STATES)
    assert found.violation is not None
    assert found.violation.invariant == invariant
    assert len(found.violation.schedule) <= found.depth + 1


def test_the_same_search_finds_the_same() -> None:
    first, second = (explore(BY_NAME["vote against promise"], 2000) for _ in range(2))
    assert (first.states, first.transitions, first.steps) == (second.states, second.transitions, second.steps)
