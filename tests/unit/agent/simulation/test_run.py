from __future__ import annotations

import gc
import sys

import pytest
import structlog

from agent.simulation import run
from agent.simulation.run import NO_ERROR
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import plan_of


def test_quiet_context_restores_logging_hooks_and_garbage_collection_on_exit() -> None:
    log_config = structlog.get_config()
    hook = sys.unraisablehook
    was_gc_enabled = gc.isenabled()
    with run.quiet():
        assert not gc.isenabled()
        assert sys.unraisablehook is not None
    assert (structlog.get_config(), sys.unraisablehook, gc.isenabled()) == (log_config, hook, was_gc_enabled)


def test_unexpected_exception_ends_the_run_and_reports_its_location(monkeypatch: pytest.MonkeyPatch) -> None:
    def bug(_: World) -> None:
        raise KeyError("x")

    monkeypatch.setattr(World, "is_healthy", bug)
    result = run.run(plan_of(faults_s=1.0))
    assert result.violation == NO_ERROR
    assert result.sentence.startswith("KeyError: 'x' (")
    assert "in bug" in result.sentence or "bug)" in result.sentence


def test_traced_run_returns_the_world_and_its_trace() -> None:
    world, result = run.run_traced(plan_of(faults_s=1.0))
    assert result.trace == tuple(world.trace)
    assert result.trace[-1].event == "HEALED" or any(line.event == "HEALED" for line in result.trace)


def test_run_seed_reports_the_cpu_time() -> None:
    timed = run.run_seed(3)
    assert timed.result.seed == 3
    assert timed.cpu_s > 0
