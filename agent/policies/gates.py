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

    is_well: bool | None
    for_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Component:
    """A check or one of its components, and the nodes that run it."""

    name: str
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Needs:
    """A requirement that at least `at_least` of these items are healthy."""

    at_least: int
    of: tuple[Component | Needs, ...]


@dataclass(frozen=True, slots=True)
class GateSpec:
    """A gate's configuration. `hold_s`: the time for which its requirements must be healthy before it opens."""

    name: str
    needs: Needs
    hold_s: float
    allows_degraded: bool = False


@dataclass(frozen=True, slots=True)
class GateDecision:
    """The current state of a gate, which is also the input to the next decision."""

    state: GateState
    since: Instant
    """When the gate entered this state, as far as this node knows."""
    well_since: Instant | None = None
    """Since when its requirement has been met without interruption, or None if it is not met."""
    opens_in_s: float | None = None
    """The remaining hold time, if the requirement is met and the gate is only waiting for that."""
    components: Mapping[str, ComponentHealth] = field(default_factory=dict)
    blocking: tuple[str, ...] = ()
    """The components that keep it from opening."""


SILENT = ComponentHealth(None)
HealthByNode = Mapping[str, Mapping[str, ComponentHealth]]
"""The health of each component as reported by each node, by component and then by node."""


def combine(at_least: int, of: Sequence[ComponentHealth]) -> ComponentHealth:
    """Return whether at least `at_least` of the items are healthy, and for how long.

    The result is unhealthy only if too few would be healthy even with all unknown items. Otherwise a shortfall is unknown.
    """
    well = sorted((each.for_s for each in of if each.is_well), reverse=True)
    if len(well) >= at_least:
        return ComponentHealth(is_well=True, for_s=well[at_least - 1])
    spare = len(of) - at_least
    others = sorted((each.for_s for each in of if not each.is_well), reverse=True)
    is_certain = sum(each.is_well is False for each in of) > spare
    return ComponentHealth(False if is_certain else None, others[spare])


def majority(nodes: int) -> int:
    """Return the smallest number that is more than half of `nodes`."""
    return nodes // 2 + 1


def standing_of(component: Component, said: HealthByNode) -> ComponentHealth:
    """Return a component's health. It is healthy while a majority of the nodes that run its check report so.

    A node without a report counts as unknown.
    """
    words = said.get(component.name, {})
    return combine(majority(len(component.nodes)), [words.get(node, SILENT) for node in component.nodes])


def decide_gate(gate: GateSpec, said: HealthByNode, before: GateDecision | None, now: Instant) -> GateDecision:
    """Return the gate's current state."""
    components = {each.name: standing_of(each, said) for each in components_of(gate.needs)}
    whole = _judge(gate.needs, components)
    if not whole.is_well:
        state = GateState.UNKNOWN if whole.is_well is None else GateState.CLOSED
        blocking = tuple(dict.fromkeys(_blocking(gate.needs, components)))
        return GateDecision(state, _since(before, state, now, whole.for_s), components=components, blocking=blocking)
    well_since = now.after(-whole.for_s)
    if before is not None and before.well_since is not None:
        well_since = well_since.earlier(before.well_since)
    well_s = observer_elapsed_s(well_since, now)
    if well_s < gate.hold_s:
        since = _since(before, GateState.CLOSED, now, well_s)
        return GateDecision(GateState.CLOSED, since, well_since, gate.hold_s - well_s, components)
    return GateDecision(GateState.OPEN, _since(before, GateState.OPEN, now, well_s - gate.hold_s), well_since, None, components)


def components_of(needs: Needs) -> tuple[Component, ...]:
    """Return every component that the requirement names, without duplicates."""
    components: list[Component] = []
    for item in needs.of:
        components += (item,) if isinstance(item, Component) else components_of(item)
    return tuple(dict.fromkeys(components))


def _since(before: GateDecision | None, state: GateState, now: Instant, for_s: float) -> Instant:
    """Return when the gate entered `state`. The first decision takes that from the reported durations."""
    if before is None:
        return now.after(-for_s)
    return before.since if before.state is state else now


def _judge(one: Component | Needs, components: Mapping[str, ComponentHealth]) -> ComponentHealth:
    if isinstance(one, Component):
        return components[one.name]
    return combine(one.at_least, [_judge(each, components) for each in one.of])


def _blocking(one: Component | Needs, components: Mapping[str, ComponentHealth]) -> tuple[str, ...]:
    """Return the components that are not healthy, except alternatives that are not needed."""
    if _judge(one, components).is_well:
        return ()
    return (one.name,) if isinstance(one, Component) else tuple(name for each in one.of for name in _blocking(each, components))


def reported_health(needs: Needs, said: HealthByNode) -> ComponentHealth:
    """Evaluate a requirement using only the nodes that have a result, so that the loss of a node does not hide the others' results."""
    known = {each.name: [one for one in said.get(each.name, {}).values() if one.is_well is not None] for each in components_of(needs)}
    return _judge(needs, {name: combine(majority(len(results)), results) if results else SILENT for name, results in known.items()})
