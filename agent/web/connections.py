"""Limits HTTP connections, with a reserve for addresses that have few, and answers malformed requests with a short error.

Load balancers and Prometheus hold one or two connections each, so theirs are accepted however many idle ones another address opens.
"""

from __future__ import annotations

import asyncio

from aiohttp import web
from aiohttp.http_exceptions import BadHttpMethod, LineTooLong
from pydantic_core import to_json

MAX_SHARED_CONNECTIONS = 256
RESERVED_CONNECTIONS = 64
"""Additional connections that are reserved for addresses with fewer than `RESERVE_PER_ADDRESS` connections."""
RESERVE_PER_ADDRESS = 8
IDLE_TIMEOUT_S = 30.0
"""A connection that sends no complete request for this long is closed."""
LINGERING_S = 1.0
MAX_LINE_BYTES = 8190


class Connection(web.RequestHandler):
    """One connection of a client."""

    __slots__ = ("_http_server", "_was_refused")

    def __init__(self, server: web.Server, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(
            server,
            loop=loop,
            access_log=None,  # type: ignore[arg-type]  # None disables aiohttp's access log
            keepalive_timeout=IDLE_TIMEOUT_S,
            lingering_time=LINGERING_S,
            max_line_size=MAX_LINE_BYTES,
            max_field_size=MAX_LINE_BYTES,
        )
        self._http_server = server
        self._was_refused = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept the connection, or close it before reading anything if it exceeds the limit."""
        self._was_refused = not can_accept(self._http_server, transport)
        if not self._was_refused:
            super().connection_made(transport)
        elif isinstance(transport, asyncio.Transport):
            transport.abort()

    def connection_lost(self, exc: BaseException | None) -> None:
        if not self._was_refused:
            super().connection_lost(exc)

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Respond to a malformed request. Any client can send one, so it is not logged, and none of its content is echoed."""
        if status >= 500:
            return super().handle_error(request, status, exc, message)
        response = web.Response(status=status, body=to_json({"error": _error_message(exc)}), content_type="application/json")
        response.force_close()
        return response


def can_accept(server: web.Server, transport: asyncio.BaseTransport) -> bool:
    """Return whether another connection from this peer's address is within the limits."""
    connections = server.connections
    if len(connections) < MAX_SHARED_CONNECTIONS:
        return True
    address = _address(transport)
    from_same_address = sum(other.transport is not None and _address(other.transport) == address for other in connections)
    return from_same_address < RESERVE_PER_ADDRESS and len(connections) < MAX_SHARED_CONNECTIONS + RESERVED_CONNECTIONS


def _address(transport: asyncio.BaseTransport) -> str:
    peer = transport.get_extra_info("peername")
    return str(peer[0]) if isinstance(peer, tuple) else ""


def _error_message(error: BaseException | None) -> str:
    if isinstance(error, LineTooLong):
        return f"the path or a header is longer than {MAX_LINE_BYTES} bytes"
    return "unknown HTTP method" if isinstance(error, BadHttpMethod) else "malformed HTTP request"
