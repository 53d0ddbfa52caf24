"""Tests that saved but unreplicated writes of a crashed Redis primary are served again, or kept in loadable files."""

import asyncio
import json
import shutil
from pathlib import Path

import pytest

from actions.redis.diverged_files import MAX_KEPT_SETS, PREFIX, keep_files
from tests.integration.redis.test_failover import run_cli, wait_for_aof_rewrite, wait_for_output, write_replicated
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis_group import RedisGroup, running_redis_group
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow

APPEND_ONLY = {"appendonly": "yes"}
SLOW_LOAD = {"key-load-delay": "500"}
"""A real data set takes longer to load than an election."""
FILL_SCRIPT = "for i = 1, ARGV[1] do redis.call('SET', 'lagging:' .. i, string.rep('x', 1000)) end"


async def write_unreplicated(group: RedisGroup, leader: str, keys: int) -> None:
    """Disconnect the replicas and block their login until the primary restarts, then write keys."""
    await group.ask(leader, "ACL", "SETUSER", "quorate-replica", "off")
    await group.ask(leader, "CLIENT", "KILL", "TYPE", "replica")
    await group.ask(leader, "EVAL", FILL_SCRIPT, 0, keys)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("settings", "last_command"),
    [
        (APPEND_ONLY, "PING"),
        pytest.param(APPEND_ONLY, "BGREWRITEAOF", marks=pytest.mark.extended),
        pytest.param({"save": "3600 1"}, "SAVE", marks=pytest.mark.extended),
    ],
    ids=["appendonly", "rewrite", "dump"],
)
async def test_crashed_primary_restarts_from_its_files_if_no_replica_is_eligible(
    tmp_path: Path, settings: dict[str, str], last_command: str
) -> None:
    """Redis typically runs out of memory when it forks for a rewrite, and by then it has started a new file."""
    async with running_redis_group(require_part("Redis"), tmp_path, settings | SLOW_LOAD) as group:
        first = await group.wait_healthy()
        await wait_for_aof_rewrite(group)
        await write_unreplicated(group, first, 3000)
        await wait_for_output(group, "status", "failover is not possible")
        await group.ask(first, last_command)
        group.kill(first)
        assert await group.wait_healthy() == first
        assert [await group.ask(name, "DBSIZE") for name in group.ports] == [3000] * 3


@pytest.mark.extended
async def test_history_reports_the_bytes_lost_by_restarting_from_a_dump(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path, {"save": "3600 1"}) as group:
        first = await group.wait_healthy()
        await write_unreplicated(group, first, 3000)
        await group.save(first)
        await group.ask(first, "EVAL", FILL_SCRIPT, 0, 5000)
        await wait_for_output(group, "status", "failover is not possible")
        group.kill(first)
        assert await group.wait_healthy() == first

        async def later_entries() -> list[dict]:
            return json.loads(await run_cli(group, "history", "--output", "json"))["history"]["cache"][1:]

        (entry,) = await eventually_async(later_entries)
        assert (await group.ask(first, "DBSIZE"), entry["lost_bytes"] // 1_000_000, "crashed" in entry["sentence"]) == (3000, 5, True)


@pytest.mark.extended
async def test_lagging_replica_is_promoted_if_the_crashed_primary_has_no_persistence(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        first = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await write_unreplicated(group, first, 3000)
        await wait_for_output(group, "status", "failover is not possible")
        group.kill(first)
        second = await group.leader(other_than=first)
        assert await group.ask(second, "KEYS", "*") == ["a"]


@pytest.mark.extended
async def test_the_files_of_a_crashed_primary_survive_its_resynchronisation(tmp_path: Path) -> None:
    """A switchover leaves no such files, because the new primary has every write."""
    async with running_redis_group(require_part("Redis"), tmp_path, APPEND_ONLY) as group:
        first = await group.wait_healthy()
        await wait_for_aof_rewrite(group)
        await run_cli(group, "switchover", "cache")
        second = await group.leader(other_than=first)
        await group.wait_healthy()
        await wait_for_aof_rewrite(group)
        assert list(group.data_dir(first).glob(f"{PREFIX}*")) == []

        await write_unreplicated(group, second, 10)
        group.kill(second)
        await group.leader(other_than=second)
        await group.wait_healthy()
        await wait_for_aof_rewrite(group)
        assert await group.ask(second, "DBSIZE") == 0
        (kept_dir,) = group.data_dir(second).glob(f"{PREFIX}*")
        await eventually_async(lambda: str(kept_dir) in (tmp_path / f"agent.{second}.log").read_text(), 10, "the log names the directory")

    with RedisMember(require_part("Redis"), "rescue", APPEND_ONLY) as rescue:
        await asyncio.to_thread(shutil.copytree, kept_dir, rescue.instance.data_dir, dirs_exist_ok=True)
        rescue.start_manually()
        await rescue.wait_for_info(loading="0")
        assert await rescue.ask("DBSIZE") == 10


def test_data_files_are_preserved_without_duplicates_and_old_copies_are_pruned(redis1: RedisMember) -> None:
    data_dir = redis1.instance.data_dir
    assert keep_files(redis1.instance) is None
    for size in range(1, 12):
        (data_dir / "new.rdb").write_bytes(bytes(size))
        (data_dir / "new.rdb").replace(data_dir / "dump.rdb")
        assert keep_files(redis1.instance) == keep_files(redis1.instance) == data_dir / f"{PREFIX}{size}"
    assert sorted(file.stat().st_size for file in data_dir.glob(f"{PREFIX}*/dump.rdb")) == list(range(12 - MAX_KEPT_SETS, 12))
