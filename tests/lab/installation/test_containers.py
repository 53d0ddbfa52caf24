"""Tests docs/compose.md: the image builds, and compose.yaml starts and fails over."""

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial

import pytest
from pytest_docker.plugin import get_docker_services

from tests.lab.installation.containers.coordinator import assert_requires_the_certificate
from tests.lab.installation.containers.host import DockerHost, docker_host, retry_until_output
from tests.lab.installation.containers.rollout import make_rollout_images
from tests.lab.installation.debian.manual import manual_script
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]


@dataclass
class Client:
    """Writes through the proxy, and remembers what was acknowledged."""

    docker: DockerHost
    psql: str
    acknowledged: set[str] = field(default_factory=set)

    def query(self, statement: str) -> str:
        return retry_until_output(self.docker, f"{self.psql} -qAtc {shlex.quote(statement)}")

    def write(self, not_on: str = "0.0.0.0") -> str:  # noqa: S104 - matches no server
        """Insert a row once the primary's address differs from `not_on`, and return that address."""
        table = "CREATE TABLE IF NOT EXISTS orders (id uuid)"
        row = f"INSERT INTO orders SELECT gen_random_uuid() WHERE inet_server_addr() <> '{not_on}' RETURNING id, inet_server_addr()"
        row_id, address = self.query(f"{table}; {row}").split("|")
        self.acknowledged.add(row_id)
        assert self.acknowledged <= set(self.query("TABLE orders").split())
        return address

    def wait_until_healthy(self, container: str) -> None:
        self.query(
            "SELECT 'both' FROM pg_stat_replication WHERE state = 'streaming' AND application_name ~ '^quorate/' HAVING count(*) = 2"
        )
        retry_until_output(self.docker, f"docker exec {container} quorate status --check")


@pytest.fixture(scope="module")
def docker() -> Iterator[DockerHost]:
    with docker_host() as host:
        yield host


def compose_stack(docker: DockerHost, file: str, name: str) -> Iterator[None]:
    with get_docker_services(shlex.join(docker.wrap_command("docker", "compose")), file, name, "up -d", "down -v -t 0"):
        yield
        print(docker.try_shell(f"docker compose -p {name} logs --tail 15").stdout)  # noqa: T201 - shown when the test has failed


@pytest.fixture
def compose(docker: DockerHost) -> Iterator[Client]:
    for _ in compose_stack(docker, "compose.yaml", "quorate"):
        docker.shell(manual_script("The example stack", "compose.md"))
        password = docker.shell("docker compose exec -T pg1 cat /etc/quorate/secrets/admin.password")
        yield Client(docker, f"timeout 20 psql postgresql://postgres:{password}@127.0.0.1:15432")


def test_compose_stack_fails_over_without_losing_a_write(docker: DockerHost, compose: Client) -> None:
    first = compose.write()
    assert first == "192.0.2.11"
    status = json.loads(docker.shell("docker compose exec -T pg1 quorate status --output json"))
    assert status["groups"][0]["fences"]["standing"] == ["kernel", "seal", "watchdog"]
    processes = docker.shell("docker top quorate-pg1-1 -ww -o pid,uid,args | grep python3")
    owners = [line.split()[1] for line in processes.splitlines()]
    assert owners == ["999"] * 4, f"expected the agent, the watchdog, the check worker and its supervisor:\n{processes}"
    secrets = docker.shell("docker volume inspect -f '{{.Mountpoint}}' quorate_secrets")
    assert_requires_the_certificate(docker, "consul", "quorate-consul1-1", f"{secrets}/coordinator-client.pem")
    readable = "docker compose exec -T consul1 find /etc/consul.d -type f -readable ! -name '.*' -printf '%f\\n' | sort"
    assert docker.shell(readable).split() == ["alerts.token", "consul-gossip.hcl", "coordinator-ca.pem", "coordinator-server.pem"]
    docker.shell(manual_script("Fail over the example", "compose.md"))
    compose.write(not_on=first)
    compose.wait_until_healthy("quorate-pg1-1")
    retry_until_output(docker, "docker inspect -f '{{.State.Health.Status}}' quorate-pg2-1 | grep -x healthy")


