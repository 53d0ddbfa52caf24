import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from prometheus_client.openmetrics import parser as openmetrics_parser
from prometheus_client.parser import text_string_to_metric_families

from agent.coordination.history import HistoryReason
from agent.decision.command import PromoteService
from agent.decision.group import FenceLayer
from agent.decision.situation import SentinelSituation, Situation
from agent.decision.view import CircuitState, EndpointView, VipState
from agent.reporting.exposition import OPEN_METRICS, render
from agent.reporting.metrics import (
    TABLE,
    ActionOutcome,
    CheckKey,
    FailoverOutcome,
    Metrics,
    Request,
    RequestOutcome,
)
from agent.reporting.status import GroupStatus, MemberStatus, StatusDocument, SyncWaitStatus, VipStatus
from checks.base import Status
from checks.loading import known_kinds, load_kind
from checks.measuring import HEADROOM, Sample, describe
from tests.integration.monitoring.test_dashboard_panels import QUERIES
from tests.plugins.left_out import require_part
from tests.unit.agent.reporting.samples import WALL_S, check_status, document

ROOT = Path(__file__).parents[4]
ALERTS = ROOT / "alerts"

ALIVE = CheckKey("pg-alive", "postgres", "liveness")
GATEWAY = CheckKey("gateway", "tcp", "liveness")

Series = dict[tuple[str, frozenset[tuple[str, str]]], float]


def scrape(metrics: Metrics, status: StatusDocument | None = None) -> Series:
    text = render(metrics, status or document()).decode()
    return {(s.name, frozenset(s.labels.items())): s.value for family in text_string_to_metric_families(text) for s in family.samples}


def value(series: Series, name: str, **labels: str) -> float | None:
    return series.get((name, frozenset(labels.items())))


@pytest.fixture
def metrics() -> Metrics:
    created = Metrics()
    created.set_subjects([ALIVE, GATEWAY], ["pg-main"])
    return created


def record_all_metrics(metrics: Metrics) -> None:
    """Record a sample for every counter and histogram, so that each has a series."""
    metrics.check_ran(ALIVE, Status.HEALTHY, 0.002, WALL_S)
    metrics.failover_ended("pg-main", HistoryReason.CRASHED, FailoverOutcome.DONE)
    metrics.downtime_ended("pg-main", 0.4)
    metrics.service_fenced("pg-main", FenceLayer.WATCHDOG)
    metrics.lease_renewed("pg-main", 0.003)
    metrics.action_ended(PromoteService, ActionOutcome.DONE, 0.11)
    metrics.coordination_request_ended(Request.TRANSACT, RequestOutcome.ANSWERED, 0.002)


def test_every_metric_in_the_table_is_exposed(metrics: Metrics) -> None:
    record_all_metrics(metrics)
    text = render(metrics, document()).decode()
    assert {line.split()[2] for line in text.splitlines() if line.startswith("# TYPE")} == {row.name for row in TABLE}
    assert len({row.name for row in TABLE}) == len(TABLE)


def test_no_label_collides_with_common_target_labels() -> None:
    assert not {label for row in TABLE for label in row.labels} & {"type", "cluster", "service", "env", "zone", "instance", "job"}


def test_check_status_has_one_series_per_state(metrics: Metrics) -> None:
    labels = {"check": "pg-alive", "kind": "postgres", "level": "liveness"}
    series = scrape(metrics, replace(document(), checks=(check_status(status="degraded"),)))
    assert {s.value: value(series, "quorate_check_status", **labels, state=s.value) for s in Status} == {
        "healthy": 0,
        "degraded": 1,
        "unhealthy": 0,
        "unknown": 0,
    }
    assert value(series, "quorate_check_last_run_timestamp_seconds", **labels) == WALL_S - 1


def test_group_metrics_come_from_the_status_document(metrics: Metrics) -> None:
    series = scrape(metrics)
    group = {"group": "pg-main"}
    assert value(series, "quorate_group_is_leader", **group) == 1
    assert value(series, "quorate_group_epoch", **group) == 3
    assert value(series, "quorate_lease_remaining_seconds", **group) == 3.5
    assert value(series, "quorate_failover_possible", **group) == 1
    assert value(series, "quorate_watchdog_armed", **group) == 1
    assert [value(series, "quorate_fence_stands", **group, layer=layer) for layer in ("seal", "watchdog", "kernel")] == [1, 1, 0]
    assert value(series, "quorate_replication_lag_bytes", **group, member="pg2") == 0x48
    assert value(series, "quorate_replication_lag_bytes", **group, member="pg1") is None
    assert value(series, "quorate_group_member_healthy", **group, member="edge1") == 1
    assert [s for s in Situation if value(series, "quorate_group_situation", **group, situation=s.value)] == [Situation.LEADING]
    assert value(series, "quorate_coordination_up") == 1
    assert value(series, "quorate_build_info", version="0.1.0") == 1


