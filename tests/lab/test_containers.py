"""Tests docs/containers.md: the image builds, and both compose.yaml and the pods of config/kubernetes start and fail over."""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest
from pytest_docker.plugin import get_docker_services

from tests.lab.containers import pods
from tests.lab.containers.host import DockerHost, docker_host
from tests.lab.containers.rollout import make_rollout_images
from tests.lab.debian.manual import script_of
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.walk, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]


@dataclass
class Client:
    """Writes through the proxy, and remembers what was acknowledged."""

    docker: DockerHost
    psql: str
    acknowledged: set[str] = field(default_factory=set)

    def ask(self, statement: str) -> str:
        return until(self.docker, f"{self.psql} -qAtc {shlex.quote(statement)}")

    def write(self, not_on: str = "0.0.0.0") -> str:  # noqa: S104 - matches no server
        """Insert a row as soon as the primary is not at `not_on`, and return the primary's address."""
        table = "CREATE TABLE IF NOT EXISTS orders (id uuid)"
        row = f"INSERT INTO orders SELECT gen_random_uuid() WHERE inet_server_addr() <> '{not_on}' RETURNING id, inet_server_addr()"
        identity, address = self.ask(f"{table}; {row}").split("|")
        self.acknowledged.add(identity)
        assert self.acknowledged <= set(self.ask("TABLE orders").split())
        return address

    def wait_until_whole(self, sidecar: str) -> None:
        self.ask("SELECT 'both' FROM pg_stat_replication WHERE state = 'streaming' AND application_name ~ '^quorate/' HAVING count(*) = 2")
        until(self.docker, f"docker exec {sidecar} quorate status --check")


def until(docker: DockerHost, script: str) -> str:
    """Repeat the script until it succeeds and prints something, and return that output."""

    def said() -> str:
        done = docker.attempt(script)
        if done.returncode == 0 and done.stdout.strip():
            return done.stdout.strip()
        time.sleep(1)
        return ""

    return eventually(said, 240, script)


@pytest.fixture(scope="module")
def docker() -> Iterator[DockerHost]:
    with docker_host() as host:
        yield host


def stack(docker: DockerHost, file: str, name: str) -> Iterator[None]:
    with get_docker_services(shlex.join(docker.entered("docker", "compose")), file, name, "up -d", "down -v -t 0"):
        yield
        print(docker.attempt(f"docker compose -p {name} logs --tail 15").stdout)  # noqa: T201 - shown when the test has failed


@pytest.fixture
def compose(docker: DockerHost) -> Iterator[Client]:
    for _ in stack(docker, "compose.yaml", "quorate"):
        docker.shell(script_of("Compose", "containers.md"))
        password = docker.shell("docker compose exec -T quorate1 cat /etc/quorate/secrets/admin.password")
        yield Client(docker, f"timeout 20 psql postgresql://postgres:{password}@127.0.0.1:15432")


def test_the_stack_fails_over_and_loses_nothing(docker: DockerHost, compose: Client) -> None:
    first = compose.write()
    assert first == "192.0.2.11"
    assert "postgres" in docker.shell("docker top quorate-pg1-1 -o pid,comm").split(), "Postgres runs in its own container"
    status = json.loads(docker.shell("docker compose exec -T quorate1 quorate status --output json"))
    assert status["groups"][0]["fences"]["standing"] == ["kernel", "seal", "watchdog"]
    assert docker.shell("docker exec quorate-pg1-1 ps -o uid= -C quorate,python3").split() == ["999"] * 3, "agent, watchdog, check worker"
    docker.shell(script_of("Test a failover", "containers.md"))
    compose.write(not_on=first)
    compose.wait_until_whole("quorate-quorate1-1")
    until(docker, "docker inspect -f '{{.State.Health.Status}}' quorate-quorate2-1 | grep -x healthy")


