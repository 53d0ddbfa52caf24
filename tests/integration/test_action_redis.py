"""Tests of the Redis actions with real servers: sealing, promotion, replication and stopping."""

from __future__ import annotations

import os
import signal
import socket
import threading
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from actions.base import ActionError, ActionTooLate, Guard
from actions.instance import Login
from actions.redis.files import UNLOADABLE_DIRECTORY, is_sealed, read_history
from actions.redis.instance import LOOPBACK, NO_UPSTREAM
from actions.redis.lifecycle import Fence, Seal, Start, StartAnew, Stop
from actions.redis.process import find_server, processes_of, recorded_process
from actions.redis.replication import Copy, Follow, Promote, StopReceiving, query_timeline
from actions.redis.session import RedisRefused, RedisSession
from agent.configuration.instances import Redis, RedisTls
from agent.configuration.redis_tls import redis_context
from agent.engines.redis.adapter import RedisAdapter
from tests.guards import no_step
from tests.polling import eventually, eventually_async
from tests.servers.redis_member import ON_BOTH, RedisMember

pytestmark = pytest.mark.slow


async def lead(member: RedisMember, timeline: int = 1) -> None:
    await member.do(Start(member.instance))
    await member.do(Promote(member.instance, timeline))


async def pair(leader: RedisMember, standby: RedisMember) -> None:
    await lead(leader)
    await leader.ask("SET", "a", "1")
    await standby.do(Start(standby.instance))
    await standby.do(Copy(standby.instance, leader.upstream))


# ------------------------------------------------------------------ seal


@ON_BOTH
async def test_a_master_that_anybody_starts_again_comes_up_as_a_replica(one: RedisMember) -> None:
    await lead(one)
    await one.ask("SET", "a", "1")
    assert is_sealed(one.instance.config_file)
    one.kill()
    one.start_by_hand()
    await one.becomes(role="slave", master_port="0")
    with pytest.raises(RedisRefused, match="READONLY"):
        await one.ask("SET", "a", "2")


@ON_BOTH
async def test_a_rewritten_file_of_a_master_is_sealed_again(one: RedisMember) -> None:
    await lead(one)
    await one.ask("CONFIG", "REWRITE")
    assert not is_sealed(one.instance.config_file)
    await one.do(Seal(one.instance))
    one.kill()
    one.start_by_hand()
    await one.becomes(role="slave")


async def test_an_empty_restart_wipes_no_replica(one: RedisMember, two: RedisMember) -> None:
    """Persistence is off, so if the server restarted as a master its replicas would copy its empty data set."""
    await pair(one, two)
    one.kill()
    one.start_by_hand()
    await one.becomes(role="slave")
    await two.becomes(master_link_status="down")
    assert await two.ask("GET", "a") == "1"


# ------------------------------------------------------------------ promotion


@ON_BOTH
async def test_a_promotion_begins_the_groups_next_timeline_and_says_so(one: RedisMember, two: RedisMember) -> None:
    await pair(one, two)
    await one.ask("SET", "b", "2")
    await eventually_async(lambda: two.ask("GET", "b"), 5, "the replica has the key")
    one.kill()
    end = await two.do(StopReceiving(two.instance))
    line = await two.do(Promote(two.instance, 7))
    assert (line.timeline, line.switch) == (7, end)
    assert read_history(two.instance.data_dir)[-1] == line
    assert (await two.info())["master_replid"] == line.replication_id
    assert f"timeline=7 from=0/{end}" in Path(f"/proc/{(await two.info())['process_id']}/cmdline").read_text()


async def test_no_promotion_without_permission(one: RedisMember) -> None:
    await one.do(Start(one.instance))

    def too_late() -> None:
        raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await Promote(one.instance, 1).apply(Guard(too_late, no_step))
    assert (await one.info())["role"] == "slave"


async def test_a_permission_that_ends_meanwhile_ends_the_server(one: RedisMember) -> None:
    await one.do(Start(one.instance))
    asked: list[int] = []

    def once() -> None:
        asked.append(1)
        if len(asked) > 1:
            raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await Promote(one.instance, 1).apply(Guard(once, no_step))
    assert processes_of(one.instance.data_dir) == ()


