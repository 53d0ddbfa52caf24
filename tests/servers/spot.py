"""A fake of the Rackspace Spot API over real HTTP: token exchange, organisations, cloudspaces and node pools.

It follows the OpenAPI specification: Kubernetes-like objects in the organisation's namespace, paginated lists, a Status object for a
rejection, and no body for a 500. It runs in the test's event loop. Set `fault` to an HTTP status, TRUNCATED or HANGS to make it fail.

Compared with rackspace-spot/spot-go-sdk (api/v1: auth.go, org.go, types.go, backend-types.go). That client reads neither an organisation's
`metadata.namespace` nor a server's `serverName`, so the real API may omit them. The real ID token expires with time, and this one only at
the next exchange. These files do not list the values of `phase` and `bidStatus`.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

from aiohttp import web

REFRESH_TOKEN = "refresh-hunter2"
CLIENT_ID = "mwG3lUMV8KyeMqHe4fJ5Bb3nM1vBvRNa"
"""The provider's public OAuth client."""
NAMESPACE = "org-example1"
ORGANISATION = "example-org"
TRUNCATED = -1
HANGS = -2
OBJECTS = f"/apis/ngpc.rxt.io/v1/namespaces/{NAMESPACE}"


def ago(minutes: float) -> str:
    """Return the time `minutes` ago in the API's format."""
    return (datetime.now(UTC) - timedelta(minutes=minutes)).strftime("%Y-%m-%dT%H:%M:%SZ")


class Spot:
    """One cloudspace and its pools. `requested_paths` lists the paths of all requests in order."""

    def __init__(self) -> None:
        self.url = ""
        self.refresh_token = REFRESH_TOKEN
        self.exchanges = 0
        self.fault = 0
        self.requested_paths: list[str] = []
        self.cloudspaces: dict[str, dict[str, Any]] = {}
        self.pools: dict[str, list[dict[str, Any]]] = {"spotnodepools": [], "ondemandnodepools": []}
        self._stopped = asyncio.Event()

    def put(self, phase: str = "Ready", *, minutes: float = 90000, was_ready: bool = True, **status: object) -> None:
        """Create the cloudspace alpha-east with an age of `minutes`. `status` holds additional status fields."""
        ready = {"firstReadyTimestamp": ago(minutes - 10)} if was_ready else {}
        self.cloudspaces["alpha-east"] = {
            "apiVersion": "ngpc.rxt.io/v1",
            "kind": "CloudSpace",
            "metadata": {"name": "alpha-east", "namespace": NAMESPACE, "creationTimestamp": ago(minutes)},
            "spec": {"region": "us-east-iad-1", "kubernetesVersion": "1.33.0"},
            "status": {"phase": phase, "reason": "", "health": "Healthy", "assignedServers": {}, "bids": {}, **ready, **status},
        }

    def put_pool(self, name: str, desired: int = 3, minutes: float = 90000, cloudspace: str = "alpha-east", **status: object) -> None:
        """Add a spot pool, or an on-demand pool if `status` has reservedStatus."""
        kind = "ondemandnodepools" if "reservedStatus" in status else "spotnodepools"
        spec = {"serverClass": "gp.vs1.medium-iad", "desired": desired, "cloudSpace": cloudspace, "autoscaling": {"enabled": False}}
        metadata = {"name": name, "namespace": NAMESPACE, "creationTimestamp": ago(minutes)}
        self.pools[kind].append({"metadata": metadata, "spec": {**spec, "bidPrice": "0.04"}, "status": status})

    async def answer(self, request: web.Request) -> web.StreamResponse:
        self.requested_paths.append(request.path)
        if self.fault == HANGS:
            await self._stopped.wait()
        if self.fault == TRUNCATED:
            return web.Response(text='{"metadata": {"name": "alpha-ea', content_type="application/json")
        if self.fault == 429:
            return _error_response(429, "Try again later.", headers={"Retry-After": "30"})
        if self.fault:
            return web.Response(status=self.fault)
        if request.path == "/oauth/token":
            return await self._exchange(request)
        if request.headers.get("Authorization") != f"Bearer id-{self.exchanges}-hunter2":
            return _error_response(401, "Unauthorized")
        return self._object(request)

    async def _exchange(self, request: web.Request) -> web.StreamResponse:
        form = await request.post()
        if (form.get("grant_type"), form.get("client_id"), form.get("refresh_token")) != ("refresh_token", CLIENT_ID, self.refresh_token):
            return web.json_response({"error": "access_denied", "error_description": "The refresh token is not valid."}, status=401)
        self.exchanges += 1
        return web.json_response({"id_token": f"id-{self.exchanges}-hunter2", "access_token": "other", "token_type": "Bearer"})

    def _object(self, request: web.Request) -> web.StreamResponse:
        if request.path == "/apis/auth.ngpc.rxt.io/v1/organizations":
            organisation = {"id": "org_Example1", "name": ORGANISATION, "display_name": "Example", "metadata": {"namespace": NAMESPACE}}
            return web.json_response({"start": 0, "limit": 50, "total": 1, "organizations": [organisation]})
        kind, _, name = request.path.removeprefix(f"{OBJECTS}/").partition("/")
        if kind == "cloudspaces" and name in self.cloudspaces:
            return web.json_response(self.cloudspaces[name])
        if kind not in self.pools or name:
            return _error_response(404, f'{kind}.ngpc.rxt.io "{name}" not found')
        start = int(request.query.get("continue", "0"))
        next_page = str(start + 1) if start + 1 < len(self.pools[kind]) else ""
        return web.json_response({"metadata": {"continue": next_page}, "items": self.pools[kind][start : start + 1]})

    def end(self) -> None:
        """Release the requests that are still hanging."""
        self._stopped.set()


def _error_response(code: int, message: str, headers: dict[str, str] | None = None) -> web.Response:
    return web.json_response({"kind": "Status", "status": "Failure", "message": message, "code": code}, status=code, headers=headers)


@asynccontextmanager
async def spot() -> AsyncIterator[Spot]:
    """Run a fake Spot provider API server and yield it. Its address is in `url`."""
    server = Spot()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", server.answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    server.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    try:
        yield server
    finally:
        server.end()
        await runner.cleanup()
