"""A group in two sites, with real agents, Postgres and two Consuls. The lab has the cases that need a network between the sites."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.demo import client
from tests.polling import PATIENCE_S, eventually_async
from tests.servers.two_sites import SITES, TwoSites, two_sites

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
ROWS = "SELECT count(*) FROM quorate_demo"


async def move(sites: TwoSites, site: str, *assume_down: str) -> str:
    """Order it until it is carried out: a busy machine may void an order. Returns the new leader."""
    asked, request = SITES[site][0], {"kind": "recover", "assume_down": assume_down}

    async def leader() -> str | None:
        group = await sites.until(asked, lambda group: not group.orders)
        if group.leader in SITES[site]:
            return group.leader
        plan = await sites.post(asked, "orders/plan", request | {"site": site})
        if not plan["refusal"] and plan["needs_acceptance"] == bool(assume_down):
            await sites.post(
                asked, "orders", request | {"node": plan["node"], "token": plan["token"], "accept_data_loss": bool(assume_down)}
            )
        return None

    return await eventually_async(leader, 2 * PATIENCE_S)


async def test_a_group_moves_to_the_other_site_and_back(postgres_bin: Path) -> None:
    async with two_sites(postgres_bin) as sites:
        cluster = sites.cluster
        for rows, site in enumerate(("west", "east"), start=1):
            leader = await client.wait_for_group(cluster.api, PATIENCE_S) if site == "west" else "pg3"
            cluster.servers[leader].psql("INSERT INTO quorate_demo SELECT count(*) + 1 FROM quorate_demo")
            leader = await move(sites, site)
            for node in cluster.api:
                await sites.until(node, lambda group: group.leader in SITES[site] and sum(m.receiving for m in group.members) == 2)  # noqa: B023
            assert cluster.servers[leader].psql(ROWS) == str(rows)
        await eventually_async(lambda: _recoveries(sites, 2))


async def _recoveries(sites: TwoSites, count: int) -> bool:
    """Each is recorded in another Consul."""
    return (await sites.quorate("pg3", "history", "main", "--output", "json"))[1].count("recover ordered by") >= count


async def test_the_standby_site_is_recovered_when_the_active_one_is_lost(postgres_bin: Path) -> None:
    async with two_sites(postgres_bin) as sites:
        servers = sites.cluster.servers
        servers[await client.wait_for_group(sites.cluster.api, PATIENCE_S)].psql("INSERT INTO quorate_demo VALUES (1)")
        await eventually_async(lambda: servers["pg3"].psql(ROWS) == "1")
        plan = await sites.post("pg3", "orders/plan", {"kind": "recover", "site": "west", "assume_down": ["east"]})
        assert (plan["node"], "pg1" in plan["refusal"]) == ("pg3", True)

        await sites.power_off("east")
        assert await move(sites, "west", "east") == "pg3"
        await eventually_async(lambda: servers["pg3"].psql("SELECT pg_is_in_recovery()") == "f")
        servers["pg3"].psql("INSERT INTO quorate_demo VALUES (2)")
        assert servers["pg3"].psql(ROWS) == "2"
