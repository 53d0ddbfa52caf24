"""Builds this node's status from memory, for the HTTP API. Implements web.source.StatusSource."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

import agent
from agent.coordination.health_report import UptimeQuery
from agent.coordination.history import OutageReader
from agent.coordination.reading import LONG_AGO_S
from agent.daemon.priority import competes_with
from agent.daemon.site_findings import SiteFindings
from agent.decision.context import UNREACHABLE_AFTER_PERIODS
from agent.decision.election.quorum import is_fresh
from agent.decision.operator.order_advice import Advice, advice
from agent.decision.sites import view_for_display
from agent.decision.situation import Situation
from agent.decision.view import CoordinationView, RefusalCause, View
from agent.group.fences.watchdog_client import WatchdogClient
from agent.jobs.service import Jobs
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.availability.report import UptimeReport
from agent.monitoring.check_report import CheckReport, check_report, check_status, descriptions_of
from agent.monitoring.gates import GateKeeper
from agent.monitoring.overview import Overview
from agent.monitoring.result_exchange import ResultExchange
from agent.monitoring.scheduler import Scheduler
from agent.monitoring.silences import Silences
from agent.node.parts import Parts
from agent.preconditions.runner import PreconditionRunner
from agent.remediation.remediations import Remediations
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation, build_explanation
from agent.reporting.group_status import build_group_status, reason_statuses, sync_wait_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.other_nodes import with_hosts
from agent.reporting.readiness import readiness_of, with_client_route
from agent.reporting.state_report import state_report
from agent.reporting.status import (
    CoordinationStatus,
    GateStatus,
    GroupStatus,
    HaStatus,
    MemberStatus,
    Role,
    StatusDocument,
    WatchdogStatus,
    WritesStatus,
)
from agent.reporting.usable_roles import UsableRoles, usable_roles
from agent.reporting.verdict import with_verdict
from agent.reporting.write_availability import WriteAvailability
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.traffic.service import Traffic
lazy from agent.jobs.control import JobControl
lazy from agent.traffic.split import TrafficSplit

COORDINATOR_TIMEOUT_S = 10.0
"""An agent is not ready if the coordinator has not responded for this long, or for three renew periods if that is longer."""


@dataclass
class StatusService:
    """Provides one agent's status to the HTTP API."""

    _parts: Parts
    _scheduler: Scheduler
    _history: AvailabilityHistory
    _results: ResultExchange
    _gates: GateKeeper
    _silences: Silences
    _remediations: Remediations
    _traffic: Traffic
    _jobs: Jobs
    _preconditions: PreconditionRunner
    _problems: Callable[[], tuple[str, ...]]
    _read_outages: OutageReader

    def __post_init__(self) -> None:
        self._started_at = self._parts.clock.now()
        self._site_findings = SiteFindings(self._parts)

    def status(self) -> StatusDocument:
        """Return this node's complete status document, as of now."""
        parts = self._parts
        now = parts.clock.now()
        wall_s = parts.clock.wall_s()
        gates = self.gates()
        age_s = self._response_age_s(now)
        is_disconnected = self._results.is_disconnected or self._traffic.is_disconnected
        is_up = bool(self._refusals()) or (self._is_up(age_s) and not is_disconnected)
        services = (loop.context.service for loop in parts.groups.values())
        document = StatusDocument(
            version=agent.__version__,
            node=parts.node,
            wall_s=wall_s,
            coordination=CoordinationStatus(parts.coordinator.description, is_up, age_s),
            checks=tuple(check_status(state, now, wall_s) for _, state in sorted(self._scheduler.states().items())),
            groups=tuple(status for name in sorted(parts.group_names) if (status := self._group(name, now)) is not None),
            preconditions=self._preconditions.results(),  # after the groups, whose status runs the comparisons
            watchdog=None if parts.watchdog is None else _watchdog_status(parts.watchdog),
            state_problems=(*self._refusals_beyond_verdicts(), *self._problems()),
            gates=gates,
            ha=self._gates.ha(gates),
            others=self._results.other_nodes(),
            remediations=self._remediations.status,
            measurements=descriptions_of(self._scheduler.states().values()),
            jobs=self._jobs.status,
            backups=self._jobs.backups,
            traffic=self._traffic.status,
            silences=self._silences.active(),
            competes_for_cpu=competes_with(pid for service in services if service is not None and (pid := service.main_pid())),
            in_container=parts.in_container,
        )
        document = with_hosts(document, {name: node.address for name, node in parts.configuration.nodes.items()})
        return replace(document, check_verdicts=check_verdicts(document))

    def _refusals(self) -> dict[str, str]:
        return {name: ownership.refusal for name, ownership in self._parts.ownerships.items() if ownership.refusal}

    def _refusals_beyond_verdicts(self) -> list[str]:
        """Return why this agent is not admitted to groups whose own status does not begin with that."""
        decisions = {name: loop.decision for name, loop in self._parts.groups.items()}
        stated = {name for name, decision in decisions.items() if decision is not None and decision.situation is Situation.NOT_ADMITTED}
        return [refusal for name, refusal in self._refusals().items() if name not in stated]

    async def overview(self) -> Overview:
        return await self._results.overview()

    def wall_ms(self) -> int:
        return self._history.wall_ms()

    async def uptime(self, query: UptimeQuery) -> UptimeReport:
        return await self._results.uptime(query, self._read_outages)

    def gates(self) -> tuple[GateStatus, ...]:
        return self._gates.gates()

    def ha(self) -> HaStatus | None:
        return self._gates.ha(self.gates())

    def split(self, name: str) -> TrafficSplit | None:
        return self._traffic.splits.get(name)

    async def check(self, name: str) -> CheckReport | None:
        state = self._scheduler.states().get(name)
        if state is None:
            return None
        clock = self._parts.clock
        return check_report(check_status(state, clock.now(), clock.wall_s()), state, await self._history.day(name))

    def audit(self) -> EventLog:
        return self._parts.audit

    async def jobs(self) -> JobControl:
        return await self._jobs.control()

    def group(self, name: str) -> GroupStatus | None:
        return self._group(name, self._parts.clock.now()) if name in self._parts.group_names else None

    def _is_up(self, age_s: float | None) -> bool:
        """Return whether the coordinator counts as reachable, given that it last responded `age_s` seconds ago.

        With only Sentinel groups it always does, because they do not poll the coordinator. Otherwise the limit allows for an idle group,
        which receives a response only once per lease renewal interval.
        """
        periods_s = (UNREACHABLE_AFTER_PERIODS * loop.view.group.renew_s for loop in self._parts.groups.values() if loop.view is not None)
        return not self._parts.groups or (age_s is not None and age_s <= max([COORDINATOR_TIMEOUT_S, *periods_s]))

    def _response_age_s(self, now: Instant) -> float | None:
        response_times = [_local_coordination(loop.view).last_read_at for loop in self._parts.groups.values() if loop.view is not None]
        ages = [observer_elapsed_s(moment, now) for moment in response_times if moment is not None]
        return min(ages, default=None)

    def _group(self, name: str, now: Instant) -> GroupStatus | None:
        results = self._preconditions.compare(name)
        if name in self._parts.sentinel_groups:
            return self._parts.sentinel_groups[name].status(results, in_container=self._parts.in_container)
        loop = self._parts.groups[name]
        if loop.view is None or loop.decision is None:
            return None
        decision = loop.decision
        rule = "" if decision.acting_rule is None else decision.acting_rule.name
        view = loop.fresh_view()
        report = state_report(loop.view, decision)
        status = build_group_status(view, decision.situation.value, report, rule, decision.forecast.blocking, now)
        full_status = replace(
            status,
            members=tuple(self._with_known_heartbeat_age(member, now) for member in status.members),
            blockers=tuple(dict.fromkeys(reason.blocker.value for reason in decision.forecast.reasons)),
            reasons=reason_statuses(decision.forecast.reasons),
            sync_wait=sync_wait_status(decision.sync_wait, now),
            restart_wanted=loop.context.runtime_state.restart_reason,
            in_container=self._parts.in_container,
            findings=(*results, *status.findings),
        )
        full_status = with_client_route(full_status, view, now)
        watch = self._parts.watches.setdefault(name, GroupWatch())
        watch.observe(view, decision.sync_wait, now, self._parts.clock.wall_s())
        wall_s = self._parts.clock.wall_s()
        add_findings = None if view.group.sites is None else partial(self._site_findings.added_to, now=now)
        full_status = complete_status(
            watch, full_status, view, decision.forecast.candidates, now, advice(decision.context, wall_s), add_findings
        )
        return replace(full_status, readiness=readiness_of(full_status, view, wall_s))

    def _with_known_heartbeat_age(self, member: MemberStatus, now: Instant) -> MemberStatus:
        """Clear the heartbeat age of a member that has not reported since this agent started, because its true age is unknown."""
        max_age_s = observer_elapsed_s(self._started_at, now) + LONG_AGO_S / 2
        has_reported = member.heartbeat_age_s is not None and member.heartbeat_age_s <= max_age_s
        return member if has_reported else replace(member, heartbeat_age_s=None)

    def readiness(self) -> tuple[bool, str]:
        """Return whether the agent is running and can reach the coordinator, with a message."""
        for name, loop in self._parts.groups.items():
            if loop.task_error is not None:
                return False, f"the control loop of group {name} has stopped"
            if loop.decision is None:
                return False, f"group {name} has not been evaluated yet"
        if failed_groups := [name for name, sentinel in self._parts.sentinel_groups.items() if sentinel.task_error is not None]:
            return False, f"the control loop of group {failed_groups[0]} has stopped"
        if refusal := next(iter(self._refusals().values()), ""):
            return False, refusal
        if not self._is_up(self._response_age_s(self._parts.clock.now())):
            return False, "the coordinator is unreachable"
        return True, "running"

    def usable_roles(self, group: str) -> UsableRoles | None:
        if group in self._parts.sentinel_groups:
            return self._parts.sentinel_groups[group].serves()
        loop = self._parts.groups.get(group)
        return None if loop is None or loop.view is None else usable_roles(loop.fresh_view(), self._parts.clock.now())

    def explain(self, group: str) -> Explanation | None:
        if group in self._parts.sentinel_groups:
            status = self.group(group)
            assert status is not None
            return replace(self._parts.sentinel_groups[group].explain(), warnings=status.warnings, findings=status.findings)
        loop = self._parts.groups.get(group)
        status = self.group(group)
        if loop is None or loop.decision is None or status is None:
            return None
        explanation = build_explanation(
            group, self._parts.node, loop.decision, loop.context.runtime_state.duplicate_names(self._parts.clock.now())
        )
        errors = tuple((member.name, member.last_error) for member in status.members if member.last_error)
        writes = status.writes
        refused = f"{writes.node}: {writes.sentence}" if writes is not None and writes.cause else ""
        return replace(explanation, last_errors=errors, warnings=status.warnings, writes_refused=refused, findings=status.findings)


