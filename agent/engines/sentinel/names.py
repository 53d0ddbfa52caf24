"""Map the addresses that a Sentinel reports to members. It may use the configured host name at first and an IP address after a failover."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import replace

from agent.configuration.address import host_and_port
from agent.toolkit.resolver import FallbackResolver, UnresolvedName
from checks.sentinel.facts import SentinelFacts

LOOKUP_TIMEOUT_S = 0.3
"""The deadline for all names in one reply. An unavailable name service must not make a Sentinel look unreachable."""


class MemberNames:
    """Translates addresses to the form in which the configuration lists the members."""

    def __init__(self, members: Iterable[str], resolver: FallbackResolver | None = None) -> None:
        self._members = {address: host_and_port(address) for address in members}
        self._resolver = resolver or FallbackResolver(timeout_s=LOOKUP_TIMEOUT_S / 3)

    async def normalise_facts(self, facts: SentinelFacts) -> SentinelFacts:
        """Return the same facts with the members' addresses as written in the configuration."""
        reported = {facts.master, *(instance.address for instance in facts.instances)}
        normalised = dict(zip(reported, await asyncio.gather(*map(self.normalise, reported)), strict=True))
        instances = tuple(replace(instance, address=normalised[instance.address]) for instance in facts.instances)
        return replace(facts, master=normalised[facts.master], instances=instances)

    async def normalise(self, address: str) -> str:
        """Return the configured address that resolves to the same host and port, or `address` if there is none or the lookup fails."""
        if address in self._members:
            return address
        with contextlib.suppress(TimeoutError, ValueError):
            async with asyncio.timeout(LOOKUP_TIMEOUT_S):
                host, port = host_and_port(address)
                same_port = {member: name for member, (name, member_port) in self._members.items() if member_port == port}
                reported_ips, *member_ips = await asyncio.gather(
                    *map(self._resolve, (host, *same_port.values()))
                )  # a failing lookup is slow
                return next((member for member, ips in zip(same_port, member_ips, strict=True) if reported_ips & ips), address)
        return address

    async def _resolve(self, host: str) -> frozenset[str]:
        try:
            return frozenset(await self._resolver.resolve(host))
        except UnresolvedName:
            return frozenset()
