"""Tests with real servers that a Redis which has lost its data never makes the others copy that loss."""

from __future__ import annotations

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


def service(own: RedisMember, other: RedisMember) -> RedisAdapter:
    name = other.instance.node
    return RedisAdapter(own.instance, {name: other.upstream}, {name: Address(LOOPBACK, other.port)}, 1.0)


async def position(of: RedisAdapter) -> Position | None:
    return (await of.read(2.0)).position


async def test_a_replica_that_came_back_empty_is_on_none_of_the_groups_timelines(one: RedisMember, two: RedisMember) -> None:
    leader = service(one, two)
    replica = service(two, one)
    await leader.start(one.guard)
    await leader.promote(None, (), one.guard)
    await replica.start(two.guard)
    await replica.follow("n1", two.guard)
    await two.becomes(master_link_status="up")
    await one.ask("SET", "a", "1")
    await eventually_async(lambda: two.ask("GET", "a"), 5, "the replica has the key")
    one.kill()
    two.kill()
    (two.instance.data_dir / "dump.rdb").unlink(missing_ok=True)
    before = read_history(two.instance.data_dir)
    await replica.start(two.guard)
    assert await position(replica) == EMPTY_POSITION
    assert read_history(two.instance.data_dir) == before, "no wrong replication ID is recorded"
    await leader.close()
    await replica.close()


# ------------------------------------------------------------------ a full resync that cannot succeed


@pytest.mark.parametrize(("comes_back", "why"), [(False, "refuses connections"), (True, "n1 is no longer the primary")])
async def test_nobody_waits_for_a_copy_of_a_leader_that_is_gone(one: RedisMember, two: RedisMember, why: str, *, comes_back: bool) -> None:
    """Redis itself would retry forever, and this replica could not be promoted in the meantime."""
    await one.do(Start(one.instance))
    replica = service(two, one)
    await replica.start(two.guard)
    if not comes_back:
        one.kill()
    async with asyncio.timeout(60):
        with pytest.raises(ActionError, match=why):
            await replica.rejoin("n1", RejoinMode.COPY, two.guard)
    await replica.stop_receiving(two.guard)
    await replica.close()


async def test_a_copy_that_never_ends_is_told_with_the_setting_that_is_too_small(redis_binary: Path, two: RedisMember) -> None:
    """Redis restarts the resync every second, and reports that it is receiving in between."""
    with RedisMember(redis_binary, "n1", {"client-output-buffer-limit": "replica 100kb 100kb 1", "repl-backlog-size": "16kb"}) as one:
        leader = service(one, two)
        replica = service(two, one)
        await leader.start(one.guard)
        await leader.promote(None, (), one.guard)
        await one.ask("EVAL", "for i = 1, 500 do redis.call('SET', i, i) end", 0)
        await one.ask("CONFIG", "SET", "rdb-key-save-delay", 1000)
        await replica.start(two.guard)
        await two.ask("REPLICAOF", *one.upstream[1:])

        async def told() -> bool:
            await one.ask("SET", "b", "x" * 200_000)
            return "client-output-buffer-limit" in (await replica.read(2.0)).unhealthy_reason

        await eventually_async(told, 60, "the replica is reported as unhealthy")
        await leader.close()
        await replica.close()


# ------------------------------------------------------------------ prerequisites for promotion


@ON_BOTH
@pytest.mark.parametrize(
    ("settings", "why"),
    [
        ({"rename-command": 'CONFIG ""'}, "`rename-command CONFIG`"),
        ({"rename-command": "REPLICAOF hidden"}, "REPLICAOF is disabled"),
        ({"user": "default on nopass ~* &* +@all -config|set"}, "user default (`admin`) may not run CONFIG SET"),
    ],
    ids=["no CONFIG", "no REPLICAOF", "no permission"],
)
async def test_a_server_that_could_not_be_made_leader_says_so_before(
    redis_binary: Path, two: RedisMember, settings: dict[str, str], why: str
) -> None:
    with RedisMember(redis_binary, "n1", settings) as one:
        member = service(one, two)
        await member.start(one.guard)
        assert why in (await member.read(2.0)).unhealthy_reason
        await member.close()


