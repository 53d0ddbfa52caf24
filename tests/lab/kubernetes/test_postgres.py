"""Tests what docs/kubernetes.md says about the default manifests and HAProxy, under real kubelets."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.lab.kubernetes.cluster import running_cluster
from tests.lab.kubernetes.group import Group, install, wait_until_whole
from tests.lab.kubernetes.writer import writing
from tests.polling import eventually
from tests.servers.kubernetes import MANIFESTS, manifests

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200)]

DNS_OUTAGE_S = 45
"""Longer than the 30 s for which HAProxy keeps an address by default."""
KUBELET_SYSCTLS = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops")
MEMBERS = ("pg-0", "pg-1", "pg-2")


def machine_state() -> list[str]:
    return [Path("/proc/sys", name).read_text() for name in KUBELET_SYSCTLS]


@pytest.fixture(scope="module")
def installed() -> Iterator[Group]:
    before = machine_state()
    with running_cluster() as cluster:
        install(cluster, *yaml.safe_load((MANIFESTS / "kustomization.yaml").read_text())["resources"], "haproxy.yaml")
        yield Group(cluster, "pg", "pg-main")
    assert machine_state() == before
    assert str(cluster.directory) not in Path("/proc/mounts").read_text()
    assert not cluster.directory.exists()


@pytest.fixture
def group(installed: Group) -> Group:
    wait_until_whole(installed)
    return installed


def test_every_agent_is_healthy_and_may_change_only_its_service(group: Group) -> None:
    kubectl = group.cluster.kubectl
    eventually(lambda: group.ask(group.leader(), "/api/v1/status")["groups"][0]["verdict"]["level"] == "good")
    for workload in ("daemonset/quorate", "deployment/quorate-cluster"):
        kubectl(f"-n kube-system rollout status {workload} --timeout=300s")
        kubectl(f"-n kube-system exec {workload} -- quorate status --check")
    privileges = [set(kubectl(f"auth can-i --list --as=system:serviceaccount:default:{name}").split("\n")) for name in ("pg", "default")]
    assert [line.split() for line in privileges[0] - privileges[1]] == [["services", "[]", "[pg-main]", "[get", "patch]"]]


def test_applying_the_manifests_again_disturbs_no_client(group: Group) -> None:
    with writing(group, "pg-main", reconnects=True) as writer:
        before = group.cluster.get("services/pg-main")
        group.cluster.kubectl(f"apply -k {group.cluster.directory}/manifests")
        assert group.cluster.get("services/pg-main") == before
    assert writer.errors == {}


def test_deleting_the_primarys_pod_is_a_switchover(group: Group) -> None:
    primary = group.leader()
    epoch = group.epoch()
    with writing(group, "pg-main"), writing(group, "pg-proxy"):
        group.cluster.kubectl(f"delete pod {primary}")
        wait_until_whole(group)
    assert group.reasons_after(epoch) == ["switchover"]
    assert primary in group.with_role("replica")


def test_postgres_starts_after_the_kubelet_has_applied_fs_group(group: Group) -> None:
    standby = group.with_role("replica")[0]
    volume = group.cluster.volume_of(f"data-{standby}")
    (volume / "marker").touch(0o600)
    data = (volume / "main").stat().st_ino
    volume.chmod(0o755)  # as after the restore of a snapshot
    group.cluster.kubectl(f"delete pod {standby}")
    wait_until_whole(group)
    assert (volume / "marker").stat().st_mode & 0o777 == 0o660
    assert (volume / "main").stat().st_ino == data


def deliver(group: Group, text: str) -> None:
    """Change the ConfigMap. The annotation makes each kubelet deliver it at once, instead of within a minute."""
    group.cluster.apply(manifests("postgres.yaml")[0] | {"data": {"quorate.yaml": text}})
    group.cluster.kubectl(f"annotate pods -l app=pg --overwrite changed={time.monotonic_ns()}")


def test_a_changed_config_map_is_loaded_and_an_invalid_one_changes_nothing(group: Group) -> None:
    def states() -> set[tuple[bool, bool] | None]:
        """Return for the members whether they have the new check, and whether they report a problem."""
        documents = [group.ask(pod, "/api/v1/status") for pod in MEMBERS]
        return {
            status and ("port" in [check["name"] for check in status["checks"]], bool(status["state_problems"])) for status in documents
        }

    original = manifests("postgres.yaml")[0]["data"]["quorate.yaml"]
    changed = original.replace("checks:\n", "checks:\n  port: {type: tcp, address: '127.0.0.1:5432'}\n")
    epoch = group.epoch()
    with writing(group, "pg-main") as writer:
        try:
            deliver(group, changed)
            eventually(lambda: states() == {(True, False)})
            deliver(group, original.replace("durability: sync", "durability: always"))
            eventually(lambda: states() == {(True, True)})
            group.cluster.kubectl(f"delete pod {group.with_role('replica')[0]}")
            wait_until_whole(group)
            eventually(lambda: states() == {(True, True)})
        finally:
            deliver(group, original)
        eventually(lambda: states() == {(False, False)})
    assert writer.errors == {}
    assert group.epoch() == epoch


def test_a_dns_outage_disturbs_no_client(group: Group) -> None:
    epoch = group.epoch()
    with writing(group, "pg-main", reconnects=True) as direct, writing(group, "pg-proxy", reconnects=True) as proxied:
        group.cluster.control_plane.dns.kill()
        try:
            time.sleep(DNS_OUTAGE_S)
        finally:
            group.cluster.control_plane.start_dns()
    assert direct.errors + proxied.errors == {}
    assert group.epoch() == epoch


def test_a_rolling_update_of_haproxy_refuses_no_client(group: Group) -> None:
    with writing(group, "pg-proxy", reconnects=True) as writer:
        group.cluster.kubectl("rollout restart deployment pg-proxy")
        group.cluster.kubectl("rollout status deployment pg-proxy --timeout=300s")
        wait_until_whole(group)
    assert writer.errors == {}
