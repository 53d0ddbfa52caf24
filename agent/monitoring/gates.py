"""Evaluates gates and the sides of traffic splits from the check results of all nodes. All queries are answered from memory."""

from __future__ import annotations

import asyncio

from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.gate_references import gate_specs
from agent.configuration.sections.gates import Ha
from agent.coordination.health_report import (
    ReportedCheck,
)
from agent.decision.event_kind import EventKind
from agent.monitoring.result_exchange import ResultExchange
from agent.policies.gates import ComponentHealth, GateDecision, GateSpec, Requirement, components_of, decide_gate, reported_health
from agent.reporting.events import EventLog
from agent.reporting.gate_status import gate_status, ha_status
from agent.reporting.status import GateStatus, HaStatus
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant
from agent.toolkit.restarting import repeat
from agent.toolkit.waiting import cancel_and_wait
from checks.base import Status

EVALUATE_INTERVAL_S = 1.0
"""The longest interval between evaluations. A gate can open without any event, just because its hold time has passed."""


class GateKeeper:
    """Evaluates the gates of one node."""

    def __init__(self, node: str, clock: Clock, results: ResultExchange, audit: EventLog) -> None:
        self._node = node
        self._clock = clock
        self._results = results
        self._audit = audit
        self._nodes: tuple[str, ...] = ()
        self._gates: tuple[GateSpec, ...] = ()
        self._ha: Ha | None = None
        self._decisions: dict[str, GateDecision] = {}
        self._evaluation_task: asyncio.Task[None] | None = None

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply the gates of a new configuration. Unchanged gates keep their state."""
        before = {gate.name: gate for gate in self._gates}
        self._nodes = nodes_sharing_coordinator(configuration, self._node)
        self._gates = gate_specs(configuration, self._nodes)
        self._ha = configuration.ha
        self._decisions = {gate.name: self._decisions[gate.name] for gate in self._gates if before.get(gate.name) == gate}
        if not self._gates:
            await self.stop()
        elif self._evaluation_task is None:
            self._evaluation_task = repeat(self._evaluate, "gates", self._results.changed, EVALUATE_INTERVAL_S)
        self._results.changed.set()

    async def stop(self) -> None:
        await cancel_and_wait(self._evaluation_task)
        self._evaluation_task = None

    async def _evaluate(self) -> None:
        self._decide()
        self._results.publish_gate_changes()

    def _decide(self) -> tuple[dict[str, dict[str, ReportedCheck]], Instant]:
        """Evaluate every gate, and record an event for each one whose state changed."""
        now = self._clock.now()
        reported = self._results.reported_checks()
        checks = {need: {node: check.for_gates for node, check in by_node.items()} for need, by_node in reported.items()}
        unreported = {node: ComponentHealth(None, self._results.unreachable_for_s(node, now)) for node in self._nodes}
        for gate in self._gates:
            health_by_need = {
                need: unreported | {node: _component_health(check, gate.allows_degraded) for node, check in by_node.items()}
                for need, by_node in checks.items()
            }
            before = self._decisions.get(gate.name)
            after = self._decisions[gate.name] = decide_gate(gate, health_by_need, before, now)
            if before is None or before.state is not after.state:
                status = gate_status(gate, after, checks, now, self._clock.wall_s())
                self._audit.note(
                    EventKind.GATE_CHANGED, None, None, f"gate {gate.name} is {status.state}: {status.sentence}", gate=gate.name
                )
        return checks, now

    def gates(self) -> tuple[GateStatus, ...]:
        """Evaluate all gates and return their statuses, sorted by name."""
        if not self._gates:
            return ()
        checks, now = self._decide()
        return tuple(gate_status(gate, self._decisions[gate.name], checks, now, self._clock.wall_s()) for gate in self._gates)

    def ha(self, gates: tuple[GateStatus, ...]) -> HaStatus | None:
        """Return the status of the two cloudspaces, or None if `ha` is not configured."""
        ha = self._ha
        if ha is None:
            return None
        pool_names = tuple(need.name.partition("/")[2] for gate in gates if gate.name == ha.gate for need in gate.needs)
        secondary = None if ha.secondary is None else self._results.cloudspace(ha.secondary)
        passed = any(gate.is_open for gate in gates if gate.name == ha.gate)
        return ha_status(self._results.cloudspace(ha.primary), secondary, pool_names, enabled=ha.enabled, gate_passed=passed)


def side_health(exchange: ResultExchange, needs: Requirement, max_age_s: float | None = None) -> tuple[ComponentHealth, str]:
    """Return the health of the traffic split side that has these requirements, and a message that explains it if it is not healthy.

    A degraded check counts as healthy here, because the side can still serve clients. With `max_age_s`, only such recent runs count.
    """
    checks = exchange.reported_checks()
    results = {component.name: checks.get(component.name, {}) for component in components_of(needs)}
    if max_age_s is not None:
        results = {need: {node: check.within(max_age_s) for node, check in by_node.items()} for need, by_node in results.items()}
    health_by_need = {
        need: {node: _component_health(check, allows_degraded=True) for node, check in by_node.items()} for need, by_node in results.items()
    }
    problems = (
        f"{need} on {node}: {check_report.sentence}"
        for need, by_node in results.items()
        for node, check_report in by_node.items()
        if not health_by_need[need][node].is_healthy
    )
    health = reported_health(needs, health_by_need)
    return health, "" if health.is_healthy else next(problems, "no node reports its checks")


def fails_clients(exchange: ResultExchange, needs: Requirement) -> bool:
    """Return whether the traffic split side with these requirements is unhealthy if alert-only failures are counted too.

    Use the result only for alerts, never for automatic actions. An example of an alert-only failure is a dead container whose host name
    no longer resolves.
    """
    health_by_need = {
        need: {node: _component_health_for_alerts(check) for node, check in by_node.items()}
        for need, by_node in exchange.reported_checks().items()
    }
    return reported_health(needs, health_by_need).is_healthy is False


def _component_health(check: ReportedCheck, allows_degraded: bool) -> ComponentHealth:
    if check.status is Status.UNKNOWN:
        return ComponentHealth(None, check.for_s)
    return ComponentHealth(check.status is Status.HEALTHY or (check.status is Status.DEGRADED and allows_degraded), check.for_s)


def _component_health_for_alerts(check: ReportedCheck) -> ComponentHealth:
    return ComponentHealth(is_healthy=False) if check.is_alert_only else _component_health(check, allows_degraded=True)
