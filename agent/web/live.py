"""Signals changes to open web UIs, so that they need not poll.

The status is checked once a second for all listeners, and not at all without any. The signal carries no data: the page then requests the
status document, and concurrent requests share one copy.
"""

from __future__ import annotations

import asyncio

from aiohttp import web

from agent.reporting.summary import significant_fields
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import wait_for_event
from agent.web.source import StatusSource
from agent.web.streams import WRITE_TIMEOUT_S, Streams

MAX_PAGES = 32
POLL_INTERVAL_S = 1.0
KEEPALIVE_INTERVAL_S = 5.0
"""A signal is sent at least this often, so that displayed ages advance and a dead page or agent is noticed."""
MAX_STREAM_S = 900.0
"""A stream ends after this time. The page then reconnects, and is authorised again."""


class LiveUpdates:
    """The web UIs that are connected to this agent."""

    def __init__(self, source: StatusSource, streams: Streams) -> None:
        self._source = source
        self._streams = streams
        self._pages: set[asyncio.Event] = set()
        self._poll_task: asyncio.Task[None] | None = None

    async def stream(self, request: web.Request) -> web.StreamResponse:
        """Send a server-sent event immediately, and another whenever the status changes, to tell the web UI to fetch the status."""
        if len(self._pages) >= MAX_PAGES:
            raise web.HTTPServiceUnavailable(text=f"too many live connections (the limit is {MAX_PAGES}); poll /api/v1/status instead")
        wakeup = asyncio.Event()
        wakeup.set()
        self._pages.add(wakeup)
        if len(self._pages) == 1 or self._poll_task is None:
            self._poll_task = start_loop(self._poll_status, "update the web UI")
        try:
            return await self._streams.stream(request, lambda response: _send_signals(response, wakeup), MAX_STREAM_S)
        finally:
            self._pages.discard(wakeup)
            if not self._pages:
                self._poll_task.cancel()

    async def _poll_status(self) -> None:
        previous = None
        while True:
            current = significant_fields(self._source.status())
            if current != previous:
                previous = current
                for wakeup in self._pages:
                    wakeup.set()
            await asyncio.sleep(POLL_INTERVAL_S)


async def _send_signals(response: web.StreamResponse, wakeup: asyncio.Event) -> None:
    while True:
        await wait_for_event(wakeup, KEEPALIVE_INTERVAL_S)
        wakeup.clear()
        async with asyncio.timeout(WRITE_TIMEOUT_S):
            await response.write(b"data: look\n\n")
