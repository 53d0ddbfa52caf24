"""Tests with real servers that a Redis which has lost its data never makes the others copy that loss."""

import asyncio
import os
import signal
import time
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.instance import Login
from actions.redis import lifecycle as redis_lifecycle
from actions.redis.files import SET_ASIDE_SUFFIX, UNLOADABLE_DIRECTORY, read_history
from actions.redis.instance import LOOPBACK, Address
from actions.redis.lifecycle import Start, Stop
from actions.redis.process import find_server
from actions.redis.replication import Copy, Promote, read_published_timeline
from actions.redis.session import RedisSession, connected
from agent.decision.command import RejoinMode
from agent.decision.lease import Position
from agent.engines.redis.adapter import RedisAdapter
from agent.engines.redis.rules import EMPTY_POSITION
from tests.polling import eventually_async
from tests.servers.redis_member import ON_BOTH, RedisMember

pytestmark = pytest.mark.slow


def make_adapter(local: RedisMember, other: RedisMember) -> RedisAdapter:
    name = other.instance.node
    return RedisAdapter(local.instance, {name: other.upstream}, {name: Address(LOOPBACK, other.port)}, 1.0)


async def position(adapter: RedisAdapter) -> Position | None:
    return (await adapter.read(2.0)).position


async def test_replica_restarted_without_data_reports_an_empty_position(redis1: RedisMember, redis2: RedisMember) -> None:
    leader = make_adapter(redis1, redis2)
    replica = make_adapter(redis2, redis1)
    await leader.start(redis1.guard)
    await leader.promote(None, (), redis1.guard)
    await replica.start(redis2.guard)
    await replica.follow("n1", redis2.guard)
    await redis2.wait_for_info(master_link_status="up")
    await redis1.ask("SET", "a", "1")
    await eventually_async(lambda: redis2.ask("GET", "a"), 5, "the replica has the key")
    redis1.kill()
    redis2.kill()
    (redis2.instance.data_dir / "dump.rdb").unlink(missing_ok=True)
    before = read_history(redis2.instance.data_dir)
    await replica.start(redis2.guard)
    assert await position(replica) == EMPTY_POSITION
    assert read_history(redis2.instance.data_dir) == before, "no wrong replication ID is recorded"
    await leader.close()
    await replica.close()


# ------------------------------------------------------------------ a full resync that cannot succeed


@pytest.mark.parametrize(("comes_back", "message"), [(False, "refuses connections"), (True, "n1 is no longer the primary")])
async def test_resync_from_a_lost_leader_fails_instead_of_waiting(
    redis1: RedisMember, redis2: RedisMember, message: str, *, comes_back: bool
) -> None:
    """Redis itself would retry forever, and this replica could not be promoted in the meantime."""
    await redis1.do(Start(redis1.instance))
    replica = make_adapter(redis2, redis1)
    await replica.start(redis2.guard)
    if not comes_back:
        redis1.kill()
    async with asyncio.timeout(60):
        with pytest.raises(ActionError, match=message):
            await replica.rejoin("n1", RejoinMode.COPY, redis2.guard)
    await replica.stop_receiving(redis2.guard)
    await replica.close()


@pytest.mark.extended
async def test_endlessly_restarting_resync_is_reported_with_the_buffer_setting(redis_binary: Path, redis2: RedisMember) -> None:
    """Redis restarts the resync every second, and reports that it is receiving in between."""
    with RedisMember(redis_binary, "n1", {"client-output-buffer-limit": "replica 100kb 100kb 1", "repl-backlog-size": "16kb"}) as redis1:
        leader = make_adapter(redis1, redis2)
        replica = make_adapter(redis2, redis1)
        await leader.start(redis1.guard)
        await leader.promote(None, (), redis1.guard)
        await redis1.ask("EVAL", "for i = 1, 500 do redis.call('SET', i, i) end", 0)
        await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 1000)
        await replica.start(redis2.guard)
        await redis2.ask("REPLICAOF", *redis1.upstream[1:])

        async def is_reported() -> bool:
            await redis1.ask("SET", "b", "x" * 200_000)
            return "client-output-buffer-limit" in (await replica.read(2.0)).unhealthy_reason

        await eventually_async(is_reported, 60, "the replica is reported as unhealthy")
        await leader.close()
        await replica.close()


