"""Records the metrics that count events. exposition.py renders them.

Series exist only for the checks and groups passed to `set_subjects`, so a late result of a removed check creates none.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable
from enum import StrEnum
from itertools import product
from typing import NamedTuple

from agent.coordination.history import LEADER_CHANGES, HistoryReason
from agent.coordination.measured import Request, RequestOutcome
from agent.decision.command import Command
from agent.decision.group import FenceLayer
from agent.reporting.metric_table import TABLE, RecordedMetric
from checks.base import Status

Series = dict[tuple[str, ...], tuple[float, ...]]
"""Maps label values to the value of a gauge or counter, or to the counts of a histogram's buckets followed by its sum."""
_RECORDED = {row.name: row for row in TABLE if isinstance(row, RecordedMetric)}


class FailoverOutcome(StrEnum):
    """The result of a leader change on the new leader."""

    DONE = "done"
    FAILED = "failed"


class ActionOutcome(StrEnum):
    """The result of a command."""

    DONE = "done"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    TOO_LATE = "too_late"


class CheckKey(NamedTuple):
    """The labels of a check."""

    check: str
    kind: str
    level: str


class Metrics:
    """The agent's metrics. One thread updates them, while another may render them for a scrape."""

    def __init__(self) -> None:
        self._series: dict[str, Series] = {name: {} if row.labels else {(): (0.0,)} for name, row in _RECORDED.items()}
        self._checks: frozenset[CheckKey] = frozenset()
        self._groups: frozenset[str] = frozenset()

    def series(self, name: str) -> Series:
        """Return a copy of the series of a recorded metric."""
        return self._series[name].copy()

    def set_subjects(self, checks: Iterable[CheckKey], groups: Iterable[str]) -> None:
        """Keep series only for these checks and groups, starting new ones at zero. Call this after each configuration load."""
        self._checks &= frozenset(checks)
        self._groups &= frozenset(groups)
        self._drop_removed_series()
        self._checks = frozenset(checks)
        self._groups = frozenset(groups)
        for key in self._checks:
            for name in ("quorate_check_runs_total", "quorate_check_failures_total"):
                self._add(name, *key, amount=0)
        for group in self._groups:
            for layer in FenceLayer:
                self._add("quorate_fences_total", group, layer.value, amount=0)
            # Start at zero, so that Prometheus sees the first failover as an increase.
            for reason, outcome in product(LEADER_CHANGES, FailoverOutcome):
                self._add("quorate_failovers_total", group, reason.value, outcome.value, amount=0)

    def _drop_removed_series(self) -> None:
        for row in TABLE:
            if isinstance(row, RecordedMetric) and row.labels[:1] in {("check",), ("group",)}:
                for labels in tuple(self._series[row.name]):
                    if not (labels[:3] in self._checks if row.labels[0] == "check" else labels[0] in self._groups):
                        del self._series[row.name][labels]

    # -------------------------------------------------------------- recording events

    def check_ran(self, key: CheckKey, status: Status, latency_s: float, wall_s: float) -> None:
        """Record a run of a check that ended at the Unix time `wall_s`. `Status.UNKNOWN` counts as a failure."""
        if key not in self._checks:
            return
        self._add("quorate_check_runs_total", *key)
        if status in (Status.UNHEALTHY, Status.UNKNOWN):
            self._add("quorate_check_failures_total", *key)
        elif status is Status.HEALTHY:
            self._set("quorate_check_last_success_timestamp_seconds", *key, value=wall_s)
        self._observe("quorate_check_duration_seconds", *key, value=latency_s)

    def failover_ended(self, group: str, reason: HistoryReason, outcome: FailoverOutcome) -> None:
        """Record that this node became the group's leader, or failed to."""
        if group in self._groups:
            self._add("quorate_failovers_total", group, reason.value, outcome.value)

    def downtime_ended(self, group: str, duration_s: float) -> None:
        """Record the downtime of a leader change, now that this node serves clients."""
        if group in self._groups:
            self._observe("quorate_failover_duration_seconds", group, value=duration_s)

    def reloaded(self, wall_s: float, *, is_applied: bool) -> None:
        """Record that the configuration file was read at `wall_s`, and whether it was applied."""
        self._set("quorate_config_last_reload_successful", value=is_applied)
        if is_applied:
            self._set("quorate_config_last_reload_success_timestamp_seconds", value=wall_s)

    def service_fenced(self, group: str, layer: FenceLayer) -> None:
        """Record that this layer has fenced the local service."""
        if group in self._groups:
            self._add("quorate_fences_total", group, layer.value)

    def lease_renewed(self, group: str, duration_s: float) -> None:
        """Record a lease renewal that was committed `duration_s` after it was sent."""
        if group in self._groups:
            self._observe("quorate_lease_renewal_seconds", group, value=duration_s)

    def set_channels(self, channels: Iterable[str]) -> None:
        """Keep series only for these notification channels, starting new ones at zero."""
        names = ("quorate_notifications_sent_total", "quorate_notifications_failed_total", "quorate_notifications_waiting")
        configured = frozenset(channels)
        for name in names:
            for labels in tuple(self._series[name]):
                if labels[0] not in configured:
                    del self._series[name][labels]
            for channel in configured:
                self._add(name, channel, amount=0)

    def notification_ended(self, channel: str, *, is_sent: bool) -> None:
        """Record an attempt to deliver a notification."""
        self._add(f"quorate_notifications_{'sent' if is_sent else 'failed'}_total", channel)

    def notifications_queued(self, channel: str, count: int) -> None:
        """Record the number of notifications that are queued for the channel."""
        self._set("quorate_notifications_waiting", channel, value=count)

    def action_ended(self, command: type[Command], outcome: ActionOutcome, duration_s: float) -> None:
        """Record the outcome and duration of a command."""
        self._observe("quorate_action_duration_seconds", _snake_case(command.stored_as), outcome.value, value=duration_s)

    def coordination_request_ended(self, request: Request, outcome: RequestOutcome, duration_s: float) -> None:
        """Record the outcome and duration of a request to the coordinator."""
        self._observe("quorate_coordination_request_duration_seconds", request.value, outcome.value, value=duration_s)

    def _add(self, name: str, *labels: str, amount: int = 1) -> None:
        self._set(name, *labels, value=self._series[name].get(labels, (0.0,))[0] + amount)

    def _set(self, name: str, *labels: str, value: float) -> None:
        self._series[name][labels] = (value,)

    def _observe(self, name: str, *labels: str, value: float) -> None:
        bounds = _RECORDED[name].bounds
        numbers = list(self._series[name].get(labels) or (0,) * (len(bounds) + 2))
        numbers[bisect_left(bounds, value)] += 1
        numbers[-1] += value
        self._series[name][labels] = tuple(numbers)


def _snake_case(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()
