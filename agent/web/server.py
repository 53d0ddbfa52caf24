"""The HTTP server: turns requests into calls to a StatusSource, and the results into JSON. It makes no decisions.

Errors are JSON of the form `{"error": message}`. Connections, headers, bodies, event listeners and the total duration of a request are all
limited, so slow clients are disconnected. access.py handles authorisation.
"""

from __future__ import annotations

import asyncio
import errno
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler
from pydantic_core import to_json

from agent.configuration.address import is_only_here
from agent.configuration.model import ApiTls
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused, QuorateError, RequestRefused
from agent.toolkit.tls import TlsError, server_context
from agent.toolkit.words import size_text
from agent.web import alerts, api, gates, jobs, orders, page, probes, traffic
from agent.web.access import Access, Need
from agent.web.connections import Connection
from agent.web.live import Live
from agent.web.peers import PeerEdge
from agent.web.source import Sources

log = structlog.get_logger()

MAX_BODY_BYTES = 64 << 10
REQUEST_S = 10.0
"""The time limit from a request's headers to the last byte of its response. It does not apply to `STREAMS`."""
STREAMS = frozenset({"/api/v1/events", "/api/v1/live"})
HANDSHAKE_S = 5.0
SHUTDOWN_S = 1.0

_HEADERS = {
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'; form-action 'none'; base-uri 'none'",
    "Referrer-Policy": "no-referrer",
}

RouteHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]
Route = tuple[str, str, Need, RouteHandler]


def make_app(sources: Sources, metrics: Metrics, access: Access, peers: PeerEdge | None = None) -> web.Application:
    """Return the application with all its routes. Start it with `serve`."""
    app = web.Application(middlewares=[_in_time, _say_errors], client_max_size=MAX_BODY_BYTES)
    source = sources.status
    edge = api.ApiHandlers(source, sources.groups, metrics)
    live = Live(source, edge.streams)
    peers = PeerEdge(None, {}) if peers is None else peers
    health = partial(probes.health, source, edge.together)
    routes: tuple[Route, ...] = (
        ("GET", "/livez", Need.PROBE, probes.livez),
        ("GET", "/readyz", Need.PROBE, partial(probes.readyz, source)),
        ("GET", "/groups/{group}/{role}", Need.PROBE, partial(probes.group_role, source)),
        ("OPTIONS", "/groups/{group}/{role}", Need.PROBE, partial(probes.group_role, source)),
        ("GET", "/metrics", Need.PROBE, edge.metrics),
        ("GET", "/health", Need.READ, health),
        ("GET", "/health/{part}", Need.READ, health),
        ("GET", "/gates/{gate}", Need.READ, partial(gates.gate, source)),
        ("GET", "/ha-status", Need.READ, partial(gates.ha, source)),
        ("GET", "/api/v1/status", Need.READ, edge.status),
        ("GET", "/api/v1/groups", Need.READ, partial(edge.status, name="groups")),
        ("GET", "/api/v1/groups/{group}", Need.READ, edge.group),
        ("GET", "/api/v1/checks", Need.READ, partial(edge.status, name="checks")),
        ("GET", "/api/v1/checks/{check}", Need.READ, edge.check),
        ("GET", "/api/v1/overview", Need.READ, edge.overview),
        ("GET", "/api/v1/history/{group}", Need.READ, edge.history),
        ("GET", "/api/v1/explain/{group}", Need.READ, edge.explain),
        ("GET", "/api/v1/events", Need.READ, edge.events),
        ("GET", "/api/v1/live", Need.READ, live.answer),
        ("GET", "/api/v1/intents/{group}/{identity}", Need.READ, edge.intent),
        ("POST", "/api/v1/intents", Need.WRITE, edge.submit),
        ("POST", "/api/v1/groups/{group}/restart", Need.WRITE, edge.restart),
        ("POST", "/api/v1/groups/{group}/orders/plan", Need.WRITE, partial(orders.plan, sources.groups)),
        ("POST", "/api/v1/groups/{group}/orders", Need.WRITE, partial(orders.submit, sources.groups)),
        ("GET", "/api/v1/groups/{group}/orders/{identity}", Need.READ, partial(orders.read, sources.groups)),
        ("POST", "/api/v1/groups/{group}/orders/{identity}/withdraw", Need.WRITE, partial(orders.withdraw, sources.groups)),
        *_job_routes(sources),
        ("GET", "/api/v1/traffic", Need.READ, partial(edge.status, name="traffic")),
        ("GET", "/api/v1/traffic/{name}", Need.READ, partial(traffic.read, source)),
        ("POST", "/api/v1/traffic/{name}", Need.WRITE, partial(traffic.set_weights, source)),
        ("POST", "/api/v1/traffic/{name}/release", Need.WRITE, partial(traffic.release, source)),
        ("POST", "/api/v1/alerts", Need.ALERT, partial(alerts.alerts, sources.remediations, asyncio.Semaphore(alerts.AT_ONCE))),
        ("GET", "/api/v1/remediations", Need.READ, partial(alerts.runs, sources.remediations)),
        ("POST", "/api/v1/remediations/{identity}/approve", Need.WRITE, partial(alerts.approve, sources.remediations)),
        ("POST", "/api/v1/remediations/pause", Need.WRITE, partial(alerts.pause, sources.remediations, is_on=True)),
        ("POST", "/api/v1/remediations/resume", Need.WRITE, partial(alerts.pause, sources.remediations, is_on=False)),
        ("POST", "/api/v1/sentinel-event", Need.READ, edge.sentinel_event),
        ("POST", "/api/v1/peers/{group}/promise", Need.PEER, peers.promise),
        ("GET", "/", Need.READ, page.asset),
        ("GET", "/static/{name}", Need.READ, page.asset),
    )
    for method, path, need, answer in routes:
        app.router.add_route(method, path, _guarded(access, need, answer))
        if method == "GET" and path not in STREAMS:
            app.router.add_route("HEAD", path, _guarded(access, need, answer))
    app.on_response_prepare.append(_add_headers)
    app.on_shutdown.append(edge.streams.end)
    return app


