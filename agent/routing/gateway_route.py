"""Routes that are added and removed with a netlink VIP.

Imported only if one is configured, because it needs pyroute2. Each address is handled separately: one command assigns or removes all of
them, and an address conflict on one does not delay the others.
"""

from __future__ import annotations

from ipaddress import ip_address, ip_network

from actions.base import ActionError, ActionTooLate, Guard, Lifetime
from actions.vip.address import NetlinkVip, address_lifetime_s
from actions.vip.interfaces import assignments_of
from actions.vip.netlink import Netlink, Route, open_netlink
from actions.vip.options import DEFAULT_ROUTE, MAIN_TABLE, GatewayOptions

_DEFAULT_NETWORK = {4: "0.0.0.0/0", 6: "::/0"}
_DEFAULT_METRIC = {4: 0, 6: 1024}
"""The metric that the kernel substitutes for 0."""


class GatewayRoute:
    """A route whose source address is a VIP.

    The kernel does not always remove it with the address (actions/vip/netlink.py), so it is checked, repaired and removed like the address.
    """

    address = None

    def __init__(self, options: GatewayOptions, source_vip: NetlinkVip) -> None:
        self._via = ip_address(options.via)
        self._to = ip_network(_DEFAULT_NETWORK[options.version] if options.to == DEFAULT_ROUTE else options.to)
        self._table = options.table
        self._metric = options.metric or _DEFAULT_METRIC[options.version]
        self._source_vip = source_vip
        self._source = source_vip.vip.address.ip
        table = f" table {options.table}" if options.table != MAIN_TABLE else ""
        self.name = f"route {options.to} via {options.via}{table}{f' metric {options.metric}' if options.metric else ''}"

    async def is_present(self) -> bool:
        async with open_netlink() as netlink:
            installed = await self._find_installed(netlink)
        if installed is not None and installed.source != self._source:
            raise ActionError(f"{self.name} exists, but its source is no longer {self._source}")
        return installed is not None

    async def probe_conflict(self) -> str | None:
        """Return the other host that has the source address, if any. The route cannot be added without that address."""
        return None if await self._source_vip.is_present() else self._source_vip.conflicting_mac

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        async with open_netlink() as netlink:
            index = next((assigned.index for assigned in assignments_of(self._source)), None)
            if index is None:
                raise ActionError(f"cannot add {self.name} until {self._source} is assigned to this host")
            is_new = await self._find_installed(netlink) is None
            route = Route(index, self._to, self._via, self._source, self._table, self._metric)
            await self._put(netlink, route, lifetime, is_new=is_new)

    async def renew(self, lifetime: Lifetime) -> bool:
        """Extend the route's lifetime. Only IPv6 routes expire; a missing IPv4 route is found by the next poll."""
        if self._to.version == 4:
            return True
        async with open_netlink() as netlink:
            installed = await self._find_installed(netlink)
            if installed is None or installed.source != self._source:
                return False
            await self._put(netlink, installed, lifetime, is_new=False)
        return True

    async def remove(self) -> None:
        async with open_netlink() as netlink:
            installed = await self._find_installed(netlink)
            if installed is not None:
                await netlink.remove_route(installed)

    async def announce(self) -> None:
        """Do nothing, because a route needs no announcement."""

    async def _put(self, netlink: Netlink, route: Route, lifetime: Lifetime, *, is_new: bool) -> None:
        """Add or replace the route. As for the address, the lease is checked before and after the change."""
        await netlink.put_route(route, address_lifetime_s(lifetime()), is_new=is_new)
        try:
            lifetime()
        except ActionTooLate:
            await netlink.remove_route(route)
            raise

    async def _find_installed(self, netlink: Netlink) -> Route | None:
        """Return the installed route with this destination, gateway and metric, regardless of its source address."""
        key = (self._to, self._via, self._metric)
        return next(
            (route for route in await netlink.routes(self._to.version, self._table) if (route.to, route.via, route.metric) == key), None
        )
