import asyncio
import json
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from actions.workload.writer import Writer
from agent.demo import client
from agent.demo import demo as demo_module
from agent.demo.cluster import MEMBERS, Cluster
from agent.demo.demo import DemoFailed, DemoResult, bin_dir_for, demo, print_progress, run
from agent.demo.timeline import Step, StepEvent, Timeline
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.waiting import cancel_and_wait
from tests.polling import eventually_async

ROOT = Path(__file__).parents[4]
RESULT = DemoResult(612.34, 1000, 0, rejoined=True, steps=(("detected", 3.14159), ("promoted", 480.0)))


# ---------------------------------------------------------------------------------------------------- arguments


def test_pg_bin_without_initdb_is_refused(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=rf"^--pg-bin {tmp_path} does not contain initdb$"):
        bin_dir_for(tmp_path)


def test_pg_bin_option_takes_precedence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "initdb").touch()
    monkeypatch.setattr(demo_module, "usable_bin_dir", lambda directory: directory)
    assert bin_dir_for(tmp_path) == tmp_path


@pytest.mark.parametrize(
    ("packaged", "system", "expected"), [(Path("/p"), Path("/m"), Path("/p")), (None, Path("/m"), Path("/m")), (None, None, None)]
)
def test_postgres_from_pypi_is_preferred_to_the_system_installation(
    packaged: Path | None, system: Path | None, expected: Path | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(demo_module, "pypi_bin_dir", lambda: packaged)
    monkeypatch.setattr(demo_module, "find_bin_dir", lambda: system)
    monkeypatch.setattr(demo_module, "usable_bin_dir", lambda directory: directory)
    if expected is not None:
        assert bin_dir_for(None) == expected
        return
    with pytest.raises(UsageError, match=r"cannot find Postgres.*pip install"):
        bin_dir_for(None)


@pytest.mark.extended
def test_invalid_pg_bin_exits_with_64_and_one_error_line(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "agent", "demo", "--pg-bin", str(tmp_path)]
    process = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False, cwd=ROOT)
    assert (process.returncode, process.stdout, process.stderr) == (
        64,
        "",
        f"quorate: --pg-bin {tmp_path} does not contain initdb\n",
    )


# ---------------------------------------------------------------------------------------------------- output


def test_result_is_serialised_as_json_with_rounded_times() -> None:
    assert json.loads(RESULT.to_json()) == {
        "outage_ms": 612.3,
        "acknowledged": 1000,
        "lost": 0,
        "rejoined": True,
        "steps": [{"step": "detected", "at_ms": 3.1}, {"step": "promoted", "at_ms": 480.0}],
    }


def test_progress_goes_to_stderr_and_the_result_to_stdout(capsys: pytest.CaptureFixture[str]) -> None:
    print_progress("… one moment")
    demo_module._print_result(RESULT, "json")
    out, err = capsys.readouterr()
    assert (out, err) == (RESULT.to_json() + "\n", "… one moment\n")
    demo_module._print_result(RESULT, "table")
    assert capsys.readouterr().out.splitlines() == [
        "outage            612 ms, measured by the client",
        "rows acknowledged 1000",
        "rows lost         0",
    ]


def test_step_is_formatted_with_its_time_since_the_kill() -> None:
    timeline = Timeline(killed_s=100)
    fenced = StepEvent(Step.FENCED, "pg1", 100.0123, "no process is left")
    timeline.add(fenced)
    assert demo_module._format_step(timeline, fenced) == "      fenced     12.3 ms  pg1  no process is left"


# ---------------------------------------------------------------------------------------------------- lifecycle


class FakeCluster:
    """A cluster without servers that records the calls that it receives."""

    def __init__(self, bin_dir: Path, progress: Callable[[str], None], parent: str = "") -> None:
        self.bin_dir = bin_dir
        self.parent = parent
        self.api = dict.fromkeys(MEMBERS, "127.0.0.1:1")
        self.calls = ["taken up"]
        self.error: Exception | None = None
        self.config_file = Path("/x.yaml")
        progress("made")
        clusters.append(self)

    async def prepare(self, levels) -> None:
        del levels
        self.calls.append("prepared")
        if self.error is not None:
            raise self.error
        await asyncio.Event().wait()

    def kill_service(self, name: str) -> None:
        self.calls.append(f"killed {name}")

    async def close_uninterruptibly(self) -> None:
        self.calls.append("taken down")