def test_each_part_of_the_stack_may_end(docker: DockerHost, compose: Client) -> None:
    leader = compose.write()
    life = compose.ask("SELECT pg_postmaster_start_time()")
    docker.shell("docker exec quorate-pg1-1 pkill -9 -x quorate")  # kill only the agent
    until(docker, "docker exec quorate-quorate1-1 quorate-container health /groups/pg-main/leader && echo leads")
    assert compose.ask("SELECT pg_postmaster_start_time()") == life

    docker.shell("docker compose kill quorate1")
    until(docker, "docker exec quorate-pg1-1 pgrep -x postgres > /dev/null || echo none")
    leader = compose.write(not_on=leader)
    until(docker, "curl -s 127.0.0.1:9093/api/v2/alerts | grep QuorateAgentDown")
    taken = "/^alertmanager_notification_requests_.*webhook/ {n += /failed/ ? -$2 : $2} END {if (n > 0) print n}"
    until(docker, f"curl -s 127.0.0.1:9093/metrics | awk '{taken}'")

    # Recreate the member that initialised the database.
    docker.shell("docker compose rm -fs quorate1 pg1; docker volume rm quorate_pg1; docker compose up -d")
    compose.wait_until_whole("quorate-quorate1-1")
    for service in ("quorate", "pg"):
        docker.shell(f"docker compose stop {service}{leader[-1]}")
        before = leader
        leader = compose.write(not_on=leader)
        last_entry = f"docker compose exec -T quorate{leader[-1]} quorate history pg-main | tail -n 1"
        until(docker, f"{last_entry} | grep -E 'on pg{before[-1]}|pg{before[-1]} released'")
        docker.shell("docker compose up -d")
        compose.wait_until_whole("quorate-quorate1-1")

    docker.shell("docker compose stop")
    assert docker.shell("docker inspect -f '{{.State.ExitCode}}' quorate-{pg,quorate}{1,2,3}-1").split() == ["0"] * 6, (
        "every container stopped cleanly"
    )
    docker.shell("docker compose down; docker compose up -d")
    compose.write()


@pytest.fixture
def cluster(docker: DockerHost) -> Iterator[Client]:
    folder = docker.settings / "pods"
    (folder / "secrets").mkdir(parents=True)
    docker.shell(f"docker compose build; docker run --rm --user 0 -v {folder}/secrets:/secrets quorate:local secrets /secrets")
    (folder / "pods.json").write_text(json.dumps(pods.compose_file(folder)))
    password = (folder / "secrets" / "admin.password").read_text().strip()
    for _ in stack(docker, str(folder / "pods.json"), "pods"):
        yield Client(docker, f"docker exec pods-consul-0-1 timeout 20 psql postgresql://postgres:{password}@pg-main")


def test_the_pods_fail_over_and_lose_nothing(docker: DockerHost, cluster: Client) -> None:
    first = cluster.write()
    cluster.wait_until_whole("pods-pg-1-quorate-1")
    docker.shell("docker kill pods-pg-0-1")
    cluster.write(not_on=first)
    # Occupy the old address, so that the pod gets a new one.
    docker.shell(f"docker run -d --rm --name stranger --network pods_default --ip {first} servers sleep 1h")
    docker.shell(f"docker compose -f {docker.settings}/pods/pods.json up -d")
    cluster.wait_until_whole("pods-pg-0-quorate-1")
    until(docker, "docker inspect -f '{{.State.Health.Status}}' pods-pg-0-quorate-1 | grep -x healthy")
    docker.shell("docker kill stranger")


def test_the_rollout_example_deploys_a_good_version_and_rolls_a_bad_one_back(docker: DockerHost) -> None:
    make_rollout_images(docker)
    folder = docker.settings / "shop"
    docker.shell(f"cp -r config/examples/rollout {folder}; sed -i 's/hold: 1m/hold: 2s, drain: 2s/' {folder}/quorate.yaml")
    there = f"cd {folder}; PATH={require_part('jq').parent}:$PATH"
    clients = f"curl -s --rate 50/s -w ' %{{http_code}}\\n' 'http://127.0.0.1:8000/[1-999999]' > {folder}/answers"

    def deploy(image: str) -> tuple[int, set[str]]:
        """Deploy the image. Return the exit code, and the responses that clients received meanwhile."""
        done = docker.attempt(f"{there}; {clients} & trap 'kill $!' EXIT; sh deploy.sh {image}")
        print(done.stdout, done.stderr)  # noqa: T201 - shown when the test has failed
        return done.returncode, set((folder / "answers").read_text(encoding="utf-8").splitlines()[:-1])

    try:
        docker.shell(f"{there}; docker compose up -d")
        assert until(docker, "curl -sf http://127.0.0.1:8000/") == "1.0"
        assert deploy("shop:1.1") == (0, {"1.0 200", "1.1 200"})
        assert deploy("shop:1.2") == (1, {"1.1 200", "1.2 500"})
        docker.shell(f"{there}; docker compose down -t 0; docker compose up -d")
        assert until(docker, "curl -sf http://127.0.0.1:8000/") == "1.1"
        docker.shell(f"{there}; docker compose kill green")
        assert until(docker, f"{there}; docker compose exec -T quorate quorate traffic shop | grep -o OUTAGE") == "OUTAGE"
    finally:
        docker.attempt(f"{there}; docker compose down -v -t 0")
