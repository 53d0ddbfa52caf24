"""A check without `level` tests readiness and its options on real servers, and only its liveness test can trigger an action."""

import json

import pytest

from agent.configuration.check_kinds import build_check
from agent.configuration.loader import parse
from agent.demo.throwaway_postgres import free_port
from checks.base import Level, RunLog
from checks.findings import trigger_status_of
from checks.redis.check import RedisCheck, RedisOptions
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import etcd_cluster
from tests.servers.kubernetes import READER, UNPRIVILEGED, KubernetesServer
from tests.servers.postgres import PASSWORDS, PostgresServer
from tests.servers.redis import RedisServer, replica_of
from tests.servers.sentinel import MASTER, SentinelGroup

pytestmark = pytest.mark.slow
HEALTHY = ("healthy", "", "healthy")


async def outcome(**entry: object) -> tuple[str, str, str]:
    """Return the status, the first cause and the status for actions, which must be that of `level: liveness`."""
    entries = parse(json.dumps({"checks": {"it": entry, "before": {**entry, "level": "liveness"}}}), "quorate.yaml", {}).checks
    results = {}
    for name, configured in entries.items():
        check = build_check(configured)
        results[name] = await check.probe(WAIT_LIMIT_S, RunLog())
        await check.close()
    result = results["it"]
    assert trigger_status_of(result) is trigger_status_of(results["before"])
    return result.status, "".join(result.causes[:1]), trigger_status_of(result)


@pytest.mark.extended
async def test_postgres(postgres: PostgresServer) -> None:
    entry = {
        "type": "postgres",
        "dsn": f"host=127.0.0.1 port={postgres.port} user=quorate dbname=postgres",
        "password": PASSWORDS["quorate"],
    }
    assert await outcome(**entry, role="standby") == ("unhealthy", "wrong_role", "healthy")
    assert await outcome(**entry, min_standbys=1, query="SELECT true") == ("degraded", "too_few_standbys", "healthy")
    assert await outcome(**entry, role="standby", query="SELECT true") == ("unhealthy", "wrong_role", "healthy")
    assert await outcome(**entry, role="primary", query="SELECT false") == ("unhealthy", "unexpected_content", "unhealthy")
    postgres.stop()
    assert await outcome(**entry, role="primary") == ("unhealthy", "connection_refused", "unhealthy")


@pytest.mark.extended
async def test_redis_and_sentinel() -> None:
    with SentinelGroup(require_part("Redis"), servers=1, sentinels=1) as group:
        group.start()
        redis = {"type": "redis", "host": "127.0.0.1", "port": group.servers[0].port}
        sentinel = {"type": "sentinel", "host": "127.0.0.1", "port": group.sentinels[0].port, "master": "other"}
        assert await outcome(**redis, role="replica") == ("unhealthy", "wrong_role", "healthy")
        assert await outcome(**redis, role="master", queue="jobs", unhealthy_below=1) == ("unhealthy", "value_too_low", "unhealthy")
        assert await outcome(**sentinel) == ("unhealthy", "server_error", "healthy")
        group.sentinels[0].kill()
        assert await outcome(**sentinel) == ("unhealthy", "connection_refused", "unhealthy")


@pytest.mark.extended
async def test_etcd() -> None:
    with etcd_cluster(servers=1) as etcd:
        assert await outcome(type="etcd", url=etcd.urls[0], peers=3, slow_after="60s") == ("degraded", "quorum_at_risk", "healthy")


@pytest.mark.extended
async def test_consul() -> None:
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        assert await outcome(type="consul", url=consul.urls[0], peers=3) == ("degraded", "wrong_number_of_servers", "healthy")


@pytest.mark.extended
async def test_cloudspace(kubernetes: KubernetesServer) -> None:
    entry = {"type": "cloudspace", "cloudspace": "east", "ca": str(kubernetes.ca_file), "token": READER}

    async def has_started() -> bool:
        configuration = parse(json.dumps({"checks": {"it": entry | {"url": kubernetes.url}}}), "quorate.yaml", {})
        check = build_check(configuration.checks["it"])
        result = await check.probe(WAIT_LIMIT_S, RunLog())
        await check.close()
        return trigger_status_of(result) == "healthy"

    await eventually_async(has_started)
    assert await outcome(**entry, url=kubernetes.url) == ("unhealthy", "no_ready_nodes", "healthy")
    assert await outcome(**entry | {"token": UNPRIVILEGED}, url=kubernetes.url) == HEALTHY
    entry["provider"] = {"type": "kubernetes", "pools": {"runners": {"min": 4}}}
    assert await outcome(**entry, url=kubernetes.url) == ("unhealthy", "no_ready_nodes", "healthy")
    assert await outcome(**entry, url=kubernetes.url, service_url="http://127.0.0.1:1/") == ("unhealthy", "no_ready_nodes", "degraded")
    assert await outcome(**entry, url="https://127.0.0.1:1") == ("unhealthy", "connection_refused", "unhealthy")


