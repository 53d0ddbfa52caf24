"""Runs the queries of the checks dashboard in a real Prometheus that has one series of every metric, with its declared labels."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.reporting.metrics import TABLE
from checks.base import Status
from checks.loading import known_kinds, load_kind
from checks.measuring import HEADROOM, describe
from tests.plugins.left_out import require_part
from tests.servers.prometheus import Prometheus

pytestmark = pytest.mark.extended

DASHBOARD = Path(__file__).parents[3] / "grafana/dashboards/quorate-checks.json"
NOW_S = 1_700_000_600


def samples() -> Iterator[str]:
    declared = {
        describe(kind, measurement).metric: measurement.labels
        for kind in known_kinds()
        for measurement in (HEADROOM, *load_kind(kind).measurements)
    }
    declared |= {row.name: row.labels for row in TABLE if row.name == "quorate_check_cause"} | {"quorate:runs_out:seconds": HEADROOM.labels}
    series = [(name, "".join(f',{label}="x"' for label in labels if label != "check")) for name, labels in declared.items()]
    series += [("quorate_check_status", f',state="{state}"') for state in Status]
    series += [(f"quorate_check_duration_seconds_{part}", "") for part in ("sum", "count")]
    series += [("quorate_check_duration_seconds_bucket", f',le="{bound}"') for bound in ("1", "+Inf")]
    for name, labels in series:
        for instance, check in (("pg1", "db"), ("pg2", "db"), ("pg1", "other")):
            yield from (f'{name}{{instance="{instance}",check="{check}"{labels}}} {n} {NOW_S - 60 * (5 - n)}\n' for n in range(1, 6))


@pytest.mark.slow
def test_every_query_returns_the_selected_check_with_the_labels_of_its_legend() -> None:
    targets = [target for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel.get("targets", [])]
    variables = {"__rate_interval": "5m", "__range": "1h", "instance": "pg1", "check": "db"}
    assert targets
    with Prometheus(require_part("Prometheus")) as prometheus:
        prometheus.start_with_samples(require_part("promtool"), samples())
        for target in targets:
            query = re.sub(r"\$(\w+)", lambda match: variables[match[1]], target["expr"])
            label_sets = [series["metric"] for series in prometheus.get("query", query=query, time=NOW_S)["result"]]
            assert [(labels["instance"], labels["check"]) for labels in label_sets] == [("pg1", "db")], query
            assert set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])) <= set(label_sets[0]), query


@pytest.mark.slow
def test_time_in_unknown_state_does_not_count_as_available() -> None:
    (panel,) = (panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["title"] == "Availability")
    query = panel["targets"][0]["expr"].replace("$__range", "1h").replace("$instance", "pg1").replace("$check", "db")
    one_minute_in_each_state = (
        f'quorate_check_status{{instance="pg1",check="db",state="{state}"}} {int(state is current)} {NOW_S - 60 * (4 - minute)}\n'
        for state in Status
        for minute, current in enumerate(Status)
    )
    with Prometheus(require_part("Prometheus")) as prometheus:
        prometheus.start_with_samples(require_part("promtool"), one_minute_in_each_state)
        (series,) = prometheus.get("query", query=query, time=NOW_S)["result"]
    assert float(series["value"][1]) == pytest.approx(0.5)
