"""Evaluates the shipped alert expressions in a real Prometheus, over generated series."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import yaml

from tests.forecasts.series import BEGIN, END, STEP_S, Mask, Values
from tests.servers.prometheus import Prometheus

RULES = Path(__file__).parents[2] / "alerts" / "quorate.rules.yml"
START_S = 1_700_006_400
LATENCY = "quorate:check_duration:mean5m"
_RECORDED = re.compile(r"(quorate:runs_out_within:seconds|quorate:check_duration:floor30m)(?:\{within(!?=)\"(\w+)\"\})?(?:\[(\w+)\])?")


def rule_groups() -> dict[str, dict[str, Any]]:
    return {group["name"]: group for group in yaml.safe_load(RULES.read_text())["groups"]}


def alert_expression(alert: str) -> str:
    """Return the alert's PromQL with its recording rules inlined as subqueries, because rules do not run on imported samples."""
    rules = rule_groups()["quorate-forecasts"]["rules"]

    def inline(match: re.Match[str]) -> str:
        name, operator, label_value, window = match.groups()
        parts = []
        for rule in (rule for rule in rules if rule.get("record") == name):
            within = rule.get("labels", {}).get("within", "")
            if operator is None or (within == label_value) == (operator == "="):
                parts.append(f'label_replace({rule["expr"]}, "within", "{within}", "", "")')
        # A subquery has a sample at each end of its range in Prometheus 2. The same range of recorded samples has one fewer.
        return f"({' or '.join(parts)})" + (f"[{_seconds(window) - 1}s:{STEP_S}s]" if window else "")

    return " or ".join(f"({_RECORDED.sub(inline, rule['expr'])})" for rule in rules if rule.get("alert") == alert)


def _seconds(duration: str) -> int:
    return int(duration[:-1]) * {"m": 60, "h": 3600}[duration[-1]]


def _samples(metric: str, rows: Values) -> Iterator[str]:
    """Yield the rows as OpenMetrics lines.

    Each sample is one second before an evaluation, because Prometheus 2 and 3 treat a sample on the edge of a range differently.
    """
    for number, row in enumerate(rows):
        series = f'{metric}{{check="c",row="{number}"}}'
        yield from (f"{series} {value} {START_S + STEP_S * at - 1}\n" for at, value in enumerate(row[:END].tolist()))


@contextmanager
def prometheus_with_series(binary: Path, promtool: Path, free: Values, latency: Values) -> Iterator[Prometheus]:
    """Run a Prometheus that contains these series, all of which belong to one critical check."""

    def lines() -> Iterator[str]:
        yield from _samples("quorate_headroom_ratio", free)
        yield from _samples(LATENCY, latency)
        for state, severity in (("unhealthy", "critical"), ("degraded", "warning")):
            series = f'quorate:check_severity:info{{check="c",state="{state}",severity="{severity}"}}'
            yield from (f"{series} 1 {START_S + STEP_S * at}\n" for at in range(END))

    with Prometheus(binary) as prometheus:
        prometheus.start_with_samples(promtool, lines())
        yield prometheus


def firing(prometheus: Prometheus, expression: str, rows: int) -> dict[str, Mask]:
    """Return masks of the samples at which the expression fires, keyed by the label `within`. The key "" combines all of them."""
    masks = {"": np.zeros((rows, END), bool)}
    period = {"start": START_S + STEP_S * BEGIN, "end": START_S + STEP_S * (END - 1), "step": STEP_S}
    for series in prometheus.get("query_range", query=expression, **period)["result"]:
        at = [(time_s - START_S) // STEP_S for time_s, _ in series["values"]]
        for key in ("", series["metric"].get("within", "")):
            masks.setdefault(key, np.zeros((rows, END), bool))[int(series["metric"]["row"]), at] = True
    return masks
