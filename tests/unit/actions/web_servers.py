"""Real web servers for tests, over TCP or a Unix socket."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@asynccontextmanager
async def served(handler: Handler, socket: Path | None = None) -> AsyncIterator[int]:
    """Run a server with this handler and yield its port, or 0 if it listens on a Unix socket."""
    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", handler)
    runner = web.AppRunner(app, shutdown_timeout=0.1)  # do not wait for a handler that never responds
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0) if socket is None else web.UnixSite(runner, str(socket))
    await site.start()
    try:
        yield 0 if socket is not None else runner.addresses[0][1]
    finally:
        await runner.cleanup()


def answering(status: int, text: str = "", requests: list[tuple[str, str, str, str]] | None = None) -> Handler:
    async def answer(request: web.Request) -> web.StreamResponse:
        if requests is not None:
            requests.append((request.method, request.path_qs, await request.text(), request.headers.get("Authorization", "")))
        return web.Response(status=status, text=text, headers={"Location": "/elsewhere"})

    return answer


async def never_respond(_: web.Request) -> web.StreamResponse:
    await asyncio.Event().wait()
    return web.Response()
