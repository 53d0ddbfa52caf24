"""Executes one run, with logging and automatic garbage collection turned off.

An unexpected exception in the agent ends its run like a violated invariant (`no-error`). It never ends the whole search.
"""

from __future__ import annotations

import contextlib
import gc
import logging
import sys
import time
import traceback
from collections.abc import Iterator
from dataclasses import dataclass, replace

import structlog

from agent.decision.lease import RATE_ERROR
from agent.simulation import faults
from agent.simulation import plan as plans
from agent.simulation.disasters import with_disaster
from agent.simulation.engines import EngineName, turned
from agent.simulation.plan import Plan
from agent.simulation.site_faults import with_sites
from agent.simulation.world import Ending, World

NO_ERROR = "no-error"
"""An additional invariant: no task of the agent ends with an unexpected exception."""


@dataclass(frozen=True, slots=True)
class Timed:
    """The result of a run, and its CPU time."""

    ending: Ending
    cpu_s: float


@contextlib.contextmanager
def quiet() -> Iterator[None]:
    """Prepare the process for runs: turn off logging, warnings about abandoned coroutines, and automatic garbage collection."""
    log = structlog.get_config()
    hook = sys.unraisablehook
    collects = gc.isenabled()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    sys.unraisablehook = _say_nothing
    gc.collect()
    gc.freeze()
    gc.disable()
    try:
        yield
    finally:
        gc.collect()
        gc.unfreeze()
        if collects:
            gc.enable()
        sys.unraisablehook = hook
        structlog.configure(**log)


def _say_nothing(_: object) -> None:
    """Ignore the errors from a killed agent's coroutines, which never finish."""


def draw(seed: int, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Plan:
    """Return the plan of a seed, drawn from all kinds of fault. `drift` is the largest error of a clock's rate, as a fraction."""
    return turned(with_sites(with_disaster(plans.draw(seed, faults.KINDS, drift))), engine)


def perform(world: World, *, heals: bool = True) -> Ending:
    """Run the world; without `heals`, only until the faults end. Call it inside `quiet`.

    An exception from the agent's code is returned as a result too.
    """
    try:
        return world.run(heals=heals)
    except Exception as error:  # noqa: BLE001 - any exception is a finding
        return _ending_of_bug(world, error)


def run(plan: Plan, *, heals: bool = True) -> Ending:
    """Run a plan without a trace, and free its memory afterwards. Call it inside `quiet`."""
    ending = perform(World(plan), heals=heals)
    gc.collect()
    return ending


def run_seed(seed: int, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Timed:
    """Run one seed, and measure its CPU time. Call it inside `quiet`."""
    began_s = time.process_time()
    ending = run(draw(seed, drift, engine))
    return Timed(ending, time.process_time() - began_s)


def run_traced(plan: Plan) -> tuple[World, Ending]:
    """Run a plan with a trace, and return the final world and the result. Call it inside `quiet`."""
    world = World(plan, keeps_trace=True)
    ending = perform(world)
    return world, replace(ending, trace=tuple(world.trace))


def _ending_of_bug(world: World, error: Exception) -> Ending:
    where = traceback.extract_tb(error.__traceback__)[-1]
    place = "/".join(where.filename.split("/")[-3:])
    return Ending(
        seed=world.plan.seed,
        broken=NO_ERROR,
        sentence=f"{type(error).__name__}: {error} ({place}, line {where.lineno}, {where.name})",
        at_s=world.now_s,
        healed_s=None,
        promotions=world.invariants.promotions,
        takeovers=world.invariants.takeovers,
        events=0,
        needs_person=world.needs_person,
    )
