"""Executes one run, with logging and automatic garbage collection turned off.

An unexpected exception in the agent ends its run like a violated invariant (`no-error`). It never ends the whole search.
"""

import contextlib
import gc
import logging
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

import structlog

from agent.decision.lease import RATE_ERROR
from tests.simulator import faults, phases
from tests.simulator import plan as plans
from tests.simulator.disasters import with_disaster
from tests.simulator.engines import EngineName, with_engine, with_held_replies
from tests.simulator.phases import RunResult
from tests.simulator.plan import CoordinatorName, Plan, with_coordinator, with_idle_periods, with_lost_writes, with_short_histories
from tests.simulator.preconditions import with_failed_preconditions
from tests.simulator.site_faults import with_sites
from tests.simulator.world import World

NO_ERROR = "no-error"
"""An additional invariant: no task of the agent ends with an unexpected exception."""


@dataclass(frozen=True, slots=True)
class TimedResult:
    """The result of a run, and its CPU time."""

    result: RunResult
    cpu_s: float


@contextlib.contextmanager
def quiet() -> Iterator[None]:
    """Prepare the process for runs: turn off logging, warnings about abandoned coroutines, and automatic garbage collection.

    Existing objects are excluded from garbage collection permanently, so that entering again does not scan them.
    """
    log_config = structlog.get_config()
    hook = sys.unraisablehook
    was_gc_enabled = gc.isenabled()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    sys.unraisablehook = _ignore_unraisable
    gc.collect()
    gc.freeze()
    gc.disable()
    try:
        yield
    finally:
        gc.collect()
        if was_gc_enabled:
            gc.enable()
        sys.unraisablehook = hook
        structlog.configure(**log_config)


def _ignore_unraisable(_: object) -> None:
    """Ignore the errors from a killed agent's coroutines, which never finish."""


def draw(
    seed: int, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES, coordinator: CoordinatorName | None = None
) -> Plan:
    """Generate the random simulation plan for a seed, choosing from all kinds of fault.

    `drift` is the largest error of a clock's rate, as a fraction. Without `coordinator`, the seed chooses one.
    """
    plan = with_failed_preconditions(with_sites(with_disaster(plans.draw(seed, faults.KINDS, drift))))
    plan = with_held_replies(with_engine(plan, engine))
    return with_coordinator(with_idle_periods(with_lost_writes(with_short_histories(plan))), coordinator)


def run_world(world: World, *, heals: bool = True) -> RunResult:
    """Run the simulation, and return its result.

    Without `heals`, stop when the faults end instead of waiting for the group to recover. An exception from the agent's code is also
    returned as a result. Call it inside `quiet`.
    """
    try:
        return phases.run(world, heals=heals)
    except Exception as error:  # noqa: BLE001 - any exception is a finding
        return _result_of_exception(world, error)


def run(plan: Plan, *, heals: bool = True) -> RunResult:
    """Run a plan without a trace, and free its memory afterwards. Call it inside `quiet`."""
    result = run_world(World(plan), heals=heals)
    gc.collect()
    return result


def run_seed(seed: int, draw_plan: Callable[[int], Plan] = draw) -> TimedResult:
    """Run one seed, and measure its CPU time. Call it inside `quiet`."""
    started_s = time.process_time()
    result = run(draw_plan(seed))
    return TimedResult(result, time.process_time() - started_s)


def run_traced(plan: Plan) -> tuple[World, RunResult]:
    """Run a plan with a trace, and return the final world and the result. Call it inside `quiet`."""
    world = World(plan, keeps_trace=True)
    result = run_world(world)
    return world, replace(result, trace=tuple(world.trace))


def _result_of_exception(world: World, error: Exception) -> RunResult:
    frame = traceback.extract_tb(error.__traceback__)[-1]
    path = "/".join(frame.filename.split("/")[-3:])
    return RunResult(
        seed=world.plan.seed,
        violation=NO_ERROR,
        sentence=f"{type(error).__name__}: {error} ({path}, line {frame.lineno}, {frame.name})",
        at_s=world.now_s,
        healed_s=None,
        promotions=world.invariants.promotions,
        takeovers=world.invariants.takeovers,
        events=0,
        needs_operator=world.needs_operator,
    )
