"""The edits of redis.conf that wait for a restart, although quorate, or an operator's CONFIG REWRITE, changes that file."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from actions.instance import Login
from actions.redis.lifecycle import Start
from agent.decision.view import Inventory
from agent.engines.redis.adapter import RedisAdapter
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.redis_member import ON_BOTH, RedisMember

pytestmark = [pytest.mark.slow, pytest.mark.extended]
LINES = """
Timeout 0
hash-max-ziplist-entries 300
client-output-buffer-limit slave 200mb 64mb 60
client-output-buffer-limit pubsub 30m 8mb 60
notify-keyspace-events Eg$
rename-command DEBUG ""
user app on >opensesame ~app:* +@read
"""
"""CONFIG REWRITE spells each of these differently, or adds to it."""


@pytest.fixture
async def agent(redis_binary: Path) -> AsyncIterator[tuple[RedisMember, RedisAdapter]]:
    with RedisMember(redis_binary, "a") as redis:
        (redis.folder / "memory.conf").write_text("maxmemory 50mb\n")
        append(redis, f"{LINES}include {redis.folder}/mem*.conf")
        adapter = RedisAdapter(redis.instance, {}, {}, 1.0)
        adapter.start_upkeep()
        yield redis, adapter
        await adapter.close()


def append(redis: RedisMember, line: str) -> None:
    with redis.instance.config_file.open("a") as file:
        file.write(f"{line}\n")


async def inventory_of(adapter: RedisAdapter) -> Inventory:
    await adapter.runtime_changes()  # which reads it again
    inventory = (await adapter.read(WAIT_LIMIT_S)).inventory
    assert inventory is not None
    return inventory


@ON_BOTH
async def test_edits_are_pending_until_they_are_in_effect(agent: tuple[RedisMember, RedisAdapter]) -> None:
    redis, adapter = agent
    await adapter.start(redis.guard)
    assert (await inventory_of(adapter)).pending_restart == ()
    (redis.folder / "memory.conf").write_text("maxmemory 60mb\n")
    append(redis, "# a comment\ndatabases 32")
    redis.instance.config_file.write_text(redis.instance.config_file.read_text().replace("notify-keyspace-events Eg$\n", ""))

    async def is_noticed() -> bool:
        inventory = (await adapter.read(WAIT_LIMIT_S)).inventory
        return inventory is not None and inventory.pending_restart == ("databases", "maxmemory", "notify-keyspace-events")

    await eventually_async(is_noticed)
    await redis.ask("CONFIG", "SET", "maxmemory", "60mb")
    assert (await inventory_of(adapter)).pending_restart == ("databases", "notify-keyspace-events")
    await adapter.stop(redis.guard)
    await adapter.start(redis.guard)
    assert (await inventory_of(adapter)).pending_restart == ()


@ON_BOTH
async def test_rewrite_is_no_edit_but_hides_the_included_files(agent: tuple[RedisMember, RedisAdapter]) -> None:
    redis, adapter = agent
    append(redis, "notify-keyspace-events Kg$")
    await adapter.start(redis.guard)
    await redis.ask("CONFIG", "SET", "save", "900 1 300 10", "maxclients", "500")
    await redis.ask("CONFIG", "REWRITE")
    inventory = await inventory_of(adapter)
    assert (inventory.pending_restart, inventory.edits_problem) == ((), "")
    (redis.folder / "memory.conf").write_text("maxmemory 60mb\n")
    inventory = await inventory_of(adapter)
    assert (inventory.pending_restart, "maxmemory" in inventory.edits_problem) == ((), True)


@ON_BOTH
async def test_a_saved_change_of_passwords_is_no_edit(agent: tuple[RedisMember, RedisAdapter]) -> None:
    redis, adapter = agent
    await adapter.start(redis.guard)
    for command in (
        ("ACL", "SETUSER", "app", ">second"),
        ("CONFIG", "SET", "masterauth", "second"),
        ("ACL", "SETUSER", "app", "<opensesame"),
    ):
        await redis.ask(*command)
        await redis.ask("CONFIG", "REWRITE")
        inventory = await inventory_of(adapter)
        assert (inventory.pending_restart, inventory.edits_problem) == ((), "")


@ON_BOTH
async def test_replica_that_begins_to_follow_keeps_a_pending_edit_and_saves_its_upstream(redis_binary: Path) -> None:
    password = 'a "b" \\n é#'
    with RedisMember(redis_binary, "a") as primary, RedisMember(redis_binary, "b", {"maxmemory": "50mb"}) as redis:
        await primary.do(Start(primary.instance))
        await primary.ask("REPLICAOF", "NO", "ONE")
        await primary.ask("ACL", "SETUSER", "replica", "on", f">{password}", "+@all")
        instance = replace(redis.instance, replication=Login("replica", password))
        adapter = RedisAdapter(instance, {"a": primary.upstream}, {"a": primary.instance.local}, 1.0)
        adapter.start_upkeep()
        try:
            await adapter.start(redis.guard)
            append(redis, "maxmemory 60mb")
            await adapter.follow("a", redis.guard)
            assert (await inventory_of(adapter)).pending_restart == ("maxmemory",)
            await adapter.stop(redis.guard)
        finally:
            await adapter.close()

        async def has_replica() -> bool:
            return "user=replica" in str(await primary.ask("CLIENT", "LIST", "TYPE", "replica"))

        await primary.ask("CLIENT", "KILL", "TYPE", "replica")
        server = await asyncio.create_subprocess_exec(instance.program, instance.config_file)  # as without quorate
        try:
            await eventually_async(has_replica)
            assert f"maxmemory:{60 << 20}" in str(await redis.ask("INFO", "memory"))
        finally:
            server.kill()
            await server.wait()


async def test_edits_of_a_server_that_the_agent_did_not_start_are_unknown(agent: tuple[RedisMember, RedisAdapter]) -> None:
    redis, adapter = agent
    await redis.do(Start(redis.instance))
    assert (await inventory_of(adapter)).edits_problem
