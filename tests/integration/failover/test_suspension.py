"""Tests of a real watchdog that suspends a real Postgres or Redis: what the clients see, and what ends the suspension."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import psycopg
import pytest

from agent.group.fences.watchdog_client import Armed, Rejected, WatchdogClient
from agent.toolkit.clock import SystemClock
from agent.watchdog import sockets
from agent.watchdog.deadline import NANOSECONDS, Moment, Target, TargetKind
from agent.watchdog.guard import Guard
from agent.watchdog.host import read_clocks
from agent.watchdog.process import is_stopped, service_pids
from agent.watchdog.process_access import inspect
from agent.watchdog.protocol import MAX_FENCE_BUDGET_S, AllowSuspension, Continue, Done, Register, SuspendNow
from agent.watchdog.suspension import EXITS_AT_ONCE, FIRST_EXITS, ITEMS_PER_STEP, Suspension
from tests.features import require_socket_borrowing
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import copy_new_cluster, require_postgres
from tests.servers.redis import RedisServer
from tests.servers.watchdog_requests import reports_of, spawned_watchdog

pytestmark = pytest.mark.smoke

CLOCK = SystemClock()
LONG_S = 300.0
REDIS_PING = b"PING\r\n"
POSTGRES_SSL_REQUEST = bytes.fromhex("0000000804d2162f")


@dataclass
class Guarded:
    """A running server, with the watchdog that may suspend it. The server responds to `request` on a new connection."""

    watchdog: WatchdogClient
    data_dir: Path
    port: int
    socket_path: Path
    request: bytes

    async def allow(self, kind, limit_s=LONG_S, lease_s=LONG_S):
        initial = Armed(1, CLOCK.now().after(lease_s), "first")
        await self.watchdog.register("g", self.data_dir, self.data_dir.stat().st_uid, MAX_FENCE_BUDGET_S, kind=kind, initial=initial)
        await self.watchdog.allow_suspension("g", 1, limit_s, (), WAIT_LIMIT_S)

    def pids(self):
        return service_pids(str(self.data_dir), self.data_dir.stat().st_uid)

    def connect(self, family):
        connection = socket.socket(family)
        connection.settimeout(WAIT_LIMIT_S)
        try:
            connection.connect(str(self.socket_path) if family == socket.AF_UNIX else ("127.0.0.1", self.port))
        except OSError:
            connection.close()
            raise
        return connection

    def ask(self, connection):
        connection.sendall(self.request)
        return connection.recv(100)

    async def suspend(self):
        await self.watchdog.suspend("g", 1, WAIT_LIMIT_S)
        await eventually_async(lambda: asyncio.to_thread(lambda: not self.socket_path.exists()), what="the socket is hidden")

    async def resume(self, epoch=1):
        await self.watchdog.end_suspension("g", epoch, CLOCK.now().after(LONG_S), "next", WAIT_LIMIT_S)

    async def wait_until_killed(self):
        async def is_fenced():
            return [(report.phase, report.fences) for report in await reports_of(self.watchdog)] == [("held", 1)]

        await eventually_async(is_fenced, what="the server is killed")
        assert self.pids() == ()


@pytest.fixture
async def watchdog(tmp_path) -> AsyncIterator[WatchdogClient]:
    require_socket_borrowing()
    async with spawned_watchdog(tmp_path) as client:
        yield client


@pytest.fixture
def redis_server(redis_binary):
    with RedisServer(redis_binary) as server:
        server.start()
        yield server


@pytest.fixture
def redis(watchdog, redis_server):
    return Guarded(watchdog, redis_server.socket.parent, redis_server.port, redis_server.socket, REDIS_PING)


@pytest.fixture
def postgres_server(make_postgres):
    server = make_postgres()
    copy_new_cluster(server)
    server.start()
    return server


@pytest.fixture
def postgres(watchdog, postgres_server):
    socket_path = Path(postgres_server.psql("SHOW unix_socket_directories"), f".s.PGSQL.{postgres_server.port}")
    return Guarded(watchdog, postgres_server.data_dir, postgres_server.port, socket_path, POSTGRES_SSL_REQUEST)


def is_ended(connection):
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


async def assert_clients_are_turned_away_and_come_back(server):
    families = (socket.AF_INET, socket.AF_UNIX)
    with server.connect(socket.AF_INET) as remote, server.connect(socket.AF_UNIX) as local:
        replies = [server.ask(remote), server.ask(local)]
        main_pid = server.pids()[0]
        await server.suspend()
        assert [is_ended(remote), is_ended(local)] == [True, True]
    assert {is_stopped(pid) for pid in server.pids()} == {True}
    for family, error in zip(families, (ConnectionRefusedError, FileNotFoundError), strict=True):
        with pytest.raises(error):
            server.connect(family)
    await server.resume()
    for family, reply in zip(families, replies, strict=True):
        with server.connect(family) as connection:
            assert server.ask(connection) == reply
    assert server.pids()[0] == main_pid


async def test_postgres_clients_are_turned_away_and_come_back(postgres):
    await postgres.allow(TargetKind.POSTGRES)
    await assert_clients_are_turned_away_and_come_back(postgres)


async def test_redis_clients_are_turned_away_and_come_back_to_the_same_data(redis, redis_server):
    redis_server.do("SET", "unsaved", "1")
    await redis.allow(TargetKind.NOTED)
    await assert_clients_are_turned_away_and_come_back(redis)
    assert redis_server.raw_reply("EXISTS", "unsaved") == ":1\r\n"


async def test_request_that_the_server_had_not_read_is_never_carried_out(redis, redis_server):
    await redis.allow(TargetKind.NOTED)
    with redis.connect(socket.AF_INET) as remote, redis.connect(socket.AF_UNIX) as local:
        assert [redis.ask(remote), redis.ask(local)] == [b"+PONG\r\n"] * 2
        os.kill(redis.pids()[0], signal.SIGSTOP)
        with redis.connect(socket.AF_INET) as queued_remote, redis.connect(socket.AF_UNIX) as queued_local:
            connections = (remote, local, queued_remote, queued_local)
            for connection in connections:
                connection.sendall(b"INCR late\r\n")
            await redis.suspend()
            assert [is_ended(connection) for connection in connections] == [True] * 4
    await redis.resume()
    assert redis_server.raw_reply("EXISTS", "late") == ":0\r\n"


async def test_open_transaction_is_rolled_back_without_a_crash_recovery(postgres, postgres_server):
    postgres_server.psql("CREATE UNLOGGED TABLE orders AS SELECT 1 AS n")  # a crash recovery would empty it
    await postgres.allow(TargetKind.POSTGRES)
    async with await psycopg.AsyncConnection.connect(postgres_server.socket_dsn()) as connection:
        await connection.execute("UPDATE orders SET n = 2")
        await postgres.suspend()
        with pytest.raises(psycopg.OperationalError):
            await connection.commit()
    await postgres.resume()
    assert postgres_server.psql("SELECT n FROM orders FOR UPDATE") == "1"


async def test_many_idle_backends_exit_a_few_at_a_time_while_the_server_already_serves(postgres_server):
    require_socket_borrowing()
    count = FIRST_EXITS + 2 * EXITS_AT_ONCE
    postgres_server.psql(f"ALTER SYSTEM SET max_connections = {2 * count}")
    postgres_server.stop()
    postgres_server.start()
    directory = postgres_server.data_dir
    suspension = Suspension(Target(str(directory), directory.stat().st_uid, MAX_FENCE_BUDGET_S, (), TargetKind.POSTGRES), ())
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.callback(psycopg.connect(postgres_server.socket_dsn()).close)
        while not suspension.is_complete:
            suspension.advance()
    backends = suspension.end(Moment(*(ns + int(LONG_S * NANOSECONDS) for ns in read_clocks())))
    later = backends.pids.copy()
    assert postgres_server.psql("SELECT 1") == "1"
    backends.advance(read_clocks())
    assert [pid for pid in later if is_stopped(pid)] == later[EXITS_AT_ONCE:] != []
    await eventually_async(
        lambda: backends.advance(read_clocks()) or not {*later} & {*service_pids(str(directory), directory.stat().st_uid)}
    )


STOPS_BEFORE_ACCEPT = """
import contextlib, os, select, signal, socket
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
select.select([listener], [], [])
os.kill(os.getpid(), signal.SIGSTOP)
with contextlib.suppress(BlockingIOError):
    listener.accept()
