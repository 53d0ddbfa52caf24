"""Build and parse the packets that probe for and announce an address: ARP (RFC 826, 5227) and IPv6 neighbour discovery (RFC 4861).

Pure; the sockets are in link.py. A probe does not claim the address: it is an ARP request from 0.0.0.0 or a solicitation from `::`, so it
never changes a neighbour cache. An announcement deliberately updates every cache on the link, and uses both forms of ARP because some hosts
accept only requests and others only replies.
"""

from __future__ import annotations

import struct
from ipaddress import IPv4Address, IPv6Address

ETHERTYPE_ARP = 0x0806
ETHERTYPE_IPV6 = 0x86DD
NEIGHBOUR_SOLICITATION = 135
NEIGHBOUR_ADVERTISEMENT = 136

_BROADCAST = b"\xff" * 6
_ZERO_MAC = b"\x00" * 6
_ZERO_ADDRESS = b"\x00" * 4
_ARP = struct.Struct("!HHBBH6s4s6s4s")
_ETHERNET_IPV4 = (1, 0x0800, 6, 4)
_REQUEST = 1
_REPLY = 2
_ICMPV6 = 58
_HOP_LIMIT = 255
"""Neighbour discovery requires this value. It proves that the packet has passed no router, which would have decremented it."""
_OVERRIDE = 0x20000000
_ALL_NODES = IPv6Address("ff02::1")
_SOLICITED = int(IPv6Address("ff02::1:ff00:0"))
_TARGET_LINK_ADDRESS = 2


def mac_text(mac: bytes) -> str:
    """Format a MAC address as in `02:00:00:00:00:01`."""
    return mac.hex(":")


# ------------------------------------------------------------------ IPv4


def arp_probe(mac: bytes, address: IPv4Address) -> bytes:
    """Build an ARP probe for the address. Its sender address is 0.0.0.0, so it changes no neighbour cache."""
    return _arp(_REQUEST, mac, _ZERO_ADDRESS, _ZERO_MAC, address.packed)


def arp_announcements(mac: bytes, address: IPv4Address) -> tuple[bytes, bytes]:
    """Build the gratuitous ARP request and reply that announce the address."""
    return (
        _arp(_REQUEST, mac, address.packed, _ZERO_MAC, address.packed),
        _arp(_REPLY, mac, address.packed, _BROADCAST, address.packed),
    )


def arp_conflict(frame: bytes, address: IPv4Address, local_macs: frozenset[bytes]) -> bytes | None:
    """Return the MAC address of another host that claims or probes for the address in this frame, or None."""
    if len(frame) < 14 + _ARP.size or frame[12:14] != struct.pack("!H", ETHERTYPE_ARP):
        return None
    *kind, _, sender_mac, sender, _, target = _ARP.unpack_from(frame, 14)
    if tuple(kind) != _ETHERNET_IPV4 or sender_mac in local_macs:
        return None
    is_claim = sender == address.packed
    is_probe = sender == _ZERO_ADDRESS and target == address.packed
    return sender_mac if is_claim or is_probe else None


def _arp(operation: int, sender_mac: bytes, sender: bytes, target_mac: bytes, target: bytes) -> bytes:
    body = _ARP.pack(*_ETHERNET_IPV4, operation, sender_mac, sender, target_mac, target)
    return _ethernet(_BROADCAST, sender_mac, ETHERTYPE_ARP) + body


def _ethernet(destination: bytes, sender: bytes, ethertype: int) -> bytes:
    return destination + sender + struct.pack("!H", ethertype)


# ------------------------------------------------------------------ IPv6


def neighbour_probe(mac: bytes, address: IPv6Address) -> bytes:
    """Build a neighbour solicitation as in duplicate address detection: from `::` to the address's solicited-node multicast group."""
    group = IPv6Address(_SOLICITED | (int(address) & 0xFFFFFF))
    message = struct.pack("!BBHI", NEIGHBOUR_SOLICITATION, 0, 0, 0) + address.packed
    return _icmpv6(mac, IPv6Address("::"), group, message)


def neighbour_announcement(mac: bytes, address: IPv6Address) -> bytes:
    """Build an unsolicited neighbour advertisement with the override flag, which replaces any cached entry."""
    option = struct.pack("!BB", _TARGET_LINK_ADDRESS, 1) + mac
    message = struct.pack("!BBHI", NEIGHBOUR_ADVERTISEMENT, 0, 0, _OVERRIDE) + address.packed + option
    return _icmpv6(mac, address, _ALL_NODES, message)


def neighbour_conflict(message: bytes, address: IPv6Address, local_macs: frozenset[bytes]) -> bytes | None:
    """Return the MAC address of another host that advertises the address (zeros if the message has none), or None.

    `message` begins with the ICMPv6 header, as a raw socket delivers it.
    """
    if len(message) < 24 or message[0] != NEIGHBOUR_ADVERTISEMENT or message[8:24] != address.packed:
        return None
    mac = _link_address(message[24:])
    return None if mac in local_macs else mac


def _link_address(options: bytes) -> bytes:
    """Return the target's MAC address from the options, or zeros if there is none."""
    while len(options) >= 8 and options[1] > 0:
        if options[0] == _TARGET_LINK_ADDRESS:
            return options[2:8]
        options = options[8 * options[1] :]
    return _ZERO_MAC


def _icmpv6(mac: bytes, source: IPv6Address, destination: IPv6Address, message: bytes) -> bytes:
    """Build a complete Ethernet frame with an ICMPv6 message to a multicast group."""
    total = checksum(source.packed + destination.packed + struct.pack("!II", len(message), _ICMPV6) + message)
    body = message[:2] + struct.pack("!H", total) + message[4:]
    header = struct.pack("!IHBB", 6 << 28, len(body), _ICMPV6, _HOP_LIMIT) + source.packed + destination.packed
    return _ethernet(b"\x33\x33" + destination.packed[12:], mac, ETHERTYPE_IPV6) + header + body


def checksum(data: bytes) -> int:
    """Return the Internet checksum: the one's complement of the sum of the 16-bit words."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
