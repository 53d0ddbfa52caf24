"""The replies of a real primary wait for its synchronous standby, and holding them does no harm."""

import asyncio
import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import threading
from ipaddress import ip_address
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.redis.hold.control import CannotHold
from actions.redis.hold.messages import NO_STANDBY
from actions.redis.hold.packet_queue import PacketQueue
from actions.vip.tickle import tickle
from agent.decision.view import ServiceState
from agent.engines.redis import sync_upkeep
from agent.engines.redis.probe import RedisProbe
from agent.toolkit.polling import Polling
from tests.features import require_ipv6
from tests.plugins.left_out import left_out, require_part
from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async
from tests.process_state import is_alive
from tests.servers.held_redis import ADDRESSES, GUARD, IPV6_ADDRESS, PASSWORD, PLAIN_PORT, PORTS, SILENCE_S, Client, HeldRedis, socket_from
from tests.servers.network_namespace import own_loopback
from tests.servers.redis_member import ON_BOTH

pytestmark = pytest.mark.extended

CONNECTING = """
import socket, sys
while True:
    with socket.socket() as attempt:
        attempt.setblocking(False)
        attempt.connect_ex((sys.argv[1], int(sys.argv[2])))
"""


@pytest.fixture(autouse=True)
def network():
    require_ipv6()
    with own_loopback(*ADDRESSES.values(), IPV6_ADDRESS):
        yield


@pytest.fixture
async def group(redis_binary, tmp_path_factory):
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h")).running() as running:
        yield running


def nft(command):
    subprocess.run([require_part("nftables"), *command.split()], check=True, timeout=WAIT_LIMIT_S)


async def _answers(member):
    with contextlib.suppress(ActionError):
        return await member.ask("PING")


def queued_packets():
    return int(Path("/proc/thread-self/net/netfilter/nfnetlink_queue").read_text().split()[2])


async def assert_held_until_confirmed(group, client):
    with group.b.frozen():
        client.send("INCR count")
        assert await client.is_silent()
    assert (await client.line()).startswith(":")


@pytest.mark.smoke
@ON_BOTH
async def test_reply_waits_for_the_named_standby_although_another_replica_has_the_write(group):
    clients = [await group.connect(host) for host in (ADDRESSES["a"], "127.0.0.1", IPV6_ADDRESS)]
    with group.b.frozen():
        for client in clients:
            client.send("RPUSH jobs one")
        assert [await client.is_silent() for client in clients] == [True] * 3
        assert await group.c.ask("LLEN", "jobs") == 3
    assert sorted([await client.line() for client in clients]) == [":1", ":2", ":3"]
    assert await group.b.ask("LLEN", "jobs") == 3


async def test_replies_wait_on_the_tls_port_and_on_the_plain_one(redis_binary, tmp_path_factory):
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h"), tls=True).running() as group:
        await assert_held_until_confirmed(group, await group.connect(ssl=group.tls_context))
        await assert_held_until_confirmed(group, await group.connect(port=PLAIN_PORT))


async def test_read_waits_only_if_it_could_show_an_unconfirmed_write(group):
    writer = await group.connect()
    reader = await group.connect()
    assert await writer.ask("RPUSH jobs one") == ":1"
    with group.b.frozen():
        assert await reader.ask("LLEN jobs") == ":1"
        writer.send("RPUSH jobs two")
        assert await writer.is_silent()
        late_reader = await group.connect()
        for client in (reader, late_reader):
            client.send("LLEN jobs")
            assert await client.is_silent()
    assert [await client.line() for client in (writer, reader, late_reader)] == [":2"] * 3


async def test_new_connection_cannot_hide_a_write_behind_a_ping(group):
    writer = await group.connect()
    with group.b.frozen():
        writer.send("RPUSH jobs one")
        assert await writer.is_silent()
        client = await group.connect()
        holder = group.a.adapter.crash_indicator_pid()
        os.kill(holder, signal.SIGSTOP)
        await group.a.ask("CLIENT", "UNPAUSE")
        client.send("RPUSH jobs two", "PING")
        await eventually_async(lambda: _has_length(group.a, 2))
        os.kill(holder, signal.SIGCONT)
        assert await client.is_silent()
    assert await client.line() == ":2"


