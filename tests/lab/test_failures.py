"""Runs the lab's scenarios, which back the manual's claims. All expectations except durations are checked, and nothing may be left over."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.install import needs
from tests.lab import lab
from tests.lab.dns_endpoints import PARTS
from tests.lab.faults import cgroups
from tests.lab.measurement import alert_recorder
from tests.lab.network import DIRECTORY_PREFIX
from tests.lab.scenario import load
from tests.plugins.left_out import left_out, require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.postgres import all_bin_dirs, oldest_and_newest

ROOT = Path(__file__).resolve().parents[2]
SCENARIOS = Path(__file__).parent / "scenarios"
NAMES = sorted(str(file.relative_to(SCENARIOS).with_suffix("")) for file in SCENARIOS.rglob("*.yaml"))
SMOKE = (
    *((name, "consul") for name in ("switchover", "upgrade_from_the_last_release")),
    ("agent_and_watchdog_frozen", "etcd"),
    ("redis_host_dead", "etcd"),
)
ON_ETCD = (
    *(("host_dead_with_etcd_defaults", release) for release in ("etcd", "etcd-3.5", "etcd-3.6")),
    *(("coordinator_data_lost", release) for release in ("etcd", "etcd-3.6")),
    *((name, "etcd") for name in ("redis_cut_off_wait", "coordinator_down_and_primary_cut_off", "quorum_lost", "first_day", "drills")),
    *((name, "etcd") for name in ("preconditions_coordinator_and_failsafe", "two_sites_active_lost")),
)
"""These run in addition to every scenario on its default coordinator."""
WITH_ETCD = ("--coordinator", "etcd")
SMALL_SCALE = ("--scale", "2")
"""Durations are not checked, so a busy Postgres needs a large database only if its scenario states the size."""
RUN_TIMEOUT_S = 1700

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(autouse=True)
def clean_machine() -> Iterator[None]:
    """Skip the test if no lab can run here. Afterwards, assert that no lab directory is left."""
    if (missing := lab.missing_requirement("etcd")) is not None:
        left_out(*missing)
    yield
    assert not list(Path("/tmp").glob(f"{DIRECTORY_PREFIX}{os.getpid()}-*"))


def require_parts(file: Path, coordinator: str) -> None:
    scenario = load(file)
    text = file.read_text()
    for engine in (scenario.engine, *(group.engine for group in scenario.other_groups.values())):
        if (missing := lab.missing_requirement(coordinator, engine)) is not None:
            left_out(*missing)
    is_needed = {
        "pgBackRest": scenario.backups,
        needs.FAKETIME: scenario.has_clock_steps,
        alert_recorder.PART: scenario.expect.critical_alerts is not None,
        **{part: scenario.routing.dns == server for server, part in PARTS.items()},
        **{part: part.lower() in text for part in ("PgBouncer", "Traefik", "restic")},
    }
    for part in filter(is_needed.get, is_needed):
        require_part(part)
    if scenario.busy is not None and not cgroups.can_throttle_disks():
        left_out("disks that stall", "mount the blkio controller of cgroup version 1")
    for release in re.findall(r"start_with_release \S*?([0-9a-f]{7,})", text):
        find_release = ["git", "cat-file", "-e", release]
        if subprocess.run(find_release, check=False, capture_output=True, cwd=ROOT, timeout=WAIT_LIMIT_S).returncode:
            left_out("an earlier release, needed to test an upgrade", "use a clone with the full history: git fetch --unshallow")


def run(name: str, coordinator: str) -> None:
    """Run a scenario through the command line. If it fails, raise AssertionError with the timeline and the end of each log."""
    file = SCENARIOS / f"{name}.yaml"
    require_parts(file, coordinator)
    scenario = load(file)
    assert scenario.about
    busy = scenario.busy
    options = SMALL_SCALE if busy is not None and "scale" not in busy.model_fields_set else ()
    command = [sys.executable, "-m", "tests.lab", "run", str(file), "--coordinator", coordinator, "--untimed", "--output", "json", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            output, progress = process.communicate(timeout=RUN_TIMEOUT_S)
        finally:
            process.terminate()
    assert process.returncode in {0, 1}, progress
    outcome = json.loads(output.splitlines()[-1])
    timeline = "\n".join(f"{entry['at_s']:9.3f}  {entry['what']}" for entry in outcome.pop("timeline"))
    assert outcome["ok"], f"{json.dumps(outcome, indent=1)}\n{timeline}\n{progress}"
    assert process.returncode == 0


RUNS = sorted({*((name, load(SCENARIOS / f"{name}.yaml").default_coordinator) for name in NAMES), *ON_ETCD, *SMOKE})


@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize(("name", "coordinator"), [pytest.param(*each, marks=pytest.mark.smoke if each in SMOKE else ()) for each in RUNS])
def test_scenario(name: str, coordinator: str, monkeypatch: pytest.MonkeyPatch, pytestconfig: pytest.Config) -> None:
    if name == "clients/logical_subscriber":
        monkeypatch.setenv("PG_BIN", str(all_bin_dirs()[oldest_and_newest()[-1]]))
    elif pytestconfig.option.versions == "newest" and load(SCENARIOS / f"{name}.yaml").backups:
        monkeypatch.delenv("PG_BIN", raising=False)  # Debian 12's pgBackRest does not know the newest Postgres
    run(name, coordinator)


def test_the_watchdog_fences_on_a_busy_host() -> None:
    """This checks a single fence. `make lab` checks twenty, each against the limit of 500 ms."""
    command = [sys.executable, "-m", "tests.lab", "fences", *WITH_ETCD, "--runs", "1", "--output", "json"]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=250)
    assert result.returncode in (0, 1), result.stderr + result.stdout
    assert result.stdout, result.stderr
    (after_ms,) = json.loads(result.stdout.splitlines()[-1])["after_ms"]
    assert after_ms >= 0, "the watchdog must not fence before the deadline"


@pytest.mark.parametrize("args", [("run",), ("repeat", "1")], ids=["run", "repeat"])
def test_a_violated_expectation_exits_with_1(args: tuple[str, ...], tmp_path: Path) -> None:
    """The only member's service is killed, but the scenario expects no outage."""
    file = tmp_path / "impossible.yaml"
    text = """
        hosts: {h1: {}}
        steps: [{at: 500ms, fault: kill_service, host: leader}]
        until: 1s
        expect: {outage_s_max: 0.01}
    """
    file.write_text(text)
    command = [sys.executable, "-m", "tests.lab", *args, str(file), *WITH_ETCD, "--output", "json"]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT)
    assert result.returncode == 1, result.stderr
    reply = json.loads(result.stdout.splitlines()[-1])
    outcome = reply[0]["runs"][0] if "repeat" in args else reply
    assert outcome["scenario"] == "impossible"
    assert not outcome["ok"]
    assert any(sentence.startswith("outage_s: ") for sentence in outcome["failed"])
    assert "agent.log" in result.stderr, "the end of each log is printed"
    if "repeat" in args:
        assert re.search(r"^ +\d+\.\d{3}  step: ", result.stderr, re.MULTILINE), "the failed run's timeline is printed"