def last_change_of_leader(docker: DockerHost, before: str, after: str) -> str:
    """Return the reason for the last change of leader in the history, or "" unless it was between the members with these addresses."""
    output = docker.shell(f"docker compose exec -T pg{after[-1]} quorate history pg-main --output json")
    last = [entry for entry in json.loads(output)["history"]["pg-main"] if entry["reason"] != "back"][-1]
    return last["reason"] if (last["previous_leader"], last["leader"]) == (f"pg{before[-1]}", f"pg{after[-1]}") else ""


def test_stack_survives_the_loss_of_each_container(docker: DockerHost, compose: Client) -> None:
    leader = compose.write()
    docker.shell("docker compose kill pg1")
    leader = compose.write(not_on=leader)
    retry_until_output(docker, "curl -s 127.0.0.1:9093/api/v2/alerts | grep QuorateAgentDown")
    count_delivered = "/^alertmanager_notification_requests_.*webhook/ {n += /failed/ ? -$2 : $2} END {if (n > 0) print n}"
    retry_until_output(docker, f"curl -s 127.0.0.1:9093/metrics | awk '{count_delivered}'")

    # Recreate the member that initialised the database.
    docker.shell("docker compose rm -fs pg1; docker volume rm quorate_pg1; docker compose up -d")
    compose.wait_until_healthy("quorate-pg1-1")
    docker.shell(f"docker compose stop pg{leader[-1]}")
    successor = compose.write(not_on=leader)
    assert eventually(partial(last_change_of_leader, docker, leader, successor)) == "switchover"
    docker.shell("docker compose up -d")
    compose.wait_until_healthy("quorate-pg1-1")

    docker.shell("docker compose stop")
    assert docker.shell("docker inspect -f '{{.State.ExitCode}}' quorate-pg{1,2,3}-1").split() == ["0"] * 3, (
        "every container stopped cleanly"
    )
    docker.shell("docker compose down; docker compose up -d")
    compose.write()


def test_the_rollout_example_deploys_a_good_version_and_rolls_a_bad_one_back(docker: DockerHost) -> None:
    docker.shell("docker build -q --build-arg PYTHON_IMAGE -t quorate:local .")
    make_rollout_images(docker)
    directory = docker.config_dir / "shop"
    docker.shell(f"cp -r config/examples/rollout {directory}; sed -i 's/hold: 1m/hold: 2s, drain: 2s/' {directory}/quorate.yaml")
    setup = f"cd {directory}; PATH={require_part('jq').parent}:$PATH"
    clients = f"curl -s --rate 50/s -w ' %{{http_code}}\\n' 'http://127.0.0.1:8000/[1-999999]' > {directory}/answers"

    def deploy(*images: str) -> tuple[list[int], set[str]]:
        """Start a deployment of each image, half a second apart. Return the exit codes, and the responses that clients received."""
        starts = "".join(
            f"(sh deploy.sh {image} && echo 0 || echo $?) | tail -1 > {number}.code & pids+=($!); sleep 0.5; "
            for number, image in enumerate(images)
        )
        result = docker.try_shell(f"{setup}; {clients} & client=$!; trap 'kill $client' EXIT; {starts}wait ${{pids[@]}}")
        print(result.stdout, result.stderr)  # noqa: T201 - shown when the test has failed
        codes = [int((directory / f"{number}.code").read_text(encoding="ascii")) for number in range(len(images))]
        return codes, set((directory / "answers").read_text().splitlines()[:-1])

    try:
        docker.shell(f"{setup}; docker compose up -d")
        assert retry_until_output(docker, "curl -sf http://127.0.0.1:8000/") == "1.0"
        assert deploy("shop:1.1") == ([0], {"1.0 200", "1.1 200"})
        assert deploy("shop:1.2") == ([1], {"1.1 200", "1.2 500"})
        assert deploy("traefik/whoami:latest", "shop:1.1") == ([0, 0], {"1.0 200", "1.1 200"})
        docker.shell(f"{setup}; docker compose down -t 0; docker compose up -d")
        assert retry_until_output(docker, "curl -sf http://127.0.0.1:8000/") == "1.1"
        docker.shell(f"{setup}; docker compose kill green")
        assert retry_until_output(docker, f"{setup}; docker compose exec -T quorate quorate traffic shop | grep -o OUTAGE") == "OUTAGE"
    finally:
        docker.try_shell(f"{setup}; docker compose down -v -t 0")
