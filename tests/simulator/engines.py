"""The engine-specific parts of a simulation: the server, its adapter, replication, and the random choices of a plan.

All engines share everything else: hosts, clocks, network, Consul, faults, watchdogs and the agent's own code.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import StrEnum
from random import Random

from agent.decision.group import Durability
from tests.simulator import dataless_service, redis
from tests.simulator.host import Host
from tests.simulator.plan import Plan
from tests.simulator.postgres import Database
from tests.simulator.replication import Replication
from tests.simulator.service import SimulatedService

HELD_SHARE = 0.7


class EngineName(StrEnum):
    """The engines that can be simulated."""

    POSTGRES = "postgres"
    REDIS = "redis"
    SERVICE = "service"


@dataclass(frozen=True, slots=True)
class EngineParts:
    """The simulated components of an engine. With `has_data`, a promotion starts a new timeline."""

    database: Callable[[Host], Database]
    service: type[SimulatedService]
    replication: type[Replication]
    has_data: bool = True


POSTGRES = EngineParts(Database, SimulatedService, Replication)
REDIS = EngineParts(redis.RedisServer, redis.SimulatedRedisAdapter, redis.RedisReplication)
SERVICE_ON_LEADER = EngineParts(
    dataless_service.LeaderOnlyService, dataless_service.LeaderOnlyAdapter, dataless_service.NoReplication, has_data=False
)
SERVICE_EVERYWHERE = EngineParts(
    dataless_service.EverywhereService, dataless_service.EverywhereAdapter, dataless_service.NoReplication, has_data=False
)


def engine_parts(plan: Plan) -> EngineParts:
    """Return the simulated components for the plan's engine."""
    if plan.spec.engine == EngineName.SERVICE:
        return SERVICE_EVERYWHERE if plan.runs_everywhere else SERVICE_ON_LEADER
    return REDIS if plan.spec.engine == EngineName.REDIS else POSTGRES


def with_engine(plan: Plan, engine: EngineName) -> Plan:
    """Return the simulation plan converted to another engine.

    The faults and their times are unchanged. The settings that are specific to the engine are chosen at random.
    """
    if engine is EngineName.POSTGRES:
        return plan
    rng = Random(f"{engine.value} {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    plan = replace(plan, runs_before=None)
    spec = replace(plan.spec, engine=engine.value, durability=Durability.ASYNC, is_strict=False)
    if engine is EngineName.REDIS:
        plan = replace(plan, saves_every_s=rng.choice((None, 2.0, 10.0)), appends=rng.random() < 0.4)
        if rng.random() >= 0.3 or spec.active_site is not None:
            return replace(plan, spec=spec)
        return replace(plan, spec=replace(spec, durability=Durability.SYNC, keeps_confirmed_writes=True), cannot_hold=tuple(spec.members))
    if rng.random() < 0.5:
        return replace(plan, spec=spec)
    # It has no port that the kernel fence could close.
    return replace(plan, spec=spec, runs_everywhere=True, has_vip=True, has_kernel_layer=False)


def with_held_replies(plan: Plan) -> Plan:
    """Return a plan whose Redis may have `sync`, by default or written out, on hosts that can hold replies."""
    rng = Random(f"held replies {plan.seed}")  # noqa: S311 - a simulation is seeded, not secret
    if plan.spec.engine != EngineName.REDIS or plan.spec.active_site is not None or rng.random() >= HELD_SHARE:
        return plan
    is_strict = plan.spec.keeps_confirmed_writes and rng.random() < 0.5
    cannot_hold = (rng.choice(tuple(plan.spec.members)),) if not is_strict and rng.random() < 0.15 else ()
    spec = replace(plan.spec, durability=Durability.SYNC, is_strict=is_strict)
    return replace(plan, spec=spec, cannot_hold=cannot_hold, appends=plan.appends or rng.random() < 0.6)
