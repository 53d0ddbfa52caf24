"""Whether this host could serve a VIP: the state of its link, and the addresses that a service listens on.

The kernel is queried through netlink, because /sys may belong to another network namespace. All functions but `is_still_running` block,
and raise OSError.
"""

from __future__ import annotations

import errno
import fcntl
import socket
import struct
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address

from actions.netlink_messages import pack_attribute, split_attributes
from actions.vip.kernel_requests import NETLINK_SOCK_DIAG, TCPDIAG_GETSOCK, dump, get

Address = IPv4Address | IPv6Address

_RTM_GETLINK = 18
_RTM_GETADDR = 22
_LINK_HEADER = struct.Struct("=4xiI4x")
_ADDRESS_HEADER = struct.Struct("=BBxxI")
_IFLA_IFNAME = 3
_IFLA_EXT_MASK = 29
_SKIP_STATISTICS = struct.pack("=I", 1 << 3)
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFF_UP = 0x1
_IFF_RUNNING = 0x40
_IFF_LOWER_UP = 0x10000
_SIOCGIFFLAGS = 0x8913
_FLAGS_REQUEST = struct.Struct("=16sH22x")
_LISTEN_STATE = 1 << 10
_SOCKET_HEADER_BYTES = 72
_INET_DIAG_SKV6ONLY = 11


@dataclass(frozen=True, slots=True)
class LinkState:
    """The state of one interface."""

    index: int
    name: str
    is_up: bool
    has_carrier: bool


def link_named(name: str) -> LinkState | None:
    """Return the interface with this name, or None. An alternative name does not count, because no VIP is assigned by it."""
    link = _link(0, pack_attribute(_IFLA_IFNAME, name.encode() + b"\0"))
    return link if link is not None and link.name == name else None


def link_towards(address: Address) -> LinkState | None:
    """Return the interface that has another address in the smallest network that contains `address`, or None."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    matches = []
    for entry in dump(socket.NETLINK_ROUTE, _RTM_GETADDR, _ADDRESS_HEADER.pack(family, 0, 0)):
        entry_family, prefix_length, index = _ADDRESS_HEADER.unpack_from(entry)
        if entry_family != family:  # a kernel without IPv6 lists all other families
            continue
        attributes = dict(split_attributes(entry[_ADDRESS_HEADER.size :]))
        differing_bits = int.from_bytes(attributes.get(_IFA_LOCAL) or attributes[_IFA_ADDRESS]) ^ int(address)
        if 0 < differing_bits.bit_length() <= address.max_prefixlen - prefix_length:
            matches.append((prefix_length, index))
    return _link(max(matches, key=lambda match: match[0])[1], b"") if matches else None


def _link(index: int, name_attribute: bytes) -> LinkState | None:
    request = _LINK_HEADER.pack(index, 0) + name_attribute + pack_attribute(_IFLA_EXT_MASK, _SKIP_STATISTICS)
    try:
        reply = get(socket.NETLINK_ROUTE, _RTM_GETLINK, request)
    except OSError as error:
        if error.errno == errno.ENODEV:
            return None
        raise
    index, flags = _LINK_HEADER.unpack_from(reply)
    name = next(value for kind, value in split_attributes(reply[_LINK_HEADER.size :]) if kind == _IFLA_IFNAME)
    return LinkState(index, name.rstrip(b"\0").decode(errors="replace"), bool(flags & _IFF_UP), bool(flags & _IFF_LOWER_UP))


def is_still_running(link: LinkState) -> bool:
    """Return whether the interface still has its name and works. Unlike a netlink request, this waits for no lock in the kernel.

    The name is verified first, because the kernel would try to load a module for an unknown one.
    """
    try:
        if socket.if_indextoname(link.index) != link.name:
            return False
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
            _, flags = _FLAGS_REQUEST.unpack(fcntl.ioctl(handle, _SIOCGIFFLAGS, _FLAGS_REQUEST.pack(link.name.encode(), 0)))
    except OSError:
        return False
    return bool(flags & _IFF_RUNNING)


def listening_addresses(port: int) -> frozenset[Address]:
    """Return the addresses on which sockets listen at a TCP port. An IPv6 wildcard that also accepts IPv4 yields both wildcards."""
    addresses: set[Address] = set()
    for entry in dump(NETLINK_SOCK_DIAG, TCPDIAG_GETSOCK, struct.pack("=52xII", _LISTEN_STATE, 0)):
        if int.from_bytes(entry[4:6]) != port:
            continue
        address = ip_address(entry[8:12] if entry[0] == socket.AF_INET else entry[8:24])
        if isinstance(address, IPv6Address):
            is_ipv6_only = dict(split_attributes(entry[_SOCKET_HEADER_BYTES:])).get(_INET_DIAG_SKV6ONLY) == b"\x01"
            if address.is_unspecified and not is_ipv6_only:
                addresses.add(IPv4Address(0))
            address = address.ipv4_mapped or address
        addresses.add(address)
    return frozenset(addresses)
