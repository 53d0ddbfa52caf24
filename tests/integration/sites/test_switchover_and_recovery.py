"""Tests of a group in two sites, with real agents, Postgres and two coordinators. The lab covers faults of the network between sites."""

from pathlib import Path

import pytest

from agent import __version__
from agent.demo import client
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.two_sites import SITES, TwoSites, two_sites
from tests.servers.webhook_receiver import receiving

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
ROW_COUNT_SQL = "SELECT count(*) FROM quorate_demo"


async def move_leader(sites: TwoSites, node: str, *args: str) -> str:
    """Repeat the command until it succeeds, and return the new leader.

    The command may come too early, and on a busy machine an operator request can become invalid.
    """

    async def leader() -> str | None:
        code, output = await sites.quorate(node, *args, "--yes")
        print(output)  # noqa: T201 - shown if the test fails
        return None if code else (await sites.until(node, lambda group: group.leader and not group.orders)).leader

    return await eventually_async(leader, 2 * WAIT_LIMIT_S)


@pytest.mark.parametrize("kind", ["consul", "etcd"])
async def test_a_group_moves_to_the_other_site_and_back(postgres_bin: Path, kind: str) -> None:
    async with two_sites(postgres_bin, kind=kind) as sites:
        cluster = sites.cluster
        for rows, site in enumerate(("west", "east"), start=1):
            leader = await client.wait_for_group(cluster.api, WAIT_LIMIT_S) if site == "west" else "pg3"
            cluster.servers[leader].psql("INSERT INTO quorate_demo SELECT count(*) + 1 FROM quorate_demo")
            leader = await move_leader(sites, SITES[site][0], "switchover", "--site", site)
            for node in cluster.api:
                await sites.until(
                    node,
                    lambda group: group.leader in SITES[site] and sum(member.receiving for member in group.members) == 2,  # noqa: B023
                )
            assert cluster.servers[leader].psql(ROW_COUNT_SQL) == str(rows)
        await eventually_async(lambda: _has_switchovers(sites, 2))
        await sites.until("pg3", lambda group: {member.agent_version for member in group.members} == {__version__})
        await sites.until("pg3", lambda group: [(site.name, site.lag_bytes) for site in group.sites] == [("east", 0), ("west", 0)])


async def _has_switchovers(sites: TwoSites, count: int) -> bool:
    """Return whether the history has at least `count` switchovers. Each one is recorded in a different coordinator."""
    return (await sites.quorate("pg3", "history", "main", "--output", "json"))[1].count('"reason": "switchover"') >= count


@pytest.mark.parametrize("kind", ["consul", "etcd"])
async def test_the_standby_site_is_recovered_when_the_active_one_is_lost(postgres_bin: Path, kind: str) -> None:
    def add_pager(tree: dict) -> None:
        tree["notifications"] = {"pager": {"webhook": {"url": pager.url}, "events": ["group.no_writes"]}}

    def pages() -> list[tuple[str, str, str]]:
        return [(notice["stage"], notice["level"], notice["command"]) for notice in pager.notices() if notice["event"] == "group.site_lost"]

    command = "quorate recover --site west --assume-down east"
    async with receiving() as pager, two_sites(postgres_bin, add_pager, kind=kind) as sites:
        servers = sites.cluster.servers
        servers[await client.wait_for_group(sites.cluster.api, WAIT_LIMIT_S)].psql("INSERT INTO quorate_demo VALUES (1)")
        await eventually_async(lambda: servers["pg3"].psql(ROW_COUNT_SQL) == "1")
        plan = await sites.post("pg3", "orders/plan", {"kind": "recover", "site": "west", "assume_down": ["east"]})
        assert (plan["node"], "pg1" in plan["refusal"]) == ("pg3", True)

        await sites.power_off("east")
        await eventually_async(lambda: ("began", "bad", command) in pages())
        await sites.until("pg3", lambda group: group.verdict and group.verdict.step.command == command and group.verdict.step.loss)
        assert await move_leader(sites, "pg3", *command.split()[1:], "--accept-data-loss") == "pg3"
        await eventually_async(lambda: servers["pg3"].psql("SELECT pg_is_in_recovery()") == "f")
        servers["pg3"].psql("INSERT INTO quorate_demo VALUES (2)")
        assert servers["pg3"].psql(ROW_COUNT_SQL) == "2"
        await eventually_async(lambda: pages()[-1] == ("over", "good", ""))


async def test_switchover_works_between_sites_that_share_one_consul(postgres_bin: Path) -> None:
    def one_consul(tree: dict) -> None:
        tree["coordination"]["consul"] = tree["coordination"]["consul"]["sites"]["east"]
        tree["groups"]["main"]["sites"] = {}

    async with two_sites(postgres_bin, one_consul) as sites:
        for site in ("west", "east"):
            await move_leader(sites, "pg1", "switchover", "--site", site)
            await sites.until("pg1", lambda group: group.leader in SITES[site] and group.sites[0].name == site)  # noqa: B023
