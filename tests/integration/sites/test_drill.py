"""Tests of `quorate drill --site` for a Postgres and a Redis group on the same agents, with one Consul and with two."""

import json
from pathlib import Path

import pytest
import yaml

from agent.demo.cluster import MEMBERS
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.redis_group import NAMES, RedisGroup
from tests.servers.two_sites import SITES, two_sites

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900)]


@pytest.mark.parametrize("consul_count", [1, 2])
async def test_all_groups_move_to_the_other_site_and_back_without_data_loss(postgres_bin: Path, tmp_path: Path, consul_count: int) -> None:
    redis = RedisGroup(require_part("Redis"), tmp_path, {}, {})

    def edit(tree: dict) -> None:
        cache = yaml.safe_load((tmp_path / "quorate.yaml").read_text())["groups"]["cache"]
        del tree["checks"]
        tree["groups"]["sessions"] = cache | {"members": {node: cache["members"][name] for node, name in zip(MEMBERS, NAMES, strict=True)}}
        if consul_count == 1:
            tree["coordination"] = {"consul": tree["coordination"]["consul"]["sites"]["east"]}
        for group in tree["groups"].values():
            group["lease"] = {"ttl": "15s", "renew": "2s", "fence_budget": "2s"}
            group["fence"] = ["seal", "watchdog"]  # tests that run in parallel would share the rules of the kernel fence
            group |= {"sites": {"first": "east"} if consul_count == 2 else {}, "objectives": {"failover": {"rto": f"{WAIT_LIMIT_S:.0f}s"}}}

    try:
        async with two_sites(postgres_bin, edit) as sites:

            async def drill(*args: str) -> tuple[int | None, dict]:
                code, output = await sites.quorate("pg3", "drill", *args, "--now", "--output", "json")
                return code, json.loads(output[output.index("{") :]) if "{" in output else {}

            async def is_ready() -> bool:
                return (await drill("--site", "west", "--dry-run"))[0] == 0

            await eventually_async(is_ready)
            code, refused = await drill("main", "--site", "east", "--dry-run")
            assert (code, [(plan["subject"], 'guard "site"' in plan["refusal"]) for plan in refused["plans"]]) == (1, [("main", True)])
            assert await drill("--site", "west") == (1, {})  # without a terminal, it needs --yes

            async def run(*groups: str) -> dict:
                return (await drill(*groups, "--site", "west", "--yes"))[1]

            async def retry(group: str) -> dict | None:
                return next((job for job in (await run(group)).get("jobs", ()) if job["outcome"] != "refused"), None)

            jobs = (await eventually_async(run, 3 * WAIT_LIMIT_S))["jobs"]
            assert [job["subject"] for job in jobs] == ["main", "sessions"]
            for first in jobs:  # on a busy machine a guard can fail in the warm-up, which changes nothing
                job = first if first["outcome"] != "refused" else await eventually_async(lambda: retry(first["subject"]), 3 * WAIT_LIMIT_S)  # noqa: B023
                assert job["outcome"] == "succeeded", json.dumps(job)  # pytest would truncate a dict
                results = job["results"]
                visit = job["results"]["visit"]
                assert (visit["home_site"], visit["site"], visit["leader"]) == ("east", "west", "pg3")
                assert {results["old_leader"], results["new_leader"]} <= {*SITES["east"]}
                assert (results["lost"], results["rpo_s"], results["acknowledged"] > 0) == (0, 0, True)
                assert results["rto_s"] == max(visit["outage_there_s"], visit["outage_back_s"])
            assert sites.cluster.servers["pg3"].psql("SELECT pg_is_in_recovery()") == "t"
    finally:
        await redis.close()