async def test_postgres_that_rejects_writes_is_unhealthy_unless_that_is_by_design(postgres: PostgresServer) -> None:
    entry = {"type": "postgres", "dsn": f"host=127.0.0.1 port={postgres.port} user=plain dbname=postgres", "password": PASSWORDS["plain"]}
    assert await outcome(**entry) == HEALTHY
    postgres.psql("ALTER ROLE plain SET default_transaction_read_only = on")
    assert await outcome(**entry) == HEALTHY
    postgres.psql("ALTER ROLE plain RESET ALL")
    postgres.psql("ALTER SYSTEM SET default_transaction_read_only = on")
    postgres.psql("SELECT pg_reload_conf()")
    await eventually_async(lambda: postgres.psql("SHOW default_transaction_read_only") == "on")
    assert await outcome(**entry) == ("unhealthy", "read_only", "healthy")
    assert await outcome(**entry, level="readiness") == ("unhealthy", "read_only", "healthy")
    postgres.psql("BEGIN READ WRITE; CREATE SUBSCRIPTION s CONNECTION 'port=1' PUBLICATION p WITH (connect = false); COMMIT")
    assert await outcome(**entry) == HEALTHY


@pytest.mark.parametrize(
    ("commands", "cause"),
    [
        (["SETRANGE large 4000000 x", "CONFIG SET maxmemory 2mb"], "out_of_memory"),
        (["CONFIG SET min-replicas-to-write 1"], "too_few_standbys"),
    ],
)
async def test_redis_that_rejects_writes_is_unhealthy_but_causes_no_action(commands: list[str], cause: str) -> None:
    with RedisServer(require_part("Redis")) as server:
        server.start()
        entry = {"type": "redis", "host": "127.0.0.1", "port": server.port}
        assert await outcome(**entry) == HEALTHY
        for command in commands:
            server.do(*command.split())
        assert server.raw_reply("SET", "a", "b").startswith("-")
        assert await outcome(**entry) == ("unhealthy", cause, "healthy")
        assert await outcome(**entry, level="readiness", queue="jobs") == ("unhealthy", cause, "healthy")
        deep = await RedisCheck(Level.DEEP, RedisOptions(host="127.0.0.1", port=server.port)).probe(WAIT_LIMIT_S, RunLog())
        assert trigger_status_of(deep) == "unhealthy"


async def test_redis_replica_and_restricted_user_raise_no_alarm() -> None:
    binary = require_part("Redis")
    with RedisServer(binary, settings={"repl-diskless-sync-delay": "0"}) as primary:
        primary.start()
        entry = {"type": "redis", "host": "127.0.0.1", "port": primary.port}
        primary.do("ACL", "SETUSER", "pinger", "on", ">only-ping", "+ping")
        assert await outcome(**entry, user="pinger", password="only-ping") == HEALTHY
        assert await outcome(**entry, user="pinger", password="only-ping", role="master") == ("unknown", "permission_denied", "healthy")
        with RedisServer(binary, settings=replica_of(primary)) as replica:
            replica.start()
            await eventually_async(lambda: "master_link_status:up" in replica.do("INFO"))
            replica.do("CONFIG", "SET", "maxmemory", "1")
            assert await outcome(**entry | {"port": replica.port}) == HEALTHY


@pytest.mark.extended
async def test_sentinel_check_without_master_tests_every_master() -> None:
    with SentinelGroup(require_part("Redis"), servers=1, sentinels=1) as group:
        group.start()
        sentinel = group.sentinels[0]
        entry = {"type": "sentinel", "host": "127.0.0.1", "port": sentinel.port}
        assert await outcome(**entry | {"type": "redis"}) == HEALTHY
        sentinel.do("SENTINEL", "REMOVE", MASTER)
        assert await outcome(**entry) == HEALTHY
        sentinel.do("SENTINEL", "MONITOR", "a", "127.0.0.1", str(group.servers[0].port), "1")
        sentinel.do("SENTINEL", "MONITOR", "b", "127.0.0.1", str(free_port()), "1")
        sentinel.do("SENTINEL", "SET", "b", "down-after-milliseconds", "100")

        async def is_reported() -> bool:
            return await outcome(**entry) == ("unhealthy", "primary_down", "healthy")

        await eventually_async(is_reported)


@pytest.mark.extended
async def test_etcd_without_a_quorum_is_unhealthy() -> None:
    with etcd_cluster(servers=1) as etcd:
        assert await outcome(type="etcd", url=etcd.urls[0]) == HEALTHY
        etcd.etcdctl("member", "add", "never-starts", f"--peer-urls=http://127.0.0.1:{free_port()}")

        async def is_reported() -> bool:
            return await outcome(type="etcd", url=etcd.urls[0]) == ("unhealthy", "no_leader", "healthy")

        await eventually_async(is_reported)
