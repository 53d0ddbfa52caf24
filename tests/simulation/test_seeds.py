"""Runs 200 seeds with Postgres, none of which may violate an invariant. test_engines.py adds 100 with the other engines.

A failure is reported with its shrunk plan and the end of its trace.
"""

from __future__ import annotations

import pytest

from agent.simulation import run
from tests.simulation.failing import complaint

RUNS = 200
SMOKE = 20
PART = 30
PARTS = tuple(range(first, min(first + PART, RUNS)) for first in range(SMOKE, RUNS, PART))
"""Each batch is a separate test, so that the batches can run in parallel."""


def keep_all(seeds: range) -> None:
    with run.quiet():
        for seed in seeds:
            if (found := complaint(run.draw(seed))) is not None:
                pytest.fail(found, pytrace=False)


def test_the_first_seeds_break_nothing() -> None:
    keep_all(range(SMOKE))


@pytest.mark.slow
@pytest.mark.parametrize("seeds", PARTS, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
def test_no_seed_breaks_anything(seeds: range) -> None:
    keep_all(seeds)
