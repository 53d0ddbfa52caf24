"""Directed schedules. In each, a single rule prevents a split brain or a lost write. Each schedule runs in many variants.

A schedule is a story with a name, the family that it belongs to, the world that it needs, and its moves (stage.py). Its seed draws the
offsets, so that it stays dangerous when the rules' own times change. The agent passes them all; a mutant names the one in which its rule
matters.
"""

from __future__ import annotations

import gc

from agent.simulation import (
    directed_beginnings,
    directed_data,
    directed_edits,
    directed_fences,
    directed_heirs,
    directed_late,
    directed_lease,
    directed_orders,
    directed_pauses,
    directed_promises,
    directed_redis,
    directed_restarts,
    directed_restores,
    directed_shutdowns,
    directed_sites,
    directed_strict,
    run,
)
from agent.simulation.schedule import Directed
from agent.simulation.stage import play
from agent.simulation.world import Ending, World

SCHEDULES: tuple[Directed, ...] = (
    *directed_lease.SCHEDULES,
    *directed_promises.SCHEDULES,
    *directed_fences.SCHEDULES,
    *directed_data.SCHEDULES,
    *directed_redis.SCHEDULES,
    *directed_edits.SCHEDULES,
    *directed_late.SCHEDULES,
    *directed_restarts.SCHEDULES,
    *directed_heirs.SCHEDULES,
    *directed_beginnings.SCHEDULES,
    *directed_pauses.SCHEDULES,
    *directed_orders.SCHEDULES,
    *directed_restores.SCHEDULES,
    *directed_shutdowns.SCHEDULES,
    *directed_sites.SCHEDULES,
    *directed_strict.SCHEDULES,
)
BY_NAME = {directed.name: directed for directed in SCHEDULES}


def perform(directed: Directed, seed: int) -> Ending:
    """One variant. Inside `run.quiet`."""
    ending = run.perform(world_of(directed, seed))
    gc.collect()
    return ending


def world_of(directed: Directed, seed: int, *, keeps_trace: bool = False) -> World:
    return play(directed.plan(seed), directed.moves, seed, keeps_trace=keeps_trace)
