"""Runs a range of seeds on all cores, until they are finished or the search is stopped.

The number of processes affects only the duration, not the results.
"""

from __future__ import annotations

import functools
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from agent.decision.lease import RATE_ERROR
from agent.simulation import run
from agent.simulation.engines import EngineName
from agent.simulation.plan import Plan
from agent.simulation.pool import spread
from agent.simulation.report import Tally
from agent.simulation.shrink import Shrunk, shrink

ProgressCallback = Callable[[Tally, float], None]
"""Called after each run with the totals so far and the elapsed seconds."""


@dataclass(frozen=True, slots=True)
class Found:
    """The result of a search. `is_complete` is false if it was interrupted."""

    tally: Tally
    seconds: float
    is_whole: bool


def search(seeds: range, jobs: int, told: ProgressCallback, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Found:
    """Run all seeds. After Ctrl-C, return the results so far. Call it inside `quiet`."""
    tally = Tally()
    began_s = time.monotonic()
    is_whole = True
    try:
        with closing(spread(functools.partial(run.run_seed, drift=drift, engine=engine), seeds, jobs)) as endings:
            for timed in endings:
                tally.add(timed)
                told(tally, time.monotonic() - began_s)
    except KeyboardInterrupt:
        is_whole = False
    return Found(tally, time.monotonic() - began_s, is_whole)


def shrink_seed(seed: int, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Shrunk | None:
    """Shrink the plan of a failed seed. Call it inside `quiet`.

    Return None if it does not fail again, which means that the run was not deterministic.
    """
    return shrink_plan(run.draw(seed, drift, engine))


def shrink_plan(plan: Plan) -> Shrunk | None:
    """Shrink a failing plan, or return None if it does not fail. Call it inside `quiet`."""
    ending = run.run(plan)
    return None if ending.broken is None else shrink(plan, ending)
