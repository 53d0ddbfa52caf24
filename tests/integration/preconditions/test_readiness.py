"""Whether a real group calls its next failover ready."""

import time
from pathlib import Path

import aiohttp
import pytest

from tests.polling import eventually_async
from tests.servers.redis_group import running_redis_group

pytestmark = [pytest.mark.slow, pytest.mark.extended]


async def test_readiness_after_a_failover_rests_on_tests_after_it(redis_binary: Path, tmp_path: Path) -> None:
    async with running_redis_group(redis_binary, tmp_path) as group, aiohttp.ClientSession() as session:
        first = await group.wait_healthy()

        async def ready_without(leader: str) -> dict | None:
            async with session.get(f"http://{group.api[first]}/api/v1/status") as response:
                (status,) = (await response.json())["groups"]
            return status["readiness"] if status["leader"] != leader and status["readiness"]["is_ready"] else None

        await eventually_async(lambda: ready_without(""))
        killed_wall_s = time.time()
        group.kill(first)
        assert (await eventually_async(lambda: ready_without(first)))["tested_wall_s"] >= round(killed_wall_s, 1)
