"""Follows docs/compose.md on a real Swarm of two hosts."""

from __future__ import annotations

import json
import shutil

import pytest

from tests.lab.installation.containers.host import DockerHost, docker_engine, make_images
from tests.lab.installation.debian.manual import manual_script
from tests.lab.network import ROOT, Network
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

IMAGE = "127.0.0.1:5000/quorate:local"
"""Swarm always tries to pull, so the name is that of a closed port."""
SERVICES = {
    "web": "--replicas 2 --replicas-max-per-node 1",
    "db": "--constraint node.role==worker",
    "job": "--mode replicated-job --replicas 2 --max-concurrent 1 --constraint node.role==manager",
    "prune": "--mode global-job",
    "proxy": "--mode global",
    "worker": "--constraint node.role==manager --restart-delay 100ms",
    "api": "--constraint node.role==manager --update-order start-first",
}


def expect(manager: DockerHost, **problems: str) -> None:
    expected = {name: problems.get(name, "healthy") for name in SERVICES}
    seen = {}

    def is_reached() -> bool:
        result = manager.try_shell(
            f"sleep 1; curl -fs -u any:$(cat {manager.config_dir}/swarm/operator.token) 127.0.0.1:8480/api/v1/checks"
        )
        seen.update({check["name"]: " ".join((check["status"], *check["causes"])) for check in json.loads(result.stdout or "[]")})
        return seen == expected

    try:
        eventually(is_reached, 180)
    finally:
        assert seen == expected, manager.try_shell("docker stack ps --no-trunc quorate; timeout 5 docker service logs quorate_quorate")


def test_shipped_stack_reports_what_serves() -> None:
    with Network() as network, docker_engine(network, "manager", 11) as manager, docker_engine(network, "worker", 12) as worker:
        make_images(manager)
        archive = network.directory / "image.tar"
        manager.shell(f"docker build -q --build-arg PYTHON_IMAGE -t {IMAGE} .; docker save -o {archive} {IMAGE}")
        worker.shell(f"docker load -i {archive}; rm {archive}")
        pool = "--default-addr-pool 203.0.113.128/25 --default-addr-pool-mask-length 27"
        manager.shell(f"docker swarm init --advertise-addr {manager.host.address} {pool}")
        worker.shell(f"docker swarm join --token {manager.shell('docker swarm join-token -q worker')} {manager.host.address}:2377")
        common = "--detach --no-resolve-image --no-healthcheck --stop-grace-period 1s --entrypoint sleep"
        for name, options in SERVICES.items():
            manager.shell(f"docker service create --name shop_{name} {common} {options} {IMAGE} {0 if '-job' in options else 9000}")
        directory = shutil.copytree(ROOT / "config/examples/swarm", manager.config_dir / "swarm")
        with (directory / "quorate.yaml").open("a") as file:
            file.writelines(f"  {name}: {{type: docker, swarm_service: shop_{name}}}\n" for name in SERVICES if name != "web")
        manager.shell(f"cd {directory}; export QUORATE_IMAGE={IMAGE}\n{manual_script('Swarm', 'compose.md')}")
        expect(manager)
        manager.shell("docker exec $(docker ps -qf name=quorate_quorate) quorate status --check")

        update = "docker service update --detach --no-resolve-image"
        manager.shell(f"{update} --args 8 --update-failure-action continue shop_worker")
        manager.shell(f"{update} --entrypoint /missing --restart-condition none shop_api")
        expect(manager, worker="unhealthy crash_loop", api="degraded update_paused")
        manager.shell(f"{update} --args 9000 shop_worker; docker service rollback --detach shop_api")
        expect(manager)

        worker.host.namespaces.ip("link set eth0 down")
        expect(manager, web="degraded too_few_replicas", db="unhealthy too_few_replicas")
        worker.host.namespaces.ip("link set eth0 up")
        expect(manager)
