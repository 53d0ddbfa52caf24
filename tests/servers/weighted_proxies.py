"""Real proxies on loopback in front of the sides blue and green, and the application that both sides run."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

import aiohttp
import yaml
from aiohttp import web

from actions.weights.base import HEADER
from agent.demo.throwaway_postgres import free_port
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.haproxy import HAProxyServer
from tests.servers.nginx import NginxServer
from tests.servers.traefik import TraefikServer

SIDES = ("blue", "green")


class Side:
    """Answers with its name. `fault` is "500", "hangs" or "slow", and affects every `every`-th request, but never /health."""

    def __init__(self, name):
        self.name, self.port = name, free_port()
        self.fault, self.every, self.is_healthy = "", 1, True
        self.requests = self.errors = self.open = 0
        self.release = asyncio.Event()
        """Ends the requests for /long."""
        self._runner = self._site = None
        self.health_port = free_port()

    async def _answer(self, request):
        if request.path == "/health":
            return web.Response(status=200 if self.is_healthy else 503)
        self.requests += 1
        self.open += 1
        try:
            fault = self.fault if self.requests % self.every == 0 else ""
            self.errors += bool(fault)
            if request.path == "/long" or fault in ("hangs", "slow"):
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self.release.wait(), 0.4 if fault == "slow" else 600)
            return web.Response(status=500 if fault == "500" else 200, text=self.name)
        finally:
            self.open -= 1

    async def start(self):
        self._runner = web.ServerRunner(web.Server(self._answer, access_log=None, handler_cancellation=True), shutdown_timeout=0.1)
        await self._runner.setup()
        self._site = web.TCPSite(self._runner, "127.0.0.1", self.port)
        await self._site.start()
        await web.TCPSite(self._runner, "127.0.0.1", self.health_port).start()

    async def refuse(self):
        """Close the application's port, but not that of /health."""
        await self._site.stop()

    async def stop(self):
        await self._runner.cleanup()


@contextlib.asynccontextmanager
async def two_sides() -> AsyncIterator[dict[str, Side]]:
    async with contextlib.AsyncExitStack() as stack:
        sides = {name: Side(name) for name in SIDES}
        for side in sides.values():
            await side.start()
            stack.push_async_callback(side.stop)
        yield sides


class WeightedTraefik(TraefikServer):
    kind = "traefik_file"

    def __init__(self, ports: Mapping[str, int]):
        super().__init__(require_part("Traefik"), self.services(ports), "--metrics.prometheus=true", watches_folder=True)
        self.clients = f"http://127.0.0.1:{self.web_port}"
        self.options = {"path": str(self.directory / "shop.yaml"), "service": "shop", "services": {side: side for side in SIDES}}
        self.options |= {"api": self.url, "sticky": True}

    @staticmethod
    def services(ports):
        services = {side: {"loadBalancer": {"servers": [{"url": f"http://127.0.0.1:{port}"}]}} for side, port in ports.items()}
        router = {"rule": "PathPrefix(`/`)", "service": "shop", "entryPoints": ["web"]}
        return yaml.safe_dump({"http": {"routers": {"shop": router}, "services": services}})


class WeightedHAProxy(HAProxyServer):
    """Blue has two servers and green one."""

    kind = "haproxy"

    def __init__(self, ports: Mapping[str, int]):
        super().__init__(require_part("HAProxy"), {"b1": ports["blue"], "b2": ports["blue"], "g1": ports["green"]})
        self.backend = "  balance roundrobin\n  retries 0\n  cookie side insert indirect\n"
        self.backend += "  timeout server 8s\n  http-request set-timeout server 1h if { path /long }\n"
        self.backend += "".join(f"  server {name} 127.0.0.1:{port} cookie {name}\n" for name, port in self.servers.items())
        self.servers, self.mode = {}, "http"
        self.clients = f"http://127.0.0.1:{self.port}"
        self.options = {"socket": self.socket, "backend": "app", "servers": {"blue": ["b1", "b2"], "green": ["g1"]}}


class WeightedNginx(NginxServer):
    """It cannot start before quorate has written the file, so it starts with an empty upstream that quorate may replace."""

    kind = "nginx"

    def __init__(self, ports: Mapping[str, int]):
        super().__init__(require_part("nginx"), "http")
        self.file.write_text(f"{HEADER}upstream app {{ server 127.0.0.1:1 down; }}\n", encoding="utf-8")
        self.clients = f"http://127.0.0.1:{self.port}"
        self.options = {"path": str(self.file), "upstream": "app", "listen": self.told_at[0], "reload": [*self.command, "-s", "reload"]}
        self.options["servers"] = {side: [f"127.0.0.1:{port}"] for side, port in ports.items()}


PROXIES: Mapping[str, Any] = {"traefik": WeightedTraefik, "haproxy": WeightedHAProxy, "nginx": WeightedNginx}


@contextlib.contextmanager
def running(kind: str, sides: Mapping[str, Side]) -> Iterator[Any]:
    with PROXIES[kind]({name: side.port for name, side in sides.items()}) as proxy:
        proxy.start()
        if kind == "nginx":
            eventually((proxy.directory / "nginx.pid").exists)
        yield proxy


async def fetch(session: aiohttp.ClientSession, url: str, timeout_s: float = 30) -> str:
    """The side that answered, or what went wrong."""
    try:
        async with asyncio.timeout(timeout_s), session.get(url) as response:
            return await response.text() if response.status == 200 else str(response.status)
    except (aiohttp.ClientError, TimeoutError) as error:
        return type(error).__name__


def browser(*, is_sticky: bool = False) -> aiohttp.ClientSession:
    cookies = aiohttp.CookieJar(unsafe=True) if is_sticky else aiohttp.DummyCookieJar()
    return aiohttp.ClientSession(cookie_jar=cookies, connector=aiohttp.TCPConnector(limit=0))


async def answers(url: str, count: int) -> Counter[str]:
    """Of so many requests on one connection, without cookies."""
    async with browser() as session:
        return Counter([await fetch(session, url) for _ in range(count)])
