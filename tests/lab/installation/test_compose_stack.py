"""Follows docs/compose.md with real Docker: an existing stack is monitored, its Postgres becomes a group, and goes back again."""

import datetime as dt
import json
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import pytest
import trustme

from tests.lab.installation.containers.coordinator import assert_requires_the_certificate
from tests.lab.installation.containers.host import DockerHost, docker_host, retry_until_output
from tests.lab.installation.containers.rollout import make_rollout_images
from tests.lab.installation.containers.shop_stack import stack_script
from tests.lab.installation.debian.manual import manual_script
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1500), pytest.mark.usefixtures("namespaces")]

FILES = Path(__file__).with_name("containers") / "stack"
SERVICES = ("worker", "sentinel", "redis", "db", "backend", "proxy")
CERTIFICATE = "shop-example-test-certificate"
PSQL = 'PGPASSWORD="it\'s \\$ecret" PGCONNECT_TIMEOUT=2 psql -h 127.0.0.1 -U shop -qAtc'


@dataclass
class Stack:
    docker: DockerHost
    directory: Path

    def script(self, script: str) -> str:
        return stack_script(self.directory, f"WEBHOOK=http://198.51.100.1:9000/\n{script}")

    def shell(self, script: str) -> str:
        return self.docker.shell(self.script(script))

    def follow(self, heading: str) -> None:
        self.shell(manual_script(heading, "compose.md"))

    def statuses(self) -> dict[str, str]:
        """Return the status of each check, as the web UI gets it."""
        result = self.docker.try_shell(self.script("curl -fs -u any:$(cat quorate/secrets/read.token) localhost:8480/api/v1/checks"))
        return {check["name"]: check["status"] for check in json.loads(result.stdout or "[]")}

    def notified(self, level: str) -> set[str]:
        """Return the subjects of the problems of this level that the webhook has received."""
        lines = (self.directory / "pages").read_text().splitlines()
        notices = [notice for line in lines for notice in json.loads(line)["notices"] if notice["event"] == "check.changed"]
        return {notice["subject"] for notice in notices if notice["level"] == level and notice["stage"] != "over"}

    def recorded_s(self, until: dt.datetime) -> float:
        """Return the length of the history of the check `redis`."""
        period = f"{until - dt.timedelta(days=1):%FT%TZ}..{until:%FT%TZ}"
        report = retry_until_output(self.docker, self.script(f"docker compose exec -T quorate quorate uptime redis -p {period} -o json"))
        return json.loads(report)["subjects"][0]["available_s"]

    def write_certificate(self, days_left: int) -> None:
        expires_at = dt.datetime.now(dt.UTC) + dt.timedelta(days=days_left)
        certificate = trustme.CA().issue_cert("shop.example.test", not_before=expires_at - dt.timedelta(days=90), not_after=expires_at)
        directory = self.directory / "tls"
        directory.mkdir(exist_ok=True)
        certificate.private_key_and_cert_chain_pem.write_to_path(directory / "shop.pem")
        (directory / "tls.yaml").write_text("tls: {certificates: [{certFile: /tls/shop.pem, keyFile: /tls/shop.pem}]}")


@pytest.fixture(scope="module")
def stack() -> Iterator[Stack]:
    with docker_host(in_memory=True) as docker:
        make_rollout_images(docker)
        docker.shell("docker tag debian-tree redis:7")
        stack = Stack(docker, docker.config_dir / "shop")
        stack.directory.mkdir()
        shutil.copy(FILES / "compose.yaml", stack.directory)
        (stack.directory / "pages").touch()
        stack.write_certificate(days_left=60)
        docker.host.start_unit(
            "webhook", [sys.executable, str(FILES / "webhook.py"), str(stack.directory / "pages"), "198.51.100.1"], stack.directory / "log"
        )
        stack.shell("docker compose up -d")
        stack.follow("Monitor the stack")
        yield stack
        print(docker.try_shell(stack.script("docker compose ps -a; docker compose logs --tail 25")).stdout)  # noqa: T201 - shown after a failure


