"""Builds the status of gates and of the `ha` pair of Kubernetes clusters for the status document. None means unknown."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from agent.coordination.health_report import ReportedCheck, ReportedCloudspace, ReportedPool
from agent.policies.gates import Component, ComponentHealth, GateDecision, GateSpec, GateState, components_of
from agent.reporting.status import CloudspacePlace, GateStatus, HaStatus, NeedStatus, lasting
from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.base import Status

MOST_TOLD = 3
"""The maximum number of nodes whose messages are quoted for one check."""
_WELL = {True: "well", False: "not well", None: "unknown"}


# ------------------------------------------------------------------ gates

ReportsByNeed = Mapping[str, Mapping[str, ReportedCheck]]
"""For each requirement of a gate, the check result that each reachable node reports."""


def gate_status(gate: GateSpec, decision: GateDecision, checks: ReportsByNeed, now: Instant, wall_s: float) -> GateStatus:
    """Return the status of a gate with all its requirements, the blocking ones first."""
    needs = [_need(each, decision, checks.get(each.name, {}), wall_s) for each in components_of(gate.needs)]
    return GateStatus(
        name=gate.name,
        state=decision.state.value,
        since_wall_s=wall_s - max(0.0, observer_elapsed_s(decision.since, now)),
        sentence=_sentence(decision),
        opens_in_s=decision.opens_in_s,
        needs=tuple(sorted(needs, key=lambda need: not need.blocks)),
    )


def health_text(state: str) -> str:
    """Translate `NeedStatus.state` into the terms that checks use."""
    return {_WELL[True]: "healthy", _WELL[False]: "unhealthy"}.get(state, "in an unknown state")


def _sentence(decision: GateDecision) -> str:
    if decision.state is GateState.OPEN:
        return "all required checks are healthy"
    if decision.opens_in_s is not None:
        return f"all required checks are healthy; the gate opens in {lasting(decision.opens_in_s)} if they stay so"
    states = {name: health_text(_WELL[decision.components[name].is_well]) for name in decision.blocking}
    return "; ".join(f"{name} is {state}" for name, state in states.items())


def _need(component: Component, decision: GateDecision, checks: Mapping[str, ReportedCheck], wall_s: float) -> NeedStatus:
    standing = decision.components[component.name]
    blocks = component.name in decision.blocking
    said = tuple(_said(component, checks)) if standing.is_well is not True else ()
    need = NeedStatus(component.name, _WELL[standing.is_well], blocks, wall_s - standing.for_s, "; ".join(said[:MOST_TOLD]))
    return _with_advice(need, component, standing, checks) if blocks else need


def _said(component: Component, checks: Mapping[str, ReportedCheck]) -> Iterator[str]:
    for node in component.nodes:
        check = checks.get(node)
        if check is None:
            yield f"{node} is unreachable"
        elif check.status is not Status.HEALTHY:
            yield f"{node} reports {check.status.value}: {check.sentence}"


def _with_advice(need: NeedStatus, component: Component, standing: ComponentHealth, checks: Mapping[str, ReportedCheck]) -> NeedStatus:
    silent = [node for node in component.nodes if node not in checks]
    if standing.is_well is None and silent:
        return replace(need, todo=f"Make sure that the agent on {' and '.join(silent)} is running and can reach the coordinator")
    node = next((node for node in component.nodes if node in checks and checks[node].status is not Status.HEALTHY), component.nodes[0])
    if node in checks and checks[node].is_missing:
        return replace(need, todo="Correct the component's name in `needs`")
    return replace(need, todo=f"To re-run the check on {node}: quorate check {component.name.partition('/')[0]}", suggests_rerun=True)


# ------------------------------------------------------------------ ha


def ha_status(
    primary: ReportedCloudspace | None, secondary: ReportedCloudspace | None, pools: tuple[str, ...], *, enabled: bool, gate_passed: bool
) -> HaStatus:
    """Compare the two clusters. `pools` are the node pools that the gate names. There is no secondary unless HA is enabled."""
    both = (primary, secondary) if enabled else (primary,)
    available = [None if each is None else each.available_nodes for each in both]
    known = [count for count in available if count is not None]
    return HaStatus(
        enabled=enabled,
        primary=_place(primary, pools),
        secondary=_place(secondary, pools) if enabled else None,
        gate_passed=gate_passed,
        effective_nodes_per_cloudspace=min(known) if len(known) == len(both) else None,
        differences=tuple(_differences(primary, secondary, pools)) if enabled else (),
        available_nodes=tuple(available),
    )


def _place(cloudspace: ReportedCloudspace | None, pools: tuple[str, ...]) -> CloudspacePlace:
    if cloudspace is None:
        return CloudspacePlace()
    pool = _pool(cloudspace, pools)
    return CloudspacePlace(cloudspace.name, cloudspace.region or None, None if pool is None else pool.name)


def _pool(cloudspace: ReportedCloudspace, pools: tuple[str, ...]) -> ReportedPool | None:
    """Return the node pool that the gate names, or else the first one."""
    named = (pool for pool in cloudspace.pools if pool.name in pools)
    return next(named, next(iter(cloudspace.pools), None))


def _differences(primary: ReportedCloudspace | None, secondary: ReportedCloudspace | None, pools: tuple[str, ...]) -> Iterator[str]:
    if primary is None or secondary is None:
        return
    one = _pool(primary, pools)
    other = _pool(secondary, pools)
    if one is None or other is None:
        return
    for name, value in one.terms.items():
        if name in other.terms and other.terms[name] != value:
            yield f"{name} is {value} in {primary.name} and {other.terms[name]} in {secondary.name}"