"""


async def test_server_that_was_about_to_accept_does_not_wait_for_a_connection_that_is_gone(watchdog, tmp_path):
    """The postmaster's sockets are blocking. On a busy host, it can be stopped between select and accept."""
    directory = tmp_path / "data"
    directory.mkdir()
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", STOPS_BEFORE_ACCEPT, cwd=directory, stdout=asyncio.subprocess.PIPE)
    try:
        server = Guarded(watchdog, directory, int(await process.stdout.readline()), Path(), b"")
        await server.allow(TargetKind.FOLDER)
        with server.connect(socket.AF_INET) as connection:
            await eventually_async(lambda: asyncio.to_thread(is_stopped, process.pid), what="it stops itself")
            await watchdog.suspend("g", 1, WAIT_LIMIT_S)
            assert is_ended(connection)
        await server.resume()
        assert await asyncio.wait_for(process.wait(), WAIT_LIMIT_S) == 0
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


FORKS_FOR_EACH_CLIENT = """
import os, signal, socket, sys
listener = socket.create_server(("127.0.0.1", 0))
rings = [os.open(os.devnull, os.O_RDONLY) for _ in range(int(sys.argv[1]))]
print(listener.getsockname()[1], flush=True)
while True:
    with listener.accept()[0] as client:
        if not os.fork():
            listener.close()
            client.send(b"!")
            signal.pause()
"""
MANY = ITEMS_PER_STEP + 50


