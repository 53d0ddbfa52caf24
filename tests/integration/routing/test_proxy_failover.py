"""Tests of a failover as clients of HAProxy, PgBouncer and Consul's catalogue see it, with real agents, Postgres and proxies."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest

from agent.demo.cluster import MEMBERS
from tests.lab.servers.consul.consul import loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.pgbouncer import DATABASE, PgBouncerServer
from tests.servers.postgres import PASSWORDS

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def primary_behind(port: int, database: str) -> int | None:
    """Return the port of the primary that a new client reaches through `port`, or None if it reaches no primary."""
    conninfo = f"host=127.0.0.1 port={port} dbname={database} user=postgres password={PASSWORDS['postgres']} connect_timeout=2"
    try:
        with psycopg.connect(conninfo, autocommit=True, prepare_threshold=None) as client:
            row = client.execute("SELECT inet_server_port() WHERE NOT pg_is_in_recovery()").fetchone()
    except psycopg.Error:
        return None
    return None if row is None else int(row[0])


async def test_clients_of_every_proxy_reach_the_new_leader(postgres_bin: Path, tmp_path: Path) -> None:
    password_file = tmp_path / "password"
    password_file.write_text(PASSWORDS["quorate"])
    with (
        HAProxyServer(require_part("HAProxy"), {}) as haproxy,
        PgBouncerServer(require_part("PgBouncer"), {}) as pgbouncer,
        loopback_cluster(require_part("Consul"), servers=1) as consul,
    ):
        bouncer = {
            "consoles": [pgbouncer.address],
            "databases": [DATABASE],
            "prepared": pgbouncer.prepared,
            "password_file": str(password_file),
        }
        endpoints = [
            {"haproxy": {"sockets": [haproxy.address], "backend": BACKEND}},
            {"pgbouncer": bouncer},
            {"consul_service": {"name": "pg-main", "url": consul.urls[0]}},
        ]

        def port_in_catalogue() -> int | None:
            instances = json.loads(consul.servers[0].request("/v1/catalog/service/pg-main"))
            return instances[0]["ServicePort"] if len(instances) == 1 else None

        def reached_ports() -> set[int | None]:
            return {primary_behind(haproxy.port, "postgres"), primary_behind(pgbouncer.port, DATABASE), port_in_catalogue()}

        async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"follows_leader": endpoints})) as group:
            haproxy.servers = pgbouncer.ports = {name: group.cluster.servers[name].port for name in MEMBERS}
            haproxy.start()
            pgbouncer.start()
            await wait_until_all_reach(group, group.leader, reached_ports, 60)
            group.cluster.kill_service(group.leader)
            await wait_until_all_reach(group, await group.new_leader(), reached_ports, 15)


async def wait_until_all_reach(group: TestGroup, node: str, reached_ports: Callable[[], set[int | None]], within_s: float) -> None:
    port = group.cluster.servers[node].port
    await eventually_async(lambda: asyncio.to_thread(lambda: reached_ports() == {port}), within_s, f"all reach {node}\n{group.logs()}")
