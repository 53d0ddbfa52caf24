"""Maintain this node's gates: collect the check statuses of all nodes, run the decision core, and report each gate's changes.

All queries are answered from memory. A single node needs no coordinator.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace

import agent
from agent.configuration.gate_references import all_needs, check_of, gate_specs
from agent.configuration.gates import Ha
from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.remediation_references import checks_asked
from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import (
    MAX_SENTENCE,
    MOST_ILL,
    NodeHealthReport,
    ReportedCheck,
    ReportedCloudspace,
)
from agent.coordination.health_report_exchange import SILENT_AFTER_S, HealthReportExchange, is_current
from agent.decision.event_kind import EventKind
from agent.decision.severity import SKIPPED, Severity, severity_of
from agent.monitoring.cloudspaces import cloudspace_of
from agent.monitoring.overview_exchange import OverviewExchange
from agent.monitoring.scheduler import CheckState, Scheduler
from agent.policies.gates import ComponentHealth, GateDecision, GateSpec, Needs, components_of, decide_gate, reported_health
from agent.reporting.events import EventLog
from agent.reporting.gate_status import gate_status, ha_status
from agent.reporting.other_nodes import with_report
from agent.reporting.status import GateStatus, HaStatus, OtherNode
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import wait_for_event
from checks.base import Status

LOOK_S = 1.0
"""The longest interval between evaluations. A gate can open without any event, just because its hold time has passed."""


class GateKeeper:
    """Evaluates the gates of one node."""

    def __init__(self, node: str, clock: Clock, coordinator: Coordinator, scheduler: Scheduler, audit: EventLog) -> None:
        self._node = node
        self._clock = clock
        self._scheduler = scheduler
        self._audit = audit
        self._exchange = HealthReportExchange(node, clock, coordinator, self._bulletin, self._heard_news)
        self.overviews = OverviewExchange(node, clock, coordinator, self._exchange)
        self._gates: tuple[GateSpec, ...] = ()
        self._ha: Ha | None = None
        self._needed: tuple[str, ...] = ()
        self._nodes: tuple[str, ...] = ()
        self._others: tuple[OtherNode, ...] = ()
        """The other nodes, with only the details that the configuration provides."""
        self.addresses: Mapping[str, str] = {}
        self._decisions: dict[str, GateDecision] = {}
        self._bell = asyncio.Event()
        self._looking: asyncio.Task[None] | None = None
        self._began = self._taken = clock.now()
        scheduler.subscribe(lambda _: self._heed())
        scheduler.subscribe_action(lambda _: self._heed())

    # ------------------------------------------------------------ lifecycle

    async def take(self, configuration: Configuration) -> None:
        """Apply the gates of a new configuration. Unchanged gates keep their state."""
        self._taken = self._clock.now()
        before = {gate.name: gate for gate in self._gates}
        self._nodes = nodes_sharing_coordinator(configuration, self._node)
        self._gates = gate_specs(configuration, self._nodes)
        self._ha = configuration.ha
        self._decisions = {gate.name: self._decisions[gate.name] for gate in self._gates if before.get(gate.name) == gate}
        cloudspaces = () if self._ha is None else tuple(filter(None, (self._ha.primary, self._ha.secondary)))
        gated = all_needs(configuration)
        parent_checks = {check_of(need) for need in gated} if configuration.traffic else set()
        self._needed = tuple(sorted(gated | set(cloudspaces) | parent_checks | checks_asked(configuration)))
        self.addresses = {name: node.address for name, node in configuration.nodes.items()}
        scheme = "http" if configuration.api.tls is None else "https"
        counts = Counter(name for check in configuration.checks.values() for name in check.on or self._nodes)
        self._others = tuple(
            OtherNode(name, page=f"{scheme}://{node.api}/", configured_checks=counts[name])
            for name, node in sorted(configuration.nodes.items())
            if name != self._node and name in self._nodes
        )
        if len(self._nodes) > 1:
            self._exchange.start()
        else:
            await self._exchange.stop()
        if not self._gates:
            await self._rest()
        elif self._looking is None:
            self._looking = start_loop(self._look, "gates")
        self._look_soon()

    async def stop(self) -> None:
        """Stop evaluating gates and publishing reports."""
        await self.overviews.stop()
        await self._exchange.stop()
        await self._rest()

    async def _rest(self) -> None:
        if self._looking is not None:
            self._looking.cancel()
            await asyncio.wait({self._looking})
            self._looking = None

    def _heed(self) -> None:
        """Evaluate the gates and notify the other nodes after one of this node's checks has changed."""
        self._look_soon()
        self._exchange.tell_soon()
        self.overviews.publish_soon()

    def _heard_news(self) -> None:
        self._look_soon()
        self.overviews.serve_requests()

    def _look_soon(self) -> None:
        self._bell.set()

    async def _look(self) -> None:
        told: dict[str, Status] = {}
        while True:
            self._bell.clear()
            self._decide()
            says = {need: check.status for need, check in self._own_checks()[0].items()}
            if says != told:
                told = says
                self._exchange.tell_soon()
            await wait_for_event(self._bell, LOOK_S)

    # ------------------------------------------------------------ check results

    def _bulletin(self) -> NodeHealthReport:
        """Return the health report that this node publishes to the others."""
        states = self._scheduler.states()
        now = self._clock.now()
        ill = [name for name, state in sorted(states.items()) if state.last is not None and state.status is not Status.HEALTHY]
        told = {name: _with_causes(states[name], now) for name in sorted(ill, key=lambda name: _urgency(states[name]))[:MOST_ILL]}
        healthy = sum(state.status is Status.HEALTHY for state in states.values())
        report = NodeHealthReport(0, "", *self._own_checks(), ill=told, healthy_checks=healthy, version=agent.__version__)
        return replace(report, wants_overviews=self.overviews.is_wanted, publishes_overview=self.overviews.is_published)

    def others(self) -> tuple[OtherNode, ...]:
        """Return the other nodes with the check results that they last reported."""
        heard = self._exchange.heard()
        now = self._clock.now()
        silent = {node.name: silent_s for node in self._others if (silent_s := self._silent_s(node.name, now)) >= SILENT_AFTER_S}
        return tuple(with_report(replace(node, silent_s=silent.get(node.name)), heard.get(node.name), now) for node in self._others)

    def _own_checks(self) -> tuple[Mapping[str, ReportedCheck], Mapping[str, ReportedCloudspace]]:
        """Return this node's own results for all needed checks and components, and the cloudspaces that those checks found."""
        states = self._scheduler.states()
        now = self._clock.now()
        checks = {need: _told(need, states[check_of(need)], self._taken, now) for need in self._needed if check_of(need) in states}
        found = {name: _cloudspace(state) for name in self._needed if (state := states.get(name)) is not None}
        return checks, {name: cloudspace for name, cloudspace in found.items() if cloudspace is not None}

    def _all_checks(self, now: Instant) -> dict[str, dict[str, ReportedCheck]]:
        """Return the current result of each needed check or component on each reachable node."""
        own, _ = self._own_checks()
        checks = {need: {self._node: own[need]} if need in own else {} for need in self._needed}
        for node, heard in self._exchange.heard().items():
            if is_current(heard, now):
                for need in checks.keys() & heard.bulletin.checks.keys():
                    told = heard.bulletin.checks[need]
                    checks[need][node] = replace(told, for_s=told.for_s + _lasted_s(heard.at, now))
        return checks

    def _silent_s(self, node: str, now: Instant) -> float:
        """Return the seconds since the node's last report, or since this agent started if there has been none."""
        heard = self._exchange.heard().get(node)
        return _lasted_s(self._began if heard is None or heard.at is None else heard.at, now)

    def _decide(self) -> tuple[dict[str, dict[str, ReportedCheck]], Instant]:
        """Evaluate every gate, and record an event for each one whose state changed."""
        now = self._clock.now()
        checks = self._all_checks(now)
        silent = {node: ComponentHealth(None, self._silent_s(node, now)) for node in self._nodes}
        for gate in self._gates:
            said = {
                need: silent | {node: _standing(check, gate.allows_degraded) for node, check in of.items()} for need, of in checks.items()
            }
            before = self._decisions.get(gate.name)
            after = self._decisions[gate.name] = decide_gate(gate, said, before, now)
            if before is None or before.state is not after.state:
                told = gate_status(gate, after, checks, now, self._clock.wall_s())
                self._audit.note(EventKind.GATE_CHANGED, None, None, f"gate {gate.name} is {told.state}: {told.sentence}", gate=gate.name)
        return checks, now

    # ------------------------------------------------------------ queries

    @property
    def is_cut_off(self) -> bool:
        """Whether this node needs check results from other nodes but cannot reach the coordinator, through which they are shared."""
        return bool(self._needed) and self._exchange.is_cut_off

    def said(self) -> Mapping[str, Mapping[str, ReportedCheck]]:
        """Return the current result on each reachable node for every check or component that the configuration refers to."""
        return self._all_checks(self._clock.now())

    def health(self, needs: Needs) -> tuple[ComponentHealth, str]:
        """Return the health of a side of a traffic split, and the message of a check that is not healthy. A degraded side still serves."""
        checks = self.said()
        said = {each.name: checks.get(each.name, {}) for each in components_of(needs)}
        standings = {need: {node: _standing(check, allows_degraded=True) for node, check in of.items()} for need, of in said.items()}
        problems = (
            f"{need} on {node}: {c.sentence}" for need, of in said.items() for node, c in of.items() if not standings[need][node].is_well
        )
        health = reported_health(needs, standings)
        return health, "" if health.is_well else next(problems, "no node reports its checks")

    def fails_clients(self, needs: Needs) -> bool:
        """Return whether a side is unhealthy when alert-only failures count too. For alerts only.

        An example of such a failure is the name of a dead container that no longer resolves.
        """
        standings = {need: {node: _standing_for_alerts(check) for node, check in by_node.items()} for need, by_node in self.said().items()}
        return reported_health(needs, standings).is_well is False

    def available_nodes(self, check: str) -> int | None:
        """Return the number of available nodes in the Kubernetes cluster that this check probes, or None if it is unknown."""
        cloudspace = self._cloudspace(check)
        return None if cloudspace is None else cloudspace.available_nodes

    def living(self) -> frozenset[str]:
        """Return this node and all nodes not known to be unreachable. An agent that has just started considers all of them reachable."""
        now = self._clock.now()
        return frozenset({self._node, *(node for node in self._nodes if self._silent_s(node, now) < SILENT_AFTER_S)})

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
        named = tuple(need.name.partition("/")[2] for gate in gates if gate.name == ha.gate for need in gate.needs)
        secondary = None if ha.secondary is None else self._cloudspace(ha.secondary)
        passed = any(gate.is_open for gate in gates if gate.name == ha.gate)
        return ha_status(self._cloudspace(ha.primary), secondary, named, enabled=ha.enabled, gate_passed=passed)

    def _cloudspace(self, check: str) -> ReportedCloudspace | None:
        """Return the first report of the cloudspace that has a node count, or else the first report of any kind."""
        told = tuple(self._cloudspaces(check))
        return next((each for each in told if each.available_nodes is not None), next(iter(told), None))

    def _cloudspaces(self, check: str) -> Iterator[ReportedCloudspace]:
        """Yield the reports of the cloudspace: this node's own first, then those of other nodes, the most recent first."""
        own = self._own_checks()[1].get(check)
        if own is not None:
            yield own
        now = self._clock.now()
        for heard in sorted(self._exchange.heard().values(), key=lambda heard: (heard.at is None, heard.age_s(now) or 0.0)):
            said = heard.bulletin.cloudspaces.get(check)
            if said is not None:
                yield said if is_current(heard, now) else ReportedCloudspace(said.name, said.region, None, said.pools)


