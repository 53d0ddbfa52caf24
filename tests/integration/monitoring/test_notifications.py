"""Tests of the notifications about a real group, sent by three agents that all observe the same events."""

import asyncio
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis_group import RedisGroup, running_redis_group
from tests.servers.webhook_receiver import Receiver, receiving

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(180)]
NOTIFY_TIMEOUT_S = 60.0


async def run_cli(group: RedisGroup, *args: str) -> None:
    """Run a `quorate` command as an operator and assert that it succeeds."""
    command = (*args, "--reason", "a test", "--config", str(group.folder / "quorate.yaml"))
    process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *command)
    async with asyncio.timeout(60):
        assert await process.wait() == 0


async def wait_for_heartbeats(receiver: Receiver, group: RedisGroup) -> None:
    """Wait for three more heartbeat notifications from each node, by which time all pending notifications have been sent."""

    def heartbeat_counts() -> Counter[str]:
        return Counter(body["node"] for body in receiver.accepted if "notices" not in body)

    before = heartbeat_counts()
    await eventually_async(
        lambda: all(heartbeat_counts()[node] >= before[node] + 3 for node in group.ports), NOTIFY_TIMEOUT_S, "all heartbeats arrive"
    )


async def test_outage_and_recovery_are_each_notified_once_by_three_nodes(tmp_path: Path) -> None:
    """A channel with a longer delay is not notified of the outage, only of the new leader. Both learn of the possible loss."""
    async with receiving() as receiver, receiving() as delayed_receiver:
        sections = {
            "notifications": {
                "ops": {"webhook": {"url": receiver.url}, "after": "1s", "events": ["group.no_writes", "leader.changed"]},
                "mail": {"webhook": {"url": delayed_receiver.url}, "after": "10m"},
                "pulse": {"webhook": {"url": f"{receiver.url}/{{node}}"}, "every": "1s"},
            }
        }
        async with running_redis_group(require_part("Redis"), tmp_path, sections=sections) as group:
            await wait_for_heartbeats(receiver, group)
            assert receiver.notices() == []
            await run_cli(group, "pause", "cache", "--yes")
            first = await group.leader()
            group.kill(first)
            await eventually_async(receiver.notices, NOTIFY_TIMEOUT_S, "the outage is notified")
            await run_cli(group, "resume", "cache")
            leader = await group.wait_healthy()
            await eventually_async(
                lambda: len(receiver.notices()) > 2 and delayed_receiver.notices(), NOTIFY_TIMEOUT_S, "the recovery is notified"
            )
            await wait_for_heartbeats(receiver, group)

            began, over, loss = sorted(receiver.notices(), key=lambda notice: notice["event"])
            assert (began["event"], began["stage"], began["command"]) == ("group.no_writes", "began", "quorate resume cache")
            assert all(part in began["why"] for part in (f"{first}: Redis is down", "paused"))
            assert (over["event"], over["stage"]) == ("group.no_writes", "over")
            assert over["sentence"].startswith(f"cache accepts writes again on {leader} ")
            (changed,) = delayed_receiver.notices()
            assert changed["event"] == "leader.changed"
            assert loss == changed
            assert changed["sentence"].startswith(f"cache: {leader} replaced {first} ")
