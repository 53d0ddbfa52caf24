"""Read, add (with a lifetime) and remove this host's addresses and a VIP's routes, through rtnetlink (pyroute2).

pyroute2 costs 10 MB and 0.2 s to import, so this module is imported only on a node that manages a VIP.

These pitfalls were all reproduced. Adding an IPv6 address with a lifetime gives that lifetime to the host's own route for the same prefix,
which then disappears with the VIP, so the VIP adds no prefix route if the host has one. `replace` adds a missing address, for both IPv4 and
IPv6, so a renewal checks first. IPv6 duplicate address detection makes an address unusable for a second or two; quorate has already probed,
so it is disabled.

A route is removed with its preferred source only in IPv4's main table. In any other table it stays, and an IPv6 route loses its source and
stays too. The code that added a route therefore removes it. An IPv6 route also gets a lifetime, after which the kernel removes it within
half a minute.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, IPv6Address, IPv6Interface, IPv6Network, ip_address, ip_interface, ip_network
from pathlib import Path
from socket import AF_INET, AF_INET6, if_indextoname

from pyroute2 import AsyncIPRoute, NetlinkError

from actions.base import ActionError, ActionTimeout
from actions.vip.link import Link

TIMEOUT_S = 0.5
"""A netlink request takes less than a millisecond, unless the kernel is removing network namespaces, as when containers exit.

All requests then wait, and the leader retries at its next poll.
"""
FOREVER_S = 0xFFFFFFFF

_ETHERNET = 1
_NODAD = 0x02
_NO_PREFIX_ROUTE = 0x200
_NO_SUCH_ADDRESS = 99
_NO_SUCH_ROUTE = 3
_EXISTS = 17
_ROUTE_PROTOCOL = 81
"""The protocol number of quorate's routes (`ip route show proto 81`). Other routes are never touched."""
_MAC_LENGTH = 6

Interface = IPv4Interface | IPv6Interface


@dataclass(frozen=True, slots=True)
class InterfaceAddress:
    """An address on an interface. `valid_s` is its remaining lifetime, or None if it is permanent."""

    index: int
    interface: Interface
    valid_s: int | None


@dataclass(frozen=True, slots=True)
class Route:
    """A route that quorate adds with a VIP. `source` is its preferred source address, or None if it has lost it."""

    index: int
    to: IPv4Network | IPv6Network
    via: IPv4Address | IPv6Address
    source: IPv4Address | IPv6Address | None
    table: int
    metric: int


def _enable_promote_secondaries(index: int) -> None:
    """Enable promote_secondaries. Otherwise, removing an address also removes later ones in its network, such as another group's VIP."""
    with contextlib.suppress(OSError):  # If the interface is gone or this is not permitted, the other group's agent restores its own VIP.
        sysctl = Path(f"/proc/sys/net/ipv4/conf/{if_indextoname(index)}/promote_secondaries")
        if sysctl.read_text(encoding="ascii").strip() == "0":
            sysctl.write_text("1", encoding="ascii")


class Netlink:
    """An open netlink connection for one short task, created by `open_netlink`. All methods raise ActionError."""

    def __init__(self, route: AsyncIPRoute) -> None:
        self._route = route

    async def links(self) -> tuple[Link, ...]:
        """Return all interfaces, those that are up first."""
        messages = [message async for message in await self._route.link("dump")]
        messages.sort(key=lambda message: message["state"] != "up")
        macs = {message["index"]: _parse_mac(message) for message in messages}
        local_macs = frozenset(mac for mac in macs.values() if mac is not None)
        return tuple(Link(message["index"], message.get_attr("IFLA_IFNAME"), macs[message["index"]], local_macs) for message in messages)

    async def addresses(self) -> tuple[InterfaceAddress, ...]:
        """Return all addresses of all interfaces."""
        return tuple([_parse_address(message) async for message in await self._route.addr("dump")])

    async def put_address(
        self, index: int, interface: Interface, valid_s: int | None, *, has_prefix_route: bool, label: str | None = None
    ) -> None:
        """Add the address, or renew its lifetime. `has_prefix_route` means that the host already has a route to its network.

        The address is deprecated from the start, so that outgoing connections use the host's own address. An existing address keeps its
        label.
        """
        label_attribute = {"label": label} if label is not None and interface.version == 4 else {}
        flags = (_NODAD | (_NO_PREFIX_ROUTE if has_prefix_route else 0)) if interface.version == 6 else 0
        lifetime_s = FOREVER_S if valid_s is None else valid_s
        if interface.version == 4:
            _enable_promote_secondaries(index)
        await self._route.addr(
            "replace",
            index=index,
            address=str(interface.ip),
            prefixlen=interface.network.prefixlen,
            flags=flags,
            preferred_lft=0,
            valid_lft=lifetime_s,
            **label_attribute,
        )

    async def remove_address(self, assigned: InterfaceAddress) -> None:
        """Remove the address. It is not an error if it is already gone."""
        try:
            await self._route.addr(
                "del", index=assigned.index, address=str(assigned.interface.ip), prefixlen=assigned.interface.network.prefixlen
            )
        except NetlinkError as error:
            if error.code != _NO_SUCH_ADDRESS:
                raise

    async def routes(self, version: int, table: int) -> tuple[Route, ...]:
        """Return quorate's routes in one table. The kernel filters them, because a table may be large."""
        messages = await self._route.route("dump", family=_FAMILIES[version], table=table, proto=_ROUTE_PROTOCOL)
        return tuple([_parse_route(message) async for message in messages])

    async def put_route(self, route: Route, valid_s: int | None, *, is_new: bool) -> None:
        """Add the route if `is_new`, and otherwise renew its lifetime (IPv6). Raises ActionError instead of replacing a foreign route."""
        expiry = {"expires": struct.pack("=I", valid_s)} if valid_s is not None and route.to.version == 6 else {}
        try:
            await self._route.route(
                "add" if is_new else "replace", prefsrc=str(route.source), oif=route.index, **_route_key(route), **expiry
            )
        except NetlinkError as error:
            if error.code != _EXISTS:
                raise
            raise ActionError(
                f"table {route.table} already has another route to {route.to}. Give this route a different `metric`"
            ) from None

    async def remove_route(self, route: Route) -> None:
        """Remove the route. It is not an error if it is already gone."""
        try:
            await self._route.route("del", **_route_key(route))
        except NetlinkError as error:
            if error.code != _NO_SUCH_ROUTE:
                raise


