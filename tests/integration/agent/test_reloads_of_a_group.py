"""Reloads that would cost a group its primary or split it between two coordinators, with real agents and servers."""

import asyncio
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from agent.cli.main import run
from agent.demo import client
from agent.demo.cluster import GROUP, MEMBERS
from tests.polling import eventually_async
from tests.servers.etcd import etcd_cluster
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.redis_group import NAMES, running_redis_group

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]
REFUSED = 78


async def quorate(group: TestGroup, node: str, *arguments: str) -> int:
    return await asyncio.to_thread(run, [*arguments, "--config", str(group.cluster.config_file), "--node", node])


def edit(group: TestGroup, change: Callable[[dict], object]) -> None:
    tree = yaml.safe_load(group.cluster.config_file.read_text())
    change(tree)
    group.cluster.config_file.write_text(yaml.safe_dump(tree))


async def reload(group: TestGroup, *nodes: str) -> list[int]:
    return [await quorate(group, node, "config", "reload") for node in nodes]


def interruptions(group: TestGroup) -> tuple[str, int]:
    """Return when the primary started, and how many writes it has rejected."""
    return group.cluster.servers[group.leader].psql("SELECT pg_postmaster_start_time()"), group.sampler.members[group.leader].rejections


async def wait_for_renewal(group: TestGroup) -> None:
    started_s = time.monotonic()

    async def is_renewed() -> bool:
        waited_s = time.monotonic() - started_s
        status = await group.status(group.leader)
        return status is not None and status.lease_moved_s is not None and status.lease_moved_s < waited_s

    await eventually_async(is_renewed)


async def rename(group: TestGroup, old: str, new: str) -> None:
    before = interruptions(group)
    assert await quorate(group, group.leader, "pause", old, "--reason", "rename") == 0
    edit(group, lambda tree: tree.update(groups={new: tree["groups"][old]}))
    assert await reload(group, group.leader, *group.others, group.leader) == [REFUSED, 0, 0, 0]
    group.name = new
    assert await group.wait_healthy() == group.leader
    assert [status.name for status in (await client.fetch_status(group.cluster.api[group.leader])).groups] == [new]
    assert interruptions(group) == before


async def test_group_is_renamed_only_in_a_pause_and_can_take_its_old_name_again(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(postgres_bin, lease={"ttl": "10s"})) as group:
        original = group.cluster.config_file.read_text()
        edit(group, lambda tree: tree.update(groups={"orders": tree["groups"][GROUP]}))
        assert await reload(group, *MEMBERS) == [REFUSED] * 3
        assert [await quorate(group, node, "agent", "--dry-run") for node in (group.leader, group.others[0])] == [REFUSED, 0]
        group.cluster.config_file.write_text(original)
        edit(group, lambda tree: tree["groups"][GROUP]["members"].pop(group.leader))
        assert await reload(group, group.leader) == [REFUSED]
        group.cluster.config_file.write_text(original)

        await rename(group, GROUP, "orders")
        group.cluster.servers[group.leader].psql("INSERT INTO quorate_demo VALUES (72)")
        group.cluster.kill_service(group.leader)
        group.leader = await group.new_leader(60)
        await group.wait_healthy()
        await eventually_async(lambda: group.leader in group.sampler.wrote())
        await rename(group, "orders", GROUP)
        assert group.cluster.servers[group.leader].psql("SELECT id FROM quorate_demo") == "72"
        assert group.sampler.overlap_s() == 0


async def test_renamed_redis_group_keeps_keys_that_were_never_saved(redis_binary: Path, tmp_path: Path) -> None:
    async with running_redis_group(redis_binary, tmp_path, {}, {"lease": {"ttl": "10s"}}) as group:
        leader = await group.wait_healthy()
        file = tmp_path / "quorate.yaml"
        assert await asyncio.to_thread(run, ["pause", "cache", "--reason", "rename", "--config", str(file), "--node", leader]) == 0
        file.write_text(file.read_text().replace("  cache:", "  sessions:"))
        for number, node in enumerate(sorted(NAMES, key=lambda name: name == leader)):
            await group.ask(leader, "SET", f"key{number}", "value")
            assert await asyncio.to_thread(run, ["config", "reload", "--config", str(file), "--node", node]) == 0

        async def has_leader() -> bool:
            status = await client.fetch_status(group.api[leader])
            return status is not None and [(found.name, found.leader is None) for found in status.groups] == [("sessions", False)]

        await eventually_async(has_leader)
        assert await group.ask(await group.wait_healthy(), "EXISTS", "key0", "key1", "key2") == 3


async def test_removed_group_leaves_ordinary_servers_and_nothing_else(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(postgres_bin, lease={"ttl": "10s"})) as group:
        assert await quorate(group, group.leader, "pause", GROUP, "--reason", "removal") == 0
        edit(group, lambda tree: tree.pop("groups"))
        assert await reload(group, *group.others, group.leader) == [0, 0, 0]

        assert group.cluster.servers[group.leader].psql("SHOW synchronous_standby_names") == ""
        assert [file for node in MEMBERS for file in (group.state_dir(node) / "groups").iterdir()] == []
        with closing(sqlite3.connect(group.cluster.coordination)) as store:
            assert store.execute("SELECT key FROM entries WHERE key LIKE ?", (f"%{GROUP}/%",)).fetchall() == []
        standby = group.cluster.servers[group.others[0]]
        assert standby.psql("SELECT pg_promote()") == "t"
        member = group.sampler.members[group.others[0]]
        # A watchdog that still held the server would kill it within 75 ms.
        await eventually_async(lambda: any(last_s - first_s > 1 for first_s, last_s in member.spans))


async def test_removal_that_cannot_hand_back_the_server_fails_the_reload(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(postgres_bin, lease={"ttl": "10s"})) as group:
        assert await quorate(group, group.leader, "pause", GROUP, "--reason", "removal") == 0
        group.cluster.kill_service(group.others[0])
        edit(group, lambda tree: tree.pop("groups"))
        assert await reload(group, *group.others, group.leader) == [1, 0, 0]


async def test_urls_of_the_coordinator_are_reloaded_unless_one_leads_to_a_copy_of_it(postgres_bin: Path, tmp_path: Path) -> None:
    with etcd_cluster() as etcd, etcd_cluster(servers=1) as copy:
        options = ClusterOptions(postgres_bin, lease={"ttl": "15s"}, coordination={"etcd": {"url": etcd.urls[0]}})
        async with running_group(options) as group:
            before = interruptions(group)
            etcd.etcdctl("snapshot", "save", str(tmp_path / "snapshot"), urls=etcd.urls[:1])
            await asyncio.to_thread(copy.restore, tmp_path / "snapshot")
            not_started = "http://127.0.0.1:1"
            for urls, code in (([etcd.urls[1], *copy.urls], REFUSED), ([not_started], REFUSED), ([*etcd.urls[1:], not_started], 0)):
                edit(group, lambda tree, urls=urls: tree["coordination"]["etcd"].update(url=urls))
                assert await reload(group, *MEMBERS) == [code] * 3
            etcd.servers[0].kill()
            for _ in range(2):  # the first may have been under way; a leader that cannot renew restarts its server instead
                await wait_for_renewal(group)
            assert interruptions(group) == before
            group.cluster.kill_service(group.leader)
            assert await group.new_leader(60) in group.others
