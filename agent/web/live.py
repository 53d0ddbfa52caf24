"""Signals changes to open web UIs, so that they need not poll.

The status is checked once a second for all listeners, and not at all without any. The signal carries no data: the page then requests the
status document, and concurrent requests share one copy.
"""

from __future__ import annotations

import asyncio

from aiohttp import web

from agent.reporting.summary import gist
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import wait_for_event
from agent.web.source import StatusSource
from agent.web.streams import WRITE_S, Streams

MAX_PAGES = 32
LOOK_S = 1.0
AT_LEAST_EVERY_S = 5.0
"""A signal is sent at least this often, so that displayed ages advance and a dead page or agent is noticed."""
STAYS_S = 900.0
"""A stream ends after this time. The page then reconnects, and is authorised again."""


class Live:
    """The web UIs that are connected to this agent."""

    def __init__(self, source: StatusSource, streams: Streams) -> None:
        self._source = source
        self._streams = streams
        self._pages: set[asyncio.Event] = set()
        self._looking: asyncio.Task[None] | None = None

    async def answer(self, request: web.Request) -> web.StreamResponse:
        """Stream a signal immediately, and another whenever the status changes."""
        if len(self._pages) >= MAX_PAGES:
            raise web.HTTPServiceUnavailable(text=f"too many live connections (the limit is {MAX_PAGES}); poll /api/v1/status instead")
        bell = asyncio.Event()
        bell.set()
        self._pages.add(bell)
        if len(self._pages) == 1 or self._looking is None:
            self._looking = start_loop(self._look, "look for pages")
        try:
            return await self._streams.answer(request, lambda response: _tell(response, bell), STAYS_S)
        finally:
            self._pages.discard(bell)
            if not self._pages:
                self._looking.cancel()

    async def _look(self) -> None:
        known = None
        while True:
            now = gist(self._source.status())
            if now != known:
                known = now
                for bell in self._pages:
                    bell.set()
            await asyncio.sleep(LOOK_S)


async def _tell(response: web.StreamResponse, bell: asyncio.Event) -> None:
    while True:
        await wait_for_event(bell, AT_LEAST_EVERY_S)
        bell.clear()
        async with asyncio.timeout(WRITE_S):
            await response.write(b"data: look\n\n")
