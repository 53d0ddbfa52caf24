"""Tests of the agent's watchdog client, against a real watchdog and against fakes that reply wrongly, hang or disconnect."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from agent.group.fences import watchdog_client
from agent.group.fences.watchdog_client import Armed, WatchdogClient
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant
from agent.toolkit.system.machine import boot_id
from agent.watchdog import protocol
from agent.watchdog.protocol import Acknowledged, Done, Greeting, HandOver, Refused, Reply, decode_request, encode
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.watchdog_requests import TIMEOUT_S, fence_now, reports_of

CLOCK = SystemClock()
UID = os.getuid()
ROOT = Path(__file__).parents[5]


@pytest.fixture
def state_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return a state directory. A watchdog that was started in it is killed after the test."""
    monkeypatch.setattr(watchdog_client, "START_TIMEOUT_S", WAIT_LIMIT_S)  # an agent retries, but a test does not
    directory = tmp_path / ("s" * 110)
    directory.mkdir()
    yield directory
    with contextlib.suppress(OSError, ValueError):
        pid = int((directory / protocol.LOCK_FILE).read_text())
        if str(directory).encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
            os.kill(pid, signal.SIGKILL)


@pytest.fixture
async def client(state_dir: Path) -> AsyncIterator[WatchdogClient]:
    """Return a client that has started a real watchdog and is connected to it."""
    connection = WatchdogClient(state_dir, CLOCK)
    await connection.connect(spawn=True)
    yield connection
    await connection.close()
    connection._reap()


def pid_of(client: WatchdogClient) -> int:
    assert client.greeting is not None
    return client.greeting.pid


async def test_connecting_without_spawn_fails_if_no_watchdog_runs(state_dir: Path) -> None:
    client = WatchdogClient(state_dir, CLOCK)
    with pytest.raises(WatchdogError, match=r"^cannot connect to a watchdog in "):
        await client.connect(spawn=False)
    assert not client.alive
    with pytest.raises(WatchdogError, match="no connection"):
        await reports_of(client)


async def test_spawned_watchdog_is_detached_from_the_agent(client: WatchdogClient, state_dir: Path) -> None:
    pid = pid_of(client)
    assert os.getsid(pid) == pid
    assert {Path(f"/proc/{pid}/fd/{number}").readlink() for number in (1, 2)} == {state_dir / protocol.LOG_FILE}
    assert Path(f"/proc/{pid}/fd/0").readlink() == Path("/dev/null")
    assert Path(f"/proc/{pid}/cwd").readlink() == Path("/")
    assert "started in" in (state_dir / protocol.LOG_FILE).read_text()


async def test_second_client_connects_to_the_same_watchdog(client: WatchdogClient, state_dir: Path) -> None:
    other = WatchdogClient(state_dir, CLOCK)
    await other.connect(spawn=True)
    await other.connect(spawn=True)
    assert pid_of(other) == pid_of(client)
    await other.close()
    assert not other.alive
    assert client.alive


async def test_watchdog_inherits_only_allowed_environment_variables(state_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "a-secret")
    client = WatchdogClient(state_dir, CLOCK)
    await client.connect(spawn=True)
    environment = Path(f"/proc/{pid_of(client)}/environ").read_text().split("\0")
    assert {entry.partition("=")[0] for entry in environment} <= {*watchdog_client.INHERITED_VARIABLES, ""}
    await client.close()


