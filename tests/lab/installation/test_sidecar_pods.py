"""Tests what the kubelet does to a pod, with real agents and the scripts of config/container."""

import signal

import pytest

from tests.lab.installation.sidecar_pods import GROUP, NAMES, Pods, running_pods
from tests.polling import eventually
from tests.servers.postgres import all_bin_dirs, oldest_and_newest

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600), pytest.mark.usefixtures("namespaces")]

APPLICATION = """
exec 7>> "$1"
echo "start $QUORATE_NODE" >&7
setsid sleep 900 &
trap 'sleep 0.5; echo "stop $QUORATE_NODE" >&7; exit' TERM
while :; do sleep 0.1; done
"""
"""It records its starts and clean stops, takes a while to stop, and leaves a daemon behind."""


def others(name: str) -> list[str]:
    return [other for other in NAMES if other != name]


def start_postgres(pods: Pods, name: str) -> None:
    pods.recreate(name)
    pods.start(name, "sidecar", "quorate-container", "sidecar", GROUP)
    pods.start(name, "database", "quorate-database")


def healthy_primary(pods: Pods) -> str:
    leader = pods.leader()
    eventually(lambda: all((pods.get(name, f"/groups/{GROUP}/replica") or {}).get("answer") for name in others(leader)))
    return leader


def query(pods: Pods, name: str, statement: str) -> str:
    return pods.run(name, "psql", "-h", "/run/postgresql", "-U", "postgres", "-qAtc", statement).strip()


def assert_stopped_cleanly(pods: Pods, name: str) -> None:
    assert (pods.exit_code(name, "database"), pods.exit_code(name, "sidecar")) == (0, 0)
    assert "shut down" in pods.run(name, "pg_controldata")


@pytest.mark.smoke
def test_stopping_the_primarys_pod_is_a_switchover_and_all_pods_can_restart_at_once() -> None:
    """They restart with an invalid ConfigMap, and with volumes to which `fsGroup` was applied."""
    with running_pods(all_bin_dirs()[oldest_and_newest()[0]]) as pods:
        users = {"admin": "postgres", "monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
        logins = {role: {"user": user, "password_file": f"{pods.secrets}/{role}.password"} for role, user in users.items()}
        postgres = {"data_dir": "/run/volume/main", "bin_dir": "/opt/quorate/database", "socket_dir": "/run/postgresql", **logins}
        pods.configure({"engine": "postgres", "durability": "sync", "fence": ["seal", "watchdog"], "postgres": postgres})
        for name in NAMES:
            start_postgres(pods, name)
        leader = healthy_primary(pods)
        assert query(pods, leader, "CREATE TABLE t AS SELECT 7 AS n; TABLE t") == "7"

        for first_container in ("database", "sidecar"):  # Kubernetes stops the one first, and Compose the other
            former = healthy_primary(pods)
            pods.terminate(former, first_container)
            pods.exit_code(former, first_container)
            for container in ("database", "sidecar"):
                pods.terminate(former, container)
            assert_stopped_cleanly(pods, former)
            assert pods.reason_of_election(pods.leader(others(former)), former) == "switchover"
            start_postgres(pods, former)

        healthy_primary(pods)
        for name in NAMES:
            pods.terminate(name, "database")
        for name in NAMES:
            assert_stopped_cleanly(pods, name)
        pods.config_file.write_text("groups: [")
        for name in NAMES:
            assert pods.run(name, "sh", "-c", "chmod -R g+rwX /run/volume && find /run/volume -type d -exec chmod -v g+s {} +")
            start_postgres(pods, name)
        leader = healthy_primary(pods)
        assert query(pods, leader, "UPDATE t SET n = n + 1 RETURNING n") == "8"

        for name in (*others(leader), leader):  # the last has no standby
            pods.terminate(name, "database")
            assert_stopped_cleanly(pods, name)


def test_application_runs_only_in_the_leaders_pod() -> None:
    with running_pods() as pods:
        record = pods.directory / "record"
        record.touch()
        record.chmod(0o666)

        def start_pod(name: str) -> None:
            pods.recreate(name)
            pods.run(name, "quorate-container", "install")
            command = ("sh", "/run/quorate/quorate-application", "sh", "-c", APPLICATION, "-", str(record))
            pods.start(name, "application", *command, is_isolated=True)
            pods.start(name, "sidecar", "quorate-container", "sidecar")

        def daemons() -> list[str]:
            return [name for name in NAMES for _ in pods.hosts[name].run(["pgrep", "-fx", "sleep 900"]).stdout.split()]

        def assert_record(*lines: str) -> None:
            eventually(lambda: len(record.read_text().splitlines()) >= len(lines) and daemons())
            assert record.read_text().splitlines() == list(lines)
            assert daemons() == [lines[-1].removeprefix("start ")]
            record.write_text("")

        service = {"runs": "leader", "program": ["/opt/quorate/bin/quorate-container", "activate"], "directory": "/run/quorate/active"}
        pods.configure({"engine": "service", "fence": ["watchdog"], "service": service})
        for name in NAMES:
            start_pod(name)
        first = pods.leader()
        assert_record(f"start {first}")

        pods.terminate(first, "application", is_isolated=True)
        pods.terminate(first, "sidecar")
        assert (pods.exit_code(first, "application"), pods.exit_code(first, "sidecar")) == (0, 0)
        second = pods.leader(others(first))
        assert_record(f"stop {first}", f"start {second}")
        assert pods.reason_of_election(second, first) == "switchover"

        start_pod(first)
        eventually(lambda: pods.get(first, "/livez"))
        assert pods.leader() == second
        pods.hosts[second].signal("sidecar", signal.SIGSTOP)
        agent = int((pods.volume(second) / "state" / second / "agent.lock").read_text())
        assert pods.hosts[second].run(["kill", "-KILL", str(agent)]).returncode == 0  # only the watchdog is left
        third = pods.leader(others(second))
        assert_record(f"start {third}")

        pods.terminate(second, "application", is_isolated=True)
        assert pods.exit_code(second, "application") == 0
