"""Tests with real Docker that a Compose stack behaves as it did after `init --failover`."""

import json
import subprocess
import sys
from collections.abc import Iterator
from itertools import count

import pytest

from tests.lab.installation.containers.host import DockerHost, docker_host, make_postgres_image
from tests.lab.installation.containers.shop_stack import CLIENT, ShopStack
from tests.lab.network import ROOT
from tests.plugins.left_out import left_out
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1500), pytest.mark.usefixtures("namespaces")]

RELEASE = "8be01954"
ADD_FAILOVER = "quorate init --from compose.yaml --failover db --apply"
NUMBERS = count(1)


@pytest.fixture(scope="module")
def docker() -> Iterator[DockerHost]:
    with docker_host() as host:
        yield host


@pytest.fixture
def stack(docker: DockerHost) -> Iterator[ShopStack]:
    stack = ShopStack(docker, docker.config_dir / f"shop{next(NUMBERS)}")
    yield stack
    report = "docker compose ps -a; docker compose exec -T quorate quorate status; docker compose logs --tail 20 | cut -c -300"
    print(f"outages: {stack.outages_s()}", stack.attempt(report)[1], sep="\n")  # noqa: T201 - shown after a failure
    stack.attempt("docker compose kill; docker compose down -v -t 0")


def switch_over(stack: ShopStack, member: str) -> None:
    stack.shell(f"docker compose exec -T quorate quorate switchover db --to {member} --yes")
    stack.wait_until_healthy()


def test_each_way_of_starting_the_database_starts_the_group(stack: ShopStack) -> None:
    stack.services["db"]["environment"]["PGDATA"] = "/var/lib/postgresql/data/pgdata"
    stack.services["migrate"] = CLIENT | {"command": ["psql", "-Atc", "SELECT pg_is_in_recovery()"], "profiles": ["tools"]}
    stack.start()
    stack.follow("Add failover")
    stack.assert_no_row_is_lost()

    stack.shell("docker compose kill db-1 db-2 backend")
    eventually(lambda: "unhealthy" in stack.shell("docker compose ps --format '{{.Health}}' db"), 120, "the proxy is unhealthy")
    stack.shell("docker compose up -d")
    stack.assert_no_row_is_lost()
    stack.shell("docker compose down; docker compose up -d backend")
    stack.assert_no_row_is_lost()
    stack.wait_until_healthy()
    assert stack.shell("docker compose down; docker compose run --rm -T migrate") == "f"

    stack.shell("docker compose down -v; : > out/rows; docker compose up -d")
    stack.assert_no_row_is_lost()
    assert stack.shell("docker compose exec -T -e PGPASSWORD=example2 backend psql -U app -Atc 'SELECT user' shop") == "app"
    stack.wait_until_healthy()
    stack.follow("Test the failover")
    stack.assert_no_row_is_lost()

    code, output = stack.attempt("docker compose down -v; echo 'SELECT nonsense' > init/2.sql; docker compose up -d")
    assert code != 0, output
    assert 'column "nonsense" does not exist' in stack.shell("docker compose logs db-1")


def test_commands_settings_and_the_own_standby_follow_the_primary(stack: ShopStack) -> None:
    copy = "/var/lib/postgresql/data/copy"
    clone = f"[ -e {copy} ] || pg_basebackup -D {copy} -R -c fast -C -S reports; exec postgres -D {copy} -c max_connections=300"
    standby = {"image": "postgres:15", "user": "postgres", "volumes": ["copy:/var/lib/postgresql/data"], "command": ["bash", "-c", clone]}
    stack.services["standby"] = CLIENT | standby
    stack.docker.shell(f"mkdir -p -m 755 {stack.directory}/init; cd {stack.directory}; umask 022; touch init/0.sh")
    (stack.directory / "init/0.sh").write_text("echo 'host replication all all scram-sha-256' >> $PGDATA/pg_hba.conf")
    stack.start()
    stack.query("SELECT 1", "standby")
    stack.follow("Add failover")
    switch_over(stack, "db-2")

    row = stack.query("INSERT INTO orders VALUES (gen_random_uuid()) RETURNING id")
    assert row in stack.shell("docker compose exec -T db pg_dump -U shop -h localhost")
    assert row in stack.shell("docker compose run --rm -T -e PGPASSWORD=example1 db pg_dump -U shop -h db")
    assert stack.query(f"SELECT id FROM orders WHERE id = '{row}'", "-e PGHOST= standby") == row  # noqa: S608
    assert stack.query("SELECT active FROM pg_replication_slots WHERE slot_name = 'reports'") == "t"

    stack.services["db"]["command"] = "-c max_connections=200 --work-mem=9MB -c shop.region='north east'"
    stack.save()
    stack.shell("docker compose up -d")
    settings = "SELECT current_setting('max_connections'), current_setting('work_mem'), current_setting('shop.region')"
    assert stack.query(settings) == "200|9MB|north east"
    stack.wait_until_healthy()
    status = json.loads(stack.shell("docker compose exec -T quorate quorate status db --output json"))
    assert [member["pending_restart"] for member in status["members"]] == [[], [], []]

    stack.services["db"]["command"] = "postgres -c synchronous_standby_names="
    stack.save()
    stack.shell("docker compose up -d --no-deps db-1")
    eventually(lambda: "the command sets synchronous_standby_names" in stack.shell("docker compose logs db-1"), 60, "db-1 refuses it")
    stack.assert_no_row_is_lost()