async def test_tickle_does_not_pass_for_a_new_connection(group):
    client = await group.connect()
    server, own = (client.writer.get_extra_info(name) for name in ("peername", "sockname"))
    connection = b"".join(ip_address(host).packed + port.to_bytes(2) for host, port in (server, own))
    with group.b.frozen():
        client.send("RPUSH jobs one")
        assert await client.is_silent()
        await group.a.ask("CLIENT", "KILL", "TYPE", "normal")
        for _ in range(3):  # TCP sends the reply again meanwhile
            tickle(ip_address(server[0]), [connection], threading.Event())
            assert await client.is_silent()


async def _has_length(member, length):
    return await member.ask("LLEN", "jobs") == length


@pytest.mark.smoke
@pytest.mark.parametrize("holder_dies", [False, True])
async def test_held_reply_of_a_killed_primary_never_arrives_and_its_client_is_woken(group, holder_dies):
    client = await group.connect()
    with group.b.frozen():
        client.send("RPUSH jobs one")
        assert await client.is_silent()
        if holder_dies:
            os.kill(group.a.adapter.crash_indicator_pid(), signal.SIGKILL)
        await group.a.adapter.fence(GUARD)
        await group.a.read()
        await group.a.adapter.start(GUARD)
        with pytest.raises(ConnectionResetError):
            await client.line()
    assert await (await group.connect()).ask("LLEN jobs") == ":0", "the replies of a replica are not held"


async def test_primary_that_someone_else_demotes_disconnects_its_waiting_clients(group):
    client = await group.connect()
    with group.b.frozen():
        client.send("RPUSH jobs one")
        assert await client.is_silent()
        await group.a.ask("REPLICAOF", "127.0.0.1", 0)
        assert (await group.a.read()).state is ServiceState.STANDBY
        with pytest.raises(ConnectionResetError):
            await client.line()


async def test_replies_are_released_when_the_primary_continues_alone_or_with_another_standby(group):
    client = await group.connect()
    with group.b.frozen():
        for number, names in enumerate((("c",), ()), start=1):
            await group.a.adapter.set_sync_names(("b",), GUARD)
            client.send("RPUSH jobs one")
            assert await client.is_silent()
            await group.a.adapter.set_sync_names(names, GUARD)
            assert await client.line() == f":{number}"
            assert (await group.a.read()).sync_names == names
        assert await client.ask("RPUSH jobs one") == ":3"


@ON_BOTH
async def test_replica_connects_while_replies_are_held_and_clients_keep_writing(group):
    client = await group.connect()

    async def keep_writing():
        async for _ in Polling(None, 0.001):
            client.send("INCR count")

    await group.b.adapter.fence(GUARD)
    writing = asyncio.create_task(keep_writing())
    try:
        assert await client.is_silent()
        await group.b.adapter.start(GUARD)
        await group.b.adapter.follow("a", GUARD)
        assert await client.line() == ":1"
    finally:
        writing.cancel()


async def test_standby_of_a_primary_that_has_written_nothing_is_not_behind(redis_binary, tmp_path_factory):
    servers = HeldRedis(redis_binary, tmp_path_factory.mktemp("h"))
    with servers.a.instance.config_file.open("a") as config:
        config.write("repl-ping-replica-period 3600\n")
    async with servers.running() as group:
        view = await group.a.read()
    assert [replica.flushed_lsn for replica in view.replicas] == [view.position.lsn] * 2 == [1, 1]


async def test_restarted_standby_is_another_run(group):
    before = await group.a.wait_until_complete("b")
    assert before.run_id == (await group.b.read()).run_id
    await group.b.adapter.fence(GUARD)
    await group.b.adapter.start(GUARD)
    await group.b.adapter.follow("a", GUARD)

    async def is_current():
        return (await group.a.wait_until_complete("b")).run_id == (await group.b.read()).run_id != before.run_id

    await eventually_async(is_current)


async def test_waiting_primary_does_not_look_hung(group):
    client = await group.connect()
    await group.a.adapter.set_sync_names((NO_STANDBY,), GUARD)
    client.send("RPUSH jobs one")
    assert await client.is_silent()
    view = await group.a.read()
    assert view.state is ServiceState.PRIMARY
    assert "CLIENT PAUSE" not in view.write_refusal
    assert (await RedisProbe(group.configuration, "jobs").probe_role("a", WAIT_LIMIT_S))[0] is True