# ------------------------------------------------------------------ prerequisites for promotion


@ON_BOTH
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"rename-command": 'CONFIG ""'}, "`rename-command CONFIG`"),
        ({"rename-command": "REPLICAOF hidden"}, "REPLICAOF is disabled"),
        ({"user": "default on nopass ~* &* +@all -config|set"}, "user default (`admin`) may not run CONFIG SET"),
    ],
    ids=["no CONFIG", "no REPLICAOF", "no permission"],
)
async def test_server_that_cannot_be_promoted_is_reported_in_advance(
    redis_binary: Path, redis2: RedisMember, settings: dict[str, str], message: str
) -> None:
    with RedisMember(redis_binary, "n1", settings) as redis1:
        member = make_adapter(redis1, redis2)
        await member.start(redis1.guard)
        assert message in (await member.read(2.0)).unhealthy_reason
        await member.close()


async def test_stop_is_refused_for_a_master_that_could_not_be_promoted_afterwards(redis_binary: Path) -> None:
    """The server ran before the group was bootstrapped. The operator learns of the problem while it still serves."""
    with RedisMember(redis_binary, "n1", {"rename-command": 'CONFIG ""'}) as redis1:
        redis1.start_manually()
        await redis1.wait_for_info(role="master")
        with pytest.raises(ActionError, match=r"was not stopped.*rejected CONFIG"):
            await redis1.do(Stop(redis1.instance))
        assert await redis1.ask("SET", "a", "1") == "OK"


@pytest.mark.extended
async def test_start_failure_is_reported_until_a_start_succeeds(redis_binary: Path, redis2: RedisMember) -> None:
    """The append-only file is corrupt, as after a power cut."""
    with RedisMember(redis_binary, "n1", {"appendonly": "yes", "logfile": "own.log"}) as redis1:
        member = make_adapter(redis1, redis2)
        await member.start(redis1.guard)
        await member.promote(None, (), redis1.guard)
        for number in range(100):
            await redis1.ask("SET", number, "x" * 100)
        redis1.kill()
        (aof_file,) = redis1.instance.data_dir.glob("appendonlydir/*.incr.aof")
        data = aof_file.read_bytes()
        aof_file.write_bytes(data[:2000] + b"\xff" * 100 + data[2100:])
        with pytest.raises(ActionError, match="failed to start: Bad file format reading the append only file"):
            await member.start(redis1.guard)
        assert "Bad file format" in (await member.read(2.0)).unhealthy_reason
        aof_file.write_bytes(data)
        await member.start(redis1.guard)
        assert not (await member.read(2.0)).unhealthy_reason
        await member.close()


# ------------------------------------------------------------------ a clean stop


@ON_BOTH
async def test_lone_master_without_persistence_is_saved_before_a_stop(redis1: RedisMember) -> None:
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    await redis1.ask("SET", "a", "1")
    await redis1.do(Stop(redis1.instance))
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("GET", "a") == "1"


async def test_preexisting_master_is_saved_even_if_its_replica_is_current(redis1: RedisMember, redis2: RedisMember) -> None:
    """The group may bootstrap from this server, so an old snapshot must not be taken for its data."""
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    await redis1.ask("SET", "a", "old")
    await redis1.ask("SAVE")
    await redis2.do(Start(redis2.instance))
    await redis2.do(Copy(redis2.instance, redis1.upstream))
    await redis1.ask("SET", "a", "new")
    await redis1.do(Stop(redis1.instance))
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("GET", "a") == "new"