clusters: list[FakeCluster] = []


@pytest.fixture
def fake_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    clusters.clear()
    monkeypatch.setattr(demo_module, "Cluster", FakeCluster)
    monkeypatch.setattr(demo_module, "bin_dir_for", lambda pg_bin: pg_bin)
    monkeypatch.setattr(demo_module, "is_slow", lambda *_: False)


@pytest.mark.usefixtures("fake_cluster")
@pytest.mark.parametrize(("is_slow", "memory_mib", "parent"), [(False, 1000, "/tmp"), (True, 1000, "/dev/shm"), (True, 64, "/tmp")])
async def test_files_go_into_memory_if_the_disk_is_slow_and_they_fit(monkeypatch, is_slow, memory_mib, parent) -> None:
    monkeypatch.setattr(demo_module, "is_slow", lambda *_: is_slow)
    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=(memory_mib if path == "/dev/shm" else 1000) << 20))
    task = asyncio.create_task(demo(None, watch=False, output="table"))
    await eventually_async(lambda: clusters)
    await cancel_and_wait(task)
    assert clusters[0].parent == parent


@pytest.mark.usefixtures("fake_cluster")
async def test_failure_closes_the_cluster(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    class FailingCluster(FakeCluster):
        async def prepare(self, levels) -> None:
            self.error = QuorateError("initdb failed")
            await super().prepare(levels)

    monkeypatch.setattr(demo_module, "Cluster", FailingCluster)
    with pytest.raises(QuorateError, match="initdb failed"):
        await demo(Path("/bin"), watch=False, output="table")
    assert clusters[0].calls == ["taken up", "prepared", "taken down"]
    assert clusters[0].bin_dir == Path("/bin")
    assert capsys.readouterr().err.splitlines() == ["… made"]


@pytest.mark.usefixtures("fake_cluster")
async def test_cancellation_closes_the_cluster() -> None:
    task = asyncio.create_task(demo(None, watch=False, output="table"))
    await asyncio.sleep(0.0)
    task.cancel()
    await asyncio.wait({task})
    assert task.cancelled()
    assert clusters[0].calls[-1] == "taken down"


INTERRUPT_SCRIPT = """
import asyncio, os, signal, sys
from agent.cli.main import run
from agent.demo import demo as module

async def fake(pg_bin, *, watch, output):
    try:
        os.kill(os.getpid(), int(sys.argv[1]))
        await asyncio.wait_for(asyncio.Event().wait(), 20)
    finally:
        print("taken down")

module.demo = fake
sys.exit(run(["demo"]))
"""


@pytest.mark.extended
@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM])
def test_signal_cleans_up_and_exits_with_130(signal_number: signal.Signals) -> None:
    command = [sys.executable, "-c", INTERRUPT_SCRIPT, str(int(signal_number))]
    process = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False, cwd=ROOT)
    assert (process.returncode, process.stdout, process.stderr) == (130, "taken down\n", "")


