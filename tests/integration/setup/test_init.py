"""Tests that `quorate init` next to a real primary writes a correct configuration and creates roles that can log in."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from agent.configuration.engine_section import postgres_of, redis_of
from agent.configuration.loader import load
from agent.coordination.heartbeat import Heartbeat, encode_heartbeat
from agent.decision.ownership import Credential
from agent.decision.view import MemberView, ServiceState
from agent.engines.instances import login_of
from agent.toolkit.instant import Instant
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.etcd import etcd_cluster
from tests.servers.postgres import PASSWORDS, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server
from tests.servers.redis import RedisServer, replica_of
from tests.servers.sentinel import SentinelServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(
    params=[*(pytest.param(version, marks=pytest.mark.extended) for version in oldest_and_newest()[:-1]), *oldest_and_newest()[-1:]]
)
def primary(request: pytest.FixtureRequest) -> Iterator[PostgresServer]:
    with new_server(request.param) as server:
        server.start()
        yield server


def init(*args: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "agent", "init", *map(str, args), "--yes"]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=120)


def test_running_primary_is_detected_and_prepared(primary: PostgresServer, tmp_path: Path) -> None:
    output = tmp_path / "etc" / "quorate.yaml"
    args = ("--data-dir", primary.data_dir, "--node", "pg1", "--address", "127.0.0.1", "--member", "pg2=192.0.2.12", "--output", output)
    primary.psql("DROP OWNED BY quorate; DROP ROLE quorate; ALTER ROLE quorate_rewind PASSWORD NULL")
    stored = primary.psql("SELECT array_agg(rolpassword ORDER BY rolname) FROM pg_authid")
    refused = init(*args, "--apply")
    assert refused.returncode == 1
    assert "role replicator already has a different password" in refused.stderr
    assert primary.psql("SELECT array_agg(rolpassword ORDER BY rolname) FROM pg_authid") == stored
    output.with_name("replication.password").write_text(PASSWORDS["replicator"])
    result = init(*args, "--apply")
    assert result.returncode == 0, result.stderr
    configuration = load(output, {})
    section = configuration.groups["pg-main"].postgres
    assert section is not None
    assert section.extra_values["port"] == primary.port
    assert [*configuration.groups["pg-main"].members] == ["pg1", "pg2"]
    for role in ("monitor", "replication", "rewind"):
        login = section.extra_values[role]
        password = Path(login["password_file"]).read_text().strip()  # type: ignore[index, call-overload, arg-type]
        extra = {"replication": "true"} if role == "replication" else {}
        user = login["user"]  # type: ignore[index, call-overload]
        with psycopg.connect(host="127.0.0.1", port=primary.port, dbname="postgres", user=user, password=password, **extra) as connection:
            assert connection.pgconn.used_password
    before = output.read_text()
    again = init(*args, "--apply")
    assert again.returncode == 0, again.stderr
    assert output.read_text() == before
    assert not [*output.parent.glob("quorate.yaml.*")], "nothing changed, so no backup file was made"


@pytest.mark.parametrize("primary", oldest_and_newest()[-1:], indirect=True)
def test_init_without_apply_only_prints_the_required_changes(primary: PostgresServer, tmp_path: Path) -> None:
    rules = Path(primary.psql("SHOW hba_file")).read_text()
    result = init("--data-dir", primary.data_dir, "--node", "pg1", "--address", "127.0.0.1", "--output", tmp_path / "quorate.yaml")
    assert result.returncode == 0, result.stderr
    assert 'CREATE ROLE "quorate" LOGIN PASSWORD' in result.stdout
    assert (tmp_path / "monitor.password").read_text().strip() not in result.stdout
    assert postgres_of(load(tmp_path / "quorate.yaml", {}).groups["pg-main"], "pg1").admit_nodes
    assert Path(primary.psql("SHOW hba_file")).read_text() == rules
    assert tmp_path.stat().st_uid == os.geteuid(), "an existing directory keeps its owner"


@pytest.mark.parametrize("primary", oldest_and_newest()[-1:], indirect=True)
def test_init_sets_sync_durability_for_a_primary_with_synchronous_standbys(primary: PostgresServer, tmp_path: Path) -> None:
    primary.psql("ALTER SYSTEM SET synchronous_standby_names = 'pg2'")
    primary.psql("SELECT pg_reload_conf()")
    eventually(lambda: primary.psql("SHOW synchronous_standby_names") == "pg2")
    source = tmp_path / "repmgr.conf"
    output = tmp_path / "quorate.yaml"
    source.write_text(f"node_name=pg1\nconninfo='host=127.0.0.1 sslmode=require'\ndata_directory='{primary.data_dir}'\n")
    for args in (("--data-dir", primary.data_dir, "--address", "127.0.0.1"), ("--from", source)):
        result = init(*args, "--node", "pg1", "--output", output)
        (group,) = load(output, {}).groups.values()
        assert (result.returncode, group.durability) == (0, "sync")
    assert 'hostssl  replication  "replicator"' in result.stdout


def test_init_decodes_a_password_that_sentinel_escaped_in_its_config_file(tmp_path: Path) -> None:
    program = require_part("Redis")
    password = "Grün-Secret"
    with RedisServer(program) as master, SentinelServer(program, master, 1, password=password) as sentinel:
        master.start()
        sentinel.start()
        source = sentinel.directory / "sentinel.conf"
        eventually(lambda: "Gr\\xc3\\xbcn" in source.read_text())
        result = init("--from", source, "--output", tmp_path / "quorate.yaml")
    assert (result.returncode, (tmp_path / "sentinel.password").read_text()) == (0, f"{password}\n")


@pytest.mark.parametrize("part", ["Redis", "Valkey"])
def test_master_and_sentinel_are_detected_and_a_replica_is_refused(part: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = require_part(part)
    output = tmp_path / "etc" / "quorate.yaml"
    answers = tmp_path / "answers.yaml"
    answers.write_text("state_dir: /srv/quorate")
    args = ("--node", "one", "--address", "192.0.2.11", "--output", output, "--answers", answers, "--port")
    with (
        RedisServer(program, password="hunter2") as master,
        RedisServer(program, password="hunter2", settings=replica_of(master) | {"replica-announce-ip": "192.0.2.12"}) as replica,
    ):
        master.start()
        replica.start()
        eventually(lambda: "slave0" in master.do("INFO", "replication"))
        assert "set REDISCLI_AUTH" in init(*args, master.port).stderr
        monkeypatch.setenv("REDISCLI_AUTH", "hunter2")
        assert "is a replica of 127.0.0.1" in init(*args, replica.port).stderr
        assert not output.parent.exists()
        result = init(*args, master.port)
    assert result.returncode == 0, result.stderr
    group = load(output, {}).groups["redis-main"]
    assert {name: redis_of(group, name).port for name in group.members} == {"one": master.port, "redis-192-0-2-12": replica.port}
    assert (redis_of(group, "one").data_dir, redis_of(group, "one").socket) == (master.directory, master.socket)
    assert login_of(redis_of(group, "one").replication).password == "hunter2"
    monkeypatch.delenv("REDISCLI_AUTH")
    with RedisServer(program) as master, SentinelServer(program, master, 1) as sentinel:
        master.start()
        sentinel.start()
        result = init("--node", "one", "--output", output, "--port", sentinel.port)
    assert result.returncode == 0, result.stderr
    (group,) = load(output, {}).groups.values()
    assert (group.engine, [*group.members]) == ("sentinel", ["one"])
    assert f"127.0.0.1:{sentinel.port}" in output.read_text()


def drop_roles(primary: PostgresServer, directory: Path) -> tuple[object, ...]:
    """Drop quorate's roles, and return the arguments of `init`."""
    primary.psql("DROP OWNED BY quorate_rewind; DROP ROLE quorate, replicator, quorate_rewind")
    return ("--data-dir", primary.data_dir, "--node", "pg1", "--address", "127.0.0.1", "--output", directory / "quorate.yaml")


