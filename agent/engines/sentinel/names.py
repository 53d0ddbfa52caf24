"""Map the addresses that a Sentinel reports to members. It may use the configured host name at first and an IP address after a failover."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import replace

from agent.configuration.address import host_and_port
from agent.toolkit.names import LastKnown, UnresolvedName
from checks.sentinel.facts import SentinelFacts

PATIENCE_S = 0.3
"""The deadline for all names in one reply. An unavailable name service must not make a Sentinel look unreachable."""


class MemberNames:
    """Translates addresses to the form in which the configuration lists the members."""

    def __init__(self, members: Iterable[str], resolver: LastKnown | None = None) -> None:
        self._members = {address: host_and_port(address) for address in members}
        self._resolver = resolver or LastKnown(patience_s=PATIENCE_S / 3)

    async def as_listed(self, facts: SentinelFacts) -> SentinelFacts:
        """Return the same facts with the members' addresses as written in the configuration."""
        said = {facts.master, *(each.address for each in facts.instances)}
        listed = dict(zip(said, await asyncio.gather(*map(self.listed, said)), strict=True))
        instances = tuple(replace(each, address=listed[each.address]) for each in facts.instances)
        return replace(facts, master=listed[facts.master], instances=instances)

    async def listed(self, address: str) -> str:
        """Return the configured address that resolves to the same host and port, or `address` if there is none or the lookup fails."""
        if address in self._members:
            return address
        with contextlib.suppress(TimeoutError, ValueError):
            async with asyncio.timeout(PATIENCE_S):
                host, port = host_and_port(address)
                near = {member: name for member, (name, number) in self._members.items() if number == port}
                meant, *theirs = await asyncio.gather(*map(self._addresses, (host, *near.values())))  # a failing lookup is slow
                return next((member for member, found in zip(near, theirs, strict=True) if meant & found), address)
        return address

    async def _addresses(self, host: str) -> frozenset[str]:
        try:
            return frozenset(await self._resolver.resolve(host))
        except UnresolvedName:
            return frozenset()
