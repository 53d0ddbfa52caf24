"""Runs a range of seeds on all cores, until they are finished or the search is stopped.

The number of processes affects only the duration, not the results.
"""

import functools
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from tests.simulator import run
from tests.simulator.plan import Plan
from tests.simulator.pool import parallel_map
from tests.simulator.report import RunTotals
from tests.simulator.shrink import ShrinkResult, shrink

ProgressCallback = Callable[[RunTotals, float], None]
"""Called after each run with the totals so far and the elapsed seconds."""


@dataclass(frozen=True, slots=True)
class SearchResult:
    """The result of a search. `is_complete` is false if it was interrupted."""

    totals: RunTotals
    seconds: float
    is_complete: bool


def search(seeds: range, jobs: int, on_progress: ProgressCallback, draw_plan: Callable[[int], Plan]) -> SearchResult:
    """Run all seeds. After Ctrl-C, return the results so far. Call it inside `quiet`."""
    totals = RunTotals()
    started_s = time.monotonic()
    is_complete = True
    try:
        with closing(parallel_map(functools.partial(run.run_seed, draw_plan=draw_plan), seeds, jobs)) as results:
            for timed in results:
                totals.add(timed)
                on_progress(totals, time.monotonic() - started_s)
    except KeyboardInterrupt:
        is_complete = False
    return SearchResult(totals, time.monotonic() - started_s, is_complete)


def shrink_plan(plan: Plan) -> ShrinkResult | None:
    """Shrink a failing plan, or return None if it does not fail. Call it inside `quiet`."""
    result = run.run(plan)
    return None if result.violation is None else shrink(plan, result)