async def test_a_master_that_could_not_be_made_leader_again_is_not_stopped(redis_binary: Path) -> None:
    """The server ran before the group was bootstrapped. The operator learns of the problem while it still serves."""
    with RedisMember(redis_binary, "n1", {"rename-command": 'CONFIG ""'}) as one:
        one.start_by_hand()
        await one.becomes(role="master")
        with pytest.raises(ActionError, match=r"was not stopped.*rejected CONFIG"):
            await one.do(Stop(one.instance))
        assert await one.ask("SET", "a", "1") == "OK"


async def test_why_it_does_not_start_is_known_until_it_does(redis_binary: Path, two: RedisMember) -> None:
    """The append-only file is corrupt, as after a power cut."""
    with RedisMember(redis_binary, "n1", {"appendonly": "yes", "logfile": "own.log"}) as one:
        member = service(one, two)
        await member.start(one.guard)
        await member.promote(None, (), one.guard)
        for number in range(100):
            await one.ask("SET", number, "x" * 100)
        one.kill()
        (written,) = one.instance.data_dir.glob("appendonlydir/*.incr.aof")
        data = written.read_bytes()
        written.write_bytes(data[:2000] + b"\xff" * 100 + data[2100:])
        with pytest.raises(ActionError, match="failed to start: Bad file format reading the append only file"):
            await member.start(one.guard)
        assert "Bad file format" in (await member.read(2.0)).unhealthy_reason
        written.write_bytes(data)
        await member.start(one.guard)
        assert not (await member.read(2.0)).unhealthy_reason
        await member.close()


# ------------------------------------------------------------------ a clean stop


@ON_BOTH
async def test_a_lone_master_that_saves_nothing_is_saved_before_it_is_stopped(one: RedisMember) -> None:
    one.start_by_hand()
    await one.becomes(role="master")
    await one.ask("SET", "a", "1")
    await one.do(Stop(one.instance))
    await one.do(Start(one.instance))
    assert await one.ask("GET", "a") == "1"


async def test_a_master_that_was_found_is_saved_although_its_replica_has_all(one: RedisMember, two: RedisMember) -> None:
    """The group may bootstrap from this server, so an old snapshot must not be taken for its data."""
    one.start_by_hand()
    await one.becomes(role="master")
    await one.ask("SET", "a", "old")
    await one.ask("SAVE")
    await two.do(Start(two.instance))
    await two.do(Copy(two.instance, one.upstream))
    await one.ask("SET", "a", "new")
    await one.do(Stop(one.instance))
    await one.do(Start(one.instance))
    assert await one.ask("GET", "a") == "new"


async def test_what_was_saved_for_a_stop_is_not_taken_for_the_data_of_a_later_crash(one: RedisMember) -> None:
    """By then the replicas have newer data."""
    one.start_by_hand()
    await one.becomes(role="master")
    await one.ask("SET", "a", "1")
    await one.do(Stop(one.instance))
    await one.do(Start(one.instance))
    await one.do(Promote(one.instance, 1))
    one.kill()
    await one.do(Start(one.instance))
    assert await one.ask("DBSIZE") == 0
    assert (one.instance.data_dir / f"dump.rdb{SET_ASIDE_SUFFIX}").exists(), "an operator may need the file"


async def test_a_master_whose_replica_is_behind_is_saved_before_it_is_stopped(redis_binary: Path, two: RedisMember) -> None:
    with RedisMember(redis_binary, "n1", {"shutdown-timeout": "0"}) as one:
        await one.do(Start(one.instance))
        await one.do(Promote(one.instance, 1))
        await two.do(Start(two.instance))
        await two.do(Copy(two.instance, one.upstream))
        server = find_server(two.instance.data_dir)
        assert server is not None
        os.kill(server.pid, signal.SIGSTOP)
        await one.ask("SET", "a", "1")
        await one.do(Stop(one.instance, (two.instance.local,)))
        await one.do(Start(one.instance))
        assert await one.ask("GET", "a") == "1"


async def test_a_master_that_only_a_stranger_copies_is_saved_before_it_ends(redis_binary: Path, one: RedisMember, two: RedisMember) -> None:
    """The replica is a restored clone or a test server. It announces a member's address from redis.conf but can never lead."""
    await one.do(Start(one.instance))
    await one.do(Promote(one.instance, 1))
    await one.ask("SET", "a", "1")
    announced = {"replica-announce-ip": LOOPBACK, "replica-announce-port": str(two.port)}
    with RedisMember(redis_binary, "stranger", announced) as stranger:
        await stranger.do(Start(stranger.instance))
        await stranger.do(Copy(stranger.instance, one.upstream))
        await one.do(Stop(one.instance, (two.instance.local,)))
    await one.do(Start(one.instance))
    assert await one.ask("GET", "a") == "1"


