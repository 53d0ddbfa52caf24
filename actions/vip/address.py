"""A virtual IP address (IPv4 or IPv6, with its prefix) on an interface of the leader's host, managed through netlink.

An address on two hosts is worse than on none, because packets may reach either. It is therefore assigned only if no other host on the link
answers for it. It has a lifetime, so the kernel removes it if it is not renewed; that is a fallback in whole seconds, and the exact cut-off
is done by fencing. Removing it covers every interface, including one where it was added manually.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncIterator
from dataclasses import dataclass

from actions.base import ActionError, ActionTooLate, Guard, Lifetime
from actions.vip.link import Link, announce, probe_for_conflict
from actions.vip.netlink import Interface, InterfaceAddress, Netlink, open_netlink
from actions.vip.packets import mac_text

MIN_LIFETIME_S = 1
"""The kernel counts in whole seconds, and rejects 0."""


@dataclass(frozen=True, slots=True)
class Vip:
    """The address and its interface. If `interface` is None, the one with an address in the same network is chosen at run time."""

    address: Interface
    interface: str | None = None
    label: str | None = None
    """Shown beside an IPv4 address by `ip addr`."""

    @property
    def text(self) -> str:
        """The address without its prefix."""
        return str(self.address.ip)


def address_lifetime_s(remaining_s: float | None) -> int | None:
    """Return the address lifetime for the remaining time of a lease, or None for a permanent address.

    It is rounded up, to at least 1 s. Rounded down, a lease of 2 s would give 1 s, and a late but valid renewal would find the address
    gone. The address can therefore outlive the lease by up to a second plus the kernel's delay, so its expiry is a cleanup and not a fence.
    """
    return None if remaining_s is None else max(MIN_LIFETIME_S, math.ceil(remaining_s))


class NetlinkVip:
    """Manages one VIP through netlink. `conflicting_mac` is the other host that answered the last probe, which its routes need."""

    def __init__(self, vip: Vip) -> None:
        self.vip = vip
        self.name = f"vip {vip.text}"
        self.address = str(vip.address)
        self.conflicting_mac: str | None = None

    async def is_present(self) -> bool:
        """Return whether the address is assigned to this host, on any interface and with any prefix. Raises ActionError."""
        async with open_netlink() as netlink:
            return bool(_matching(self.vip, await netlink.addresses()))

    async def probe_conflict(self) -> str | None:
        """Return the MAC address of another host that answers for the address, or None. Takes about 80 ms. Raises ActionError."""
        async with open_netlink() as netlink:
            link = await _find_link(self.vip, netlink)
        mac = await probe_for_conflict(link, self.vip.address.ip)
        self.conflicting_mac = None if mac is None else mac_text(mac)
        return self.conflicting_mac

    async def renew(self, lifetime: Lifetime) -> bool:
        """Renew the address's lifetime. Return False, and change nothing, if it is not assigned here. Raises ActionError."""
        async with open_netlink() as netlink:
            link = await _find_link(self.vip, netlink)
            addresses = await netlink.addresses()
            if not any(assigned.index == link.index and assigned.interface == self.vip.address for assigned in addresses):
                return False
            async with _remove_if_late(self.vip, netlink, lifetime):
                await netlink.put_address(
                    link.index,
                    self.vip.address,
                    address_lifetime_s(lifetime()),
                    has_prefix_route=_has_prefix_route(self.vip, link, addresses),
                )
            return True

    async def announce(self) -> None:
        """Announce the assigned address on its link. Raises ActionError."""
        async with open_netlink() as netlink:
            link = await _find_link(self.vip, netlink)
        announce(link, self.vip.address.ip)

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        """Assign the address and announce it. The caller has just verified that no other host answers for it.

        Raises ActionTooLate if the permission has expired in the meantime.
        """
        guard.permit()
        async with open_netlink() as netlink:
            link = await _find_link(self.vip, netlink)
        guard.permit()
        async with open_netlink() as netlink:
            has_prefix_route = _has_prefix_route(self.vip, link, await netlink.addresses())
            async with _remove_if_late(self.vip, netlink, lifetime):
                await netlink.put_address(
                    link.index, self.vip.address, address_lifetime_s(lifetime()), has_prefix_route=has_prefix_route, label=self.vip.label
                )
        announce(link, self.vip.address.ip)

    async def remove(self) -> None:
        """Remove the address from every interface of this host. This needs no permission, because it is always safe."""
        async with open_netlink() as netlink:
            await _remove_all(self.vip, netlink)


# ------------------------------------------------------------------ helpers


@contextlib.asynccontextmanager
async def _remove_if_late(vip: Vip, netlink: Netlink, lifetime: Lifetime) -> AsyncIterator[None]:
    """Check the deadline again after the enclosed change, and remove the address immediately if it was assigned too late."""
    yield
    try:
        lifetime()
    except ActionTooLate:
        await _remove_all(vip, netlink)
        raise


async def _remove_all(vip: Vip, netlink: Netlink) -> None:
    for assigned in _matching(vip, await netlink.addresses()):
        await netlink.remove_address(assigned)


def _matching(vip: Vip, addresses: tuple[InterfaceAddress, ...]) -> list[InterfaceAddress]:
    return [assigned for assigned in addresses if assigned.interface.ip == vip.address.ip]


def _has_prefix_route(vip: Vip, link: Link, addresses: tuple[InterfaceAddress, ...]) -> bool:
    """Return whether another address on the interface already provides the route to the VIP's network."""
    others = (assigned.interface for assigned in addresses if assigned.index == link.index and assigned.interface.ip != vip.address.ip)
    return any(interface.network == vip.address.network for interface in others)


async def _find_link(vip: Vip, netlink: Netlink) -> Link:
    """Return the interface for the address. Raises ActionError if there is none."""
    links = await netlink.links()
    if vip.interface is not None:
        named = next((link for link in links if link.name == vip.interface), None)
        if named is None:
            raise ActionError(f"cannot assign {vip.text}: this host has no interface {vip.interface}")
        return named
    addresses = await netlink.addresses()
    same_network = [
        assigned for assigned in addresses if assigned.interface.ip != vip.address.ip and vip.address.ip in assigned.interface.network
    ]
    closest = max(same_network, key=lambda assigned: assigned.interface.network.prefixlen, default=None)
    chosen = None if closest is None else next((link for link in links if link.index == closest.index), None)
    if chosen is None:
        raise ActionError(f"cannot assign {vip.text}: no interface of this host has an address in {vip.address.network}. Set `interface`")
    return chosen
