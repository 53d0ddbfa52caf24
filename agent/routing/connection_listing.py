"""Lists the connections of VIPs in a thread, and measures the CPU time that this takes.

The kernel walks its whole TCP table for each request, so the addresses of all groups that are due together share one request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from actions.vip.connections import forwarded_connections, local_connections_of
from actions.vip.interfaces import Address
from agent.toolkit.clock import thread_cpu_s
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import shielded


@dataclass(frozen=True, slots=True)
class _Walk:
    addresses: list[Address]
    task: asyncio.Task[tuple[dict[Address, set[bytes]], float]]


_NEXT_WALKS: dict[int, _Walk] = {}
"""For each IP version, the walk that has not started yet."""


async def list_local(address: Address) -> tuple[set[bytes], float]:
    """Return the connections that end on this host, and the CPU time. Raises OSError."""
    walk = _NEXT_WALKS.get(address.version)
    if walk is None or walk.task.cancelled():
        walk = _NEXT_WALKS[address.version] = _Walk([], asyncio.create_task(_walk(address.version)))
    walk.addresses.append(address)
    connections, cpu_s = await shielded(walk.task)
    return connections[address], cpu_s


async def list_forwarded(address: Address) -> tuple[set[bytes], float]:
    """Return the connections that this host forwards, and the CPU time. Raises OSError."""
    return await in_thread(_with_cost, forwarded_connections, address)


async def _walk(version: int) -> tuple[dict[Address, set[bytes]], float]:
    return await in_thread(_with_cost, local_connections_of, _NEXT_WALKS.pop(version).addresses)


def _with_cost[A, T](work: Callable[[A], T], argument: A) -> tuple[T, float]:
    started_s = thread_cpu_s()
    return work(argument), thread_cpu_s() - started_s
