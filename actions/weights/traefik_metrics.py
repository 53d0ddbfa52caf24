"""Counts each side's requests in Traefik's Prometheus metrics."""

from __future__ import annotations

import contextlib
import math
from collections import Counter
from collections.abc import Collection, Mapping

lazy from prometheus_client.parser import text_string_to_metric_families
lazy from prometheus_client.samples import Sample

from actions.base import ActionError
from actions.weights.base import Counters
from actions.weights.statuses import GRPC_UNKNOWN, Result, grpc_result, http_result
from agent.toolkit.latencies import Latencies

DURATIONS = "traefik_service_request_duration_seconds"
CONNECTIONS = "traefik_open_connections"
STREAMS = ("websocket", "sse")
"""A stream is counted when it ends, and its duration reveals nothing about latency."""


def parse_counters(metrics: str, services: Mapping[str, str], slow_s: float | None) -> Mapping[str, Counters]:
    """Return the counters of each side from the metrics. A service has no series before its first request."""
    labels = [f'service="{name}"' for name in services.values()]
    lines = "\n".join(line for line in metrics.splitlines() if line.startswith(DURATIONS) and any(label in line for label in labels))
    try:
        samples = [sample for family in text_string_to_metric_families(lines) for sample in family.samples]
        return {
            side: _counters([sample for sample in samples if sample.labels.get("service") == name], slow_s)
            for side, name in services.items()
        }
    except ValueError, KeyError, IndexError, OverflowError:
        raise ActionError("Traefik did not return valid Prometheus metrics") from None


def _counters(samples: list[Sample], slow_s: float | None) -> Counters:
    results: Counter[Result] = Counter()
    buckets_by_bound: Counter[float] = Counter()
    total_s = 0.0
    for sample in samples:
        is_timed = sample.labels.get("protocol") not in STREAMS
        if sample.name == f"{DURATIONS}_count":
            results[_result(sample.labels)] += round(sample.value)
        elif sample.name == f"{DURATIONS}_bucket" and is_timed:
            buckets_by_bound[float(sample.labels["le"])] += round(sample.value)
        elif sample.name == f"{DURATIONS}_sum" and is_timed and math.isfinite(sample.value):
            total_s += sample.value
    timed = buckets_by_bound.pop(math.inf, 0)
    latencies = Latencies(timed, total_s, tuple((bound_s, timed - count) for bound_s, count in sorted(buckets_by_bound.items())))
    return Counters(
        requests=results.total(),
        errors=results[Result.ERROR],
        slow=0 if slow_s is None else latencies.slower_than(slow_s),
        client_errors=results[Result.CLIENT_ERROR],
        unknown=results[Result.UNKNOWN],
        by_weight=timed,
        latencies=None if slow_s is None else latencies,
    )


def parse_connections(metrics: str, entry_points: Collection[str]) -> int | None:
    """Return the number of open connections at these entry points, or None if Traefik does not report it."""
    lines = "\n".join(line for line in metrics.splitlines() if line.startswith(CONNECTIONS))
    with contextlib.suppress(ValueError, IndexError, OverflowError):
        samples = (sample for family in text_string_to_metric_families(lines) for sample in family.samples)
        counts = [round(sample.value) for sample in samples if sample.labels.get("entrypoint") in entry_points]
        return sum(counts) if counts else None
    return None


def _result(labels: Mapping[str, str]) -> Result:
    """Classify a request by the HTTP or gRPC status code in the labels of a Traefik metric.

    The gRPC code UNKNOWN gives `Result.UNKNOWN` instead of an error, because Traefik records it for every call whose status is not in the
    headers, which includes successful calls.
    """
    code = int(labels["code"])
    if not labels.get("protocol", "").startswith("grpc") or code >= 100:
        return http_result(code)
    return Result.UNKNOWN if code == GRPC_UNKNOWN else grpc_result(code)
