"""The agent's side of the holder: finds or starts it, replaces it when it fails, and sends it one request at a time."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Literal, cast

import agent
from actions.base import ActionError
from actions.redis.hold.messages import Endpoint, Hold, Request, Status, peer_of, socket_name
from actions.redis.hold.packet_filter import HoldFilter
from agent.toolkit.polling import Polling
from agent.toolkit.system.capabilities import CAP_NET_ADMIN, inherited_by_children
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

TIMEOUT_S = 2.0
START_TIMEOUT_S = 10.0
POLL_S = 0.001
MAX_ATTEMPTS = 3
MAX_STATUS_BYTES = 1 << 16
INHERITED_VARIABLES = ("PATH", "LD_LIBRARY_PATH", "LANG", "SSL_CERT_FILE", "SSL_CERT_DIR")


class CannotHold(ActionError):
    """The holder does not start, or fails again at once."""


def denial_in(status: Status) -> str:
    """Return a message if the local server does not permit the holder's commands, or else an empty string."""
    is_denied = status["problems"].get("") in ("the server replied NOPERM", "the server replied ERR")
    return "the login `admin` may not run CLIENT LIST, PAUSE or UNPAUSE" if is_denied else ""


class HolderControl:
    """The holder of one member. The methods raise CannotHold."""

    def __init__(self, group: str, node: str, primary: Endpoint, members: dict[str, Endpoint]) -> None:
        self._group = group
        self._node = node
        self._port = primary["port"]
        self._configuration = Request(action="configure", primary=primary, members=members)
        self._socket: socket.socket | None = None
        self._lock = asyncio.Lock()
        self._hold: Hold | None = None
        """The hold that a new holder continues, provided that its rules still exist."""
        self.pid: int | None = None

    def is_connected(self) -> bool:
        return self._socket is not None and not self._has_exited()

    async def has_rules(self) -> bool:
        """Return whether the packet filter holds replies, with or without a holder."""
        try:
            return await self._with_filter(HoldFilter.is_holding)
        except OSError:
            return False

    async def hold(self, hold: Hold) -> Status:
        """Return once the replies wait for the standby. If that is absent, writes are paused by then."""
        status = await self.request(Request(action="hold", hold=hold))
        async for _ in Polling(TIMEOUT_S, POLL_S):
            if status["hold"] != hold or status["is_attached"] or denial_in(status):
                break
            status = await self.request(Request(action="observe"))
        if status["hold"] != hold or denial_in(status):
            raise CannotHold(denial_in(status) or "another program has changed the packet filter")
        return status

    async def end(self, action: Literal["release", "discard"]) -> None:
        """End the hold, without the holder if need be."""
        try:
            await self.request(Request(action=action))
        except CannotHold:
            self._hold = None
            try:
                await self._with_filter(lambda packet_filter: packet_filter.end(discards=True))
            except OSError as error:
                raise CannotHold(f"cannot change the packet filter: {error.strerror}") from None

    async def request(self, request: Request) -> Status:
        """Send a request. It is completed even if the caller is cancelled, so that the next one gets its own reply."""
        return await shielded(asyncio.ensure_future(self._request(request)))

    async def _request(self, request: Request) -> Status:
        async with self._lock:
            failure = ""
            for _ in range(MAX_ATTEMPTS):
                try:
                    if self._socket is None:
                        await self._connect()
                    status = await self._exchange(request)
                except (OSError, ValueError) as error:
                    failure = str(error) or f"it did not respond within {TIMEOUT_S:g} s"
                    await self._kill()
                else:
                    self._hold = status["hold"] if status["hold"] is None or status["hold"]["run_id"] else self._hold
                    return status
            raise CannotHold(f"the holder has failed ({failure})")

    async def _connect(self) -> None:
        try:
            self._open()
        except ConnectionRefusedError:
            await self._start()
            self._open()
        held = (await self._exchange(self._configuration))["hold"]
        if held is not None and not held["run_id"] and self._hold is not None:
            await self._exchange(Request(action="hold", hold=self._hold))

    def _open(self) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
        try:
            self._socket.connect(socket_name(self._group, self._node))
            self.pid = peer_of(self._socket)
        except OSError:
            self.close()
            raise

    async def _start(self) -> None:
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                obstacle = await in_thread(self._spawn)
        except OSError as error:
            obstacle = f"the holder does not start ({error.strerror or 'timed out'})"
        if obstacle:
            raise CannotHold(obstacle)

    def _spawn(self) -> str:
        """Start the holder in its own session, and return what it prints. Blocks until it is ready."""
        program = Path(agent.__file__).with_name("__main__.py")
        command = (sys.executable, "-I", "-S", str(program), "reply-holder", self._group, self._node, str(self._port))
        detached = ("setsid", "--fork", *command)
        environment = {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}
        with inherited_by_children((CAP_NET_ADMIN,)):
            started = subprocess.run(detached, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, cwd="/", env=environment, check=False)
        return started.stdout.decode("utf-8", "replace")

    async def _exchange(self, request: Request) -> Status:
        assert self._socket is not None
        self._socket.send(json.dumps(request).encode())
        async with asyncio.timeout(TIMEOUT_S):
            reply = await asyncio.get_running_loop().sock_recv(self._socket, MAX_STATUS_BYTES)
        if not reply:
            raise ConnectionResetError("it has exited")
        return cast("Status", json.loads(reply))

    async def _kill(self) -> None:
        """Kill a holder that is still connected, and wait for its exit."""
        if self._socket is not None and self.pid is not None and not self._has_exited():
            with contextlib.suppress(OSError):
                os.kill(self.pid, signal.SIGKILL)
            await Polling(TIMEOUT_S, POLL_S).until(self._has_exited)
        self.close()

    def _has_exited(self) -> bool:
        assert self._socket is not None
        try:
            return not self._socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return False
        except OSError:
            return True

    async def _with_filter[T](self, use: Callable[[HoldFilter], T]) -> T:
        def run() -> T:
            with contextlib.closing(HoldFilter(self._group, self._node, self._port)) as packet_filter:
                return use(packet_filter)

        async with asyncio.timeout(TIMEOUT_S):
            return await in_thread(run)

    def close(self) -> None:
        """Disconnect. The holder exits unless it holds replies."""
        if self._socket is not None:
            self._socket.close()
        self._socket = self.pid = None