def complete_status(
    watch: GroupWatch,
    group: GroupStatus,
    view: View,
    candidates: tuple[str, ...],
    now: Instant,
    advice: Advice | None = None,
    add_site_findings: Callable[[GroupStatus], GroupStatus] | None = None,
) -> GroupStatus:
    """Add the write availability, lag, failover candidates, sites and verdict to the group's status, as of the last observation."""
    assert watch.writes is not None, "observe() must be called first"
    writes = watch.writes
    sites = watch.sites_of(view)
    view = view_for_display(view, now)
    for_s = max(0.0, observer_elapsed_s(writes.since, now))
    writes_status = WritesStatus(writes.accepts_writes, writes.node, for_s, writes.sentence, _cause(writes, view), watch.is_awaited(now))
    writes_status = watch.with_progress(writes_status, group, view, now)
    members = tuple(_with_times(watch, member, view, now) for member in group.members)
    status = replace(group, members=members, writes=writes_status, heirs=candidates, changed_wall_s=watch.changed_wall_s)
    status = status if sites is None else replace(status, sites=sites.sites(view, now))
    return with_verdict(status if add_site_findings is None else add_site_findings(status), view.node, advice)


def _with_times(watch: GroupWatch, member: MemberStatus, view: View, now: Instant) -> MemberStatus:
    member_view = view.members.get(member.name)
    if member.role is not Role.STANDBY or member_view is None or not is_fresh(member_view, view.group.renew_s, now):
        return member
    return replace(member, lag_s=watch.lag.lag_s(member_view.position, now), is_slow_to_start=watch.is_slow_to_start(member.name, now))


