"""What the HTTP server uses of the agent. The server makes no decisions and keeps no state."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.report import UptimeReport
from agent.monitoring.check_report import CheckReport
from agent.monitoring.heartbeats import Heartbeats
from agent.monitoring.overview import Overview
from agent.monitoring.silences import Silences
from agent.operations.groups import GroupOperations
from agent.remediation.remediations import Remediations
from agent.reporting.events import EventLog
from agent.reporting.explanation import Explanation
from agent.reporting.status import GateStatus, GroupStatus, HaStatus, StatusDocument
from agent.reporting.usable_roles import UsableRoles
lazy from agent.jobs.control import JobControl
lazy from agent.traffic.split import TrafficSplit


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

    def split(self, name: str) -> TrafficSplit | None:
        """Return the traffic split with this name, or None if this node has none."""

    def audit(self) -> EventLog:
        """Return the agent's event log."""

    async def jobs(self) -> JobControl:
        """Return the interface to the jobs, loading their code on first use."""


@dataclass(frozen=True, slots=True)
class Sources:
    """The parts of the agent that the routes use."""

    status: StatusSource
    groups: GroupOperations
    remediations: Remediations
    silences: Silences
    heartbeats: Heartbeats
    postgres_group: str | None = None
    """The node's Postgres group, if it has exactly one."""
