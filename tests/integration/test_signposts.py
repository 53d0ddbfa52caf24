"""Tests of DNS routing with real agents and Postgres, a real BIND with a secondary, and an unreachable provider."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.demo.cluster import MEMBERS
from tests.plugins.left_out import require_part
from tests.polling import PATIENCE_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.name_servers import ZONE, BindServer, answers

pytestmark = pytest.mark.slow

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
    named = {"provider": "rfc2136", "server": f"127.0.0.1:{servers[0].port}", "tsig_file": str(servers[0].key_file), **common}
    away = {"provider": "powerdns", "url": "http://127.0.0.1:1", **common}
    patient = {"ttl": "5s", "renew": "1s", "fence_budget": "500ms"}
    options = ClusterOptions(bin_dir=postgres_bin, lease=patient, group={"follows_leader": [{"dns": away}, {"dns": named}]})
    async with running_group(options) as started:
        yield started


async def told(server: BindServer) -> set[str]:
    return set(await asyncio.to_thread(answers, server.address, server.port, NAME, "A"))


def events(group: TestGroup, node: str) -> list[str]:
    """Return the endpoint and circuit breaker events that the node's agent has logged."""
    lines = (group.cluster.directory / f"{node}.agent.log").read_text(encoding="utf-8").splitlines()
    found = [json.loads(line) for line in lines if line.startswith("{") and ('"signpost.' in line or '"circuit.' in line)]
    return [f"{each['event']} {each['sentence']}" for each in found]


async def tells(group: TestGroup, node: str, beginning: str) -> None:
    """Wait up to two polling intervals for the node's agent to log an event with this prefix."""
    await eventually_async(lambda: any(line.startswith(beginning) for line in events(group, node)), 25, f"{beginning}\n{group.logs()}")


async def test_a_failover_turns_the_name_and_a_hand_is_corrected(group: TestGroup, servers: tuple[BindServer, BindServer]) -> None:
    async def points_to(node: str) -> bool:
        return await told(servers[1]) == set(ADDRESSES[node])

    await eventually_async(lambda: points_to(group.leader), 10, f"{NAME} points to {group.leader}\n{group.logs()}")
    began_s = time.monotonic()
    group.cluster.kill_service(group.leader)
    leader = await group.new_leader()
    await eventually_async(lambda: points_to(leader), 5, f"{NAME} points to {leader}\n{group.logs()}")
    assert time.monotonic() - began_s < 2 * PATIENCE_S
    await tells(group, leader, f"signpost.turned dns {NAME} (rfc2136): now points to {leader}")
    await tells(group, leader, f"signpost.failed dns {NAME} (powerdns): PowerDNS is unreachable")

    servers[0].update(f"del {NAME} A", f"add {NAME} 5 A 192.0.2.99")
    await tells(group, leader, "signpost.drifted")
    await eventually_async(lambda: points_to(leader), 5)

    status = await group.status(leader)
    assert status is not None
    shown = {each.name: (each.here, each.sentence) for m in status.members if m.name == leader for each in m.signposts}
    assert shown[f"dns {NAME} (powerdns)"] == (None, "PowerDNS is unreachable: Connection refused")
    assert f"dns {NAME} (rfc2136)" in shown
