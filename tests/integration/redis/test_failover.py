"""Tests with three agents and three Redis servers, without Sentinel: which member leads after each failure, and that no data is wiped."""

import asyncio
import json
import os
import signal
import sys
from asyncio.subprocess import PIPE, STDOUT
from pathlib import Path

import pytest

from actions.redis.aof_position import POSITIONS_FILE
from actions.redis.files import UNLOADABLE_DIRECTORY
from agent.engines.redis.rules import UNKNOWN_POSITION
from agent.watchdog.process import service_pids
from tests.plugins.left_out import require_part
from tests.polling import eventually_async, holds_async
from tests.servers.redis_group import RedisGroup, running_redis_group

pytestmark = pytest.mark.slow

CONFIRMED = ("--yes", "--accept-data-loss")


async def run_cli(group: RedisGroup, *args: str) -> str:
    """Run a `quorate` command and return its combined output."""
    config = ("--config", str(group.folder / "quorate.yaml"))
    # Its own session gives it the same share of the CPU as each agent. In pytest's, it would compete with all other workers for one share.
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "agent", *args, *config, stdout=PIPE, stderr=STDOUT, start_new_session=True
    )
    output = asyncio.create_task(process.communicate())
    _, pending = await asyncio.wait({output}, timeout=60)
    if pending:
        process.kill()
    text = (await output)[0].decode()
    assert not pending, f"`quorate {' '.join(args)}` did not end within 60 s:\n{text}\n{group.logs()}"
    return text


async def wait_for_output(group: RedisGroup, subcommand: str, sentence: str) -> None:
    """Wait until the output of `status` or `explain` contains the sentence."""

    async def is_printed() -> bool:
        return sentence in " ".join((await run_cli(group, subcommand, "cache")).split())

    await eventually_async(is_printed, 30, sentence)


async def write_replicated(group: RedisGroup, key: str, value: str) -> None:
    """Write to the leader and wait until all replicas have the value."""
    (leader,) = group.masters()
    assert group.raw_reply(leader, "SET", key, value).startswith("+OK")
    others = [name for name in group.ports if name != leader]
    await eventually_async(
        lambda: all(f"\r\n{value}\r\n" in group.raw_reply(name, "GET", key) for name in others), 5, "all replicas have it"
    )


async def wait_for_aof_rewrite(group: RedisGroup) -> None:
    """Wait until no append-only file is being rewritten. A replica writes its initial copy to that file in the background."""
    idle = {"aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"}
    await eventually_async(
        lambda: all(idle <= set(group.raw_reply(name, "INFO", "persistence").split()) for name in group.ports), 10, "rewrites end"
    )


