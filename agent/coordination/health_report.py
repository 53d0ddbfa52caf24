"""Node health reports, one key per node, with which all agents evaluate gates alike and can show every node's checks.

A report gives durations, never timestamps, because the clocks of different hosts are never compared. It counts only while its node is
reachable.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.values import frequent_value
from checks.base import Status

KEY_PREFIX = "_checks/"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""
MAX_MESSAGE_LENGTH = 150
"""The limit on a check's message. A whole report must fit into one value."""


MAX_UNHEALTHY_CHECKS = 20


def health_report_key(node: str) -> str:
    """Return the key of a node's health report."""
    return f"{KEY_PREFIX}{node}"


@frequent_value
class ReportedCheck:
    """A node's result for one check or component. `for_s` is how long it has had this status."""

    status: Status
    for_s: float
    sentence: str = ""
    severity: str = ""
    causes: tuple[str, ...] = ()
    is_alert_only: bool = False
    """The check is unhealthy, but actions must treat it as unknown, which is then its `status`."""
    is_missing: bool = False
    """A gate names a component that the check does not have."""
    gate_status: Status | None = None
    """The status of everything that the check tests, if `status` is only that of its liveness test."""
    gate_for_s: float = 0.0
    run_age_s: float | None = None
    """The time since the last run began. None before the first."""
    has_just_failed: bool = False
    """The last run did not pass, which `status` shows only after `fall` runs."""

    @property
    def for_gates(self) -> ReportedCheck:
        return self if self.gate_status is None else replace(self, status=self.gate_status, for_s=self.gate_for_s)

    def aged(self, age_s: float) -> ReportedCheck:
        gate_for_s = 0.0 if self.gate_status is None else self.gate_for_s + age_s
        run_age_s = None if self.run_age_s is None else self.run_age_s + age_s
        return replace(self, for_s=self.for_s + age_s, gate_for_s=gate_for_s, run_age_s=run_age_s)

    def within(self, max_age_s: float) -> ReportedCheck:
        """Return the result as far as a run in the last `max_age_s` confirms it."""
        if self.run_age_s is not None and self.run_age_s > max_age_s:
            return replace(self, status=Status.UNKNOWN, sentence="it has not run since the request")
        return replace(self, status=Status.UNHEALTHY) if self.has_just_failed else self


@dataclass(frozen=True, slots=True)
class ReportedPool:
    """A node pool. Its settings (`terms`) are text for comparison and display, and empty if unknown."""

    name: str
    terms: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ReportedCloudspace:
    """A Kubernetes cluster (cloudspace) as its check last saw it. `available_nodes` is None if currently unknown."""

    name: str
    region: str
    available_nodes: int | None
    pools: tuple[ReportedPool, ...] = ()


@dataclass(frozen=True, slots=True)
class UptimeQuery:
    """A request for the availability in a period. Unlike the rest of a report it has times, which each node takes as its own clock's."""

    identity: str
    start_ms: int
    end_ms: int
    now_ms: int
    patterns: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    outages: int = 0
    """How many of the newest outages to list."""
    bars: int = 0

    @property
    def elapsed_end_ms(self) -> int:
        return min(self.end_ms, self.now_ms)


@dataclass(frozen=True, slots=True)
class RerunRequest:
    """A node's latest request that every node runs these checks once more."""

    identity: str
    checks: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NodeHealthReport:
    """One node's health report. `beat` increases with each write by the same agent process."""

    beat: int
    incarnation: str
    checks: Mapping[str, ReportedCheck] = field(default_factory=dict)
    """The checks that a gate depends on, and their components."""
    cloudspaces: Mapping[str, ReportedCloudspace] = field(default_factory=dict)
    ill: Mapping[str, ReportedCheck] = field(default_factory=dict)
    """The most urgent checks that are not healthy, at most MAX_UNHEALTHY_CHECKS. For display only."""
    healthy_checks: int = 0
    version: str = ""
    wants_overviews: bool = False
    """This node's web UI is open in a browser."""
    publishes_overview: bool = False
    """Its overview in the coordinator is being kept up to date."""
    uptime_query: UptimeQuery | None = None
    uptime_answers: tuple[str, ...] | None = None
    """The identities of the other nodes' queries that it has answered. Agents of 0.6.0 ask no node that omits them."""
    rerun: RerunRequest | None = None


@dataclass(frozen=True, slots=True)
class ReceivedHealthReport:
    """A node's latest report and its arrival time. `received_at` is None if it predates this agent's first read."""

    report: NodeHealthReport
    received_at: Instant | None

    def age_s(self, now: Instant) -> float | None:
        """Return the age of the report, or None if it is unknown. Such a report may be stale."""
        return None if self.received_at is None else max(0.0, observer_elapsed_s(self.received_at, now))


def merge_reports(
    previous: Mapping[str, ReceivedHealthReport] | None, snapshot: Snapshot, received_at: Instant
) -> dict[str, ReceivedHealthReport]:
    """Return each node's latest report after a new read. `previous` is None for the first read. A delayed older report is ignored."""
    reports = {}
    for key, entry in snapshot.entries.items():
        node = key.removeprefix(KEY_PREFIX)
        report = decode(NodeHealthReport, entry.value)
        if report is None:
            continue
        last = None if previous is None else previous.get(node)
        if last is None:
            reports[node] = ReceivedHealthReport(report, None if previous is None else received_at)
        elif report.incarnation != last.report.incarnation or report.beat > last.report.beat:
            reports[node] = ReceivedHealthReport(report, received_at)
        else:
            reports[node] = last
    return reports
