import asyncio

import aiohttp
from aiohttp import web
from aiohttp.test_utils import TestServer

from agent.web.streams import Send, Streams


async def read_stream(send: Send, stays_s: float | None = None) -> bytes | None:
    """Return everything that a client receives from the stream, or None if the connection was aborted."""
    app = web.Application()
    streams = Streams()

    async def handle(request: web.Request) -> web.StreamResponse:
        return await streams.stream(request, send, stays_s)

    app.router.add_get("/", handle)
    app.on_shutdown.append(streams.close_all)
    async with TestServer(app) as server, aiohttp.ClientSession() as session:
        try:
            async with asyncio.timeout(10), session.get(server.make_url("/")) as response:
                return await response.read()
        except aiohttp.ClientError:
            return None


async def test_stream_ends_when_done_or_timed_out_and_is_aborted_for_a_slow_client() -> None:
    async def short(response: web.StreamResponse) -> None:
        await response.write(b"data: 1\n\n")

    async def endless(response: web.StreamResponse) -> None:
        await response.write(b"data: 2\n\n")
        await asyncio.Event().wait()

    async def slow(response: web.StreamResponse) -> None:
        await response.write(b"data: 3\n\n")
        raise TimeoutError

    assert await read_stream(short) == b"data: 1\n\n"
    assert await read_stream(endless, 0.1) == b"data: 2\n\n"
    assert await read_stream(slow) is None
