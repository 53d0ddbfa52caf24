"""Random runs with the other engines: Redis, which can lose data, and a stateless service. No invariant may be violated."""

from __future__ import annotations

import pytest

from agent.simulation import run
from agent.simulation.engines import EngineName
from tests.simulation.failing import complaint

SMOKE = 10
RUNS = 50
PART = 20
OTHERS = (EngineName.REDIS, EngineName.SERVICE)
PARTS = tuple(range(first, first + PART) for first in range(SMOKE, RUNS, PART))


def keep_all(engine: EngineName, seeds: range) -> None:
    with run.quiet():
        for seed in seeds:
            if (found := complaint(run.draw(seed, engine=engine))) is not None:
                pytest.fail(found, pytrace=False)


@pytest.mark.parametrize("engine", OTHERS)
def test_the_first_seeds_break_nothing(engine: EngineName) -> None:
    keep_all(engine, range(SMOKE))


@pytest.mark.slow
@pytest.mark.parametrize("seeds", PARTS, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
@pytest.mark.parametrize("engine", OTHERS)
def test_no_seed_breaks_anything(engine: EngineName, seeds: range) -> None:
    keep_all(engine, seeds)


@pytest.mark.parametrize("engine", OTHERS)
def test_leaders_change_in_them(engine: EngineName) -> None:
    """Without changes of leader the other tests would prove nothing."""
    with run.quiet():
        endings = [run.run(run.draw(seed, engine=engine)) for seed in range(4)]
    assert sum(ending.takeovers for ending in endings) > 4
    assert sum(ending.promotions for ending in endings) > 8