@pytest.fixture
def forking_server(tmp_path):
    """Like Postgres with io_uring, it has a process for each client, whose socket is the last of many descriptors. Yield both."""
    require_socket_borrowing()
    with contextlib.ExitStack() as stack:
        command = [sys.executable, "-S", "-c", FORKS_FOR_EACH_CLIENT, str(MANY)]
        process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, start_new_session=True))
        stack.callback(os.killpg, process.pid, signal.SIGKILL)
        address = ("127.0.0.1", int(process.stdout.readline()))
        clients = []
        for _ in range(MANY):
            clients.append(stack.enter_context(socket.create_connection(address, WAIT_LIMIT_S)))
            assert clients[-1].recv(1) == b"!"
        yield Suspension(Target(str(tmp_path), os.geteuid(), MAX_FENCE_BUDGET_S, (), TargetKind.FOLDER), ()), clients


def use_up_the_budget(suspension):
    suspension.began = Moment(*(ns - int(2 * MAX_FENCE_BUDGET_S * NANOSECONDS) for ns in suspension.began))


def test_stopping_the_processes_has_a_time_limit(forking_server):
    suspension, _ = forking_server
    use_up_the_budget(suspension)
    with pytest.raises(TimeoutError):
        suspension.advance()


def test_clients_are_disconnected_without_a_time_limit_or_a_look_at_every_descriptor(forking_server, monkeypatch):
    suspension, clients = forking_server
    examined = []
    monkeypatch.setattr(sockets, "inspect", lambda *arguments: examined.append(arguments) or inspect(*arguments))
    suspension.advance()
    use_up_the_budget(suspension)
    while not suspension.is_complete:
        suspension.advance()
    assert all(map(is_ended, clients))
    assert len(examined) < 5 * MANY


def test_stray_sigcont_is_found_among_more_processes_than_one_step_verifies(forking_server):
    suspension, _ = forking_server
    while not suspension.is_complete:
        suspension.advance()
    for pid in (suspension.pids[1], suspension.pids[-1]):
        os.kill(pid, signal.SIGCONT)
        with pytest.raises(OSError, match=f"process {pid} was running"):
            [suspension.advance() for _ in range(2)]
        os.kill(pid, signal.SIGSTOP)


