"""The HTTP server: turns requests into calls to a StatusSource, and the results into JSON. It makes no decisions.

Errors are JSON of the form `{"error": message}`. Connections, headers, bodies, event listeners and the total duration of a request are all
limited, so slow clients are disconnected. access.py handles authorisation.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler
from pydantic_core import to_json

from agent.configuration.address import is_local_only
from agent.configuration.model import ApiTls
from agent.coordination.peers.signing import PEER_HEADER, STAMP_HEADER
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import CoordinationError, CoordinationRefused, QuorateError, RequestRefused
from agent.toolkit.security.tls import server_context
from agent.toolkit.text import size_text
from agent.web import (
    alerts,
    api,
    conditions,
    gates,
    heartbeats,
    jobs,
    orders,
    page,
    page_data,
    patroni_routes,
    probes,
    silences,
    traffic,
    uptime,
)
from agent.web.access import Access, AccessLevel
from agent.web.connections import Connection
from agent.web.live import LiveUpdates
from agent.web.peers import PeerHandlers
from agent.web.source import Sources

log = structlog.get_logger()

MAX_BODY_BYTES = 64 << 10
REQUEST_TIMEOUT_S = 10.0
"""The time limit from a request's headers to the last byte of its response. It does not apply to `STREAMS`."""
STREAMS = frozenset({"/api/v1/events", "/api/v1/live"})
HANDSHAKE_TIMEOUT_S = 5.0
SHUTDOWN_TIMEOUT_S = 1.0

_HEADERS = {
    "X-Content-Type-Options": "nosniff",
    "Content-Security-Policy": "default-src 'self'; frame-ancestors 'none'; form-action 'none'; base-uri 'none'",
    "Referrer-Policy": "no-referrer",
}

CHANGES: Mapping[str, conditions.StateReader | None] = {
    "/api/v1/intents": conditions.of_group,
    "/api/v1/groups/{group}/restart": conditions.of_group,
    "/api/v1/groups/{group}/orders/plan": None,
    "/api/v1/groups/{group}/orders": conditions.of_group,
    "/api/v1/groups/{group}/orders/{identity}/withdraw": conditions.of_group,
    "/api/v1/jobs/plan": None,
    "/api/v1/jobs": conditions.of_job_subject,
    "/api/v1/jobs/{identity}/abort": conditions.of_job,
    "/api/v1/jobs/{identity}/confirm": conditions.of_job,
    "/api/v1/traffic/{name}": conditions.of_split,
    "/api/v1/traffic/{name}/release": conditions.of_split,
    "/api/v1/remediations/{identity}/approve": conditions.of_run,
    "/api/v1/remediations/pause": conditions.of_remediations,
    "/api/v1/remediations/resume": conditions.of_remediations,
    "/api/v1/silences": conditions.of_silences,
    "/api/v1/silences/end": conditions.of_silences,
}
"""The state that each of the operator's requests may name, or None if it changes nothing. The server does not start if one is missing."""

RouteHandler = Callable[[web.Request], Awaitable[web.StreamResponse]]
Route = tuple[str, str, AccessLevel, RouteHandler]


