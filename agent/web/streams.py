"""Streaming responses. Each ends when its client disconnects, its time limit passes, a write times out or the agent stops."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from aiohttp import web

WRITE_TIMEOUT_S = 10.0
"""A client that takes longer than this to receive one line counts as disconnected."""
HEADERS = {"Content-Type": "text/event-stream", "Cache-Control": "no-store"}

Send = Callable[[web.StreamResponse], Coroutine[Any, Any, None]]


class Streams:
    """The open streaming responses."""

    def __init__(self) -> None:
        self._open: set[asyncio.Task[None]] = set()

    async def stream(self, request: web.Request, send: Send, max_duration_s: float | None = None) -> web.StreamResponse:
        """Send server-sent events until `send` returns, for at most `max_duration_s`.

        If `send` raises TimeoutError, the client is too slow, and its connection is aborted.
        """
        response = web.StreamResponse(headers=HEADERS)
        await response.prepare(request)
        task = asyncio.create_task(send(response), name=f"stream {request.path}")
        self._open.add(task)
        try:
            await asyncio.wait({task}, timeout=max_duration_s)
        finally:
            self._open.discard(task)
            task.cancel()
        error = task.exception() if task.done() and not task.cancelled() else None
        if isinstance(error, TimeoutError) and request.transport is not None:
            request.transport.abort()
        elif error is not None and not isinstance(error, ConnectionError):
            raise error
        return response

    async def close_all(self, _app: web.Application) -> None:
        """Cancel all streams, when the agent stops."""
        for stream in tuple(self._open):
            stream.cancel()
