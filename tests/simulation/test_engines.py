"""Random runs with the other engines: Redis, which can lose data, and a stateless service. No invariant may be violated."""

import pytest

from tests.simulation.failure_report import failure_report
from tests.simulator import run
from tests.simulator.engines import EngineName

SMOKE_RUNS = 1
RUNS = 50
BATCH_SIZE = 15
OTHER_ENGINES = (EngineName.REDIS, EngineName.SERVICE)
BATCHES = tuple(range(first, min(first + BATCH_SIZE, RUNS)) for first in range(SMOKE_RUNS, RUNS, BATCH_SIZE))


def assert_no_violation(engine: EngineName, seeds: range) -> None:
    with run.quiet():
        for seed in seeds:
            if (report := failure_report(run.draw(seed, engine=engine))) is not None:
                pytest.fail(report, pytrace=False)


@pytest.mark.parametrize("engine", OTHER_ENGINES)
def test_first_seeds_violate_no_invariant(engine: EngineName) -> None:
    assert_no_violation(engine, range(SMOKE_RUNS))


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("seeds", BATCHES, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
@pytest.mark.parametrize("engine", OTHER_ENGINES)
def test_remaining_seeds_violate_no_invariant(engine: EngineName, seeds: range) -> None:
    assert_no_violation(engine, seeds)


@pytest.mark.extended
@pytest.mark.parametrize("engine", OTHER_ENGINES)
def test_runs_include_takeovers_and_promotions(engine: EngineName) -> None:
    """Without changes of leader the other tests would prove nothing."""
    with run.quiet():
        results = [run.run(run.draw(seed, engine=engine)) for seed in range(8)]
    assert sum(result.takeovers for result in results) > 8
    assert sum(result.promotions for result in results) > 16
