"""Removing a safety rule violates the invariant that its mutant names, and the unmodified agent passes the same directed schedules.

caught.json records the seed that last caught each mutant (`python -m tests.simulation.caught` updates it). That seed is tried first, so one
run is usually enough. If it no longer works after a change of rules or faults, the test searches up to the documented number of runs.
"""

import json
from contextlib import nullcontext
from dataclasses import replace

import pytest

from tests.simulation.caught import CAUGHT_SEEDS_FILE
from tests.simulation.failure_report import format_world
from tests.simulator import run
from tests.simulator.directed import catalogue as directed
from tests.simulator.directed.schedule import DirectedSchedule
from tests.simulator.mutants import catalogue as mutants
from tests.simulator.mutants import runner
from tests.simulator.mutants.mutant import Mutant
from tests.simulator.plan import SessionEnd

CAUGHT_SEEDS: dict[str, int] = json.loads(CAUGHT_SEEDS_FILE.read_text())
SMOKE_MUTANTS = tuple(mutant for mutant in mutants.MUTANTS if CAUGHT_SEEDS.get(mutant.name) == 0)[1:4]
SMOKE_SCHEDULES = {
    *("holder-cut-off", "agent-gone", "frozen-with-its-watchdog", "promised-then-cut", "vote-of-an-older-epoch"),
    *("forced-out-behind-a-cut", "forced-out-then-replaced", "forced-out-unfenced", "promised-one-lost", "redis-file-stale"),
}
"""The schedules of `make test`: the main ways to a split brain or a lost write."""


def assert_caught(mutant: Mutant) -> None:
    with run.quiet():
        seed = CAUGHT_SEEDS.get(mutant.name)
        if seed is None or mutants.run_mutated(mutant, seed).violation != mutant.invariant:
            seed = runner.check_mutant(mutant.name).seed
        if seed is None:
            pytest.fail(f"{mutant.name} survived: {mutant.sentence} {mutant.invariant} should have broken", pytrace=False)
        assert mutants.run_seed_for(mutant, seed).violation is None, f"seed {seed} fails without the mutation too"


@pytest.mark.parametrize("mutant", SMOKE_MUTANTS, ids=lambda mutant: mutant.name)
def test_some_mutants_are_caught_by_the_first_seed(mutant: Mutant) -> None:
    assert_caught(mutant)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("mutant", [mutant for mutant in mutants.MUTANTS if mutant not in SMOKE_MUTANTS], ids=lambda mutant: mutant.name)
def test_every_mutant_is_caught(mutant: Mutant) -> None:
    assert_caught(mutant)


@pytest.mark.parametrize("votes_early", [False, pytest.param(True, marks=pytest.mark.extended)], ids=["current votes", "early votes"])
@pytest.mark.parametrize(
    "schedule",
    [
        pytest.param(schedule, id=name, marks=() if name in SMOKE_SCHEDULES else pytest.mark.extended)
        for name, schedule in directed.BY_NAME.items()
    ],
)
def test_unmodified_agent_passes_each_directed_schedule(schedule: DirectedSchedule, votes_early: bool) -> None:
    with run.quiet(), mutants.EARLY_VOTES.apply() if votes_early and schedule.name != mutants.EARLY_VOTES.schedule else nullcontext():
        assert_passes(schedule)


@pytest.mark.extended
@pytest.mark.parametrize("schedule", directed.SCHEDULES, ids=lambda schedule: schedule.name)
def test_each_directed_schedule_passes_with_permanent_sessions_and_a_bumped_revision(schedule: DirectedSchedule) -> None:
    with run.quiet():
        assert_passes(
            replace(schedule, plan=lambda seed: replace(schedule.plan(seed), session_end=SessionEnd.NOTHING, bumps_revision=True))
        )


def assert_passes(schedule: DirectedSchedule) -> None:
    world = directed.build_world(schedule, 0, keeps_trace=True)
    result = run.run_world(world)
    if result.violation is not None:
        summary = f"{schedule.name} ({schedule.sentence}): {result.violation}: {result.sentence}"
        pytest.fail(f"{summary}\n\n{format_world(world)}", pytrace=False)


def test_there_are_at_least_thirty_distinct_mutants() -> None:
    assert len(mutants.MUTANTS) >= 30
    assert len(mutants.BY_NAME) == len(mutants.MUTANTS)
    assert len({mutant.sentence for mutant in mutants.MUTANTS}) == len(mutants.MUTANTS)
    assert all(mutant.schedule is None or mutant.schedule in directed.BY_NAME for mutant in mutants.MUTANTS)


def test_recorded_seeds_and_chosen_schedules_refer_only_to_existing_names() -> None:
    assert set(CAUGHT_SEEDS) <= set(mutants.BY_NAME)
    assert set(directed.BY_NAME) >= SMOKE_SCHEDULES
