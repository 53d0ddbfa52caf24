"""Tests config/kubernetes/application.yaml under real kubelets: one pod runs the application, and the Service follows it."""

import http.client
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from itertools import pairwise
from pathlib import Path

import pytest

from tests.lab.kubernetes.cluster import running_cluster
from tests.lab.kubernetes.group import START_LIMIT_S, Group, all_pods_are_ready, install
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200)]

MAX_SAMPLES = 10_000


@pytest.fixture(scope="module")
def group() -> Iterator[Group]:
    with running_cluster() as cluster:
        install(cluster, "consul.yaml", "application.yaml")
        yield Group(cluster, "app", "app")


def processes(matches: Callable[[list[str]], bool]) -> list[tuple[str, int]]:
    """Return the pod and the pid of each process in the cluster's pods whose arguments match."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            is_ours = f"-{os.getpid()}-node" in (process / "cgroup").read_text()
            if is_ours and matches((process / "cmdline").read_text().split("\0")[:-1]):
                found.append(((process / "root/etc/hostname").read_text().strip(), int(process.name)))
    return found


def instances() -> list[tuple[str, int]]:
    return processes(lambda arguments: arguments == ["python3", "-m", "http.server", "8080"])


def active_pods() -> list[str]:
    return [pod for pod, _ in instances()]


def responds(address: str) -> bool:
    with suppress(OSError, http.client.HTTPException), closing(http.client.HTTPConnection(address, 8080, timeout=1)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    return False


@contextmanager
def replacing(group: Group) -> Iterator[str]:
    """Yield the active pod. Afterwards, assert that a new process serves the clients, and that the application never ran twice."""
    cluster = group.cluster
    eventually(lambda: all_pods_are_ready(cluster), START_LIMIT_S)
    first = group.leader()
    cluster.reach_services_through(next(node for node in cluster.nodes.values() if node is not cluster.node_of(first)))
    address = cluster.service_address("app-active")
    eventually(lambda: responds(address) and active_pods() == [first])
    before = set(instances())
    is_done = threading.Event()
    counts: set[int] = set()
    served_s = [time.monotonic()]

    def repeat(step: Callable[[], object]) -> None:
        for _ in range(MAX_SAMPLES):
            if is_done.wait(0.1):
                return
            step()

    steps = (lambda: counts.add(len(instances())), lambda: responds(address) and served_s.append(time.monotonic()))
    for step in steps:
        threading.Thread(target=repeat, args=(step,), daemon=True).start()
    try:
        yield first
        eventually(lambda: set(instances()) - before and responds(address))
        served_s.append(time.monotonic())
        assert [group.leader()] == active_pods()
    finally:
        is_done.set()
    print(f"\ndowntime {max(b - a for a, b in pairwise(served_s)):.1f} s, load average {os.getloadavg()[0]:.0f}")  # noqa: T201
    assert max(counts) == 1


def test_deleting_the_active_pod_is_a_switchover(group: Group) -> None:
    with replacing(group) as first:
        epoch = group.epoch()
        group.cluster.kubectl(f"delete pod {first}")
    assert group.reasons_after(epoch) == ["switchover"]


def test_the_manuals_switchover_leaves_every_pod_healthy(group: Group) -> None:
    with replacing(group) as first:
        target = min({"app-0", "app-1"} - {first})
        group.cluster.kubectl(f"exec app-0 -c quorate -- quorate switchover app --to {target} --yes")
    assert active_pods() == [target]
    for pod in group.cluster.pods("app"):
        group.cluster.kubectl(
            f"exec {pod} -c quorate -- sh -c 'for _ in $(seq 30); do quorate status --check && exit; sleep 1; done; false'"
        )


def test_the_application_is_replaced_when_its_sidecar_dies(group: Group) -> None:
    with replacing(group) as first:
        sidecars = processes(lambda arguments: arguments[-1:] == ["sidecar"])
        os.kill(min(pid for pod, pid in sidecars if pod == first), signal.SIGKILL)


def test_a_power_cut_of_the_active_pods_node(group: Group) -> None:
    with replacing(group) as first:
        node = group.cluster.node_of(first)
        node.power_off()
    node.power_on()
    eventually(lambda: group.ask(first, "/api/v1/status") and all_pods_are_ready(group.cluster), START_LIMIT_S)
    assert active_pods() == [group.leader()] != [first]