def test_an_invalid_group_configuration_exits_with_64(tmp_path: Path) -> None:
    file = tmp_path / "broken.yaml"
    file.write_text("hosts: {h1: {}}\ngroup: {durabilty: sync}\n")
    result = subprocess.run(
        [sys.executable, "-m", "tests.lab", "run", str(file), *WITH_ETCD], check=False, capture_output=True, text=True, cwd=ROOT
    )
    assert result.returncode == 64, result.stderr
    assert "unknown key (did you mean durability?)" in result.stderr.splitlines()[-1]


@pytest.mark.parametrize(("args", "exit_code"), [(("run",), 64), (("repeat", "1"), 0)], ids=["run", "repeat"])
def test_a_scenario_that_needs_consul_does_not_run_on_etcd(args: tuple[str, ...], exit_code: int) -> None:
    command = [sys.executable, "-m", "tests.lab", *args, str(SCENARIOS / "dns_follows_consul_service.yaml"), *WITH_ETCD]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=WAIT_LIMIT_S)
    assert (result.returncode, result.stdout.strip()) == (exit_code, "")
    assert "needs consul" in result.stderr


def test_a_lab_that_cannot_start_exits_with_70(tmp_path: Path) -> None:
    """The agent finds no Postgres to start."""
    file = tmp_path / "broken.yaml"
    file.write_text("hosts: {h1: {}}\ngroup: {postgres: {bin_dir: /nonexistent}}\n")
    environment = {**os.environ, "LAB_WHOLE_S": "5"}
    command = [sys.executable, "-m", "tests.lab", "run", str(file), *WITH_ETCD]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, env=environment)
    assert result.returncode == 70, result.stderr
    assert "the lab failed: not within 5 s: the group is whole" in result.stderr


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_a_lab_that_is_interrupted_leaves_no_processes_mounts_or_files(signal_number: signal.Signals) -> None:
    command = [sys.executable, "-m", "tests.lab", "run", str(SCENARIOS / "coordinator_down.yaml"), *WITH_ETCD]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        assert process.stderr is not None
        next(line for line in process.stderr if "the group" in line)
        marker = f"{DIRECTORY_PREFIX}{process.pid}-"
        assert _processes_matching(marker), "its hosts run"
        process.send_signal(signal_number)
        process.wait(WAIT_LIMIT_S)
    eventually(lambda: not _processes_matching(marker), 10, "its processes are gone")
    assert marker not in Path("/proc/self/mountinfo").read_text()
    if signal_number is signal.SIGKILL:
        lab.Network().close()  # the next lab removes what a killed one left behind
    assert not list(Path("/tmp").glob(f"{marker}*"))


def _processes_matching(marker: str) -> list[int]:
    pids = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                command_and_cwd = (entry / "cmdline").read_bytes() + os.fsencode((entry / "cwd").readlink())
            except OSError:
                continue
            if marker.encode() in command_and_cwd:
                pids.append(int(entry.name))
    return pids