async def test_snapshot_saved_for_a_stop_is_not_loaded_after_a_later_crash(redis1: RedisMember) -> None:
    """By then the replicas have newer data."""
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    await redis1.ask("SET", "a", "1")
    await redis1.do(Stop(redis1.instance))
    await redis1.do(Start(redis1.instance))
    await redis1.do(Promote(redis1.instance, 1))
    redis1.kill()
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("DBSIZE") == 0
    assert (redis1.instance.data_dir / f"dump.rdb{SET_ASIDE_SUFFIX}").exists(), "an operator may need the file"


async def test_a_master_whose_replica_is_behind_is_saved_before_it_is_stopped(redis_binary: Path, redis2: RedisMember) -> None:
    with RedisMember(redis_binary, "n1", {"shutdown-timeout": "0"}) as redis1:
        await redis1.do(Start(redis1.instance))
        await redis1.do(Promote(redis1.instance, 1))
        await redis2.do(Start(redis2.instance))
        await redis2.do(Copy(redis2.instance, redis1.upstream))
        server = find_server(redis2.instance.data_dir)
        assert server is not None
        os.kill(server.pid, signal.SIGSTOP)
        await redis1.ask("SET", "a", "1")
        await redis1.do(Stop(redis1.instance, (redis2.instance.local,)))
        await redis1.do(Start(redis1.instance))
        assert await redis1.ask("GET", "a") == "1"


async def test_master_that_predates_the_group_is_saved_without_waiting_for_the_members(redis1: RedisMember, redis2: RedisMember) -> None:
    await redis1.do(Start(redis1.instance))
    await redis1.ask("REPLICAOF", "NO", "ONE")
    await redis1.ask("SET", "a", "1")
    await redis2.do(Start(redis2.instance))
    async with connected(redis2.instance.local) as member:
        connections = (await member.info())["total_connections_received"]
        await redis1.do(Stop(redis1.instance, (redis2.instance.local,)))
        assert (await member.info())["total_connections_received"] == connections
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("GET", "a") == "1"


async def test_master_whose_only_replica_is_not_a_member_is_saved_before_a_stop(
    redis_binary: Path, redis1: RedisMember, redis2: RedisMember
) -> None:
    """The replica is a restored clone or a test server. It announces a member's address from redis.conf but can never lead."""
    await redis1.do(Start(redis1.instance))
    await redis1.do(Promote(redis1.instance, 1))
    await redis1.ask("SET", "a", "1")
    announced = {"replica-announce-ip": LOOPBACK, "replica-announce-port": str(redis2.port)}
    with RedisMember(redis_binary, "stranger", announced) as outsider:
        await outsider.do(Start(outsider.instance))
        await outsider.do(Copy(outsider.instance, redis1.upstream))
        await redis1.do(Stop(redis1.instance, (redis2.instance.local,)))
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("GET", "a") == "1"


async def test_dead_replica_does_not_delay_a_stop_if_another_is_current(
    redis_binary: Path, redis1: RedisMember, redis2: RedisMember
) -> None:
    """The master lists a dead replica as online for a minute."""
    await redis1.do(Start(redis1.instance))
    await redis1.do(Promote(redis1.instance, 1))
    with RedisMember(redis_binary, "n3") as dead:
        for replica in (redis2, dead):
            await replica.do(Start(replica.instance))
            await replica.do(Copy(replica.instance, redis1.upstream))
        server = find_server(dead.instance.data_dir)
        assert server is not None
        os.kill(server.pid, signal.SIGSTOP)
        await redis1.ask("SET", "a", "1")
        assert await redis1.do(Stop(redis1.instance, (redis2.instance.local, dead.instance.local))) is not None
    assert not (redis1.instance.data_dir / "dump.rdb").exists(), "persistence is off, so nothing is saved"
    assert await redis2.ask("GET", "a") == "1"


