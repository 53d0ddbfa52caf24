"""Check that a TCP port accepts connections. The check connects and disconnects without sending data, at both levels."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import ClassVar

from agent.toolkit.connections import first_reachable
from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.network import RESOLVER, HostPort, Progress, Reason, Resolver, TargetCheck, split_address


class TcpOptions(CheckOptions):
    """Options of `type: tcp`."""

    address: HostPort
    """HOST:PORT."""


@dataclass(frozen=True, slots=True)
class TcpFacts(Facts):
    """The resolved address that accepted the connection."""

    address: str


class TcpCheck(TargetCheck[TcpOptions]):
    """Probes one TCP port."""

    kind: ClassVar[str] = "tcp"
    options_model: ClassVar[type[CheckOptions]] = TcpOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS, Level.READINESS})
    asks: ClassVar[str] = "a TCP port: whether it accepts connections"

    def __init__(self, level: Level, options: TcpOptions) -> None:
        super().__init__(level, options, options.address)

    async def _probe_target(self, progress: Progress) -> Result:
        """Connect once. If the host has several addresses, one that accepts the connection is enough."""
        address = await try_connect(*split_address(self.options.address), progress.timeout_s, progress)
        return Result(Status.HEALTHY, f"{self.options.address} accepts connections", facts=TcpFacts(address=address))


async def try_connect(host: str, port: int, timeout_s: float, progress: Progress, resolver: Resolver = RESOLVER) -> str:
    """Connect and disconnect, and return the host's address that accepted the connection. Each address gets a share of the time.

    Raises ProbeFailed if the name cannot be resolved, and otherwise the last address's OSError. The caller enforces the deadline.
    """
    progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
    addresses = await resolver.resolve(host)

    async def connect(address: str) -> str:
        progress.enter(f"connecting to {address} port {port}")
        transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, address, port)
        transport.abort()
        return address

    return await first_reachable(addresses, connect, timeout_s=timeout_s - progress.elapsed_s, log=progress.log.add)
