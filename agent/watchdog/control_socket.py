"""The watchdog's control socket: access control and message handling. It never blocks.

It admits at most MAX_CLIENTS, and only root and the watchdog's own user, by their peer credentials. A client that does not accept a reply
immediately is dropped, and only a few messages per client are read in each iteration.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import time
from collections.abc import Callable

from agent.watchdog.process import PidAndStartTime, start_ticks
from agent.watchdog.protocol import MAX_REQUEST_BYTES, Malformed, Refused, Reply, Request, decode_request, encode

MAX_CLIENTS = 16
MESSAGES_PER_ITERATION = 8
ACCEPT_RETRY_S = 0.005


class ControlSocket:
    """The listening socket and its clients. `handle(client, request)` returns the reply, or None if `send_reply` will send it later."""

    def __init__(self, listener: socket.socket, handle: Callable[[socket.socket, Request], Reply | None]) -> None:
        self._listener = listener
        self._handle = handle
        self._clients: dict[int, socket.socket] = {}
        self._poll = select.poll()
        self._poll.register(listener, select.POLLIN)

    def add_wakeup_fd(self, fd: int) -> None:
        """Add a file descriptor that ends a wait when it becomes readable. Its data is discarded."""
        os.set_blocking(fd, False)
        self._poll.register(fd, select.POLLIN)

    def wait_and_serve(self, timeout_ms: int) -> None:
        """Wait up to `timeout_ms` for messages, and reply to them."""
        for fd, _ in self._poll.poll(timeout_ms):
            if fd == self._listener.fileno():
                self._accept()
            elif fd in self._clients:
                self._read_requests(self._clients[fd])
            else:
                _drain(fd)

    def send_reply(self, client: socket.socket, reply: Reply) -> None:
        """Send a reply, and drop the client if it is not reading. Do nothing if it has already disconnected."""
        if self._clients.get(client.fileno()) is client and not _send(client, reply):
            self._drop(client)

    def close(self) -> None:
        """Close all connections and the listening socket."""
        for client in tuple(self._clients.values()):
            self._drop(client)
        self._listener.close()

    def _accept(self) -> None:
        try:
            connection, _ = self._listener.accept()
        except BlockingIOError:
            return
        except OSError:
            time.sleep(ACCEPT_RETRY_S)  # out of descriptors or memory; poll would return again at once
            return
        connection.setblocking(False)  # noqa: FBT003 - socket takes it by position only
        refusal = self._admission_refusal(connection)
        if refusal is not None:
            _send(connection, refusal)
            connection.close()
            return
        self._clients[connection.fileno()] = connection
        self._poll.register(connection, select.POLLIN)

    def _admission_refusal(self, connection: socket.socket) -> Refused | None:
        _, uid, _ = _peer_credentials(connection)
        if uid not in {0, os.geteuid()}:
            return Refused("forbidden", f"user {uid} is not allowed to connect to the watchdog of user {os.geteuid()}")
        if len(self._clients) >= MAX_CLIENTS:
            return Refused("busy", f"too many connections (the limit is {MAX_CLIENTS})")
        return None

    def _read_requests(self, client: socket.socket) -> None:
        for _ in range(MESSAGES_PER_ITERATION):
            if client.fileno() < 0:
                return
            try:
                data, _, flags, _ = client.recvmsg(MAX_REQUEST_BYTES)
            except BlockingIOError:
                return
            except OSError:
                data = b""
                flags = 0
            if not data:
                self._drop(client)
                return
            reply = self._dispatch(client, data, truncated=bool(flags & socket.MSG_TRUNC))
            if reply is not None:
                self.send_reply(client, reply)

    def _dispatch(self, client: socket.socket, data: bytes, *, truncated: bool) -> Reply | None:
        if truncated:
            return Refused("malformed", f"the message is longer than {MAX_REQUEST_BYTES} bytes")
        try:
            return self._handle(client, decode_request(data))
        except Malformed as error:
            return Refused("malformed", str(error))

    def _drop(self, client: socket.socket) -> None:
        self._poll.unregister(client)
        del self._clients[client.fileno()]
        client.close()


def _send(connection: socket.socket, reply: Reply) -> bool:
    try:
        connection.send(encode(reply), socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL)
    except OSError:
        return False
    return True


def _drain(fd: int) -> None:
    try:
        while os.read(fd, 64):
            pass
    except OSError:
        return


def peer_process(client: socket.socket) -> PidAndStartTime | None:
    """Return the process that made this connection, or None if it is not visible, as in another PID namespace."""
    pid, _, _ = _peer_credentials(client)
    try:
        return pid, start_ticks(pid)
    except OSError:
        return None


def _peer_credentials(connection: socket.socket) -> tuple[int, ...]:
    """Return the peer's pid, uid and gid."""
    return struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
