"""Whether this host could serve a VIP: the state of its link, and the addresses that a service listens on.

All functions but `is_still_running` block, and raise OSError.
"""

from __future__ import annotations

import fcntl
import socket
import struct
from ipaddress import IPv4Address, IPv6Address, ip_address

from actions.netlink_messages import split_attributes
from actions.vip.interfaces import Address, Link
from actions.vip.kernel_requests import NETLINK_SOCK_DIAG, TCPDIAG_GETSOCK, dump

_IFF_RUNNING = 0x40
_SIOCGIFFLAGS = 0x8913
_FLAGS_REQUEST = struct.Struct("=16sH22x")
_LISTEN_STATE = 1 << 10
_SOCKET_HEADER_BYTES = 72
_INET_DIAG_SKV6ONLY = 11


def is_still_running(link: Link) -> bool:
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
