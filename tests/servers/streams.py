"""A server on loopback of a few lines, of which nothing is left at its end: a connection that was just accepted is closed, too."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from checks.network import abort

Handle = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
ACCEPT_TURNS = 3
"""Turns of the loop from an accepted socket to its handler: a server that is closed between them forgets the socket, open."""
END_S = 10.0


@asynccontextmanager
async def serving(handle: Handle) -> AsyncIterator[int]:
    """Gives its port."""
    writers: list[asyncio.StreamWriter] = []
    running: set[asyncio.Task[None]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        writers.append(writer)
        running.add(task)
        try:
            await handle(reader, writer)
        finally:
            running.discard(task)

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    listeners = server.sockets
    try:
        yield listeners[0].getsockname()[1]
    finally:
        for listener in listeners:
            asyncio.get_running_loop().remove_reader(listener.fileno())
        for _ in range(ACCEPT_TURNS):
            await asyncio.sleep(0)
        server.close()
        for writer in writers:
            abort(writer.transport)
        if running:
            await asyncio.wait(running, timeout=END_S)
        await asyncio.sleep(0)  # their transports close in the next turn
