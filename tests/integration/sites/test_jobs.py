"""Tests of jobs in a group whose two sites each have their own Consul, with real agents, Postgres and pgBackRest."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.demo import client
from agent.demo.cluster import GROUP, MEMBERS, Cluster
from tests.integration.sites.test_switchover_and_recovery import move_leader
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.pgbackrest import Repositories
from tests.servers.two_sites import TwoSites, two_sites

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


@asynccontextmanager
async def sites_with_backups(postgres_bin: Path, *schedules: str) -> AsyncIterator[TwoSites]:
    with Repositories() as repositories:

        def archive(cluster: Cluster) -> None:
            for name, server in cluster.servers.items():
                server.settings |= repositories.settings(repositories.write_config(name, server.data_dir, server.socket_dir, server.port))
                server.write_config()

        backups = {
            "pgbackrest": {"config": f"{repositories.directory}/{{node}}.conf"},
            "schedules": [{"type": "diff", "schedule": schedule} for schedule in schedules],
        }

        async def create_stanza(sites: TwoSites, leader: str) -> None:
            code, output = await sites.quorate(leader, "backup", "setup", GROUP)
            assert code == 0, output

        async with two_sites(postgres_bin, lambda tree: tree["groups"][GROUP].update(backups=backups), archive, create_stanza) as sites:
            yield sites


async def get_json(url: str) -> Any:
    """Return the JSON response, or {} if the status is not 200."""
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(WAIT_LIMIT_S)) as session, session.get(url) as response:
        return json.loads(await response.read()) if response.status == 200 else {}


async def api_get(sites: TwoSites, node: str, path: str) -> Any:
    return await get_json(f"http://{sites.cluster.api[node]}/api/v1/{path}")


async def stored_backups(sites: TwoSites, site: str) -> Any:
    """Return the summary of backup jobs that is stored in this site's Consul."""
    return await get_json(f"{sites.coordinators[site].urls[0]}/v1/kv/quorate/_jobs/summaries/{GROUP}/backup?raw")


async def wait_for_backup_in(sites: TwoSites, site: str) -> str:
    """Wait for a successful backup that this site's Consul has recorded. Return the job's ID."""

    async def success() -> str:
        return (await stored_backups(sites, site)).get("success_identity", "")

    return await eventually_async(success, 3 * WAIT_LIMIT_S)


async def test_a_schedule_runs_only_in_the_active_site(postgres_bin: Path) -> None:
    async with sites_with_backups(postgres_bin, "* * * * *") as sites:
        in_east = await wait_for_backup_in(sites, "east")
        assert await stored_backups(sites, "west") == {}

        await move_leader(sites, "pg3", "switchover", "--site", "west")
        in_west = await wait_for_backup_in(sites, "west")
        ((east,), (west,)) = [(await stored_backups(sites, site))["slots"].values() for site in ("east", "west")]
        assert max(east) < min(west)

        async def knows_both_sites(node: str) -> bool:
            listing = await api_get(sites, node, "jobs?limit=50")
            document = await client.fetch_status(sites.cluster.api[node])
            is_listed = {in_east, in_west} <= {job["identity"] for job in listing.get("reports", ())}
            return is_listed and document is not None and [backup.node for backup in document.backups] == ["pg3"]

        for node in MEMBERS:
            await eventually_async(lambda: knows_both_sites(node))  # noqa: B023


async def stage_a_restore(sites: TwoSites) -> str:
    """Start a restore that stages a copy and then waits for confirmation. Return the job's ID."""
    server = sites.cluster.servers[await client.wait_for_group(sites.cluster.api, WAIT_LIMIT_S)]
    code, output = await sites.quorate("pg3", "backup", "run", GROUP)
    assert code == 0, output
    server.psql("INSERT INTO quorate_demo VALUES (1)")
    target = server.psql("SELECT clock_timestamp()")
    server.psql("INSERT INTO quorate_demo VALUES (2)")
    code, output = await sites.quorate("pg3", "restore", GROUP, "--to", target, "--stage-only", "--output", "json")
    assert (code, bool(staged_copies(sites))) == (0, True), output
    return json.loads(output[output.index("{\n") :])["identity"]


def staged_copies(sites: TwoSites) -> list[Path]:
    return list(sites.cluster.directory.glob("pg?/quorate-job-*"))


async def test_site_switchover_aborts_the_open_job(postgres_bin: Path) -> None:
    async with sites_with_backups(postgres_bin) as sites:
        identity = await stage_a_restore(sites)
        await move_leader(sites, "pg3", "switchover", "--site", "west")

        async def report() -> Any:
            job = await api_get(sites, "pg3", f"jobs/{identity}")
            return job if job.get("outcome") else None

        job = await eventually_async(report)
        assert (job["outcome"], job["sentence"]) == ("aborted", "aborted by the move to site west")
        await eventually_async(lambda: not staged_copies(sites))


async def test_open_job_in_a_lost_site_does_not_block_jobs_in_the_surviving_site(postgres_bin: Path) -> None:
    async with sites_with_backups(postgres_bin) as sites:
        await stage_a_restore(sites)
        await sites.power_off("east")
        await move_leader(sites, "pg3", "recover", "--site", "west", "--assume-down", "east", "--accept-data-loss")

        async def backs_up() -> bool:
            return (await sites.quorate("pg3", "backup", "run", GROUP))[0] == 0

        async def shows_no_job() -> bool:
            document = await client.fetch_status(sites.cluster.api["pg3"])
            return document is not None and not document.jobs.open

        await eventually_async(backs_up, 3 * WAIT_LIMIT_S)
        await wait_for_backup_in(sites, "west")
        await eventually_async(shows_no_job, 2 * WAIT_LIMIT_S)
