"""Checks whether a VIP is assigned to this host and removes it, with one netlink message each and no network or subprocess.

An address is assigned if the kernel routes it locally. A datagram's source address would not show that: for a secondary address in the
host's own network, as most VIPs are, the source is the primary address.

The address is removed from every interface, because it may have been added to another one than the agent would choose. The kernel's error
for an interface that lacks it is harmless. The socket stays open, so a full file table cannot prevent the removal. Removal needs
CAP_NET_ADMIN; without it the address expires with the lifetime that the agent gave it.
"""

from __future__ import annotations

import errno
import functools
import socket
import struct
from typing import NamedTuple

RTM_DELADDR = 21
RTM_NEWROUTE = 24
RTM_GETROUTE = 26
NLM_F_REQUEST = 1
NLM_F_ACK = 4
NLMSG_ERROR = 2
IFA_ADDRESS = 1
IFA_LOCAL = 2
RTA_DST = 1
RTN_LOCAL = 2
MAX_REPLY_BYTES = 65536
HARMLESS_ERRORS = (0, errno.EADDRNOTAVAIL, errno.ENODEV)
_HEADER = struct.Struct("=IHHII")
_ADDRESS = struct.Struct("=BBBBI")
_ROUTE = struct.Struct("=BBBBBBBBI")
_ATTRIBUTE = struct.Struct("=HH")
_PREFIXES = {socket.AF_INET: 32, socket.AF_INET6: 128}


class Address(NamedTuple):
    """An IP address with its family and prefix length, in the kernel's format."""

    family: int
    packed: bytes
    prefix: int


def parse_address(text: str) -> Address | None:
    """Parse an address such as `192.0.2.100/24` or `2001:db8::64/64`, or return None if it is invalid."""
    host, slash, length = text.partition("/")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        packed = socket.inet_pton(family, host)
    except OSError, ValueError:
        return None
    if not slash or not (length.isascii() and length.isdigit()) or int(length) > _PREFIXES[family]:
        return None
    return Address(family, packed, int(length))


def delete_message(address: Address, interface_index: int, sequence: int) -> bytes:
    """Build the netlink request that removes the address from one interface and asks for an acknowledgement."""
    size = _ATTRIBUTE.size + len(address.packed)
    # For IPv4, send only the local address. With IFA_ADDRESS, the kernel would require the exact prefix with which it was added.
    kinds = (IFA_LOCAL,) if address.family == socket.AF_INET else (IFA_LOCAL, IFA_ADDRESS)
    body = _ADDRESS.pack(address.family, address.prefix, 0, 0, interface_index)
    body += b"".join(_ATTRIBUTE.pack(size, kind) + address.packed for kind in kinds)
    return _HEADER.pack(_HEADER.size + len(body), RTM_DELADDR, NLM_F_REQUEST | NLM_F_ACK, sequence, 0) + body


def route_message(address: Address) -> bytes:
    """Build the netlink request for the kernel's route to the address."""
    size = _ATTRIBUTE.size + len(address.packed)
    body = _ROUTE.pack(address.family, 8 * len(address.packed), 0, 0, 0, 0, 0, 0, 0) + _ATTRIBUTE.pack(size, RTA_DST) + address.packed
    return _HEADER.pack(_HEADER.size + len(body), RTM_GETROUTE, NLM_F_REQUEST, 0, 0) + body


def is_assigned(text: str) -> bool:
    """Return whether an address such as 192.0.2.100/24 is assigned to any interface of this host.

    It never blocks. It raises OSError if the answer cannot be determined.
    """
    address = parse_address(text)
    if address is None:
        return False
    netlink = _netlink_socket()
    netlink.send(route_message(address))
    data = netlink.recv(MAX_REPLY_BYTES)
    _, kind, _, _, _ = _HEADER.unpack_from(data)
    if kind != RTM_NEWROUTE:  # there is no route to it
        return False
    *_, route, _ = _ROUTE.unpack_from(data, _HEADER.size)
    return bool(route == RTN_LOCAL)


def remove_address(text: str) -> str:
    """Remove the address from every interface, without blocking. Return an error message, or an empty string if it is gone."""
    address = parse_address(text)
    if address is None:
        return f"{text} is not a valid address"
    problem = ""
    try:
        netlink = _netlink_socket()
        for index, name in socket.if_nameindex():
            for prefix in _prefixes(address):
                netlink.send(delete_message(address._replace(prefix=prefix), index, index))
                code = _error_code(netlink.recv(MAX_REPLY_BYTES))
                if code not in HARMLESS_ERRORS:
                    problem = f"cannot remove {text} from {name} ({errno.errorcode.get(code, code)})"
    except OSError as error:
        return f"cannot remove {text} ({error.strerror})"
    return problem


def _prefixes(address: Address) -> tuple[int, ...]:
    """Return the prefix lengths to try. For IPv6 the kernel requires the exact one with which it was added, and keepalived uses 128."""
    return (address.prefix,) if address.family == socket.AF_INET else tuple({address.prefix, 64, 128})


def _error_code(data: bytes) -> int:
    """Return the error number in the kernel's reply, or 0 on success. Each request gets one immediate reply."""
    _, kind, _, _, _ = _HEADER.unpack_from(data)
    return -struct.unpack_from("=i", data, _HEADER.size)[0] if kind == NLMSG_ERROR else errno.EPROTO


@functools.cache
def _netlink_socket() -> socket.socket:
    netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    netlink.bind((0, 0))
    return netlink