@pytest.mark.extended
async def test_killed_master_comes_back_as_a_replica(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Valkey"), tmp_path, {"dual-channel-replication-enabled": "yes"}) as group:
        first = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        group.kill(first)
        second = await group.leader(other_than=first)
        assert "one" in group.raw_reply(second, "GET", "a")
        assert await group.wait_healthy() == second
        assert "one" in group.raw_reply(first, "GET", "a")


@pytest.mark.extended
async def test_shutting_down_each_leader_in_turn_switches_over_and_keeps_the_data(tmp_path: Path) -> None:
    """No server is configured to save. The last one saves anyway, because it has the only copy."""
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        leader = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        for remaining in (2, 1, 0):
            group.end_agent(leader, signal.SIGUSR1)
            agent = group.supervisor.programs[f"agent {leader}"]
            await eventually_async(lambda agent=agent: agent.pid is None, 60, "the agent has exited")
            assert not service_pids(str(group.data_dir(leader)), os.geteuid())
            if remaining:
                leader = await group.leader(other_than=leader)
                assert "one" in group.raw_reply(leader, "GET", "a")
        for name in group.ports:
            group.start_agent(name)
        assert "one" in group.raw_reply(await group.wait_healthy(), "GET", "a")
        history = json.loads(await run_cli(group, "history", "--output", "json"))["history"]["cache"]
        assert [entry["reason"] for entry in history[1:3]] == ["switchover", "switchover"]


async def test_leader_restarted_empty_yields_to_a_replica_with_the_data(tmp_path: Path) -> None:
    """Persistence is off, so promoting the empty server again would make its replicas discard their data."""
    keys = {"on_crash": "restart"}
    async with running_redis_group(require_part("Redis"), tmp_path, keys=keys) as group:
        first = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        group.kill(first)
        second = await group.leader(other_than=first)
        assert "one" in group.raw_reply(second, "GET", "a")
        assert await group.wait_healthy() == second
        assert "one" in group.raw_reply(first, "GET", "a")


@pytest.mark.extended
async def test_switchover_loses_no_data_and_needs_no_full_resync(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path, {"save": "3600 1"}) as group:
        first = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        group.raw_reply(first, "SET", "b", "two")
        other = next(name for name in group.ports if name != first)
        output = await run_cli(group, "switchover", "cache", "--to", other)
        assert await group.leader(other_than=first) == other, output
        assert "two" in group.raw_reply(other, "GET", "b")
        assert await group.wait_healthy() == other
        stats = dict(line.split(":", 1) for line in group.raw_reply(other, "INFO", "stats").splitlines() if ":" in line)
        assert (stats["sync_full"], stats["sync_partial_ok"]) == ("0", "2")


@pytest.mark.extended
async def test_watchdog_kills_the_master_even_after_config_set_dir(tmp_path: Path) -> None:
    """CONFIG SET dir changes the working directory, which quorate uses to find the server's processes."""
    async with running_redis_group(require_part("Redis"), tmp_path, {"enable-protected-configs": "yes"}) as group:
        first = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        (tmp_path / "elsewhere").mkdir()
        assert await group.ask(first, "CONFIG", "SET", "dir", str(tmp_path / "elsewhere")) == "OK"
        await holds_async(lambda: group.masters() == (first,), 6.0, "the master keeps leading")
        group.end_agent(first)
        second = await group.leader(other_than=first)
        assert group.raw_reply(first, "PING") == "", "the watchdog has killed the server"
        assert not service_pids(str(group.data_dir(first)), os.geteuid())
        assert "one" in group.raw_reply(second, "GET", "a")


@pytest.mark.extended
async def test_status_reports_the_redis_engine_and_its_master(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        await group.wait_healthy()

        async def names_the_master() -> bool:
            """Return whether the status reports the Redis engine and the current master, which may have changed on a busy machine."""
            (status,) = json.loads(await run_cli(group, "status", "--output", "json"))["groups"]
            return status["engine"] == "redis" and (status["leader"],) == group.masters()

        await eventually_async(names_the_master, 60, "status names the master")


@pytest.mark.extended
async def test_leader_restarted_empty_does_not_wipe_replicas_whose_agents_are_down(tmp_path: Path) -> None:
    """The leader was a replica before. The position that it recorded then must not be taken for its current data."""
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        first = await group.wait_healthy()
        leader, *_ = (name for name in group.ports if name != first)
        await run_cli(group, "switchover", "cache", "--to", leader)
        assert await group.leader(other_than=first) == leader
        await group.wait_healthy()
        await write_replicated(group, "a", "one")
        others = [name for name in group.ports if name != leader]
        for name in others:
            group.end_agent(name)
        await wait_for_output(group, "status", "leader: 2, available: 0")
        group.kill(leader)
        await wait_for_output(group, "status", f"Redis restarted empty, and {others[0]}, {others[1]} may have more")
        assert group.masters() == ()
        assert all("one" in group.raw_reply(name, "GET", "a") for name in others)


@pytest.mark.extended
async def test_last_remaining_member_is_not_killed_while_it_saves(tmp_path: Path) -> None:
    """An operator restarts the server, and its final save takes longer than the lease."""
    async with running_redis_group(require_part("Redis"), tmp_path, {"save": "3600 1"}) as group:
        last = await group.wait_healthy()
        for name in group.ports:
            if name != last:
                group.end_agent(name)
                group.kill(name)
        await wait_for_output(group, "status", "no failover candidate")
        await group.fill(last, keys=2000, save_s=8.0)
        (pid, *_) = service_pids(str(group.data_dir(last)), os.geteuid())
        os.kill(pid, signal.SIGTERM)
        await eventually_async(lambda: pid not in service_pids(str(group.data_dir(last)), os.geteuid()), 30, "the server exits")
        assert await group.leader() == last
        assert ":2000" in group.raw_reply(last, "DBSIZE")


@pytest.mark.extended
async def test_last_leader_leads_with_its_append_only_file_after_a_power_cut(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path, {"appendonly": "yes", "appendfsync": "always"}) as group:
        await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await wait_for_aof_rewrite(group)
        last = await group.power_cut()
        for name in group.ports:
            group.start_agent(name)
        assert await group.wait_healthy() == last
        assert all("one" in group.raw_reply(name, "GET", "a") for name in group.ports)


@pytest.mark.extended
async def test_replica_with_unloadable_files_resyncs_from_the_leader(tmp_path: Path) -> None:
    """After a power cut its append-only file ends with a block of zeros."""
    async with running_redis_group(require_part("Redis"), tmp_path, {"appendonly": "yes"}) as group:
        leader = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await wait_for_aof_rewrite(group)
        broken = next(name for name in group.ports if name != leader)
        group.end_agent(broken)
        group.kill(broken)
        for file in (group.data_dir(broken) / "appendonlydir").glob("*.incr.aof"):
            file.write_bytes(file.read_bytes() + bytes(4096))
        group.start_agent(broken)
        assert await group.wait_healthy() == leader
        assert "one" in group.raw_reply(broken, "GET", "a")
        assert (group.data_dir(broken) / UNLOADABLE_DIRECTORY).exists()


@pytest.mark.extended
async def test_member_with_a_loadable_append_only_file_leads_after_a_power_cut(tmp_path: Path) -> None:
    """The last leader's file is damaged. Redis stores no replication ID in that file, so quorate records its age next to it."""
    async with running_redis_group(require_part("Redis"), tmp_path, {"appendonly": "yes"}) as group:
        await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await wait_for_aof_rewrite(group)
        await eventually_async(
            lambda: all((group.data_dir(name) / POSITIONS_FILE).exists() for name in group.ports), 10, "all ages are recorded"
        )
        first = await group.power_cut()
        for file in (group.data_dir(first) / "appendonlydir").glob("*.incr.aof"):
            file.write_bytes(b"\xff" * 100 + file.read_bytes())
        for name in group.ports:
            group.start_agent(name)
        second = await group.leader(other_than=first)
        assert "one" in group.raw_reply(second, "GET", "a")
        assert await group.wait_healthy() == second
        assert "one" in group.raw_reply(first, "GET", "a")


@pytest.mark.extended
async def test_sole_surviving_replica_is_recovered_with_the_suggested_command(tmp_path: Path) -> None:
    """Only one replica returns after a power cut, and the age of its data is unknown."""
    async with running_redis_group(require_part("Redis"), tmp_path, {"appendonly": "yes", "appendfsync": "always"}) as group:
        await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await wait_for_aof_rewrite(group)
        first = await group.power_cut()
        survivor = next(name for name in group.ports if name != first)
        (group.data_dir(survivor) / POSITIONS_FILE).unlink(missing_ok=True)
        group.start_agent(survivor)
        await wait_for_output(group, "explain", UNKNOWN_POSITION)
        assert group.masters() == ()
        down = ",".join(sorted(name for name in group.ports if name != survivor))
        await wait_for_output(group, "status", f"quorate recover cache --to {survivor} --assume-down {down}")

        async def try_recover() -> bool:
            return "done:" in await run_cli(group, "recover", "cache", "--to", survivor, "--assume-down", down, *CONFIRMED)

        await eventually_async(try_recover, 180, "the others have been unreachable for long enough")
        assert await group.leader() == survivor
        assert "one" in group.raw_reply(survivor, "GET", "a")


@pytest.mark.extended
async def test_a_restored_backup_replaces_the_data_of_every_member(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path) as group:
        leader = await group.wait_healthy()
        await write_replicated(group, "a", "one")
        await group.save(leader)
        dump = group.data_dir(leader) / "dump.rdb"
        backup = dump.read_bytes()
        await write_replicated(group, "a", "two")
        await run_cli(group, "pause", "cache", "--yes")
        group.kill(leader)
        dump.write_bytes(backup)
        assert "done:" in await run_cli(group, "recover", "cache", "--to", leader, "--restored", *CONFIRMED), group.logs()
        assert "one" in group.raw_reply(leader, "GET", "a")
        for name in (name for name in group.ports if name != leader):
            assert "two" in group.raw_reply(name, "GET", "a")
            assert "done:" in await run_cli(group, "reinit", "cache", name, *CONFIRMED), group.logs()
            assert "one" in group.raw_reply(name, "GET", "a")
