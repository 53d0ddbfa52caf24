"""A check without `level` reports all that it tests, and triggers actions only by its liveness test. Real agents and servers."""

import json
from pathlib import Path

import pytest

from agent.demo import client
from agent.demo.throwaway_postgres import free_port
from tests.bench.service_agents import service_agents
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, holds_async
from tests.servers.redis import RedisServer
from tests.servers.traefik import TraefikServer

pytestmark = pytest.mark.extended


async def test_deeper_failure_closes_the_gate_but_neither_causes_nor_prevents_a_failover(tmp_path: Path) -> None:
    working = json.dumps({"http": {"routers": {"shop": {"rule": "Path(`/ping`)", "service": "ping@internal", "entryPoints": ["web"]}}}})
    api = {node: f"127.0.0.1:{free_port()}" for node in ("a", "b")}

    async def state(node: str) -> tuple | None:
        status = await client.fetch_status(api[node])
        return status and (status.groups[0].leader, [check.status for check in status.checks], [gate.state for gate in status.gates])

    async def is_state(node: str, *expected: object) -> bool:
        return await state(node) == expected

    async def healthy_leader() -> str | None:
        leader, checks, gates = await state("a") or (None, None, None)
        return leader if (checks, gates) == (["healthy"], ["open"]) else None

    with TraefikServer(require_part("Traefik"), working) as first, TraefikServer(require_part("Traefik"), working) as second:
        servers = {"a": first, "b": second}
        group = {"engine": "service", "members": {node: {"health": [node]} for node in api}}
        configuration = {
            "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
            "nodes": {node: {"api": address} for node, address in api.items()},
            "defaults": {"every": "500ms"},
            "checks": {
                node: {
                    "type": "traefik",
                    "on": [node],
                    "url": server.url,
                    "requests": [{"url": f"http://127.0.0.1:{server.web_port}/ping"}],
                }
                for node, server in servers.items()
            },
            "gates": {"deploy": {"needs": ["a", "b"], "hold": "1s"}},
            "groups": {"edge": group | {"service": {"runs": "everywhere"}}},
        }
        async with service_agents() as agents:
            for node, server in servers.items():
                server.start()
                agents.start(node, configuration)
            leader = await eventually_async(healthy_leader)
            (standby,) = api.keys() - {leader}

            servers[leader].change(working.replace("/ping", "/other"))
            await eventually_async(lambda: is_state(leader, leader, ["unhealthy"], ["closed"]))
            await eventually_async(lambda: is_state(standby, leader, ["healthy"], ["closed"]))
            await holds_async(lambda: is_state(standby, leader, ["healthy"], ["closed"]), 12.0, "the leader stays")

            servers[standby].change(working.replace("/ping", "/other"))
            await eventually_async(lambda: is_state(standby, leader, ["unhealthy"], ["closed"]))
            servers[leader].kill()
            await eventually_async(lambda: is_state(standby, standby, ["unhealthy"], ["closed"]))


async def test_redis_that_is_out_of_memory_closes_the_gate_but_causes_no_failover(tmp_path: Path) -> None:
    api = {node: f"127.0.0.1:{free_port()}" for node in ("a", "b")}

    async def state(node: str) -> tuple:
        status = await client.fetch_status(api[node])
        return (status.groups[0].leader, status.checks[0].status, status.gates[0].state) if status and status.groups else (None,) * 3

    async def healthy_leader() -> str | None:
        leader, *rest = await state("a")
        return leader if rest == ["healthy", "open"] else None

    with RedisServer(require_part("Redis")) as first, RedisServer(require_part("Redis")) as second:
        servers = {"a": first, "b": second}
        members = {node: {"health": [node]} for node in api}
        configuration = {
            "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
            "nodes": {node: {"api": address} for node, address in api.items()},
            "defaults": {"every": "500ms"},
            "checks": {node: {"type": "redis", "on": [node], "host": "127.0.0.1", "port": server.port} for node, server in servers.items()},
            "gates": {"deploy": {"needs": ["a", "b"], "hold": "1s"}},
            "groups": {"queue": {"engine": "service", "members": members, "service": {"runs": "everywhere"}}},
        }
        async with service_agents() as agents:
            for node, server in servers.items():
                server.start()
                agents.start(node, configuration)
            leader = await eventually_async(healthy_leader)
            servers[leader].do("CONFIG", "SET", "maxmemory", "1")

            async def is_reported() -> bool:
                return await state(leader) == (leader, "unhealthy", "closed")

            await eventually_async(is_reported)
            await holds_async(is_reported, 12.0, "the leader stays")
