"""The definition of a directed schedule, and its worlds, which have no random faults and only the watchdog as a fence."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random

from agent.decision.group import Durability, GroupSpec
from agent.decision.lease import Terms
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.plan import CONSUL_NAMES, HOST_NAMES, WARM_UP_S, NetworkConditions, Plan, base_spec
from tests.simulator.world import World

RELIABLE_NETWORK = NetworkConditions(loss=0.0, copies=0.0, slow=0.0)


@dataclass(frozen=True, slots=True)
class DirectedSchedule:
    """A directed schedule. `plan` builds a seed's world, and `script` acts on it."""

    name: str
    sentence: str
    script: Callable[[Scenario], Script]
    plan: Callable[[int], Plan]


def directed(name: str, *, plan: Callable[[int], Plan]) -> Callable[[Callable[[Scenario], Script]], DirectedSchedule]:
    """Declare a schedule. The decorated function is its script, and the first line of the docstring describes it."""
    return lambda script: DirectedSchedule(name, summary_of(script), script, plan)


def summary_of(function: object) -> str:
    """Return the first line of the function's docstring."""
    return (function.__doc__ or "").partition("\n")[0]


def directed_plan(
    seed: int, spec: GroupSpec, *, duration_s: float, rates: dict[str, tuple[float, float]] | None = None, slow_fences: bool = False
) -> Plan:
    """Return a plan without random faults: Consul on separate hosts, a reliable network, and only the watchdog as a fence."""
    rng = Random(seed)  # noqa: S311 - a simulation is seeded, not secret
    random_rates = {name: (1 + rng.uniform(-0.01, 0.01), 1 + rng.uniform(-0.01, 0.01)) for name in (*HOST_NAMES, *CONSUL_NAMES)}
    return Plan(
        seed=seed,
        spec=spec,
        rates=random_rates if rates is None else random_rates | rates,
        weather=RELIABLE_NETWORK,
        consul_apart=True,
        has_kernel_layer=False,
        has_vip=False,
        slow_fences=slow_fences,
        stream_share=0.9,
        faults_s=duration_s - WARM_UP_S,
    )


def default_plan(duration_s: float = 28.0, **changes: object) -> Callable[[int], Plan]:
    """Return a function that builds the simulation plan for a seed, using the default group configuration with `changes` applied."""
    spec = replace(base_spec(), **changes)  # type: ignore[arg-type]
    return lambda seed: directed_plan(seed, spec, duration_s=duration_s)


def plan_with_timeouts(
    ttl_s: float, fence_budget_s: float, duration_s: float, rates: dict[str, tuple[float, float]] | None = None
) -> Callable[[int], Plan]:
    spec = replace(base_spec(), terms=Terms(ttl_s, fence_budget_s))
    return lambda seed: directed_plan(seed, spec, duration_s=duration_s, rates=rates, slow_fences=True)


SLOW_LEADER_RATES = {"h1": (0.99, 0.99), "h2": (1.01, 1.01), "h3": (1.01, 1.01)}
SLEWED_BOOT_RATES = {"h1": (0.92, 1.0), "h2": (1.08, 1.0), "h3": (1.08, 1.0)}
SPEC_WITH_WITNESS = replace(base_spec(), members={name: base_spec().members[name] for name in HOST_NAMES[:2]}, witnesses=HOST_NAMES[2:])
SPEC_WITH_TWO_VOTERS = replace(SPEC_WITH_WITNESS, witnesses=())

FORCED_TAKEOVER_PLAN = default_plan(36.0, durability=Durability.ASYNC, patience_s=3.0)


def reconfigure_host(world: World, name: str, spec: GroupSpec) -> None:
    """Change one host's configuration, and reload its agent."""
    host = world.hosts[name]
    host.spec = spec
    if host.agent is not None:
        host.agent.deliver(host.agent.group.reconfigure, spec)
