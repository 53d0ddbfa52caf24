"""Lets a client library use a connection that quorate opens, limits and aborts.

redis-py and the Docker SDK accept an address but no open socket, and read a reply of any size. They are therefore given the address of a
Unix socket in this process, which has no file and serves no other process.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Callable
from typing import Self

from agent.toolkit.clock import SystemClock
from agent.toolkit.connections import Streams

CHUNK_BYTES = 64 << 10
_PEER_CREDENTIALS = struct.Struct("3i")


class ReplyTooLarge(Exception):
    """The server sent more than the limit. The rest is not read."""

    def __init__(self, limit_bytes: int) -> None:
        super().__init__(f"larger than the limit of {limit_bytes >> 20} MiB")


class Relay:
    """Joins the first connection to `path` with `server`. Leaving the context aborts both, so nothing more reaches the server."""

    def __init__(self, server: Streams, limit_bytes: int) -> None:
        self.path = f"\0quorate-{SystemClock().nonce()}"
        self.received_bytes = 0
        """The amount that counts towards the limit. The caller may reset it for each reply."""
        self.error: Exception | None = None
        """Why the connection ended: OSError, ReplyTooLarge or EOFError. The library sees only that it was closed."""
        self._server = server
        self._limit_bytes = limit_bytes
        self._loop = asyncio.get_running_loop()
        self._tasks: list[asyncio.Task[None]] = []
        self._transports = [server[1].transport]
        self._listening = contextlib.ExitStack()

    async def __aenter__(self) -> Self:
        try:
            listener = self._listening.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
            listener.bind(self.path)
            listener.listen()
        except OSError:
            await self.__aexit__()
            raise
        self._loop.add_reader(listener.fileno(), self._accept, listener)
        self._listening.callback(self._loop.remove_reader, listener.fileno())
        return self

    async def __aexit__(self, *_: object) -> None:
        self.error = self.error or EOFError()
        self._listening.close()
        for task in self._tasks:
            task.cancel()
        for transport in self._transports:
            transport.abort()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _accept(self, listener: socket.socket) -> None:
        try:
            client, _ = listener.accept()
        except OSError as error:  # no file descriptor is free
            self.error = error
            self._listening.close()
            return
        if _PEER_CREDENTIALS.unpack(client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER_CREDENTIALS.size))[0] != os.getpid():
            client.close()
            return
        self._listening.close()
        task = self._loop.create_task(self._serve(client), name="relay replies")
        task.add_done_callback(lambda _: client.close())
        self._tasks.append(task)

    async def _serve(self, client: socket.socket) -> None:
        requests, replies = await asyncio.open_unix_connection(sock=client)
        self._transports.append(replies.transport)
        self._tasks.append(self._loop.create_task(_copy(requests, self._server[1]), name="relay requests"))
        try:
            await _copy(self._server[0], replies, self._count)
            self.error = EOFError()
        except (OSError, ReplyTooLarge) as error:
            self.error = error
        replies.close()
        await replies.wait_closed()

    def _count(self, size_bytes: int) -> None:
        self.received_bytes += size_bytes
        if self.received_bytes > self._limit_bytes:
            raise ReplyTooLarge(self._limit_bytes)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, count: Callable[[int], None] = lambda _: None) -> None:
    while chunk := await reader.read(CHUNK_BYTES):
        count(len(chunk))
        writer.write(chunk)
        await writer.drain()
