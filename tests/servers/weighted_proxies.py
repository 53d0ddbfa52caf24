"""Real proxies on loopback in front of the sides blue and green, and the application that both sides run."""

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
GRPC = {"Content-Type": "application/grpc"}
ROUTER = {"rule": "PathPrefix(`/`)", "service": "shop", "entryPoints": ["web"]}


class Side:
    """Answers with its name. /health is for quorate's checks, /ready for the proxy's, and /ws is a WebSocket.

    `fault` is an HTTP status, "grpc", "hangs", "slow", "drops" (the connection, before the header), "breaks" or "stalls" (both within
    the body). It affects every `every`-th of the other requests.
    """

    def __init__(self, name):
        self.name = name
        self.port = free_port()
        self.fault = ""
        self.every = 1
        self.delay_s = 0.0
        self.cold_requests = 0
        """The number of requests that will be slow, whatever the `fault`."""
        self.is_healthy = True
        self.is_ready = True
        self.requests = self.errors = self.open = 0
        self.release = asyncio.Event()
        """Ends the requests for /long."""
        self._runner = self._site = None
        self.health_port = free_port()

    async def _answer(self, request):
        if request.path == "/health":
            return web.Response(status=200 if self.is_healthy else 503)
        if request.path == "/metrics":
            return web.Response(text=f'requests_total{{side="{self.name}",code="200"}} {self.requests - self.open}\n')
        if request.path == "/ready":
            return web.Response(status=200 if self.is_ready else 503)
        self.requests += 1
        self.open += 1
        try:
            if request.path == "/ws":
                socket = web.WebSocketResponse()
                await socket.prepare(request)
                await socket.receive()
                return socket
            fault = self.fault if self.requests % self.every == 0 else ""
            self.errors += bool(fault)
            self.cold_requests -= 1
            await asyncio.sleep(self.delay_s + 0.6 * (self.cold_requests >= 0))
            if request.path == "/long" or fault in ("hangs", "slow"):
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self.release.wait(), 0.4 if fault == "slow" else 600)
            if fault == "drops":
                request.transport.close()
            if fault in ("breaks", "stalls"):
                return await self._send_truncated(request, stalls=fault == "stalls")
            headers = {"Grpc-Status": "13"} if fault == "grpc" else {}
            return web.Response(status=int(fault) if fault.isdigit() else 200, text=self.name, headers=headers)
        finally:
            self.open -= 1

    async def _send_truncated(self, request, *, stalls):
        response = web.StreamResponse(headers={"Content-Length": "100000"})
        await response.prepare(request)
        await response.write(b"x" * 20000)
        if stalls:
            await self.release.wait()
        request.transport.close()
        return response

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
        if self._runner.server is not None:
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

    def __init__(self, ports: Mapping[str, int], *, is_sticky=False, has_own_check=False):
        self._check = {"healthCheck": {"path": "/ready", "interval": "1s", "timeout": "20s"}} if has_own_check else {}
        super().__init__(require_part("Traefik"), self.services(ports), "--metrics.prometheus=true", watches_folder=True)
        self.clients = f"http://127.0.0.1:{self.web_port}"
        self.options = {"path": str(self.directory / "shop.yaml"), "service": "shop", "services": {side: side for side in SIDES}}
        self.options |= {"api": self.url, "sticky": is_sticky}

    def services(self, ports, routers=None, **others):
        sides = {side: {"loadBalancer": {"servers": [{"url": f"http://127.0.0.1:{port}"}], **self._check}} for side, port in ports.items()}
        sections = {"routers": {"shop": ROUTER} if routers is None else routers, "services": sides | others}
        return yaml.safe_dump({"http": {name: section for name, section in sections.items() if section}})


class WeightedHAProxy(HAProxyServer):
    """Blue has two servers and green one."""

    kind = "haproxy"

    def __init__(self, ports: Mapping[str, int], *, is_sticky=False, has_own_check=False):
        super().__init__(require_part("HAProxy"), {"b1": ports["blue"], "b2": ports["blue"], "g1": ports["green"]})
        self.backend = "  balance roundrobin\n  retries 0\n  timeout tunnel 1h\n"
        self.backend += "  cookie side insert indirect\n" * is_sticky
        self.backend += "  option httpchk GET /ready\n  timeout check 20s\n  default-server check inter 500ms\n" * has_own_check
        self.backend += "  timeout server 8s\n  http-request set-timeout server 1h if { path /long /patient }\n"
        self.backend += "  http-request set-timeout server 200ms if { path /impatient }\n"
        self.backend += "".join(f"  server {name} 127.0.0.1:{port} cookie {name}\n" for name, port in self.servers.items())
        self.servers = {}
        self.mode = "http"
        self.clients = f"http://127.0.0.1:{self.port}"
        self.options = {"socket": self.socket, "backend": "app", "servers": {"blue": ["b1", "b2"], "green": ["g1"]}}


class WeightedNginx(NginxServer):
    """An nginx that starts with an empty upstream, which quorate may replace, because nginx cannot start without that file."""

    kind = "nginx"

    def __init__(self, ports: Mapping[str, int], **_):
        super().__init__(require_part("nginx"), "http")
        self.access_log = self.directory / "app.log"
        upgrade = "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;"
        upgrade += " proxy_read_timeout 1h;"
        locations = f"access_log {self.access_log} quorate_app; location /ws {{ proxy_pass http://app; {upgrade} }} location / "
        self.config.write_text(self.config.read_text().replace("location / ", locations))
        self.file.write_text(f"{HEADER}upstream app {{ server 127.0.0.1:1 down; }}\nlog_format quorate_app -;\n")
        self.clients = f"http://127.0.0.1:{self.port}"
        self.options = {
            "path": str(self.file),
            "upstream": "app",
            "listen": self.status_addresses[0],
            "reload": [*self.command, "-s", "reload"],
        }
        self.options["access_log"] = str(self.access_log)
        self.options["servers"] = {side: [f"127.0.0.1:{port}"] for side, port in ports.items()}


PROXIES: Mapping[str, Any] = {"traefik": WeightedTraefik, "haproxy": WeightedHAProxy, "nginx": WeightedNginx}


@contextlib.contextmanager
def running(kind: str, sides: Mapping[str, Side], **settings: bool) -> Iterator[Any]:
    with PROXIES[kind]({name: side.port for name, side in sides.items()}, **settings) as proxy:
        proxy.start()
        if kind == "nginx":
            eventually((proxy.directory / "nginx.pid").exists)
        yield proxy


async def fetch(session: aiohttp.ClientSession, url: str, timeout_s: float = 30) -> str:
    """Return the name of the side that responded, or else the HTTP status or the error."""
    try:
        async with asyncio.timeout(timeout_s), session.get(url) as response:
            return await response.text() if response.status == 200 else str(response.status)
    except (aiohttp.ClientError, TimeoutError) as error:
        return type(error).__name__


def browser(*, is_sticky: bool = False, headers: Mapping[str, str] | None = None) -> aiohttp.ClientSession:
    cookies = aiohttp.CookieJar(unsafe=True) if is_sticky else aiohttp.DummyCookieJar()
    return aiohttp.ClientSession(cookie_jar=cookies, headers=headers, connector=aiohttp.TCPConnector(limit=0))


async def answers(url: str, count: int) -> Counter[str]:
    """Send `count` requests on one connection, without cookies, and count their results."""
    async with browser() as session:
        return Counter([await fetch(session, url) for _ in range(count)])