def _job_routes(sources: Sources) -> tuple[Route, ...]:
    return (
        ("GET", "/api/v1/jobs", Need.READ, partial(jobs.listing, sources)),
        ("POST", "/api/v1/jobs", Need.WRITE, partial(jobs.start, sources)),
        ("POST", "/api/v1/jobs/plan", Need.WRITE, partial(jobs.plan, sources)),
        ("GET", "/api/v1/jobs/{identity}", Need.READ, partial(jobs.read, sources)),
        ("GET", "/api/v1/jobs/{identity}/file", Need.WRITE, partial(jobs.download, sources)),
        ("POST", "/api/v1/jobs/{identity}/abort", Need.WRITE, partial(jobs.abort, sources)),
        ("POST", "/api/v1/jobs/{identity}/confirm", Need.WRITE, partial(jobs.confirm, sources)),
    )


def _guarded(access: Access, need: Need, answer: RouteHandler) -> Handler:
    async def handle(request: web.Request) -> web.StreamResponse:
        request[api.WHO] = await access.admit(request, need)
        return await answer(request)

    return handle


@web.middleware
async def _say_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Turn every refusal and error into an HTTP status with a JSON message. An internal error is also logged with its traceback."""
    try:
        return await handler(request)
    except web.HTTPException as error:
        if error.status in {401, 403} and request.method == "POST":
            log.warning("write.refused", path=request.path, peer=request.remote, sentence=error.text)
        headers = [(name, value) for name, value in error.headers.items() if name in {"WWW-Authenticate", "Allow"}]
        return _error(error.status, _sentence(error), headers)
    except (CoordinationRefused, RequestRefused) as error:
        return _error(409, str(error))
    except (CoordinationError, TimeoutError) as error:
        return _error(503, str(error) or "the coordinator timed out")
    except QuorateError as error:
        return _error(503, str(error))
    except (ConnectionError, asyncio.CancelledError):
        raise
    except Exception:
        log.exception("request.failed", path=request.path)
        return _error(500, "internal error; see the agent's log")


def _sentence(error: web.HTTPException) -> str:
    known = {404: "not found", 405: "method not allowed", 413: f"the body exceeds {size_text(MAX_BODY_BYTES)}"}
    is_own_word = error.text is not None and not error.text.startswith(f"{error.status}:") and error.status not in {405, 413}
    return (error.text or "") if is_own_word else known.get(error.status, error.reason)


def _error(status: int, sentence: str, headers: list[tuple[str, str]] | None = None) -> web.Response:
    return web.Response(status=status, body=to_json({"error": sentence}), content_type="application/json", headers=headers)


@web.middleware
async def _in_time(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Limit the duration of the whole request, including the upload of its body and the download of its response."""
    if request.path not in STREAMS:
        _limit(request)
    return await handler(request)


