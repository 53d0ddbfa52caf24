"""A webhook receiver for notifications: an HTTP server on loopback that records requests and responds as the test specifies."""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web


@dataclass
class Receiver:
    """`status` is the current response status. `bodies` holds every request body, and `accepted` those answered with success."""

    port: int = 0
    status: int = 200
    text: str = "ok"
    refuses: tuple[str, int] | None = None
    """A request that contains this text gets this status."""
    headers: Mapping[str, str] = field(default_factory=dict)
    bodies: list[dict[str, Any]] = field(default_factory=list)
    accepted: list[dict[str, Any]] = field(default_factory=list)
    request_headers: list[Mapping[str, str]] = field(default_factory=list)
    paths: list[str] = field(default_factory=list)

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/hooks/hunter2"

    def notices(self) -> list[dict[str, Any]]:
        """Return the notices in all accepted requests."""
        return [notice for body in self.accepted for notice in body.get("notices", ())]


@asynccontextmanager
async def receiving() -> AsyncIterator[Receiver]:
    """Run a receiver for the duration of the block."""
    receiver = Receiver()

    async def answer(request: web.BaseRequest) -> web.Response:
        body = json.loads(await request.text())
        receiver.bodies.append(body)
        receiver.request_headers.append(dict(request.headers))
        receiver.paths.append(request.path)
        if receiver.refuses is not None and receiver.refuses[0] in await request.text():
            return web.Response(status=receiver.refuses[1])
        if receiver.status < 300:
            receiver.accepted.append(body)
        return web.Response(status=receiver.status, text=receiver.text, headers=receiver.headers)

    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    receiver.port = runner.addresses[0][1]
    try:
        yield receiver
    finally:
        await runner.cleanup()
