from __future__ import annotations

import functools
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.cli import simulation_commands, simulation_view
from agent.decision.lease import RATE_ERROR
from agent.simulation import run, search
from agent.simulation.engines import EngineName
from agent.simulation.mutants import hunting
from agent.simulation.plan import Plan
from agent.simulation.report import FailedRun, MutantResult
from agent.simulation.shrink import shrink
from agent.simulation.watchdog import HostWatchdog
from tests.polling import eventually
from tests.unit.agent.cli.conftest import Run
from tests.unit.agent.simulation.worlds import plan_for_a_watchdog, plan_of


@pytest.fixture
def short(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Make every run short and free of faults, and return the list of clock drifts that were requested."""
    drifts: list[float] = []

    def draw(seed: int, drift: float = RATE_ERROR, engine: EngineName = EngineName.POSTGRES) -> Plan:
        del engine
        drifts.append(drift)
        return plan_of(seed=seed, faults_s=1.0)

    monkeypatch.setattr(run, "draw", draw)
    return drifts


@pytest.fixture
def broken(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable the watchdog, in runs where nothing else can fence the primary."""
    monkeypatch.setattr(HostWatchdog, "enforce", lambda _: None)
    monkeypatch.setattr(run, "draw", lambda seed, *_: plan_for_a_watchdog(seed))
    monkeypatch.setattr(search, "shrink", functools.partial(shrink, tries=6))


@pytest.mark.usefixtures("short")
def test_a_clean_search_ends_with_0_and_a_report(quorate: Run) -> None:
    ran = quorate("simulate", "--runs", "3", "--seed", "5", "--jobs", "1")
    assert ran.code == 0
    assert ran.out.startswith("3 runs, no invariant broken\n")
    for word in ("promotions 3", "takeovers 0", "p50", "p99", "per second and core"):
        assert word in ran.out


@pytest.mark.usefixtures("short")
def test_json_is_one_object_on_one_line(quorate: Run) -> None:
    ran = quorate("simulate", "--runs", "3", "--seed", "5", "--output", "json")
    answer = json.loads(ran.out.splitlines()[-1])
    assert len(ran.out.splitlines()) == 1
    assert {name: answer[name] for name in ("runs", "violations", "seed", "mutants")} == {
        "runs": 3,
        "violations": 0,
        "seed": 5,
        "mutants": [],
    }
    assert answer["interrupted"] is False
    assert sum(bar["runs"] for bar in answer["histogram"]) == answer["healing"]["runs"] == 3


def test_how_wrong_clocks_are_is_given_in_percent(quorate: Run, short: list[float]) -> None:
    quorate("simulate", "--runs", "1", "--jobs", "1", "--drift", "2.5")
    quorate("simulate", "--runs", "1", "--jobs", "1")
    assert short == [0.025, RATE_ERROR]


@pytest.mark.usefixtures("broken")
def test_a_violation_ends_with_1_and_is_shown_smaller(quorate: Run, tmp_path: Path) -> None:
    ran = quorate("simulate", "--runs", "1", "--seed", "3", "--save", tmp_path / "plan.json")
    assert ran.code == 1
    assert ran.out.startswith("1 runs, 1 violations\n")
    assert "faults: 2\n" in ran.out
    assert "step_wall_clock" not in ran.out.split("minimised")[1]
    assert "BROKEN single-writer" in ran.out
    assert ran.out.count("SERVES CLIENTS") == 2
    again = quorate("simulate", "--plan", tmp_path / "plan.json")
    assert (again.code, "BROKEN single-writer" in again.out) == (1, True)


@pytest.mark.usefixtures("broken")
def test_the_plan_of_a_violation_can_be_replayed_from_the_json(quorate: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ran = quorate("simulate", "--runs", "1", "--output", "json")
    answer = json.loads(ran.out)
    assert (answer["violations"], answer["by_invariant"]) == (1, {"single-writer": 1})
    file = tmp_path / "plan.json"
    file.write_text(json.dumps(answer["shrunk"]["plan"]), encoding="utf-8")
    again = json.loads(quorate("simulate", "--plan", file, "--trace", "--output", "json").out)
    assert again["violations"] == 1
    assert again["trace"][-40:] == answer["trace"]
    monkeypatch.undo()
    assert quorate("simulate", "--plan", file).code == 0


@pytest.mark.usefixtures("short")
def test_one_run_is_a_line_an_event_with_a_legend(quorate: Run) -> None:
    ran = quorate("simulate", "--seed", "2", "--trace")
    assert ran.code == 0
    assert ran.out.startswith("seed 2: members h1, h2, h3")
    assert "Each line is an event:" in ran.out
    assert any(line.split()[1:3] == ["h1", "service.promoted"] for line in ran.out.splitlines() if line[:8].strip())
    assert "no invariant broken" in ran.out
    assert "\x1b[" not in ran.out, "no colours in a pipe"


def test_each_engine_of_the_simulator_can_be_asked_for(quorate: Run) -> None:
    assert [each.value for each in simulation_commands.Engine] == [each.value for each in EngineName]
    ran = quorate("simulate", "--seed", "2", "--trace", "--engine", "redis")
    assert ran.code == 0
    assert ran.out.startswith("seed 2: redis, members h1, h2")
    assert "Redis saves" in ran.out


@pytest.mark.usefixtures("broken")
def test_one_failing_run_is_shown_smaller_unless_it_is_wanted_whole(quorate: Run) -> None:
    assert "step_wall_clock" not in quorate("simulate", "--seed", "2", "--trace").out
    whole = quorate("simulate", "--seed", "2", "--trace", "--no-shrink")
    assert (whole.code, "step_wall_clock" in whole.out) == (1, True)


@pytest.mark.parametrize(
    ("argv", "said"),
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
def test_wrong_usage_is_one_line_and_64(quorate: Run, argv: list[str], said: str) -> None:
    ran = quorate("simulate", *argv)
    assert (ran.code, ran.out) == (64, "")
    assert said in ran.err
    assert len(ran.err.splitlines()) == 1


def hunted(*results: MutantResult) -> Callable[..., bool]:
    def hunt_all(told: Callable[[MutantResult], None], *_: object, **__: object) -> bool:
        for result in results:
            told(result)
        return True

    return hunt_all


CAUGHT = MutantResult("no-watchdog", "single-writer", caught=True, runs=12, seed=11, sentence="It never fences.")
SURVIVED = MutantResult("no-seal", "single-writer", caught=False, runs=2000, seed=None, sentence="It is not sealed.")


@pytest.mark.usefixtures("short")
def test_mutants_are_a_table_and_one_that_survives_is_a_failure(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hunting, "unmutated_failures", lambda *_: [])
    monkeypatch.setattr(hunting, "check_all_mutants", hunted(CAUGHT))
    ran = quorate("simulate", "--runs", "1", "--mutants")
    assert ran.code == 0
    assert "no-watchdog  single-writer  after 12 runs  It never fences." in ran.out
    monkeypatch.setattr(hunting, "check_all_mutants", hunted(CAUGHT, SURVIVED))
    assert "SURVIVED 2000 runs" in quorate("simulate", "--runs", "1", "--mutants").out
    ran = quorate("simulate", "--runs", "1", "--mutants", "-o", "json")
    assert ran.code == 1
    told = json.loads(ran.out)["mutants"]
    assert [(each["name"], each["invariant"], each["caught"], each["runs"]) for each in told] == [
        ("no-seal", "single-writer", False, 2000),
        ("no-watchdog", "single-writer", True, 12),
    ]


@pytest.mark.usefixtures("short")
def test_an_agent_with_all_rules_that_fails_beside_its_mutants_is_a_failure(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hunting, "check_all_mutants", hunted(CAUGHT))
    monkeypatch.setattr(hunting, "unmutated_failures", lambda *_: [FailedRun(11, "single-vip", 3.0, "slow-fence, with all rules: two")])
    ran = quorate("simulate", "--runs", "1", "--mutants")
    assert ran.code == 1
    assert "seed 11: single-vip: slow-fence, with all rules: two" in ran.out
    assert json.loads(quorate("simulate", "--runs", "1", "--mutants", "-o", "json").out)["violations"] == 1


@pytest.mark.usefixtures("short")
def test_an_interrupt_ends_with_130_and_what_was_done(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(_: object, tally: object, __: float) -> None:
        if getattr(tally, "runs", 0) == 2:
            raise KeyboardInterrupt

    monkeypatch.setattr(simulation_view.Progress, "tell", stop)
    ran = quorate("simulate", "--runs", "100", "--output", "json")
    answer = json.loads(ran.out)
    assert (ran.code, answer["runs"], answer["interrupted"]) == (130, 2, True)


HEARS_INTERRUPTS = """
import signal, sys
from agent.__main__ import main
signal.signal(signal.SIGINT, signal.default_int_handler)
sys.exit(main())
"""
"""A shell's background job and its children start with SIGINT ignored, and these tests may run in one."""


def test_a_real_interrupt_leaves_no_process_behind() -> None:
    command = [sys.executable, "-c", HEARS_INTERRUPTS, "simulate", "--runs", "100000", "--jobs", "2", "--output", "json"]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True)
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


def test_help_needs_nothing_of_the_simulator() -> None:
    code = "import sys; from agent.cli.main import run; run(['simulate', '--help']); sys.exit('agent.simulation' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], check=False, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    assert "quorate simulate --runs 1000" in done.stdout
