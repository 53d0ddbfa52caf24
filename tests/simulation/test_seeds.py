"""Two hundred worlds with Postgres, each of its own seed: no invariant breaks. With those of test_engines.py they are three hundred.

A failure comes with its plan made smaller and the end of its trace.
"""

from __future__ import annotations

import pytest

from agent.simulation import run
from tests.simulation.failing import complaint

RUNS = 200
SMOKE = 20
PART = 30
PARTS = tuple(range(first, min(first + PART, RUNS)) for first in range(SMOKE, RUNS, PART))
"""Each part is a test, so that all cores have something to do."""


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