@contextlib.asynccontextmanager
async def open_netlink() -> AsyncIterator[Netlink]:
    """Open a netlink connection for at most TIMEOUT_S. Kernel errors are raised as ActionError."""
    try:
        async with asyncio.timeout(TIMEOUT_S), AsyncIPRoute(strict_check=True) as route:
            yield Netlink(route)
    except TimeoutError:
        raise ActionTimeout(f"the kernel did not reply to a netlink request within {TIMEOUT_S:g} s") from None
    except NetlinkError as error:
        hint = " (CAP_NET_ADMIN is required)" if error.code == 1 else ""
        raise ActionError(f"the kernel rejected the netlink request: {error.args[1]}{hint}") from None
    except OSError as error:
        raise ActionError(f"cannot query the kernel for addresses: {error.strerror or error}") from None


_FAMILIES = {4: AF_INET, 6: AF_INET6}
_UNSPECIFIED = {4: ip_address(0), 6: IPv6Address(0)}


def _route_key(route: Route) -> dict[str, object]:
    """Return the attributes by which the kernel identifies a route."""
    priority = {"priority": route.metric} if route.metric else {}
    to = str(route.to)
    family = _FAMILIES[route.to.version]
    return {"family": family, "dst": to, "gateway": str(route.via), "table": route.table, "proto": _ROUTE_PROTOCOL, **priority}


def _parse_route(message: dict[str, object]) -> Route:
    """Parse a route message. One without a destination is a default route."""
    attribute = message.get_attr  # type: ignore[attr-defined]  # a pyroute2 message is a dict with additional methods
    version = 4 if message["family"] == AF_INET else 6
    to = ip_network(f"{attribute('RTA_DST') or _UNSPECIFIED[version]}/{message['dst_len']}")
    source = attribute("RTA_PREFSRC")
    via = attribute("RTA_GATEWAY")
    return Route(
        index=attribute("RTA_OIF"),
        to=to,
        via=ip_address(via),
        source=None if source is None else ip_address(source),
        table=attribute("RTA_TABLE"),
        metric=attribute("RTA_PRIORITY") or 0,
    )


def _parse_mac(message: dict[str, object]) -> bytes | None:
    """Return the MAC address of an Ethernet interface, or None for loopback and tunnels."""
    text = message.get_attr("IFLA_ADDRESS")  # type: ignore[attr-defined]  # a pyroute2 message is a dict with additional methods
    if message["ifi_type"] != _ETHERNET or not isinstance(text, str):
        return None
    mac = bytes.fromhex(text.replace(":", ""))
    return mac if len(mac) == _MAC_LENGTH else None


def _parse_address(message: dict[str, object]) -> InterfaceAddress:
    attribute = message.get_attr  # type: ignore[attr-defined]  # as in _parse_mac
    address = attribute("IFA_LOCAL") or attribute("IFA_ADDRESS")
    cache = attribute("IFA_CACHEINFO")
    valid_s = FOREVER_S if cache is None else cache["ifa_valid"]
    index = message["index"]
    assert isinstance(index, int)
    return InterfaceAddress(index, ip_interface(f"{address}/{message['prefixlen']}"), None if valid_s == FOREVER_S else valid_s)
