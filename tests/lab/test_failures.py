"""Runs the lab's scenarios, which back the manual's claims. All expectations except durations are checked, and nothing may be left over."""

from __future__ import annotations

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
IN_MAKE_TEST = ("agent_and_watchdog_frozen", "redis_host_dead")
"""They run on etcd, which `make test` can obtain without compiling anything."""
IN_MAKE_TEST_ALL = (
    *("agent_and_watchdog_frozen", "redis_cut_off_wait"),
    *("preconditions_coordinator_and_failsafe", "preconditions_in_doctor", "preconditions_redis_resynchronisation"),
    *("coordinator_down_and_primary_cut_off", "primary_cannot_send", "disk_full_state", "restarted_in_a_pause", "singleton_cut_off"),
    *("first_day", "forced_failover", "redis_forced_failover", "coordinator_data_lost", "paused_leader_lost", "quorum_lost"),
    *("point_in_time_restore", "standbys_stuck_after_power_cut", "singleton_recovered", "watchdog_killed", "remote_standby_is_rebuilt"),
    *("paused_leader_cut_off_and_restored", "leader_restored_and_standby_diverged", "switchover_with_stuck_wal_senders"),
    *("redis_coordinator_lost", "redis_primary_file_damaged", "redis_switchover_with_stalled_replicas", "settings_lock_out"),
    "redis_switchover_with_a_long_save",
    *("redis_primary_file_of_unknown_age", "two_sites_redis_file_damaged"),
    *("dns_name_was_a_cname", "vip_link_lost", "switchover_to_an_unfit_member"),
    *("floating_ip", "floating_ip_api_down"),
    *("drills", "redis_drills", "traefik_drills", "sentinel_drill", "drill_guards", "drill_name_server_frozen", "drill_fixed_address"),
)
"""Each covers something that no other test does. `make lab` runs all scenarios, and also checks their durations."""
ON_ETCD = (
    *(("host_dead_with_etcd_defaults", release) for release in ("etcd", "etcd-3.5", "etcd-3.6")),
    *(("coordinator_data_lost", release) for release in ("etcd", "etcd-3.6")),
    *((name, "etcd") for name in ("redis_cut_off_wait", "coordinator_down_and_primary_cut_off", "quorum_lost", "first_day", "drills")),
    ("preconditions_coordinator_and_failsafe", "etcd"),
)
WITH_SITES = (
    *("three_sites_async", "three_sites_sync", "three_sites_standby_restarted"),
    *("two_sites_active_lost", "two_sites_link_cut", "two_sites_standby_lost"),
)
"""They run one at a time, because each has up to five hosts or three groups. Only `make lab` runs the ten minutes of `three_sites_idle`."""
WITH_ETCD = ("--coordinator", "etcd")
RUN_TIMEOUT_S = 600
"""The longest scenario takes 140 s on an idle machine."""
SITES_RUN_TIMEOUT_S = 1200
"""The longest scenario with sites takes 450 s."""

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def clean_machine() -> Iterator[None]:
    """Skip the test if no lab can run here. Afterwards, assert that no lab directory is left."""
    if (missing := lab.missing_requirement("etcd")) is not None:
        left_out(*missing)
    yield
    assert not list(Path("/tmp").glob(f"{DIRECTORY_PREFIX}{os.getpid()}-*"))


