"""The steps of `make release-check`. CONTRIBUTING.md describes a release.

They test the guarantees, and the faults that have lost data, caused an outage or misled the person on call. To add one, keep the total
below three hours on two cores.
"""

import subprocess
import sys
import zlib

from agent import __version__
from tests import steps
from tests.lab.scenario import load
from tests.polling import WAIT_LIMIT_S
from tests.steps import PYTEST, ROOT, Step

RECORD = ROOT / "build" / "release-check" / __version__
SCENARIO_DIRECTORY = ROOT / "tests" / "lab" / "scenarios"

SCENARIOS = {
    "the guarantees": """
        service_killed host_dead_with_coordinator_leader cut_off_but_not_from_clients service_frozen agent_dies_at_each_step
        switchover_agent_dies_at_each_step coordinator_data_lost point_in_time_restore traefik_agent_and_watchdog_dead
        sentinel_master_killed""",
    "lost data": """
        partition_loses_no_row lost_rows_are_kept local_commits_have_limits slots_are_kept switchover_would_lose_data
        owner/second_installation redis_held_cut_off redis_shutdown_with_stalled_replicas redis_shutdown_waits_for_a_replica
        redis_switchover_with_stalled_replicas redis_confirmer_is_slow redis_smaller_replica redis_primary_file_damaged
        leader_restored_after_failsafe_mode leader_restored_from_a_snapshot coordinator_restored_during_a_promotion
        three_sites_move_is_undone""",
    "outages": """
        all_hosts_paused hosts_lose_each_other returning_member redis_returning_member query_storm redis_query_storm
        clients/stall_under_load shutdown_waits_for_a_client postmaster_hangs paused_agent_restarts_blind three_sites_host_lost
        two_sites_witness_runs leader_reboots_in_failsafe_mode host_reboots_fast boot_without_the_coordinator etcd_rebuilt
        standby_lacks_what_databases_need settings_lock_out client_connection owner/nobody_is_locked_out busy/data_disk_hangs""",
    "planned work": """
        upgrade_from_the_last_release upgrade_redis first_day redis_rolling_restart switchover_ends_as_a_failover
        switchover_to_an_unfit_member switchover_with_stuck_wal_senders clients/pgbouncer_switchovers clients/vip_idle_clients""",
    "pages": "no_writes_state_disks_full second_finding_is_notified vip_not_routed group_is_added_postgres",
}
INTEGRATION_FILES = """
    postgres/test_commit_guarantee postgres/test_rejoin redis/test_data_loss redis/test_held_replies redis/test_append_only
    redis/test_observation redis/test_sentinel_switchover backups/test_missing_files backups/test_stanza_owner backups/test_guards
    backups/test_restore jobs/test_rollout_evidence preconditions/test_differences monitoring/test_notifications
    monitoring/test_pages_arrive monitoring/test_advice agent/test_unwanted_requests agent/test_secret_masking agent/test_process_access
    web/test_agrees_with_commands web/test_dialog"""
INSTALLATIONS = {
    "debian": "test_debian_hosts.py::test_three_hosts_are_installed_upgraded_and_rebooted[Debian 13]",
    "debian-upgrade": "test_debian_hosts.py::test_the_last_release_is_upgraded_under_load_and_then_rebooted",
    "debian-python": "test_debian_hosts.py::test_the_packages_python_uses_the_hosts_authorities_and_names_and_loads_plugins[Debian 13]",
    "compose": "test_compose_group.py::test_writes_resume_without_a_command",
}
SIMULATIONS = {
    "mutants": ("test_mutants.py::test_every_mutant_is_caught",),
    "schedules": ("test_mutants.py::test_unmodified_agent_passes_each_directed_schedule", "-k", "current and votes"),
    "plans": ("test_plans.py",),
}
NEW_SEEDS = {"postgres": 300, "redis": 200}
FIRST_SEED = zlib.crc32(__version__.encode())
"""Each version has its own seeds, and a repair is tested with those that failed."""
ON_ONE_CORE = ("taskset", "--cpu-list", "0")


def _pytest(name: str, target: str, *options: str) -> Step:
    """Return a step for the extended tests of a target below tests/. `.ci/run` has the others."""
    return Step(name, (*PYTEST, f"tests/{target}", "-m", "extended", "--forbid-skips", "-q", *options))


def _scenario(name: str) -> Step:
    coordinator = load(SCENARIO_DIRECTORY / f"{name}.yaml").default_coordinator
    return _pytest(name, f"lab/test_failures.py::test_scenario[{name}-{coordinator}]")


def _module(name: str, module: str, *arguments: object, prefix: tuple[str, ...] = ()) -> Step:
    return Step(name, (*prefix, sys.executable, "-m", module, *map(str, arguments)))


def gate(commit: str) -> list[Step]:
    """Return the steps. The last one has the commit in its name, so that it alone is repeated after every change."""
    return [
        *(_pytest(name, f"simulation/{target}", "-n", "2", *options) for name, (target, *options) in SIMULATIONS.items()),
        *(
            _module(f"seeds-{engine}", "tests.simulator", "--engine", engine, "--runs", runs, "--seed", FIRST_SEED)
            for engine, runs in NEW_SEEDS.items()
        ),
        *(_scenario(name) for names in SCENARIOS.values() for name in names.split()),
        *(_pytest(name, f"integration/{name}.py") for name in INTEGRATION_FILES.split()),
        *(_pytest(name, f"lab/installation/{target}") for name, target in INSTALLATIONS.items()),
        _module("timed-crash", "tests.lab", "repeat", 3, SCENARIO_DIRECTORY / "service_killed.yaml", prefix=ON_ONE_CORE),
        _module("timed-fence", "tests.lab", "fences", "--runs", 5),
        _module("memory", "tests.bench.resource_usage"),
        Step(f"ci-{commit}", (str(ROOT / ".ci" / "run"),), is_final=True),
    ]


if __name__ == "__main__":
    head = subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], cwd=ROOT, text=True, timeout=WAIT_LIMIT_S)  # noqa: S607
    sys.exit(steps.main(gate(head.strip()), RECORD))