def test_vip_metrics_describe_only_the_local_node(metrics: Metrics) -> None:
    def members(group: GroupStatus) -> tuple[MemberStatus, ...]:
        return tuple(
            replace(m, routes=(VipStatus("vip a", VipState.CONFLICT, m.name == "pg1", "x" if m.name == "pg1" else "", ""),))
            for m in group.members
        )

    healthy = document()
    series = scrape(metrics, replace(healthy, groups=tuple(replace(group, members=members(group)) for group in healthy.groups)))
    assert value(series, "quorate_route_present", group="pg-main", route="vip a") == 1
    assert value(series, "quorate_route_conflict", group="pg-main", route="vip a") == 1
    assert value(scrape(metrics), "quorate_route_present", group="pg-main", route="vip a") is None


def test_endpoint_metrics_are_exposed_by_the_node_that_updates_them(metrics: Metrics) -> None:
    endpoint_views = (
        EndpointView("dns a", 3, here=True),
        EndpointView("dns b", 3, here=None, circuit=CircuitState.OPEN, sentence="it is away"),
        EndpointView("dns c"),
    )
    healthy = document()
    members = tuple(replace(m, signposts=endpoint_views) for m in healthy.groups[0].members)
    series = scrape(metrics, replace(healthy, groups=(replace(healthy.groups[0], members=members),)))
    points = [value(series, "quorate_signpost_points_here", group="pg-main", signpost=f"dns {name}") for name in "abc"]
    assert points == [1, 0, None]
    states = [(s, t) for s in CircuitState for t in "ab" if value(series, "quorate_circuit_state", target=f"dns {t}", state=s.value)]
    assert states == [(CircuitState.CLOSED, "a"), (CircuitState.OPEN, "b")]


def test_only_the_leader_exposes_the_sync_wait(metrics: Metrics) -> None:
    status = document()
    assert value(scrape(metrics), "quorate_sync_wait_seconds", group="pg-main") == 0
    waiting = replace(status, groups=(replace(status.groups[0], sync_wait=SyncWaitStatus(("pg2",), 1.4, 1.6)),))
    assert value(scrape(metrics, waiting), "quorate_sync_wait_seconds", group="pg-main") == 1.4
    assert value(scrape(metrics, replace(status, node="pg2")), "quorate_sync_wait_seconds", group="pg-main") is None


def test_is_leader_is_0_without_a_valid_lease(metrics: Metrics) -> None:
    status = document()
    expired = replace(status, groups=(replace(status.groups[0], lease_remaining_s=0.0),))
    assert value(scrape(metrics, expired), "quorate_group_is_leader", group="pg-main") == 0
    other = replace(status, node="pg2", groups=(replace(status.groups[0], lease_remaining_s=None),))
    assert value(scrape(metrics, other), "quorate_group_is_leader", group="pg-main") == 0
    assert value(scrape(metrics, other), "quorate_lease_remaining_seconds", group="pg-main") is None


def test_recorded_events_increment_their_metrics(metrics: Metrics) -> None:
    record_all_metrics(metrics)
    metrics.check_ran(ALIVE, Status.UNHEALTHY, 2.0, WALL_S + 5)
    metrics.check_ran(ALIVE, Status.UNKNOWN, 2.0, WALL_S + 6)
    metrics.check_ran(ALIVE, Status.DEGRADED, 2.0, WALL_S + 7)
    metrics.failover_ended("pg-main", HistoryReason.CRASHED, FailoverOutcome.FAILED)
    labels = {"check": "pg-alive", "kind": "postgres", "level": "liveness"}
    series = scrape(metrics)
    assert value(series, "quorate_check_runs_total", **labels) == 4
    assert value(series, "quorate_check_failures_total", **labels) == 2
    assert value(series, "quorate_check_last_success_timestamp_seconds", **labels) == WALL_S
    assert value(series, "quorate_check_duration_seconds_count", **labels) == 4
    assert value(series, "quorate_failovers_total", group="pg-main", reason="crashed", outcome="done") == 1
    assert value(series, "quorate_failover_duration_seconds_sum", group="pg-main") == 0.4
    assert value(series, "quorate_failover_duration_seconds_count", group="pg-main") == 1
    assert value(series, "quorate_fences_total", group="pg-main", layer="watchdog") == 1
    assert value(series, "quorate_action_duration_seconds_count", action="promote_service", outcome="done") == 1
    assert value(series, "quorate_coordination_request_duration_seconds_count", request="transact", outcome="answered") == 1


def test_counters_begin_at_zero(metrics: Metrics) -> None:
    series = scrape(metrics)
    assert value(series, "quorate_check_runs_total", check="gateway", kind="tcp", level="liveness") == 0
    assert value(series, "quorate_fences_total", group="pg-main", layer="seal") == 0


