"""Directed schedules. In each, a single rule prevents a split brain or a lost write. Each schedule runs in many variants.

A schedule has a name, a plan for its world, and a script (scenario.py). The seed varies the timing, so that the schedule
still hits the critical moment when the rules' timeouts change. The unmodified agent passes every schedule. A mutant names the schedule in
which its rule matters.
"""

import gc

from tests.simulator import run
from tests.simulator.directed import (
    adoption,
    bypass,
    data,
    delayed_requests,
    failsafe,
    fences,
    handovers,
    held_replies,
    lease,
    lost_writes,
    old_commits,
    orders,
    pauses,
    preconditions,
    promotions,
    reconfiguration,
    recoveries,
    redis,
    redis_handovers,
    restarts,
    restores,
    shutdowns,
    sites,
    stalls,
    strict,
    stuck_shutdowns,
    suspensions,
)
from tests.simulator.directed.scenario import start_script
from tests.simulator.directed.schedule import DirectedSchedule
from tests.simulator.phases import RunResult
from tests.simulator.world import World

_MODULES = (
    lease,
    failsafe,
    fences,
    data,
    handovers,
    redis,
    redis_handovers,
    reconfiguration,
    delayed_requests,
    restarts,
    promotions,
    adoption,
    bypass,
    pauses,
    preconditions,
    orders,
    recoveries,
    restores,
    shutdowns,
    sites,
    stalls,
    strict,
    suspensions,
    old_commits,
    lost_writes,
    stuck_shutdowns,
    held_replies,
)
SCHEDULES = tuple(value for module in _MODULES for value in vars(module).values() if isinstance(value, DirectedSchedule))
BY_NAME = {directed.name: directed for directed in SCHEDULES}


def run_schedule(schedule: DirectedSchedule, seed: int) -> RunResult:
    """Run one variant of a schedule. Call it inside `run.quiet`."""
    result = run.run_world(build_world(schedule, seed))
    gc.collect()
    return result


def build_world(schedule: DirectedSchedule, seed: int, *, keeps_trace: bool = False) -> World:
    return start_script(schedule.plan(seed), schedule.script, seed, keeps_trace=keeps_trace)
