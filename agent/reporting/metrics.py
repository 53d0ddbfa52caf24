"""Counts events and answers Prometheus scrapes, adding the gauges that metric_table reads from the latest status document.

Gauges from the document cannot go stale: a removed check or group is absent from the next scrape. Counters exist only for the checks and
groups passed to `keep`, so a late result of a removed check creates no series.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from enum import StrEnum
from itertools import product
from typing import NamedTuple, TypeVar

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, disable_created_metrics
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics import MetricWrapperBase
from prometheus_client.metrics_core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from agent.coordination.history import LED_ANEW, HistoryReason
from agent.coordination.measured import Request, RequestOutcome
from agent.decision.command import Command
from agent.decision.group import FenceLayer
from agent.reporting.metric_table import TABLE, Counted, Shown
from agent.reporting.status import StatusDocument
from checks.base import Status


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


class _DocumentCollector(Collector):
    """Reads the `Shown` rows of the table out of the newest document."""

    def __init__(self) -> None:
        self.document: StatusDocument | None = None

    def collect(self) -> Iterator[Metric]:
        if self.document is None:
            return
        for row in TABLE:
            if isinstance(row, Shown):
                family = GaugeMetricFamily(row.name, row.sentence, labels=row.labels)
                for labels, value in row.read(self.document):
                    family.add_metric(labels, float(value))
                yield family


def content_type_for(accept: str) -> str:
    """The content type of the answer to a scrape with this Accept header."""
    return choose_encoder(accept)[1]


class Metrics:
    """The agent's metrics, in a registry of their own. One thread counts; another may write the exposition meanwhile."""

    def __init__(self) -> None:
        disable_created_metrics()  # type: ignore[no-untyped-call]
        self._registry = CollectorRegistry()
        self._shown = _DocumentCollector()
        self._registry.register(self._shown)
        self._counted = {row.name: _make(row, self._registry) for row in TABLE if isinstance(row, Counted)}
        self._checks: frozenset[CheckKey] = frozenset()
        self._groups: frozenset[str] = frozenset()

    def exposition(self, document: StatusDocument, accept: str = "") -> tuple[bytes, str]:
        """The answer to a scrape, and its content type, in the format that the Accept header asks for."""
        self._shown.document = document
        encode, content_type = choose_encoder(accept)
        return encode(self._registry), content_type

    def keep(self, checks: Iterable[CheckKey], groups: Iterable[str]) -> None:
        """Count for these checks and groups, from zero where they are new; forget all others. Call it after each (re)load."""
        self._checks, self._groups = self._checks & frozenset(checks), self._groups & frozenset(groups)
        self._forget_others()
        self._checks, self._groups = frozenset(checks), frozenset(groups)
        for key in self._checks:
            for name in ("quorate_check_runs_total", "quorate_check_failures_total"):
                self._counter(name, *key)
        for group in self._groups:
            for layer in FenceLayer:
                self._counter("quorate_fences_total", group, layer.value)
            for reason, outcome in product(LED_ANEW, FailoverOutcome):  # without a zero before it, the first failover is no increase
                self._counter("quorate_failovers_total", group, reason.value, outcome.value)

    def _forget_others(self) -> None:
        for row in TABLE:
            if isinstance(row, Counted) and row.labels[:1] in {("check",), ("group",)}:
                for labels in _series(self._counted[row.name]):
                    if not (labels[:3] in self._checks if row.labels[0] == "check" else labels[0] in self._groups):
                        self._counted[row.name].remove(*labels)

    # -------------------------------------------------------------- what happened

    def check_ran(self, key: CheckKey, status: Status, latency_s: float, wall_s: float) -> None:
        """A check ended at `wall_s` (seconds since 1970). UNKNOWN counts as a failure of the check."""
        if key not in self._checks:
            return
        self._counter("quorate_check_runs_total", *key).inc()
        if status in (Status.UNHEALTHY, Status.UNKNOWN):
            self._counter("quorate_check_failures_total", *key).inc()
        elif status is Status.HEALTHY:
            self._gauge("quorate_check_last_success_timestamp_seconds", *key).set(wall_s)
        self._histogram("quorate_check_duration_seconds", *key).observe(latency_s)

    def failover_ended(self, group: str, reason: HistoryReason, outcome: FailoverOutcome, duration_s: float | None) -> None:
        """This node became the group's leader, or failed to. `duration_s`: how long nobody took writes; None: not known."""
        if group not in self._groups:
            return
        self._counter("quorate_failovers_total", group, reason.value, outcome.value).inc()
        if duration_s is not None:
            self._histogram("quorate_failover_duration_seconds", group).observe(duration_s)

    def reloaded(self, wall_s: float, *, is_taken: bool) -> None:
        """The configuration file was read at `wall_s`, and taken or refused."""
        self._gauge("quorate_config_last_reload_successful").set(is_taken)
        if is_taken:
            self._gauge("quorate_config_last_reload_success_timestamp_seconds").set(wall_s)

    def service_fenced(self, group: str, layer: FenceLayer) -> None:
        """The local service was fenced by this layer."""
        if group in self._groups:
            self._counter("quorate_fences_total", group, layer.value).inc()

    def lease_renewed(self, group: str, duration_s: float) -> None:
        """A renewal was committed so long after it was sent."""
        if group in self._groups:
            self._histogram("quorate_lease_renewal_seconds", group).observe(duration_s)

    def keep_channels(self, channels: Iterable[str]) -> None:
        """Count for these ways to tell people, from zero where they are new; forget all others."""
        names = ("quorate_notifications_sent_total", "quorate_notifications_failed_total", "quorate_notifications_waiting")
        kept = frozenset(channels)
        for name in names:
            for labels in _series(self._counted[name]):
                if labels[0] not in kept:
                    self._counted[name].remove(*labels)
            for channel in kept:
                _ = self._counted[name].labels(channel)

    def notification_ended(self, channel: str, *, is_sent: bool) -> None:
        """A message was taken, or not."""
        self._counter(f"quorate_notifications_{'sent' if is_sent else 'failed'}_total", channel).inc()

    def notifications_wait(self, channel: str, count: int) -> None:
        """So many messages are on their way."""
        self._gauge("quorate_notifications_waiting", channel).set(count)

    def action_ended(self, command: type[Command], outcome: ActionOutcome, duration_s: float) -> None:
        """A command ended."""
        self._histogram("quorate_action_duration_seconds", _snake(command.stored_as), outcome.value).observe(duration_s)

    def coordination_asked(self, request: Request, outcome: RequestOutcome, duration_s: float) -> None:
        """The coordinator answered, or did not within its deadline."""
        self._histogram("quorate_coordination_request_duration_seconds", request.value, outcome.value).observe(duration_s)

    def _counter(self, name: str, *labels: str) -> Counter:
        return _child(Counter, self._counted[name], labels)

    def _gauge(self, name: str, *labels: str) -> Gauge:
        return _child(Gauge, self._counted[name], labels)

    def _histogram(self, name: str, *labels: str) -> Histogram:
        return _child(Histogram, self._counted[name], labels)


C = TypeVar("C", bound=MetricWrapperBase)


def _make(row: Counted, registry: CollectorRegistry) -> MetricWrapperBase:
    if row.of is Histogram:
        return Histogram(row.name, row.sentence, row.labels, registry=registry, buckets=row.bounds)
    return row.of(row.name, row.sentence, row.labels, registry=registry)


def _child(kind: type[C], parent: MetricWrapperBase, labels: tuple[str, ...]) -> C:
    child = parent.labels(*labels) if labels else parent
    assert isinstance(child, kind)
    return child


def _series(metric: MetricWrapperBase) -> list[tuple[str, ...]]:
    """The label values of all series that the metric has now, each in the order of its labels."""
    return [tuple(labels) for labels in metric._metrics]  # noqa: SLF001 the library has no other way to list them but to write them all


def _snake(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()