def make_app(sources: Sources, metrics: Metrics, access: Access, peers: PeerHandlers | None = None) -> web.Application:
    """Return the application with all its routes. Start it with `serve`."""
    app = web.Application(middlewares=[_with_deadline, _errors_as_json], client_max_size=MAX_BODY_BYTES)
    source = sources.status
    handlers = api.ApiHandlers(source, sources.groups, metrics)
    live = LiveUpdates(source, handlers.streams)
    peers = PeerHandlers(None, {}) if peers is None else peers
    health = partial(probes.health, source, handlers.single_flight)
    routes: tuple[Route, ...] = (
        ("GET", "/livez", AccessLevel.PROBE, probes.livez),
        ("GET", "/readyz", AccessLevel.PROBE, partial(probes.readyz, source)),
        ("GET", "/groups/{group}/{role}", AccessLevel.PROBE, partial(probes.group_role, source)),
        ("OPTIONS", "/groups/{group}/{role}", AccessLevel.PROBE, partial(probes.group_role, source)),
        *_patroni_routes(sources),
        ("GET", "/metrics", AccessLevel.PROBE, handlers.metrics),
        ("GET", "/health", AccessLevel.READ, health),
        ("GET", "/health/{part}", AccessLevel.READ, health),
        ("GET", "/gates/{gate}", AccessLevel.READ, partial(gates.gate, source)),
        ("GET", "/ha-status", AccessLevel.READ, partial(gates.ha, source)),
        ("GET", "/api/v1/status", AccessLevel.READ, handlers.status),
        ("GET", "/api/v1/groups", AccessLevel.READ, partial(handlers.status, name="groups")),
        ("GET", "/api/v1/groups/{group}", AccessLevel.READ, handlers.group),
        ("GET", "/api/v1/checks", AccessLevel.READ, partial(handlers.status, name="checks")),
        ("GET", "/api/v1/checks/{check}", AccessLevel.READ, handlers.check),
        ("GET", "/api/v1/overview", AccessLevel.READ, handlers.overview),
        ("GET", "/api/v1/uptime", AccessLevel.READ, partial(uptime.read, source, handlers.single_flight)),
        ("GET", "/api/v1/history/{group}", AccessLevel.READ, handlers.history),
        ("GET", "/api/v1/explain/{group}", AccessLevel.READ, handlers.explain),
        ("GET", "/api/v1/events", AccessLevel.READ, handlers.events),
        ("GET", "/api/v1/live", AccessLevel.READ, live.stream),
        ("GET", "/api/v1/stamp", AccessLevel.READ, partial(conditions.issue_stamp, access.replays)),
        ("GET", "/api/v1/intents/{group}/{identity}", AccessLevel.READ, handlers.intent),
        ("POST", "/api/v1/intents", AccessLevel.WRITE, handlers.submit),
        ("POST", "/api/v1/groups/{group}/restart", AccessLevel.WRITE, handlers.restart),
        ("POST", "/api/v1/groups/{group}/orders/plan", AccessLevel.WRITE, partial(orders.plan, sources.groups)),
        ("POST", "/api/v1/groups/{group}/orders", AccessLevel.WRITE, partial(orders.submit, sources.groups)),
        ("GET", "/api/v1/groups/{group}/orders/{identity}", AccessLevel.READ, partial(orders.read, sources.groups)),
        ("POST", "/api/v1/groups/{group}/orders/{identity}/withdraw", AccessLevel.WRITE, partial(orders.withdraw, sources.groups)),
        *_job_routes(sources),
        ("GET", "/api/v1/traffic", AccessLevel.READ, partial(handlers.status, name="traffic")),
        ("GET", "/api/v1/traffic/{name}", AccessLevel.READ, partial(traffic.read, source)),
        ("POST", "/api/v1/traffic/{name}", AccessLevel.WRITE, partial(traffic.set_weights, source)),
        ("POST", "/api/v1/traffic/{name}/release", AccessLevel.WRITE, partial(traffic.release, source)),
        *_remediation_routes(sources),
        *_check_routes(sources),
        ("POST", "/api/v1/sentinel-event", AccessLevel.READ, handlers.sentinel_event),
        ("POST", "/api/v1/peers/{group}/promise", AccessLevel.PEER, peers.promise),
        ("POST", "/api/v1/peers/{group}/connections", AccessLevel.PEER, peers.connections),
        *_page_routes(sources),
    )
    for method, path, level, unguarded in routes:
        read_state = CHANGES[path] if (method != "GET" and level is AccessLevel.WRITE) else None
        handler = unguarded if read_state is None else conditions.guarded(unguarded, read_state, sources, access.replays)
        app.router.add_route(method, path, _with_authorization(access, level, handler))
        if method == "GET" and path not in STREAMS:
            app.router.add_route("HEAD", path, _with_authorization(access, level, handler))
    app.on_response_prepare.append(_add_headers)
    app.on_shutdown.append(handlers.streams.close_all)
    return app


def _page_routes(sources: Sources) -> tuple[Route, ...]:
    return (
        ("GET", "/", AccessLevel.READ, page.asset),
        ("GET", "/static/{name}", AccessLevel.READ, page.asset),
        ("GET", "/api/v1/page/{view}", AccessLevel.READ, page_data.PageData(sources).read),
    )