@pytest.mark.extended
async def test_stop_skips_a_slow_save_if_a_replica_is_current(redis_binary: Path, redis2: RedisMember) -> None:
    """Regression: the server was killed in the middle of the save, which made the save useless."""
    with RedisMember(redis_binary, "n1", {"save": "3600 1000000"}) as redis1:
        await redis1.do(Start(redis1.instance))
        await redis1.do(Promote(redis1.instance, 1))
        await redis1.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
        await redis2.do(Start(redis2.instance))
        await redis2.do(Copy(redis2.instance, redis1.upstream))

        async def is_copied() -> bool:
            return (await redis1.info())["rdb_bgsave_in_progress"] == "0"

        await eventually_async(is_copied, 10, "the replica's copy is made")
        await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 2000)
        await redis1.ask("BGSAVE")

        async def has_slow_save() -> bool:
            return int((await redis1.info())["rdb_last_bgsave_time_sec"]) >= 2

        await eventually_async(has_slow_save, 20, "the save has finished")
        redis1.instance = replace(redis1.instance, stop_timeout_s=3.0)
        assert await redis1.do(Stop(redis1.instance)) is not None
    assert await redis2.ask("DBSIZE") == 1000


async def test_lone_master_with_a_slow_save_is_not_killed(redis1: RedisMember) -> None:
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    await redis1.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
    await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 2000)
    short_timeout = replace(redis1.instance, start_timeout_s=0.2, stop_timeout_s=0.1)
    with pytest.raises(ActionError, match="still saving"):
        await Stop(short_timeout).apply(redis1.guard)
    await eventually_async(lambda: find_server(redis1.instance.data_dir) is None, 20, "the server has saved and exited")
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("DBSIZE") == 1000


async def test_master_without_a_free_connection_is_not_stopped(redis1: RedisMember) -> None:
    """If it were stopped by a signal, it would not save its data."""
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    async with connected(redis1.instance.local) as client:
        await client.execute("SET", "a", "1")
        await client.execute("CONFIG", "SET", "maxclients", 1)
        with pytest.raises(ActionError, match="cannot connect to run SAVE"):
            await Stop(redis1.instance).apply(redis1.guard)
        assert await client.execute("SET", "a", "2") == "OK"