def test_agent_is_independent_of_its_server(stack: ShopStack) -> None:
    stack.services["db"] |= {"cpus": 1, "read_only": True, "tmpfs": ["/var/run/postgresql"], "security_opt": ["no-new-privileges:true"]}
    stack.start()
    stack.follow("Add failover")
    started = stack.query("SELECT pg_postmaster_start_time()")
    assert stack.query("SELECT substring(pg_read_file('/proc/self/status', 0, 4000) FROM 'CapPrm:.(\\w+)')") == "0" * 16
    count_authorities = "import ssl; print(len(ssl.create_default_context().get_ca_certs()))"
    assert int(stack.shell(f"docker compose exec -T db-1 /opt/quorate/bin/python3 -c '{count_authorities}'")) > 100
    find_agent = "docker top $(docker compose ps -q db-1) -ww -o pid,ni,args | awk '$NF == \"agent\" && /python/ {print $1, $2}'"
    pid, niceness = stack.shell(find_agent).split()
    assert niceness == "-20"
    session = "docker compose exec -T backend psql -Atc 'SELECT pg_sleep(8), 1'"
    assert stack.shell(f"{session} & sleep 2; kill -9 {pid}; wait $!") == "|1"
    assert stack.shell(find_agent).split()[0] != pid
    stack.wait_until_healthy()

    storm = (
        "echo 'SELECT count(*) FROM generate_series(1, 1000000) WHERE random() < 0;' | PGCONNECT_TIMEOUT=60 pgbench -n -c 100 -T 25 -f -"
    )
    stack.shell(f'docker compose exec -T backend sh -c "{storm}"')
    stack.assert_no_row_is_lost()
    assert stack.query("SELECT pg_postmaster_start_time()") == started
    assert "service.suspended" not in stack.shell("docker compose logs db-1")


def test_writes_resume_without_a_command(stack: ShopStack) -> None:
    stack.start()
    stack.follow("Add failover")
    for _ in range(10):
        stack.docker.restart_docker()
        stack.assert_no_row_is_lost()
        stack.wait_until_healthy()

    stack.docker.host.crash()
    stack.docker.host.boot()
    stack.docker.host.namespaces.ip("addr flush dev eth0")
    stack.docker.start_docker()
    stack.assert_no_row_is_lost()
    stack.wait_until_healthy()

    for _ in range(2):
        stack.shell(f"kill -9 $(docker inspect -f '{{{{.State.Pid}}}}' $(docker compose ps -q {stack.leader()}))")
        stack.assert_no_row_is_lost()
        stack.wait_until_healthy()

    # Like an image updater, this replaces each container on its own.
    stack.shell("printf 'FROM postgres:15\\nENV UPDATED=yes' | docker build -q -t postgres:15 -")
    stack.shell("for service in db-1 db-2 db; do docker compose up -d --no-deps $service; done")
    stack.assert_no_row_is_lost()
    stack.wait_until_healthy()
    assert stack.shell("docker compose exec -T db-2 printenv UPDATED") == "yes"


def test_other_port_and_a_user_in_a_secret_are_found_and_roles_are_repaired(stack: ShopStack) -> None:
    database = stack.services["db"]
    database |= {"command": "postgres -p 5433", "healthcheck": {"test": "pg_isready -h 127.0.0.1 -p 5433", "interval": "2s"}}
    stack.services["backend"]["environment"] = CLIENT["environment"] | {"PGPORT": "5433"}
    stack.start()
    database["environment"] = {"POSTGRES_USER_FILE": "/tmp/user", "POSTGRES_PASSWORD": "example1"}
    database["entrypoint"] = ["sh", "-c", 'echo shop > /tmp/user; exec docker-entrypoint.sh "$$@"', "-"]
    stack.save()
    stack.shell("docker compose up -d")
    stack.follow("Add failover")
    stack.shell("docker compose exec -T backend psql -c \"ALTER ROLE quorate_replication PASSWORD 'from a dump'\"")
    stack.shell("quorate init --from compose.yaml --apply; docker compose restart db-2")
    stack.wait_until_healthy()
    switch_over(stack, "db-2")
    stack.assert_no_row_is_lost()