async def test_client_that_gets_the_port_of_a_former_replica_is_held(group):
    listed = await group.a.ask("CLIENT", "LIST", "TYPE", "replica")
    port = int(listed.partition(f" addr={ADDRESSES['c']}:")[2].split()[0])
    with group.c.frozen():
        await group.a.ask("CLIENT", "KILL", f"{ADDRESSES['c']}:{port}")
    await group.c.adapter.fence(GUARD)
    with socket_from(ADDRESSES["c"], port) as bound:
        bound.settimeout(0)
        await asyncio.get_running_loop().sock_connect(bound, (ADDRESSES["a"], PORTS["a"]))
        await assert_held_until_confirmed(group, await group.connect(None, None, sock=bound.dup()))


async def test_replies_flow_and_stay_held_while_the_agent_restarts(group):
    client = await group.connect()
    holder = group.a.adapter.crash_indicator_pid()
    await group.a.adapter.close()
    await assert_held_until_confirmed(group, client)
    group.a.start_adapter()
    assert (await group.a.read()).sync_names == ("b",)
    assert group.a.adapter.crash_indicator_pid() == holder


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
async def test_failed_holder_releases_nothing_and_is_replaced(group, number):
    client = await group.connect()
    os.kill(group.a.adapter.crash_indicator_pid(), number)
    client.send("RPUSH jobs one")
    assert await client.is_silent()
    assert (await group.a.read()).sync_names == ("b",)
    assert await client.line() == ":1"
    await assert_held_until_confirmed(group, client)


async def test_rules_without_a_holder_are_found_by_the_next_agent(group):
    client = await group.connect()
    holder = group.a.adapter.crash_indicator_pid()
    await group.a.adapter.close()
    os.kill(holder, signal.SIGKILL)
    client.send("RPUSH jobs one")
    group.a.start_adapter()
    assert (await group.a.read()).sync_names == (NO_STANDBY,)
    assert await client.is_silent()
    await group.a.adapter.set_sync_names(("b",), GUARD)
    assert await client.line() == ":1"


async def test_holder_exits_with_the_agent_unless_it_holds_replies(group):
    holder = group.a.adapter.crash_indicator_pid()
    await group.a.adapter.set_sync_names((), GUARD)
    await group.a.adapter.close()
    await eventually_async(lambda: not is_alive(holder))
    assert await (await group.connect()).ask("RPUSH jobs one") == ":1"


@pytest.mark.parametrize("flush", ["flush ruleset", "flush table inet quorate.jobs.a"])
async def test_flushed_rules_are_reported_as_no_hold(redis_binary, tmp_path_factory, flush):
    nft("add table inet quorate.jobs.a")  # an existing table cannot get an owner, like any table before Linux 6.9
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h")).running() as group:
        nft(flush)
        assert (await group.a.read()).sync_names == ()
        await group.a.adapter.set_sync_names(("b",), GUARD)
        await assert_held_until_confirmed(group, await group.connect())


@pytest.mark.parametrize("is_replaced", [False, True], ids=["the first holder", "its successor"])
async def test_reload_of_the_firewall_leaves_the_hold_in_place(group, is_replaced):
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 9):
        left_out("no persistent tables with an owner", "run the tests on Linux 6.9 or later")
    if is_replaced:
        os.kill(group.a.adapter.crash_indicator_pid(), signal.SIGKILL)
        await group.a.wait_until_complete("b")
    client = await group.connect()
    nft("flush ruleset")
    await assert_held_until_confirmed(group, client)


@ON_BOTH
async def test_endless_script_can_be_killed_and_releases_no_earlier_reply(group):
    await group.a.ask("CONFIG", "SET", "lua-time-limit", 500)
    await group.a.adapter._examine()
    writer = await group.connect()
    looper = await group.connect()
    with group.b.frozen():
        writer.send("INCR count")
        assert await writer.is_silent()
        looper.send("EVAL_RO 'while true do end' 0")
        assert await looper.is_silent()
        operator = await group.connect()
        assert (await operator.ask("GET count")).startswith("-BUSY")
        assert await writer.is_silent()
        operator.send("SCRIPT KILL")
        await eventually_async(lambda: _answers(group.a))
        operator.send("GET count")
        with contextlib.suppress(TimeoutError):
            assert await operator.line(SILENCE_S) == "+OK"
        assert await operator.is_silent()
    assert await writer.line() == ":1"