async def test_deadline_suspends_and_only_a_request_for_that_epoch_continues(redis, redis_server):
    await redis.allow(TargetKind.NOTED, lease_s=3.0)
    await eventually_async(lambda: asyncio.to_thread(lambda: not redis.socket_path.exists()), what="the deadline passes")
    with pytest.raises(Rejected) as late_renewal:
        await redis.watchdog.hand_over("g", 1, CLOCK.now().after(LONG_S), "late", WAIT_LIMIT_S)
    with pytest.raises(Rejected) as other_epoch:
        await redis.resume(epoch=2)
    assert (late_renewal.value.refusal.reason, other_epoch.value.refusal.reason) == ("suspended", "not_suspended")
    assert is_stopped(redis.pids()[0]) is True
    await redis.resume()
    assert redis_server.raw_reply("PING") == "+PONG\r\n"


async def test_suspension_ends_with_a_kill_at_its_limit(redis):
    await redis.allow(TargetKind.NOTED, limit_s=0.5)
    await redis.watchdog.suspend("g", 1, WAIT_LIMIT_S)
    await redis.wait_until_killed()


async def test_stray_sigcont_kills_the_server(postgres):
    await postgres.allow(TargetKind.POSTGRES)
    await postgres.suspend()
    os.kill(postgres.pids()[1], signal.SIGCONT)
    await postgres.wait_until_killed()


async def test_watchdog_that_is_asked_to_exit_kills_the_server_first(redis):
    await redis.allow(TargetKind.NOTED)
    await redis.suspend()
    os.kill(redis.watchdog.greeting.pid, signal.SIGTERM)
    await eventually_async(lambda: asyncio.to_thread(lambda: not redis.watchdog.alive), what="the watchdog exits")
    assert redis.pids() == ()


async def test_new_agent_finds_no_deadline_and_the_server_is_killed(redis):
    await redis.allow(TargetKind.NOTED)
    await redis.suspend()
    assert await redis.watchdog.adopt("g") is None
    await redis.wait_until_killed()


async def test_server_is_killed_if_its_port_was_taken(redis):
    await redis.allow(TargetKind.NOTED)
    await redis.suspend()
    await eventually_async(lambda: asyncio.to_thread(_is_refused, redis), what="the port is closed")
    with socket.create_server(("127.0.0.1", redis.port)), pytest.raises(Rejected):
        await redis.resume()
    await redis.wait_until_killed()


def _is_refused(server):
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", server.port)) != 0


async def test_server_with_a_socket_that_cannot_be_closed_is_never_suspended(watchdog, postgres_server):
    require_postgres(postgres_server.bin_dir, 14, "a socket in the abstract namespace")
    postgres_server.psql(f"ALTER SYSTEM SET unix_socket_directories = '@quorate-test-{os.getpid()}'")
    postgres_server.stop()
    postgres_server.start(wait=False)
    server = Guarded(watchdog, postgres_server.data_dir, postgres_server.port, Path(), POSTGRES_SSL_REQUEST)
    await eventually_async(lambda: asyncio.to_thread(lambda: len(server.pids()) > 1), what="Postgres has started")
    with pytest.raises(Rejected) as rejection:
        await server.allow(TargetKind.POSTGRES, lease_s=3.0)
    assert (rejection.value.refusal.reason, watchdog.suspension) == ("host", rejection.value.refusal.sentence)
    await server.wait_until_killed()


def test_hardware_watchdog_is_fed_again_once_the_server_is_stopped(redis_server):
    require_socket_borrowing()
    guard = Guard(lambda _: None, NoStore())
    directory = redis_server.directory
    deadline = CLOCK.now().after(LONG_S)
    guard.register(
        Register(
            "g", str(directory), directory.stat().st_uid, MAX_FENCE_BUDGET_S, (), TargetKind.NOTED, 1, deadline.boot_ns, deadline.raw_ns
        )
    )
    guard.change_suspension(AllowSuspension("g", 1, LONG_S), None)
    too_late = Moment(*(ns + int(2 * LONG_S * NANOSECONDS) for ns in read_clocks()))
    assert guard.keepalive_objection(too_late, NANOSECONDS)
    assert guard.change_suspension(SuspendNow("g", 1), None) == Done()
    assert guard.keepalive_objection(too_late, NANOSECONDS) == ""
    assert guard.change_suspension(Continue("g", 1, deadline.boot_ns, deadline.raw_ns, "n"), None).epoch == 1
    assert guard.keepalive_objection(too_late, NANOSECONDS)


class NoStore:
    def save_groups(self, groups):
        pass
