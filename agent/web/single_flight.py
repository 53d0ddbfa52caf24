"""Coalesces identical concurrent requests into one response, because a document with thousands of checks is slow to serialise.

Otherwise many simultaneous requests would delay the event loop, including the renewal of the lease.
"""

from __future__ import annotations

import asyncio
import gzip
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial

from aiohttp import web

from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded

CHUNK_BYTES = 32 << 10
"""A longer body is written in chunks of this size. Like every cached body, it is compressed for clients that accept gzip."""


@dataclass(frozen=True, slots=True)
class CachedResponse:
    """A serialised response that can be sent to any client."""

    body: bytes
    content_type: str = "application/json"
    status: int = 200
    is_gzipped: bool = False
    headers: tuple[tuple[str, str], ...] = ()

    def response(self) -> web.Response:
        """Return the response with its whole body."""
        return web.Response(status=self.status, body=self.body, headers=self._headers())

    async def send(self, request: web.Request) -> web.StreamResponse:
        """Send the response, in chunks if it is long, so that there is only one copy of it however many clients read it slowly."""
        if len(self.body) <= CHUNK_BYTES:
            return self.response()
        response = web.StreamResponse(status=self.status, headers=self._headers())
        response.content_length = len(self.body)
        await response.prepare(request)
        for offset in range(0, len(self.body) if request.method != "HEAD" else 0, CHUNK_BYTES):
            await response.write(self.body[offset : offset + CHUNK_BYTES])
        return response

    def _headers(self) -> dict[str, str]:
        return {"Content-Type": self.content_type, **({"Content-Encoding": "gzip"} if self.is_gzipped else {}), **dict(self.headers)}


class SingleFlight:
    """Builds each response once for all concurrent requests, and caches it for `cache_s`."""

    def __init__(self, cache_s: float = 0.0) -> None:
        self._cache_s = cache_s
        self._tasks: dict[str, asyncio.Task[CachedResponse]] = {}

    async def respond(self, request: web.Request, key: str, build: Callable[[], Awaitable[CachedResponse]]) -> web.StreamResponse:
        """Send the response for `key`, calling `build` unless it is cached or already being built. Errors from `build` propagate."""
        cached = await self._get_or_build(key, build)
        is_worth_compressing = self._cache_s > 0 or len(cached.body) > CHUNK_BYTES
        if is_worth_compressing and re.search(r"gzip(?!\s*;\s*q=0[.0]*\s*($|,))", request.headers.get("Accept-Encoding", "")):
            cached = await self._get_or_build(f"{key} packed {id(cached)}", partial(_gzipped, cached))
        return await cached.send(request)

    async def _get_or_build(self, key: str, build: Callable[[], Awaitable[CachedResponse]]) -> CachedResponse:
        task = self._tasks.get(key)
        if task is None:
            task = self._tasks[key] = asyncio.create_task(_build_after_yield(build), name=f"answer {key}")
            task.add_done_callback(lambda _: self._expire(key))
        return await shielded(task)

    def _expire(self, key: str) -> None:
        if self._cache_s:
            asyncio.get_running_loop().call_later(self._cache_s, self._tasks.pop, key, None)
        else:
            self._tasks.pop(key, None)


async def _build_after_yield(build: Callable[[], Awaitable[CachedResponse]]) -> CachedResponse:
    """Yield to the event loop once, and then build the response.

    Requests that have already arrived can then share this response, and it is built after all of them arrived.
    """
    await asyncio.sleep(0)
    return await build()


async def _gzipped(cached: CachedResponse) -> CachedResponse:
    return replace(cached, body=await in_thread(gzip.compress, cached.body, 1), is_gzipped=True)
