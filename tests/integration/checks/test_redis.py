"""Tests of the redis check with real servers: master and replica, passwords, TLS, and their failures."""

import socket
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from checks.base import Level, Result, RunLog, Status
from checks.redis.check import RedisCheck, RedisOptions
from checks.redis.facts import RedisFacts, Role
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.redis import RedisServer, replica_of

PASSWORD = "hunter2"
TIMEOUT_S = 5.0


@pytest.fixture(scope="session")
def server_binary() -> Path:
    return require_part("Redis")


@pytest.fixture(scope="module")
def pair(server_binary: Path) -> Iterator[tuple[RedisServer, RedisServer]]:
    """Provide a password-protected master and a connected replica. Tests must not change them."""
    with RedisServer(server_binary, password=PASSWORD) as master:
        master.start()
        with RedisServer(server_binary, password=PASSWORD, settings=replica_of(master)) as replica:
            replica.start()
            eventually(lambda: "master_link_status:up" in replica.do("INFO", "replication"))
            eventually(lambda: "state=online" in master.do("INFO", "replication"))
            yield master, replica


@pytest.fixture
def standalone(server_binary: Path) -> Iterator[RedisServer]:
    """Provide a master without a password, for this test alone."""
    with RedisServer(server_binary, settings={"enable-protected-configs": "yes"}) as server:
        server.start()
        yield server


async def probe(server: RedisServer, level: Level = Level.LIVENESS, timeout_s: float = TIMEOUT_S, **options: object) -> Result:
    """Run the check once, by default with the server's password."""
    settings = {
        "host": "127.0.0.1",
        "port": server.port,
        "slow_after": "60s",
        **({"password": server.password} if server.password else {}),
        **options,
    }
    check = RedisCheck(level, RedisOptions.model_validate({key: value for key, value in settings.items() if value is not None}))
    result = await check.probe(timeout_s, RunLog())
    await check.close()
    assert PASSWORD not in repr(result)
    return result


def facts_of(result: Result) -> RedisFacts:
    assert isinstance(result.facts, RedisFacts), result
    return result.facts


# ------------------------------------------------------------------ healthy servers


@pytest.mark.parametrize("level", list(Level))
async def test_a_healthy_pair_is_healthy_at_every_level(pair: tuple[RedisServer, RedisServer], level: Level) -> None:
    for server, role in zip(pair, ("master", "replica"), strict=True):
        result = await probe(server, level, role=role, min_replicas=1, write_key="quorate:check")
        assert result.status is Status.HEALTHY, result
        assert result.sentence.startswith(f"Redis at 127.0.0.1:{server.port} ")


async def test_master_and_replica_report_consistent_replication_state(pair: tuple[RedisServer, RedisServer]) -> None:
    master, replica = pair
    master_facts = facts_of(await probe(master, Level.DEEP))
    replica_facts = facts_of(await probe(replica, Level.DEEP))
    assert (master_facts.role, replica_facts.role) == (Role.MASTER, Role.REPLICA)
    assert master_facts.replication_id == replica_facts.replication_id
    [replica_info] = master_facts.replicas
    assert (replica_info.address, replica_info.is_online) == (f"127.0.0.1:{replica.port}", True)
    assert replica_facts.link is not None
    assert (replica_facts.link.port, replica_facts.link.is_up, replica_facts.link.down_s) == (master.port, True, None)
    assert f"redis_version:{master_facts.version}\r\n" in master.do("INFO", "server")


async def test_write_key_is_written_only_on_a_master_and_expires(pair: tuple[RedisServer, RedisServer]) -> None:
    master, replica = pair
    master.do("DEL", "own:key")
    assert (await probe(replica, Level.DEEP, write_key="own:key")).status is Status.HEALTHY
    assert master.do("EXISTS", "own:key") == ":0\r\n"
    assert (await probe(master, Level.DEEP, write_key="own:key")).status is Status.HEALTHY
    assert 0 < int(master.do("TTL", "own:key")[1:]) <= 60


async def test_check_connects_by_url_unix_socket_or_host_name(standalone: RedisServer) -> None:
    assert (await probe(standalone, url=f"redis://127.0.0.1:{standalone.port}/3", host=None, port=None)).status is Status.HEALTHY
    local = await probe(standalone, Level.DEEP, url=f"unix://{standalone.socket}", host=None, port=None)
    assert (local.status, local.sentence.startswith(f"Redis at {standalone.socket}")) == (Status.HEALTHY, True)
    assert (await probe(standalone, host="localhost")).status is Status.HEALTHY


