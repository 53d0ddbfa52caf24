"""Builds this node's status from memory, for the HTTP API. Implements web.source.StatusSource."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

import agent
from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.calculation import combine
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.availability.report import Day, UptimeReport
from agent.monitoring.check_report import CheckReport, check_report, descriptions_of
from agent.monitoring.cloudspaces import cloudspace_status
from agent.monitoring.gates import GateKeeper
from agent.monitoring.overview import NodeOverview, Overview, node_overview
from agent.monitoring.scheduler import CheckState, Scheduler
from agent.notifications.notifications import Notifications
from agent.remediation.remediations import Remediations
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.events import EventLog
from agent.reporting.job_status import JobsStatus
from agent.reporting.other_nodes import with_hosts
from agent.reporting.status import (
    CheckStatus,
    CoordinationStatus,
    GateStatus,
    GroupStatus,
    HaStatus,
    SilenceStatus,
    StatusDocument,
)
from agent.toolkit.clock import Clock
from agent.toolkit.instant import NANOSECONDS, Instant
from agent.toolkit.threads import in_thread

if TYPE_CHECKING:
    from agent.daemon.group_status_service import GroupStatusService
    from agent.jobs.control import JobControl
    from agent.jobs.service import Jobs
    from agent.preconditions.runner import PreconditionRunner
    from agent.reporting.explanation import Explanation
    from agent.reporting.usable_roles import UsableRoles
    from agent.traffic.service import Traffic
    from agent.traffic.split import TrafficSplit


class StatusService:
    """Provides one agent's status to the HTTP API. `groups` is None on a node that is in no group."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        coordinator: Coordinator,
        groups: GroupStatusService | None,
        scheduler: Scheduler,
        audit: EventLog,
        history: AvailabilityHistory,
        problems: Callable[[], Iterable[str]] = tuple,
        gates: GateKeeper | None = None,
        remediations: Remediations | None = None,
        notifications: Notifications | None = None,
        silences: Callable[[], tuple[SilenceStatus, ...]] = tuple,
    ) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._groups = groups
        self._scheduler = scheduler
        self._audit = audit
        self._problems = problems
        self._gates = gates
        self._remediations = remediations
        self._notifications = notifications
        if notifications is not None:
            notifications.status = self.status
        self._silences = silences
        self._history = history
        if gates is not None:
            gates.overviews.build_local_overview = self._local_overview
            gates.uptime.local_part = history.part
        self.job_service: Jobs | None = None
        self.traffic: Traffic | None = None
        self.preconditions: PreconditionRunner | None = None

    def status(self) -> StatusDocument:
        """Return this node's complete status document, as of now."""
        now = self._clock.now()
        gates = self.gates()
        is_disconnected = any(component is not None and component.is_disconnected for component in (self._gates, self.traffic))
        document = StatusDocument(
            version=agent.__version__,
            node=self._node,
            wall_s=self._clock.wall_s(),
            coordination=CoordinationStatus(self._coordinator.description, not is_disconnected, None),
            checks=tuple(self._check(state, now) for _, state in sorted(self._scheduler.states().items())),
            groups=(),
            watchdog=None,
            state_problems=(*self._problems(), *(() if self._notifications is None else self._notifications.problems)),
            gates=gates,
            ha=None if self._gates is None else self._gates.ha(gates),
            others=() if self._gates is None else self._gates.other_nodes(),
            remediations=None if self._remediations is None else self._remediations.status,
            measurements=descriptions_of(self._scheduler.states().values()),
            jobs=JobsStatus() if self.job_service is None else self.job_service.status,
            backups=() if self.job_service is None else self.job_service.backups,
            traffic=() if self.traffic is None else self.traffic.status,
            silences=self._silences(),
        )
        if self._groups is not None:
            document = self._groups.add_to(document, now)
        if self.preconditions is not None:  # after the groups, whose status runs the comparisons
            document = replace(document, preconditions=self.preconditions.results())
        document = with_hosts(document, {} if self._gates is None else self._gates.addresses)
        return replace(document, check_verdicts=check_verdicts(document))

    async def overview(self) -> Overview:
        if self._gates is None:
            return Overview((await self._local_overview(),))
        return await self._gates.overviews.read(node.name for node in self._gates.other_nodes() if node.configured_checks)

    async def _local_overview(self) -> NodeOverview:
        days = await self._history.days()
        states = sorted(self._scheduler.states().items())
        now = self._clock.now()
        records = [(self._check(state, now), state.recent, days.get(name, Day())) for name, state in states]
        descriptions = descriptions_of(state for _, state in states)
        return await in_thread(node_overview, self._node, self._clock.wall_s(), records, descriptions)

    def wall_ms(self) -> int:
        return self._history.wall_ms()

    async def uptime(self, query: UptimeQuery) -> UptimeReport:
        query = replace(query, identity=self._clock.nonce())
        parts = {self._node: await self._history.part(query)}
        if self._gates is not None:
            parts |= await self._gates.uptime.ask(query, [node.name for node in self._gates.other_nodes()])
        return await in_thread(combine, query, parts, self._history.definitions)

    def gates(self) -> tuple[GateStatus, ...]:
        return () if self._gates is None else self._gates.gates()

    def ha(self) -> HaStatus | None:
        return None if self._gates is None else self._gates.ha(self.gates())

    def group(self, name: str) -> GroupStatus | None:
        return None if self._groups is None else self._groups.group(name)

    def split(self, name: str) -> TrafficSplit | None:
        return None if self.traffic is None else self.traffic.splits.get(name)

    async def check(self, name: str) -> CheckReport | None:
        state = self._scheduler.states().get(name)
        if state is None:
            return None
        return check_report(self._check(state, self._clock.now()), state, await self._history.day(name))

    def _check(self, state: CheckState, now: Instant) -> CheckStatus:
        last = state.last
        since = state.since
        return CheckStatus(
            name=state.name,
            kind=state.scheduled.check.kind,
            level=state.scheduled.check.level.value,
            status=state.status.value,
            sentence=state.sentence,
            since_wall_s=None if since is None else self._clock.wall_s() - (now.boot_ns - since.boot_ns) / NANOSECONDS,
            latency_s=None if last is None else last.latency_s,
            last_run_wall_s=state.ran_wall_s,
            every_s=state.scheduled.every_s,
            part=state.scheduled.check.part,
            cloudspace=cloudspace_status(None if last is None else last.facts, state.facts),
            severity=state.scheduled.severity.value,
            causes=state.causes,
            measurements=state.measured.samples,
            labels=dict(state.scheduled.labels),
        )

    def readiness(self) -> tuple[bool, str]:
        return (True, "running") if self._groups is None else self._groups.readiness()

    def usable_roles(self, group: str) -> UsableRoles | None:
        return None if self._groups is None else self._groups.usable_roles(group)

    def explain(self, group: str) -> Explanation | None:
        return None if self._groups is None else self._groups.explain(group)

    def audit(self) -> EventLog:
        return self._audit

    async def jobs(self) -> JobControl:
        assert self.job_service is not None
        return await self.job_service.control()
