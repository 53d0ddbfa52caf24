"""Small simulated worlds for testing the simulator's components. They have no faults except those that a test injects."""

from dataclasses import replace

from agent.decision.lease import Terms
from tests.simulator import phases
from tests.simulator.plan import WARM_UP_S, FaultEvent, NetworkConditions, Plan, base_spec
from tests.simulator.world import World

EXACT_CLOCK_RATES = dict.fromkeys(("h1", "h2", "h3", "c1", "c2", "c3"), (1.0, 1.0))


def plan_of(*faults: FaultEvent, seed: int = 1, faults_s: float = 12.0, **changes: object) -> Plan:
    """Return a plan with three members, exact clocks, a lossless network, and these faults."""
    plan = Plan(seed, base_spec(), EXACT_CLOCK_RATES, NetworkConditions(loss=0.0, copies=0.0, slow=0.0), faults, faults_s=faults_s)
    return replace(plan, **changes)  # type: ignore[arg-type]


def fault(kind: str, target: str = "leader", at_s: float = WARM_UP_S + 1, length_s: float = 2.0, pick: float = 0.3) -> FaultEvent:
    return FaultEvent(at_s, kind, target, length_s, pick)


def world_of(*faults: FaultEvent, **changes: object) -> World:
    return World(plan_of(*faults, **changes), keeps_trace=True)  # type: ignore[arg-type]


def watchdog_only_plan(seed: int = 1) -> Plan:
    """Return a simulation plan in which only the watchdog can fence: the leader's agent is killed and its host is isolated.

    The plan also contains a harmless third fault, a step of the wall clock.
    """
    essential_faults = (fault("kill_agent_for_long", at_s=5.0, length_s=12.0), fault("isolate", at_s=5.1, length_s=12.0))
    spec = replace(base_spec(), terms=Terms(2.0, 0.3), renew_s=0.4, patience_s=2.0)
    faults = (fault("step_wall_clock", at_s=4.5), *essential_faults)
    return plan_of(*faults, seed=seed, faults_s=12.0, spec=spec, has_kernel_layer=False, has_vip=False)


def healthy_world(**changes: object) -> World:
    """Return a world that has run until it has a primary that all standbys follow."""
    world = world_of(**changes)
    phases.start(world)
    world.run_until(30.0, world.is_healthy)
    assert world.is_healthy(), world.summary()
    return world