@pytest.mark.parametrize(("lost", "rejoined", "code"), [(0, True, 0), (1, True, 1), (0, False, 1)])
def test_exit_code_is_0_only_if_no_row_is_lost_and_the_old_primary_rejoins(
    lost: int, rejoined: bool, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fake_demo(_pg_bin: Path | None, *, watch: bool, output: str) -> DemoResult:
        assert (watch, output) == (False, "json")
        return DemoResult(1.0, 1, lost, rejoined, ())

    monkeypatch.setattr(demo_module, "demo", fake_demo)
    assert run(None, watch=False, output="json") == code


# ---------------------------------------------------------------------------------------------------- the failover


class FakeWorkload:
    """A writer whose acknowledged and missing rows are set by the test."""

    def __init__(self) -> None:
        self.writer = Writer((), 1.0, SystemClock())
        self.missing_rows: tuple[int, ...] = ()

    def acknowledge(self, *at_s: float) -> None:
        for moment in at_s:
            self.writer.ledger.acknowledged[len(self.writer.ledger.acknowledged) + 1] = moment


@pytest.fixture
def workload(monkeypatch: pytest.MonkeyPatch) -> FakeWorkload:
    for name in ("WARM_UP_S", "COOL_DOWN_S"):
        monkeypatch.setattr(demo_module, name, 0.0)
    monkeypatch.setattr(demo_module, "FAILOVER_TIMEOUT_S", 0.1)
    fake_workload = FakeWorkload()

    async def missing() -> tuple[int, ...]:
        return fake_workload.missing_rows

    fake_workload.writer.missing = missing  # type: ignore[method-assign]
    return fake_workload


def start_failover(workload: FakeWorkload, timeline: Timeline) -> asyncio.Task[DemoResult]:
    cluster = cast("Cluster", FakeCluster(Path("/nowhere"), lambda _: None))
    return asyncio.create_task(demo_module._fail_over(cluster, "pg1", workload.writer, timeline))


async def test_demo_fails_without_killing_if_no_row_was_written(workload: FakeWorkload) -> None:
    with pytest.raises(DemoFailed, match="could not write any row"):
        await start_failover(workload, Timeline())
    assert "killed pg1" not in clusters[-1].calls


async def test_demo_fails_if_no_standby_is_promoted(workload: FakeWorkload) -> None:
    workload.acknowledge(workload.writer.now_s() - 1)
    with pytest.raises(DemoFailed, match="no standby was promoted within"):
        await start_failover(workload, Timeline())
    assert clusters[-1].calls[-1] == "killed pg1"


@pytest.mark.parametrize(("rejoined", "missing"), [(True, ()), (False, (7, 9))])
async def test_result_reports_rows_outage_steps_and_rejoin(
    workload: FakeWorkload, rejoined: bool, missing: tuple[int, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    workload.missing_rows = missing

    async def streaming(_api: object, node: str, _within_s: float) -> bool:
        assert node == "pg1"
        return rejoined

    monkeypatch.setattr(client, "wait_until_streaming", streaming)
    workload.acknowledge(workload.writer.now_s() - 1)
    timeline = Timeline()
    monkeypatch.setattr(demo_module, "FAILOVER_TIMEOUT_S", 5.0)
    task = start_failover(workload, timeline)
    await eventually_async(lambda: timeline.killed_s != float("inf"), 5)
    killed_s = timeline.killed_s
    timeline.add(StepEvent(Step.ELECTED, "pg2", killed_s + 0.3, "x"))
    timeline.add(StepEvent(Step.PROMOTED, "pg2", killed_s + 0.4, "x"))
    workload.acknowledge(killed_s + 0.001, killed_s + 0.5, killed_s + 0.52)
    result = await task
    assert (result.acknowledged, result.lost, result.rejoined) == (4, len(missing), rejoined)
    assert result.outage_ms == pytest.approx(1000, abs=100), "the longest gap between writes that ended after the kill"
    steps = dict(result.steps)
    assert steps["first_write"] == pytest.approx(500), "a late row from the killed primary does not count"
    assert list(steps)[:3] == ["elected", "promoted", "first_write"]
    assert ("rejoined" in steps) is rejoined


async def test_demo_fails_if_the_client_cannot_write_after_the_promotion(workload: FakeWorkload, monkeypatch: pytest.MonkeyPatch) -> None:
    workload.acknowledge(workload.writer.now_s() - 1)
    monkeypatch.setattr(demo_module, "FAILOVER_TIMEOUT_S", 0.5)
    timeline = Timeline()
    task = start_failover(workload, timeline)
    await eventually_async(lambda: timeline.killed_s != float("inf"), 5)
    timeline.add(StepEvent(Step.PROMOTED, "pg2", timeline.killed_s + 0.4, "x"))
    with pytest.raises(DemoFailed, match="could not write again after the promotion"):
        await task
