"""Runs a range of seeds on all cores, until they are finished or the search is stopped.

What is found is the same whatever the number of processes; only the time it takes is another.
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
"""How far it is, and after how many seconds."""


@dataclass(frozen=True, slots=True)
class Found:
    """The result of a search. `is_whole` is false if it was interrupted."""

    tally: Tally
    seconds: float
    is_whole: bool


def search(seeds: range, jobs: int, told: ProgressCallback, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Found:
    """Run them all. A Ctrl-C ends it with what was done so far. Inside `quiet`."""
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
    """A failed seed made small; None: it does not fail again, which only happens when a run is not its seed's alone. Inside `quiet`."""
    return shrink_plan(run.draw(seed, drift, engine))


def shrink_plan(plan: Plan) -> Shrunk | None:
    """A plan that fails made small; None: it does not fail. Inside `quiet`."""
    ending = run.run(plan)
    return None if ending.broken is None else shrink(plan, ending)