def run(name: str, timeout_s: float = RUN_TIMEOUT_S, options: tuple[str, ...] = (), coordinator: str = "consul") -> None:
    """Run a scenario through the command line. If it fails, raise AssertionError with the timeline and the end of each log."""
    file = SCENARIOS / f"{name}.yaml"
    scenario = load(file)
    for engine in (scenario.engine, *(group.engine for group in scenario.other_groups.values())):
        if (missing := lab.missing_requirement(coordinator, engine)) is not None:
            left_out(*missing)
    if scenario.backups:
        require_part("pgBackRest")
    if scenario.has_clock_steps:
        require_part(needs.FAKETIME)
    if scenario.routing.dns is not None:
        require_part(PARTS[scenario.routing.dns])
    if scenario.expect.critical_alerts is not None:
        require_part(alert_recorder.PART)
    command = [sys.executable, "-m", "tests.lab", "run", str(file), "--coordinator", coordinator, "--untimed", "--output", "json", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            output, progress = process.communicate(timeout=timeout_s)
        finally:
            process.terminate()
    assert process.returncode in {0, 1}, progress
    outcome = json.loads(output.splitlines()[-1])
    timeline = "\n".join(f"{entry['at_s']:9.3f}  {entry['what']}" for entry in outcome.pop("timeline"))
    assert outcome["ok"], f"{json.dumps(outcome, indent=1)}\n{timeline}\n{progress}"
    assert process.returncode == 0


@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize("name", IN_MAKE_TEST)
def test_basic_scenario_meets_its_expectations(name: str) -> None:
    run(name, coordinator="etcd")


@pytest.mark.extended
@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize(("name", "release"), ON_ETCD)
def test_further_scenario_on_etcd(name: str, release: str) -> None:
    run(name, coordinator=release)


@pytest.mark.extended
@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize("name", IN_MAKE_TEST_ALL)
def test_further_scenario_meets_its_expectations(name: str) -> None:
    run(name)


@pytest.mark.extended
@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize(
    "name", ["data_disk_hangs", "crash_while_the_disk_hangs", "redis_crash_while_the_disk_hangs", "system_disks_stall"]
)
def test_further_scenario_with_stalled_disks(name: str) -> None:
    if not cgroups.can_throttle_disks():
        left_out("disks that stall", "mount the blkio controller of cgroup version 1")
    run(f"busy/{name}", options=("--scale", "2"))


@pytest.mark.extended
@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize("name", ["vip_idle_clients", "pgbouncer_switchovers", "pgbouncer_pauses", "logical_subscriber"])
def test_further_scenario_with_clients(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if name.startswith("pgbouncer"):
        require_part("PgBouncer")
    if name == "logical_subscriber":
        monkeypatch.setenv("PG_BIN", str(all_bin_dirs()[oldest_and_newest()[-1]]))
    run(f"clients/{name}")


@pytest.mark.extended
@pytest.mark.walk
@pytest.mark.timeout(SITES_RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize(("name", "coordinator"), [*((name, "consul") for name in WITH_SITES), ("two_sites_active_lost", "etcd")])
def test_scenario_with_sites_meets_its_expectations(name: str, coordinator: str) -> None:
    run(name, SITES_RUN_TIMEOUT_S, coordinator=coordinator)


@pytest.mark.extended
@pytest.mark.timeout(RUN_TIMEOUT_S + 20)
@pytest.mark.parametrize(
    ("name", "release"),
    [
        ("versions_mixed", "a0dbccb"),
        ("upgrade_during_a_job", "f9181e5"),
        ("upgrade_with_traffic_weights", "f9181e5"),
        ("upgrade_from_the_last_release", "d074b9e1"),
        ("upgrade_standbys_first", "d074b9e1"),
        ("upgrade_leader_first", "d074b9e1"),
    ],
)
def test_an_upgrade_from_a_release_keeps_the_data_and_the_state(name: str, release: str) -> None:
    find_release = ["git", "cat-file", "-e", release]
    if subprocess.run(find_release, check=False, capture_output=True, cwd=ROOT, timeout=WAIT_LIMIT_S).returncode:
        left_out("an earlier release, needed to test an upgrade", "use a clone with the full history: git fetch --unshallow")
    if name == "upgrade_with_traffic_weights":
        require_part("Traefik")
    run(name)


@pytest.mark.extended
def test_the_watchdog_fences_on_a_busy_host() -> None:
    """This checks a single fence. `make lab` checks twenty, each against the limit of 500 ms."""
    command = [sys.executable, "-m", "tests.lab", "fences", *WITH_ETCD, "--runs", "1", "--output", "json"]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=250)
    assert result.returncode in (0, 1), result.stderr + result.stdout
    (after_ms,) = json.loads(result.stdout.splitlines()[-1])["after_ms"]
    assert after_ms >= 0, "the watchdog must not fence before the deadline"


@pytest.mark.extended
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


@pytest.mark.extended
def test_an_invalid_group_configuration_exits_with_64(tmp_path: Path) -> None:
    file = tmp_path / "broken.yaml"
    file.write_text("hosts: {h1: {}}\ngroup: {durabilty: sync}\n")
    result = subprocess.run(
        [sys.executable, "-m", "tests.lab", "run", str(file), *WITH_ETCD], check=False, capture_output=True, text=True, cwd=ROOT
    )
    assert result.returncode == 64, result.stderr
    assert "unknown key (did you mean durability?)" in result.stderr.splitlines()[-1]


@pytest.mark.extended
@pytest.mark.parametrize(("args", "exit_code"), [(("run",), 64), (("repeat", "1"), 0)], ids=["run", "repeat"])
def test_a_scenario_that_needs_consul_does_not_run_on_etcd(args: tuple[str, ...], exit_code: int) -> None:
    command = [sys.executable, "-m", "tests.lab", *args, str(SCENARIOS / "dns_follows_consul_service.yaml"), *WITH_ETCD]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=WAIT_LIMIT_S)
    assert (result.returncode, result.stdout.strip()) == (exit_code, "")
    assert "needs consul" in result.stderr


@pytest.mark.extended
def test_a_lab_that_cannot_start_exits_with_70(tmp_path: Path) -> None:
    """The agent finds no Postgres to start."""
    file = tmp_path / "broken.yaml"
    file.write_text("hosts: {h1: {}}\ngroup: {postgres: {bin_dir: /nonexistent}}\n")
    environment = {**os.environ, "LAB_WHOLE_S": "5"}
    command = [sys.executable, "-m", "tests.lab", "run", str(file), *WITH_ETCD]
    result = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, env=environment)
    assert result.returncode == 70, result.stderr
    assert "the lab failed: not within 5 s: the group is whole" in result.stderr


@pytest.mark.extended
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
