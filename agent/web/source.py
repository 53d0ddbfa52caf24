"""The protocols between the HTTP server and the agent. The server makes no decisions and keeps no state."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

from agent.coordination.health_report import UptimeQuery
from agent.coordination.history import HistoryEntry
from agent.coordination.intents import StoredIntent
from agent.decision.operator.order import Order, OrderRequest
from agent.decision.operator.order_plan import OrderPlan
from agent.decision.view import IntentKind
from agent.monitoring.availability.report import UptimeReport
from agent.monitoring.check_report import CheckReport
from agent.monitoring.overview import Overview
from agent.policies.alert_matching import MatchedAlerts
from agent.policies.alert_message import AlertMessage
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.job_status import JobList, JobPlanStatus, JobRequest, JobStatus
from agent.reporting.status import GateStatus, GroupStatus, HaStatus, RemediationStatus, SilenceStatus, StatusDocument
from agent.reporting.traffic_status import TrafficStatus
from agent.reporting.usable_roles import UsableRoles


class JobSource(Protocol):
    """Requests about jobs. They raise `RequestRefused` or `CoordinationError`, and return None for an unknown ID."""

    async def list_jobs(self, subject: str, kind: str, limit: int) -> JobList: ...

    async def find(self, identity: str) -> JobStatus | None: ...

    async def plan(self, subject: str, kind: str, parameters: Mapping[str, object]) -> JobPlanStatus: ...

    async def start(self, request: JobRequest) -> JobStatus: ...

    async def abort(self, identity: str, who: str, why: str, *, is_forced: bool) -> JobStatus | None: ...

    async def confirm(self, identity: str, who: str) -> JobStatus | None: ...

    async def read_file(self, identity: str, offset: int, max_bytes: int) -> bytes | None:
        """Return a part of the file that the job offers for download on this node."""


class SplitSource(Protocol):
    """One traffic split."""

    def status(self) -> TrafficStatus: ...

    async def set_weights(self, requested: Mapping[str, int] | None, who: str, why: str, *, is_forced: bool) -> int:
        """Store the weights that an operator has set, and return the serial number of the new traffic record.

        If `requested` is None, the manual override ends. May raise `RequestRefused` or `CoordinationError`.
        """


class StatusSource(Protocol):
    """This node's status. The synchronous methods answer from memory, without any I/O."""

    def status(self) -> StatusDocument:
        """Return this node's current status document."""

    def group(self, name: str) -> GroupStatus | None:
        """Return one group's status, or None if the group is unknown or has not been evaluated yet."""

    def readiness(self) -> tuple[bool, str]:
        """Return whether the agent is running and can reach the coordinator, with a message that explains the result."""

    def usable_roles(self, group: str) -> UsableRoles | None:
        """Return the roles in which this node's service can be used now, or None if the group is unknown."""

    def explain(self, group: str) -> Explanation | None:
        """Return the active rules and what would block a failover, or None if the group is unknown or has not been evaluated yet."""

    async def check(self, name: str) -> CheckReport | None:
        """Return the full report of one of this node's checks, or None if the check is unknown."""

    async def overview(self) -> Overview:
        """Return every check of every node. If the coordinator is unreachable, the result reports that."""

    def wall_ms(self) -> int:
        """Return the current time as the history of availability records it."""

    async def uptime(self, query: UptimeQuery) -> UptimeReport:
        """Return the availability that all nodes have recorded. The report names any node whose part is missing."""

    def gates(self) -> tuple[GateStatus, ...]:
        """Return the current status of every gate."""

    def ha(self) -> HaStatus | None:
        """Return the status of the HA pair of Kubernetes clusters, or None if `ha` is not configured."""

    def split(self, name: str) -> SplitSource | None:
        """Return the traffic split with this name, or None if this node has none."""

    def audit(self) -> EventLog:
        """Return the agent's event log."""

    async def jobs(self) -> JobSource:
        """Return the interface to the jobs, loading their code on first use."""


class GroupSource(Protocol):
    """Operators' requests to groups; see operations/groups.py. The methods raise `CoordinationRefused` or `CoordinationError`."""

    def has_group(self, group: str) -> bool: ...

    async def history(self, group: str) -> tuple[HistoryEntry, ...]: ...

    def restart(self, group: str, who: str, why: str) -> None: ...

    def forward_sentinel_event(self, master: str, sentence: str) -> tuple[str, ...]: ...

    async def submit(self, kind: IntentKind, group: str, node: str | None, who: str, why: str) -> str: ...

    async def intent(self, group: str, identity: str) -> StoredIntent | None: ...

    def plan(self, group: str, request: OrderRequest, site: str = "") -> OrderPlan: ...

    async def submit_order(self, group: str, request: OrderRequest, token: str, who: str, why: str, *, accepts_loss: bool) -> Order: ...

    async def order(self, group: str, identity: str) -> Order | None: ...

    async def withdraw_order(self, group: str, identity: str, who: str) -> Order | None: ...


class RemediationSource(Protocol):
    """Alerts and their remediations; see agent/remediation/remediations.py. The methods raise like those of GroupSource."""

    async def receive(self, message: AlertMessage) -> MatchedAlerts: ...

    async def runs(self) -> tuple[RemediationStatus, ...]: ...

    async def pause(self, operator: str, reason: str, *, is_paused: bool) -> None: ...

    async def approve(self, identity: str, operator: str) -> None: ...


class SilenceSource(Protocol):
    """The silences of checks; see agent/monitoring/silences.py. The methods raise `RequestRefused` or `CoordinationError`."""

    def active(self) -> tuple[SilenceStatus, ...]: ...

    async def start(self, checks: Collection[str], duration_s: float, who: str, why: str) -> None: ...

    async def end(self, checks: Collection[str], who: str) -> None: ...


class HeartbeatSource(Protocol):
    """This node's heartbeat checks; see agent/monitoring/heartbeats.py. The methods raise `QuorateError`."""

    def has_check(self, check: str) -> bool: ...

    def accepts(self, check: str, token: str) -> bool: ...

    async def record(self, check: str, exit_code: int) -> None: ...


@dataclass(frozen=True, slots=True)
class Sources:
    """The parts of the agent that the routes use."""

    status: StatusSource
    groups: GroupSource
    remediations: RemediationSource
    silences: SilenceSource
    heartbeats: HeartbeatSource
    postgres_group: str | None = None
    """The node's Postgres group, if it has exactly one."""
