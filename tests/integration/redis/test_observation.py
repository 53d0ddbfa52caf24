"""Tests of the write probe that changes no data, and of how the agent classifies a busy server, with real Redis."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.redis.lifecycle import Start
from actions.redis.replication import Copy, Promote
from agent.configuration.loader import parse
from agent.decision.view import ServiceState
from agent.engines.overload import PROGRESS_VALID_S
from agent.engines.redis.builder import redis_service
from agent.toolkit.waiting import cancel_and_wait
from checks.redis.client import Login, network_target
from checks.redis.commands import PROBE_KEY, Server, is_writable
from tests.lab.measurement.redis_load import SLOW_SCRIPT
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow


@pytest.fixture
async def master() -> AsyncIterator[RedisMember]:
    with RedisMember(require_part("Redis"), "n1") as member:
        await member.do(Start(member.instance))
        await member.do(Promote(member.instance, 1))
        yield member


async def probe_writable(member: RedisMember) -> tuple[bool | None, str]:
    return await is_writable(Server(network_target("127.0.0.1", member.port, tls=False, db=0), Login()), 5.0)


async def test_write_probe_changes_no_data(master: RedisMember) -> None:
    before = (await master.info())["master_repl_offset"]
    assert (await probe_writable(master))[0] is True
    assert await master.ask("EXISTS", PROBE_KEY) == 0
    assert (await master.info())["master_repl_offset"] == before


@pytest.mark.extended
async def test_write_probe_reports_why_writes_are_refused(master: RedisMember) -> None:
    await master.ask("SET", "a", "1")
    await master.ask("CONFIG", "SET", "maxmemory", 1)
    full = await probe_writable(master)
    assert (full[0], "maxmemory" in full[1]) == (True, True), full
    await master.ask("CONFIG", "SET", "maxmemory", 0, "min-replicas-to-write", 1)
    without_replicas = await probe_writable(master)
    assert (without_replicas[0], "too few replicas" in without_replicas[1]) == (False, True), without_replicas
    await master.ask("CONFIG", "SET", "min-replicas-to-write", 0)
    with RedisMember(require_part("Redis"), "n2") as standby:
        await standby.do(Start(standby.instance))
        await standby.do(Copy(standby.instance, master.upstream))
        replica = await probe_writable(standby)
    assert (replica[0], "is a replica" in replica[1]) == (False, True), replica


async def test_server_that_cannot_save_refuses_writes(master: RedisMember) -> None:
    await master.ask("CONFIG", "SET", "save", "3600 1")
    await master.ask("SET", "a", "1")
    master.instance.data_dir.joinpath("dump.rdb").mkdir()
    master.instance.data_dir.joinpath("dump.rdb", "in the way").touch()
    await master.ask("BGSAVE")

    async def cannot_save() -> bool:
        return "cannot save its data to disk" in (await probe_writable(master))[1]

    await eventually_async(cannot_save, 10, "MISCONF")
    text = ONE_MEMBER_CONFIG.format(port=master.port, folder=Path(master.folder))
    observation = await redis_service(parse(text, "f", {}), "cache", "r1").read(2.0)
    assert "cannot save its data to disk" in observation.write_refusal, "the local agent reports it too"
    await master.ask("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
    assert (await redis_service(parse(text, "f", {}), "cache", "r1").read(2.0)).write_refusal == ""


ONE_MEMBER_CONFIG = """\
coordination: {{local: {{path: /var/lib/q.sqlite}}}}
nodes: {{r1: {{}}}}
groups:
  cache:
    engine: redis
    members: {{r1: {{port: {port}}}}}
    redis: {{data_dir: {folder}/data, config_file: {folder}/redis.conf, socket: {folder}/sock}}
"""


TWO_MEMBER_CONFIG = """\
coordination: {{local: {{path: /var/lib/q.sqlite}}}}
nodes: {{r1: {{}}, r2: {{address: {name}, api: "127.0.0.2:8480"}}}}
groups:
  cache:
    engine: redis
    members:
      r1: {{port: {port}, data_dir: {folder}/data, config_file: {folder}/redis.conf, socket: {folder}/sock}}
      r2: {{port: {other}, data_dir: /nowhere/r2, config_file: /nowhere/redis.conf}}
