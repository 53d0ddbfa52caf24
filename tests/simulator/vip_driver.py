"""The simulated way in which an agent assigns and removes the VIP."""

import asyncio

from actions.base import Guard, Lifetime
from tests.simulator.cluster import Cluster
from tests.simulator.host import Host
from tests.simulator.invariants import Invariants


class SimulatedVipDriver:
    """The `agent.routing.vips.VipDriver` of one agent process."""

    name = "vip 192.0.2.100"
    address = "192.0.2.100/24"

    def __init__(self, cluster: Cluster, invariants: Invariants, host: Host) -> None:
        self._cluster = cluster
        self._invariants = invariants
        self._host = host
        self._vip = host.vip

    async def is_present(self) -> bool:
        return self._vip.is_assigned

    async def probe_conflict(self) -> str | None:
        """Return the name of another host that answers for the VIP, or None. Only hosts that are reachable in both directions count."""
        await asyncio.sleep(0.08)
        for other in self._cluster.hosts.values():
            is_linked = self._cluster.network.are_linked(self._host.name, other.name)
            if other is not self._host and other.vip.is_assigned and is_linked:
                return other.name
        return None

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        self._vip.assign(lifetime())
        self._invariants.on_vip_assigned(self._host)
        guard.permit()

    async def renew(self, lifetime: Lifetime) -> bool:
        if not self._vip.is_assigned:
            return False
        self._vip.assign(lifetime())
        return True

    async def remove(self) -> None:
        await asyncio.sleep(0.003)
        self._vip.remove()

    async def announce(self) -> None:
        """Do nothing, because ARP caches are not simulated."""
