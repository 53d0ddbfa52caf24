"""Tries the application's connection against a real leader and a real candidate, as their witness does."""

import json
import ssl
import threading
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trustme
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.configuration.loader import parse
from agent.decision.preconditions import ClientReport, PreconditionReport
from agent.decision.view import ServiceState
from agent.demo.throwaway_postgres import chown_to_os_user
from agent.preconditions import testing
from agent.preconditions.client import connection
from agent.preconditions.definition import Context
from agent.preconditions.definitions.client import client_connection
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.haproxy import HAProxyServer
from tests.servers.pgbouncer import DATABASE, PgBouncerServer
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster
from tests.servers.postgres_member import standby_of
from tests.servers.redis import RedisServer, replica_of
from tests.unit.agent.reporting.samples import ManualClock, leading_view

pytestmark = pytest.mark.slow

Pair = tuple[PostgresServer, PostgresServer]
WORKS = {"route": "passed", "pg2": "passed"}
UNFIT = {"route": "passed", "pg2": "unfit"}
EXCUSED = {"route": "passed", "pg2": "unknown"}
MISROUTED = {"route": "critical", "pg2": "passed"}
REJECTED = {"route": "critical", "pg2": "unknown"}


class Witness:
    """The heartbeats say that pg1 leads, that pg2 follows it, and that neither has tried the route."""

    def __init__(
        self, engine: str, ports: tuple[int | None, int | None], checks: Mapping[str, object] | None = None, **keys: object
    ) -> None:
        login = {"user": "quorate", "password": PASSWORDS["quorate"]}
        section = {
            "postgres": {"socket_dir": "/none", "monitor": login, "replication": login},
            "redis": {"config_file": "/none/redis.conf"},
            "service": {"runs": "everywhere"},
        }[engine]
        directory = "directory" if engine == "service" else "data_dir"
        members = {name: {"port": port, directory: f"/none/{name}"} for name, port in zip(("pg1", "pg2"), ports, strict=True)}
        document = {
            "coordination": {"local": {"path": "/none/store.db"}},
            "nodes": {name: {"api": f"127.0.0.1:{port}"} for port, name in enumerate(("pg1", "pg2", "edge1"), start=1)},
            "checks": checks or {},
            "groups": {"main": {"engine": engine, "members": members, "witnesses": ["edge1"], engine: section, **keys}},
        }
        self.loop = SimpleNamespace(view=replace(leading_view(), node="edge1"))
        self.clock = ManualClock()
        agent: Any = SimpleNamespace(parts=SimpleNamespace(groups={"main": self.loop}))
        self.tester = testing.Tester(client_connection, Context(parse(json.dumps(document), "f", {}), "edge1", self.clock, "main", agent))
        self.hears("pg1", "pg2", "edge1", preconditions=PreconditionReport(client=ClientReport()))

    def hears(self, *names: str, **heartbeat: Any) -> None:
        view = self.loop.view
        self.loop.view = replace(view, members={**view.members, **{name: replace(view.members[name], **heartbeat) for name in names}})

    async def results(self, after_s: float = 1000, *, counts_at_once: bool = True) -> dict[str, str]:
        self.clock.instant = self.clock.instant.after(after_s)
        self.hears("pg1", "pg2", "edge1", heartbeat_at=self.clock.instant)
        await self.tester.run(counts_at_once=counts_at_once)
        return {
            result.subject: result.state if result.state != "failed" else "unfit" if result.member == "pg2" else result.severity
            for result in self.tester.results
        }


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr("agent.preconditions.client.redis.TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr(testing, "TIMEOUT_S", 2 * WAIT_LIMIT_S)


@pytest.fixture
def pair(postgres_bin: Path) -> Iterator[Pair]:
    with PostgresServer(bin_dir=postgres_bin, settings={"autovacuum": "off"}) as primary:
        copy_new_cluster(primary)
        primary.start()
        primary.psql("CREATE ROLE app LOGIN PASSWORD 'app-secret'; CREATE SEQUENCE ids; CREATE UNLOGGED TABLE cache (id int)")
        primary.psql("GRANT ALL ON ids, cache TO app")
        with standby_of(primary, "pg2") as standby:
            yield primary, standby


def dsn_of(server: PostgresServer) -> str:
    return f"host=127.0.0.1 port={server.port} dbname=postgres user=app password=app-secret"


def witness_of(pair: Pair, parameters: str = "", **keys: object) -> Witness:
    return Witness("postgres", (pair[0].port, pair[1].port), client={"dsn": f"{dsn_of(pair[0])} {parameters}", **keys})


def certificate_for(name: str, authority: trustme.CA, directory: Path) -> str:
    file = directory / "server.pem"
    authority.issue_cert(name).private_key_and_cert_chain_pem.write_to_path(file)
    file.chmod(0o600)
    chown_to_os_user(file)
    return str(file)


def serve_certificate(server: PostgresServer, name: str, authority: trustme.CA) -> None:
    file = certificate_for(name, authority, server.directory)
    server.settings |= {"ssl": "on", "ssl_cert_file": file, "ssl_key_file": file}
    server.write_config()
    server.stop()
    server.start()


@pytest.fixture
def authority(tmp_path: Path) -> trustme.CA:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    return authority


@pytest.mark.extended
async def test_certificate_must_have_the_name_that_clients_verify(pair: Pair, authority: trustme.CA, tmp_path: Path) -> None:
    primary, standby = pair
    serve_certificate(primary, "db.example.test", authority)
    serve_certificate(standby, "pg2.example.test", authority)
    tls = f"host=db.example.test hostaddr=127.0.0.1 sslmode=verify-full sslrootcert={tmp_path}/ca.pem target_session_attrs=read-write"
    witness = witness_of(pair, tls)
    assert await witness.results() == UNFIT
    hosts = f"host=pg2.example.test,db.example.test hostaddr=127.0.0.1,127.0.0.1 port={standby.port},{primary.port}"
    assert await witness_of(pair, f"{tls} {hosts}").results() == WORKS
    with PgBouncerServer(require_part("PgBouncer"), {"pg1": primary.port}) as bouncer:
        file = certificate_for("db.example.test", authority, bouncer.directory)
        bouncer.settings = f"client_tls_sslmode = allow\nclient_tls_cert_file = {file}\nclient_tls_key_file = {file}\n"
        bouncer.start()
        login = f"port={bouncer.port} dbname={DATABASE} user=postgres password={PASSWORDS['postgres']}"
        assert await witness_of(pair, login).results() == EXCUSED, "only PgBouncer knows this database"
        bouncer.console(f'KILL "{DATABASE}"')  # a template must have no other session
        primary.psql(f'CREATE DATABASE "{DATABASE}" TEMPLATE postgres')
        bouncer.console(f'RESUME "{DATABASE}"')
        pooled = witness_of(pair, f"{tls} {login}")
        assert await pooled.results() == EXCUSED
    primary.stop()
    assert (await witness.results())["pg2"] == "unfit", "the leader's heartbeat is still fresh"
    witness.hears("pg1", state=ServiceState.DOWN)
    assert await witness.results() == {"route": "unknown", "pg1": "unknown", "pg2": "unfit"}
    primary.start()
    witness.hears("pg1", state=ServiceState.PRIMARY)
    serve_certificate(standby, "db.example.test", authority)
    assert await witness.results() == WORKS


async def test_warning_at_login_counts_only_if_the_leader_does_not_send_it(pair: Pair) -> None:
    primary, standby = pair
    primary.psql("ALTER ROLE app SET work_mem = '1MB'; ALTER ROLE app SET timezone = 'UTC'")
    assert await witness_of(pair).results() == WORKS
    primary.psql("UPDATE pg_db_role_setting SET setconfig = '{TimeZone=Nowhere/Land}' WHERE setrole = 'app'::regrole")
    eventually(lambda: "Nowhere" in standby.psql("SELECT setconfig FROM pg_db_role_setting"))
    assert await witness_of(pair).results() == WORKS, "both warn"
    primary.psql("UPDATE pg_db_role_setting SET setconfig = '{log_statement_stats=on}' WHERE setrole = 'app'::regrole")
    standby.psql("ALTER SYSTEM SET log_parser_stats = on")  # the two settings exclude each other
    standby.psql("SELECT pg_reload_conf()")
    eventually(
        lambda: standby.psql("SHOW log_parser_stats") == "on" and "stats" in standby.psql("SELECT setconfig FROM pg_db_role_setting")
    )
    witness = witness_of(pair)
    assert await witness.results() == UNFIT
    (sentence,) = (result.sentence for result in witness.tester.results if result.subject == "pg2")
    assert sentence.endswith(
        """(the login gets a warning that the leader does not send: invalid value for parameter "log_statement_stats": 1)"""
    )


async def test_query_is_read_only_and_counts_only_where_a_promotion_would_not_help(pair: Pair) -> None:
    primary, standby = pair
    for query in ("SELECT nextval('ids')", "SELECT 1; COMMIT; SELECT nextval('ids')", "INSERT INTO cache VALUES (1)"):
        assert await witness_of(pair, query=query).results() == REJECTED
    assert primary.psql("SELECT is_called, (SELECT count(*) FROM cache) FROM ids") == "f|0"
    for query in ("SELECT * FROM cache", "SELECT pg_current_wal_lsn();"):
        assert await witness_of(pair, query=query).results() == EXCUSED
    standby.psql("SELECT pg_wal_replay_pause()")
    eventually(lambda: standby.psql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'RecoveryPause'") == "1")
    (primary.data_dir / "words").touch()
    primary.psql("CREATE FUNCTION words() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$SELECT pg_read_file('words')$$")
    witness = witness_of(pair, query="SELECT words()")
    assert await witness.results() == EXCUSED
    standby.psql("SELECT pg_wal_replay_resume()")
    lsn = primary.psql("SELECT pg_current_wal_flush_lsn()")
    eventually(lambda: standby.psql(f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'") == "t")
    assert await witness.results() == UNFIT
    dsn = "host=192.0.2.100 dbname=postgres user=app"
    checks = {"vip": {"type": "postgres", "dsn": dsn, "password": "app-secret", "query": "SELECT length(words())"}}
    checking = Witness("postgres", (primary.port, standby.port), checks, follows_leader=[{"vip": {"address": "192.0.2.100/24"}}])
    assert await checking.results() == {"vip/pg2": "unfit"}
    (standby.data_dir / "words").touch()
    assert await witness.results() == WORKS


@pytest.mark.extended
async def test_database_that_rejects_writes_fails_the_route_but_a_role_may_be_read_only(pair: Pair) -> None:
    witness = witness_of(pair)
    pair[0].psql("ALTER DATABASE postgres SET default_transaction_read_only = on")
    assert (await witness.results())["route"] == "critical"
    assert any("default_transaction_read_only" in result.sentence for result in witness.tester.results)
    pair[0].psql("BEGIN READ WRITE; ALTER ROLE app SET default_transaction_read_only = on; COMMIT")
    assert await witness.results() == WORKS


async def test_route_must_lead_to_the_leader_itself(pair: Pair) -> None:
    primary, standby = pair
    hosts = f"host=127.0.0.1,127.0.0.1 port={standby.port},{primary.port}"
    assert await witness_of(pair, hosts).results() == MISROUTED
    assert (
        await Witness("postgres", (primary.port, standby.port), drills={"client": {"dsn": f"{dsn_of(primary)} {hosts}"}}).results() == WORKS
    )
    standby.psql("SELECT pg_promote()")
    assert await witness_of(pair, f"port={standby.port}").results() == MISROUTED


async def test_file_that_hangs_does_not_stop_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    reading = threading.Event()
    released = threading.Event()

    def hang(_: Path) -> None:
        reading.set()
        released.wait(WAIT_LIMIT_S)
        raise FileNotFoundError

    monkeypatch.setattr("agent.preconditions.client.postgres.open_regular", hang)
    witness = Witness("postgres", (4, 5), client={"dsn": "host=127.0.0.1 port=4 sslrootcert=/none/ca.pem"})
    monkeypatch.setattr(connection, "TIMEOUT_S", 0.01)
    try:
        assert await witness.results() == REJECTED
        assert reading.wait(WAIT_LIMIT_S)
        assert "file system" in witness.tester.results[0].sentence
    finally:
        released.set()


@pytest.fixture
def redis_pair(redis_binary: Path) -> Iterator[tuple[RedisServer, RedisServer]]:
    with RedisServer(redis_binary) as primary, RedisServer(redis_binary, settings=replica_of(primary)) as replica:
        primary.start()
        replica.start()
        eventually(lambda: "master_link_status:up" in replica.do("INFO", "replication"))
        yield primary, replica


async def test_redis_user_must_exist_on_the_candidate(redis_pair: tuple[RedisServer, RedisServer]) -> None:
    primary, replica = redis_pair
    ports = primary.port, replica.port
    client = {"host": "127.0.0.1", "port": primary.port, "user": "app"}
    witness = Witness("redis", ports, client=client)
    check = {"type": "redis", "host": "192.0.2.100", "user": "app", "password": "app-secret", "role": "master", "level": "readiness"}
    checks = {"vip": check, "minor": check | {"severity": "warning"}, "other": check | {"host": "127.0.0.1"}}
    checking = Witness("redis", ports, checks, follows_leader=[{"vip": {"address": "192.0.2.100/24"}}])
    assert await witness.results() == REJECTED
    primary.do("ACL", "SETUSER", "app", "on", "nopass", "+get")
    assert (await witness.results(), await checking.results()) == (UNFIT, {"vip/pg2": "unfit", "minor/pg2": "warning"})
    replica.do("ACL", "SETUSER", "app", "on", "nopass", "+get")
    assert (await witness.results(), await checking.results()) == (WORKS, {"vip/pg2": "passed", "minor/pg2": "passed"})
    assert await Witness("redis", ports, client=client | {"port": replica.port}).results() == MISROUTED
    replica.do("ACL", "DELUSER", "app")
    assert (await witness.results(after_s=110), await witness.results(after_s=11)) == (WORKS, UNFIT), "one login in two minutes"
    replica.do("REPLICAOF", "NO", "ONE")
    assert await Witness("redis", ports, client={"host": "127.0.0.1", "port": replica.port}).results() == MISROUTED


async def test_nodes_try_the_route_in_turn(redis_pair: tuple[RedisServer, RedisServer]) -> None:
    """All three learn of a new leader at the same moment. If they kept in step, a broken route would pass for a whole minute."""
    primary, replica = redis_pair
    witness = Witness("redis", (primary.port, replica.port), client={"host": "127.0.0.1", "port": primary.port, "user": "app"})
    primary.do("ACL", "SETUSER", "app", "on", "nopass", "+get")
    assert (await witness.results())["route"] == "passed"
    assert (await witness.results(after_s=21))["route"] == "passed"
    primary.do("ACL", "DELUSER", "app")
    assert [(await witness.results(after_s=wait_s))["route"] for wait_s in (59, 2)] == ["passed", "critical"]


async def test_proxy_that_also_sends_clients_to_a_replica_fails_every_time(redis_pair: tuple[RedisServer, RedisServer]) -> None:
    primary, replica = redis_pair
    with HAProxyServer(require_part("HAProxy"), {"pg1": primary.port, "pg2": replica.port}) as proxy:
        proxy.start()
        witness = Witness("redis", (primary.port, replica.port), client={"host": "127.0.0.1", "port": proxy.port})
        witness.hears("pg2", preconditions=PreconditionReport(client=ClientReport(epoch=3)))  # it happened to reach the primary
        assert [await witness.results() for _ in range(3)] == [MISROUTED] * 3
        proxy.run_command("disable server app/pg2")
        assert await witness.results() == WORKS


async def test_node_that_cannot_log_in_raises_no_false_alarm(redis_pair: tuple[RedisServer, RedisServer]) -> None:
    ports = redis_pair[0].port, redis_pair[1].port
    witness = Witness("redis", ports, drills={"client": {"host": "127.0.0.1", "port": ports[0], "password_file": "/none/password"}})
    assert await witness.results() == {"route": "warning", "pg2": "unknown"}
    witness.hears("pg2", preconditions=PreconditionReport(client=ClientReport(epoch=3)))
    assert await witness.results() == {"route": "unknown", "pg2": "unknown"}
    assert not any(result.is_pending for result in witness.tester.results)
    witness.hears("pg2", preconditions=PreconditionReport(client=ClientReport(epoch=3, problem="rejected")))
    assert (await witness.results(counts_at_once=False))["route"] == "unknown", "its first failure does not confirm this one"
    assert await witness.results() == REJECTED


async def test_service_gets_the_real_request_and_name(authority: trustme.CA, tmp_path: Path) -> None:
    requests = set()

    async def respond(request: web.BaseRequest) -> web.Response:
        requests.add((request.host, request.path_qs))
        return web.Response()

    leader = RawTestServer(respond)
    candidate = RawTestServer(respond)
    for server, name in ((leader, "localhost"), (candidate, "127.0.0.1")):
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        authority.issue_cert(name).configure_cert(tls)
        await server.start_server(ssl=tls)
    client = {"url": f"https://localhost:{leader.port}/up?q=private", "tls": {"ca": str(tmp_path / "ca.pem")}}
    witness = Witness("service", (leader.port, candidate.port), client=client)
    async with leader, candidate:
        assert await witness.results() == UNFIT
        assert "private" not in repr(witness.tester.results)
        authority.issue_cert("localhost").configure_cert(tls)
        assert await witness.results() == WORKS
        assert requests == {(f"localhost:{leader.port}", "/up?q=private")}
