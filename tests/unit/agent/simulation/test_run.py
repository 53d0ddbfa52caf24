from __future__ import annotations

import gc
import sys

import pytest
import structlog

from agent.simulation import run
from agent.simulation.run import NO_ERROR
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import plan_of


def test_what_stands_around_runs_is_put_back() -> None:
    log = structlog.get_config()
    hook = sys.unraisablehook
    collects = gc.isenabled()
    with run.quiet():
        assert not gc.isenabled()
        assert sys.unraisablehook is not None
    assert (structlog.get_config(), sys.unraisablehook, gc.isenabled()) == (log, hook, collects)


def test_a_bug_is_an_ending_with_its_place(monkeypatch: pytest.MonkeyPatch) -> None:
    def bug(_: World) -> None:
        raise KeyError("x")

    monkeypatch.setattr(World, "is_healthy", bug)
    ending = run.run(plan_of(faults_s=1.0))
    assert ending.violation == NO_ERROR
    assert ending.sentence.startswith("KeyError: 'x' (")
    assert "in bug" in ending.sentence or "bug)" in ending.sentence


def test_a_trace_comes_with_the_world_that_made_it() -> None:
    world, ending = run.run_traced(plan_of(faults_s=1.0))
    assert ending.trace == tuple(world.trace)
    assert ending.trace[-1].event == "HEALED" or any(line.event == "HEALED" for line in ending.trace)


def test_a_seed_costs_time() -> None:
    timed = run.run_seed(3)
    assert timed.result.seed == 3
    assert timed.cpu_s > 0
