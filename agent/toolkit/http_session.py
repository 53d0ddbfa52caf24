"""Builds every HTTP client session: no proxy from the environment, no cookies, no timeout of its own, and quorate's resolver.

aiohttp's resolver uses the event loop's threads, and exhausts them when DNS hangs. The caller enforces the deadline, and passes
`allow_redirects=False` with each request, because aiohttp has no such setting for a session.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from agent.toolkit.resolver import addresses_of

Resolve = Callable[[str], Awaitable[list[str]]]
"""Returns the IP addresses of a host name."""


def open_session(
    tls: ssl.SSLContext | None = None,
    *,
    resolve: Resolve = addresses_of,
    cache_names: bool = False,
    unix_socket: str | None = None,
    max_connections: int = 100,
    keepalive_s: float = 15.0,
    headers: Mapping[str, str] | None = None,
    trace: aiohttp.TraceConfig | None = None,
) -> aiohttp.ClientSession:
    """Open a session. `tls` is the context for https, `cache_names` caches DNS for 10 s, and a `max_connections` of 0 is unlimited."""
    connector: aiohttp.BaseConnector
    if unix_socket is not None:
        connector = aiohttp.UnixConnector(unix_socket)
    else:
        connector = aiohttp.TCPConnector(
            ssl=tls or True, resolver=_Resolver(resolve), use_dns_cache=cache_names, limit=max_connections, keepalive_timeout=keepalive_s
        )
    return aiohttp.ClientSession(
        connector=connector,
        headers={**(headers or {}), "Accept-Encoding": "identity"},
        auto_decompress=False,
        trust_env=False,
        cookie_jar=aiohttp.DummyCookieJar(),
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=None),
        trace_configs=None if trace is None else [trace],
    )


async def read_body(response: aiohttp.ClientResponse, limit_bytes: int) -> bytes:
    """Return the first `limit_bytes` of the body. The rest is not read."""
    return await read_stream(response.content, limit_bytes)


async def read_stream(content: aiohttp.StreamReader, limit_bytes: int) -> bytes:
    """Return the first `limit_bytes` of a stream. The rest is not read."""
    body = bytearray()
    while len(body) < limit_bytes and (part := await content.read(limit_bytes - len(body))):
        body += part
    return bytes(body)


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
