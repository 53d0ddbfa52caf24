"""The soak test measures outages and fencing correctly, and fails when an acknowledged write is lost."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.lab.client_history.checker import check
from tests.lab.client_history.operations import FINAL_READ_FILE, load_appends, load_reads
from tests.lab.client_history.recording import DIRECTORY
from tests.lab.fence_latency import FenceLatencies
from tests.lab.fence_latency import format_latencies as format_fences
from tests.lab.lab import missing_requirement
from tests.lab.measurement.measures import AcknowledgedRow, Samples, Span, gaps_s, new_primary_after_s
from tests.lab.soak_rounds import draw_round
from tests.plugins.left_out import left_out, require_part

pytestmark = pytest.mark.extended

ROOT = Path(__file__).resolve().parents[2]
SECOND_NS = 1_000_000_000
RUN_TIMEOUT_S = 280


def rows_at(*seconds: float) -> list[AcknowledgedRow]:
    return [AcknowledgedRow(number, int(s * SECOND_NS), int(s * SECOND_NS)) for number, s in enumerate(seconds)]


def test_gaps_include_every_period_without_an_acknowledged_write() -> None:
    ledger = rows_at(0.5, 1.0, 3.0, 3.1, 9.0)
    assert gaps_s(ledger, SECOND_NS, 10 * SECOND_NS, 0.5) == [2.0, 5.9, 1.0]
    assert gaps_s(ledger, 2 * SECOND_NS, 9 * SECOND_NS, 0.5) == [2.0, 5.9], "a gap that is already open counts from its start"
    assert gaps_s([], SECOND_NS, 2 * SECOND_NS, 0.5) == [1.0]
    assert gaps_s(rows_at(*(n / 10 for n in range(100))), 0, 99 * SECOND_NS // 10, 0.5) == []


def test_time_to_new_primary_ends_at_the_first_later_write_of_another_member() -> None:
    def span(first_s: float) -> Span:
        return Span(
            int(first_s * SECOND_NS), int(first_s * SECOND_NS), int(first_s * SECOND_NS) + SECOND_NS, int(first_s * SECOND_NS) + SECOND_NS
        )

    samples = Samples({"h1": [span(1), span(6)], "h2": [span(2), span(7)]})
    assert new_primary_after_s(samples, "h1", 3 * SECOND_NS) == 4
    assert new_primary_after_s(samples, "h2", 3 * SECOND_NS) == 3
    assert new_primary_after_s(samples, "h1", 8 * SECOND_NS) is None


def test_fence_latency_report_fails_if_any_fence_is_late_or_early() -> None:
    assert FenceLatencies(after_ms=[0.1, 500.0]).ok
    assert not FenceLatencies(after_ms=[0.1, 500.1]).ok
    assert not FenceLatencies(after_ms=[-0.1, 10.0]).ok, "a fence before the deadline is a failure"
    assert not FenceLatencies().ok
    assert format_fences(FenceLatencies("busy", [20.0, 501.0], [0.9, 0.91])).endswith("1 of 2 within 500 ms")


SOAK_WITH_LOST_ROW = """
import json, sys
from dataclasses import asdict
from pathlib import Path
from tests.lab import soak

really, calls = soak.read_lost_rows, []

def lose(*given):
    found = really(*given)
    if found is not None:  # otherwise there is no primary, and the soak test retries
        calls.append(given)
    return [3] if len(calls) > 1 else found