async def test_client_can_register_arm_pause_release_and_fence(client: WatchdogClient, tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir()
    await client.register("g", data, UID, 0.5)
    assert await client.adopt("g") is None
    deadline = CLOCK.now().after(500)
    acknowledged = await client.hand_over("g", 3, deadline, "n1", 1.0)
    assert (acknowledged.epoch, acknowledged.deadline, acknowledged.nonce) == (3, deadline, "n1")
    assert await client.adopt("g") == Armed(3, deadline, "n1")
    await client.pause("g", 3)
    assert await client.adopt("g") == Armed(3, deadline, "n1", paused=True)
    later = deadline.after(1)
    await client.hand_over("g", 3, later, "n2", 1.0)
    assert [group.phase for group in await reports_of(client)] == ["armed"]
    with pytest.raises(WatchdogError, match=r"rejected .*can only be extended"):
        await client.hand_over("g", 3, deadline, "n3", 1.0)
    await client.release("g")
    assert await client.adopt("g") is None
    with pytest.raises(WatchdogError, match="newer epoch"):
        await client.hand_over("g", 2, later, "n4", 1.0)
    service = await asyncio.create_subprocess_exec("/bin/sleep", "60", cwd=data)
    assert await fence_now(client, "g") == protocol.Fenced(left=0, killed=1)
    assert await service.wait() == -signal.SIGKILL
    with pytest.raises(WatchdogError, match="not registered"):
        await client.release("other")


async def test_concurrent_requests_get_their_own_replies(client: WatchdogClient, tmp_path: Path) -> None:
    for number in range(5):
        await client.register(f"g{number}", tmp_path / str(number), UID, 0.5)
    deadline = CLOCK.now().after(500)
    replies = await asyncio.gather(*(client.hand_over(f"g{number}", number + 1, deadline, f"n{number}", 2.0) for number in range(5)))
    assert [(reply.epoch, reply.nonce) for reply in replies] == [(number + 1, f"n{number}") for number in range(5)]


@pytest.mark.parametrize(("path", "budget_s"), [("/", 0.5), ("/tmp/..", 0.5), ("/data", 0), ("/data", 61)])
async def test_invalid_registration_is_rejected_without_a_request(client: WatchdogClient, path: str, budget_s: float) -> None:
    with pytest.raises(WatchdogError, match=f"^the watchdog cannot guard {path}: "):
        await client.register("g", Path(path), UID, budget_s)
    assert client.alive


async def test_watchdog_death_is_detected_at_once(client: WatchdogClient) -> None:
    deaths: list[float] = []
    client.on_death = lambda: deaths.append(time.monotonic())
    killed_at = time.monotonic()
    os.kill(pid_of(client), signal.SIGKILL)
    await eventually_async(lambda: deaths)
    assert deaths[0] - killed_at < 0.5
    assert not client.alive
    assert client.greeting is None
    with pytest.raises(WatchdogError, match="no connection"):
        await client.adopt("g")
    await client.connect(spawn=True)
    assert client.alive
    assert len(deaths) == 1


async def test_frozen_watchdog_gives_an_unknown_outcome_and_then_counts_as_dead(client: WatchdogClient, tmp_path: Path) -> None:
    deaths: list[int] = []
    client.on_death = lambda: deaths.append(1)
    await client.register("g", tmp_path, UID, 0.5)
    pid = pid_of(client)
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(WatchdogError, match="outcome of the request is unknown"):
            await client.hand_over("g", 1, CLOCK.now().after(500), "n", 0.1)
        assert client.alive, "it may only have been delayed"
        await eventually_async(lambda: not client.alive)
        assert deaths == [1]
    finally:
        os.kill(pid, signal.SIGCONT)
    await client.connect(spawn=False)
    assert (await client.adopt("g")) is not None  # it accepted the deadline after all


async def test_briefly_delayed_watchdog_stays_alive_and_keeps_its_deadline(client: WatchdogClient, tmp_path: Path) -> None:
    """Regression test: a busy disk delayed the watchdog for 0.7 s, and a healthy primary was stopped."""
    deaths: list[int] = []
    client.on_death = lambda: deaths.append(1)
    await client.register("g", tmp_path, UID, 0.5)
    pid = pid_of(client)
    for _ in range(2):
        os.kill(pid, signal.SIGSTOP)
        with pytest.raises(WatchdogError, match="outcome of the request is unknown"):
            await client.hand_over("g", 1, CLOCK.now().after(500), "n", 0.1)
        os.kill(pid, signal.SIGCONT)
        await eventually_async(lambda: client.greeting is not None)
        assert (await client.adopt("g")) is not None
    assert (pid_of(client), deaths) == (pid, [])


class LateClock(SystemClock):
    """The clock of a process that is scheduled a second later each time."""

    def __init__(self) -> None:
        super().__init__()
        self._late_s = 0.0

    def now(self) -> Instant:
        self._late_s += 1.0
        return super().now().after(self._late_s)


async def test_client_that_was_frozen_itself_waits_once_more_for_the_reply(client: WatchdogClient, monkeypatch: pytest.MonkeyPatch) -> None:
    pid = pid_of(client)
    os.kill(pid, signal.SIGSTOP)
    asyncio.get_running_loop().call_later(TIMEOUT_S + 0.05, os.kill, pid, signal.SIGCONT)
    monkeypatch.setattr(client, "_clock", LateClock())
    assert await reports_of(client) == ()
    assert client.alive


async def test_cancelled_request_is_not_reported_as_a_watchdog_death(client: WatchdogClient) -> None:
    deaths: list[int] = []
    client.on_death = lambda: deaths.append(1)
    pid = pid_of(client)
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await reports_of(client)
    finally:
        os.kill(pid, signal.SIGCONT)
    assert deaths == []
    assert not client.alive
    await client.connect(spawn=False)
    assert await reports_of(client) == ()


async def test_request_queued_behind_another_times_out_without_being_sent(client: WatchdogClient) -> None:
    async with client._request_lock:
        with pytest.raises(WatchdogError, match="was not sent"):
            await client.hand_over("g", 1, CLOCK.now().after(500), "n", 0.05)
    assert client.alive


async def test_a_watchdog_outlives_its_agent(state_dir: Path) -> None:
    code = f"""
import asyncio, os
from pathlib import Path
from agent.toolkit.clock import SystemClock
from agent.group.fences import watchdog_client
watchdog_client.START_TIMEOUT_S = {WAIT_LIMIT_S}
async def main():
    clock = SystemClock()
    client = watchdog_client.WatchdogClient(Path({str(state_dir)!r}), clock)
    await client.connect(spawn=True)
    await client.register("g", Path("/nowhere/data"), os.getuid(), 0.5)
    await client.hand_over("g", 1, clock.now().after(600), "n", {WAIT_LIMIT_S})
    os.kill(os.getpid(), 9)
asyncio.run(main())
"""
    agent = await asyncio.to_thread(subprocess.run, [sys.executable, "-c", code], cwd=ROOT, timeout=240, check=False)
    assert agent.returncode == -signal.SIGKILL
    client = WatchdogClient(state_dir, CLOCK)
    await client.connect(spawn=False)
    armed = await client.adopt("g")
    assert armed is not None
    assert (armed.epoch, armed.nonce) == (1, "n")
    await client.close()


async def test_watchdog_that_cannot_start_is_reported_with_its_last_log_line(state_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state_dir.chmod(0o777)
    monkeypatch.setattr(watchdog_client, "START_TIMEOUT_S", 0.5)
    client = WatchdogClient(state_dir, CLOCK)
    start = client._spawn_watchdog

    def start_and_wait_for_exit() -> None:
        start()
        os.waitid(os.P_PID, client._child_pid, os.WEXITED | os.WNOWAIT)

    monkeypatch.setattr(client, "_spawn_watchdog", start_and_wait_for_exit)
    with pytest.raises(WatchdogError, match=r"cannot connect .* last log line is: quorate watchdog: .*world-writable"):
        await client.connect(spawn=True)
    client._reap()


async def test_missing_state_directory_is_reported(tmp_path: Path) -> None:
    with pytest.raises(WatchdogError, match="cannot start the watchdog: No such file"):
        await WatchdogClient(tmp_path / "no", CLOCK).connect(spawn=True)


async def test_oversized_log_is_rotated_at_start(state_dir: Path) -> None:
    (state_dir / protocol.LOG_FILE).write_bytes(b"x" * (watchdog_client.MAX_LOG_BYTES + 1))
    client = WatchdogClient(state_dir, CLOCK)
    await client.connect(spawn=True)
    assert (state_dir / protocol.LOG_FILE).stat().st_size < 1000
    await client.close()


# ------------------------------------------------------------------ a watchdog that misbehaves

GREETING = Greeting(protocol.VERSION, 1, 2, boot_id(), watchdog_client._time_namespace(), "yes", "yes", "yes")
Script = Callable[[protocol.Request], Reply | bytes | None]


@contextlib.asynccontextmanager
async def fake_watchdog(state_dir: Path, script: Script) -> AsyncIterator[WatchdogClient]:
    """Yield a client of a fake watchdog that replies with what `script` returns. None means no reply, and b"" disconnects."""
    dir_fd = os.open(state_dir, os.O_PATH)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    listener.bind(f"/proc/self/fd/{dir_fd}/{protocol.SOCKET_FILE}")
    listener.listen()

    async def serve() -> None:
        loop = asyncio.get_running_loop()
        while True:
            connection, _ = await loop.sock_accept(listener)
            with connection:
                while data := await loop.sock_recv(connection, protocol.MAX_REQUEST_BYTES):
                    reply = script(decode_request(data))
                    if reply == b"":
                        return
                    if reply is not None:
                        connection.send(reply if isinstance(reply, bytes) else encode(reply))

    server = asyncio.create_task(serve())
    client = WatchdogClient(state_dir, CLOCK)
    try:
        yield client
    finally:
        await client.close()
        server.cancel()
        await asyncio.gather(server, return_exceptions=True)
        listener.close()
        os.close(dir_fd)


def after_greeting(reply: Reply | bytes | None) -> Script:
    return lambda request: GREETING if isinstance(request, protocol.Hello) else reply


@pytest.mark.parametrize(
    ("greeting", "sentence"),
    [
        (GREETING._replace(protocol=99), "protocol version 99"),
        (GREETING._replace(boot_id="another"), "different boot ID"),
        (GREETING._replace(time_namespace=1), "different time namespace"),
        (Refused("busy", "16 clients are connected already"), "rejected the request: 16 clients"),
        (Done(), "Done instead of Greeting"),
        (b"\0", "invalid reply"),
        (b"", "is unknown"),
    ],
)
async def test_watchdog_with_an_invalid_greeting_is_refused(state_dir: Path, greeting: Reply | bytes, sentence: str) -> None:
    async with fake_watchdog(state_dir, lambda _: greeting) as client:
        deaths: list[int] = []
        client.on_death = lambda: deaths.append(1)
        with pytest.raises(WatchdogError, match=sentence):
            await client.connect(spawn=False)
        assert not client.alive
        assert deaths == []


def wrong_acknowledgement(request: protocol.Request) -> Reply:
    assert isinstance(request, protocol.Hello | HandOver)
    return (
        GREETING if isinstance(request, protocol.Hello) else Acknowledged(request.epoch, request.boot_ns, request.raw_ns + 1, request.nonce)
    )


@pytest.mark.parametrize(
    ("script", "sentence"),
    [
        (wrong_acknowledgement, "different deadline"),
        (after_greeting(Done()), "replied with Done"),
        (after_greeting(b"{"), "invalid reply"),
        (after_greeting(b""), "is unknown"),
    ],
)
async def test_invalid_reply_closes_the_connection(state_dir: Path, script: Script, sentence: str) -> None:
    async with fake_watchdog(state_dir, script) as client:
        deaths: list[int] = []
        client.on_death = lambda: deaths.append(1)
        await client.connect(spawn=False)
        with pytest.raises(WatchdogError, match=sentence):
            await client.hand_over("g", 1, CLOCK.now().after(1), "n", 0.2)
        assert not client.alive
        assert deaths == [1]


async def test_watchdog_that_replies_only_to_the_greeting_counts_as_dead(state_dir: Path) -> None:
    async with fake_watchdog(state_dir, after_greeting(None)) as client:
        deaths: list[int] = []
        client.on_death = lambda: deaths.append(1)
        await client.connect(spawn=False)
        for is_alive in (True, False):
            with pytest.raises(WatchdogError, match="is unknown"):
                await client.hand_over("g", 1, CLOCK.now().after(1), "n", 0.1)
            assert client.alive is is_alive
            await eventually_async(lambda: client.greeting is not None or not client.alive)
        assert deaths == [1]


async def test_unsolicited_reply_closes_the_connection(state_dir: Path) -> None:
    async with fake_watchdog(state_dir, after_greeting(Done())) as client:
        await client.connect(spawn=False)
        await client.release("g")
        assert client.alive
        assert client._socket is not None
        client._socket.send(encode(protocol.Release("g")))
        await eventually_async(lambda: not client.alive)


async def test_configured_device_is_used_and_then_released_by_an_agent_without_one(
    client: WatchdogClient, state_dir: Path, tmp_path: Path
) -> None:
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    read_fd = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    assert client.greeting is not None
    assert client.greeting.device == ""
    other = WatchdogClient(state_dir, CLOCK, protocol.UseDevice(str(device), 3))
    await other.connect(spawn=False)
    assert other.greeting is not None
    assert other.greeting.device == f"yes, {device} resets the host after 3 s without a keepalive"
    await other.close()
    without_device = WatchdogClient(state_dir, CLOCK)
    await without_device.connect(spawn=False)
    assert without_device.greeting is not None
    assert without_device.greeting.device == ""
    assert os.read(read_fd, 100).endswith(b"V")
    await without_device.close()
    os.close(read_fd)


async def test_unusable_device_is_reported_and_the_watchdog_keeps_working(state_dir: Path, tmp_path: Path) -> None:
    client = WatchdogClient(state_dir, CLOCK, protocol.UseDevice(str(tmp_path / "none"), 3))
    await client.connect(spawn=True)
    assert client.greeting is not None
    assert client.greeting.device == f"cannot open {tmp_path / 'none'}: No such file or directory"
    assert await reports_of(client) == ()
    await client.close()