def _job_routes(sources: Sources) -> tuple[Route, ...]:
    return (
        ("GET", "/api/v1/jobs", AccessLevel.READ, partial(jobs.list_jobs, sources)),
        ("POST", "/api/v1/jobs", AccessLevel.WRITE, partial(jobs.start, sources)),
        ("POST", "/api/v1/jobs/plan", AccessLevel.WRITE, partial(jobs.plan, sources)),
        ("GET", "/api/v1/jobs/{identity}", AccessLevel.READ, partial(jobs.read, sources)),
        ("GET", "/api/v1/jobs/{identity}/file", AccessLevel.WRITE, partial(jobs.download, sources)),
        ("POST", "/api/v1/jobs/{identity}/abort", AccessLevel.WRITE, partial(jobs.abort, sources)),
        ("POST", "/api/v1/jobs/{identity}/confirm", AccessLevel.WRITE, partial(jobs.confirm, sources)),
    )


def _patroni_routes(sources: Sources) -> tuple[Route, ...]:
    handlers = {path: partial(patroni_routes.respond, sources, condition) for path, condition in patroni_routes.ROUTES.items()}
    routes = ((method, path, AccessLevel.PROBE, handler) for path, handler in handlers.items() for method in ("GET", "OPTIONS"))
    return (*routes, ("OPTIONS", "/", AccessLevel.PROBE, handlers["/primary"]))  # HAProxy's default check


def _check_routes(sources: Sources) -> tuple[Route, ...]:
    return (
        ("GET", "/api/v1/silences", AccessLevel.READ, partial(silences.read, sources.silences)),
        ("POST", "/api/v1/silences", AccessLevel.WRITE, partial(silences.start, sources.silences)),
        ("POST", "/api/v1/silences/end", AccessLevel.WRITE, partial(silences.end, sources.silences)),
        ("GET", "/heartbeats/{check}", AccessLevel.HEARTBEAT, partial(heartbeats.receive, sources.heartbeats)),
        ("POST", "/heartbeats/{check}", AccessLevel.HEARTBEAT, partial(heartbeats.receive, sources.heartbeats)),
    )


def _remediation_routes(sources: Sources) -> tuple[Route, ...]:
    remediations = sources.remediations
    webhook_slots = asyncio.Semaphore(alerts.MAX_CONCURRENT_WEBHOOKS)
    return (
        ("POST", "/api/v1/alerts", AccessLevel.ALERT, partial(alerts.alerts, remediations, webhook_slots)),
        ("GET", "/api/v1/remediations", AccessLevel.READ, partial(alerts.runs, remediations)),
        ("POST", "/api/v1/remediations/{identity}/approve", AccessLevel.WRITE, partial(alerts.approve, remediations)),
        ("POST", "/api/v1/remediations/pause", AccessLevel.WRITE, partial(alerts.pause, remediations, is_on=True)),
        ("POST", "/api/v1/remediations/resume", AccessLevel.WRITE, partial(alerts.pause, remediations, is_on=False)),
    )


def _with_authorization(access: Access, level: AccessLevel, handler: RouteHandler) -> Handler:
    async def handle(request: web.Request) -> web.StreamResponse:
        request[api.WHO] = await access.authorize(request, level)
        if request.path not in STREAMS:
            return await handler(request)
        guard = asyncio.create_task(_end_when_revoked(access, level, request), name=f"guard {request.path}")
        try:
            return await handler(request)
        finally:
            guard.cancel()

    return handle


async def _end_when_revoked(access: Access, level: AccessLevel, request: web.Request) -> None:
    await access.wait_until_revoked(request, level)
    if request.transport is not None:
        request.transport.abort()


