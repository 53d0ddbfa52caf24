"""A check without `level` tests its options on real servers, and only its liveness test can trigger an action."""

from __future__ import annotations

import json

import pytest

from agent.configuration.check_kinds import build_check
from agent.configuration.loader import parse
from checks.base import RunLog
from checks.findings import trigger_status_of
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.etcd import etcd_cluster
from tests.servers.kubernetes import READER, KubernetesServer
from tests.servers.postgres import PASSWORDS, PostgresServer
from tests.servers.sentinel import SentinelGroup

pytestmark = [pytest.mark.slow, pytest.mark.extended]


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


async def test_etcd() -> None:
    with etcd_cluster(servers=1) as etcd:
        assert await outcome(type="etcd", url=etcd.urls[0], peers=3, slow_after="60s") == ("degraded", "quorum_at_risk", "healthy")


async def test_consul() -> None:
    with loopback_cluster(require_part("Consul"), servers=1) as consul:
        assert await outcome(type="consul", url=consul.urls[0], peers=3) == ("degraded", "wrong_number_of_servers", "healthy")


async def test_cloudspace(kubernetes: KubernetesServer) -> None:
    entry = {"type": "cloudspace", "cloudspace": "east", "ca": str(kubernetes.ca_file), "token": READER}

    async def has_started() -> bool:
        return (await outcome(**entry, url=kubernetes.url))[0] == "healthy"

    await eventually_async(has_started)
    entry["provider"] = {"type": "kubernetes", "pools": {"runners": {"min": 4}}}
    assert await outcome(**entry, url=kubernetes.url) == ("unhealthy", "no_ready_nodes", "healthy")
    assert await outcome(**entry, url=kubernetes.url, service_url="http://127.0.0.1:1/") == ("unhealthy", "no_ready_nodes", "degraded")
    assert await outcome(**entry, url="https://127.0.0.1:1") == ("unhealthy", "connection_refused", "unhealthy")