async def test_no_connection_is_left_behind(standalone: RedisServer) -> None:
    for level in Level:
        await probe(standalone, level)
    await eventually_async(lambda: standalone.do("CLIENT", "LIST", "TYPE", "normal").count(" addr=") == 1)


# ------------------------------------------------------------------ failures of the server


async def test_wrong_role_is_unhealthy_and_too_few_replicas_is_degraded(
    pair: tuple[RedisServer, RedisServer], standalone: RedisServer
) -> None:
    result = await probe(pair[0], Level.READINESS, role="replica")
    assert (result.status, result.sentence.endswith("is a primary (expected role: replica)")) == (Status.UNHEALTHY, True)
    assert (await probe(pair[1], Level.DEEP, role="master")).status is Status.UNHEALTHY
    no_replicas = await probe(standalone, Level.READINESS, min_replicas=2)
    assert (no_replicas.status, no_replicas.sentence.endswith("0 replicas online (min_replicas: 2)")) == (Status.DEGRADED, True)


async def test_replica_without_its_master_reports_how_long_the_link_is_down(server_binary: Path) -> None:
    with RedisServer(server_binary) as master, RedisServer(server_binary, settings=replica_of(master)) as replica:
        replica.start()
        never_connected = await probe(replica, Level.READINESS)
        master.start()
        eventually(lambda: "master_link_status:up" in replica.do("INFO", "replication"))
        master.kill()
        eventually(lambda: "master_link_status:down" in replica.do("INFO", "replication"))
        down = await probe(replica, Level.READINESS, role="replica")
        stale = await probe(replica)
        replica.do("CONFIG", "SET", "replica-serve-stale-data", "no")
        refusing = await probe(replica)
    assert (never_connected.status, f"never connected to its primary 127.0.0.1:{master.port}" in never_connected.sentence) == (
        Status.UNHEALTHY,
        True,
    )
    assert down.status is Status.UNHEALTHY
    assert f"its link to its primary 127.0.0.1:{master.port} has been down for " in down.sentence
    assert stale.status is Status.HEALTHY
    assert (refusing.status, refusing.sentence.endswith("its link to the primary is down")) == (Status.DEGRADED, True)


async def test_replication_lag_is_reported_on_the_master(server_binary: Path) -> None:
    with RedisServer(server_binary) as master, RedisServer(server_binary, settings=replica_of(master)) as replica:
        master.start()
        replica.start()
        eventually(lambda: "state=online" in master.do("INFO", "replication"))
        replica.freeze()
        for number in range(4):
            master.do("SET", f"k{number}", "x" * 20_000)
        behind = await probe(master, Level.DEEP, max_lag="64kB")
        assert (behind.status, "(max_lag: 62.5 KiB)" in behind.sentence) == (Status.DEGRADED, True)

        async def is_reported() -> bool:
            return "no acknowledgement for" in (await probe(master, Level.DEEP, silent_after="1s")).sentence

        await eventually_async(is_reported)


async def test_full_memory_is_unhealthy_unless_keys_can_be_evicted(standalone: RedisServer) -> None:
    standalone.do("CONFIG", "SET", "maxmemory", "1000")
    full = await probe(standalone, Level.DEEP)
    refused = await probe(standalone, Level.DEEP, write_key="k")
    standalone.do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    cache = await probe(standalone, Level.DEEP)
    assert [(result.status, result.causes) for result in (full, refused)] == [(Status.UNHEALTHY, ("out_of_memory",))] * 2
    assert cache.status is Status.HEALTHY


async def test_failed_snapshot_that_blocks_writes_is_reported(standalone: RedisServer) -> None:
    standalone.do("CONFIG", "SET", "save", "3600 1")
    standalone.do("SET", "k", "v")
    (standalone.directory / "gone").mkdir()
    standalone.do("CONFIG", "SET", "dir", str(standalone.directory / "gone"))
    (standalone.directory / "gone").rmdir()
    standalone.raw_reply("BGSAVE")
    eventually(lambda: "rdb_last_bgsave_status:err" in standalone.do("INFO", "persistence"))
    alive = await probe(standalone)
    deep = await probe(standalone, Level.DEEP)
    assert (alive.status, alive.sentence.endswith("rejects writes: it cannot save its data to disk")) == (Status.DEGRADED, True)
    assert (deep.status, deep.causes) == (Status.UNHEALTHY, ("persistence_failed",))
    assert "rejects writes: it cannot save its data to disk; the RDB snapshot could not be written to disk" in deep.sentence


