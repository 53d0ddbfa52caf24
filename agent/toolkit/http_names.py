"""Name resolution for aiohttp. Its own resolver uses the event loop's threads, and exhausts them when DNS hangs."""

from __future__ import annotations

import socket

from aiohttp.abc import AbstractResolver, ResolveResult

from agent.toolkit.names import addresses_of


class Names(AbstractResolver):
    """A resolver that one or several connectors can use."""

    async def resolve(self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET) -> list[ResolveResult]:
        """Whatever the name has, of either family."""
        del family
        return [
            ResolveResult(
                hostname=host,
                host=each,
                port=port,
                family=socket.AF_INET6 if ":" in each else socket.AF_INET,
                proto=0,
                flags=socket.AI_NUMERICHOST,
            )
            for each in await addresses_of(host)
        ]

    async def close(self) -> None:
        """Nothing is kept."""
