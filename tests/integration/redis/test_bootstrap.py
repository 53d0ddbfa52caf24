"""Tests of which data a new group starts with when its Redis servers were already running."""

import re
import subprocess
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.redis_group import PASSWORD, RedisGroup

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@asynccontextmanager
async def new_group(directory: Path, settings: Mapping[str, str], keys: Mapping[str, object] | None = None) -> AsyncIterator[RedisGroup]:
    """Yield a Redis group that has not been bootstrapped and has no running processes."""
    group = RedisGroup(require_part("Redis"), directory, settings, keys or {})
    try:
        yield group
    finally:
        await group.close()


async def test_running_master_leads_rather_than_a_long_disconnected_replica(tmp_path: Path) -> None:
    """An append-only file stores no offset, so after a stop the master's offset is lower than the replica's."""
    async with new_group(tmp_path, {"appendonly": "yes"}) as group:
        with group.config_file("r2").open("a") as file:
            file.write(f"replicaof 127.0.0.1 {group.ports['r1']}\nmasteruser quorate-replica\nmasterauth {PASSWORD}\n")
        for name in ("r1", "r2"):
            group.start_manually(name)
        await eventually_async(lambda: group.facts("r2").get("master_link_status") == "up", 15, "r2 follows")
        assert await group.ask("r1", "SET", "a", "old") == "OK"
        await eventually_async(lambda: "old" in group.raw_reply("r2", "GET", "a"), 5, "r2 has the key")
        await group.ask("r1", "ACL", "SETUSER", "quorate-replica", "off")
        await group.ask("r1", "CLIENT", "KILL", "TYPE", "replica")
        assert await group.ask("r1", "SET", "a", "new") == "OK"
        group.start()
        assert await group.wait_healthy() == "r1"
        assert "new" in group.raw_reply("r1", "GET", "a")


async def test_switchover_before_the_bootstrap_names_the_members_that_it_waits_for(tmp_path: Path) -> None:
    async with new_group(tmp_path, {}) as group:
        group.start(("r1",))
        options = ["--yes", "--config", str(tmp_path / "quorate.yaml"), "--node", "r1"]

        def outcome() -> tuple[int, list[str]]:
            command = [sys.executable, "-m", "agent", "switchover", "cache", *options]
            result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=WAIT_LIMIT_S)
            return result.returncode, re.findall(r"\br[23]\b", result.stderr)

        await eventually_async(lambda: outcome() == (1, ["r2", "r3"]))


async def test_master_with_a_slow_save_is_not_killed_during_bootstrap(tmp_path: Path) -> None:
    """The master is unresponsive while it saves, and no other server has its data."""
    async with new_group(tmp_path, {"save": "3600 1"}, {"quorum": {"patience": "500ms"}}) as group:
        group.start_manually("r1")
        await eventually_async(lambda: "PONG" in group.raw_reply("r1", "PING"), 5, "r1 answers")
        await group.fill("r1", keys=2000, save_s=4.0)
        group.start()
        assert await group.wait_healthy() == "r1"
        assert ":2000" in group.raw_reply("r1", "DBSIZE")
