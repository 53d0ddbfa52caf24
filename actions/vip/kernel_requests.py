"""Netlink requests that quorate encodes itself, because pyroute2 is too slow for them. All functions block, and raise OSError."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator

from actions.netlink_messages import DONE, DUMP, ERROR, error_number, pack_message, split_messages

TIMEOUT_S = 2.0
MAX_DATAGRAM_BYTES = 1 << 16
MAX_DATAGRAMS = 10_000
NETLINK_SOCK_DIAG = 4
TCPDIAG_GETSOCK = 18
"""The older form of the request. It lists both families in one pass, and an IPv4 client may be connected to an IPv6 socket."""


def dump(protocol: int, kind: int, request: bytes) -> Iterator[bytes]:
    """Yield the body of each message of a listing."""
    return _replies(protocol, pack_message(kind, DUMP, 1, request))


def get(protocol: int, kind: int, request: bytes) -> bytes:
    """Return the body of the only reply."""
    return next(_replies(protocol, pack_message(kind, 0, 1, request)))


def _replies(protocol: int, message: bytes) -> Iterator[bytes]:
    with open_socket(protocol) as netlink:
        netlink.send(message)
        for _ in range(MAX_DATAGRAMS):
            for kind, _, body in split_messages(netlink.recv(MAX_DATAGRAM_BYTES)):
                if kind in (DONE, ERROR):
                    if number := error_number(body):
                        raise OSError(number, os.strerror(number))
                    return
                yield body


def open_socket(protocol: int) -> socket.socket:
    netlink = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    netlink.settimeout(TIMEOUT_S)
    return netlink