"""


@pytest.mark.extended
@pytest.mark.parametrize("name", ["127.0.0.1", "localhost"])
async def test_replica_that_is_not_a_member_is_reported_and_not_counted(master: RedisMember, name: str) -> None:
    with RedisMember(require_part("Redis"), "r2") as member, RedisMember(require_part("Redis"), "copy") as copy:
        service = redis_service(
            parse(TWO_MEMBER_CONFIG.format(port=master.port, other=member.port, name=name, folder=Path(master.folder)), "f", {}),
            "cache",
            "r1",
        )
        for replica in (member, copy):
            await replica.do(Start(replica.instance))
            await replica.do(Copy(replica.instance, master.upstream))

        async def is_reported() -> bool:
            observation = await service.read(2.0)
            return ([replica_info.name for replica_info in observation.replicas], observation.unknown_replicas) == (
                ["r2"],
                (f"127.0.0.1:{copy.port}",),
            )

        await eventually_async(is_reported, 10, "the member is counted, the copy is named")
        await service.close()


async def test_exhausted_connections_do_not_hide_the_server_from_its_agent(master: RedisMember) -> None:
    configuration = parse(ONE_MEMBER_CONFIG.format(port=master.port, folder=Path(master.folder)), "f", {})
    service = redis_service(configuration, "cache", "r1")
    unconnected = redis_service(configuration, "cache", "r1")
    assert (await service.read(2.0)).state is ServiceState.PRIMARY
    await master.ask("CONFIG", "SET", "maxclients", 1)
    assert (await service.read(2.0)).state is ServiceState.PRIMARY
    observation = await unconnected.read(2.0)
    assert observation.state is ServiceState.UNKNOWN, observation.sentence
    await service.close()


@pytest.mark.extended
async def test_replication_pings_are_not_writes(master: RedisMember) -> None:
    service = redis_service(parse(ONE_MEMBER_CONFIG.format(port=master.port, folder=Path(master.folder)), "f", {}), "cache", "r1")

    async def offsets() -> tuple[int | None, int]:
        view = await service.read(WAIT_LIMIT_S)
        return view.committed_lsn, view.position.lsn

    with RedisMember(require_part("Redis"), "n2") as standby:
        await standby.do(Start(standby.instance))
        await standby.do(Copy(standby.instance, master.upstream))
        await master.ask("CONFIG", "SET", "repl-ping-replica-period", 100_000)
        await master.ask("SET", "a", "1")
        written, offset = await offsets()
        assert written == offset
        await master.ask("CONFIG", "SET", "repl-ping-replica-period", 5)

        async def has_pinged() -> bool:
            return (await offsets())[1] > offset

        await eventually_async(has_pinged, WAIT_LIMIT_S, "a PING")
        await master.ask("CONFIG", "SET", "repl-ping-replica-period", 100_000)
        assert await offsets() == (written, offset + 14)
        await master.ask("DEL", "a")
        assert await offsets() == (offset + 34, offset + 34)
    await service.close()


async def test_server_busy_with_a_script_counts_as_hung(master: RedisMember) -> None:
    service = redis_service(parse(ONE_MEMBER_CONFIG.format(port=master.port, folder=Path(master.folder)), "f", {}), "cache", "r1")
    assert (await service.read(2.0)).state is ServiceState.PRIMARY
    await master.ask("CONFIG", "SET", "busy-reply-threshold", 50)
    script = asyncio.create_task(master.ask("EVAL", "while true do end", 0))

    async def is_hung() -> bool:
        observation = await service.read(2.0)
        return observation.state is ServiceState.HUNG and "long-running script" in observation.sentence

    await eventually_async(is_hung, 10, "the server is reported as hung")
    await master.ask("SCRIPT", "KILL")
    with suppress(ActionError):
        await script
    assert (await service.read(2.0)).state is ServiceState.PRIMARY
    await service.close()


async def run_slow_scripts(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, replies: list[bytes]) -> None:
    while True:
        writer.write(f'EVAL "{SLOW_SCRIPT}" 1 storm\r\n'.encode())
        replies.append(await reader.readline())


@pytest.mark.extended
async def test_overloaded_server_is_not_hung_while_new_connections_queue(master: RedisMember) -> None:
    """Redis 8 accepts ten connections in each round of its clients, which here takes 0.5 s. Debian's has no Unix socket to bypass them."""
    config = ONE_MEMBER_CONFIG.replace(", socket: {folder}/sock", "").format(port=master.port, folder=master.folder)
    service = redis_service(parse(config, "f", {}), "cache", "r1")
    assert (await service.read(WAIT_LIMIT_S)).state is ServiceState.PRIMARY
    clients = [await asyncio.open_connection("127.0.0.1", master.port) for _ in range(50)]
    replies: list[bytes] = []
    storm = [asyncio.create_task(run_slow_scripts(*client, replies)) for client in clients]

    async def is_overloaded() -> bool:
        return (await service.read(0.1)).is_overloaded

    async def is_not_hung() -> bool:
        return (await service.read(0.1)).state in {ServiceState.UNKNOWN, ServiceState.PRIMARY}

    try:
        await eventually_async(lambda: len(replies) >= 2 * len(storm))
        clients += await asyncio.gather(*(asyncio.open_connection("127.0.0.1", master.port) for _ in range(400)))
        replies.clear()
        await eventually_async(is_overloaded)
        assert len(replies) < 15 * len(storm), "a new connection waits for more than 20 rounds"
        await holds_async(is_not_hung, 2 * PROGRESS_VALID_S)
        assert (set(replies), any(task.done() for task in storm)) == ({b"+OK\r\n"}, False)
    finally:
        await cancel_and_wait(*storm)
        for _, writer in clients:
            writer.close()
        await service.close()