async def test_a_dead_replica_makes_no_stop_slow_when_another_one_has_all(redis_binary: Path, one: RedisMember, two: RedisMember) -> None:
    """The master lists a dead replica as online for a minute."""
    await one.do(Start(one.instance))
    await one.do(Promote(one.instance, 1))
    with RedisMember(redis_binary, "n3") as dead:
        for replica in (two, dead):
            await replica.do(Start(replica.instance))
            await replica.do(Copy(replica.instance, one.upstream))
        server = find_server(dead.instance.data_dir)
        assert server is not None
        os.kill(server.pid, signal.SIGSTOP)
        await one.ask("SET", "a", "1")
        assert await one.do(Stop(one.instance, (two.instance.local, dead.instance.local))) is not None
    assert not (one.instance.data_dir / "dump.rdb").exists(), "persistence is off, so nothing is saved"
    assert await two.ask("GET", "a") == "1"


async def test_nobody_waits_for_a_long_save_when_a_replica_has_all(redis_binary: Path, two: RedisMember) -> None:
    """Regression: the server was killed in the middle of the save, which made the save useless."""
    with RedisMember(redis_binary, "n1", {"save": "3600 1000000"}) as one:
        await one.do(Start(one.instance))
        await one.do(Promote(one.instance, 1))
        await one.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
        await two.do(Start(two.instance))
        await two.do(Copy(two.instance, one.upstream))

        async def copied() -> bool:
            return (await one.info())["rdb_bgsave_in_progress"] == "0"

        await eventually_async(copied, 10, "the replica's copy is made")
        await one.ask("CONFIG", "SET", "rdb-key-save-delay", 2000)
        await one.ask("BGSAVE")

        async def took_long() -> bool:
            return int((await one.info())["rdb_last_bgsave_time_sec"]) >= 2

        await eventually_async(took_long, 20, "the save has finished")
        one.instance = replace(one.instance, stop_timeout_s=3.0)
        assert await one.do(Stop(one.instance)) is not None
    assert await two.ask("DBSIZE") == 1000


async def test_a_lone_master_that_saves_for_long_is_left_to_end_by_itself(one: RedisMember) -> None:
    one.start_by_hand()
    await one.becomes(role="master")
    await one.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
    await one.ask("CONFIG", "SET", "rdb-key-save-delay", 2000)
    hasty = replace(one.instance, start_timeout_s=0.2, stop_timeout_s=0.1)
    with pytest.raises(ActionError, match="still saving"):
        await Stop(hasty).apply(one.guard)
    await eventually_async(lambda: find_server(one.instance.data_dir) is None, 20, "the server has saved and exited")
    await one.do(Start(one.instance))
    assert await one.ask("DBSIZE") == 1000


async def test_a_master_without_a_free_connection_goes_on(one: RedisMember) -> None:
    """If it were stopped by a signal, it would not save its data."""
    one.start_by_hand()
    await one.becomes(role="master")
    async with connected(one.instance.local) as client:
        await client.execute("SET", "a", "1")
        await client.execute("CONFIG", "SET", "maxclients", 1)
        with pytest.raises(ActionError, match="cannot connect to run SAVE"):
            await Stop(one.instance).apply(one.guard)
        assert await client.execute("SET", "a", "2") == "OK"