def test_newest_image_with_its_own_entry_point(stack: ShopStack) -> None:
    image = make_postgres_image(stack.docker, 18)
    prepare = 'echo prepared > /tmp/note && export REGION=east && exec docker-entrypoint.sh \\"$@\\"'
    stack.docker.shell(f"mkdir -p {stack.directory}/db")
    (stack.directory / "db/Dockerfile").write_text(f'FROM {image}\nENTRYPOINT ["sh", "-c", "{prepare}", "-"]\nCMD ["postgres", "-N", "77"]')
    database = stack.services["db"]
    database |= {"image": "shop-database", "build": "db", "volumes": ["data:/var/lib/postgresql", database["volumes"][1]]}
    del database["command"]
    stack.start()
    stack.follow("Add failover")
    stack.follow("Test the failover")
    stack.assert_no_row_is_lost()
    assert stack.query("SELECT current_setting('max_connections'), pg_read_file('/tmp/note')") == "77|prepared"
    assert stack.query("CREATE TEMP TABLE t (line text); COPY t FROM PROGRAM 'printenv REGION'; TABLE t") == "east"
    stack.follow("Remove failover")
    stack.assert_no_row_is_lost()
    assert stack.query("SHOW data_directory") == "/var/lib/postgresql/18/docker"


def test_oldest_image_in_a_directory_keeps_every_row_after_down_with_volumes(stack: ShopStack) -> None:
    database = stack.services["db"]
    database |= {"image": make_postgres_image(stack.docker, 13), "user": "65534:100", "cap_drop": ["ALL"]}
    database["volumes"][0] = "./pgdata:/var/lib/postgresql/data"
    stack.docker.shell(f"install -d -o 65534 {stack.directory}/pgdata")
    stack.start()
    stack.follow("Add failover")
    stack.shell("docker compose stop db-1")
    stack.assert_no_row_is_lost()  # the directory lacks these rows
    stack.shell("docker compose down -v; docker compose up -d")
    stack.assert_no_row_is_lost()
    stack.wait_until_healthy()
    stack.follow("Remove failover")
    stack.assert_no_row_is_lost()


def test_server_that_cannot_become_a_group_keeps_serving(stack: ShopStack) -> None:
    stack.start()
    started = stack.query("SELECT pg_postmaster_start_time()")
    stack.shell("docker compose exec -T db mv /etc/debian_version /etc/alpine-release")
    assert stack.attempt(ADD_FAILOVER)[0] == 1
    assert not (stack.directory / "quorate").exists()

    stack.shell("docker compose exec -T db touch /etc/debian_version")
    stack.services["db"]["command"] = "postgres -c max_conections=10"
    stack.save()
    code, output = stack.attempt(ADD_FAILOVER)
    assert (code, "max_conections" in output) == (1, True), output
    assert stack.query("SELECT pg_postmaster_start_time(), to_regrole('quorate')") == f"{started}|"

    stack.services["db"]["command"] = "postgres"
    stack.save()
    code, output = stack.attempt(f"QUORATE_CONSUL_IMAGE=python {ADD_FAILOVER}")
    assert code == 1, output
    stack.assert_no_row_is_lost()
    assert stack.query("SHOW data_directory") == "/var/lib/postgresql/data"


def test_group_of_the_last_release_is_upgraded_and_removed_with_every_row(stack: ShopStack) -> None:
    released = stack.docker.config_dir / "released"
    archive = subprocess.run(["/usr/bin/env", "git", "archive", RELEASE], check=False, capture_output=True, cwd=ROOT, timeout=120)
    if archive.returncode:
        left_out("an earlier release, needed to test an upgrade", "use a clone with the full history: git fetch --unshallow")
    released.mkdir(exist_ok=True)
    subprocess.run(["/usr/bin/env", "tar", "-x"], input=archive.stdout, check=True, cwd=released, timeout=120)
    (released / "requirements.lock").write_bytes((ROOT / "requirements.lock").read_bytes())  # the lab has only these wheels
    stack.start()
    stack.shell(f"PYTHONPATH={released} {sys.executable} -P -m agent {ADD_FAILOVER.partition(' ')[2]}; docker compose up -d")
    stack.wait_until_healthy()
    switch_over(stack, "db-2")
    stack.shell("quorate init --from compose.yaml && docker compose up -d quorate && docker compose up -d")
    stack.wait_until_healthy()
    stack.assert_no_row_is_lost()
    stack.follow("Remove failover")
    stack.assert_no_row_is_lost()
    assert stack.query("SELECT current_setting('data_directory'), count(*) FROM pg_replication_slots") == "/var/lib/postgresql/data|0"
