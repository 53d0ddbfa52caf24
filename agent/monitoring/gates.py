"""Maintain this node's gates: collect the check statuses of all nodes, run the decision core, and report each gate's changes.

All queries are answered from memory. A single node needs no coordinator.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace

import agent
from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.gate_references import all_needs, check_of, gate_specs
from agent.configuration.references.remediation_references import checks_used_by_remediations
from agent.configuration.sections.gates import Ha
from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import (
    MAX_MESSAGE_LENGTH,
    MAX_UNHEALTHY_CHECKS,
    NodeHealthReport,
    ReportedCheck,
    ReportedCloudspace,
)
from agent.coordination.health_report_exchange import STALE_AFTER_S, HealthReportExchange, is_current
from agent.decision.event_kind import EventKind
from agent.decision.severity import SKIPPED, Severity, severity_of
from agent.monitoring.availability.exchange import UptimeExchange
from agent.monitoring.cloudspaces import cloudspace_of
from agent.monitoring.overview_exchange import OverviewExchange
from agent.monitoring.scheduler import CheckState, Scheduler
from agent.policies.gates import ComponentHealth, GateDecision, GateSpec, Requirement, components_of, decide_gate, reported_health
from agent.reporting.events import EventLog
from agent.reporting.gate_status import gate_status, ha_status
from agent.reporting.other_nodes import with_report
from agent.reporting.status import GateStatus, HaStatus, OtherNode
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait, wait_for_event
from checks.base import Status

EVALUATE_INTERVAL_S = 1.0
"""The longest interval between evaluations. A gate can open without any event, just because its hold time has passed."""


class GateKeeper:
    """Evaluates the gates of one node."""

    def __init__(self, node: str, clock: Clock, coordinator: Coordinator, scheduler: Scheduler, audit: EventLog) -> None:
        self._node = node
        self._clock = clock
        self._scheduler = scheduler
        self._audit = audit
        self._exchange = HealthReportExchange(node, clock, coordinator, self._health_report, self._on_reports_received)
        self.overviews = OverviewExchange(node, clock, coordinator, self._exchange)
        self.uptime = UptimeExchange(node, coordinator, self._exchange)
        self._gates: tuple[GateSpec, ...] = ()
        self._ha: Ha | None = None
        self._needed: tuple[str, ...] = ()
        self._nodes: tuple[str, ...] = ()
        self._other_nodes: tuple[OtherNode, ...] = ()
        """The other nodes, with only the details that the configuration provides."""
        self.addresses: Mapping[str, str] = {}
        self._decisions: dict[str, GateDecision] = {}
        self._wakeup = asyncio.Event()
        self._evaluation_task: asyncio.Task[None] | None = None
        self._started_at = self._configured_at = clock.now()
        scheduler.subscribe(lambda _: self._on_check_changed())
        scheduler.subscribe_action(lambda _: self._on_check_changed())

    # ------------------------------------------------------------ lifecycle

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply the gates of a new configuration. Unchanged gates keep their state."""
        self._configured_at = self._clock.now()
        before = {gate.name: gate for gate in self._gates}
        self._nodes = nodes_sharing_coordinator(configuration, self._node)
        self._gates = gate_specs(configuration, self._nodes)
        self._ha = configuration.ha
        self._decisions = {gate.name: self._decisions[gate.name] for gate in self._gates if before.get(gate.name) == gate}
        cloudspaces = () if self._ha is None else tuple(filter(None, (self._ha.primary, self._ha.secondary)))
        needs = all_needs(configuration)
        parent_checks = {check_of(need) for need in needs} if configuration.traffic else set()
        self._needed = tuple(sorted(needs | set(cloudspaces) | parent_checks | checks_used_by_remediations(configuration)))
        self.addresses = {name: node.address for name, node in configuration.nodes.items()}
        counts = Counter(name for check in configuration.checks.values() for name in check.on or self._nodes)
        self._other_nodes = tuple(
            OtherNode(name, page=configuration.page_of(name), configured_checks=counts[name])
            for name in sorted(configuration.nodes)
            if name != self._node and name in self._nodes
        )
        if len(self._nodes) > 1:
            self._exchange.start()
        else:
            await self._exchange.stop()
        if not self._gates:
            await self._stop_evaluating()
        elif self._evaluation_task is None:
            self._evaluation_task = start_loop(self._evaluation_loop, "gates")
        self._evaluate_soon()

    async def stop(self) -> None:
        """Stop evaluating gates and publishing reports."""
        await asyncio.gather(self.overviews.stop(), self.uptime.stop())
        await self._exchange.stop()
        await self._stop_evaluating()

    async def _stop_evaluating(self) -> None:
        if self._evaluation_task is not None:
            await cancel_and_wait(self._evaluation_task)
            self._evaluation_task = None

    def _on_check_changed(self) -> None:
        """Evaluate the gates and notify the other nodes after one of this node's checks has changed."""
        self._evaluate_soon()
        self._exchange.publish_soon()
        self.overviews.publish_soon()

    def _on_reports_received(self) -> None:
        self._evaluate_soon()
        self.overviews.serve_requests()
        self.uptime.on_reports()

    def _evaluate_soon(self) -> None:
        self._wakeup.set()

    async def _evaluation_loop(self) -> None:
        published: dict[str, Status] = {}
        while True:
            self._wakeup.clear()
            self._decide()
            statuses = {need: check.for_gates.status for need, check in self._local_checks()[0].items()}
            if statuses != published:
                published = statuses
                self._exchange.publish_soon()
            await wait_for_event(self._wakeup, EVALUATE_INTERVAL_S)

    # ------------------------------------------------------------ check results

    def _health_report(self) -> NodeHealthReport:
        """Return the health report that this node publishes to the others."""
        states = self._scheduler.states()
        now = self._clock.now()
        unhealthy = [name for name, state in sorted(states.items()) if state.last is not None and state.status is not Status.HEALTHY]
        unhealthy_reports = {
            name: _with_causes(states[name], now)
            for name in sorted(unhealthy, key=lambda name: _urgency(states[name]))[:MAX_UNHEALTHY_CHECKS]
        }
        healthy = sum(state.status is Status.HEALTHY for state in states.values())
        report = NodeHealthReport(0, "", *self._local_checks(), ill=unhealthy_reports, healthy_checks=healthy, version=agent.__version__)
        report = replace(report, uptime_query=self.uptime.query, uptime_answers=tuple(self.uptime.answered.values()))
        return replace(report, wants_overviews=self.overviews.is_wanted, publishes_overview=self.overviews.is_published)

    def other_nodes(self) -> tuple[OtherNode, ...]:
        """Return the other nodes with the check results that they last reported."""
        reports = self._exchange.peer_reports()
        now = self._clock.now()
        unreachable_for_s = {
            node.name: silent_s for node in self._other_nodes if (silent_s := self._unreachable_for_s(node.name, now)) >= STALE_AFTER_S
        }
        return tuple(
            with_report(replace(node, silent_s=unreachable_for_s.get(node.name)), reports.get(node.name), now) for node in self._other_nodes
        )

    def _local_checks(self) -> tuple[Mapping[str, ReportedCheck], Mapping[str, ReportedCloudspace]]:
        """Return this node's own results for the checks and components that gates and traffic splits depend on.

        The second value holds the Kubernetes clusters that those checks describe, by check name.
        """
        states = self._scheduler.states()
        now = self._clock.now()
        checks = {
            need: _reported_check(need, states[check_of(need)], self._configured_at, now)
            for need in self._needed
            if check_of(need) in states
        }
        cloudspaces = {name: _cloudspace(state) for name in self._needed if (state := states.get(name)) is not None}
        return checks, {name: cloudspace for name, cloudspace in cloudspaces.items() if cloudspace is not None}

    def _all_checks(self, now: Instant) -> dict[str, dict[str, ReportedCheck]]:
        """Return the current result of each needed check or component on each reachable node."""
        local_checks, _ = self._local_checks()
        checks = {need: {self._node: local_checks[need]} if need in local_checks else {} for need in self._needed}
        for node, received in self._exchange.peer_reports().items():
            if is_current(received, now):
                for need in checks.keys() & received.report.checks.keys():
                    checks[need][node] = received.report.checks[need].aged(_elapsed_s(received.received_at, now))
        return checks

    def _unreachable_for_s(self, node: str, now: Instant) -> float:
        """Return the seconds since the node's last report, or since this agent started if there has been none."""
        received = self._exchange.peer_reports().get(node)
        return _elapsed_s(self._started_at if received is None or received.received_at is None else received.received_at, now)

    def _decide(self) -> tuple[dict[str, dict[str, ReportedCheck]], Instant]:
        """Evaluate every gate, and record an event for each one whose state changed."""
        now = self._clock.now()
        checks = {need: {node: check.for_gates for node, check in by_node.items()} for need, by_node in self._all_checks(now).items()}
        unreported = {node: ComponentHealth(None, self._unreachable_for_s(node, now)) for node in self._nodes}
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

    # ------------------------------------------------------------ queries

    @property
    def is_disconnected(self) -> bool:
        """Whether this node needs check results from other nodes but cannot reach the coordinator, through which they are shared."""
        return bool(self._needed) and self._exchange.is_disconnected

    def reported_checks(self) -> Mapping[str, Mapping[str, ReportedCheck]]:
        """Return the current result on each reachable node for every check or component that the configuration refers to."""
        return self._all_checks(self._clock.now())

    def health(self, needs: Requirement) -> tuple[ComponentHealth, str]:
        """Return the health of the traffic split side that has these requirements, and a message that explains it if it is not healthy.

        A degraded check counts as healthy here, because the side can still serve clients.
        """
        checks = self.reported_checks()
        results = {component.name: checks.get(component.name, {}) for component in components_of(needs)}
        health_by_need = {
            need: {node: _component_health(check, allows_degraded=True) for node, check in by_node.items()}
            for need, by_node in results.items()
        }
        problems = (
            f"{need} on {node}: {check_report.sentence}"
            for need, by_node in results.items()
            for node, check_report in by_node.items()
            if not health_by_need[need][node].is_healthy
        )
        health = reported_health(needs, health_by_need)
        return health, "" if health.is_healthy else next(problems, "no node reports its checks")

    def fails_clients(self, needs: Requirement) -> bool:
        """Return whether the traffic split side with these requirements is unhealthy if alert-only failures are counted too.

        Use the result only for alerts, never for automatic actions. An example of an alert-only failure is a dead container whose host name
        no longer resolves.
        """
        health_by_need = {
            need: {node: _component_health_for_alerts(check) for node, check in by_node.items()}
            for need, by_node in self.reported_checks().items()
        }
        return reported_health(needs, health_by_need).is_healthy is False

    def available_nodes(self, check: str) -> int | None:
        """Return the number of available nodes in the Kubernetes cluster that this check probes, or None if it is unknown."""
        cloudspace = self._cloudspace(check)
        return None if cloudspace is None else cloudspace.available_nodes

    def reachable_nodes(self) -> frozenset[str]:
        """Return this node and all nodes not known to be unreachable. An agent that has just started considers all of them reachable."""
        now = self._clock.now()
        return frozenset({self._node, *(node for node in self._nodes if self._unreachable_for_s(node, now) < STALE_AFTER_S)})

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
        secondary = None if ha.secondary is None else self._cloudspace(ha.secondary)
        passed = any(gate.is_open for gate in gates if gate.name == ha.gate)
        return ha_status(self._cloudspace(ha.primary), secondary, pool_names, enabled=ha.enabled, gate_passed=passed)

    def _cloudspace(self, check: str) -> ReportedCloudspace | None:
        """Return a node's report on the Kubernetes cluster that this check monitors, or None if there is no report.

        The first report that includes a node count is preferred.
        """
        reports = tuple(self._cloudspaces(check))
        return next((report for report in reports if report.available_nodes is not None), next(iter(reports), None))

    def _cloudspaces(self, check: str) -> Iterator[ReportedCloudspace]:
        """Yield the reports of the cloudspace: this node's own first, then those of other nodes, the most recent first."""
        local_report = self._local_checks()[1].get(check)
        if local_report is not None:
            yield local_report
        now = self._clock.now()
        for received in sorted(
            self._exchange.peer_reports().values(), key=lambda received: (received.received_at is None, received.age_s(now) or 0.0)
        ):
            reported = received.report.cloudspaces.get(check)
            if reported is not None:
                yield reported if is_current(received, now) else ReportedCloudspace(reported.name, reported.region, None, reported.pools)