async def test_a_master_that_hangs_while_it_is_asked_goes_on(one: RedisMember, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a slow command or disk, quorate cannot determine whether the server has the only copy."""
    one.instance = replace(one.instance, query_timeout_s=0.2)
    server = await one.do(Start(one.instance))
    await one.do(Promote(one.instance, 1))
    await one.ask("SET", "a", "1")

    async def hang(session: RedisSession) -> object:
        os.kill(server.pid, signal.SIGSTOP)
        return await read_published_timeline(session)

    monkeypatch.setattr(redis_lifecycle, "read_published_timeline", hang)
    with pytest.raises(ActionError, match="may hold the only copy"):
        await Stop(one.instance).apply(one.guard)
    os.kill(server.pid, signal.SIGCONT)
    async with asyncio.timeout(60):
        assert await one.ask("SET", "b", "2") == "OK", "writes are no longer paused"
    assert await one.ask("GET", "a") == "1"


async def test_a_lone_master_that_cannot_save_goes_on(one: RedisMember) -> None:
    one.start_by_hand()
    await one.becomes(role="master")
    await one.ask("SET", "a", "1")
    (one.instance.data_dir / "dump.rdb").mkdir()
    with pytest.raises(ActionError, match="cannot save its data"):
        await Stop(one.instance).apply(one.guard)
    assert await one.ask("SET", "a", "2") == "OK"


# ------------------------------------------------------------------ reinit and recover


async def replicating(one: RedisMember, two: RedisMember) -> tuple[RedisAdapter, RedisAdapter]:
    leader = service(one, two)
    replica = service(two, one)
    await leader.start(one.guard)
    await leader.promote(None, (), one.guard)
    await one.ask("SET", "a", "1")
    await replica.start(two.guard)
    await replica.rejoin("n1", RejoinMode.COPY, two.guard)
    return leader, replica


@ON_BOTH
async def test_every_rejoin_is_a_full_synchronisation(one: RedisMember, two: RedisMember) -> None:
    leader, replica = await replicating(one, two)

    async def hang(_guard: object) -> None:
        os.kill(replica.main_pid(), signal.SIGSTOP)

    for mode, before in zip((*RejoinMode, RejoinMode.COPY), (replica.seal, replica.stop_receiving, replica.stop, hang), strict=True):
        await two.ask("CONFIG", "SET", "replica-read-only", "no")
        await two.ask("SET", "corrupt", "1")
        await two.ask("SAVE")
        await before(two.guard)
        await replica.rejoin("n1", mode, two.guard)
        assert await two.ask("KEYS", "*") == ["a"]
    assert ((await one.info())["sync_full"], (await replica.read(2.0)).rebuild) == ("5", None)
    await leader.close()
    await replica.close()


async def test_a_replica_keeps_its_data_if_it_could_not_copy_the_leader(one: RedisMember, two: RedisMember) -> None:
    leader, replica = await replicating(one, two)
    wrong_login = RedisAdapter(
        replace(two.instance, replication=Login("nobody", "wrong")), {"n1": one.upstream}, {"n1": Address(LOOPBACK, one.port)}, 1.0
    )
    for refused, name, why in ((wrong_login, "n1", "WRONGPASS"), (replica, "n3", "not a member")):
        with pytest.raises(ActionError, match=why):
            await refused.rejoin(name, RejoinMode.COPY, two.guard)
    assert await two.ask("GET", "a") == "1"
    await leader.close()
    await replica.close()


async def test_a_copy_reports_its_progress_and_keeps_the_old_data_until_it_is_complete(one: RedisMember, two: RedisMember) -> None:
    leader, replica = await replicating(one, two)
    (two.instance.data_dir / "dump.rdb").unlink(missing_ok=True)
    await one.ask("EVAL", "for i = 1, 200 do redis.call('SET', i, string.rep('x', 9999)) end", 0)
    await one.ask("CONFIG", "SET", "rdb-key-save-delay", 5000, "rdbcompression", "no")
    copy = asyncio.ensure_future(replica.rejoin("n1", RejoinMode.COPY, two.guard))

    async def is_copying() -> bool:
        rebuild = (await replica.read(2.0)).rebuild
        return rebuild is not None and rebuild.phase == "copying" and rebuild.done_bytes > 0

    await eventually_async(is_copying)
    assert (two.instance.data_dir / UNLOADABLE_DIRECTORY / "dump.rdb").is_file()
    await copy
    assert not (two.instance.data_dir / UNLOADABLE_DIRECTORY).exists()
    await leader.close()
    await replica.close()


async def test_members_without_persistence_come_back_with_their_data_after_a_saving_stop(one: RedisMember, two: RedisMember) -> None:
    began_s = time.time()
    leader, replica = await replicating(one, two)
    received_s = (await replica.read(2.0)).last_write_wall_s
    assert began_s - 2 <= received_s <= time.time()
    assert (await leader.read(2.0)).last_write_wall_s is None
    await one.ask("SET", "a", "2")
    final = await leader.save_and_stop(one.guard)
    await replica.stop_receiving(two.guard)
    assert (await replica.read(2.0)).last_write_wall_s >= received_s - 1
    assert await replica.save_and_stop(two.guard) == final
    for member, node in ((leader, one), (replica, two)):
        await member.start(node.guard)
        assert (await node.ask("GET", "a"), await position(member)) == ("2", final)
        await member.close()
