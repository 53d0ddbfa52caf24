"""A minimal TCP server on loopback that leaves no socket open at its end, not even one that it has only just accepted."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
ACCEPT_ITERATIONS = 3
"""Event loop iterations between accepting a socket and calling its handler. A server that is closed in between leaks the socket."""
SHUTDOWN_TIMEOUT_S = 10.0


@asynccontextmanager
async def serving(handle: Handler) -> AsyncIterator[int]:
    """Serve connections with `handle` and yield the port."""
    writers: list[asyncio.StreamWriter] = []
    handler_tasks: set[asyncio.Task[None]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        writers.append(writer)
        handler_tasks.add(task)
        try:
            await handle(reader, writer)
        finally:
            handler_tasks.discard(task)

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    listeners = server.sockets
    try:
        yield listeners[0].getsockname()[1]
    finally:
        for listener in listeners:
            asyncio.get_running_loop().remove_reader(listener.fileno())
        for _ in range(ACCEPT_ITERATIONS):
            await asyncio.sleep(0)
        server.close()
        for writer in writers:
            writer.transport.abort()
        if handler_tasks:
            await asyncio.wait(handler_tasks, timeout=SHUTDOWN_TIMEOUT_S)
        await asyncio.sleep(0)  # the transports close in the next loop iteration
