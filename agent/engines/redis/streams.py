"""Map the replicas of a Redis primary to members by address, which is the only identity that Redis reports.

Redis shows a numeric address and the replica's own listening port, whatever name the configuration uses.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping

from agent.toolkit.names import UnresolvedName, is_address
from checks.network import LAST_KNOWN

LOOKUP_S = 0.2
"""The deadline for all lookups together. A hung name service must not delay the poll of a healthy server."""


async def members_at(addresses: Iterable[str], nodes: Mapping[tuple[str, int], str]) -> dict[str, str]:
    """Return the member at each `host:port` in `addresses`, leaving out non-members. `nodes` maps addresses to members."""
    found = {address: nodes.get(_parts(address)) for address in addresses}
    if None in found.values():
        numbers = await _numbers_of(nodes)
        found = {address: name or numbers.get(_parts(address)) for address, name in found.items()}
    return {address: name for address, name in found.items() if name is not None}


def strangers(addresses: Iterable[str], members: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses that are not members, for display. A client that only fetches a snapshot, such as a backup, has port 0."""
    return tuple(sorted(address.removesuffix(":0") for address in addresses if address not in members))


def _parts(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


async def _numbers_of(nodes: Mapping[tuple[str, int], str]) -> dict[tuple[str, int], str]:
    """Return `nodes` keyed by IP address, for the host names that resolve now or did before."""
    numbers: dict[tuple[str, int], str] = {}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LOOKUP_S):
            for (host, port), name in nodes.items():
                if not is_address(host):
                    with contextlib.suppress(UnresolvedName):
                        numbers |= {(number, port): name for number in await LAST_KNOWN.resolve(host)}
    return numbers