def _component_health(check: ReportedCheck, allows_degraded: bool) -> ComponentHealth:
    if check.status is Status.UNKNOWN:
        return ComponentHealth(None, check.for_s)
    return ComponentHealth(check.status is Status.HEALTHY or (check.status is Status.DEGRADED and allows_degraded), check.for_s)


def _component_health_for_alerts(check: ReportedCheck) -> ComponentHealth:
    return ComponentHealth(is_healthy=False) if check.is_alert_only else _component_health(check, allows_degraded=True)


def _cloudspace(state: CheckState) -> ReportedCloudspace | None:
    return cloudspace_of(state.facts, is_fresh=state.last is not None and state.last.facts is not None)


def _urgency(state: CheckState) -> tuple[bool, int]:
    return SKIPPED in state.causes, (*Severity, None).index(severity_of(state.status, state.scheduled.severity))


def _with_causes(state: CheckState, now: Instant) -> ReportedCheck:
    sentence = state.sentence[:MAX_MESSAGE_LENGTH]
    return ReportedCheck(state.status, _elapsed_s(state.since, now), sentence, state.scheduled.severity.value, state.causes)


def _reported_check(need: str, state: CheckState, configured_at: Instant, now: Instant) -> ReportedCheck:
    """Return the status of a check or component as automatic actions see it. `configured_at` is when the configuration was loaded."""
    check, _, part = need.partition("/")
    sentence = state.sentence
    if not part:
        since = None if state.for_actions is None else state.for_actions.since
        is_alert_only = state.status is Status.UNHEALTHY and state.action_status is Status.UNKNOWN
        reported = ReportedCheck(state.action_status, _elapsed_s(since, now), sentence[:MAX_MESSAGE_LENGTH], is_alert_only=is_alert_only)
        if state.for_gates is None or state.for_gates == state.for_actions:
            return reported
        return replace(reported, gate_status=state.for_gates.status, gate_for_s=_elapsed_s(state.for_gates.since, now))
    part_state = state.parts.get(part)
    if part_state is not None:
        return ReportedCheck(part_state.status, _elapsed_s(part_state.since, now), sentence[:MAX_MESSAGE_LENGTH])
    is_missing = state.facts is not None
    if is_missing:
        sentence = f"{check} has no part {part} (available: {', '.join(sorted(state.parts)) or 'none'})"
    return ReportedCheck(Status.UNKNOWN, _elapsed_s(configured_at, now), sentence[:MAX_MESSAGE_LENGTH], is_missing=is_missing)


def _elapsed_s(since: Instant | None, now: Instant) -> float:
    return 0.0 if since is None else max(0.0, observer_elapsed_s(since, now))
