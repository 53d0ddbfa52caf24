"""Counts events and answers Prometheus scrapes, adding the gauges that metric_table reads from the latest status document.

Gauges from the document cannot go stale: a removed check or group is absent from the next scrape. Counters exist only for the checks and
groups passed to `set_subjects`, so a late result of a removed check creates no series.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from enum import StrEnum
from itertools import product
from typing import NamedTuple

from agent.coordination.history import LEADER_CHANGES, HistoryReason
from agent.coordination.measured import Request, RequestOutcome
from agent.decision.command import Command
from agent.decision.group import FenceLayer
from agent.reporting.exposition import Family, MetricType, content_type_for, histogram, series, write
from agent.reporting.metric_table import TABLE, RecordedMetric, StatusGauge
from agent.reporting.status import StatusDocument
from checks.base import Status

Series = dict[tuple[str, ...], tuple[float, ...]]
"""Maps label values to the value of a gauge or counter, or to the counts of a histogram's buckets followed by its sum."""
_RECORDED = {row.name: row for row in TABLE if isinstance(row, RecordedMetric)}
_BUILTIN_NAMES = frozenset(row.name + suffix for row in TABLE for suffix in ("", "_bucket", "_count", "_sum"))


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


class _CheckLabels:
    """Adds the configured labels of a check to each of its series."""

    def __init__(self, document: StatusDocument) -> None:
        self._by_check = {check.name: check.labels for check in document.checks if check.labels}

    def added_to(self, labels: Iterable[tuple[str, str]]) -> Iterable[tuple[str, str]]:
        """Return the labels of a series with those of its check, if it has one. The series' own labels take precedence."""
        if not self._by_check:
            return labels
        own = dict(labels)
        return (self._by_check.get(own.get("check", ""), {}) | own).items()


def _status_gauges(document: StatusDocument, check_labels: _CheckLabels) -> Iterator[Family]:
    for row in TABLE:
        if isinstance(row, StatusGauge):
            readings = row.read(document)
            lines = [series(row.name, check_labels.added_to(zip(row.labels, labels, strict=True)), value) for labels, value in readings]
            yield Family(row.name, MetricType.GAUGE, row.help_text, lines)


def _measurements(document: StatusDocument, check_labels: _CheckLabels) -> Iterator[Family]:
    """Yield the measurements of the checks. A plugin's measurement is omitted if one of the agent's own metrics has its name."""
    lines: dict[str, list[str]] = {}
    for check in document.checks:
        for sample in check.measurements:
            labels = check_labels.added_to((("check", check.name), *sample.labels.items()))
            lines.setdefault(sample.metric, []).append(series(sample.metric, labels, sample.value))
    for description in document.measurements:
        if description.metric not in _BUILTIN_NAMES:
            yield Family(
                description.metric,
                MetricType.COUNTER if description.is_counter else MetricType.GAUGE,
                description.help,
                lines.get(description.metric, ()),
            )


def _recorded_lines(row: RecordedMetric, values: Series, check_labels: _CheckLabels) -> Iterator[str]:
    for labels, numbers in values.items():
        label_pairs = check_labels.added_to(zip(row.labels, labels, strict=True))
        if row.metric_type is MetricType.HISTOGRAM:
            yield from histogram(row.name, label_pairs, row.bounds, numbers[:-1], numbers[-1])
        else:
            yield series(row.name, label_pairs, numbers[0])


class Metrics:
    """The agent's metrics. One thread updates them, while another may render them for a scrape."""

    def __init__(self) -> None:
        self._series: dict[str, Series] = {name: {} if row.labels else {(): (0.0,)} for name, row in _RECORDED.items()}
        self._checks: frozenset[CheckKey] = frozenset()
        self._groups: frozenset[str] = frozenset()

    def exposition(self, document: StatusDocument, accept: str = "") -> tuple[bytes, str]:
        """Return the response to a scrape and its content type, in the format that the Accept header asks for."""
        check_labels = _CheckLabels(document)
        recorded = (
            Family(name, row.metric_type, row.help_text, _recorded_lines(row, self._series[name].copy(), check_labels))
            for name, row in _RECORDED.items()
        )
        content_type = content_type_for(accept)
        families = (*_status_gauges(document, check_labels), *_measurements(document, check_labels), *recorded)
        return write(families, content_type), content_type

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

    def failover_ended(self, group: str, reason: HistoryReason, outcome: FailoverOutcome, duration_s: float | None) -> None:
        """Record that this node became the group's leader, or failed to. `duration_s` is the write outage, or None if it is unknown."""
        if group not in self._groups:
            return
        self._add("quorate_failovers_total", group, reason.value, outcome.value)
        if duration_s is not None:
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
