"""Servers on loopback that misbehave on purpose, to verify that clients neither hang nor crash."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

from tests.servers.streams import serving

GARBAGE = b"\x00\xffGARBAGE\r\n" * 50


@asynccontextmanager
async def hung() -> AsyncIterator[int]:
    """Run a server that accepts connections and never responds, and yield its port."""
    ended = asyncio.Event()

    async def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await ended.wait()
        writer.transport.abort()

    async with serving(handle) as port:
        yield port
        ended.set()


@asynccontextmanager
async def answering(data: bytes, *, after_bytes: int = 1) -> AsyncIterator[int]:
    """Run a server that reads `after_bytes` bytes, sends `data` (which may be empty) and closes the connection. Yield its port."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await reader.readexactly(after_bytes)
            writer.write(data)
            await writer.drain()
        writer.close()

    async with serving(handle) as port:
        yield port


@contextmanager
def blackhole() -> Iterator[int]:
    """Yield a port that neither accepts nor refuses connections. Its backlog is full, so the kernel drops further attempts."""
    with socket.socket() as listener, contextlib.ExitStack() as waiting:
        listener.bind(("127.0.0.1", 0))
        listener.listen(0)
        address = listener.getsockname()
        for _ in range(4):
            client = waiting.enter_context(socket.socket())
            client.settimeout(0)
            client.connect_ex(address)
        yield address[1]


@contextmanager
def refused() -> Iterator[int]:
    """Yield a port that refuses all connections. It stays bound, so that no other process can use it."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]
