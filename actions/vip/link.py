"""Probe for and announce an address on a link, through raw sockets. Needs CAP_NET_RAW. The packets are built in packets.py.

A probe waits only briefly, because it delays a failover. RFC 5227 waits for seconds because its hosts have no other coordination. Here
the lease has already decided, and the probe only detects what the lease cannot know about: a foreign or frozen host.
"""

from __future__ import annotations

import asyncio
import functools
import socket
import struct
from ipaddress import IPv4Address

from actions.base import ActionError
from actions.vip.interfaces import Address, Link, local_macs
from actions.vip.packets import (
    ETHERTYPE_ARP,
    NEIGHBOUR_ADVERTISEMENT,
    arp_announcements,
    arp_conflict,
    arp_probe,
    neighbour_announcement,
    neighbour_conflict,
    neighbour_probe,
)
from agent.toolkit.threads import in_thread

PROBE_WAITS_S = (0.02, 0.02, 0.04)
"""The wait after each probe packet. An idle neighbour replies within a millisecond, and a loaded one within tens of milliseconds."""

_ICMP6_FILTER = 1
_MAX_FRAME_BYTES = 2048
_MAX_FRAMES = 64
"""The most frames that are read after one probe packet, so that an ARP storm cannot delay a failover."""


def announce(link: Link, address: Address) -> None:
    """Announce to every host on the link that the address is here. Takes microseconds. Raises ActionError."""
    if link.mac is None:
        return
    try:
        for frame in _announcements(link.mac, address):
            _send(link, frame)
    except OSError as error:
        raise _send_error(link, error) from None


def _announcements(mac: bytes, address: Address) -> tuple[bytes, ...]:
    return arp_announcements(mac, address) if isinstance(address, IPv4Address) else (neighbour_announcement(mac, address),)


async def probe_for_conflict(link: Link, address: Address) -> bytes | None:
    """Return the MAC address of another host that answers for the address within PROBE_WAITS_S, or None. Raises ActionError."""
    if link.mac is None:
        return None
    probe = arp_probe(link.mac, address) if isinstance(address, IPv4Address) else neighbour_probe(link.mac, address)
    try:
        listener = _listener(link, address)
        try:
            for wait_s in PROBE_WAITS_S:
                _send(link, probe)
                await asyncio.sleep(wait_s)
                if (mac := _first_conflict(listener, link.mac, address)) is not None:
                    return mac
        finally:
            _close(listener)
    except OSError as error:
        raise _send_error(link, error) from None
    return None


def _first_conflict(listener: socket.socket, own_mac: bytes, address: Address) -> bytes | None:
    """Return the first conflicting MAC address among the frames received so far, or None.

    There is no deadline: an agent that was stalled must not mistake an unread reply for no reply.
    """
    for _ in range(_MAX_FRAMES):
        try:
            frame = listener.recv(_MAX_FRAME_BYTES)
        except BlockingIOError:
            return None
        if isinstance(address, IPv4Address):
            mac = arp_conflict(frame, address, frozenset({own_mac}))
        else:
            mac = neighbour_conflict(frame, address, frozenset({own_mac}))
        if mac is not None and mac not in local_macs():  # another interface of this host may answer too
            return mac
    return None


@functools.cache
def _sender() -> socket.socket:
    """Return the socket that sends on every link. Its protocol is 0, so it receives nothing.

    It stays open for the life of the process, because the kernel takes 10 ms or more to close a packet socket.
    """
    return socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0)


def _send(link: Link, frame: bytes) -> None:
    _sender().sendto(frame, (link.name, 0))


def _close(listener: socket.socket) -> None:
    """Close the socket in a thread, because that takes 10 ms or more."""
    in_thread(listener.close)


def _listener(link: Link, address: Address) -> socket.socket:
    """Open a socket that receives ARP on the link or, for IPv6, only neighbour advertisements. Replies to a probe go to all nodes."""
    kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
    if isinstance(address, IPv4Address):
        listener = socket.socket(socket.AF_PACKET, kind, 0)
    else:
        listener = socket.socket(socket.AF_INET6, kind, socket.IPPROTO_ICMPV6)
    try:
        if isinstance(address, IPv4Address):
            listener.bind((link.name, ETHERTYPE_ARP))
        else:
            listener.setsockopt(socket.IPPROTO_ICMPV6, _ICMP6_FILTER, _icmpv6_filter(NEIGHBOUR_ADVERTISEMENT))
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, link.name.encode())
    except OSError:
        listener.close()
        raise
    return listener


def _icmpv6_filter(message_type: int) -> bytes:
    """Return an ICMPv6 filter that passes only one message type. A set bit blocks a type."""
    mask = [0xFFFFFFFF] * 8
    mask[message_type >> 5] &= ~(1 << (message_type & 31)) & 0xFFFFFFFF
    return struct.pack("8I", *mask)


def _send_error(link: Link, error: OSError) -> ActionError:
    hint = " (CAP_NET_RAW is required)" if isinstance(error, PermissionError) else ""
    return ActionError(f"cannot send raw packets on {link.name}: {error.strerror or error}{hint}")
