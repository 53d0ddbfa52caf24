"""The protocol between the HTTP server and the agent. The server makes no decisions and keeps no state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from agent.coordination.history import HistoryEntry
from agent.coordination.intents import StoredIntent
from agent.decision.order import OrderRequest
from agent.decision.view import IntentKind
from agent.monitoring.check_report import CheckReport
from agent.monitoring.overview import Overview
from agent.policies.alert_calls import MatchedAlerts
from agent.policies.alert_message import AlertMessage
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.job_status import JobList, JobPlanStatus, JobRequest, JobStatus
from agent.reporting.orders import PlanStatus
from agent.reporting.serving import ServesAs
from agent.reporting.status import GateStatus, GroupStatus, HaStatus, OrderStatus, RemediationStatus, StatusDocument
from agent.reporting.traffic_status import TrafficStatus


class JobSource(Protocol):
    """Requests about jobs. They raise `RequestRefused` or `CoordinationError`, and return None for an unknown ID."""

    async def listing(self, subject: str, kind: str, limit: int) -> JobList: ...

    async def find(self, identity: str) -> JobStatus | None: ...

    async def plan(self, subject: str, kind: str, parameters: Mapping[str, object]) -> JobPlanStatus: ...

    async def start(self, request: JobRequest) -> JobStatus: ...

    async def abort(self, identity: str, who: str, why: str, *, is_forced: bool) -> JobStatus | None: ...

    async def confirm(self, identity: str, who: str) -> JobStatus | None: ...

    async def read_file(self, identity: str, offset: int, most_bytes: int) -> bytes | None:
        """A part of the file that the job offers on this node."""


class SplitSource(Protocol):
    """One traffic split."""

    def status(self) -> TrafficStatus: ...

    async def set_weights(self, given: Mapping[str, int] | None, who: str, why: str, *, is_forced: bool) -> int:
        """Store the weights, or with None end an override, and return the serial. Raises `RequestRefused` or `CoordinationError`."""


class StatusSource(Protocol):
    """Plain methods answer from memory at once. Async ones query the coordinator with a timeout, and raise `CoordinationError`."""

    def status(self) -> StatusDocument:
        """This node's current status document."""

    def group(self, name: str) -> GroupStatus | None:
        """One group's status; None if the group is unknown or has not been evaluated yet."""

    def readiness(self) -> tuple[bool, str]:
        """True if the agent is running and can reach the coordinator, with a message that explains the result."""

    def serves(self, group: str) -> ServesAs | None:
        """The roles in which this node's service can be used now; None if the group is unknown."""

    def explain(self, group: str) -> Explanation | None:
        """The active rules and what would block a failover; None if the group is unknown or has not been evaluated yet."""

    def check(self, name: str) -> CheckReport | None:
        """The full report of one of this node's checks; None if the check is unknown."""

    async def overview(self) -> Overview:
        """Every check of every node. If the coordinator is unreachable, the result says so."""

    def gates(self) -> tuple[GateStatus, ...]:
        """The current status of every gate."""

    def ha(self) -> HaStatus | None:
        """The HA pair of Kubernetes clusters; None if `ha` is not configured."""

    def split(self, name: str) -> SplitSource | None:
        """None if this node has no such traffic split."""

    def audit(self) -> EventLog:
        """The agent's events."""

    def sentinel_event(self, master: str, sentence: str) -> tuple[str, ...]:
        """Report a Sentinel event about `master` (empty: about the Sentinel). Returns the groups that now poll again."""

    def restart(self, group: str, who: str, why: str) -> None:
        """Request a restart of this node's standby. Raises `CoordinationRefused` with the reason if that is not allowed."""

    async def jobs(self) -> JobSource:
        """The jobs, whose code is loaded on first use."""

    async def hear_alerts(self, message: AlertMessage) -> MatchedAlerts:
        """Record the remediations that the alerts trigger, without running them yet."""

    async def remediation_runs(self) -> tuple[RemediationStatus, ...]:
        """The newest run of each remediation on each node."""

    async def pause_remediations(self, who: str, why: str, *, is_on: bool) -> None:
        """Pause remediations on all nodes, so that no new step starts, or resume them."""

    async def approve(self, identity: str, who: str) -> None:
        """Approve a run. Raises `CoordinationRefused` if it is not waiting for approval."""

    async def history(self, group: str) -> tuple[HistoryEntry, ...]:
        """The group's epochs, oldest first."""

    async def intent(self, group: str, identity: str) -> StoredIntent | None:
        """An operator's request, pending or finished; None if it is unknown or was removed."""

    async def submit_intent(self, kind: IntentKind, group: str, node: str | None, who: str, why: str) -> str:
        """Store an operator's request and return its ID. Raises `CoordinationRefused` if it is refused."""

    def has_group(self, name: str) -> bool:
        """Whether this node takes part in the group."""

    def plan_order(self, group: str, request: OrderRequest, site: str = "") -> PlanStatus:
        """What an override would do now. Raises `CoordinationRefused` if this node cannot plan for the group."""

    async def submit_order(self, group: str, request: OrderRequest, token: str, who: str, why: str, *, accepts_loss: bool) -> OrderStatus:
        """Plan again and store the order. Raises `CoordinationRefused` unless that plan is the one that the operator confirmed."""

    async def order(self, group: str, identity: str) -> OrderStatus | None:
        """An order, open or closed; None if it is unknown or a later one has replaced it."""

    async def withdraw_order(self, group: str, identity: str, who: str) -> OrderStatus | None:
        """Close an order unless it has ended, and return it as it is then."""
