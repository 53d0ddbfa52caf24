"""The tests that only `make test-all` runs. Everything else is part of `make test`.

A test belongs here if it needs a part outside needs.DEFAULT_PARTS, or if it costs more time than `make test` can afford. Each entry is a
test id below tests/, or the beginning of one; `*` stands for any text. tests/plugins/selection.py marks the matching tests `extended`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

EXTENDED: Mapping[str, tuple[str, ...]] = {
    "installation: the Debian package, containers, pipx and uv, migration from other tools": (
        "lab/test_containers.py",
        "lab/test_debian_hosts.py",
        "lab/test_moves.py",
        "lab/test_python_installs.py",
        "lab/test_sidecar.py",
    ),
    "the web UI in Chromium": ("integration/test_page.py", "integration/test_page_of_a_group.py"),
    "Docker, Kubernetes, systemd, Prometheus and Alertmanager": (
        "contract/test_service.py::*[service in a container",
        "integration/test_alerts.py",
        "integration/test_check_cloudspace.py",
        "integration/test_check_cloudspace_spot.py",
        "integration/test_check_docker.py",
        "integration/test_check_systemd.py",
        "integration/test_ha_status.py",
        "integration/test_manifests.py::test_an_api_server_takes_them_and_their_pods",
        "integration/test_remediation_steps.py",
        "integration/test_service_container.py",
        "integration/test_systemd_units.py::test_systemd_takes_them",
        "integration/test_systemd_units.py::test_one_word_ends_both",
    ),
    "nginx, PgBouncer, Traefik, keepalived, PowerDNS, Route 53, Valkey and the oldest redis-py": (
        "contract/test_follower.py::*[keepalived",
        "contract/test_signpost.py::*[powerdns",
        "contract/test_signpost.py::*[rfc2136 on PowerDNS",
        "contract/test_signpost.py::*[route53",
        "contract/test_signpost_of_proxies.py::*[Nginx",
        "contract/test_signpost_of_proxies.py::*[PgBouncer",
        "contract/test_signpost_of_proxies.py::*[Traefik",
        "integration/*Valkey]",
        "integration/test_check_redis.py::test_the_oldest_client",
        "integration/test_check_traefik.py",
        "integration/test_redis_group.py::test_the_master_is_killed_and_comes_back_as_a_replica",
        "integration/test_signpost_pgbouncer.py",
        "integration/test_signposts_of_proxies.py",
        "integration/test_vip_modes.py",
        "unit/actions/dns/test_powerdns.py",
        "unit/actions/proxies/test_nginx.py::test_what_nginx_refuses",
        "unit/actions/proxies/test_nginx.py::test_once_it_is_turned",
        "unit/actions/proxies/test_nginx.py::test_a_reload_that_did_not_happen",
        "unit/actions/proxies/test_nginx.py::test_two_upstreams",
        "unit/actions/proxies/test_nginx.py::test_an_older_leader",
    ),
    "the slower cases on real Postgres, Redis and Consul": (
        "contract/*[consul-with-acl",
        "contract/test_coordinator.py::test_a_writer_that_is_killed_again_and_again*[consul",
        "integration/test_archive_gaps.py::test_w",
        "integration/test_member_starts.py::test_a_standby_follows",
        "integration/test_action_postgres_backlog.py",
        "integration/test_action_postgres_catching_up.py",
        "integration/test_action_postgres_new_timeline.py",
        "integration/test_action_postgres_recovery.py",
        "integration/test_action_postgres_promotion.py::test_a_promotion_with_much_to_replay",
        "integration/test_action_postgres_rejoin.py::test_a_copys_first_start",
        "integration/test_action_postgres_rejoin.py::test_a_leftover_copy",
        "integration/test_action_postgres_rejoin.py::test_a_rewind_",
        "integration/test_action_postgres_rejoin.py::test_a_swap_that_breaks_off",
        "integration/test_action_postgres_rejoin.py::test_an_agent_that_dies_in_",
        "integration/test_action_postgres_replication.py::test_one_that_replays_late_on_purpose",
    ),
    "the slower cases with faulty check plugins": (
        "integration/test_check_worker.py::test_only_the_faulty_check_is_blamed[segfault",
        "integration/test_check_worker.py::test_only_the_faulty_check_is_blamed[exit",
        "integration/test_check_worker.py::test_only_the_faulty_check_is_blamed[leak",
        "integration/test_check_worker.py::test_a_repeat_offender",
        "integration/test_check_worker.py::test_hung_threads",
        "integration/test_check_worker.py::test_isolated_checks_take_turns",
    ),
    "most end-to-end tests with several agents on one host": (
        "integration/test_agent_with_consul.py",
        "integration/test_faults.py::test_primary_started_by_hand",
        "integration/test_faults.py::test_promotion_by_hand",
        "integration/test_gates.py",
        "integration/test_namesakes.py",
        "integration/test_notifications.py",
        "integration/test_operators.py::test_a_leaders_agent_goes_on",
        "integration/test_operators.py::test_a_switchover_goes_to_whoever",
        "integration/test_postgres_formation.py",
        "integration/test_postgres_handed_over.py",
        "integration/test_redis_formation.py",
        "integration/test_redis_group.py::test_a_leader_that_came_back_without",
        "integration/test_redis_group.py::test_a_replica_",
        "integration/test_redis_group.py::test_after_a_power_cut",
        "integration/test_redis_group.py::test_status_speaks",
        "integration/test_redis_group.py::test_the_last_member",
        "integration/test_renewed_files.py",
        "integration/test_replay.py",
        "integration/test_seen_to_fail.py",
        "integration/test_sentinel_vip.py",
        "integration/test_signposts.py",
    ),
    "resource usage, the demo, and the benchmark's own tests": (
        "bench/",
        "integration/test_demo.py",
        "integration/test_load.py",
        "integration/test_weight.py",
    ),
    "further lab scenarios, and the lab's own tests": (
        "lab/test_client.py",
        "lab/test_drawing.py",
        "lab/test_failures.py::test_further_scenario",
        "lab/test_failures.py::test_a_",
        "lab/test_failures.py::test_an_",
        "lab/test_failures.py::test_the_watchdog",
        "lab/test_measures.py",
        "lab/test_misery.py",
        "lab/test_name_sampler.py",
        "lab/test_network.py",
        "lab/test_observer.py",
        "lab/test_priority.py",
        "lab/test_redis_client.py",
        "lab/test_soak.py",
        "lab/test_telling.py",
    ),
    "the simulator beyond its first seeds: all mutants, directed schedules, interleavings": (
        "simulation/test_engines.py::test_no_seed_breaks_anything",
        "simulation/test_engines.py::test_leaders_change_in_them",
        "simulation/test_interleavings.py",
        "simulation/test_mutants.py::test_every_mutant_is_caught",
        "simulation/test_mutants.py::test_the_whole_agent_passes_each_directed_schedule",
        "simulation/test_run.py::test_one_seed_is_one_run_in_any_interpreter",
        "simulation/test_run.py::test_the_number_of_processes_changes_nothing",
        "simulation/test_seeds.py::test_no_seed_breaks_anything",
        "simulation/test_takeover_transaction.py::test_an_operation_less_is_noticed",
        "unit/agent/cli/test_simulation_commands.py::test_a_violation_ends_with_1",
        "unit/agent/cli/test_simulation_commands.py::test_one_failing_run_is_shown",
        "unit/agent/cli/test_simulation_commands.py::test_the_plan_of_a_violation",
    ),
}
"""The keys are printed at the end of `make test`."""

_PATTERN = re.compile("|".join(re.escape(f"tests/{entry}").replace(r"\*", ".*") for entries in EXTENDED.values() for entry in entries))


def is_extended(test_id: str) -> bool:
    return _PATTERN.match(test_id) is not None