def _cause(writes: WriteAvailability, view: View) -> str:
    """Return why a running primary refuses writes. A newer agent may name a cause that is unknown here."""
    member = view.members.get(writes.node or "")
    if writes.accepts_writes is not False or member is None or not member.write_refusal or member.write_refusal != writes.sentence:
        return ""
    return member.refusal_cause if member.refusal_cause in tuple(RefusalCause) else RefusalCause.OTHER.value


def _local_coordination(view: View) -> CoordinationView:
    """Return the view of the coordinator in this node's own site. Each group's status shows whether the other one is reachable."""
    return view.coordination if view.standby_site is None or view.node in view.group.voters else view.standby_site.coordination


def _niceness_of(pid: int) -> int | None:
    try:
        return os.getpriority(os.PRIO_PROCESS, pid)
    except OSError:
        return None


def _watchdog_status(watchdog: WatchdogClient) -> WatchdogStatus:
    """Return the status from the watchdog's greeting. Only the state of its device changes while the watchdog runs."""
    greeting = watchdog.greeting
    if greeting is None:
        return WatchdogStatus(alive=False)
    return WatchdogStatus(
        alive=True,
        pid=greeting.pid,
        memory_locked=greeting.memory_locked,
        real_time=greeting.real_time,
        oom_protected=greeting.oom_protected,
        device=greeting.device,
        suspension=watchdog.suspension,
        niceness=_niceness_of(greeting.pid),
    )
