"""A fake of Hetzner Cloud's API over real HTTP: Floating IPs, servers, actions, tokens and the rate limit, as docs.hetzner.cloud has them.

It runs in the test's event loop. tests/lab/cloud.py runs it in a process that also routes the address.

Compared with hetznercloud/hcloud-go (hcloud/error.go, hcloud/schema/floating_ip.go and server.go). Real addresses and servers have a
network zone, and a server can be locked or lack a public address. Here every server of the project can take every address. Requests are not
counted: the rate limit and `conflict` occur only as a test's `fault`.
"""

import asyncio
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

TOKEN = "hunter2"
READ_ONLY_TOKEN = "hunter3"


class Hetzner:
    """One project. An assignment is an action, which locks its Floating IP until `finish` is called."""

    def __init__(self, addresses: Collection[str], servers: Collection[int]) -> None:
        self.floating_ips: dict[int, dict[str, Any]] = {
            number: {"id": number, "ip": ip, "server": None, "blocked": False} for number, ip in enumerate(addresses, 1)
        }
        self.servers = servers
        self.actions: list[dict[str, Any]] = []
        self.requests: list[str] = []
        self.url = ""
        self.finishes_at_once = True
        self.fault: tuple[int, str] | None = None
        """The status and error code of every response."""
        self.may_respond = asyncio.Event()
        self.may_respond.set()

    def on_action(self) -> None:
        if self.finishes_at_once:
            self.finish()

    def finish(self, error: str = "", *, is_applied: bool = True) -> None:
        """End the last action."""
        action = self.actions[-1]
        floating_ip, server = (resource["id"] for resource in action["resources"])
        action.update(status="error" if error else "success", error={"code": "action_failed", "message": error} if error else None)
        if is_applied and not error:
            self.floating_ips[floating_ip]["server"] = server

    async def answer(self, request: web.Request) -> web.Response:
        self.requests.append(f"{request.method} {request.path}")
        body = await request.json() if request.can_read_body else {}
        await self.may_respond.wait()
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if self.fault is not None:
            return _error(*self.fault)
        if token not in (TOKEN, READ_ONLY_TOKEN):
            return _error(401, "unauthorized")
        if token == READ_ONLY_TOKEN and request.method != "GET":
            return _error(403, "token_readonly")
        match request.method, *request.path.split("/")[1:]:
            case "GET", "v1", "floating_ips":
                size = min(int(request.query.get("per_page", 25)), 50)
                start = (int(request.query.get("page", 1)) - 1) * size
                return web.json_response({"floating_ips": list(self.floating_ips.values())[start : start + size]})
            case "GET" | "PUT", "v1", "floating_ips", number if int(number) in self.floating_ips:
                self.floating_ips[int(number)].update(body)
                return web.json_response({"floating_ip": self.floating_ips[int(number)]})
            case "POST", "v1", "floating_ips", number, "actions", "assign" if int(number) in self.floating_ips:
                return self._assign(int(number), body["server"])
            case "GET", "v1", "actions", number if int(number) <= len(self.actions):
                return web.json_response({"action": self.actions[int(number) - 1]})
            case "GET", "v1", "servers", number if int(number) in self.servers:
                return web.json_response({"server": {"id": int(number)}})
        return _error(404, "not_found")

    def _assign(self, floating_ip: int, server: int) -> web.Response:
        if server not in self.servers:
            return _error(404, "not_found")
        if any(action["status"] == "running" and action["resources"][0]["id"] == floating_ip for action in self.actions):
            return _error(423, "locked")
        resources = [{"id": floating_ip, "type": "floating_ip"}, {"id": server, "type": "server"}]
        action = {"id": len(self.actions) + 1, "command": "assign_floating_ip", "status": "running", "error": None, "resources": resources}
        self.actions.append(action)
        response = web.json_response({"action": action}, status=201)
        self.on_action()
        return response

    @asynccontextmanager
    async def serving(self, host: str = "127.0.0.1", port: int = 0) -> AsyncIterator[None]:
        runner = web.ServerRunner(web.Server(self.answer))
        await runner.setup()
        await web.TCPSite(runner, host, port).start()
        self.url = f"http://{host}:{runner.addresses[0][1]}/v1"
        try:
            yield
        finally:
            self.may_respond.set()
            await runner.cleanup()


def _error(status: int, code: str) -> web.Response:
    return web.json_response({"error": {"code": code, "message": code.replace("_", " "), "details": None}}, status=status)
