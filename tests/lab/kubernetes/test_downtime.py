"""No acknowledged row is lost in the events of a cluster's life, on either coordinator. With `-s`, pytest shows each downtime."""

import http.client
import json
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from agent.toolkit.security.tls import Tls
from tests.lab.kubernetes.cluster import running_cluster
from tests.lab.kubernetes.group import Group, install, wait_until_whole
from tests.lab.kubernetes.writer import writing
from tests.polling import WAIT_LIMIT_S, eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module", params=["consul", "etcd"])
def coordinator(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def group(coordinator: str) -> Iterator[Group]:
    with running_cluster() as cluster:
        install(cluster, f"{coordinator}.yaml", "postgres.yaml", "haproxy.yaml")
        yield Group(cluster, "pg", "pg-main")


@contextmanager
def clients(group: Group) -> Iterator[None]:
    """Write through the Service and through HAProxy, from a node without the primary, until the group is whole again."""
    wait_until_whole(group)
    group.cluster.reach_services_through(group.cluster.node_of(group.with_role("replica")[0]))
    with writing(group, "pg-main"), writing(group, "pg-proxy"):
        yield
        print(f"\nload average {os.getloadavg()[0]:.0f}")  # noqa: T201 - part of the measurement
        wait_until_whole(group)


def identities(group: Group, app: str) -> set[str]:
    return {pod["metadata"]["uid"] for pod in group.cluster.pods(app).values()}


def leads(coordinator: str, address: str, secrets: Path) -> bool:
    port, method, path = (8501, "GET", "/v1/status/leader") if coordinator == "consul" else (2379, "POST", "/v3/maintenance/status")
    context = Tls(secrets / "coordinator-ca.pem", cert=secrets / "coordinator-client.pem", verify_name=False).load()
    with closing(http.client.HTTPSConnection(address, port, timeout=WAIT_LIMIT_S, context=context)) as connection:
        connection.request(method, path, "{}")
        reply = json.load(connection.getresponse())
    return reply == f"{address}:8300" if coordinator == "consul" else reply.get("leader") == reply["header"]["member_id"]


def move_primary_beside_leader_of(coordinator: str, group: Group) -> None:
    cluster = group.cluster
    wait_until_whole(group)
    (server,) = eventually(
        lambda: [
            name
            for name, pod in cluster.pods(coordinator).items()
            if leads(coordinator, pod["status"]["podIP"], group.cluster.directory / "secrets")
        ]
    )
    (member,) = (name for name in cluster.pods("pg") if cluster.node_of(name) is cluster.node_of(server))
    if member != group.leader():
        cluster.kubectl(f"exec {member} -c quorate -- quorate switchover pg-main --to {member} --yes")


def test_a_rolling_update(group: Group) -> None:
    with clients(group):
        epoch = group.epoch()
        before = identities(group, "pg")
        group.cluster.kubectl("rollout restart statefulset pg")
        group.cluster.kubectl("rollout status statefulset pg --timeout=500s")
    assert identities(group, "pg") & before == set()
    assert set(group.reasons_after(epoch)) == {"switchover"}


def test_a_drain_of_the_node_with_both_leaders(group: Group, coordinator: str) -> None:
    move_primary_beside_leader_of(coordinator, group)
    with clients(group):
        epoch = group.epoch()
        node = group.cluster.node_of(group.leader())
        try:
            group.cluster.kubectl(f"drain {node.name} --ignore-daemonsets --delete-emptydir-data --timeout=300s")
            assert group.cluster.node_of(group.leader()) is not node
        finally:
            group.cluster.kubectl(f"uncordon {node.name}")
    assert group.reasons_after(epoch) == ["switchover"]


def test_a_power_cut_of_the_primarys_node(group: Group) -> None:
    with clients(group):
        epoch = group.epoch()
        node = group.cluster.node_of(group.leader())
        node.power_off()
        try:
            with writing(group, "pg-main"):  # a failover does not wait for the node, or for Kubernetes to replace the pod
                pass
        finally:
            node.power_on()
    assert group.reasons_after(epoch) == ["expired"]


def test_a_restart_of_the_coordinators_pods(group: Group, coordinator: str) -> None:
    with clients(group):
        epoch = group.epoch()
        before = identities(group, coordinator)
        group.cluster.kubectl(f"delete pods -l app={coordinator}")
        eventually(lambda: len(identities(group, coordinator) - before) == 3)
    assert group.epoch() == epoch


def test_a_restart_of_all_pods(group: Group) -> None:
    with clients(group):
        before = identities(group, "pg")
        group.cluster.kubectl("delete pods --all")
        eventually(lambda: len(identities(group, "pg") - before) == 3)
