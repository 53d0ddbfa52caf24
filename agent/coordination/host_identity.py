"""Describes the host and process of this agent, so that an operator can tell apart two agents with the same node name."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterable

from checks.network import RESOLVER, ProbeFailed

DNS_TIMEOUT_S = 0.1
"""The total time for resolving all names. It is short because a starting agent may have a lease to renew."""
ANY_PORT = 9


async def describe_host(peers: Iterable[str]) -> str:
    """Return the host name, the process ID, and this host's source address for the first of `peers` to which it has a route."""
    address = ""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(DNS_TIMEOUT_S):
            for peer in peers:
                address = address or await _source_address(peer)
    return f"{socket.gethostname()} ({f'{address}, ' if address else ''}process {os.getpid()})"


async def _source_address(peer: str) -> str:
    """Return the local address used to reach `peer`, or "" if there is no route. Connecting a UDP socket sends nothing."""
    with contextlib.suppress(ProbeFailed, OSError):
        for address in await RESOLVER.resolve(peer):
            with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as sock:
                sock.connect((address, ANY_PORT))
                return str(sock.getsockname()[0])
    return ""
