"""The definition of a directed schedule, and its worlds, which have no random faults and only the watchdog as a fence."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from random import Random

from agent.decision.group import Durability, GroupSpec
from agent.decision.lease import Terms
from agent.simulation.directed.stage import Moves, Stage
from agent.simulation.network import NetworkConditions
from agent.simulation.plan import CALM_S, CONSUL_NAMES, NAMES, Plan, base_spec
from agent.simulation.world import World

CALM = NetworkConditions(loss=0.0, copies=0.0, slow=0.0)


@dataclass(frozen=True, slots=True)
class Directed:
    """A directed schedule. `plan` builds a seed's world, `script` acts on it, and `family` is listed in tests/simulation/README.md."""

    name: str
    sentence: str
    family: str
    moves: Callable[[Stage], Moves]
    plan: Callable[[int], Plan]


def directed(name: str, *, family: str, plan: Callable[[int], Plan]) -> Callable[[Callable[[Stage], Moves]], Directed]:
    """Declare a schedule. The decorated function is its script, and the first line of the docstring describes it."""
    return lambda moves: Directed(name, summary_of(moves), family, moves, plan)


def summary_of(function: object) -> str:
    """Return the first line of the function's docstring."""
    return (function.__doc__ or "").partition("\n")[0]


def plan_of(
    seed: int, spec: GroupSpec, *, lasts_s: float, rates: dict[str, tuple[float, float]] | None = None, slow_fences: bool = False
) -> Plan:
    """Return a plan without random faults: Consul on separate hosts, a reliable network, and only the watchdog as a fence."""
    rng = Random(seed)  # noqa: S311 - a simulation is seeded, not secret
    drawn = {name: (1 + rng.uniform(-0.01, 0.01), 1 + rng.uniform(-0.01, 0.01)) for name in (*NAMES, *CONSUL_NAMES)}
    return Plan(
        seed=seed,
        spec=spec,
        rates=drawn if rates is None else drawn | rates,
        weather=CALM,
        consul_apart=True,
        has_kernel_layer=False,
        has_vip=False,
        slow_fences=slow_fences,
        stream_share=0.9,
        faults_s=lasts_s - CALM_S,
    )


def usual(lasts_s: float = 28.0, **changes: object) -> Callable[[int], Plan]:
    """Return a function that builds a seed's plan from the default configuration with `changes` applied."""
    spec = replace(base_spec(), **changes)  # type: ignore[arg-type]
    return lambda seed: plan_of(seed, spec, lasts_s=lasts_s)


def with_terms(
    ttl_s: float, fence_budget_s: float, lasts_s: float, rates: dict[str, tuple[float, float]] | None = None
) -> Callable[[int], Plan]:
    spec = replace(base_spec(), terms=Terms(ttl_s, fence_budget_s))
    return lambda seed: plan_of(seed, spec, lasts_s=lasts_s, rates=rates, slow_fences=True)


SLOW_HOLDER = {"h1": (0.99, 0.99), "h2": (1.01, 1.01), "h3": (1.01, 1.01)}
SLEWED_BOOT = {"h1": (0.92, 1.0), "h2": (1.08, 1.0), "h3": (1.08, 1.0)}
WITH_WITNESS = replace(base_spec(), members={name: base_spec().members[name] for name in NAMES[:2]}, witnesses=NAMES[2:])
TWO_VOTERS = replace(WITH_WITNESS, witnesses=())

FORCED = usual(36.0, durability=Durability.ASYNC, patience_s=3.0)


def configure(world: World, name: str, spec: GroupSpec) -> None:
    """Change one host's configuration, and reload its agent."""
    host = world.hosts[name]
    host.spec = spec
    if host.life is not None:
        host.life.deliver(host.life.group.reconfigure, spec)
