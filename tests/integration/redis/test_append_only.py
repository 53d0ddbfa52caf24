"""`durability: sync` turns on the append-only file of a real server without risking its data, and reports eviction."""

import contextlib
import os
from dataclasses import replace
from functools import partial

import pytest

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES
from actions.redis import append_only
from actions.redis.append_only import turn_on_append_only
from agent.configuration.group_spec import group_spec_of
from agent.watchdog.process import kill_tree
from tests.features import require_ipv6
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.scenarios.building import context
from tests.servers.held_redis import ADDRESSES, GUARD, IPV6_ADDRESS, HeldRedis
from tests.servers.network_namespace import own_loopback
from tests.servers.redis_member import ON_BOTH
from tests.servers.small_disk import small_file_system

pytestmark = pytest.mark.extended

FILL = "for i = 1, 1000 do redis.call('set', i, i) end"


@pytest.fixture(autouse=True)
def network():
    require_ipv6()
    with own_loopback(*ADDRESSES.values(), IPV6_ADDRESS):
        yield


@pytest.fixture
def servers(redis_binary, tmp_path_factory):
    return HeldRedis(redis_binary, tmp_path_factory.mktemp("a"))


def is_configured(member):
    return "appendonly yes" in member.instance.config_file.read_text()


async def succeeds(member, *command):
    with contextlib.suppress(ActionError):
        return await member.ask(*command)


async def crash_and_start(member):
    kill_tree(str(member.instance.data_dir), os.geteuid(), WAIT_LIMIT_S)
    await member.adapter.start(GUARD)


async def keep_up(member, *, paused=False):
    """Do one round of the agent's upkeep, and return the findings."""
    member.adapter.set_group(group_spec_of(member.configuration, "jobs"), replace(context().record, paused=paused))
    await member.read()
    await member.adapter._sync_upkeep.keep_append_only()
    return {finding.name: finding.sentence for finding in (await member.read()).findings}


@ON_BOTH
async def test_primary_and_replica_keep_their_data_through_a_crash(servers):
    async with servers.running() as group:
        await group.a.ask("EVAL", FILL, 0)
        for member in (group.a, group.b):

            async def is_done(member=member):
                return await keep_up(member) == {} and is_configured(member) and await member.ask("DBSIZE") == 1000

            await eventually_async(is_done)
        for member in (group.a, group.b):
            await crash_and_start(member)
            assert await member.ask("DBSIZE") == 1000


async def test_crash_before_the_file_is_complete_leaves_the_dump_in_use(servers):
    async with servers.running() as group:
        await group.a.ask("EVAL", FILL, 0)
        await eventually_async(partial(succeeds, group.a, "SAVE"))
        await group.a.ask("CONFIG", "SET", "rdb-key-save-delay", 1_000_000)
        assert [await turn_on_append_only(group.a.instance) for _ in range(3)] == [False] * 3
        await crash_and_start(group.a)
        assert (await group.a.ask("DBSIZE"), is_configured(group.a)) == (1000, False)


async def test_nothing_changes_in_a_pause(servers):
    async with servers.running() as group:
        await keep_up(group.a, paused=True)
        assert await group.a.ask("CONFIG", "GET", "appendonly") == ["appendonly", "no"]


async def test_lack_of_disk_space_is_a_finding(servers):
    with small_file_system(servers.a.instance.data_dir, RESERVE_BYTES >> 20):
        async with servers.running() as group:
            assert "not enough disk space" in (await keep_up(group.a))["append_only"]
            assert await group.a.ask("CONFIG", "GET", "appendonly") == ["appendonly", "no"]


async def test_lack_of_memory_is_a_finding(servers, monkeypatch):
    monkeypatch.setattr("actions.memory.available_bytes", lambda: iter((1000,)))
    async with servers.running() as group:
        assert "not enough memory" in (await keep_up(group.a))["append_only"]
        assert await group.a.ask("CONFIG", "GET", "appendonly") == ["appendonly", "no"]


@ON_BOTH
async def test_server_starts_with_all_its_data_after_its_disk_was_full(servers, monkeypatch):
    monkeypatch.setattr(append_only, "RESERVE_BYTES", 0)
    filler = servers.a.instance.data_dir / "filler"
    with small_file_system(servers.a.instance.data_dir, 32):
        async with servers.running() as group:
            await eventually_async(lambda: turn_on_append_only(group.a.instance))
            await group.a.ask("SET", "before", 1)
            with contextlib.suppress(OSError):
                filler.write_bytes(bytes(33 << 20))
            await group.a.ask("SET", "during", "x" * 20_000)
            with pytest.raises(ActionError, match="MISCONF"):
                await group.a.ask("SET", "refused", 1)
            filler.unlink()
            await eventually_async(partial(succeeds, group.a, "SET", "after", 1))
            await crash_and_start(group.a)
            assert await group.a.ask("EXISTS", "before", "during", "after") == 3


@pytest.mark.parametrize(("keys", "findings"), [({"durability": "sync"}, ["eviction"]), ({}, [])], ids=["sync", "the default"])
async def test_eviction_is_a_finding_only_if_sync_was_asked_for(redis_binary, tmp_path_factory, keys, findings):
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("a"), group=keys).running() as group:
        await group.a.ask("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru")
        await group.a.read()
        assert list(await keep_up(group.a)) == findings
        assert await group.a.ask("CONFIG", "GET", "appendonly") == ["appendonly", "yes" if findings else "no"]
