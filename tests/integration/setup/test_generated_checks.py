"""Tests that the checks which `quorate init` generates detect common failures of real servers, using its credentials."""

import asyncio
import contextlib
import json
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest

from agent.cli.main import run
from agent.configuration.loader import load
from agent.monitoring.catalogue import catalogue_of
from agent.setup import detect_postgres, detect_redis, neighbours
from agent.setup.compose.catalogue import draft_checks
from agent.setup.compose.project import read_project
from checks.base import Check, Result, RunLog
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.postgres import PASSWORDS, oldest_and_newest
from tests.servers.postgres_member import new_server, standby_of
from tests.servers.redis import RedisServer, replica_of
from tests.servers.sentinel import SentinelServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def init(file: Path, *args: object) -> Callable[..., None]:
    """Run init on the node `one`. Return a function that waits until a check reports the given status and cause."""
    assert run(["init", "--yes", "--node", "one", "--address", "127.0.0.1", "--output", str(file), *map(str, args)]) == 0
    return expectation(file)


def expectation(file: Path) -> Callable[..., None]:
    configuration = load(file, {})

    async def probe(name: str) -> Result:
        (node,) = configuration.checks[name].on or ()
        (scheduled,) = catalogue_of(configuration, node, frozenset({name}))
        assert isinstance(scheduled.check, Check)
        try:
            return await scheduled.check.probe(30, RunLog())
        finally:
            await scheduled.check.close()

    def expect(name: str, status: str, cause: str = "") -> None:
        def matches() -> bool:
            result = asyncio.run(probe(name))
            print(name, result.status, result.sentence)  # noqa: T201 - shown if the test fails
            return result.status == status and (not cause or cause in result.causes)

        eventually(matches, what=f"{name} is {status} {cause}")

    return expect