@web.middleware
async def _errors_as_json(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Turn every refusal and error into an HTTP status with a JSON message. An internal error is also logged with its traceback."""
    try:
        return await handler(request)
    except web.HTTPException as error:
        if error.status in {401, 403} and request.method == "POST" and STAMP_HEADER not in error.headers:
            log.warning("write.refused", path=request.path, peer=request.remote, sentence=error.text)
        headers = [
            (name, value) for name, value in error.headers.items() if name in {"WWW-Authenticate", "Allow", PEER_HEADER, STAMP_HEADER}
        ]
        return _error(error.status, _error_message(error), headers)
    except (CoordinationRefused, RequestRefused) as error:
        return _error(409, str(error))
    except (CoordinationError, TimeoutError) as error:
        return _error(503, str(error) or "the coordinator timed out")
    except QuorateError as error:
        return _error(503, str(error))
    except Exception as error:
        if isinstance(error, ConnectionError) and (request.transport is None or request.transport.is_closing()):
            return _error(400, "the client has closed the connection")  # it is never sent
        log.exception("request.failed", path=request.path)
        return _error(500, "internal error; see the agent's log")


def _error_message(error: web.HTTPException) -> str:
    default_messages = {404: "not found", 405: "method not allowed", 413: f"the body exceeds {size_text(MAX_BODY_BYTES)}"}
    has_custom_text = error.text is not None and not error.text.startswith(f"{error.status}:") and error.status not in {405, 413}
    return (error.text or "") if has_custom_text else default_messages.get(error.status, error.reason)


def _error(status: int, sentence: str, headers: list[tuple[str, str]] | None = None) -> web.Response:
    return web.Response(status=status, body=to_json({"error": sentence}), content_type="application/json", headers=headers)


@web.middleware
async def _with_deadline(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Limit the duration of the whole request, including the upload of its body and the download of its response."""
    if request.path not in STREAMS:
        _start_deadline(request)
    return await handler(request)


async def _add_headers(_request: web.Request, response: web.StreamResponse) -> None:
    """Add the headers that every response has."""
    response.headers.update(_HEADERS)
    response.headers.setdefault("Cache-Control", "no-store")


def _start_deadline(request: web.Request) -> None:
    transport = request.transport
    task = asyncio.current_task()
    if transport is None or task is None:
        return
    timer = asyncio.get_running_loop().call_later(REQUEST_TIMEOUT_S, transport.abort)
    task.add_done_callback(lambda _: timer.cancel())  # the task ends when the response has been written


# ------------------------------------------------------------------ listening


ACCEPT_ITERATIONS = 3
"""The number of event loop iterations between accepting a socket and attaching its protocol.

An asyncio server that is closed in between leaks the open socket.
"""


@dataclass(frozen=True, slots=True)
class RunningServer:
    """A listening server. `port` is the actual port, even if 0 was requested."""

    port: int
    runner: web.AppRunner
    server: asyncio.Server

    async def close(self) -> None:
        """Stop accepting connections, give running requests a moment to finish, and close the remaining connections."""
        for listener in self.server.sockets:
            asyncio.get_running_loop().remove_reader(listener.fileno())
        for _ in range(ACCEPT_ITERATIONS):
            await asyncio.sleep(0)
        self.server.close()
        await self.runner.cleanup()


async def serve(app: web.Application, host: str, port: int, tls: ApiTls | None = None) -> RunningServer:
    """Listen on the address. Raise QuorateError if that is not possible. While the TLS files are unusable, every handshake fails."""
    context = None if tls is None else server_context(tls.cert, tls.key, tls.client_ca, is_tolerant=True)
    runner = web.AppRunner(app, shutdown_timeout=SHUTDOWN_TIMEOUT_S)
    loop = asyncio.get_running_loop()
    await runner.setup()
    connections = runner.server
    assert connections is not None
    accept = partial(Connection, connections, loop)
    try:
        server = await loop.create_server(accept, host, port, ssl=context, ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S if context else None)
    except OSError as error:
        await runner.cleanup()
        raise QuorateError(_listen_error_message(host, port, error)) from None
    address, bound_port = server.sockets[0].getsockname()[:2]
    if is_local_only(address) and not is_local_only(host):
        log.warning("api.only_here", sentence=f"{host} resolves to {address}, so other hosts cannot reach this agent. Check /etc/hosts")
    return RunningServer(bound_port, runner, server)


def _listen_error_message(host: str, port: int, error: OSError) -> str:
    reasons = {
        errno.EADDRINUSE: "the port is already in use. Check whether another agent is running",
        errno.EADDRNOTAVAIL: "the address is not assigned to this host",
        errno.EACCES: "ports below 1024 require CAP_NET_BIND_SERVICE",
    }
    error_number = error.errno or errno.EADDRNOTAVAIL  # newer versions of asyncio omit the errno in this case
    return f"cannot listen on {host} port {port}: {reasons.get(error_number) or error.strerror or error}"
