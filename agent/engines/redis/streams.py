"""Map the replicas of a Redis primary to members by address, which is the only identity that Redis reports.

Redis shows a numeric address and the replica's own listening port, whatever name the configuration uses.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping

from agent.toolkit.resolver import UnresolvedName, is_address
from checks.network import LAST_KNOWN

LOOKUP_TIMEOUT_S = 0.2
"""The deadline for all lookups together. A hung name service must not delay the poll of a healthy server."""


async def members_at(addresses: Iterable[str], nodes: Mapping[tuple[str, int], str]) -> dict[str, str]:
    """Return the member at each `host:port` in `addresses`, leaving out non-members. `nodes` maps addresses to members."""
    members = {address: nodes.get(_split_address(address)) for address in addresses}
    if None in members.values():
        by_ip = await _members_by_ip(nodes)
        members = {address: name or by_ip.get(_split_address(address)) for address, name in members.items()}
    return {address: name for address, name in members.items() if name is not None}


def unexpected_replicas(addresses: Iterable[str], members: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses that are not members, for display. A client that only fetches a snapshot, such as a backup, has port 0."""
    return tuple(sorted(address.removesuffix(":0") for address in addresses if address not in members))


def _split_address(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


async def _members_by_ip(nodes: Mapping[tuple[str, int], str]) -> dict[tuple[str, int], str]:
    """Return `nodes` keyed by IP address, for the host names that resolve now or did before."""
    by_ip: dict[tuple[str, int], str] = {}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LOOKUP_TIMEOUT_S):
            for (host, port), name in nodes.items():
                if not is_address(host):
                    with contextlib.suppress(UnresolvedName):
                        by_ip |= {(ip, port): name for ip in await LAST_KNOWN.resolve(host)}
    return by_ip
