"""Tests of the Redis actions with real servers: sealing, promotion, replication and stopping."""

import asyncio
import os
import signal
import socket
import sys
import threading
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from actions.base import ActionError, ActionTooLate, Guard
from actions.instance import Login
from actions.instance_process import identify_process
from actions.redis.files import UNLOADABLE_DIRECTORY, is_sealed, read_history
from actions.redis.instance import LOOPBACK, NO_UPSTREAM
from actions.redis.lifecycle import Fence, Seal, Start, StartAnew, Stop
from actions.redis.process import find_server, processes_of, recorded_process
from actions.redis.replication import Copy, Follow, Promote, StopReceiving, query_timeline
from actions.redis.session import RedisRefused, RedisSession
from agent.configuration.redis_tls import redis_context
from agent.configuration.sections.instances import Redis, RedisTls
from agent.engines.redis.adapter import RedisAdapter
from agent.toolkit.system.processes import stat_fields
from tests.guards import ignore_step
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.redis_member import ON_BOTH, RedisMember

pytestmark = pytest.mark.slow


async def start_as_master(member: RedisMember, timeline: int = 1) -> None:
    await member.do(Start(member.instance))
    await member.do(Promote(member.instance, timeline))


async def start_pair(leader: RedisMember, standby: RedisMember) -> None:
    await start_as_master(leader)
    await leader.ask("SET", "a", "1")
    await standby.do(Start(standby.instance))
    await standby.do(Copy(standby.instance, leader.upstream))


# ------------------------------------------------------------------ seal


@ON_BOTH
async def test_master_restarted_manually_comes_up_as_a_replica(redis1: RedisMember) -> None:
    await start_as_master(redis1)
    await redis1.ask("SET", "a", "1")
    assert is_sealed(redis1.instance.config_file)
    redis1.kill()
    redis1.start_manually()
    await redis1.wait_for_info(role="slave", master_port="0")
    with pytest.raises(RedisRefused, match="READONLY"):
        await redis1.ask("SET", "a", "2")


@ON_BOTH
async def test_master_is_sealed_again_after_config_rewrite(redis1: RedisMember) -> None:
    await start_as_master(redis1)
    await redis1.ask("CONFIG", "REWRITE")
    assert not is_sealed(redis1.instance.config_file)
    await redis1.do(Seal(redis1.instance))
    redis1.kill()
    redis1.start_manually()
    await redis1.wait_for_info(role="slave")


@pytest.mark.extended
async def test_master_restarted_without_data_does_not_wipe_its_replica(redis1: RedisMember, redis2: RedisMember) -> None:
    """Persistence is off, so if the server restarted as a master its replicas would copy its empty data set."""
    await start_pair(redis1, redis2)
    redis1.kill()
    redis1.start_manually()
    await redis1.wait_for_info(role="slave")
    await redis2.wait_for_info(master_link_status="down")
    assert await redis2.ask("GET", "a") == "1"


# ------------------------------------------------------------------ promotion


