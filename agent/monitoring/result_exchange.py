"""Shares check results between nodes, for gates, traffic splits, remediations and the status. A single node needs no coordinator."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

import agent
from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.gate_references import all_needs, check_of
from agent.configuration.references.remediation_references import checks_used_by_remediations
from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import (
    MAX_MESSAGE_LENGTH,
    MAX_UNHEALTHY_CHECKS,
    NodeHealthReport,
    ReportedCheck,
    ReportedCloudspace,
    RerunRequest,
    UptimeQuery,
)
from agent.coordination.health_report_exchange import STALE_AFTER_S, HealthReportExchange, is_current
from agent.coordination.history import OutageReader
from agent.decision.severity import SKIPPED, Severity, severity_of
from agent.monitoring.availability.calculation import combine
from agent.monitoring.availability.exchange import UptimeExchange
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.availability.report import Day, UptimeReport
from agent.monitoring.check_report import check_status, descriptions_of
from agent.monitoring.cloudspaces import cloudspace_of
from agent.monitoring.overview import NodeOverview, Overview, node_overview
from agent.monitoring.overview_exchange import OverviewExchange
from agent.monitoring.scheduler import CheckState, Scheduler
from agent.reporting.other_nodes import with_report
from agent.reporting.status import (
    OtherNode,
)
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import in_thread
from checks.base import Status
from checks.default_level import DefaultLevelOptions
from checks.findings import trigger_status_of


class ResultExchange:
    """The check results of all nodes, as one node knows them."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        coordinator: Coordinator,
        scheduler: Scheduler,
        history: AvailabilityHistory,
        *,
        in_container: bool = False,
    ) -> None:
        self._node = node
        self._in_container = in_container
        self._clock = clock
        self._scheduler = scheduler
        self._history = history
        self._exchange = HealthReportExchange(node, clock, coordinator, self._health_report, self._on_reports_received)
        self._overviews = OverviewExchange(node, clock, coordinator, self._exchange, self._local_overview)
        self._uptime = UptimeExchange(node, coordinator, self._exchange, history.part)
        self._needed: tuple[str, ...] = ()
        self._nodes: tuple[str, ...] = ()
        self._other_nodes: tuple[OtherNode, ...] = ()
        """The other nodes, with only the details that the configuration provides."""
        self._gate_statuses: dict[str, Status] = {}
        self._rerun: RerunRequest | None = None
        self._served_reruns: dict[str, RerunRequest] = {}
        self.changed = asyncio.Event()
        """Set when a result may have changed. The gates wait for it, and clear it."""
        self._started_at = self._configured_at = clock.now()
        scheduler.subscribe(lambda _: self._on_check_changed())
        scheduler.subscribe_action(lambda _: self._on_check_changed())

    async def reconfigure(self, configuration: Configuration) -> None:
        """Exchange the results that this configuration refers to."""
        self._configured_at = self._clock.now()
        self._nodes = nodes_sharing_coordinator(configuration, self._node)
        ha = configuration.ha
        cloudspaces = () if ha is None else tuple(filter(None, (ha.primary, ha.secondary)))
        needs = all_needs(configuration)
        parent_checks = {check_of(need) for need in needs} if configuration.traffic else set()
        self._needed = tuple(sorted(needs | set(cloudspaces) | parent_checks | checks_used_by_remediations(configuration)))
        counts = Counter(name for check in configuration.checks.values() for name in check.on or self._nodes)
        self._other_nodes = tuple(
            OtherNode(name, page=configuration.page_of(name, in_container=self._in_container), configured_checks=counts[name])
            for name in sorted(configuration.nodes)
            if name != self._node and name in self._nodes
        )
        if len(self._nodes) > 1:
            self._exchange.start()
        else:
            await self._exchange.stop()

    async def stop(self) -> None:
        await asyncio.gather(self._overviews.stop(), self._uptime.stop())
        await self._exchange.stop()

    def _on_check_changed(self) -> None:
        """Evaluate the gates and notify the other nodes after one of this node's checks has changed."""
        self.changed.set()
        self._exchange.publish_soon()
        self._overviews.publish_soon()

    def _on_reports_received(self) -> None:
        self.changed.set()
        self._overviews.serve_requests()
        self._uptime.on_reports()
        for node, report in self._exchange.current_reports().items():
            if report.rerun is not None and report.rerun != self._served_reruns.get(node):
                self._served_reruns[node] = report.rerun
                self._run_now(report.rerun)

    def request_rerun(self, needs: Iterable[str]) -> None:
        """Have every node run the checks of these needs now, and report the results."""
        self._rerun = RerunRequest(self._clock.nonce(), tuple(sorted(set(map(check_of, needs)))))
        self._exchange.publish_soon()
        self._run_now(self._rerun)

    def _run_now(self, request: RerunRequest) -> None:
        self._scheduler.run_now({*map(check_of, self._needed)}.intersection(request.checks), self._exchange.publish_soon)

    def publish_gate_changes(self) -> None:
        """Publish a report if a status that gates use has changed. That of a component can change while its check's does not."""
        statuses = {need: check.for_gates.status for need, check in self._local_checks()[0].items()}
        if statuses != self._gate_statuses:
            self._gate_statuses = statuses
            self._exchange.publish_soon()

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
        report = replace(report, uptime_query=self._uptime.query, uptime_answers=tuple(self._uptime.answered.values()), rerun=self._rerun)
        return replace(report, wants_overviews=self._overviews.is_wanted, publishes_overview=self._overviews.is_published)

    def other_nodes(self) -> tuple[OtherNode, ...]:
        """Return the other nodes with the check results that they last reported."""
        reports = self._exchange.peer_reports()
        now = self._clock.now()
        unreachable_for_s = {
            node.name: silent_s for node in self._other_nodes if (silent_s := self.unreachable_for_s(node.name, now)) >= STALE_AFTER_S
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
            need: _with_last_run(_reported_check(need, states[check_of(need)], self._configured_at, now), need, states[check_of(need)], now)
            for need in self._needed
            if check_of(need) in states
        }
        cloudspaces = {name: _cloudspace(state) for name in self._needed if (state := states.get(name)) is not None}
        return checks, {name: cloudspace for name, cloudspace in cloudspaces.items() if cloudspace is not None}

    def reported_checks(self) -> dict[str, dict[str, ReportedCheck]]:
        """Return the current result of each needed check or component on each reachable node."""
        now = self._clock.now()
        local_checks, _ = self._local_checks()
        checks = {need: {self._node: local_checks[need]} if need in local_checks else {} for need in self._needed}
        for node, received in self._exchange.peer_reports().items():
            if is_current(received, now):
                for need in checks.keys() & received.report.checks.keys():
                    checks[need][node] = received.report.checks[need].aged(_elapsed_s(received.received_at, now))
        return checks

    def unreachable_for_s(self, node: str, now: Instant) -> float:
        """Return the seconds since the node's last report, or since this agent started if there has been none."""
        received = self._exchange.peer_reports().get(node)
        return _elapsed_s(self._started_at if received is None or received.received_at is None else received.received_at, now)

    @property
    def is_disconnected(self) -> bool:
        """Whether this node needs check results from other nodes but cannot reach the coordinator, through which they are shared."""
        return bool(self._needed) and self._exchange.is_disconnected

    def available_nodes(self, check: str) -> int | None:
        """Return the number of available nodes in the Kubernetes cluster that this check probes, or None if it is unknown."""
        cloudspace = self.cloudspace(check)
        return None if cloudspace is None else cloudspace.available_nodes

    def reachable_nodes(self) -> frozenset[str]:
        """Return this node and all nodes not known to be unreachable. An agent that has just started considers all of them reachable."""
        now = self._clock.now()
        return frozenset({self._node, *(node for node in self._nodes if self.unreachable_for_s(node, now) < STALE_AFTER_S)})

    def cloudspace(self, check: str) -> ReportedCloudspace | None:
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

    async def overview(self) -> Overview:
        return await self._overviews.read(node.name for node in self._other_nodes if node.configured_checks)

    async def _local_overview(self) -> NodeOverview:
        days = await self._history.days()
        states = sorted(self._scheduler.states().items())
        now = self._clock.now()
        records = [(check_status(state, now, self._clock.wall_s()), state.recent, days.get(name, Day())) for name, state in states]
        descriptions = descriptions_of(state for _, state in states)
        return await in_thread(node_overview, self._node, self._clock.wall_s(), records, descriptions)

    async def uptime(self, query: UptimeQuery, read_outages: OutageReader) -> UptimeReport:
        query = replace(query, identity=self._clock.nonce())
        parts = {self._node: await self._history.part(query)}
        parts |= await self._uptime.ask(query, [node.name for node in self._other_nodes])
        groups = sorted({name for part in parts.values() for name in part.groups})
        outages = await asyncio.gather(*map(read_outages, groups))
        recorded = {name: found for name, found in zip(groups, outages, strict=True) if found is not None}
        report = await in_thread(combine, query, parts, self._history.definitions, recorded)
        unread = (
            f"{name}: its history cannot be read, so outages that no node observed are missing" for name in groups if name not in recorded
        )
        return replace(report, problems=(*report.problems, *unread))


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
        reported = ReportedCheck(part_state.status, _elapsed_s(part_state.since, now), sentence[:MAX_MESSAGE_LENGTH])
        options = state.scheduled.check.options
        if isinstance(options, DefaultLevelOptions) and options.has_default_level:  # no liveness test has components
            return replace(reported, status=Status.UNKNOWN, gate_status=reported.status, gate_for_s=reported.for_s)
        return reported
    is_missing = state.facts is not None
    if is_missing:
        sentence = f"{check} has no part {part} (available: {', '.join(sorted(state.parts)) or 'none'})"
    return ReportedCheck(Status.UNKNOWN, _elapsed_s(configured_at, now), sentence[:MAX_MESSAGE_LENGTH], is_missing=is_missing)


def _with_last_run(reported: ReportedCheck, need: str, state: CheckState, now: Instant) -> ReportedCheck:
    if state.last is None:
        return reported
    part = need.partition("/")[2]
    parts = {} if state.last.facts is None else state.last.facts.parts
    status = parts.get(part) if part else trigger_status_of(state.last)
    return replace(reported, run_age_s=_elapsed_s(state.began_at, now), has_just_failed=status not in (Status.HEALTHY, Status.DEGRADED))


def _elapsed_s(since: Instant | None, now: Instant) -> float:
    return 0.0 if since is None else max(0.0, observer_elapsed_s(since, now))