async def _add_headers(_request: web.Request, response: web.StreamResponse) -> None:
    """Add the headers that every response has."""
    response.headers.update(_HEADERS)


def _limit(request: web.Request) -> None:
    transport = request.transport
    task = asyncio.current_task()
    if transport is None or task is None:
        return
    timer = asyncio.get_running_loop().call_later(REQUEST_S, transport.abort)
    task.add_done_callback(lambda _: timer.cancel())  # the task ends when the response has been written


# ------------------------------------------------------------------ listening


ACCEPT_TURNS = 3
"""The number of event loop iterations between accepting a socket and attaching its protocol.

An asyncio server that is closed in between leaks the open socket.
"""


@dataclass(frozen=True, slots=True)
class Serving:
    """A listening server. `port` is the actual port, even if 0 was requested."""

    port: int
    runner: web.AppRunner
    server: asyncio.Server

    async def close(self) -> None:
        """Stop accepting connections, give running requests a moment to finish, and close the remaining connections."""
        for listener in self.server.sockets:
            asyncio.get_running_loop().remove_reader(listener.fileno())
        for _ in range(ACCEPT_TURNS):
            await asyncio.sleep(0)
        self.server.close()
        await self.runner.cleanup()


async def serve(app: web.Application, host: str, port: int, tls: ApiTls | None = None) -> Serving:
    """Listen on the address. Raise QuorateError if that is not possible, or ConfigurationError for invalid TLS files."""
    context = None if tls is None else tls_context(tls)
    runner = web.AppRunner(app, shutdown_timeout=SHUTDOWN_S)
    loop = asyncio.get_running_loop()
    await runner.setup()
    connections = runner.server
    assert connections is not None
    accept = partial(Connection, connections, loop)
    try:
        server = await loop.create_server(accept, host, port, ssl=context, ssl_handshake_timeout=HANDSHAKE_S if context else None)
    except OSError as error:
        await runner.cleanup()
        raise QuorateError(_cannot_listen(host, port, error)) from None
    address, bound = server.sockets[0].getsockname()[:2]
    if is_only_here(address) and not is_only_here(host):
        log.warning("api.only_here", sentence=f"{host} resolves to {address}, so other hosts cannot reach this agent. Check /etc/hosts")
    return Serving(bound, runner, server)


def _cannot_listen(host: str, port: int, error: OSError) -> str:
    reasons = {
        errno.EADDRINUSE: "the port is already in use. Check whether another agent is running",
        errno.EADDRNOTAVAIL: "the address is not assigned to this host",
        errno.EACCES: "ports below 1024 require CAP_NET_BIND_SERVICE",
    }
    number = error.errno or errno.EADDRNOTAVAIL  # newer versions of asyncio omit the errno in this case
    return f"cannot listen on {host} port {port}: {reasons.get(number) or error.strerror or error}"


def tls_context(tls: ApiTls) -> ssl.SSLContext:
    """Return the server's TLS context. Raise ConfigurationError with a message that names the invalid file."""
    try:
        return server_context(tls.cert, tls.key, tls.client_ca)
    except TlsError as error:
        raise ConfigurationError((f"api.tls: {error}",)) from None
