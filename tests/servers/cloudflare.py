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
        self.requests: list[str] = []
        self.url = ""
        self._ids = itertools.count(1)

    def put(self, kind: str, name: str, content: str, ttl: int = 60, *, proxied: bool = False) -> None:
        record_id = f"{next(self._ids):032x}"
        self.records[record_id] = {"id": record_id, "type": kind, "name": name, "content": content, "ttl": ttl, "proxied": proxied}

    def remove(self, kind: str, name: str) -> None:
        self.records = {record_id: r for record_id, r in self.records.items() if (r["type"], r["name"]) != (kind, name)}

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(f"{request.method} {request.path}")
        if request.headers.get("Authorization") != f"Bearer {self.token}":
            return _api_response(403, error="Authentication error")
        if self.busy:
            self.busy -= 1
            return web.json_response({"success": False}, status=429, headers={"Retry-After": "7"})
        if not request.path.startswith(f"/zones/{ZONE_ID}/dns_records"):
            return _api_response(404, error="Could not route to the zone", code=7003)
        if request.method == "GET":
            return _api_response(200, [r for r in self.records.values() if r["name"] == request.query["name"]])
        return self._batch(await request.json())

    def _batch(self, batch: dict[str, Any]) -> web.StreamResponse:
        """Apply the deletes and then the posts, atomically."""
        before = dict(self.records)
        for change in batch.get("deletes", ()):
            if self.records.pop(change["id"], None) is None:
                self.records = before
                return _api_response(400, error="Record does not exist.", code=81044)
        for change in batch.get("posts", ()):
            if change["ttl"] != 1 and change["ttl"] < 60:
                self.records = before
                return _api_response(400, error="TTL must be between 60 and 86400 seconds, or 1 for Automatic.")
            existing_types = [record["type"] for record in self.records.values() if record["name"] == change["name"]]
            if existing_types and "CNAME" in (*existing_types, change["type"]):
                self.records = before
                return _api_response(400, error="An A, AAAA, or CNAME record with that host already exists.")
            self.put(change["type"], change["name"], change["content"], change["ttl"], proxied=change.get("proxied", False))
        return _api_response(200, {})


def _api_response(status: int, result: object = None, error: str = "", code: int = 10000) -> web.Response:
    errors = [{"code": code, "message": error}] if error else []
    return web.json_response({"success": not error, "errors": errors, "messages": [], "result": result}, status=status)


@asynccontextmanager
async def cloudflare(token: str) -> AsyncIterator[Cloudflare]:
    """Run a fake Cloudflare API server and yield it. Its address is in `url`."""
    server = Cloudflare(token)
    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", server.answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    server.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    try:
        yield server
    finally:
        await runner.cleanup()
