"""Coalesces identical concurrent requests into one response, because a document with thousands of checks is slow to serialise.

Otherwise many simultaneous requests would delay the event loop, including the renewal of the lease.
"""

from __future__ import annotations

import asyncio
import gzip
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web

from agent.toolkit.waiting import shielded

LONG_BYTES = 32 << 10
"""A longer body is compressed for clients that accept gzip, and is written in chunks of this size, one at a time."""


@dataclass(frozen=True, slots=True)
class CachedResponse:
    """A serialised response that can be sent to any client."""

    body: bytes
    content_type: str = "application/json"
    status: int = 200
    is_packed: bool = False

    def response(self) -> web.Response:
        """Return the response with its whole body."""
        return web.Response(status=self.status, body=self.body, headers=self._headers())

    async def send(self, request: web.Request) -> web.StreamResponse:
        """Send the response, in chunks if it is long, so that there is only one copy of it however many clients read it slowly."""
        if len(self.body) <= LONG_BYTES:
            return self.response()
        response = web.StreamResponse(status=self.status, headers=self._headers())
        response.content_length = len(self.body)
        await response.prepare(request)
        for begin in range(0, len(self.body) if request.method != "HEAD" else 0, LONG_BYTES):
            await response.write(self.body[begin : begin + LONG_BYTES])
        return response

    def _headers(self) -> dict[str, str]:
        return {"Content-Type": self.content_type, **({"Content-Encoding": "gzip"} if self.is_packed else {})}


class SingleFlight:
    """Builds each response once for all concurrent requests, and caches it for `cache_s`."""

    def __init__(self, kept_s: float = 0.0) -> None:
        self._kept_s = kept_s
        self._made: dict[str, asyncio.Task[CachedResponse]] = {}

    async def answer(self, request: web.Request, question: str, make: Callable[[], Awaitable[CachedResponse]]) -> web.StreamResponse:
        """Send the response for `key`, calling `build` unless it is cached or already being built. Errors from `build` propagate."""
        written = await self._once(question, make)
        if len(written.body) > LONG_BYTES and "gzip" in request.headers.get("Accept-Encoding", ""):
            written = await self._once(f"{question} packed {id(written)}", partial(_packed, written))
        return await written.send(request)

    async def _once(self, question: str, make: Callable[[], Awaitable[CachedResponse]]) -> CachedResponse:
        making = self._made.get(question)
        if making is None:
            making = self._made[question] = asyncio.create_task(_in_a_moment(make), name=f"answer {question}")
            making.add_done_callback(lambda _: self._forget_later(question))
        return await shielded(making)

    def _forget_later(self, question: str) -> None:
        if self._kept_s:
            asyncio.get_running_loop().call_later(self._kept_s, self._made.pop, question, None)
        else:
            self._made.pop(question, None)


async def _in_a_moment(make: Callable[[], Awaitable[CachedResponse]]) -> CachedResponse:
    """Let the requests that have already arrived join first, so that the response is no older than any of them."""
    await asyncio.sleep(0)
    return await make()


async def _packed(written: CachedResponse) -> CachedResponse:
    return replace(written, body=await asyncio.to_thread(gzip.compress, written.body, 1), is_packed=True)
