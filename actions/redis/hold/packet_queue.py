"""Listens to a queue of the packet filter. The packets stay in the kernel, and only their headers are read. All methods raise OSError."""

from __future__ import annotations

import os
import socket
import struct

from actions.netfilter import ACK, NETLINK_NETFILTER, SOL_NETLINK, SYN
from actions.netlink_messages import error_number, pack_attribute, pack_message, split_attributes, split_messages
from actions.redis.hold.ledger import MAX_WAITING_PACKETS, Connection

PACKET, VERDICT, CONFIGURE, VERDICT_UP_TO = range(0x300, 0x304)
DROP = 0
ACCEPT = 1
SO_RCVBUFFORCE = 33
NETLINK_NO_ENOBUFS = 5
MAX_PACKETS = 2 * MAX_WAITING_PACKETS
"""The kernel drops further packets, and TCP sends them again."""
BUFFER_BYTES = MAX_PACKETS * 1024
HEADER_BYTES = 64
MAX_MESSAGE_BYTES = 320
_PACKET_TYPE = struct.pack("=H", PACKET)
_ID = slice(24, 28)

Packet = bytes
"""The kernel's message about a packet. It is parsed only when replies are released one by one."""


class PacketQueue:
    """The only listener of one queue. When it is closed, the kernel drops the packets."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self._socket.setblocking(False)  # noqa: FBT003 - the standard library's signature
        self._socket.setsockopt(SOL_NETLINK, NETLINK_NO_ENOBUFS, 1)
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)
        except PermissionError:  # in a user namespace
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        whole_segments = struct.pack(">I", 4)
        settings = {1: struct.pack(">BxH", 1, 0), 2: struct.pack(">IB", HEADER_BYTES, 2), 3: struct.pack(">I", MAX_PACKETS)}
        self._socket.send(self._message(CONFIGURE, settings | {4: whole_segments, 5: whole_segments}, ACK))
        for _ in range(MAX_PACKETS):  # packets may precede the acknowledgement, and are covered by the next verdict
            kind, _, body = next(split_messages(self._socket.recv(4096)), (PACKET, 0, b""))
            if kind != PACKET:
                if code := error_number(body):
                    raise OSError(code, os.strerror(code))
                break
        self._verdicts = {
            (kind, verdict): self._message(kind, {2: struct.pack(">II", verdict, 0)})[:-4]
            for kind in (VERDICT, VERDICT_UP_TO)
            for verdict in (DROP, ACCEPT)
        }

    def _message(self, kind: int, attributes: dict[int, bytes], flags: int = 0) -> bytes:
        body = b"".join(pack_attribute(*attribute) for attribute in attributes.items())
        return pack_message(kind, flags, 0, struct.pack(">BBH", 0, 0, self._number) + body)

    def fileno(self) -> int:
        return self._socket.fileno()

    def read(self) -> list[Packet]:
        """Return the packets that have been queued since the last call, oldest first."""
        messages = []
        receive = self._socket.recv
        try:
            for _ in range(MAX_PACKETS):
                messages.append(receive(MAX_MESSAGE_BYTES))  # noqa: PERF401 - the loop ends with an exception
        except BlockingIOError:
            pass
        return [message for message in messages if message.startswith(_PACKET_TYPE, 4)]

    def decide(self, packet: Packet, verdict: int) -> None:
        self._socket.send(self._verdicts[VERDICT, verdict] + packet[_ID])

    def decide_up_to(self, packet: Packet, verdict: int) -> None:
        """Give one verdict for this packet and all earlier ones."""
        self._socket.send(self._verdicts[VERDICT_UP_TO, verdict] + packet[_ID])


def describe(packet: Packet) -> tuple[Connection, bool]:
    """Return the packet's connection, and whether the packet accepts that connection.

    A tickle has the flag SYN too, but no sequence numbers. It is for an old connection, whose replies must go on waiting.
    """
    header = dict(split_attributes(packet[20:]))[10]
    if header[0] >> 4 == 4:
        source = header[12:16]
        destination = header[16:20]
        tcp = header[4 * (header[0] & 15) :]
    else:
        source = header[8:24]
        destination = header[24:40]
        tcp = header[40:]
    return Connection(source, destination, tcp[:4]), len(tcp) > 13 and bool(tcp[13] & SYN) and any(tcp[4:12])
