"""The agent's client for the watchdog: finds or starts it, and sends it requests.

Requests go one at a time, each with a timeout. Without a reply the outcome is unknown: WatchdogError is raised and the connection is
dropped, so that a late reply is never mistaken for the next one. The watchdog's death is noticed as soon as its socket closes. After a mere
timeout it is contacted once more before it counts as dead, so a busy disk or a swapped page does not stop a healthy service. The client
never stops the watchdog, which must outlive the agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import structlog

import agent
from agent.toolkit.clock import Clock
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.system.capabilities import WATCHDOG_CAPABILITIES, inherited_by_children
from agent.toolkit.system.machine import boot_id
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, shielded
from agent.watchdog import protocol
from agent.watchdog.deadline import TargetKind
from agent.watchdog.protocol import Reply, Request

log = structlog.get_logger()

START_TIMEOUT_S = 3.0
TIMEOUT_S = 2.0
RECHECK_TIMEOUT_S = 1.0
"""After a timeout, the time that the watchdog has to answer a new handshake."""
STALL_THRESHOLD_S = 0.1
"""If a timeout fires this much too late, the agent itself was stalled, and the watchdog is not to blame."""
POLL_INTERVAL_S = 0.01
MAX_LOG_BYTES = 256 * 1024
NO_DEVICE = protocol.UseDevice("", 0)
INHERITED_VARIABLES = ("PATH", "LD_LIBRARY_PATH", "LANG")
"""The only environment variables that a spawned watchdog inherits. It gets no secrets and no notification socket."""


class Rejected(WatchdogError):
    """The watchdog has refused a request, and changed nothing."""

    def __init__(self, refusal: protocol.Refused) -> None:
        super().__init__(f"the watchdog rejected the request: {refusal.sentence}")
        self.refusal = refusal


@dataclass(frozen=True, slots=True)
class Armed:
    """The watchdog's deadline for a group. If `paused`, it does not apply in this epoch until the next hand-over."""

    epoch: int
    deadline: Instant
    nonce: str
    paused: bool = False