async def test_server_loading_its_dataset_is_unhealthy(server_binary: Path) -> None:
    with RedisServer(server_binary) as server:
        server.start()
        server.do("EVAL", "for i = 1, 20000 do redis.call('SET', 'k' .. i, 'xxxxxxxxxx') end", "0")
        server.do("SAVE")
        server.kill()
        server.settings |= {"key-load-delay": "10000", "loading-process-events-interval-bytes": "1024"}
        server.start()
        assert server.raw_reply("PING", "") != "+PONG\r\n"
        liveness = await probe(server)
        readiness = await probe(server, Level.READINESS)
    for result in (liveness, readiness):
        assert (result.status, "is loading its dataset" in result.sentence) == (Status.UNHEALTHY, True)


async def test_server_without_free_connections_is_unhealthy(server_binary: Path) -> None:
    with RedisServer(server_binary, settings={"maxclients": "1"}) as server:
        server.start()
        with socket.create_connection(("127.0.0.1", server.port)) as client:
            client.sendall(b"PING\r\n")
            assert client.recv(100).startswith(b"+PONG")
            result = await probe(server)
    assert (result.status, result.sentence.endswith("has no free connection slots")) == (Status.UNHEALTHY, True)


async def test_a_frozen_server_is_unhealthy_at_the_deadline(standalone: RedisServer) -> None:
    standalone.freeze()
    for level in Level:
        result = await probe(standalone, level, 0.3)
        assert (result.status, "accepted the connection but did not respond within 0.3 s" in result.sentence) == (
            Status.UNHEALTHY,
            True,
        )


async def test_slow_ping_is_degraded(standalone: RedisServer) -> None:
    result = await probe(standalone, Level.DEEP, slow_after="0.001ms")
    assert (result.status, "PING took " in result.sentence) == (Status.DEGRADED, True)


# ------------------------------------------------------------------ configuration errors


@pytest.mark.parametrize(
    ("options", "message", "status"),
    [
        ({"password": None}, "requires a password", Status.UNKNOWN),
        ({"password": "wrong"}, "rejected the login: wrong user or password", Status.UNKNOWN),
        ({"user": "nobody"}, "rejected the login: wrong user or password", Status.UNKNOWN),
        ({"db": 99}, "has no database with this number", Status.UNHEALTHY),
    ],
    ids=["no password", "wrong password", "no user", "no database"],
)
async def test_failed_login_is_reported_without_triggering_an_action(
    pair: tuple[RedisServer, RedisServer], options: dict[str, object], message: str, status: Status
) -> None:
    result = await probe(pair[0], Level.READINESS, **options)
    assert result.status is status, result
    assert result.is_alert_only is (status is Status.UNHEALTHY)
    assert message in result.sentence


async def test_tls_to_a_plain_server_times_out_and_mentions_tls(standalone: RedisServer) -> None:
    result = await probe(standalone, timeout_s=0.3, tls=True, verify=False)
    assert (result.status, "did not respond within 0.3 s (connecting over TLS to" in result.sentence) == (Status.UNHEALTHY, True)


async def test_password_for_a_server_without_one_is_unknown(standalone: RedisServer) -> None:
    result = await probe(standalone, password=PASSWORD)
    assert (result.status, "the server has no password" in result.sentence) == (Status.UNKNOWN, True)


async def test_user_without_permissions_is_unknown(standalone: RedisServer) -> None:
    standalone.do("ACL", "SETUSER", "watcher", "on", f">{PASSWORD}", "+ping")
    login = {"user": "watcher", "password": PASSWORD}
    assert (await probe(standalone, **login)).status is Status.HEALTHY
    result = await probe(standalone, Level.READINESS, **login)
    assert (result.status, "denied the command" in result.sentence) == (Status.UNKNOWN, True)
    standalone.do("ACL", "SETUSER", "watcher", "+info", "+set", "~quorate:*")
    assert (await probe(standalone, Level.DEEP, write_key="quorate:check", **login)).status is Status.HEALTHY
    assert (await probe(standalone, Level.DEEP, write_key="other", **login)).status is Status.UNKNOWN


