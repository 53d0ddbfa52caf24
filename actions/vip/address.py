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
from actions.vip.link import Link, announce, rival_of
from actions.vip.netlink import Interface, InterfaceAddress, Netlink, conversation
from actions.vip.packets import mac_text

SHORTEST_S = 1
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


def valid_s(left_s: float | None) -> int | None:
    """Return the address lifetime for the remaining time of a lease, or None for a permanent address.

    It is rounded up, to at least 1 s. Rounded down, a lease of 2 s would give 1 s, and a late but valid renewal would find the address
    gone. The address can therefore outlive the lease by up to a second plus the kernel's delay, so its expiry is a cleanup and not a fence.
    """
    return None if left_s is None else max(SHORTEST_S, math.ceil(left_s))


class NetlinkVip:
    """Manages one VIP through netlink. `conflicting_mac` is the other host that answered the last probe, which its routes need."""

    def __init__(self, vip: Vip) -> None:
        self.vip = vip
        self.name = f"vip {vip.text}"
        self.address = str(vip.address)
        self.answered: str | None = None

    async def points_here(self) -> bool:
        """Return whether the address is assigned to this host, on any interface and with any prefix. Raises ActionError."""
        async with conversation() as kernel:
            return bool(_of(self.vip, await kernel.standings()))

    async def rival(self) -> str | None:
        """Return the MAC address of another host that answers for the address, or None. Takes about 80 ms. Raises ActionError."""
        async with conversation() as kernel:
            link = await _link(self.vip, kernel)
        mac = await rival_of(link, self.vip.address.ip)
        self.answered = None if mac is None else mac_text(mac)
        return self.answered

    async def renew(self, lifetime: Lifetime) -> bool:
        """Renew the address's lifetime. Return False, and change nothing, if it is not assigned here. Raises ActionError."""
        async with conversation() as kernel:
            link = await _link(self.vip, kernel)
            standings = await kernel.standings()
            if not any(standing.index == link.index and standing.interface == self.vip.address for standing in standings):
                return False
            async with _in_time(self.vip, kernel, lifetime):
                await kernel.put(link.index, self.vip.address, valid_s(lifetime()), covered=_is_covered(self.vip, link, standings))
            return True

    async def announce(self) -> None:
        """Announce the assigned address on its link. Raises ActionError."""
        async with conversation() as kernel:
            link = await _link(self.vip, kernel)
        announce(link, self.vip.address.ip)

    async def raise_here(self, guard: Guard, lifetime: Lifetime) -> None:
        """Assign the address and announce it. The caller has just verified that no other host answers for it.

        Raises ActionTooLate if the permission has expired in the meantime.
        """
        guard.permit()
        async with conversation() as kernel:
            link = await _link(self.vip, kernel)
        guard.permit()
        async with conversation() as kernel:
            covered = _is_covered(self.vip, link, await kernel.standings())
            async with _in_time(self.vip, kernel, lifetime):
                await kernel.put(link.index, self.vip.address, valid_s(lifetime()), covered=covered, label=self.vip.label)
        announce(link, self.vip.address.ip)

    async def drop(self) -> None:
        """Remove the address from every interface of this host. This needs no permission, because it is always safe."""
        async with conversation() as kernel:
            await _remove_all(self.vip, kernel)


# ------------------------------------------------------------------ helpers


@contextlib.asynccontextmanager
async def _in_time(vip: Vip, kernel: Netlink, lifetime: Lifetime) -> AsyncIterator[None]:
    """Check the deadline again after the enclosed change, and remove the address immediately if it was assigned too late."""
    yield
    try:
        lifetime()
    except ActionTooLate:
        await _remove_all(vip, kernel)
        raise


async def _remove_all(vip: Vip, kernel: Netlink) -> None:
    for standing in _of(vip, await kernel.standings()):
        await kernel.remove(standing)


def _of(vip: Vip, standings: tuple[InterfaceAddress, ...]) -> list[InterfaceAddress]:
    return [standing for standing in standings if standing.interface.ip == vip.address.ip]


def _is_covered(vip: Vip, link: Link, standings: tuple[InterfaceAddress, ...]) -> bool:
    """Return whether another address on the interface already provides the route to the VIP's network."""
    others = (standing.interface for standing in standings if standing.index == link.index and standing.interface.ip != vip.address.ip)
    return any(interface.network == vip.address.network for interface in others)


async def _link(vip: Vip, kernel: Netlink) -> Link:
    """Return the interface for the address. Raises ActionError if there is none."""
    links = await kernel.links()
    if vip.interface is not None:
        named = next((link for link in links if link.name == vip.interface), None)
        if named is None:
            raise ActionError(f"cannot assign {vip.text}: this host has no interface {vip.interface}")
        return named
    standings = await kernel.standings()
    own = [s for s in standings if s.interface.ip != vip.address.ip and vip.address.ip in s.interface.network]
    near = max(own, key=lambda standing: standing.interface.network.prefixlen, default=None)
    found = None if near is None else next((link for link in links if link.index == near.index), None)
    if found is None:
        raise ActionError(f"cannot assign {vip.text}: no interface of this host has an address in {vip.address.network}. Set `interface`")
    return found
