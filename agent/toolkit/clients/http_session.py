"""Builds every HTTP client session: no proxy from the environment, no cookies, no timeout of its own, and quorate's resolver.

aiohttp's resolver uses the event loop's threads, and exhausts them when DNS hangs. The caller enforces the deadline. A caller that does not
use `fetch` passes `allow_redirects=False` with each request, because aiohttp has no such setting for a session.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from yarl import URL

from agent.toolkit.clients.http_response import BODY_LIMIT_BYTES, HttpResponse
from agent.toolkit.resolver import addresses_of

Resolve = Callable[[str], Awaitable[list[str]]]
"""Returns the IP addresses of a host name."""


def open_session(
    tls: ssl.SSLContext | None = None,
    *,
    resolve: Resolve = addresses_of,
    cache_names: bool = False,
    max_connections: int = 100,
    keepalive_s: float | None = 15.0,
    headers: Mapping[str, str] | None = None,
    trace: aiohttp.TraceConfig | None = None,
    on_connected: Callable[[asyncio.Transport], None] | None = None,
) -> aiohttp.ClientSession:
    """Open a session. `tls` is the context for https, `cache_names` caches DNS for 10 s, and a `max_connections` of 0 is unlimited.

    With a `keepalive_s` of None, each request has a new connection. `on_connected` receives the TCP connection of each request.
    """
    connector = _Connector(
        on_connected,
        ssl=tls or True,
        resolver=_Resolver(resolve),
        use_dns_cache=cache_names,
        limit=max_connections,
        keepalive_timeout=keepalive_s,
        force_close=keepalive_s is None,
    )
    return aiohttp.ClientSession(
        connector=connector,
        headers={**(headers or {}), "Accept-Encoding": "identity"},
        auto_decompress=False,
        max_field_size=64 << 10,  # a Content-Security-Policy can exceed the default of 8 KiB
        trust_env=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=None),
        trace_configs=None if trace is None else [trace],
    )


async def fetch(
    session: aiohttp.ClientSession,
    method: str,
    url: str | URL,
    limit_bytes: int = BODY_LIMIT_BYTES,
    on_status: Callable[[int], None] | None = None,
    **options: Any,
) -> HttpResponse:
    """Send a request, and return the response with the first `limit_bytes` of its body. Redirects are not followed.

    `on_status` is called before the body is read, and `options` are those of `ClientSession.request`. Raises aiohttp.ClientError, which
    checks, actions and the coordinator each convert to their own error.
    """
    async with session.request(method, url, allow_redirects=False, **options) as response:
        if on_status is not None:
            on_status(response.status)
        body = bytearray()
        while len(body) < limit_bytes and (part := await response.content.read(limit_bytes - len(body))):
            body += part
        return HttpResponse(response.status, bytes(body), response.headers, is_truncated=not response.content.at_eof())


class _Connector(aiohttp.TCPConnector):
    """Reports each connection. aiohttp's tracing does not give access to the transport, and costs more CPU time."""

    def __init__(self, on_connected: Callable[[asyncio.Transport], None] | None, **options: Any) -> None:
        super().__init__(**options)
        self._on_connected = on_connected

    async def connect(self, *arguments: Any, **options: Any) -> aiohttp.connector.Connection:
        connection = await super().connect(*arguments, **options)
        if self._on_connected is not None and connection.transport is not None:
            self._on_connected(connection.transport)
        return connection


class _Resolver(AbstractResolver):
    def __init__(self, resolve: Resolve) -> None:
        self._resolve = resolve

    async def resolve(self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET) -> list[ResolveResult]:
        """Return both the IPv4 and the IPv6 addresses, regardless of `family`."""
        del family
        return [
            ResolveResult(
                hostname=host,
                host=address,
                port=port,
                family=socket.AF_INET6 if ":" in address else socket.AF_INET,
                proto=0,
                flags=socket.AI_NUMERICHOST,
            )
            for address in await self._resolve(host)
        ]

    async def close(self) -> None:
        """Do nothing, because this resolver holds no resources."""
