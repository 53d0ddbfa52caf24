"""Tests of the record of availability with real agents."""

import asyncio
import csv
import itertools
import subprocess
import sys
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.demo import client
from agent.demo.throwaway_postgres import free_port
from tests.bench.service_agents import service_agents
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.redis_group import running_redis_group

pytestmark = pytest.mark.extended


async def test_failed_runs_count_and_omissions_are_reported(tmp_path: Path) -> None:
    statuses = itertools.cycle((200, 502, 502))
    api = f"127.0.0.1:{free_port()}"

    async def balancer(_request: web.BaseRequest) -> web.Response:
        return web.Response(status=next(statuses))

    async def after_ten_seconds() -> dict | None:
        async with session.get("/api/v1/uptime") as response:
            (shop,) = (await response.json())["subjects"]
        return shop if shop["available_s"] + shop["down_s"] > 10 else None

    async def failed_preconditions() -> list[str]:
        return [
            result.name
            for result in (await client.fetch_status(api)).preconditions
            if result.severity == "warning" and result.state == "failed"
        ]

    async with RawTestServer(balancer) as server, service_agents() as agents, aiohttp.ClientSession(f"http://{api}") as session:
        configuration = {
            "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
            "nodes": {"n1": {"api": api}, "stopped": {"api": f"127.0.0.1:{free_port()}"}},
            "checks": {"shop": {"type": "http", "url": str(server.make_url("/")), "every": "200ms"}},
        }
        agents.start("n1", configuration)
        await eventually_async(lambda: client.fetch_status(api))
        shop = await eventually_async(after_ten_seconds)
        assert (shop["availability_ratio"], shop["outages"]) == (pytest.approx(1 / 3, abs=0.1), 0)

        async with session.get("/api/v1/uptime?format=csv") as response:
            assert [row["name"] for row in csv.DictReader((await response.text()).splitlines())] == ["shop"]
            assert response.headers["Quorate-Incomplete"].startswith("stopped: ")
            assert response.content_disposition.filename == "availability-incomplete.csv"

        command = (sys.executable, "-m", "agent", "uptime", "shop", "typo", "-c", agents.directory / "n1.yaml", "--node", "n1")
        result = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=WAIT_LIMIT_S)
        assert (result.returncode, "typo" in result.stderr, "shop" in result.stderr) == (0, True, False)

        file = agents.directory / "state/n1/availability.sqlite"
        file.unlink()
        file.mkdir()
        assert await eventually_async(failed_preconditions) == ["availability_history"]


@pytest.mark.timeout(400)
async def test_outage_in_a_pause_is_listed_while_it_lasts(tmp_path: Path) -> None:
    async def outages() -> list[dict]:
        async with session.get("/api/v1/uptime?name=cache") as response:
            return (await response.json())["outages"]

    async def long_outages() -> list[dict]:
        return [outage for outage in await outages() if outage["maintenance_s"] > 3]

    async with running_redis_group(require_part("Redis"), tmp_path) as group, aiohttp.ClientSession(f"http://{group.api['r1']}") as session:
        command = ("pause", "cache", "--yes", "--reason", "a restore", "--config", str(tmp_path / "quorate.yaml"))
        assert await (await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *command)).wait() == 0
        group.kill(await group.leader())
        (outage,) = await eventually_async(long_outages)
    assert (outage["is_ongoing"], outage["down_s"]) == (True, 0)
