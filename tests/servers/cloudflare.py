"""A fake of Cloudflare's DNS API over real HTTP: the records of one zone, atomic batches, tokens and a rate limit.

It follows the documentation of api.cloudflare.com/client/v4 and rejects the same requests. It runs in the test's event loop.
"""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

ZONE_ID = "0123456789abcdef0123456789abcdef"


class Cloudflare:
    """The zone's records by id. The next `busy` requests are rejected by the rate limit."""

    def __init__(self, token: str) -> None:
        self.token = token
        self.records: dict[str, dict[str, Any]] = {}
        self.busy = 0
        self.asked: list[str] = []
        self.url = ""
        self._ids = itertools.count(1)

    def put(self, kind: str, name: str, content: str, ttl: int = 60, *, proxied: bool = False) -> None:
        identity = f"{next(self._ids):032x}"
        self.records[identity] = {"id": identity, "type": kind, "name": name, "content": content, "ttl": ttl, "proxied": proxied}

    def take_away(self, kind: str, name: str) -> None:
        self.records = {identity: r for identity, r in self.records.items() if (r["type"], r["name"]) != (kind, name)}

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.asked.append(f"{request.method} {request.path}")
        if request.headers.get("Authorization") != f"Bearer {self.token}":
            return _said(403, error="Authentication error")
        if self.busy:
            self.busy -= 1
            return web.json_response({"success": False}, status=429, headers={"Retry-After": "7"})
        if not request.path.startswith(f"/zones/{ZONE_ID}/dns_records"):
            return _said(404, error="Could not route to the zone")
        if request.method == "GET":
            return _said(200, [r for r in self.records.values() if r["name"] == request.query["name"]])
        return self._batch(await request.json())

    def _batch(self, wanted: dict[str, Any]) -> web.StreamResponse:
        """Apply the deletes and then the posts, atomically."""
        before = dict(self.records)
        for each in wanted.get("deletes", ()):
            if self.records.pop(each["id"], None) is None:
                self.records = before
                return _said(400, error="Record does not exist.")
        for each in wanted.get("posts", ()):
            if each["ttl"] != 1 and each["ttl"] < 60:
                self.records = before
                return _said(400, error="TTL must be between 60 and 86400 seconds, or 1 for Automatic.")
            beside = [record["type"] for record in self.records.values() if record["name"] == each["name"]]
            if beside and "CNAME" in (*beside, each["type"]):
                self.records = before
                return _said(400, error="An A, AAAA, or CNAME record with that host already exists.")
            self.put(each["type"], each["name"], each["content"], each["ttl"], proxied=each.get("proxied", False))
        return _said(200, {})


def _said(status: int, result: object = None, error: str = "") -> web.Response:
    errors = [{"code": 10000, "message": error}] if error else []
    return web.json_response({"success": not error, "errors": errors, "messages": [], "result": result}, status=status)


@asynccontextmanager
async def cloudflare(token: str) -> AsyncIterator[Cloudflare]:
    """Run the fake, which listens at its `url`."""
    one = Cloudflare(token)
    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", one.answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    one.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    try:
        yield one
    finally:
        await runner.cleanup()