soak.read_lost_rows = lose
report = soak.run(900, 28, lambda line: print(line, file=sys.stderr), Path(sys.argv[1]), untimed=True, coordinator="etcd")
print(json.dumps(asdict(report)))
"""


@pytest.fixture
def lab_requirements() -> None:
    require_part("etcd")
    if (missing := missing_requirement("etcd")) is not None:
        left_out(*missing)


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
def test_lost_write_ends_the_soak_test_and_saves_the_logs(tmp_path: Path) -> None:
    """The script reports an acknowledged row as lost from the second round on."""
    result = subprocess.run(
        [sys.executable, "-c", SOAK_WITH_LOST_ROW, str(tmp_path)], check=False, capture_output=True, text=True, cwd=ROOT
    )
    assert result.returncode == 0, result.stderr
    report = json.loads(result.stdout.splitlines()[-1])
    assert report["rounds"] == 2
    assert report["failed"] == ["round 2: 1 acknowledged writes are gone, the first is 3"]
    assert report["acknowledged_lost"] == 1
    assert (tmp_path / "timeline.txt").read_text().count("round ") >= 2
    assert "fault" in (tmp_path / "last_round.yaml").read_text()
    assert (tmp_path / "h1" / "agent.log").exists()
    assert json.loads((tmp_path / "report.json").read_text())["seed"] == 28


def seed_that_starts_with(name: str, min_hold_s: float) -> int:
    first_rounds = ((seed, draw_round(seed, 1)) for seed in range(10_000))
    return next(seed for seed, soak_round in first_rounds if soak_round.name == name and soak_round.hold_s >= min_hold_s)


def run_one_round(mode: str, seed: int, logs: Path, engine: str = "postgres") -> tuple[int, dict[str, Any]]:
    """Return the exit code and the report."""
    options = ["--mode", mode, "--minutes", "0.05", "--seed", str(seed), "--logs", str(logs), "--untimed", "--output", "json"]
    command = [sys.executable, "-m", "tests.lab", "soak", "--coordinator", "etcd", "--engine", engine, *options]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=RUN_TIMEOUT_S)
    assert result.stdout, result.stderr
    return result.returncode, json.loads(result.stdout.splitlines()[-1])


PRIMARY_CUT_OFF = "partition leader | h1, h2, h3"
"""The clients still reach the primary."""


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
def test_client_history_shows_what_a_partitioned_primary_loses_in_async(tmp_path: Path) -> None:
    exit_code, report = run_one_round("async", seed_that_starts_with(PRIMARY_CUT_OFF, min_hold_s=8), tmp_path)
    findings = report["client_history"]["findings"]
    assert (exit_code, findings.keys()) == (1, {"lost_write", "vanished_value"}), report
    saved = tmp_path / DIRECTORY
    final = {int(key): values for key, values in json.loads((saved / FINAL_READ_FILE).read_text()).items()}
    assert check(load_appends(saved), load_reads(saved), final, is_strict=False, began_ns=0, duration_s=0).findings == findings


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
def test_client_history_has_no_finding_for_the_same_partition_in_sync(tmp_path: Path) -> None:
    exit_code, report = run_one_round("sync", seed_that_starts_with(PRIMARY_CUT_OFF, min_hold_s=8), tmp_path)
    assert (exit_code, report["client_history"]["findings"]) == (0, {}), report
    assert report["client_history"]["figures"]["unknown_appends"] > 0, "the commits on the partitioned primary must have waited"


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
def test_soak_test_without_a_promotion_is_inconclusive(tmp_path: Path) -> None:
    exit_code, report = run_one_round("sync", seed_that_starts_with("kill_watchdog standby", min_hold_s=2), tmp_path)
    assert (exit_code, report["client_history"]["inconclusive"]) == (2, ["promotions"]), report


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
def test_group_recovers_from_smart_shutdowns_that_the_client_holds_up(tmp_path: Path) -> None:
    _, report = run_one_round("sync", seed_that_starts_with("end_service standby", min_hold_s=1), tmp_path)
    assert (report["rounds"], report["failed"]) == (1, []), report


@pytest.mark.slow
@pytest.mark.usefixtures("lab_requirements")
@pytest.mark.parametrize(("mode", "findings"), [("async", {"lost_write", "vanished_value"}), ("sync", set())])
def test_partitioned_redis_loses_writes_only_in_async(tmp_path: Path, mode: str, findings: set[str]) -> None:
    exit_code, report = run_one_round(mode, seed_that_starts_with(PRIMARY_CUT_OFF, min_hold_s=8), tmp_path, "redis")
    assert (exit_code, report["client_history"]["findings"].keys()) == (int(bool(findings)), findings), report