def test_each_ordinary_outage_notifies_with_the_name_of_its_check(stack: Stack) -> None:
    # The stack's Redis has no replica, so its Sentinel cannot fail over.
    expected = dict.fromkeys((*SERVICES, "shop-route", CERTIFICATE, "docker-disk"), "healthy") | {"sentinel": "degraded"}
    eventually(lambda: stack.statuses() == expected, 180, "all checks have their status")
    assert (stack.directory / "compose.yaml").read_bytes() == (FILES / "compose.yaml").read_bytes()
    stack.follow("Get paged")
    eventually(lambda: stack.statuses() == expected, 180, "the agent has restarted")
    assert stack.notified("bad") == set()

    stack.write_certificate(days_left=-1)
    stack.shell("docker compose restart proxy; docker compose exec -T worker touch /tmp/poison")
    stack.shell("mount -o remount,size=$(($(df -B1 --output=used ../data | tail -1) * 100 / 94)) ../data")  # Docker's disk
    eventually(lambda: "docker-disk" in stack.notified("fair") and len(stack.notified("bad")) >= 2, 360, "the webhook has all three")
    assert stack.notified("bad") == {CERTIFICATE, "worker"}
    outages = json.loads(stack.shell("docker compose exec -T quorate quorate uptime --outages -o json"))["outages"]
    assert {(CERTIFICATE, "certificate_expired"), ("worker", "crash_loop")} <= {(row["name"], row["cause"]) for row in outages}

    stack.write_certificate(days_left=60)
    stack.shell("mount -o remount,size=50% ../data; docker compose restart proxy; docker compose up -d --force-recreate worker")
    eventually(lambda: stack.statuses() == expected, 360, "all three are repaired")
    (stack.directory / "pages").write_text("")
    stack.shell(f"docker compose kill {' '.join(SERVICES)}")
    eventually(lambda: stack.notified("bad") == set(SERVICES), 180, "each service has paged")
    stack.shell("docker compose up -d")


@pytest.mark.parametrize("coordinator", ["consul", "etcd"])
def test_database_is_adopted_fails_over_and_goes_back_with_every_row(stack: Stack, coordinator: str) -> None:
    retry_until_output(stack.docker, f"{PSQL} 'CREATE TABLE IF NOT EXISTS orders (id uuid); SELECT 1'")
    insert = f"{PSQL} 'INSERT INTO orders VALUES (gen_random_uuid()) RETURNING id, extract(epoch FROM now())'"  # noqa: S608
    writer = f"while :; do row=$({insert} 2> /dev/null) && echo $row; sleep 0.2; done"
    rows = stack.directory / f"rows.{coordinator}"
    stack.docker.host.start_unit("writer", ["bash", "-c", writer], rows)

    def assert_no_row_is_lost() -> None:
        count = len(rows.read_text().splitlines())
        eventually(lambda: len(rows.read_text().splitlines()) > count + 1, 180, "the client writes again")
        acknowledged = dict(line.split("|") for line in rows.read_text().splitlines())
        assert acknowledged.keys() <= set(stack.shell(f"{PSQL} 'TABLE orders'").split())
        assert stack.shell(f"{PSQL} 'SHOW max_connections' -c 'SHOW shop.region'").split() == ["150", "east"]
        times = [float(time) for time in acknowledged.values()]
        print("outages:", [round(later - earlier, 1) for earlier, later in pairwise(times) if later - earlier > 2])  # noqa: T201

    assert_no_row_is_lost()
    backend = stack.shell("docker compose ps -q backend")
    eventually(lambda: stack.recorded_s(dt.datetime.now(dt.UTC)) > 10)
    until_now = dt.datetime.now(dt.UTC)
    recorded_s = stack.recorded_s(until_now)
    option = "" if coordinator == "consul" else f" --coordinator {coordinator}"
    stack.shell(manual_script("Add failover", "compose.md").replace("--apply", f"--apply{option}"))
    server = stack.shell(f"docker compose ps -q quorate-{coordinator}1")
    assert_requires_the_certificate(stack.docker, coordinator, server, f"{stack.directory}/quorate/secrets/coordinator-client.pem")
    assert_no_row_is_lost()
    assert stack.shell("docker compose ps -q backend") == backend
    assert stack.recorded_s(until_now) == pytest.approx(recorded_s, abs=1)
    until_now = dt.datetime.now(dt.UTC)
    recorded_s = stack.recorded_s(until_now)
    stack.follow("Test the failover")
    assert_no_row_is_lost()
    advice = stack.shell(manual_script("Remove failover", "compose.md")).splitlines()[-1]
    stack.shell(advice[advice.index("docker volume rm") :])
    assert_no_row_is_lost()
    slots = "SELECT count(*) FROM pg_replication_slots"
    assert stack.shell(f"{PSQL} '{slots}' -c 'SHOW data_directory'").split() == [
        "0",
        "/var/lib/postgresql/data",
    ]
    eventually(lambda: stack.statuses().get("db") == "healthy", 180, "the sidecar monitors the single server")
    assert stack.recorded_s(until_now) == pytest.approx(recorded_s, abs=1)
