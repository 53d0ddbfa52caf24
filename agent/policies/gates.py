"""Decides whether a gate is open, from each node's check results and their duration. Pure; reads no clock.

One rule applies at every level: at least k of n items must be healthy. For the nodes that run one check, k is a majority; for a list it is
all; `any` is one; `at_least` states it. An unknown result never counts as healthy: it can keep a gate from opening, but never opens it.

Each result carries its duration, so a restarted agent learns from the others how much of a gate's `hold` has elapsed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from agent.toolkit.instant import Instant, observer_elapsed_s


class GateState(StrEnum):
    """The state of a gate."""

    OPEN = "open"
    CLOSED = "closed"
    UNKNOWN = "unknown"
    """Too little is known either to report a failure or to open the gate."""


@dataclass(frozen=True, slots=True)
class ComponentHealth:
    """The health of an item, and the minimum time for which it has been unchanged. `is_healthy` is None if unknown."""

    is_healthy: bool | None
    duration_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Component:
    """A check or one of its components, and the nodes that run it."""

    name: str
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Requirement:
    """A requirement that at least `at_least` of these items are healthy."""

    at_least: int
    items: tuple[Component | Requirement, ...]


@dataclass(frozen=True, slots=True)
class GateSpec:
    """A gate's configuration. `hold_s`: the time for which its requirements must be healthy before it opens."""

    name: str
    requirement: Requirement
    hold_s: float
    allows_degraded: bool = False


@dataclass(frozen=True, slots=True)
class GateDecision:
    """The current state of a gate, which is also the input to the next decision."""

    state: GateState
    since: Instant
    """When the gate entered this state, as far as this node knows."""
    healthy_since: Instant | None = None
    """Since when its requirement has been met without interruption, or None if it is not met."""
    opens_in_s: float | None = None
    """The remaining hold time, if the requirement is met and the gate is only waiting for that."""
    components: Mapping[str, ComponentHealth] = field(default_factory=dict)
    blocking: tuple[str, ...] = ()
    """The components that keep it from opening."""


UNKNOWN_HEALTH = ComponentHealth(None)
HealthByNode = Mapping[str, Mapping[str, ComponentHealth]]
"""The health of each component as reported by each node, by component and then by node."""


def combine(at_least: int, items: Sequence[ComponentHealth]) -> ComponentHealth:
    """Return whether at least `at_least` of the items are healthy, and for how long.

    The result is unhealthy only if too few would be healthy even with all unknown items. Otherwise a shortfall is unknown.
    """
    healthy_durations_s = sorted((health.duration_s for health in items if health.is_healthy), reverse=True)
    if len(healthy_durations_s) >= at_least:
        return ComponentHealth(is_healthy=True, duration_s=healthy_durations_s[at_least - 1])
    tolerated = len(items) - at_least
    other_durations_s = sorted((health.duration_s for health in items if not health.is_healthy), reverse=True)
    is_certain = sum(health.is_healthy is False for health in items) > tolerated
    return ComponentHealth(False if is_certain else None, other_durations_s[tolerated])


def majority(nodes: int) -> int:
    """Return the smallest number that is more than half of `nodes`."""
    return nodes // 2 + 1


def component_health(component: Component, reports: HealthByNode) -> ComponentHealth:
    """Return a component's health. It is healthy while a majority of the nodes that run its check report so.

    A node without a report counts as unknown.
    """
    node_reports = reports.get(component.name, {})
    return combine(majority(len(component.nodes)), [node_reports.get(node, UNKNOWN_HEALTH) for node in component.nodes])


def decide_gate(gate: GateSpec, reports: HealthByNode, previous: GateDecision | None, now: Instant) -> GateDecision:
    """Return the gate's current state."""
    components = {component.name: component_health(component, reports) for component in components_of(gate.requirement)}
    overall = _evaluate(gate.requirement, components)
    if not overall.is_healthy:
        state = GateState.UNKNOWN if overall.is_healthy is None else GateState.CLOSED
        blocking = tuple(dict.fromkeys(_blocking(gate.requirement, components)))
        return GateDecision(state, _state_since(previous, state, now, overall.duration_s), components=components, blocking=blocking)
    healthy_since = now.after(-overall.duration_s)
    if previous is not None and previous.healthy_since is not None:
        healthy_since = healthy_since.earlier(previous.healthy_since)
    healthy_s = observer_elapsed_s(healthy_since, now)
    if healthy_s < gate.hold_s:
        since = _state_since(previous, GateState.CLOSED, now, healthy_s)
        return GateDecision(GateState.CLOSED, since, healthy_since, gate.hold_s - healthy_s, components)
    return GateDecision(
        GateState.OPEN, _state_since(previous, GateState.OPEN, now, healthy_s - gate.hold_s), healthy_since, None, components
    )


def components_of(requirement: Requirement) -> tuple[Component, ...]:
    """Return every component that the requirement names, without duplicates."""
    components: list[Component] = []
    for item in requirement.items:
        components += (item,) if isinstance(item, Component) else components_of(item)
    return tuple(dict.fromkeys(components))


def _state_since(previous: GateDecision | None, state: GateState, now: Instant, duration_s: float) -> Instant:
    """Return the time at which the gate entered `state`.

    If there is no `previous` decision, the time is derived from `duration_s`, the duration that the checks report.
    """
    if previous is None:
        return now.after(-duration_s)
    return previous.since if previous.state is state else now


def _evaluate(item: Component | Requirement, components: Mapping[str, ComponentHealth]) -> ComponentHealth:
    if isinstance(item, Component):
        return components[item.name]
    return combine(item.at_least, [_evaluate(child, components) for child in item.items])


def _blocking(item: Component | Requirement, components: Mapping[str, ComponentHealth]) -> tuple[str, ...]:
    """Return the names of the components that keep `item` from being healthy.

    An unhealthy component is left out if enough of its alternatives are healthy.
    """
    if _evaluate(item, components).is_healthy:
        return ()
    return (item.name,) if isinstance(item, Component) else tuple(name for child in item.items for name in _blocking(child, components))


def reported_health(requirement: Requirement, reports: HealthByNode) -> ComponentHealth:
    """Evaluate a requirement using only the nodes that have a result, so that the loss of a node does not hide the others' results."""
    known_results = {
        component.name: [health for health in reports.get(component.name, {}).values() if health.is_healthy is not None]
        for component in components_of(requirement)
    }
    return _evaluate(
        requirement,
        {name: combine(majority(len(results)), results) if results else UNKNOWN_HEALTH for name, results in known_results.items()},
    )
