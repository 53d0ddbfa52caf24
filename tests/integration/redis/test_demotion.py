"""Demotes a real Redis primary, and verifies what its clients and its successor get."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest

from actions.base import ActionError
from actions.redis.catch_up import PAUSE_MS
from actions.redis.demotion import SuccessorBehind
from actions.redis.instance import LOOPBACK, Address
from actions.redis.lifecycle import Start, Stop
from actions.redis.process import ROLE_FILE, find_server
from actions.redis.replication import Copy
from actions.redis.session import connected
from agent.decision.view import ServiceState
from agent.engines.redis.adapter import RedisAdapter
from agent.engines.redis.reader import server_of
from checks.redis.commands import is_writable
from tests.integration.redis.test_data_loss import make_adapter
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.redis_member import ON_BOTH, RedisMember

pytestmark = pytest.mark.slow

Pair = tuple[RedisAdapter, RedisAdapter]
BEFORE_THE_PAUSE_ENDS_S = PAUSE_MS / 2000


async def no_route() -> None:
    pass


@pytest.fixture
async def pair(redis1: RedisMember, redis2: RedisMember) -> AsyncIterator[Pair]:
    """n1 is the primary with the key `a`, and n2 streams from it."""
    primary = make_adapter(redis1, redis2)
    replica = make_adapter(redis2, redis1)
    await primary.start(redis1.guard)
    await primary.promote(None, (), redis1.guard)
    await replica.start(redis2.guard)
    await redis2.do(Copy(redis2.instance, redis1.upstream))
    await redis1.ask("SET", "a", "1")
    await eventually_async(lambda: redis2.ask("GET", "a"))
    yield primary, replica
    await primary.close()
    await replica.close()


@ON_BOTH
async def test_demoted_primary_follows_its_successor_without_a_copy(pair: Pair, redis1: RedisMember, redis2: RedisMember) -> None:
    primary, replica = pair
    process = find_server(redis1.instance.data_dir)
    async with connected(redis1.instance.local) as writer, connected(redis1.instance.local) as subscriber:
        await subscriber.execute("SUBSCRIBE", "news")

        async def write_during_the_pause() -> None:
            writer.send(("SET", "a", "unconfirmed"))

        final = await primary.hand_over("n2", write_during_the_pause, redis1.guard)
        for client in (writer, subscriber):
            with pytest.raises(ActionError, match="closed the connection"):
                await client.read_reply()
    view = await primary.read(WAIT_LIMIT_S)
    assert (view.state, view.upstream, view.position, view.sealed) == (ServiceState.STANDBY, None, final, True)
    assert (redis1.instance.data_dir / ROLE_FILE).read_text().split()[0] == "standby"
    assert (await replica.stop_receiving(redis2.guard)).lsn == final.lsn
    await replica.promote(None, (), redis2.guard)
    await redis2.ask("SET", "b", "2")
    with redis1.instance.config_file.open("a") as file:
        file.write("timeout 900\n")
    await primary.follow("n2", redis1.guard)
    assert "timeout 900" in redis1.instance.config_file.read_text(), "an edit must survive until the restart that applies it"
    await eventually_async(lambda: redis1.ask("GET", "b"))
    assert (await redis1.ask("GET", "a"), (await redis2.info())["sync_full"], find_server(redis1.instance.data_dir)) == ("1", "0", process)


@pytest.mark.parametrize("is_running", [True, False])
async def test_writes_resume_if_the_successor_lacks_some(pair: Pair, redis1: RedisMember, redis2: RedisMember, is_running: bool) -> None:
    if is_running:
        await redis2.ask("REPLICAOF", LOOPBACK, redis2.port)  # it keeps its replication ID, and receives nothing
    else:
        await redis2.do(Stop(redis2.instance))
    await redis1.ask("SET", "a", "2")
    with pytest.raises(SuccessorBehind):
        await pair[0].hand_over("n2", pytest.fail, redis1.guard)
    assert await asyncio.wait_for(redis1.ask("SET", "b", "3"), BEFORE_THE_PAUSE_ENDS_S) == "OK"
    await redis2.do(Start(redis2.instance))
    await redis2.do(Copy(redis2.instance, redis1.upstream))
    await pair[0].hand_over("n2", no_route, redis1.guard)
    assert await redis2.ask("MGET", "a", "b") == ["2", "3"]


async def test_primary_that_refuses_the_demotion_is_killed(pair: Pair, redis1: RedisMember, redis2: RedisMember) -> None:
    await redis1.ask("ACL", "SETUSER", "default", "-replicaof")
    final = await pair[0].hand_over("n2", no_route, redis1.guard)
    assert find_server(redis1.instance.data_dir) is None
    assert (await pair[0].read(WAIT_LIMIT_S)).position == final
    assert (await pair[1].stop_receiving(redis2.guard)).lsn >= final.lsn


async def test_restarted_agent_ends_the_pause_of_an_interrupted_demotion(pair: Pair, redis1: RedisMember, redis2: RedisMember) -> None:
    async def die() -> None:
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        await pair[0].hand_over("n2", die, redis1.guard)
    write = asyncio.ensure_future(redis1.ask("INCR", "a"))
    await redis1.wait_for_info(blocked_clients="1")
    restarted = make_adapter(redis1, redis2)
    await restarted.read(WAIT_LIMIT_S)
    restarted.start_upkeep()
    try:
        assert await asyncio.wait_for(write, BEFORE_THE_PAUSE_ENDS_S) == 2
    finally:
        await restarted.close()


async def test_exhausted_maxclients_is_reported_and_prevents_no_demotion(pair: Pair, redis1: RedisMember) -> None:
    primary = pair[0]
    await primary.read(WAIT_LIMIT_S)
    primary.start_upkeep()

    async def has_inventory() -> bool:
        return (await primary.read(WAIT_LIMIT_S)).inventory is not None

    await eventually_async(has_inventory)
    await redis1.ask("CONFIG", "SET", "maxclients", 10)
    async with AsyncExitStack() as clients:

        async def is_full() -> bool:
            try:
                await (await clients.enter_async_context(connected(redis1.instance.local))).execute("PING")
            except ActionError:
                return [finding.name for finding in (await primary.read(WAIT_LIMIT_S)).findings] == ["maxclients"]
            return False

        await eventually_async(is_full)
        await primary.hand_over("n2", no_route, redis1.guard)
    view = await primary.read(WAIT_LIMIT_S)
    assert (view.state, view.findings) == (ServiceState.STANDBY, ())


async def test_replica_streams_only_once_its_copy_is_loaded(pair: Pair, redis1: RedisMember, redis2: RedisMember) -> None:
    """Until then a primary that needs it rejects writes, which a failover would not repair."""
    server = server_of(Address(LOOPBACK, redis1.port))
    await redis1.ask("CONFIG", "SET", "min-replicas-to-write", 1, "repl-diskless-sync-delay", 1000)
    await redis2.ask("REPLICAOF", "NO", "ONE")
    await redis2.ask("SET", "own", "write")
    await redis1.wait_for_info(connected_slaves="0")
    assert (await is_writable(server, WAIT_LIMIT_S))[0] is False
    await redis2.ask("REPLICAOF", LOOPBACK, redis1.port)
    await redis1.wait_for_info(connected_slaves="1")
    assert (await is_writable(server, WAIT_LIMIT_S))[0] is None
    await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 10**9, "repl-diskless-sync-delay", 0)
    await redis2.wait_for_info(master_sync_in_progress="1")
    view = await pair[1].read(WAIT_LIMIT_S)
    assert (view.upstream, view.receiving, view.is_copying) == ("n1", False, True)
