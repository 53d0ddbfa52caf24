"""Routes that are added and removed with a netlink VIP.

Imported only if one is configured, because it needs pyroute2. Each address is handled separately: one command assigns or removes all of
them, and an address conflict on one does not delay the others.
"""

from __future__ import annotations

from ipaddress import ip_address, ip_network

from actions.base import ActionError, ActionTooLate, Guard, Lifetime
from actions.vip.address import NetlinkVip, valid_s
from actions.vip.netlink import Netlink, Route, conversation
from actions.vip.options import DEFAULT_ROUTE, MAIN_TABLE, GatewayOptions

_EVERYWHERE = {4: "0.0.0.0/0", 6: "::/0"}
_DEFAULT_METRIC = {4: 0, 6: 1024}
"""The metric that the kernel substitutes for 0."""


class GatewayRoute:
    """A route whose source address is a VIP.

    The kernel does not always remove it with the address (actions/vip/netlink.py), so it is checked, repaired and removed like the address.
    """

    address = None

    def __init__(self, options: GatewayOptions, carrier: NetlinkVip) -> None:
        self._via = ip_address(options.via)
        self._to = ip_network(_EVERYWHERE[options.version] if options.to == DEFAULT_ROUTE else options.to)
        self._table = options.table
        self._metric = options.metric or _DEFAULT_METRIC[options.version]
        self._carrier = carrier
        self._source = carrier.vip.address.ip
        table = f" table {options.table}" if options.table != MAIN_TABLE else ""
        self.name = f"route {options.to} via {options.via}{table}{f' metric {options.metric}' if options.metric else ''}"

    async def points_here(self) -> bool:
        async with conversation() as kernel:
            held = await self._held(kernel)
        if held is not None and held.source != self._source:
            raise ActionError(f"{self.name} exists, but its source is no longer {self._source}")
        return held is not None

    async def rival(self) -> str | None:
        """Return the other host that has the source address, if any. The route cannot be added without that address."""
        return None if await self._carrier.points_here() else self._carrier.answered

    async def raise_here(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        async with conversation() as kernel:
            index = next((standing.index for standing in await kernel.standings() if standing.interface.ip == self._source), None)
            if index is None:
                raise ActionError(f"cannot add {self.name} until {self._source} is assigned to this host")
            anew = await self._held(kernel) is None
            wanted = Route(index, self._to, self._via, self._source, self._table, self._metric)
            await self._put(kernel, wanted, lifetime, anew=anew)

    async def renew(self, lifetime: Lifetime) -> bool:
        """Extend the route's lifetime. Only IPv6 routes expire; a missing IPv4 route is found by the next poll."""
        if self._to.version == 4:
            return True
        async with conversation() as kernel:
            held = await self._held(kernel)
            if held is None or held.source != self._source:
                return False
            await self._put(kernel, held, lifetime, anew=False)
        return True

    async def drop(self) -> None:
        async with conversation() as kernel:
            held = await self._held(kernel)
            if held is not None:
                await kernel.remove_route(held)

    async def announce(self) -> None:
        """Do nothing, because a route needs no announcement."""

    async def _put(self, kernel: Netlink, route: Route, lifetime: Lifetime, *, anew: bool) -> None:
        """Add or replace the route. As for the address, the lease is checked before and after the change."""
        await kernel.put_route(route, valid_s(lifetime()), anew=anew)
        try:
            lifetime()
        except ActionTooLate:
            await kernel.remove_route(route)
            raise

    async def _held(self, kernel: Netlink) -> Route | None:
        """Return the installed route with this destination, gateway and metric, regardless of its source address."""
        key = (self._to, self._via, self._metric)
        return next((each for each in await kernel.routes(self._to.version, self._table) if (each.to, each.via, each.metric) == key), None)
