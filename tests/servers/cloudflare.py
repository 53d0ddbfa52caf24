"""A fake of Cloudflare's DNS API over real HTTP: the records of one zone, atomic batches, tokens, a rate limit and a name server.

It runs in the test's event loop. The sources are cloudflare/cloudflare-docs (dns/manage-dns-records/how-to/batch-record-changes.mdx),
cloudflare/cloudflare-python (types/dns/record_list_params.py), and users' reports for a private address behind the proxy
(kubernetes-sigs/external-dns#6556) and for a name outside the zone (michaelkourlas/node-cloudflare-dynamic-dns#7).

Unlike Cloudflare, it publishes a batch's records together, counts no requests, and has no limit on the size of a batch (200 on the free
plan). These sources do not confirm the error code for deleting an unknown record, on which the access test relies.
"""

import copy
import itertools
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from ipaddress import ip_address, ip_network
from typing import Any

from aiohttp import web

from tests.servers.name_servers import ZONE
from tests.servers.substitute_dns import name_server

ZONE_ID = "0123456789abcdef0123456789abcdef"
PROXY_ADDRESS = "203.0.113.80"
PRIVATE_NETWORKS = tuple(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")))


class Cloudflare:
    """The zone's records by id. The next `busy` requests are rejected by the rate limit."""

    def __init__(self, token: str) -> None:
        self.token = token
        self.zone = ZONE
        self.records: dict[str, dict[str, Any]] = {}
        self.published: dict[str, dict[str, Any]] | None = None
        """What the name server has, if it lags behind."""
        self.busy = 0
        self.may_read_zone = True
        self.requests: list[str] = []
        self.url = ""
        self.name_server = ""
        self._ids = itertools.count(1)

    def put(self, kind: str, name: str, content: str, ttl: int = 60, **more: Any) -> str:
        """Add a record, and return its id."""
        record_id = f"{next(self._ids):032x}"
        defaults = {"proxied": False, "comment": None, "tags": [], "meta": {}}
        self.records[record_id] = {**defaults, **more, "id": record_id, "type": kind, "name": name, "content": content, "ttl": ttl}
        return record_id

    def remove(self, kind: str, name: str) -> None:
        self.records = {record_id: r for record_id, r in self.records.items() if (r["type"], r["name"]) != (kind, name)}

    def look_up(self, name: str, kind: str) -> list[str]:
        records = [r for r in list((self.records if self.published is None else self.published).values()) if r["name"] == name]
        if any(record["proxied"] or record.get("settings", {}).get("flatten_cname") for record in records):
            return [PROXY_ADDRESS] if kind == "A" else []
        return [record["content"] for record in records if record["type"] == kind]

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.requests.append(f"{request.method} {request.path}")
        if request.headers.get("Authorization") != f"Bearer {self.token}":
            return _api_response(403, error="Authentication error")
        if self.busy:
            self.busy -= 1
            return web.json_response({"success": False}, status=429, headers={"Retry-After": "7"})
        if request.path == f"/zones/{ZONE_ID}":  # the port, which a real zone does not have, leads to the fake's name server
            zone = {"name": self.zone, "name_servers": [self.name_server]}
            return _api_response(200, zone) if self.may_read_zone else _api_response(403, error="Denied")
        if (request.method, request.path.removeprefix(f"/zones/{ZONE_ID}")) not in (
            ("GET", "/dns_records"),
            ("POST", "/dns_records/batch"),
        ):
            return _api_response(404, error="Could not route to the zone", code=7003)
        if request.method == "GET":
            query = request.query
            found = [r for r in self.records.values() if r["name"] == query.get("name.exact", r["name"])]
            found = [r for r in found if r["name"].endswith(query.get("name.endswith", ""))]
            size = int(query.get("per_page", 100))
            return _api_response(200, found[:size], result_info={"total_pages": math.ceil(len(found) / size)})
        before = copy.deepcopy(self.records)
        if (error := self._apply(await request.json())) is not None:
            self.records = before
        return _api_response(200, {}) if error is None else error

    def _apply(self, batch: dict[str, Any]) -> web.Response | None:
        """Apply the deletes, the patches and then the posts. Return the first error."""
        for operation in ("deletes", "patches", "posts"):
            for change in batch.get(operation, ()):
                old = {} if operation == "posts" else self.records.pop(change["id"], None)
                if old is None:
                    return _api_response(400, error="Record does not exist.", code=81044)
                if old.get("meta", {}).get("read_only"):
                    return _api_response(400, error="The record is read-only.", code=1043)
                if operation == "deletes":
                    continue
                new = old | change
                if not f".{new['name']}".endswith(f".{self.zone}"):
                    new["name"] += f".{self.zone}"
                if error := self._error_in(old, new):
                    return _api_response(400, error=error)
                if old:
                    self.records[old["id"]] = new
                else:
                    self.put(new.pop("type"), **new)
        return None

    def _error_in(self, old: dict[str, Any], new: dict[str, Any]) -> str:
        others = [record for record in self.records.values() if record["name"] == new["name"]]
        if old and old["type"] != new["type"]:
            return "The type of a record cannot be changed."
        if new["ttl"] != 1 and new["ttl"] < 60:
            return "TTL must be between 60 and 86400 seconds, or 1 for Automatic."
        if new.get("proxied") and new["type"] != "CNAME" and any(ip_address(new["content"]) in each for each in PRIVATE_NETWORKS):
            return "A private address cannot be proxied."
        if any((record["type"], record["content"]) == (new["type"], new["content"]) for record in others):
            return "An identical record already exists."
        if others and "CNAME" in (*(record["type"] for record in others), new["type"]):
            return "An A, AAAA, or CNAME record with that host already exists."
        return ""


def _api_response(status: int, result: object = None, error: str = "", code: int = 10000, **more: object) -> web.Response:
    errors = [{"code": code, "message": error}] if error else []
    return web.json_response({"success": not error, "errors": errors, "messages": [], "result": result, **more}, status=status)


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
        with name_server(server.look_up) as server.name_server:
            yield server
    finally:
        await runner.cleanup()
