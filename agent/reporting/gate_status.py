"""Builds the status of gates and of the `ha` pair of Kubernetes clusters for the status document. None means unknown."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from agent.coordination.health_report import ReportedCheck, ReportedCloudspace, ReportedPool
from agent.policies.gates import Component, ComponentHealth, GateDecision, GateSpec, GateState, components_of
from agent.reporting.status import CloudspacePlace, GateStatus, HaStatus, NeedStatus
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import enumeration
from agent.toolkit.units import format_elapsed
from checks.base import Status

MAX_MESSAGES = 3
"""The maximum number of nodes whose messages are quoted for one check."""
_STATE_NAMES = {True: "well", False: "not well", None: "unknown"}


# ------------------------------------------------------------------ gates

ReportsByNeed = Mapping[str, Mapping[str, ReportedCheck]]
"""For each requirement of a gate, the check result that each reachable node reports."""


def gate_status(gate: GateSpec, decision: GateDecision, checks: ReportsByNeed, now: Instant, wall_s: float) -> GateStatus:
    """Return the status of a gate with all its requirements, the blocking ones first."""
    needs = [_need_status(component, decision, checks.get(component.name, {}), wall_s) for component in components_of(gate.requirement)]
    return GateStatus(
        name=gate.name,
        state=decision.state.value,
        since_wall_s=wall_s - max(0.0, observer_elapsed_s(decision.since, now)),
        sentence=_sentence(decision, needs),
        opens_in_s=decision.opens_in_s,
        needs=tuple(sorted(needs, key=lambda need: not need.blocks)),
    )


def health_text(need: NeedStatus) -> str:
    """Translate the state of a requirement into the terms that checks use."""
    if need.is_degraded:
        return "degraded"
    return {_STATE_NAMES[True]: "healthy", _STATE_NAMES[False]: "unhealthy"}.get(need.state, "in an unknown state")


def _sentence(decision: GateDecision, needs: list[NeedStatus]) -> str:
    if decision.state is GateState.OPEN:
        return "all required checks are healthy"
    if decision.opens_in_s is not None:
        return f"all required checks are healthy; the gate opens in {format_elapsed(decision.opens_in_s)} if they stay so"
    return "; ".join(f"{need.name} is {health_text(need)}" for need in needs if need.blocks)


def _need_status(component: Component, decision: GateDecision, checks: Mapping[str, ReportedCheck], wall_s: float) -> NeedStatus:
    health = decision.components[component.name]
    blocks = component.name in decision.blocking
    messages = tuple(_node_messages(component, checks)) if health.is_healthy is not True else ()
    need = NeedStatus(
        component.name, _STATE_NAMES[health.is_healthy], blocks, wall_s - health.duration_s, "; ".join(messages[:MAX_MESSAGES])
    )
    statuses = {check.status for check in checks.values()}
    need = replace(need, is_degraded=health.is_healthy is False and Status.DEGRADED in statuses and Status.UNHEALTHY not in statuses)
    return _with_advice(need, component, health, checks) if blocks else need


def _node_messages(component: Component, checks: Mapping[str, ReportedCheck]) -> Iterator[str]:
    nodes_by_result: dict[str, list[str]] = {}
    for node in component.nodes:
        check = checks.get(node)
        if check is None:
            yield f"{node} is unreachable"
        elif check.status is not Status.HEALTHY:
            nodes_by_result.setdefault(f"{check.status.value}: {check.sentence}", []).append(node)
    for result, nodes in nodes_by_result.items():
        yield f"{enumeration(nodes)} {'reports' if len(nodes) == 1 else 'report'} {result}"


def _with_advice(need: NeedStatus, component: Component, health: ComponentHealth, checks: Mapping[str, ReportedCheck]) -> NeedStatus:
    unreachable = [node for node in component.nodes if node not in checks]
    if health.is_healthy is None and unreachable:
        return replace(need, todo=f"Make sure that the agent on {' and '.join(unreachable)} is running and can reach the coordinator")
    node = next((node for node in component.nodes if node in checks and checks[node].status is not Status.HEALTHY), component.nodes[0])
    if node in checks and checks[node].is_missing:
        return replace(need, todo="Correct the component's name in `needs`")
    return replace(need, todo=f"To re-run the check on {node}: quorate check {component.name.partition('/')[0]}", suggests_rerun=True)


# ------------------------------------------------------------------ ha


def ha_status(
    primary: ReportedCloudspace | None, secondary: ReportedCloudspace | None, pools: tuple[str, ...], *, enabled: bool, gate_passed: bool
) -> HaStatus:
    """Return the HA status, which compares the primary and the secondary Kubernetes cluster.

    `pools` are the node pools that the HA gate requires. The secondary cluster is ignored unless HA is enabled.
    """
    clusters = (primary, secondary) if enabled else (primary,)
    available = [None if cluster is None else cluster.available_nodes for cluster in clusters]
    known_counts = [count for count in available if count is not None]
    return HaStatus(
        enabled=enabled,
        primary=_location(primary, pools),
        secondary=_location(secondary, pools) if enabled else None,
        gate_passed=gate_passed,
        effective_nodes_per_cloudspace=min(known_counts) if len(known_counts) == len(clusters) else None,
        differences=tuple(_differences(primary, secondary, pools)) if enabled else (),
        available_nodes=tuple(available),
    )


def _location(cloudspace: ReportedCloudspace | None, pools: tuple[str, ...]) -> CloudspacePlace:
    if cloudspace is None:
        return CloudspacePlace()
    pool = _pool(cloudspace, pools)
    return CloudspacePlace(cloudspace.name, cloudspace.region or None, None if pool is None else pool.name)


def _pool(cloudspace: ReportedCloudspace, pools: tuple[str, ...]) -> ReportedPool | None:
    """Return the node pool that the gate names, or else the first one."""
    named_pools = (pool for pool in cloudspace.pools if pool.name in pools)
    return next(named_pools, next(iter(cloudspace.pools), None))


def _differences(primary: ReportedCloudspace | None, secondary: ReportedCloudspace | None, pools: tuple[str, ...]) -> Iterator[str]:
    if primary is None or secondary is None:
        return
    primary_pool = _pool(primary, pools)
    secondary_pool = _pool(secondary, pools)
    if primary_pool is None or secondary_pool is None:
        return
    for name, value in primary_pool.terms.items():
        if name in secondary_pool.terms and secondary_pool.terms[name] != value:
            yield f"{name} is {value} in {primary.name} and {secondary_pool.terms[name]} in {secondary.name}"