def test_generated_checks_detect_postgres_failures(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(new_server(oldest_and_newest()[-1]))
        primary.start()
        primary.psql("DROP OWNED BY quorate; DROP ROLE quorate")
        (tmp_path / "replication.password").write_text(PASSWORDS["replicator"])
        (tmp_path / "rewind.password").write_text(PASSWORDS["quorate_rewind"])
        init(tmp_path / "quorate.yaml", "--port", primary.port, "--apply")
        standby = stack.enter_context(standby_of(primary, "two"))
        primary.wait_streaming()
        (answers := tmp_path / "answers.yaml").write_text(
            f"groups: {{pg-main: {{members: {{two: {{port: {standby.port}, data_dir: {standby.data_dir}}}}}}}}}"
        )
        expect = init(tmp_path / "quorate.yaml", "--port", primary.port, "--answers", answers)
        for name in ("one-pg-main-alive", "one-pg-main-deep", "two-pg-main-alive", "two-pg-main-deep"):
            expect(name, "healthy")

        password = (tmp_path / "monitor.password").read_text().strip()
        with contextlib.ExitStack() as clients:
            with contextlib.suppress(psycopg.OperationalError):
                for _ in range(200):
                    dsn = f"host=127.0.0.1 port={primary.port} user=quorate dbname=postgres"
                    clients.enter_context(psycopg.connect(dsn, password=password))
            expect("one-pg-main-deep", "unhealthy", "connections_exhausted")

        expect("one-pg-main-deep", "healthy")

        standby.psql("SELECT pg_wal_replay_pause()")
        expect("two-pg-main-deep", "degraded", "replay_paused")

        standby.psql("SELECT pg_wal_replay_resume()")
        expect("one-pg-main-deep", "healthy")
        standby.psql("SELECT pg_promote()")
        expect("one-pg-main-deep", "degraded", "too_few_standbys")
        expect("two-pg-main-deep", "degraded", "too_few_standbys")

        standby.stop()
        expect("two-pg-main-alive", "unhealthy", "connection_refused")

        (tmp_path / "monitor.password").write_text("wrong")
        expect("one-pg-main-deep", "unknown", "authentication_failed")


@pytest.mark.parametrize(
    ("image", "failure"), [("postgres", ("degraded", "replication_broken")), ("bitnami/postgresql", ("unhealthy", "unexpected_content"))]
)
@pytest.mark.usefixtures("compose")
def test_check_of_a_stacks_own_standby_detects_that_replication_has_stopped(tmp_path: Path, image: str, failure: tuple[str, str]) -> None:
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(new_server(oldest_and_newest()[-1]))
        primary.start()
        primary.psql(f"CREATE ROLE shop LOGIN PASSWORD 'secret' {'SUPERUSER' if image == 'postgres' else ''}")  # as each image creates it
        standby = stack.enter_context(standby_of(primary, "copy"))
        services = {
            "db": {"image": image, "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "secret"}},
            "copy": {"image": image, "command": f"sh -c 'pg_basebackup -h db -R; exec postgres -p {standby.port}'"},
        }
        (tmp_path / "compose.yaml").write_text(json.dumps({"services": services}))
        draft = draft_checks(read_project([tmp_path / "compose.yaml"]))
        check = draft.checks["copy"] | {"on": ["one"]}
        check["dsn"] = check["dsn"].replace("host=copy", "host=127.0.0.1")
        check["password"] = draft.passwords[Path(check.pop("password_file")).name]
        (tmp_path / "quorate.yaml").write_text(json.dumps({"nodes": {"one": {}}, "checks": {"copy": check}}))
        expect = expectation(tmp_path / "quorate.yaml")
        expect("copy", "healthy")

        for statement in ("ALTER SYSTEM SET primary_slot_name = 'lost'", "SELECT pg_reload_conf()"):  # as after a failover
            standby.psql(statement)
        expect("copy", *failure)
        primary.psql("SELECT pg_create_physical_replication_slot('lost')")
        expect("copy", "healthy")
        standby.psql("SELECT pg_promote()")
        expect("copy", "unhealthy", "wrong_role")


def test_generated_checks_detect_redis_failures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = require_part("Redis")
    monkeypatch.setenv("REDISCLI_AUTH", "hunter2")
    with (
        RedisServer(program, password="hunter2") as master,
        RedisServer(program, password="hunter2", settings=replica_of(master)) as replica,
    ):
        master.start()
        replica.start()
        eventually(lambda: "slave0" in master.do("INFO", "replication"))
        (answers := tmp_path / "answers.yaml").write_text(
            f"groups: {{redis-main: {{members: {{one-2: {{data_dir: {replica.directory}}}}}}}}}"
        )
        expect = init(tmp_path / "quorate.yaml", "--port", master.port, "--answers", answers)
        checks = load(tmp_path / "quorate.yaml", {}).checks
        deep = {getattr(check.options, "port", 0): name for name, check in checks.items() if name.endswith("-deep")}
        expect(deep[master.port], "healthy")
        expect(deep[replica.port], "healthy")
        master.do("CONFIG", "SET", "maxmemory", "1")
        expect(deep[master.port], "unhealthy", "out_of_memory")
        master.do("CONFIG", "SET", "maxmemory", "0")
        expect(deep[master.port], "healthy")
        replica.do("REPLICAOF", "NO", "ONE")
        expect(deep[master.port], "degraded", "too_few_standbys")
        (tmp_path / "redis.password").write_text("wrong")
        expect(deep[master.port], "unknown", "authentication_failed")


def test_checks_are_generated_for_a_sentinel_its_master_and_another_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = require_part("Redis")
    find_all = detect_redis.running_redis
    with RedisServer(program, password="hunter2") as master, SentinelServer(program, master, 1) as sentinel, RedisServer(program) as other:
        for server in (master, sentinel, other):
            server.start()
        sentinel.do("SENTINEL", "SET", "mymaster", "auth-pass", "hunter2")
        test_servers = tuple(server for server in find_all() if server.port in (master.port, sentinel.port, other.port))
        for target in ("agent.setup.assembly.running_redis", "agent.setup.detect_redis.running_redis"):
            monkeypatch.setattr(target, lambda: test_servers)
        monkeypatch.setattr(detect_postgres, "running_postgres", tuple)
        monkeypatch.setattr(neighbours, "running_poolers", tuple)
        expect = init(tmp_path / "quorate.yaml")
        checks = load(tmp_path / "quorate.yaml", {}).checks
        (group,) = load(tmp_path / "quorate.yaml", {}).groups
        for name in (f"one-{group}-deep", f"{group}-sentinel1-alive", f"one-redis-{other.port}-deep"):
            expect(name, "healthy")
        expect(f"{group}-sentinel1-deep", "degraded", "failover_impossible")  # it has no replica to promote
        assert {check.extra_values["path"] for check in checks.values() if check.type == "storage"} == {
            str(master.directory),
            str(other.directory),
        }


def test_redis_in_a_container_is_not_taken_for_one_of_this_host() -> None:
    program = require_part("Redis")
    with RedisServer(program) as own, RedisServer(program) as contained:
        own.start()
        socket_options = ("--port", str(contained.port), "--unixsocket", contained.socket)
        contained.run("unshare", "--map-root-user", "--net", program, "--dir", contained.directory, *socket_options)
        eventually(lambda: contained.raw_reply("PING"))
        assert {server.port for server in detect_redis.running_redis()} & {own.port, contained.port} == {own.port}