async def test_subscribers_see_nothing_of_the_holder_and_a_monitor_causes_no_endless_loop(group):
    subscriber, monitor, client = [await group.connect() for _ in range(3)]
    subscriber.send("PSUBSCRIBE *")
    assert [await subscriber.line() for _ in range(6)][-1] == ":1"
    assert await monitor.ask("MONITOR") == "+OK"
    assert await client.ask("RPUSH jobs one") == ":1"
    for _ in range(500):
        if await monitor.is_silent():
            break
    else:
        pytest.fail("the monitor keeps receiving commands")
    assert await subscriber.is_silent()


async def test_switchover_answers_every_write_that_it_keeps(group):
    clients = [await group.connect() for _ in range(20)]
    answered = 0

    async def keep_writing(client):
        nonlocal answered
        with contextlib.suppress(ConnectionError):
            while (await client.ask("RPUSH jobs one")).startswith(":"):
                answered += 1

    async def withdraw():
        pass

    writers = [asyncio.create_task(keep_writing(client)) for client in clients]
    await eventually_async(lambda: answered > 200)
    holder = group.a.adapter.crash_indicator_pid()
    os.kill(holder, signal.SIGSTOP)
    await eventually_async(lambda: queued_packets() >= len(clients))
    asyncio.get_running_loop().call_later(0.2, os.kill, holder, signal.SIGCONT)
    await group.a.adapter.hand_over("b", withdraw, GUARD)
    await asyncio.wait_for(asyncio.gather(*writers), WAIT_LIMIT_S)
    assert await group.b.ask("LLEN", "jobs") == answered


async def test_standby_that_the_holder_cannot_query_is_no_candidate(group):
    await group.c.ask("ACL", "SETUSER", "default", "-info")

    async def is_reported():
        await group.c.ask("CLIENT", "KILL", "TYPE", "normal")
        view = await group.a.read()
        is_streaming = next(replica.streaming for replica in view.replicas if replica.name == "c")
        return not is_streaming and any("cannot query the Redis of c" in f.sentence and "NOPERM" in f.sentence for f in view.findings)

    await eventually_async(is_reported)


async def test_host_that_cannot_hold_replies_says_why_and_is_promoted_only_if_it_may_start_alone(redis_binary, tmp_path_factory):
    other_program = PacketQueue(PORTS["a"])
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h")).running(is_promoted=False) as group:
        with pytest.raises(CannotHold):
            await group.a.adapter.promote(("b",), (), GUARD)
        assert (await group.a.read()).state is ServiceState.STANDBY
        await group.a.adapter.promote(("b",), (), GUARD, may_start_alone=True)
        view = await group.a.read()
        assert (view.state, view.sync_names, view.can_hold_replies) == (ServiceState.PRIMARY, (), False)
        assert f"another program uses queue {PORTS['a']}" in view.findings[0].sentence
        assert await (await group.connect()).ask("RPUSH jobs one") == ":1"
    other_program._socket.close()


async def test_client_on_the_unix_socket_is_a_finding(redis_binary, tmp_path_factory, monkeypatch):
    monkeypatch.setattr(sync_upkeep, "MIN_CLIENT_AGE_S", 0)
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h"), uses_socket=True).running() as group:
        await group.a.adapter._examine()
        assert (await group.a.read()).findings == ()
        client = Client(*await asyncio.open_unix_connection(group.a.instance.local.socket))
        assert [await client.ask(command) for command in (f'AUTH "{PASSWORD}"', "RPUSH jobs one")] == ["+OK", ":1"]
        await group.a.adapter._examine()
        view = await group.a.read()
        client.writer.close()
    assert ([finding.name for finding in view.findings], view.has_unprotected_commits) == (["unix_socket"], True)


async def test_clients_that_give_up_do_not_fill_the_queue(group):
    client = await group.connect()
    with group.b.frozen():
        client.send("RPUSH jobs one")
        assert await client.is_silent()
        for _ in range(50):
            impatient = await group.connect()
            impatient.send("LLEN jobs")
            await group.a.ask("PING")  # by now the server has replied
            impatient.writer.transport.abort()

        async def is_nearly_empty():
            await group.connect()
            return queued_packets() < 25

        await eventually_async(is_nearly_empty)
    assert await client.line() == ":1"


