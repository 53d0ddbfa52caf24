"""Wake the clients of connections that ended on another host, with tickle ACKs. Needs CAP_NET_RAW.

This host does not know a connection's sequence numbers, so the client would ignore its RST. Instead it sends a segment that is outside the
client's window. The client answers with an ACK that has the true numbers, and this host's kernel, which has no such connection, answers
that with a valid RST. A connection that is alive on this host is not affected.

Each client gets a bare ACK and a SYN-ACK. Linux's connection tracking discards the first as invalid, so it does not reach a container or
any other client behind NAT, but lets the second pass. Some firewalls do the opposite.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
from collections.abc import Iterable

from actions.vip.interfaces import Address
from actions.vip.packets import checksum

ACK = 0x10
SYN_ACK = 0x12
SEND_TIMEOUT_S = 0.05


def tickle(address: Address, connections: Iterable[bytes], stop: threading.Event) -> None:
    """Send the segments for these connections until `stop` is set. This blocks. Raises OSError, as when the address is not assigned."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    size = len(address.packed)
    with socket.socket(family, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.IPPROTO_TCP) as raw:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 0)
        raw.bind((str(address), 0))
        raw.settimeout(SEND_TIMEOUT_S)
        for connection in connections:
            client = socket.inet_ntop(family, connection[size + 2 : -2])
            for flags in (ACK, SYN_ACK):
                with contextlib.suppress(OSError):  # one unreachable client must not keep the others waiting
                    raw.sendto(segment(connection, flags), (client, 0))
            if stop.is_set():
                return


def segment(connection: bytes, flags: int) -> bytes:
    """Return a TCP segment from the connection's local end, with both sequence numbers zero."""
    size = len(connection) // 2 - 2
    addresses = connection[:size] + connection[size + 2 : -2]
    start = connection[size : size + 2] + connection[-2:] + struct.pack("!8xBBH", 5 << 4, flags, 1024)
    total = checksum(addresses + struct.pack("!HH", socket.IPPROTO_TCP, 20) + start)
    return start + struct.pack("!HH", total, 0)
