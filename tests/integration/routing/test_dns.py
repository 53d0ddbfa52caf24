"""Tests of DNS routing with real agents and Postgres, a real BIND with a secondary, and an unreachable provider."""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.demo.cluster import MEMBERS
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.name_servers import ZONE, BindServer, answers

pytestmark = [pytest.mark.slow, pytest.mark.extended]

ADDRESSES = {name: [f"192.0.2.{number}"] for number, name in enumerate(MEMBERS, start=11)}
NAME = f"db.{ZONE}"


@pytest.fixture
async def servers() -> AsyncIterator[tuple[BindServer, BindServer]]:
    binary = require_part("BIND")
    with BindServer(binary) as primary, BindServer(binary, primary) as secondary:
        primary.start(also_notify=[secondary])
        secondary.start()
        secondary.wait()
        yield primary, secondary


@pytest.fixture
async def group(servers: tuple[BindServer, BindServer], postgres_bin: Path) -> AsyncIterator[TestGroup]:
    common = {"name": "db", "zone": ZONE, "addresses": ADDRESSES}
    bind_dns = {"provider": "rfc2136", "server": f"127.0.0.1:{servers[0].port}", "tsig_file": str(servers[0].key_file), **common}
    unreachable_dns = {"provider": "powerdns", "url": "http://127.0.0.1:1", **common}
    lease = {"ttl": "5s", "renew": "1s", "fence_budget": "500ms"}
    options = ClusterOptions(bin_dir=postgres_bin, lease=lease, group={"follows_leader": [{"dns": unreachable_dns}, {"dns": bind_dns}]})
    async with running_group(options) as started:
        yield started


async def resolve(server: BindServer) -> set[str]:
    return set(await asyncio.to_thread(answers, server.address, server.port, NAME, "A"))


def endpoint_events(group: TestGroup, node: str) -> list[str]:
    """Return the endpoint and circuit breaker events that the node's agent has logged."""
    lines = (group.cluster.directory / f"{node}.agent.log").read_text().splitlines()
    records = [json.loads(line) for line in lines if line.startswith("{") and ('"signpost.' in line or '"circuit.' in line)]
    return [f"{entry['event']} {entry['sentence']}" for entry in records]


async def wait_for_event(group: TestGroup, node: str, prefix: str) -> None:
    """Wait up to two polling intervals for the node's agent to log an event with this prefix."""
    await eventually_async(lambda: any(line.startswith(prefix) for line in endpoint_events(group, node)), 25, f"{prefix}\n{group.logs()}")


async def test_failover_updates_the_dns_name_and_a_manual_change_is_corrected(
    group: TestGroup, servers: tuple[BindServer, BindServer]
) -> None:
    async def points_to(node: str) -> bool:
        return await resolve(servers[1]) == set(ADDRESSES[node])

    await eventually_async(lambda: points_to(group.leader), 10, f"{NAME} points to {group.leader}\n{group.logs()}")
    started_s = time.monotonic()
    group.cluster.kill_service(group.leader)
    leader = await group.new_leader()
    await eventually_async(lambda: points_to(leader), 5, f"{NAME} points to {leader}\n{group.logs()}")
    assert time.monotonic() - started_s < 2 * WAIT_LIMIT_S
    await wait_for_event(group, leader, f"signpost.turned dns {NAME} (rfc2136): now points to {leader}")
    await wait_for_event(group, leader, f"signpost.failed dns {NAME} (powerdns): PowerDNS is unreachable")

    servers[0].update(f"del {NAME} A", f"add {NAME} 5 A 192.0.2.99")
    await wait_for_event(group, leader, "signpost.drifted")
    await eventually_async(lambda: points_to(leader), 5)

    status = await group.status(leader)
    assert status is not None
    shown = {entry.name: (entry.here, entry.sentence) for member in status.members if member.name == leader for entry in member.signposts}
    assert shown[f"dns {NAME} (powerdns)"] == (None, "PowerDNS is unreachable: Connection refused")
    assert f"dns {NAME} (rfc2136)" in shown