async def test_holder_is_replaced_while_clients_keep_connecting(group):
    with subprocess.Popen([sys.executable, "-c", CONNECTING, ADDRESSES["a"], str(PORTS["a"])]) as clients:  # noqa: ASYNC220
        try:
            await holds_async(lambda: clients.poll() is None, 0.3)
            os.kill(group.a.adapter.crash_indicator_pid(), signal.SIGKILL)
            view = await group.a.read()
        finally:
            clients.kill()
    assert (view.sync_names, view.can_hold_replies) == (("b",), True)


async def test_late_reply_on_a_second_port_is_discarded_by_the_next_agent(redis_binary, tmp_path_factory):
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h"), tls=True).running() as group:
        client = await group.connect(port=PLAIN_PORT)
        with group.b.frozen():
            client.send("RPUSH jobs one")
            assert await client.is_silent()
            holder = group.a.adapter.crash_indicator_pid()
            await group.a.adapter.close()
            await group.a.adapter.fence(GUARD)
            await eventually_async(lambda: not is_alive(holder))
            group.a.start_adapter()
            await group.a.read()
            with pytest.raises(ConnectionResetError):
                await client.line()


async def test_port_that_is_opened_later_is_held_too(redis_binary, tmp_path_factory):
    async with HeldRedis(redis_binary, tmp_path_factory.mktemp("h"), tls=True).running() as group:
        await group.a.ask("CONFIG", "SET", "port", PLAIN_PORT + 1)
        await group.a.adapter._examine()
        await assert_held_until_confirmed(group, await group.connect(port=PLAIN_PORT + 1))


async def test_large_reply_before_quit_arrives_whole_after_a_discard(group):
    await group.a.adapter.fence(GUARD)
    await group.a.read()
    await group.a.adapter.start(GUARD)
    await group.a.adapter.promote((), (), GUARD)
    await group.a.ask("SETRANGE", "large", 500_000, "x")
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.settimeout(WAIT_LIMIT_S)
        client.connect((ADDRESSES["a"], PORTS["a"]))
        client.sendall(f'AUTH "{PASSWORD}"\r\nGET large\r\nQUIT\r\n'.encode())
        client.recv(1, socket.MSG_PEEK)
        await holds_async(lambda: group.a.ask("PING"), 0.3)  # until the server has closed its socket
        with client.makefile("rb") as replies:
            assert replies.read().endswith(b"x\r\n+OK\r\n")


async def test_slow_successor_does_not_let_writes_resume_during_a_switchover(group):
    client = await group.connect()
    late_client = await group.connect()

    async def withdraw():
        late_client.send("RPUSH jobs two")
        assert await late_client.is_silent()

    group.b.signal(signal.SIGSTOP)
    client.send("RPUSH jobs one")
    await eventually_async(lambda: _has_length(group.a, 1))
    asyncio.get_running_loop().call_later(0.5, group.b.signal, signal.SIGCONT)
    await group.a.adapter.hand_over("b", withdraw, GUARD)
    assert await client.line() == ":1"
    assert await group.a.ask("LLEN", "jobs") == 1


async def test_login_without_client_list_is_an_obstacle(group):
    await group.a.ask("ACL", "SETUSER", "default", "-client|list")

    async def cannot_hold():
        return (await group.a.read()).can_hold_replies is False

    await eventually_async(cannot_hold)
    await group.a.adapter.set_sync_names((), GUARD)
    await group.a.adapter._held._observe()
    await holds_async(cannot_hold, 0.5)
    assert "may not run CLIENT LIST" in (await group.a.read()).findings[-1].sentence


@pytest.mark.parametrize("redis_binary", ["Valkey"], indirect=True)
async def test_replica_with_two_channels_connects_while_replies_are_held(group):
    client = await group.connect()
    await group.b.adapter.fence(GUARD)
    client.send("RPUSH jobs one")
    await group.b.adapter.start(GUARD)
    for member in (group.a, group.b):
        await member.ask("CONFIG", "SET", "dual-channel-replication-enabled", "yes")
    await group.b.adapter.follow("a", GUARD)
    assert await client.line() == ":1"