@pytest.mark.extended
@ON_BOTH
async def test_promotion_starts_and_records_the_next_timeline(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    await redis1.ask("SET", "b", "2")
    await eventually_async(lambda: redis2.ask("GET", "b"), 5, "the replica has the key")
    redis1.kill()
    end = await redis2.do(StopReceiving(redis2.instance))
    promotion = await redis2.do(Promote(redis2.instance, 7))
    assert (promotion.timeline, promotion.switch) == (7, end)
    assert read_history(redis2.instance.data_dir)[-1] == promotion
    assert (await redis2.info())["master_replid"] == promotion.replication_id
    assert f"timeline=7 from=0/{end}" in Path(f"/proc/{(await redis2.info())['process_id']}/cmdline").read_text()


async def test_promotion_is_refused_without_a_valid_lease(redis1: RedisMember) -> None:
    await redis1.do(Start(redis1.instance))

    def refuse_permission() -> None:
        raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await Promote(redis1.instance, 1).apply(Guard(refuse_permission, ignore_step))
    assert (await redis1.info())["role"] == "slave"


async def test_lease_expiry_during_promotion_kills_the_server(redis1: RedisMember) -> None:
    await redis1.do(Start(redis1.instance))
    calls: list[int] = []

    def permit_once() -> None:
        calls.append(1)
        if len(calls) > 1:
            raise ActionTooLate("the lease is over")

    with pytest.raises(ActionTooLate):
        await Promote(redis1.instance, 1).apply(Guard(permit_once, ignore_step))
    assert processes_of(redis1.instance.data_dir) == ()


async def test_hanging_disk_before_promotion_loses_no_data(
    redis1: RedisMember, redis2: RedisMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Writes that WAIT confirmed exist only in this replica's memory."""
    await start_pair(redis1, redis2)
    redis1.kill()
    await redis2.do(StopReceiving(redis2.instance))
    redis2.instance = replace(redis2.instance, promote_timeout_s=2.0)
    disk_recovered = threading.Event()
    with monkeypatch.context() as hanging:
        hanging.setattr(os, "fsync", lambda _: disk_recovered.wait(10))
        with pytest.raises(ActionError, match="timed out"):
            await Promote(redis2.instance, 2).apply(redis2.guard)
        disk_recovered.set()
    assert await redis2.ask("GET", "a") == "1"
    await redis2.do(Promote(redis2.instance, 2))
    assert await redis2.ask("GET", "a") == "1"


async def test_promotion_does_not_wait_for_a_hanging_disk_once_it_is_master(
    redis1: RedisMember, redis2: RedisMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    await start_pair(redis1, redis2)
    redis1.kill()
    await redis2.do(StopReceiving(redis2.instance))
    await redis2.do(Seal(redis2.instance))
    disk_recovered = threading.Event()
    with monkeypatch.context() as hanging:
        hanging.setattr(os, "fsync", lambda _: disk_recovered.wait(10))
        promotion = await redis2.do(Promote(redis2.instance, 2))
        disk_recovered.set()
    assert await query_timeline(redis2.instance.local, 2.0) == promotion
    assert await redis2.ask("GET", "a") == "1"


async def test_server_that_hangs_after_promotion_keeps_its_data_and_timeline(
    redis1: RedisMember, redis2: RedisMember, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server already accepts writes, so killing it would lose data that exists only in its memory."""
    await start_pair(redis1, redis2)
    redis1.kill()
    await redis2.do(StopReceiving(redis2.instance))
    redis2.instance = replace(redis2.instance, promote_timeout_s=2.0)
    server = recorded_process(redis2.instance.data_dir)
    assert server is not None
    original_do = RedisSession.execute

    async def do_and_hang(session: RedisSession, *args: str | int) -> object:
        answer = await original_do(session, *args)
        if args == ("REPLICAOF", "NO", "ONE"):
            os.kill(server.pid, signal.SIGSTOP)
        return answer

    monkeypatch.setattr(RedisSession, "execute", do_and_hang)
    promotion = await Promote(redis2.instance, 2).apply(redis2.guard)
    os.kill(server.pid, signal.SIGCONT)
    reported = await query_timeline(redis2.instance.local, 5.0)
    assert reported is not None
    assert reported[1:] == promotion[1:]
    assert await redis2.ask("GET", "a") == "1"


async def test_replica_that_is_still_replicating_is_not_promoted(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    with pytest.raises(ActionError, match="still replicating"):
        await Promote(redis2.instance, 2).apply(redis2.guard)


@pytest.mark.extended
async def test_leader_refuses_writes_without_enough_replicas(redis1: RedisMember, redis2: RedisMember) -> None:
    redis1.instance = replace(redis1.instance, min_replicas=1, min_replicas_max_lag_s=2)
    await start_as_master(redis1)
    with pytest.raises(RedisRefused, match="NOREPLICAS"):
        await redis1.ask("SET", "a", "1")
    await redis2.do(Start(redis2.instance))
    await redis2.do(Follow(redis2.instance, redis1.upstream))

    async def accepts_writes() -> bool:
        try:
            return await redis1.ask("SET", "a", "1") == "OK"
        except RedisRefused:
            return False

    await eventually_async(accepts_writes, 10, "writes are accepted with one replica")
    server = find_server(redis2.instance.data_dir)
    assert server is not None
    os.kill(server.pid, signal.SIGSTOP)

    async def refuses_writes() -> bool:
        return not await accepts_writes()

    await eventually_async(refuses_writes, 6, "a frozen replica no longer counts")


async def test_promotion_keeps_the_operators_min_replicas_setting(redis_binary: Path) -> None:
    with RedisMember(redis_binary, "n1", {"min-replicas-to-write": "1"}) as redis1:
        await start_as_master(redis1)
        with pytest.raises(RedisRefused, match="NOREPLICAS"):
            await redis1.ask("SET", "a", "1")


# ------------------------------------------------------------------ replication


@pytest.mark.extended
@ON_BOTH
async def test_cleanly_stopped_leader_rejoins_with_a_partial_resync(redis_binary: Path, redis2: RedisMember) -> None:
    """The server saved its replication offset, so it needs no full resync."""
    with RedisMember(redis_binary, "n1", {"save": "3600 1"}) as redis1:
        await start_pair(redis1, redis2)
        end = await redis1.do(Stop(redis1.instance, (redis2.instance.local,)))
        assert end == await redis2.do(StopReceiving(redis2.instance))
        await redis2.do(Promote(redis2.instance, 2))
        await redis2.ask("SET", "b", "2")
        await redis1.do(Start(redis1.instance))
        await redis1.do(Follow(redis1.instance, redis2.upstream))
        await redis1.wait_for_info(master_link_status="up")
        assert (await redis2.info())["sync_partial_ok"] == "1"
        await eventually_async(lambda: redis1.ask("GET", "b"), 5, "the later write arrives")


async def test_replica_restarted_manually_keeps_its_upstream(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    redis2.kill()
    redis2.start_manually()
    await redis2.wait_for_info(role="slave", master_port=str(redis1.port), master_link_status="up")


@pytest.mark.extended
@ON_BOTH
async def test_replica_uses_the_configured_replication_login(redis_binary: Path, redis2: RedisMember) -> None:
    user = {"user": "replica on >hunter2 +psync +sync +replconf +ping"}
    with RedisMember(redis_binary, "n1", user) as redis1:
        await start_as_master(redis1)
        await redis1.ask("ACL", "SETUSER", "default", "-psync", "-sync")
        await redis2.do(Start(redis2.instance))
        redis2.instance = replace(redis2.instance, follow_timeout_s=0.5)
        with pytest.raises(ActionError, match="link to n1 is still down"):
            await Follow(redis2.instance, redis1.upstream).apply(redis2.guard)
        redis2.instance = replace(redis2.instance, follow_timeout_s=10.0, replication=Login("replica", "hunter2"))
        await redis2.do(Follow(redis2.instance, redis1.upstream))


async def test_server_with_unloadable_files_starts_empty_and_keeps_them(redis1: RedisMember) -> None:
    snapshot = redis1.instance.data_dir / "dump.rdb"
    snapshot.write_bytes(b"REDIS9999")
    with pytest.raises(ActionError, match="failed to start"):
        await Start(redis1.instance).apply(redis1.guard)
    await redis1.do(StartAnew(redis1.instance))
    assert (snapshot.parent / UNLOADABLE_DIRECTORY / snapshot.name).read_bytes() == b"REDIS9999"


async def test_data_is_kept_when_a_start_fails_for_another_reason(redis1: RedisMember) -> None:
    """Another process is using the server's port."""
    await start_as_master(redis1)
    await redis1.ask("SET", "a", "1")
    await redis1.do(Stop(redis1.instance))
    with socket.socket() as other:
        other.bind((LOOPBACK, redis1.port))
        other.listen()
        with pytest.raises(ActionError, match="failed to start"):
            await StartAnew(redis1.instance).apply(redis1.guard)
    await redis1.do(Start(redis1.instance))
    assert await redis1.ask("GET", "a") == "1"


@pytest.mark.extended
async def test_full_resync_frees_the_old_data_in_the_background(redis1: RedisMember, redis2: RedisMember) -> None:
    """Otherwise a former leader with much data is unresponsive for so long that it is considered hung."""
    for member in (redis1, redis2):
        await start_as_master(member)
        await member.ask("SET", "a", "1")
    await redis2.do(Stop(redis2.instance))
    await redis2.do(Start(redis2.instance))
    await redis2.do(Copy(redis2.instance, redis1.upstream))
    await redis2.wait_for_info(lazyfreed_objects="1")


@pytest.mark.extended
async def test_full_resync_may_take_longer_than_the_timeout_while_it_advances(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_as_master(redis1)
    await redis1.ask("EVAL", "for key = 1, 100 do redis.call('SET', key, string.rep('x', 20000)) end", 0)
    await redis1.ask("CONFIG", "SET", "rdbcompression", "no")
    await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 100_000)
    await redis2.do(Start(redis2.instance))
    await redis2.do(Copy(replace(redis2.instance, rejoin_timeout_s=6.0), redis1.upstream))
    assert await redis2.ask("STRLEN", "100") == 20000


async def test_follow_stop_receiving_and_start_fail_on_a_master(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_as_master(redis1)
    for action in (Follow(redis1.instance, redis2.upstream), StopReceiving(redis1.instance), Start(redis1.instance)):
        with pytest.raises(ActionError, match=r"is a primary|accepts writes"):
            await action.apply(redis1.guard)
    assert (await redis1.info())["role"] == "master"


async def test_stop_receiving_leaves_a_replica_without_an_upstream(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    end = await redis2.do(StopReceiving(redis2.instance))
    facts = await redis2.info()
    assert (facts["master_host"], int(facts["master_port"])) == NO_UPSTREAM
    await redis1.ask("SET", "a", "2")
    assert int((await redis2.info())["master_repl_offset"]) == end


# ------------------------------------------------------------------ process management


async def test_server_is_detached_and_found_by_its_data_directory(redis1: RedisMember) -> None:
    server = await redis1.do(Start(redis1.instance))
    assert find_server(redis1.instance.data_dir) == server == recorded_process(redis1.instance.data_dir)
    assert int(stat_fields(server.pid)[1]) != os.getpid()
    await redis1.do(Fence(redis1.instance, 1.0))
    assert find_server(redis1.instance.data_dir) is None


async def test_replica_is_killed_if_its_stop_times_out(redis1: RedisMember) -> None:
    await start_as_master(redis1)
    await redis1.ask("EVAL", "for i = 1, 1000 do redis.call('SET', i, i) end", 0)
    await redis1.ask("CONFIG", "SET", "save", "3600 1", "rdb-key-save-delay", 5000)
    await redis1.ask("REPLICAOF", *NO_UPSTREAM)
    redis1.instance = replace(redis1.instance, stop_timeout_s=0.2)
    assert await redis1.do(Stop(redis1.instance)) is None


@pytest.mark.parametrize(
    ("setting", "cause"), [("no-such-setting", "Bad directive|Module Configuration detected"), ("requirepass", "wrong number of arguments")]
)
async def test_invalid_configuration_file_is_reported_without_the_value(redis1: RedisMember, setting: str, cause: str) -> None:
    with redis1.instance.config_file.open("a") as file:
        file.write(f"{setting} secret words\n")
    with pytest.raises(ActionError, match=f'failed to start: setting "{setting}": ({cause})') as error:
        await Start(redis1.instance).apply(redis1.guard)
    assert "secret" not in str(error.value)


async def test_leftover_child_process_must_be_fenced_before_a_start(redis1: RedisMember) -> None:
    await start_as_master(redis1)
    server = recorded_process(redis1.instance.data_dir)
    assert server is not None
    await redis1.ask("CONFIG", "SET", "rdb-key-save-delay", 1_000_000)
    await redis1.ask("MSET", *(str(number) for number in range(60)))
    await redis1.ask("BGSAVE")
    os.kill(server.pid, signal.SIGKILL)
    eventually(lambda: find_server(redis1.instance.data_dir) is None, 5, "the server is gone")
    with pytest.raises(ActionError, match="fenced first"):
        await Start(redis1.instance).apply(redis1.guard)
    await redis1.do(Fence(redis1.instance, 1.0))
    assert list(redis1.instance.data_dir.glob("temp-*.rdb")), "a temporary file as large as the data remains"
    await redis1.do(Start(redis1.instance))
    assert not list(redis1.instance.data_dir.glob("temp-*.rdb"))


# ------------------------------------------------------------------ TLS


@pytest.mark.extended
async def test_promotion_and_replication_work_with_tls_only(redis_binary: Path, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert("redis.example.test")
    certificate.private_key_pem.write_to_path(tmp_path / "key.pem")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    files = {"tls-ca-cert-file": tmp_path / "ca.pem", "tls-cert-file": tmp_path / "cert.pem", "tls-key-file": tmp_path / "key.pem"}
    settings = {**{name: str(path) for name, path in files.items()}, "tls-replication": "yes", "port": "0"}
    tls = RedisTls(ca=tmp_path / "ca.pem", cert=tmp_path / "cert.pem", key=tmp_path / "key.pem")
    section = Redis(data_dir=tmp_path, config_file=tmp_path, tls=tls)
    with RedisMember(redis_binary, "n1", settings) as redis1, RedisMember(redis_binary, "n2", settings) as redis2:
        for member in (redis1, redis2):
            with member.instance.config_file.open("a") as file:
                file.write(f"tls-port {member.port}\n")
            local = replace(member.instance.local, socket=None, tls=redis_context(section))
            member.instance = replace(member.instance, local=local)
        await start_pair(redis1, redis2)
        assert await redis2.ask("GET", "a") == "1"
        assert (await query_timeline(redis1.instance.local, 2.0)) == read_history(redis1.instance.data_dir)[-1]._replace(
            replication_id=(await redis1.info())["master_replid"]
        )


async def test_former_master_disconnects_its_clients_and_keeps_replicating(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    service = RedisAdapter(redis2.instance, {}, {}, 2.0)
    with socket.create_connection((LOOPBACK, redis2.port), timeout=60) as pooled:
        pooled.sendall(b"PING\r\n")
        assert pooled.recv(16) == b"+PONG\r\n"
        assert await service.disconnect_clients(0) >= 1
        assert pooled.recv(16) == b""
    assert (await service.read(60)).receiving
    await service.close()


async def test_kill_waits_for_threads_that_outlive_the_main_thread(redis1: RedisMember) -> None:
    """On a busy host, the threads of a killed Redis exit one by one. A real one cannot be held in that state."""
    script = (
        "import ctypes, pathlib, threading, time, os;"
        "pathlib.Path('/proc/self/comm').write_text('redis-server');"
        "threading.Thread(target=lambda: (input(), time.sleep(0.5), os._exit(0))).start();"
        "ctypes.CDLL(None).pthread_exit(None)"
    )
    data_dir = redis1.instance.data_dir
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", script, cwd=data_dir, stdin=asyncio.subprocess.PIPE)
    try:
        await eventually_async(lambda: identify_process(process.pid) is None)
        assert processes_of(data_dir) == (process.pid,)
        process.stdin.write(b"\n")
        await Stop(redis1.instance)._kill(WAIT_LIMIT_S)
        assert processes_of(data_dir) == ()
    finally:
        await process.communicate(b"\n")


@ON_BOTH
async def test_shutdown_that_waits_for_a_replica_is_reported_and_can_be_finished(redis1: RedisMember, redis2: RedisMember) -> None:
    await start_pair(redis1, redis2)
    await redis1.ask("CONFIG", "SET", "shutdown-timeout", 3600)
    primary, replica = (find_server(member.instance.data_dir) for member in (redis1, redis2))
    assert primary is not None
    assert replica is not None
    adapter = RedisAdapter(replace(redis1.instance, start_timeout_s=WAIT_LIMIT_S), {}, {}, 2.0)
    os.kill(replica.pid, signal.SIGSTOP)
    try:
        await redis1.ask("SET", "a", "2")
        assert not (await adapter.read(WAIT_LIMIT_S)).is_stopping
        os.kill(primary.pid, signal.SIGTERM)

        async def is_stopping() -> bool:
            return (await adapter.read(WAIT_LIMIT_S)).is_stopping

        await eventually_async(is_stopping)
        assert (await adapter.read(WAIT_LIMIT_S)).refusal_cause == "other"
        assert await adapter.stop(redis1.guard) is not None
        await adapter.start(redis1.guard)
        assert await redis1.ask("GET", "a") == "2"
    finally:
        os.kill(replica.pid, signal.SIGCONT)
        await adapter.close()