@pytest.mark.parametrize("options", [("--apply",), ()])
def test_no_password_reaches_the_server_log(primary: PostgresServer, tmp_path: Path, options: tuple[str, ...]) -> None:
    primary.psql("ALTER ROLE postgres SET log_min_duration_statement = 0")
    result = init(*drop_roles(primary, tmp_path), *options)
    assert result.returncode == 0, result.stderr
    for line in result.stdout.splitlines():
        if line.startswith("  CREATE ROLE"):
            primary.psql(line)
    passwords = {file.stem: file.read_text().strip() for file in tmp_path.glob("*.password")}
    log = primary.log_file.read_text()
    assert log.count("CREATE ROLE") == len(passwords) == 3
    assert [password for password in passwords.values() if password in log] == []
    with psycopg.connect(
        host="127.0.0.1", port=primary.port, dbname="postgres", user="quorate", password=passwords["monitor"]
    ) as connection:
        assert connection.pgconn.used_password


def test_copy_of_another_installations_file_is_reported(primary: PostgresServer, tmp_path: Path) -> None:
    with etcd_cluster(servers=1) as etcd:
        arguments = (*drop_roles(primary, tmp_path), "--member", "pg2=192.0.2.12", "--etcd", etcd.servers[0].url, "--apply")
        assert init(*arguments).returncode == 0
        assert init(*arguments).returncode == 0
        prefix = load(tmp_path / "quorate.yaml", {}).coordination.etcd.prefix
        member = MemberView("pg1", Instant(0, 0), "run", ServiceState.PRIMARY)
        heartbeat = Heartbeat(1, member, host="production", credential=Credential("X", "there", ("there",), ("key",)))
        etcd.etcdctl("put", f"{prefix}/pg-main/members/pg1", encode_heartbeat(heartbeat).decode())
        result = init(*arguments)
    assert result.returncode == 1
    assert "pg-main belongs to another installation, which runs on production. Set another `prefix`" in result.stderr


def test_apply_fails_until_the_roles_can_log_in(primary: PostgresServer, tmp_path: Path) -> None:
    arguments = drop_roles(primary, tmp_path)
    primary.psql("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
    assert init(*arguments, "--apply").returncode == 1
    primary.psql("GRANT CONNECT ON DATABASE postgres TO quorate, quorate_rewind")
    assert init(*arguments, "--apply").returncode == 0
