"""Opens and aborts stream connections. The caller enforces the deadline."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Sequence

from agent.toolkit.resolver import addresses_of

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def reached_no_server(error: Exception) -> bool:
    """Return whether a connection failed before any server had accepted it."""
    return isinstance(error, OSError) and not isinstance(error, ssl.SSLError | ConnectionResetError)


async def first_reachable[T](
    addresses: Sequence[str],
    connect: Callable[[str], Awaitable[T]],
    *,
    skips: Callable[[Exception], bool] = reached_no_server,
    timeout_s: float | None = None,
    log: Callable[[str], None] = lambda _: None,
) -> T:
    """Connect to the first of a host's addresses that works, or raise the last one's error.

    The next address is tried only after an error that `skips` accepts. With `timeout_s`, each address except the last is limited to an
    equal share of that time.
    """
    for address in addresses[:-1]:
        try:
            async with asyncio.timeout(None if timeout_s is None else timeout_s / len(addresses)):
                return await connect(address)
        except Exception as error:
            if not skips(error):
                raise
            log(f"{address}: {getattr(error, 'strerror', None) or str(error) or 'no response'}")
    return await connect(addresses[-1])


async def open_stream(address: str, port: int, tls: ssl.SSLContext | None, host: str, source: str | None = None) -> Streams:
    """Connect to one IP address of `host`, which is the name that TLS sends and verifies. `source` is the local address to use."""
    local_address = None if source is None else (source, 0)
    return await asyncio.open_connection(address, port, ssl=tls, server_hostname=None if tls is None else host, local_addr=local_address)


async def connect_to(host: str, port: int, tls: ssl.SSLContext | None = None, source: str | None = None) -> Streams:
    """Resolve a host, and connect to the first of its addresses that works. Raises OSError."""
    return await first_reachable(await addresses_of(host), lambda address: open_stream(address, port, tls, host, source))
