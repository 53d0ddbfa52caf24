"""Tests of the notifications about a real group, sent by three agents that all observe the same events."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.notice_receiver import Receiver, receiving
from tests.servers.redis_group import RedisGroup, running_redis_group

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]
TOLD_S = 60.0


async def order(group: RedisGroup, *words: str) -> None:
    """Run a `quorate` command as an operator and assert that it succeeds."""
    command = (*words, "--reason", "a test", "--config", str(group.folder / "quorate.yaml"))
    process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *command)
    async with asyncio.timeout(60):
        assert await process.wait() == 0


async def all_live_on(people: Receiver, group: RedisGroup) -> None:
    """Wait for three more heartbeat notifications from each node, by which time all pending notifications have been sent."""

    def pulses() -> Counter[str]:
        return Counter(body["node"] for body in people.taken if "notices" not in body)

    before = pulses()
    await eventually_async(lambda: all(pulses()[node] >= before[node] + 3 for node in group.ports), TOLD_S, "all heartbeats arrive")


async def test_an_outage_is_told_once_and_its_end_once_by_three_nodes_together(tmp_path: Path) -> None:
    """A channel with a longer delay is not notified of the outage, only of the new leader."""
    async with receiving() as people, receiving() as patient:
        sections = {
            "notifications": {
                "ops": {"webhook": {"url": people.url}, "after": "1s", "events": ["group.no_writes", "leader.changed"]},
                "mail": {"webhook": {"url": patient.url}, "after": "10m"},
                "pulse": {"webhook": {"url": f"{people.url}/{{node}}"}, "every": "1s"},
            }
        }
        async with running_redis_group(require_part("Redis"), tmp_path, sections=sections) as group:
            await all_live_on(people, group)
            assert people.told() == []
            await order(group, "pause", "cache", "--yes")
            first = await group.leader()
            group.kill(first)
            await eventually_async(people.told, TOLD_S, "the outage is notified")
            await order(group, "resume", "cache")
            leader = await group.whole()
            await eventually_async(lambda: len(people.told()) > 1 and patient.told(), TOLD_S, "the recovery is notified")
            await all_live_on(people, group)

            began, over = people.told()
            assert (began["event"], began["stage"], began["command"]) == ("group.no_writes", "began", "quorate resume cache")
            assert all(part in began["why"] for part in (f"{first}: Redis is down", "paused"))
            assert (over["event"], over["stage"]) == ("group.no_writes", "over")
            assert over["sentence"].startswith(f"cache accepts writes again on {leader} ")
            (changed,) = patient.told()
            assert changed["event"] == "leader.changed"
            assert changed["sentence"].startswith(f"cache: {leader} replaced {first} ")
