"""Describes the host and process of this agent, so that an operator can tell apart two agents with the same node name."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterable

from checks.network import RESOLVER, ProbeFailed

LOOKUP_S = 0.1
"""For all names together: an agent that starts has a lease to renew."""
ANY_PORT = 9


async def whereabouts(others: Iterable[str]) -> str:
    """Host name, process, and the address from which this host reaches the first of the `others` that it knows a way to."""
    address = ""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LOOKUP_S):
            for other in others:
                address = address or await _address_towards(other)
    return f"{socket.gethostname()} ({f'{address}, ' if address else ''}process {os.getpid()})"


async def _address_towards(other: str) -> str:
    """Empty: there is no way. Nothing is sent: a datagram socket that is connected knows its own address."""
    with contextlib.suppress(ProbeFailed, OSError):
        for found in await RESOLVER.resolve(other):
            with socket.socket(socket.AF_INET6 if ":" in found else socket.AF_INET, socket.SOCK_DGRAM) as asked:
                asked.connect((found, ANY_PORT))
                return str(asked.getsockname()[0])
    return ""
