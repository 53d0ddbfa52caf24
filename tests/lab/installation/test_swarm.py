"""Follows docs/compose.md on a real Swarm of two hosts."""

import json
import shutil
import sys

import pytest

from tests.lab.installation.containers.host import DockerHost, docker_engine, make_images, retry_until_output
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


def form_swarm(manager: DockerHost, worker: DockerHost) -> None:
    pool = "--default-addr-pool 203.0.113.128/25 --default-addr-pool-mask-length 27"
    manager.shell(f"docker swarm init --advertise-addr {manager.host.address} {pool}")
    worker.shell(f"docker swarm join --token {manager.shell('docker swarm join-token -q worker')} {manager.host.address}:2377")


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
        form_swarm(manager, worker)
        common = "--detach --no-resolve-image --no-healthcheck --stop-grace-period 1s --entrypoint sleep"
        for name, options in SERVICES.items():
            manager.shell(f"docker service create --name shop_{name} {common} {options} {IMAGE} {0 if '-job' in options else 9000}")
        directory = shutil.copytree(ROOT / "config/examples/swarm", manager.config_dir / "swarm")
        with (directory / "quorate.yaml").open("a") as file:
            file.writelines(f"  {name}: {{type: docker, swarm_service: shop_{name}}}\n" for name in SERVICES if name != "web")
        manager.shell(f"cd {directory}; export QUORATE_IMAGE={IMAGE}\n{manual_script('Monitor a Swarm', 'compose.md')}")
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


def test_replicas_are_counted_from_the_tasks() -> None:
    with Network() as network, docker_engine(network, "manager", 11) as manager, docker_engine(network, "worker", 12) as worker:
        for host in (manager, worker):
            host.shell(
                f"tar -ch /bin/sh /bin/sleep $(ldd /bin/sh /bin/sleep | grep -o '/[^ ]*\\.so[^ ]*' | sort -u) | docker import - {IMAGE}"
            )
        form_swarm(manager, worker)
        node = worker.shell("docker info -f {{.Swarm.NodeID}}")
        gives_up = (
            "--mode global --restart-max-attempts 1 --restart-delay 1s -e NODE={{.Node.ID}}",
            f"test $NODE != {node} && exec sleep 900",
        )
        services = {
            "proxy": gives_up,
            "logs": gives_up,
            "prune": ("--mode global-job --restart-condition none -e NODE={{.Node.ID}}", f"test $NODE != {node}"),
            "job": ("--mode replicated-job --replicas 2 -e SLOT={{.Task.Slot}}", "test $SLOT = 1 || exec sleep 900"),
            "web": ("--replicas 2 --replicas-max-per-node 1", "exec sleep 900"),
        }
        file = network.directory / "quorate.yaml"
        file.write_text(json.dumps({"checks": {name: {"type": "docker", "swarm_service": name} for name in services}}))
        for name, (options, script) in services.items():
            manager.shell(
                f"docker service create -d --no-resolve-image --stop-grace-period 1s --name {name} {options} {IMAGE} sh -c '{script}'"
            )

        def expect_reports(**expected: str) -> None:
            seen = {}

            def is_reached() -> bool:
                seen.update(
                    {name: manager.try_shell(f"{sys.executable} -m agent check {name} --config {file}").stdout for name in expected}
                )
                return all(text in seen[name] for name, text in expected.items())

            try:
                eventually(is_reached, 60)
            finally:
                assert all(text in seen[name] for name, text in expected.items()), "".join(seen.values())

        for name in ("proxy", "logs"):
            retry_until_output(manager, f"test $(docker service ps {name} | grep -c Failed) -ge 2 && echo Swarm has given up")
        retry_until_output(manager, "docker service ps job | grep Complete && docker service ps prune | grep Failed")
        expect_reports(web="2 of 2 replicas")
        manager.shell("docker pause $(docker ps -qf name=web)")
        expect_reports(
            proxy="1 of 2 replicas of proxy are ready: task: non-zero exit (1)",
            prune="0 of 1 replicas",
            job="1 of 1 replicas",
            web="1 of 2 replicas of web are ready: a container is paused",
        )
        manager.shell("docker unpause $(docker ps -qf name=web)")
        worker.shell("docker pause $(docker ps -qf name=web)")
        expect_reports(web="2 of 2 replicas")  # a manager cannot see this, as the manual says
        worker.shell("docker unpause $(docker ps -qf name=web)")

        manager.shell("docker service update -d --no-resolve-image --constraint-add node.role==manager proxy")
        expect_reports(proxy="1 of 1 replicas", logs="1 of 2 replicas")
        manager.shell(f"docker node update --availability drain {node}")
        expect_reports(logs="1 of 1 replicas", prune="job prune has completed")