async def test_a_disk_that_hangs_costs_no_data(one: RedisMember, two: RedisMember, monkeypatch: pytest.MonkeyPatch) -> None:
    """Writes that WAIT confirmed exist only in this replica's memory."""
    await pair(one, two)
    one.kill()
    await two.do(StopReceiving(two.instance))
    two.instance = replace(two.instance, promote_timeout_s=2.0)
    disk = threading.Event()
    with monkeypatch.context() as hanging:
        hanging.setattr(os, "fsync", lambda _: disk.wait(10))
        with pytest.raises(ActionError, match="timed out"):
            await Promote(two.instance, 2).apply(two.guard)
        disk.set()
    assert await two.ask("GET", "a") == "1"
    await two.do(Promote(two.instance, 2))
    assert await two.ask("GET", "a") == "1"


async def test_a_disk_that_hangs_once_it_is_master_is_not_waited_for(
    one: RedisMember, two: RedisMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    await pair(one, two)
    one.kill()
    await two.do(StopReceiving(two.instance))
    await two.do(Seal(two.instance))
    disk = threading.Event()
    with monkeypatch.context() as hanging:
        hanging.setattr(os, "fsync", lambda _: disk.wait(10))
        line = await two.do(Promote(two.instance, 2))
        disk.set()
    assert await query_timeline(two.instance.local, 2.0) == line
    assert await two.ask("GET", "a") == "1"


async def test_a_server_that_hangs_once_it_is_master_keeps_its_data_and_its_timeline(
    one: RedisMember, two: RedisMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server already accepts writes, so killing it would lose data that exists only in its memory."""
    await pair(one, two)
    one.kill()
    await two.do(StopReceiving(two.instance))
    two.instance = replace(two.instance, promote_timeout_s=2.0)
    server = recorded_process(two.instance.data_dir)
    assert server is not None
    do = RedisSession.execute

    async def do_and_hang(session: RedisSession, *words: str | int) -> object:
        answer = await do(session, *words)
        if words == ("REPLICAOF", "NO", "ONE"):
            os.kill(server.pid, signal.SIGSTOP)
        return answer

    monkeypatch.setattr(RedisSession, "execute", do_and_hang)
    line = await Promote(two.instance, 2).apply(two.guard)
    os.kill(server.pid, signal.SIGCONT)
    said = await query_timeline(two.instance.local, 5.0)
    assert said is not None
    assert said[1:] == line[1:]
    assert await two.ask("GET", "a") == "1"


async def test_one_that_still_receives_is_not_promoted(one: RedisMember, two: RedisMember) -> None:
    await pair(one, two)
    with pytest.raises(ActionError, match="still replicating"):
        await Promote(two.instance, 2).apply(two.guard)


async def test_the_leader_refuses_writes_without_the_replicas_it_needs(one: RedisMember, two: RedisMember) -> None:
    one.instance = replace(one.instance, min_replicas=1, min_replicas_max_lag_s=2)
    await lead(one)
    with pytest.raises(RedisRefused, match="NOREPLICAS"):
        await one.ask("SET", "a", "1")
    await two.do(Start(two.instance))
    await two.do(Follow(two.instance, one.upstream))

    async def takes_writes() -> bool:
        try:
            return await one.ask("SET", "a", "1") == "OK"
        except RedisRefused:
            return False

    await eventually_async(takes_writes, 10, "writes are accepted with one replica")
    server = find_server(two.instance.data_dir)
    assert server is not None
    os.kill(server.pid, signal.SIGSTOP)

    async def refuses_writes() -> bool:
        return not await takes_writes()

    await eventually_async(refuses_writes, 6, "a frozen replica no longer counts")


async def test_a_promotion_leaves_the_operators_own_guard_as_it_is(redis_binary: Path) -> None:
    with RedisMember(redis_binary, "n1", {"min-replicas-to-write": "1"}) as one:
        await lead(one)
        with pytest.raises(RedisRefused, match="NOREPLICAS"):
            await one.ask("SET", "a", "1")


# ------------------------------------------------------------------ replication


@ON_BOTH
async def test_the_old_leader_that_was_stopped_takes_up_the_stream(redis_binary: Path, two: RedisMember) -> None:
    """The server saved its replication offset, so it needs no full resync."""
    with RedisMember(redis_binary, "n1", {"save": "3600 1"}) as one:
        await pair(one, two)
        end = await one.do(Stop(one.instance, (two.instance.local,)))
        assert end == await two.do(StopReceiving(two.instance))
        await two.do(Promote(two.instance, 2))
        await two.ask("SET", "b", "2")
        await one.do(Start(one.instance))
        await one.do(Follow(one.instance, two.upstream))
        await one.becomes(master_link_status="up")
        assert (await two.info())["sync_partial_ok"] == "1"
        await eventually_async(lambda: one.ask("GET", "b"), 5, "the later write arrives")


async def test_a_follower_goes_on_following_whoever_starts_it(one: RedisMember, two: RedisMember) -> None:
    await pair(one, two)
    two.kill()
    two.start_by_hand()
    await two.becomes(role="slave", master_port=str(one.port), master_link_status="up")


@ON_BOTH
async def test_a_replicas_login_is_taken_from_the_configuration(redis_binary: Path, two: RedisMember) -> None:
    user = {"user": "replica on >hunter2 +psync +sync +replconf +ping"}
    with RedisMember(redis_binary, "n1", user) as one:
        await lead(one)
        await one.ask("ACL", "SETUSER", "default", "-psync", "-sync")
        await two.do(Start(two.instance))
        two.instance = replace(two.instance, follow_timeout_s=0.5)
        with pytest.raises(ActionError, match="link to n1 is still down"):
            await Follow(two.instance, one.upstream).apply(two.guard)
        two.instance = replace(two.instance, follow_timeout_s=10.0, replication=Login("replica", "hunter2"))
        await two.do(Follow(two.instance, one.upstream))


async def test_one_whose_files_do_not_load_starts_without_them_and_they_are_kept(one: RedisMember) -> None:
    snapshot = one.instance.data_dir / "dump.rdb"
    snapshot.write_bytes(b"REDIS9999")
    with pytest.raises(ActionError, match="failed to start"):
        await Start(one.instance).apply(one.guard)
    await one.do(StartAnew(one.instance))
    assert (snapshot.parent / UNLOADABLE_DIRECTORY / snapshot.name).read_bytes() == b"REDIS9999"


async def test_data_that_is_not_at_fault_stays_where_it_is(one: RedisMember) -> None:
    """Another process is using the server's port."""
    await lead(one)
    await one.ask("SET", "a", "1")
    await one.do(Stop(one.instance))
    with socket.socket() as other:
        other.bind((LOOPBACK, one.port))
        other.listen()
        with pytest.raises(ActionError, match="failed to start"):
            await StartAnew(one.instance).apply(one.guard)
    await one.do(Start(one.instance))
    assert await one.ask("GET", "a") == "1"


async def test_what_a_whole_copy_replaces_is_thrown_away_beside_the_work(one: RedisMember, two: RedisMember) -> None:
    """Otherwise a former leader with much data is unresponsive for so long that it is considered hung."""
    for member in (one, two):
        await lead(member)
        await member.ask("SET", "a", "1")
    await two.do(Stop(two.instance))
    await two.do(Start(two.instance))
    await two.do(Copy(two.instance, one.upstream))
    await two.becomes(lazyfreed_objects="1")


async def test_a_master_neither_follows_nor_stops_receiving(one: RedisMember, two: RedisMember) -> None:
    await lead(one)
    for action in (Follow(one.instance, two.upstream), StopReceiving(one.instance), Start(one.instance)):
        with pytest.raises(ActionError, match=r"is a primary|accepts writes"):
            await action.apply(one.guard)
    assert (await one.info())["role"] == "master"


async def test_who_stops_receiving_stays_a_replica_of_nobody(one: RedisMember, two: RedisMember) -> None:
    await pair(one, two)
    end = await two.do(StopReceiving(two.instance))
    facts = await two.info()
    assert (facts["master_host"], int(facts["master_port"])) == NO_UPSTREAM
    await one.ask("SET", "a", "2")
    assert int((await two.info())["master_repl_offset"]) == end


# ------------------------------------------------------------------ process management


async def test_a_server_outlives_whoever_started_it_and_is_found_by_its_folder(one: RedisMember) -> None:
    server = await one.do(Start(one.instance))
    assert find_server(one.instance.data_dir) == server == recorded_process(one.instance.data_dir)
    assert Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()[1] != str(os.getpid())
    await one.do(Fence(one.instance, 1.0))
    assert find_server(one.instance.data_dir) is None


async def test_a_replica_whose_stop_takes_too_long_is_ended_by_force(one: RedisMember) -> None:
    await lead(one)
    await one.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
    await one.ask("CONFIG", "SET", "save", "3600 1", "rdb-key-save-delay", 5000)
    await one.ask("REPLICAOF", *NO_UPSTREAM)
    one.instance = replace(one.instance, stop_timeout_s=0.2)
    assert await one.do(Stop(one.instance)) is None


async def test_a_file_that_redis_does_not_understand_is_told(one: RedisMember) -> None:
    with one.instance.config_file.open("a") as file:
        file.write("no-such-setting 1\n")
    with pytest.raises(ActionError, match=r"failed to start: .*[Bb]ad directive"):
        await Start(one.instance).apply(one.guard)


async def test_what_an_earlier_life_left_is_fenced_first(one: RedisMember) -> None:
    await lead(one)
    server = recorded_process(one.instance.data_dir)
    assert server is not None
    await one.ask("CONFIG", "SET", "rdb-key-save-delay", 1_000_000)
    await one.ask("MSET", *(str(number) for number in range(60)))
    await one.ask("BGSAVE")
    os.kill(server.pid, signal.SIGKILL)
    eventually(lambda: find_server(one.instance.data_dir) is None, 5, "the server is gone")
    with pytest.raises(ActionError, match="fenced first"):
        await Start(one.instance).apply(one.guard)
    await one.do(Fence(one.instance, 1.0))
    assert list(one.instance.data_dir.glob("temp-*.rdb")), "a temporary file as large as the data remains"
    await one.do(Start(one.instance))
    assert not list(one.instance.data_dir.glob("temp-*.rdb"))


# ------------------------------------------------------------------ TLS


async def test_over_tls_alone_it_leads_and_follows(redis_binary: Path, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    own = authority.issue_cert("redis.example.test")
    own.private_key_pem.write_to_path(tmp_path / "key.pem")
    own.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    files = {"tls-ca-cert-file": tmp_path / "ca.pem", "tls-cert-file": tmp_path / "cert.pem", "tls-key-file": tmp_path / "key.pem"}
    settings = {**{name: str(path) for name, path in files.items()}, "tls-replication": "yes", "port": "0"}
    tls = RedisTls(ca=tmp_path / "ca.pem", cert=tmp_path / "cert.pem", key=tmp_path / "key.pem")
    section = Redis(data_dir=tmp_path, config_file=tmp_path, tls=tls)
    with RedisMember(redis_binary, "n1", settings) as one, RedisMember(redis_binary, "n2", settings) as two:
        for member in (one, two):
            with member.instance.config_file.open("a") as file:
                file.write(f"tls-port {member.port}\n")
            local = replace(member.instance.local, socket=None, tls=redis_context(section))
            member.instance = replace(member.instance, local=local)
        await pair(one, two)
        assert await two.ask("GET", "a") == "1"
        assert (await query_timeline(one.instance.local, 2.0)) == read_history(one.instance.data_dir)[-1]._replace(
            replication_id=(await one.info())["master_replid"]
        )


async def test_a_former_master_disconnects_its_clients_and_keeps_replicating(one: RedisMember, two: RedisMember) -> None:
    await pair(one, two)
    service = RedisAdapter(two.instance, {}, {}, 2.0)
    with socket.create_connection((LOOPBACK, two.port), timeout=60) as pooled:
        pooled.sendall(b"PING\r\n")
        assert pooled.recv(16) == b"+PONG\r\n"
        assert await service.disconnect_clients(0) >= 1
        assert pooled.recv(16) == b""
    assert (await service.read(60)).receiving
    await service.close()