def test_removed_checks_and_groups_leave_no_series(metrics: Metrics) -> None:
    record_all_metrics(metrics)
    metrics.check_ran(GATEWAY, Status.HEALTHY, 0.1, WALL_S)
    metrics.set_subjects([GATEWAY], [])
    metrics.check_ran(ALIVE, Status.HEALTHY, 0.1, WALL_S)
    metrics.lease_renewed("pg-main", 0.1)
    metrics.service_fenced("pg-main", FenceLayer.SEAL)
    metrics.failover_ended("pg-main", HistoryReason.EXPIRED, FailoverOutcome.DONE)
    metrics.downtime_ended("pg-main", 1.0)
    series = scrape(metrics, replace(document(), checks=(check_status("gateway", "tcp"),), groups=()))
    remaining = {dict(labels).get("check") or dict(labels).get("group") for _, labels in series}
    assert remaining == {"gateway", None}
    assert value(series, "quorate_check_runs_total", check="gateway", kind="tcp", level="liveness") == 1, "the other series are kept"


def test_check_whose_type_changed_loses_its_old_series(metrics: Metrics) -> None:
    metrics.check_ran(ALIVE, Status.HEALTHY, 0.1, WALL_S)
    metrics.set_subjects([CheckKey("pg-alive", "tcp", "liveness")], [])
    kinds = {dict(labels)["kind"] for name, labels in scrape(metrics) if name == "quorate_check_runs_total"}
    assert kinds == {"tcp"}


def test_openmetrics_has_the_same_series_as_the_text_format(metrics: Metrics) -> None:
    record_all_metrics(metrics)
    families = openmetrics_parser.text_string_to_metric_families(render(metrics, document(), OPEN_METRICS).decode())
    assert {(s.name, frozenset(s.labels.items())): s.value for family in families for s in family.samples} == scrape(metrics)


def test_promtool_accepts_the_metrics(metrics: Metrics) -> None:
    promtool = require_part("promtool")
    record_all_metrics(metrics)
    text = render(metrics, document())
    process = subprocess.run([promtool, "check", "metrics"], input=text, capture_output=True, timeout=240, check=False)
    assert (process.returncode, process.stdout, process.stderr) == (0, b"", b""), f"{process.stderr.decode()}\n{text.decode()}"


def test_promtool_accepts_the_measurements_of_every_check_type(metrics: Metrics) -> None:
    declared = [(describe(kind, item), item) for kind in known_kinds() for item in (HEADROOM, *load_kind(kind).measurements)]
    unique = {description.metric: (description, item.labels) for description, item in declared}
    samples = tuple(Sample(metric, 1.0, dict.fromkeys(labels, "x")) for metric, (_, labels) in unique.items())
    checks = (replace(document().checks[0], measurements=samples),)
    text = render(metrics, replace(document(), checks=checks, measurements=tuple(item for item, _ in unique.values())))
    assert [metric for metric in unique if text.count(f"# TYPE {metric} ".encode()) != 1] == []
    process = subprocess.run([require_part("promtool"), "check", "metrics"], input=text, capture_output=True, timeout=240, check=False)
    assert (process.returncode, process.stdout, process.stderr) == (0, b"", b"")


# ------------------------------------------------------------------ alerts/ and grafana/


def run_promtool(*arguments: str | Path) -> str:
    """Run promtool, assert that it succeeds, and return its output."""
    process = subprocess.run([require_part("promtool"), *arguments], capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


def alert_names() -> list[str]:
    rules = yaml.safe_load((ALERTS / "quorate.rules.yml").read_text())
    return [rule["alert"] for group in rules["groups"] for rule in group["rules"] if "alert" in rule]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("path", sorted((ALERTS / "tests").glob("*.test.yml")), ids=lambda path: path.name)
def test_alert_rules_pass_their_tests(path: Path) -> None:
    run_promtool("test", "rules", path)


@pytest.mark.slow
def test_alert_rules_are_valid() -> None:
    run_promtool("check", "rules", ALERTS / "quorate.rules.yml")


@pytest.mark.extended
def test_every_alert_has_a_runbook_heading_and_a_test() -> None:
    headings = set(re.findall(r"^### (\w+)$", (ALERTS / "README.md").read_text(), re.MULTILINE))
    tested = "\n".join(path.read_text() for path in (ALERTS / "tests").glob("*.test.yml"))
    assert [name for name in alert_names() if name not in headings] == []
    assert [name for name in alert_names() if f'"{name}"' not in tested] == []
    assert {h for h in headings if h.startswith("Quorate")} == set(alert_names())


def test_runbook_documents_exactly_the_existing_states() -> None:
    states_section = (ALERTS / "README.md").read_text().partition("## States")[2]
    assert set(re.findall(r"^### (\w+)$", states_section, re.MULTILINE)) == {
        situation.value for situation in (*Situation, *SentinelSituation)
    }


def test_every_dashboard_panel_has_a_valid_query(tmp_path: Path) -> None:
    expressions = [query.expression() for query in QUERIES]
    assert len(expressions) > 100
    rules = {"groups": [{"name": "panels", "rules": [{"record": f"panel:{n}", "expr": e} for n, e in enumerate(expressions)]}]}
    (tmp_path / "panels.yml").write_text(yaml.safe_dump(rules))
    run_promtool("check", "rules", tmp_path / "panels.yml")
