"""Tests of `sync_timeout: never` and a delayed standby in a group of real servers. A frozen WAL receiver simulates a dead host."""

import asyncio
import os
import signal
from pathlib import Path

import aiohttp
import pytest

from agent.demo.cluster import GROUP
from agent.reporting.status import GroupStatus
from tests.polling import eventually_async
from tests.servers.freezing import freeze
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended

SHOW_SYNC_NAMES = "SHOW synchronous_standby_names"


async def sync_standby(group: TestGroup, excluding: str = "") -> str:
    async def recorded() -> str | None:
        status = await group.status(group.leader)
        return None if status is None else next((name for name in status.sync_set or () if name != excluding), None)

    return str(await eventually_async(recorded, 20, "a standby is in the sync set"))


async def replica_probe(group: TestGroup, name: str) -> int:
    async with aiohttp.ClientSession() as session, session.get(f"http://{group.cluster.api[name]}/groups/{GROUP}/replica") as response:
        return response.status


async def test_strict_mode_blocks_commits_without_a_standby_until_sync_timeout_is_set(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"sync_timeout": "never"})) as group:
        servers = group.cluster.servers
        primary = servers[group.leader]
        dead = await sync_standby(group)
        receiver = int(servers[dead].psql("SELECT pid FROM pg_stat_wal_receiver"))
        freeze(receiver)
        try:
            await asyncio.to_thread(primary.psql, "CREATE TABLE replaced ()")
            other = await sync_standby(group, excluding=dead)
            assert await replica_probe(group, other) == 200

            servers[other].psql("ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
            servers[other].psql("SELECT pg_reload_conf()")
            await eventually_async(
                lambda: primary.psql(SHOW_SYNC_NAMES) == 'FIRST 1 ("quorate/no standby")', 20, "the delayed standby is left out"
            )
            assert await replica_probe(group, other) == 503
            commit = asyncio.create_task(asyncio.to_thread(primary.psql, "CREATE TABLE waited ()"))

            async def outage(name: str) -> GroupStatus | None:
                status = await group.status(name)
                return status if status is not None and status.writes is not None and status.writes.cause == "no_standby" else None

            standby_status = await eventually_async(lambda: outage(other), 20, "a standby's agent reports the wait")
            status = await eventually_async(lambda: outage(group.leader), 20, "the leader reports the wait")
            assert (status.sync_wait.standbys, status.sync_wait.is_indefinite, status.sync_set, status.heirs) == ((dead,), True, (), ())
            assert (status.is_strict, standby_status.is_strict) == (True, True)
            assert standby_status.verdict.step.command == "systemctl reload quorate-agent"
            await eventually_async(
                lambda: primary.psql("SELECT 1 FROM pg_stat_activity WHERE query ~ '^CREATE' AND wait_event = 'SyncRep'"),
                10,
                "the commit waits",
            )
            assert (
                '"synchronous_standby_names" changed to ""' not in (group.cluster.directory / group.leader / "data.quorate.log").read_text()
            )

            file = group.cluster.config_file
            file.write_text(file.read_text().replace("sync_timeout: never", "sync_timeout: 2s"))
            group.signal_agent(group.leader, signal.SIGHUP)
            await commit
            assert primary.psql(SHOW_SYNC_NAMES) == ""
        finally:
            os.kill(receiver, signal.SIGCONT)
