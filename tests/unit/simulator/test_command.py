import functools
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.decision.lease import RATE_ERROR
from tests.polling import eventually
from tests.simulator import command, run, search, view
from tests.simulator.mutants import runner
from tests.simulator.plan import Plan
from tests.simulator.report import FailedRun, MutantResult
from tests.simulator.shrink import shrink
from tests.simulator.watchdog import HostWatchdog
from tests.unit.agent.cli.conftest import CommandResult, Run
from tests.unit.simulator.worlds import plan_of, watchdog_only_plan


@pytest.fixture
def simulate(capfd):
    def call(*argv):
        capfd.readouterr()
        code = command.main([str(arg) for arg in argv])
        return CommandResult(code, *capfd.readouterr())

    return call


@pytest.fixture
def short_runs(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Make every run short and free of faults, and return the list of clock drifts that were requested."""
    drifts: list[float] = []

    def draw(seed: int, drift: float, *_: object) -> Plan:
        drifts.append(drift)
        return plan_of(seed=seed, faults_s=1.0)

    monkeypatch.setattr(run, "draw", draw)
    return drifts


@pytest.fixture
def broken_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the watchdog act only on its agent's request, in runs where nothing else can fence the primary."""
    for timer in ("_schedule_deadline_check", "_schedule_poll"):
        monkeypatch.setattr(HostWatchdog, timer, lambda _: None)
    monkeypatch.setattr(run, "draw", lambda seed, *_: watchdog_only_plan(seed))
    monkeypatch.setattr(search, "shrink", functools.partial(shrink, tries=6))


def test_coordinator_option_overrides_the_choice_of_the_seed(simulate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    plans: list[Plan] = []
    with run.quiet():
        result = run.run(plan_of(faults_s=1.0))
    monkeypatch.setattr(run, "run", lambda plan: plans.append(plan) or result)

    def drawn(*options: str) -> set[tuple[str, bool]]:
        plans.clear()
        assert simulate("--runs", "60", "--jobs", "1", *options).code == 0
        return {(plan.session_end.value, plan.bumps_revision) for plan in plans}

    etcd = {("successor", False), ("successor", True), ("nothing", False), ("nothing", True)}
    assert drawn("--coordinator", "etcd") == etcd
    assert drawn("--coordinator", "consul") == {("expiry", False)}
    assert drawn() == {("expiry", False), *etcd}
    assert simulate("--coordinator", "etcd", "--mutants").code == 64


@pytest.mark.usefixtures("short_runs")
def test_search_without_violations_exits_0_with_a_report(simulate: Run) -> None:
    result = simulate("--runs", "3", "--seed", "5", "--jobs", "1")
    assert result.code == 0
    assert result.out.startswith("3 runs, no invariant broken\n")
    for text in ("promotions 3", "takeovers 0", "p50", "p99", "per second and core"):
        assert text in result.out


@pytest.mark.extended
@pytest.mark.usefixtures("short_runs")
def test_json_is_one_object_on_one_line(simulate: Run) -> None:
    result = simulate("--runs", "3", "--seed", "5", "--jobs", "1", "--output", "json")
    report = json.loads(result.out.splitlines()[-1])
    assert len(result.out.splitlines()) == 1
    assert {name: report[name] for name in ("runs", "violations", "seed", "mutants")} == {
        "runs": 3,
        "violations": 0,
        "seed": 5,
        "mutants": [],
    }
    assert report["interrupted"] is False
    assert sum(bar["runs"] for bar in report["histogram"]) == report["healing"]["runs"] == 3


@pytest.mark.extended
def test_drift_option_is_a_percentage(simulate: Run, short_runs: list[float]) -> None:
    simulate("--runs", "1", "--jobs", "1", "--drift", "2.5")
    simulate("--runs", "1", "--jobs", "1")
    assert short_runs == [0.025, RATE_ERROR]


@pytest.mark.extended
@pytest.mark.usefixtures("broken_watchdog")
def test_violation_exits_1_and_is_shown_minimised(simulate: Run, tmp_path: Path) -> None:
    result = simulate("--runs", "1", "--seed", "3", "--save", tmp_path / "plan.json")
    assert result.code == 1
    assert result.out.startswith("1 runs, 1 violations\n")
    assert "faults: 2\n" in result.out
    assert "step_wall_clock" not in result.out.split("minimised")[1]
    assert "BROKEN single-writer" in result.out
    assert result.out.count("SERVES CLIENTS") == 2
    replayed = simulate("--plan", tmp_path / "plan.json")
    assert (replayed.code, "BROKEN single-writer" in replayed.out) == (1, True)


@pytest.mark.extended
@pytest.mark.usefixtures("broken_watchdog")
def test_the_plan_of_a_violation_can_be_replayed_from_the_json(simulate: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    result = simulate("--runs", "1", "--output", "json")
    report = json.loads(result.out)
    assert (report["violations"], report["by_invariant"]) == (1, {"single-writer": 1})
    file = tmp_path / "plan.json"
    file.write_text(json.dumps(report["shrunk"]["plan"]))
    replayed = json.loads(simulate("--plan", file, "--trace", "--output", "json").out)
    assert replayed["violations"] == 1
    assert replayed["trace"][-40:] == report["trace"]
    monkeypatch.undo()
    assert simulate("--plan", file).code == 0


@pytest.mark.usefixtures("short_runs")
def test_trace_prints_a_legend_and_one_line_per_event(simulate: Run) -> None:
    result = simulate("--seed", "2", "--trace")
    assert result.code == 0
    assert result.out.startswith("seed 2: members h1, h2, h3")
    assert "Each line is an event:" in result.out
    assert any(line.split()[1:3] == ["h1", "service.promoted"] for line in result.out.splitlines() if line[:8].strip())
    assert "no invariant broken" in result.out
    assert "\x1b[" not in result.out, "no colours in a pipe"


@pytest.mark.extended
def test_every_simulator_engine_can_be_selected(simulate: Run) -> None:
    result = simulate("--seed", "2", "--trace", "--engine", "redis")
    assert result.code == 0
    assert result.out.startswith("seed 2: redis, members h1, h2")
    assert "Redis saves" in result.out


@pytest.mark.extended
@pytest.mark.usefixtures("broken_watchdog")
def test_failing_run_is_minimised_unless_no_shrink_is_given(simulate: Run) -> None:
    assert "step_wall_clock" not in simulate("--seed", "2", "--trace").out
    unshrunk = simulate("--seed", "2", "--trace", "--no-shrink")
    assert (unshrunk.code, "step_wall_clock" in unshrunk.out) == (1, True)


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        (["--runs", "0"], "--runs"),
        (["--jobs", "0"], "--jobs"),
        (["--seed", "-1"], "--seed"),
        (["--drift", "90"], "--drift"),
        (["--trace", "--runs", "5"], "single run"),
        (["--trace", "--mutants"], "many runs"),
        (["--plan", "/none.json", "--seed", "4"], "its own seed"),
        (["--plan", "/none.json", "--engine", "redis"], "own engine"),
        (["--mutants", "--engine", "redis"], "own engine"),
        (["--plan", "/none.json"], "/none.json: No such file or directory"),
        (["--plan", __file__], "not a valid plan"),
    ],
    ids=lambda value: "-".join(value).strip("-")[:24] if isinstance(value, list) else "",
)
def test_usage_error_prints_one_line_and_exits_64(simulate: Run, argv: list[str], message: str) -> None:
    result = simulate(*argv)
    assert (result.code, result.out) == (64, "")
    assert message in result.err
    assert len(result.err.splitlines()) == 1


def fake_mutant_search(*results: MutantResult) -> Callable[..., bool]:
    def hunt_all(on_result: Callable[[MutantResult], None], *_: object, **__: object) -> bool:
        for result in results:
            on_result(result)
        return True

    return hunt_all


CAUGHT = MutantResult("no-watchdog", "single-writer", caught=True, runs=12, seed=11, sentence="It never fences.")
SURVIVED = MutantResult("no-seal", "single-writer", caught=False, runs=2000, seed=None, sentence="It is not sealed.")


@pytest.mark.extended
@pytest.mark.usefixtures("short_runs")
def test_mutants_are_listed_and_a_survivor_exits_1(simulate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "unmutated_failures", lambda *_: [])
    monkeypatch.setattr(runner, "check_all_mutants", fake_mutant_search(CAUGHT))
    result = simulate("--runs", "1", "--mutants")
    assert result.code == 0
    assert "no-watchdog  single-writer  after 12 runs  It never fences." in result.out
    monkeypatch.setattr(runner, "check_all_mutants", fake_mutant_search(CAUGHT, SURVIVED))
    assert "SURVIVED 2000 runs" in simulate("--runs", "1", "--mutants").out
    result = simulate("--runs", "1", "--mutants", "-o", "json")
    assert result.code == 1
    mutants = json.loads(result.out)["mutants"]
    assert [(mutant["name"], mutant["invariant"], mutant["caught"], mutant["runs"]) for mutant in mutants] == [
        ("no-seal", "single-writer", False, 2000),
        ("no-watchdog", "single-writer", True, 12),
    ]


@pytest.mark.extended
@pytest.mark.usefixtures("short_runs")
def test_violation_without_any_mutation_exits_1(simulate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "check_all_mutants", fake_mutant_search(CAUGHT))
    monkeypatch.setattr(runner, "unmutated_failures", lambda *_: [FailedRun(11, "single-vip", 3.0, "slow-fence, with all rules: two")])
    result = simulate("--runs", "1", "--mutants")
    assert result.code == 1
    assert "seed 11: single-vip: slow-fence, with all rules: two" in result.out
    assert json.loads(simulate("--runs", "1", "--mutants", "-o", "json").out)["violations"] == 1


@pytest.mark.extended
@pytest.mark.usefixtures("short_runs")
def test_interrupt_exits_130_with_a_partial_report(simulate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(_: object, tally: object, __: float) -> None:
        if getattr(tally, "runs", 0) == 2:
            raise KeyboardInterrupt

    monkeypatch.setattr(view.Progress, "update", stop)
    result = simulate("--runs", "100", "--jobs", "1", "--output", "json")
    report = json.loads(result.out)
    assert (result.code, report["runs"], report["interrupted"]) == (130, 2, True)


MAIN_WITH_SIGINT_ENABLED = """
import signal, sys
from tests.simulator.command import main
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.exit(main(sys.argv[1:]))
"""
"""A shell's background job and its children start with SIGINT ignored, and these tests may run in one."""


@pytest.mark.extended
def test_a_real_interrupt_leaves_no_process_behind() -> None:
    argv = [sys.executable, "-c", MAIN_WITH_SIGINT_ENABLED, "--runs", "100000", "--jobs", "2", "--output", "json"]
    process = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True)
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
    try:
        eventually(lambda: len(children.read_text().split()) == 2, 30)
        workers = [int(pid) for pid in children.read_text().split()]
        os.killpg(process.pid, signal.SIGINT)
        out, err = process.communicate(timeout=240)
    finally:
        process.kill()
        process.communicate()
    assert (process.returncode, err) == (130, b"")
    assert json.loads(out)["interrupted"] is True
    assert not [pid for pid in workers if Path(f"/proc/{pid}").exists()]