def _standing(check: ReportedCheck, allows_degraded: bool) -> ComponentHealth:
    if check.status is Status.UNKNOWN:
        return ComponentHealth(None, check.for_s)
    return ComponentHealth(check.status is Status.HEALTHY or (check.status is Status.DEGRADED and allows_degraded), check.for_s)


def _standing_for_alerts(check: ReportedCheck) -> ComponentHealth:
    return ComponentHealth(is_well=False) if check.is_alert_only else _standing(check, allows_degraded=True)


def _cloudspace(state: CheckState) -> ReportedCloudspace | None:
    return cloudspace_of(state.facts, is_new=state.last is not None and state.last.facts is not None)


def _urgency(state: CheckState) -> tuple[bool, int]:
    return SKIPPED in state.causes, (*Severity, None).index(severity_of(state.status, state.scheduled.severity))


def _with_causes(state: CheckState, now: Instant) -> ReportedCheck:
    sentence = state.sentence[:MAX_SENTENCE]
    return ReportedCheck(state.status, _lasted_s(state.since, now), sentence, state.scheduled.severity.value, state.causes)


def _told(need: str, state: CheckState, taken: Instant, now: Instant) -> ReportedCheck:
    """Return the status of a check or component as automatic actions see it. `configured_at` is when the configuration was loaded."""
    check, _, part = need.partition("/")
    sentence = state.sentence
    if not part:
        since = None if state.for_actions is None else state.for_actions.since
        is_alert_only = state.status is Status.UNHEALTHY and state.action_status is Status.UNKNOWN
        return ReportedCheck(state.action_status, _lasted_s(since, now), sentence[:MAX_SENTENCE], is_alert_only=is_alert_only)
    known = state.parts.get(part)
    if known is not None:
        return ReportedCheck(known.status, _lasted_s(known.since, now), sentence[:MAX_SENTENCE])
    is_missing = state.facts is not None
    if is_missing:
        sentence = f"{check} has no part {part} (available: {', '.join(sorted(state.parts)) or 'none'})"
    return ReportedCheck(Status.UNKNOWN, _lasted_s(taken, now), sentence[:MAX_SENTENCE], is_missing=is_missing)


def _lasted_s(since: Instant | None, now: Instant) -> float:
    return 0.0 if since is None else max(0.0, observer_elapsed_s(since, now))