class WatchdogClient:
    """A connection to the watchdog of one state directory. `on_death` is called from the event loop once per lost connection."""

    def __init__(self, state_dir: Path, clock: Clock, device: protocol.UseDevice = NO_DEVICE) -> None:
        self._state_dir = state_dir
        self._device = device
        self._clock = clock
        self._socket: socket.socket | None = None
        self._pending: asyncio.Future[bytes] | None = None
        self._request_lock = asyncio.Lock()
        self._child_pid: int | None = None
        self._greeting: protocol.Greeting | None = None
        self._has_timed_out = False
        """Whether the watchdog failed to answer the last request."""
        self._recheck_task: asyncio.Task[None] | None = None
        self._suspensions: dict[str, str] = {}
        self.on_death: Callable[[], None] | None = None

    @property
    def alive(self) -> bool:
        """Whether a watchdog has completed the handshake and is still connected, or is being rechecked after a timeout."""
        return self._recheck_task is not None or (self._socket is not None and self._greeting is not None)

    @property
    def greeting(self) -> protocol.Greeting | None:
        """The watchdog's identity and self-protection status, or None if it is not connected."""
        return self._greeting if self.alive else None

    @property
    def suspension(self) -> str:
        """`yes` if the watchdog can suspend this node's primaries, or why it cannot. Empty until this node has had a primary."""
        return min(self._suspensions.values(), key=lambda state: state == "yes", default="")

    # ------------------------------------------------------------------ connecting

    async def connect(self, *, spawn: bool, wait: bool = False) -> None:
        """Connect to the watchdog. With `spawn`, start one if none is listening. With `wait`, wait for its supervisor to do so.

        Raises WatchdogError if there is no connection within 3 s, or if the watchdog is incompatible.
        """
        if self.alive:
            return
        self._reap()
        polling = Polling(START_TIMEOUT_S if spawn or wait else 0, POLL_INTERVAL_S, self._clock)
        connection = await self._try_connect()
        if connection is None and spawn:
            await in_thread(self._spawn_watchdog)
        async for _ in polling:
            if connection := connection or await self._try_connect():
                break
        if connection is None:
            raise WatchdogError(f"cannot connect to a watchdog in {self._state_dir}{await self._last_log_line() if spawn else ''}")
        self._attach(connection)
        await self._handshake()

    def _attach(self, connection: socket.socket) -> None:
        self._socket = connection
        asyncio.get_running_loop().add_reader(connection, self._on_readable)

    async def _try_connect(self) -> socket.socket | None:
        with contextlib.suppress(TimeoutError):
            return await asyncio.wait_for(in_thread(self._connect_socket), START_TIMEOUT_S)
        return None

    def _connect_socket(self) -> socket.socket | None:
        """Connect to the socket, or return None. The path goes through /proc, because a socket path is limited to 107 bytes."""
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
        dir_fd = -1
        try:
            dir_fd = os.open(self._state_dir, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
            connection.connect(f"/proc/self/fd/{dir_fd}/{protocol.SOCKET_FILE}")
        except OSError:
            connection.close()
            return None
        finally:
            if dir_fd >= 0:
                os.close(dir_fd)
        return connection

    async def _handshake(self) -> None:
        try:
            greeting = await self._request(protocol.Hello(), protocol.Greeting, TIMEOUT_S)
            self._check_greeting(greeting)
        except WatchdogError:
            self._disconnect()
            raise
        self._greeting = greeting
        self._suspensions = {}
        await self._configure_device(greeting)

    async def _configure_device(self, greeting: protocol.Greeting) -> None:
        """Make the watchdog use the configured device, or none. An unusable device is reported, and the watchdog still fences."""
        if not self._device.path and not greeting.device:
            return
        device_error = ""
        try:
            await self._request(self._device, protocol.Done, TIMEOUT_S)
        except WatchdogError as error:
            device_error = str(error)
        greeting = await self._request(protocol.Hello(), protocol.Greeting, TIMEOUT_S)
        self._greeting = greeting._replace(device=greeting.device or device_error)

    @staticmethod
    def _check_greeting(greeting: protocol.Greeting) -> None:
        """Raise WatchdogError unless the protocol, boot and time namespace match. Deadlines are comparable only if the last two do."""
        if greeting.protocol != protocol.VERSION:
            raise WatchdogError(
                f"the watchdog (pid {greeting.pid}) uses protocol version {greeting.protocol}, but this agent uses {protocol.VERSION}"
            )
        if greeting.boot_id != boot_id():
            raise WatchdogError(f"the watchdog (pid {greeting.pid}) reports a different boot ID")
        if greeting.time_namespace != _time_namespace():
            raise WatchdogError(
                f"the watchdog (pid {greeting.pid}) runs in a different time namespace, so its clocks differ from the agent's"
            )

    def _spawn_watchdog(self) -> None:
        """Start the watchdog in its own session, with only a log file for its output."""
        log_file = self._state_dir / protocol.LOG_FILE
        program = Path(agent.__file__).with_name("__main__.py")
        command = [sys.executable, "-I", "-S", str(program), "watchdog", "--state-dir", str(self._state_dir.absolute())]
        try:
            if log_file.exists() and log_file.stat().st_size > MAX_LOG_BYTES:
                log_file.replace(log_file.with_suffix(".log.old"))
            environment = {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}
            spawn = partial(
                os.posix_spawn,
                sys.executable,
                setsigmask=(),
                file_actions=[
                    (os.POSIX_SPAWN_OPEN, 0, "/dev/null", os.O_RDONLY, 0),
                    (os.POSIX_SPAWN_OPEN, 2, str(log_file), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600),
                    (os.POSIX_SPAWN_DUP2, 2, 1),
                ],
            )
            with inherited_by_children(WATCHDOG_CAPABILITIES):
                try:
                    self._child_pid = spawn(command, environment, setsid=True)
                except NotImplementedError:  # a Python built against an old C library
                    detach = "import os, sys; os.setsid(); os.execv(sys.argv[1], sys.argv[1:])"
                    self._child_pid = spawn([sys.executable, "-I", "-S", "-c", detach, *command], environment)
        except OSError as error:
            raise WatchdogError(f"cannot start the watchdog: {error.strerror} ({error.filename or self._state_dir})") from error

    async def _last_log_line(self) -> str:
        with contextlib.suppress(OSError):
            content = await asyncio.wait_for(in_thread((self._state_dir / protocol.LOG_FILE).read_bytes), START_TIMEOUT_S)
            lines = content[-1000:].decode("utf-8", "replace").splitlines()
            return f"; its last log line is: {lines[-1]}" if lines else ""
        return ""

    def _reap(self) -> bool:
        """Reap the watchdog if this agent started it and it has exited. Return whether that child is still running."""
        if self._child_pid is None:
            return False
        with contextlib.suppress(ChildProcessError):
            if os.waitpid(self._child_pid, os.WNOHANG)[0] == 0:
                return True
        self._child_pid = None
        return False

    # ------------------------------------------------------------------ requests

    async def register(
        self,
        group: str,
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: TargetKind = TargetKind.POSTGRES,
        initial: Armed | None = None,
    ) -> None:
        """Register a service. The watchdog holds it read-only from now on, and fences it when its deadline passes. Idempotent.

        `addresses`, such as `192.0.2.100/24`, are removed from this host once the service is fenced. `data_dir` has no symbolic links,
        and `kind` determines how it is interpreted. `initial` is the deadline of a service that already accepts writes; it is refused if
        the service was ever guarded.
        """
        request = protocol.Register(group, str(data_dir or ""), uid, fence_budget_s, addresses, kind.value)
        if initial is not None:
            request = request._replace(
                epoch=initial.epoch, boot_ns=initial.deadline.boot_ns, raw_ns=initial.deadline.raw_ns, nonce=initial.nonce
            )
        request = _validated(request, data_dir or group)
        await self._request(request, protocol.Done, TIMEOUT_S)

    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:
        """Arm or move the deadline, and return the one now in force. Raises WatchdogError if it is refused or the outcome is unknown."""
        return await self._send_deadline(protocol.HandOver(group, epoch, deadline.boot_ns, deadline.raw_ns, nonce), timeout_s)

    async def _send_deadline(self, request: protocol.HandOver | protocol.Continue, timeout_s: float) -> Armed:
        reply = await self._request(request, protocol.Acknowledged, timeout_s)
        if reply != (request.epoch, request.boot_ns, request.raw_ns, request.nonce):
            self._on_connection_lost()
            raise WatchdogError("the watchdog acknowledged a different deadline than the one that was sent")
        return Armed(reply.epoch, Instant(reply.boot_ns, reply.raw_ns), reply.nonce)

    async def allow_suspension(self, group: str, epoch: int, limit_s: float, spared: tuple[str, ...], timeout_s: float) -> None:
        """Have the service suspended instead of killed when a deadline of this epoch passes. The `spared` clients stay connected."""
        try:
            await self._request(protocol.AllowSuspension(group, epoch, limit_s, spared), protocol.Done, timeout_s)
        except Rejected as error:
            reason = error.refusal.sentence
            if reason != self._suspensions.get(group):
                log.warning("watchdog.cannot_suspend", group=group, reason=reason)
            self._suspensions[group] = reason
            raise
        self._suspensions[group] = "yes"

    async def suspend(self, group: str, epoch: int, timeout_s: float) -> None:
        await self._request(protocol.SuspendNow(group, epoch), protocol.Done, timeout_s)

    async def end_suspension(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:
        """Continue the suspended service until this deadline."""
        return await self._send_deadline(protocol.Continue(group, epoch, deadline.boot_ns, deadline.raw_ns, nonce), timeout_s)

    async def adopt(self, group: str) -> Armed | None:
        """Return the group's armed or paused deadline, or None if there is none or the service is being fenced."""
        report = await self._request(protocol.Adopt(group), protocol.GroupReport, TIMEOUT_S)
        if report.phase not in {"armed", "paused"}:
            return None
        return Armed(report.epoch, Instant(report.boot_ns, report.raw_ns), report.nonce, report.phase == "paused")

    async def pause(self, group: str, epoch: int) -> None:
        """Fence nothing until the next `hand_over`. Call this only after a pause has been committed in this epoch."""
        await self._request(protocol.Pause(group, epoch), protocol.Done, TIMEOUT_S)

    async def release(self, group: str) -> None:
        """Disarm the deadline of a service that is not writable, which the watchdog verifies. It then holds the service read-only."""
        await self._request(protocol.Release(group), protocol.Done, TIMEOUT_S)

    async def unregister(self, group: str) -> None:
        """Stop guarding a service that is paused or has no deadline."""
        await self._request(protocol.Unregister(group), protocol.Done, TIMEOUT_S)

    async def close(self) -> None:
        """Close the connection. The watchdog keeps running, and its deadlines stay armed."""
        await cancel_and_wait(self._recheck_task)
        self._disconnect()

    # ------------------------------------------------------------------ request and reply

    async def _request[ReplyT: Reply](self, request: Request, reply_type: type[ReplyT], timeout_s: float) -> ReplyT:
        try:
            await asyncio.wait_for(self._request_lock.acquire(), timeout_s)
        except TimeoutError:
            raise WatchdogError("the request was not sent because the watchdog is still busy with another one") from None
        try:
            data = await self._exchange(protocol.encode(request), timeout_s)
        finally:
            self._request_lock.release()
        self._has_timed_out = self._has_timed_out and isinstance(request, protocol.Hello)
        return self._parse_reply(data, reply_type)

    async def _exchange(self, message: bytes, timeout_s: float) -> bytes:
        if self._socket is None:
            raise WatchdogError("there is no connection to the watchdog")
        reply = self._pending = asyncio.get_running_loop().create_future()
        try:
            self._socket.send(message)
            return await self._wait_for_reply(reply, timeout_s)
        except asyncio.CancelledError:
            self._pending = None
            self._disconnect()  # its reply would be mistaken for that of the next request
            raise
        except OSError as error:  # includes TimeoutError
            self._pending = None
            if isinstance(error, TimeoutError) and self._greeting is not None and not self._has_timed_out:
                self._start_recheck(self._greeting)
            else:
                self._on_connection_lost()
            raise WatchdogError("the watchdog did not respond, so the outcome of the request is unknown") from error
        finally:
            self._pending = None

    def _start_recheck(self, previous_greeting: protocol.Greeting) -> None:
        """Repeat the handshake on a new connection, in the background, because the watchdog may only have been stalled."""
        self._has_timed_out = True
        self._disconnect()
        self._recheck_task = asyncio.create_task(self._recheck(previous_greeting), name="reconnect to the watchdog")

    async def _recheck(self, previous_greeting: protocol.Greeting) -> None:
        """Reconnect to the watchdog. If the same process responds, it still has all its state. Otherwise it counts as dead."""
        try:
            connection = await self._try_connect()
            if connection is None:
                raise WatchdogError("the watchdog's socket refuses connections")
            self._attach(connection)
            greeting = await self._request(protocol.Hello(), protocol.Greeting, RECHECK_TIMEOUT_S)
            if (greeting.pid, greeting.start_ticks) != (previous_greeting.pid, previous_greeting.start_ticks):
                raise WatchdogError("a different watchdog process responded")
            self._greeting = previous_greeting
        except WatchdogError:
            self._on_connection_lost()
        finally:
            self._recheck_task = None

    async def _wait_for_reply(self, reply: asyncio.Future[bytes], timeout_s: float) -> bytes:
        """Wait for the reply. If the agent itself was stalled, as on a frozen host, the timeout proves nothing, so wait once more."""
        sent_at = self._clock.now()
        try:
            return await asyncio.wait_for(shielded(reply), timeout_s)
        except TimeoutError:
            if observer_elapsed_s(sent_at, self._clock.now()) < timeout_s + STALL_THRESHOLD_S:
                raise
            return await asyncio.wait_for(reply, timeout_s)

    def _parse_reply[ReplyT: Reply](self, data: bytes, reply_type: type[ReplyT]) -> ReplyT:
        try:
            reply = protocol.decode_reply(data)
        except protocol.Malformed as error:
            self._on_connection_lost()
            raise WatchdogError(f"invalid reply from the watchdog: {error}") from None
        if isinstance(reply, protocol.Refused):
            raise Rejected(reply)
        if not isinstance(reply, reply_type):
            self._on_connection_lost()
            raise WatchdogError(f"the watchdog replied with {type(reply).__name__} instead of {reply_type.__name__}")
        return reply

    def _on_readable(self) -> None:
        """Receive a reply, or detect that the connection has closed."""
        if self._socket is None:
            return
        try:
            data = self._socket.recv(protocol.MAX_REPLY_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data or self._pending is None:
            self._on_connection_lost()
        elif not self._pending.done():
            self._pending.set_result(data)

    def _on_connection_lost(self) -> None:
        """Drop a connection that has closed or can no longer be trusted, and report the watchdog's death."""
        was_alive = self.alive
        self._recheck_task = None
        self._disconnect()
        if was_alive and self.on_death is not None:
            self.on_death()

    def _disconnect(self) -> None:
        connection = self._socket
        self._socket = None
        self._greeting = None
        if connection is not None:
            asyncio.get_running_loop().remove_reader(connection)
            connection.close()
        if self._pending is not None and not self._pending.done():
            self._pending.set_exception(ConnectionResetError("the watchdog's socket closed"))


def _validated(request: protocol.Register, target: Path | str) -> protocol.Register:
    try:
        protocol.check_registration(request)
    except protocol.Malformed as error:
        raise WatchdogError(f"the watchdog cannot guard {target}: {error}") from None
    return request


def _time_namespace() -> int:
    with contextlib.suppress(OSError):
        return Path("/proc/self/ns/time").stat().st_ino
    return 0