async def test_master_that_hangs_during_a_stop_keeps_running(redis1: RedisMember, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a slow command or disk, quorate cannot determine whether the server has the only copy."""
    redis1.instance = replace(redis1.instance, query_timeout_s=0.2)
    server = await redis1.do(Start(redis1.instance))
    await redis1.do(Promote(redis1.instance, 1))
    await redis1.ask("SET", "a", "1")

    async def hang(session: RedisSession) -> object:
        os.kill(server.pid, signal.SIGSTOP)
        return await read_published_timeline(session)

    monkeypatch.setattr(redis_lifecycle, "read_published_timeline", hang)
    with pytest.raises(ActionError, match="may hold the only copy"):
        await Stop(redis1.instance).apply(redis1.guard)
    os.kill(server.pid, signal.SIGCONT)
    async with asyncio.timeout(60):
        assert await redis1.ask("SET", "b", "2") == "OK", "writes are no longer paused"
    assert await redis1.ask("GET", "a") == "1"


async def test_lone_master_that_cannot_save_is_not_stopped(redis1: RedisMember) -> None:
    redis1.start_manually()
    await redis1.wait_for_info(role="master")
    await redis1.ask("SET", "a", "1")
    (redis1.instance.data_dir / "dump.rdb").mkdir()
    with pytest.raises(ActionError, match="cannot save its data"):
        await Stop(redis1.instance).apply(redis1.guard)
    assert await redis1.ask("SET", "a", "2") == "OK"


# ------------------------------------------------------------------ reinit and recover


async def start_replication(redis1: RedisMember, redis2: RedisMember) -> tuple[RedisAdapter, RedisAdapter]:
    leader = make_adapter(redis1, redis2)
    replica = make_adapter(redis2, redis1)
    await leader.start(redis1.guard)
    await leader.promote(None, (), redis1.guard)
    await redis1.ask("SET", "a", "1")
    await replica.start(redis2.guard)
    await replica.rejoin("n1", RejoinMode.COPY, redis2.guard)
    return leader, replica


@pytest.mark.extended
@ON_BOTH
async def test_every_rejoin_is_a_full_synchronisation(redis1: RedisMember, redis2: RedisMember) -> None:
    leader, replica = await start_replication(redis1, redis2)

    async def hang(_guard: object) -> None:
        os.kill(find_server(redis2.instance.data_dir).pid, signal.SIGSTOP)

    for mode, prepare in zip((*RejoinMode, RejoinMode.COPY), (replica.seal, replica.stop_receiving, replica.stop, hang), strict=True):
        await redis2.ask("CONFIG", "SET", "replica-read-only", "no")
        await redis2.ask("SET", "corrupt", "1")
        await redis2.ask("SAVE")
        await prepare(redis2.guard)
        await replica.rejoin("n1", mode, redis2.guard)
        assert await redis2.ask("KEYS", "*") == ["a"]
    assert ((await redis1.info())["sync_full"], (await replica.read(2.0)).rebuild) == ("5", None)
    await leader.close()
    await replica.close()


async def test_replica_keeps_its_data_if_the_full_resync_cannot_start(redis1: RedisMember, redis2: RedisMember) -> None:
    leader, replica = await start_replication(redis1, redis2)
    wrong_login = RedisAdapter(
        replace(redis2.instance, replication=Login("nobody", "wrong")), {"n1": redis1.upstream}, {"n1": Address(LOOPBACK, redis1.port)}, 1.0
    )
    for adapter, name, message in ((wrong_login, "n1", "WRONGPASS"), (replica, "n3", "not a member")):
        with pytest.raises(ActionError, match=message):
            await adapter.rejoin(name, RejoinMode.COPY, redis2.guard)
    assert await redis2.ask("GET", "a") == "1"
    await leader.close()
    await replica.close()


@pytest.mark.extended
async def test_a_copy_reports_its_progress_and_keeps_the_old_data_until_it_is_complete(redis1: RedisMember, redis2: RedisMember) -> None:
    leader, replica = await start_replication(redis1, redis2)
    (redis2.instance.data_dir / "dump.rdb").unlink(missing_ok=True)
    await redis1.ask("EVAL", "for i = 1, 200 do redis.call('SET', i, string.rep('x', 9999)) end", 0)
    await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 5000, "rdbcompression", "no")
    copy = asyncio.ensure_future(replica.rejoin("n1", RejoinMode.COPY, redis2.guard))

    async def is_copying() -> bool:
        rebuild = (await replica.read(2.0)).rebuild
        return rebuild is not None and rebuild.phase == "copying" and rebuild.done_bytes > 0

    await eventually_async(is_copying)
    assert (redis2.instance.data_dir / UNLOADABLE_DIRECTORY / "dump.rdb").is_file()
    await copy
    assert not (redis2.instance.data_dir / UNLOADABLE_DIRECTORY).exists()
    await leader.close()
    await replica.close()


@pytest.mark.extended
async def test_save_and_stop_preserves_the_data_of_members_without_persistence(redis1: RedisMember, redis2: RedisMember) -> None:
    started_s = time.time()
    leader, replica = await start_replication(redis1, redis2)
    received_s = (await replica.read(2.0)).last_write_wall_s
    assert started_s - 2 <= received_s <= time.time()
    assert (await leader.read(2.0)).last_write_wall_s is None
    await redis1.ask("SET", "a", "2")
    final = await leader.save_and_stop(redis1.guard)
    await replica.stop_receiving(redis2.guard)
    assert (await replica.read(2.0)).last_write_wall_s >= received_s - 1
    assert await replica.save_and_stop(redis2.guard) == final
    for member, node in ((leader, redis1), (replica, redis2)):
        await member.start(node.guard)
        assert (await node.ask("GET", "a"), await position(member)) == ("2", final)
        await member.close()