async def test_a_password_file_is_read_at_each_run(pair: tuple[RedisServer, RedisServer], tmp_path: Path) -> None:
    file = tmp_path / "password"
    check = RedisCheck(Level.LIVENESS, RedisOptions(host="127.0.0.1", port=pair[0].port, password_file=file))
    missing = await check.probe(TIMEOUT_S, RunLog())
    file.write_text(f"{PASSWORD}\n")
    valid = await check.probe(TIMEOUT_S, RunLog())
    assert (missing.status, missing.sentence) == (Status.UNKNOWN, f"password_file: cannot read {file}: No such file or directory")
    assert valid.status is Status.HEALTHY


# ------------------------------------------------------------------ TLS


def write_certificates(directory: Path, **validity: object) -> dict[str, str]:
    """Create a CA (`ca.pem`) with server and client certificates, and return the server's TLS settings."""
    ca = trustme.CA()
    ca.cert_pem.write_to_path(str(directory / "ca.pem"))
    issued = ca.issue_cert("127.0.0.1", **validity)  # type: ignore[arg-type]
    issued.cert_chain_pems[0].write_to_path(str(directory / "server.pem"))
    issued.private_key_pem.write_to_path(str(directory / "server.key"))
    client_cert = ca.issue_cert("quorate@example.test")
    client_cert.private_key_and_cert_chain_pem.write_to_path(str(directory / "client.pem"))
    return {
        "tls-ca-cert-file": str(directory / "ca.pem"),
        "tls-cert-file": str(directory / "server.pem"),
        "tls-key-file": str(directory / "server.key"),
        "tls-auth-clients": "no",
    }


async def test_trusted_certificate_is_healthy_and_an_untrusted_one_is_not(server_binary: Path, tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    write_certificates(other)
    with RedisServer(server_binary, tls=True, password=PASSWORD, settings=write_certificates(tmp_path)) as server:
        server.start()
        trusted = await probe(server, Level.DEEP, tls=True, ca=tmp_path / "ca.pem")
        by_url = await probe(server, url=f"rediss://127.0.0.1:{server.port}", host=None, port=None, ca=tmp_path / "ca.pem")
        untrusted = await probe(server, tls=True, ca=other / "ca.pem")
        unverified = await probe(server, tls=True, verify=False)
        plain = await probe(server)
        unreadable = await probe(server, tls=True, ca=tmp_path / "none.pem")
    assert [result.status for result in (trusted, by_url, unverified)] == [Status.HEALTHY] * 3
    assert (untrusted.status, "failed verification" in untrusted.sentence) == (Status.UNHEALTHY, True)
    assert (unreadable.status, f"CA certificates from {tmp_path}/none.pem" in unreadable.sentence) == (Status.UNKNOWN, True)
    assert plain.status is Status.UNHEALTHY


async def test_expired_certificate_is_unhealthy(server_binary: Path, tmp_path: Path) -> None:
    expired = {"not_before": datetime.now(UTC) - timedelta(days=9), "not_after": datetime.now(UTC) - timedelta(days=1)}
    with RedisServer(server_binary, tls=True, settings=write_certificates(tmp_path, **expired)) as server:
        server.start()
        result = await probe(server, tls=True, ca=tmp_path / "ca.pem")
    assert (result.status, result.sentence.endswith("has expired")) == (Status.UNHEALTHY, True)


async def test_client_certificate_is_sent_when_the_server_requires_one(server_binary: Path, tmp_path: Path) -> None:
    with RedisServer(server_binary, tls=True, settings=write_certificates(tmp_path) | {"tls-auth-clients": "yes"}) as server:
        server.start()
        with_cert = await probe(server, tls=True, ca=tmp_path / "ca.pem", cert=tmp_path / "client.pem")
        started_s = time.monotonic()
        without_cert = await probe(server, tls=True, ca=tmp_path / "ca.pem")
    assert with_cert.status is Status.HEALTHY
    assert time.monotonic() - started_s < WAIT_LIMIT_S
    assert ("certificate required" in without_cert.sentence) or ("client certificate" in without_cert.sentence), without_cert


@pytest.mark.extended
async def test_frozen_replica_does_not_count_as_online(server_binary: Path) -> None:
    async def has_causes(*causes: str) -> bool:
        return (await probe(master, Level.READINESS, min_replicas=1, silent_after="2s")).causes == causes

    with RedisServer(server_binary) as master, RedisServer(server_binary, settings=replica_of(master)) as replica:
        master.start()
        replica.start()
        await eventually_async(has_causes)
        replica.freeze()
        await eventually_async(lambda: has_causes("too_few_standbys"))
        assert (await probe(master, Level.READINESS)).facts.replicas[0].is_online
