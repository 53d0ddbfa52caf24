"""The holder's connections to Redis servers. Nothing here blocks the holder: a connection is opened in a thread.

The client library is not used, because it would treble the holder's memory. The holder needs only replies that are a line or a string.
"""

from __future__ import annotations

import re
import socket
import threading
from collections.abc import Callable
from typing import Any
lazy from pathlib import Path

from actions.redis.hold.messages import Endpoint, TlsFiles
lazy from agent.toolkit.security.tls import Tls, TlsError

CONNECT_TIMEOUT_S = 2.0
RECONNECT_DELAY_S = 0.05
READ_BYTES = 1 << 16
MAX_REPLY_BYTES = 1 << 26
BUSY = b"-BUSY "
_RUN_ID = re.compile(rb"run_id:(\w+)")


def encode(*words: str) -> bytes:
    parts = [word.encode("utf-8", "surrogateescape") for word in words]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)


def split_replies(data: bytes, count: int) -> list[bytes] | None:
    """Return `count` replies, or None if they are not complete. An error keeps its minus sign. Raises ValueError."""
    replies = []
    start = 0
    for _ in range(count):
        end = data.find(b"\r\n", start)
        if end < 0:
            return None
        if data[start] == ord("$"):
            size = int(data[start + 1 : end])
            start = end + 2
            end = start + size
            if len(data) < end + 2:
                return None
        replies.append(data[start:end])
        start = end + 2
    return replies


def _refusal_in(replies: list[bytes]) -> str:
    code = next((reply.split()[0] for reply in replies if reply.startswith(b"-")), b"")
    return f"the server replied {code[1:].decode('ascii', 'replace')}" if code else ""


class ServerConnection:
    """A connection with at most one request in progress. `wake` is called from another thread when an attempt to open it has ended."""

    def __init__(self, endpoint: Endpoint, wake: Callable[[], None]) -> None:
        self.endpoint = endpoint
        self._wake = wake
        self._socket: socket.socket | None = None
        self._is_opening = False
        self._opened: tuple[socket.socket, str] | None = None
        self._data = b""
        self.retry_at_s = 0.0
        self.run_id = ""
        self.problem = ""
        self.is_absent = False
        """Whether nothing listened at the last attempt to connect."""
        self.awaited_count = 0
        self.sent_at_s = 0.0

    def fileno(self) -> int:
        assert self._socket is not None
        return self._socket.fileno()

    def is_ready(self, now_s: float) -> bool:
        """Return whether a request can be sent. If there is no connection, begin to open one."""
        if self._socket is None and not self._is_opening:
            if self._opened is not None:
                self._socket, self.run_id = self._opened
                self._opened = None
            elif now_s >= self.retry_at_s:
                self._is_opening = True
                self.retry_at_s = now_s + RECONNECT_DELAY_S
                threading.Thread(target=self._open, daemon=True).start()
        return self._socket is not None and not self.awaited_count

    def _open(self) -> None:
        try:
            self._opened = _log_in(self.endpoint)
            self.is_absent = False
        except (OSError, ValueError) as error:
            self.problem = str(error)
            self.is_absent = isinstance(error, ConnectionRefusedError | FileNotFoundError)
        finally:
            self._is_opening = False
            self._wake()

    def send(self, request: bytes, count: int, now_s: float) -> None:
        """Send `count` commands. The connection must be ready."""
        assert self._socket is not None
        try:
            self._socket.sendall(request)
        except OSError as error:
            self.close(str(error))
        else:
            self.awaited_count = count
            self.sent_at_s = now_s

    def receive(self) -> list[bytes] | None:
        """Return the replies to the last request, or None if they are not complete or the connection has failed. Any may be BUSY."""
        assert self._socket is not None
        try:
            data = self._socket.recv(READ_BYTES)
            self._data += data
            replies = split_replies(self._data, self.awaited_count)
        except (OSError, ValueError) as error:
            if type(error).__name__ not in ("BlockingIOError", "SSLWantReadError"):  # ssl is imported only if it is used
                self.close(str(error))
            return None
        if replies is not None:
            self._data = b""
            self.awaited_count = 0
            self.problem = ""
            if refusal := _refusal_in([reply for reply in replies if not reply.startswith(BUSY)]):
                self.close(refusal)
                return None
        elif not data or len(self._data) > MAX_REPLY_BYTES:
            self.close("the connection was closed")
        return replies

    def close(self, problem: str = "") -> None:
        if self._socket is not None:
            self._socket.close()
        self._socket = None
        self._data = b""
        self.awaited_count = 0
        self.problem = problem

    @property
    def is_open(self) -> bool:
        return self._socket is not None


def _log_in(endpoint: Endpoint) -> tuple[socket.socket, str]:
    """Return an authenticated connection, and the server's run ID. Blocks."""
    connection = _connect(endpoint)
    try:
        requests = [] if endpoint["password"] is None else [encode("AUTH", endpoint["user"], endpoint["password"])]
        requests.append(encode("INFO", "server"))
        connection.sendall(b"".join(requests))
        data = b""
        while (replies := split_replies(data, len(requests))) is None:
            received = connection.recv(READ_BYTES)
            data += received
            if not received or len(data) > READ_BYTES:
                raise ConnectionResetError("the connection was closed")
        if (match := _RUN_ID.search(replies[-1])) is None:
            raise ValueError(f"the login failed: {_refusal_in(replies) or 'INFO has no run ID'}")
    except BaseException:
        connection.close()
        raise
    connection.setblocking(False)  # noqa: FBT003 - the standard library's signature
    return connection, match[1].decode()


def _connect(endpoint: Endpoint) -> socket.socket:
    if endpoint["socket"] is not None:
        with socket.socket(socket.AF_UNIX) as local:
            local.settimeout(CONNECT_TIMEOUT_S)
            local.connect(endpoint["socket"])
            return local.dup()
    source = None if endpoint["source"] is None else (endpoint["source"], 0)
    with socket.create_connection((endpoint["host"], endpoint["port"]), CONNECT_TIMEOUT_S, source) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection.dup() if endpoint["tls"] is None else _with_tls(connection, endpoint["host"], endpoint["tls"])


def _with_tls(connection: socket.socket, host: str, files: TlsFiles) -> socket.socket:
    arguments: dict[str, Any] = {key: Path(str(value)) if value and key in ("ca", "cert", "key") else value for key, value in files.items()}
    try:
        return Tls(**arguments).load().wrap_socket(connection, server_hostname=files["server_name"] or host)
    except TlsError as error:
        raise OSError(str(error)) from None
