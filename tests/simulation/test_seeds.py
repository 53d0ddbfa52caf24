"""Runs 200 seeds with Postgres, none of which may violate an invariant. test_engines.py adds 100 with the other engines.

A failure is reported with its shrunk plan and the end of its trace.
"""

import pytest

from tests.simulation.failure_report import failure_report
from tests.simulator import run

RUNS = 200
SMOKE_RUNS = 2
BATCH_SIZE = 30
BATCHES = tuple(range(first, min(first + BATCH_SIZE, RUNS)) for first in range(SMOKE_RUNS, RUNS, BATCH_SIZE))
"""Each batch is a separate test, so that the batches can run in parallel."""


def assert_no_violation(seeds: range) -> None:
    with run.quiet():
        for seed in seeds:
            if (report := failure_report(run.draw(seed))) is not None:
                pytest.fail(report, pytrace=False)


def test_first_seeds_violate_no_invariant() -> None:
    assert_no_violation(range(SMOKE_RUNS))


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("seeds", BATCHES, ids=lambda seeds: f"{seeds[0]}-{seeds[-1]}")
def test_remaining_seeds_violate_no_invariant(seeds: range) -> None:
    assert_no_violation(seeds)
