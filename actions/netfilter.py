"""Encode nf_tables messages and send them over a netlink socket, with only the standard library.

pyroute2 is not used because its batches do not wait for the acknowledgement of their parts, each call runs its own event loop, and
importing it costs 10 MB and 0.2 s. A port's lease is armed at every renewal, in a process that must stay small. The program `nft` is not
used because no renewal may wait for a fork. This module must never know about leases or services, only about tables, chains, sets and rules
of the family `inet`.

A batch is atomic and takes effect between two packets. The kernel processes it while it is sent, so the replies are available when the send
returns, and nothing here waits for one.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from ipaddress import IPv4Address, IPv6Address

from actions.netlink_messages import ERROR, error_number, pack_attribute, pack_message, split_attributes, split_messages

NETLINK_NETFILTER = 12
SOL_NETLINK = 270
NETLINK_CAP_ACK = 10
SUBSYSTEM = 10
BATCH_BEGIN = 0x10
BATCH_END = 0x11
ACK = 0x4
EXCLUSIVE = 0x200
CREATE = 0x400
APPEND = 0x800
NESTED = 0x8000
FAMILY_INET = 1
MAX_REPLY_BYTES = 1 << 16
MAX_REPLIES = 4096
TABLE_OWNER = 2
TABLE_PERSIST = 4
JUMP = 0xFFFFFFFD
TCP = 6
SYN = 0x02
RST = 0x04
TCP_ACK = 0x10
TCP_HEADER_WORDS = (5, 8)
"""The usual sizes of a TCP header, without and with timestamps."""

Address = IPv4Address | IPv6Address


class NetfilterError(OSError):
    """The kernel rejected the batch, and none of it was applied. `errno` gives the reason."""


class MessageType(IntEnum):
    """The nf_tables message types."""

    NEW_TABLE = 0
    GET_TABLE = 1
    DELETE_TABLE = 2
    NEW_CHAIN = 3
    GET_CHAIN = 4
    DELETE_CHAIN = 5
    NEW_RULE = 6
    DELETE_RULE = 8
    NEW_SET = 9
    DELETE_SET = 11
    NEW_ELEMENT = 12
    GET_ELEMENT = 13
    DELETE_ELEMENT = 14


class Hook(IntEnum):
    """The netfilter hook that a chain is attached to."""

    INPUT = 1
    OUTPUT = 3


@dataclass(frozen=True, slots=True)
class Message:
    """One part of a batch."""

    kind: MessageType
    flags: int
    body: bytes


@dataclass(frozen=True, slots=True)
class Element:
    """A set element that has not expired. `remaining_ms` is the time until it expires, or None if it never does."""

    remaining_ms: int | None


# ------------------------------------------------------------------ attributes


def _nested(kind: int, *parts: bytes) -> bytes:
    return pack_attribute(kind | NESTED, b"".join(parts))


def _text(kind: int, value: str) -> bytes:
    return pack_attribute(kind, value.encode("ascii") + b"\0")


def _u32(kind: int, value: int) -> bytes:
    return pack_attribute(kind, struct.pack(">i" if value < 0 else ">I", value))


# ------------------------------------------------------------------ tables, chains, sets, elements


def new_table(table: str) -> Message:
    """Create the table unless it exists."""
    return Message(MessageType.NEW_TABLE, CREATE, _text(1, table))


def own_table(table: str) -> Message:
    """Create or adopt a table that nothing else can change while this connection is open, and that outlives it. Needs Linux 6.9."""
    return Message(MessageType.NEW_TABLE, CREATE, _text(1, table) + _u32(2, TABLE_OWNER | TABLE_PERSIST))


def delete_table(table: str) -> Message:
    """Delete the table and everything in it."""
    return Message(MessageType.DELETE_TABLE, 0, _text(1, table))


def new_chain(table: str, chain: str, hook: Hook, priority: int) -> Message:
    """Create a filter chain with the default policy `accept`, unless it exists."""
    hook_attribute = _nested(4, _u32(1, hook), _u32(2, priority))
    return Message(MessageType.NEW_CHAIN, CREATE, _text(1, table) + _text(3, chain) + hook_attribute + _u32(5, 1) + _text(7, "filter"))


def new_unattached_chain(table: str, chain: str) -> Message:
    """Create a chain that no packet passes."""
    return Message(MessageType.NEW_CHAIN, CREATE, _text(1, table) + _text(3, chain))


def delete_chain(table: str, chain: str) -> Message:
    """Delete a chain, which must have no rules."""
    return Message(MessageType.DELETE_CHAIN, 0, _text(1, table) + _text(3, chain))


def flush_chain(table: str, chain: str) -> Message:
    """Remove all rules of a chain."""
    return Message(MessageType.DELETE_RULE, 0, _text(1, table) + _text(2, chain))


def new_port_set(table: str, name: str) -> Message:
    """Create a set of ports whose elements can expire, unless it exists."""
    timeouts = 0x10
    port_type = 13
    port_size = 2
    set_attributes = _u32(3, timeouts) + _u32(4, port_type) + _u32(5, port_size) + _u32(10, 1)
    return Message(MessageType.NEW_SET, CREATE, _text(1, table) + _text(2, name) + set_attributes)


def delete_set(table: str, name: str) -> Message:
    """Remove a set; no rule may refer to it."""
    return Message(MessageType.DELETE_SET, 0, _text(1, table) + _text(2, name))


def flush_set(table: str, name: str) -> Message:
    """Remove all elements of a set."""
    return Message(MessageType.DELETE_ELEMENT, 0, _text(1, table) + _text(2, name))


def add_port(table: str, name: str, port: int, remaining_ms: int | None) -> Message:
    """Add an element, which must not exist yet. It expires after `remaining_ms`, or never if that is None."""
    timeout = b"" if remaining_ms is None else pack_attribute(4, struct.pack(">Q", remaining_ms))
    return Message(MessageType.NEW_ELEMENT, CREATE | EXCLUSIVE, _element(table, name, port, timeout))


def delete_port(table: str, name: str, port: int) -> Message:
    """Delete an element, which must exist and must not have expired."""
    return Message(MessageType.DELETE_ELEMENT, 0, _element(table, name, port, b""))


def _element(table: str, name: str, port: int, extra_attributes: bytes) -> bytes:
    key = _nested(1, pack_attribute(1, struct.pack(">H", port)))
    return _text(1, table) + _text(2, name) + _nested(3, _nested(1, key, extra_attributes))


# ------------------------------------------------------------------ rules


def new_rule(table: str, chain: str, *expressions: bytes) -> Message:
    """Add a rule at the end of a chain."""
    return Message(MessageType.NEW_RULE, CREATE | APPEND, _text(1, table) + _text(2, chain) + _nested(4, *expressions))


def _expression(name: str, *parts: bytes) -> bytes:
    return _nested(1, _text(1, name), _nested(2, *parts))


def _compare(value: bytes, *, equal: bool = True) -> bytes:
    return _expression("cmp", _u32(1, 1), _u32(2, 0 if equal else 1), _nested(3, pack_attribute(1, value)))


def _meta(key: int) -> bytes:
    return _expression("meta", _u32(1, 1), _u32(2, key))


def _payload(base: int, offset: int, size: int) -> bytes:
    return _expression("payload", _u32(1, 1), _u32(2, base), _u32(3, offset), _u32(4, size))


def tcp_port(port: int, hook: Hook) -> bytes:
    """Match TCP packets to the port (input) or from it (output)."""
    return _meta(16) + _compare(bytes([TCP])) + _payload(2, 2 if hook is Hook.INPUT else 0, 2) + _compare(struct.pack(">H", port))


def port_in_set(name: str, hook: Hook) -> bytes:
    """Match if the port is an unexpired element of the set. Must follow `tcp_port` in a rule."""
    return _payload(2, 2 if hook is Hook.INPUT else 0, 2) + _expression("lookup", _text(1, name), _u32(2, 1))


def loopback(hook: Hook) -> bytes:
    """Match packets on the loopback interface."""
    return _meta(6 if hook is Hook.INPUT else 7) + _compare(b"lo".ljust(16, b"\0"))


def peer_traffic(peer: Address, excluded_addresses: Iterable[Address], hook: Hook) -> bytes:
    """Match packets from `peer` (input) or to it (output) whose local address is not in `excluded_addresses`."""
    size = len(peer.packed)
    source, destination = (12, 16) if size == 4 else (8, 24)
    peer_offset, local_offset = (source, destination) if hook is Hook.INPUT else (destination, source)
    family_match = _meta(15) + _compare(bytes([socket.AF_INET if size == 4 else socket.AF_INET6]))
    excluded = (
        _payload(1, local_offset, size) + _compare(address.packed, equal=False)
        for address in excluded_addresses
        if address.version == peer.version
    )
    return family_match + _payload(1, peer_offset, size) + _compare(peer.packed) + b"".join(excluded)


def not_tcp() -> bytes:
    return _meta(16) + _compare(bytes([TCP]), equal=False)


def port_not_in_set(name: str, *, is_source: bool) -> bytes:
    """Match if the source or destination port is not an unexpired element of the set. The packet must be known to be TCP."""
    return _payload(2, 0 if is_source else 2, 2) + _expression("lookup", _text(1, name), _u32(2, 1), _u32(5, 1))


def tcp_connection(source: bytes, destination: bytes, ports: bytes) -> bytes:
    """Match TCP packets with these packed addresses, and these source and destination ports."""
    is_ipv4 = len(source) == 4
    addresses = _payload(1, 12 if is_ipv4 else 8, len(source)) + _compare(source)
    addresses += _payload(1, 16 if is_ipv4 else 24, len(destination)) + _compare(destination)
    return _payload(2, 0, 4) + _compare(ports) + _meta(15) + _compare(bytes([socket.AF_INET if is_ipv4 else socket.AF_INET6])) + addresses


def tcp_flag(flag: int) -> bytes:
    """Match TCP packets that have this flag."""
    mask = _nested(4, pack_attribute(1, bytes([flag]))) + _nested(5, pack_attribute(1, bytes(1)))
    return _payload(2, 13, 1) + _expression("bitwise", _u32(1, 1), _u32(2, 1), _u32(3, 1), mask) + _compare(bytes([flag]))


def tcp_without_data() -> Iterator[bytes]:
    """Yield a match for each usual kind of TCP packet that has no data, and for a reset, whose data is ignored."""
    yield tcp_flag(RST)
    for family, header_bytes in ((socket.AF_INET, 20), (socket.AF_INET6, 40)):
        for words in TCP_HEADER_WORDS:
            length = _meta(0) + _compare(struct.pack("=I", header_bytes + 4 * words))
            yield length + _meta(15) + _compare(bytes([family])) + _payload(2, 12, 1) + _compare(bytes([words << 4]))


def open_socket() -> bytes:
    """Match packets from a socket that some process still has open. Only such a socket has a user ID."""
    return _meta(10) + _compare(b"\xff" * 4, equal=False)


def turn_into_reset() -> bytes:
    """Replace the flags of a TCP packet by RST and ACK, so that its receiver ignores the data. The rule ends here if the kernel refuses."""
    write = _expression("payload", _u32(5, 1), _u32(2, 2), _u32(3, 13), _u32(4, 1), _u32(6, 1), _u32(7, 16))
    return _expression("immediate", _u32(1, 1), _nested(2, pack_attribute(1, bytes([RST | TCP_ACK])))) + write


def queue(number: int) -> bytes:
    """Keep the packet in a queue until its listener gives a verdict. Without a listener, it is dropped.

    This is the target NFQUEUE, which more kernels have than the expression `queue`.
    """
    return _expression("target", _text(1, "NFQUEUE"), _u32(2, 0), pack_attribute(3, struct.pack("=H6x", number)))


def accept() -> bytes:
    """Accept the packet."""
    return _verdict(1)


def drop() -> bytes:
    """Drop the packet."""
    return _verdict(0)


def jump(chain: str) -> bytes:
    """Apply the rules of another chain, and continue here if none of them decides."""
    return _expression("immediate", _u32(1, 0), _nested(2, _nested(2, _u32(1, JUMP), _text(2, chain))))


def reject_with_reset() -> bytes:
    """Drop the packet and send a TCP reset to its sender."""
    return _expression("reject", _u32(1, 1))


def _verdict(code: int) -> bytes:
    return _expression("immediate", _u32(1, 0), _nested(2, _nested(2, _u32(1, code))))


# ------------------------------------------------------------------ the netlink connection


class Netfilter:
    """A netlink connection to the packet filter of the network namespace in which it was opened. Not thread-safe.

    The connection stays open, because closing one makes the kernel wait until all removed objects are freed (16 ms or more).
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        self._sequence = 0

    def apply_batch(self, messages: Sequence[Message]) -> None:
        """Apply the messages atomically. Raises NetfilterError."""
        first_sequence = self._sequence + 1
        parts = [_pack_message(BATCH_BEGIN, 0, first_sequence, b"", SUBSYSTEM)]
        parts += [_pack_message(SUBSYSTEM << 8 | m.kind, m.flags | ACK, first_sequence + n, m.body, 0) for n, m in enumerate(messages, 1)]
        self._sequence = first_sequence + len(messages) + 1
        parts.append(_pack_message(BATCH_END, 0, self._sequence, b"", SUBSYSTEM))
        acknowledged: set[int] = set()
        for kind, sequence, data in self._exchange(b"".join(parts), first_sequence):
            if kind == ERROR:
                _raise_on_error(data)
                acknowledged.add(sequence)
        if not acknowledged.issuperset(range(first_sequence + 1, self._sequence)):
            raise NetfilterError(errno.EIO, "the kernel acknowledged only a part of the batch")

    def find_element(self, table: str, name: str, port: int) -> Element | None:
        """Return the element, or None if it is missing or has expired. Raises NetfilterError if the query fails."""
        reply = self._query(Message(MessageType.GET_ELEMENT, 0, _element(table, name, port, b"")))
        if reply is None:
            return None
        elements = dict(split_attributes(reply)).get(3, b"")
        fields = dict(split_attributes(dict(split_attributes(elements)).get(1, b"")))
        expiration = fields.get(5)
        return Element(None if expiration is None else int.from_bytes(expiration, "big"))

    def count_in_table(self, table: str) -> int | None:
        """Return the number of chains, sets and other objects in the table, or None if it does not exist. Raises NetfilterError."""
        reply = self._query(Message(MessageType.GET_TABLE, 0, _text(1, table)))
        return None if reply is None else int.from_bytes(dict(split_attributes(reply)).get(3, b""), "big")

    def count_rules(self, table: str, chain: str) -> int | None:
        """Return the number of rules in the chain, or None if it does not exist. Raises NetfilterError."""
        reply = self._query(Message(MessageType.GET_CHAIN, 0, _text(1, table) + _text(3, chain)))
        return None if reply is None else int.from_bytes(dict(split_attributes(reply)).get(6, b""), "big")

    def close(self) -> None:
        """Close the socket. The changes to the packet filter remain."""
        sock = self._socket
        self._socket = None
        if sock is not None:
            sock.close()

    def _query(self, message: Message) -> bytes | None:
        self._sequence += 1
        request = _pack_message(SUBSYSTEM << 8 | message.kind, message.flags, self._sequence, message.body, 0)
        for kind, _, data in self._exchange(request, self._sequence):
            if kind != ERROR:
                return data[4:]
            if -struct.unpack_from("=i", data)[0] == errno.ENOENT:
                return None
            _raise_on_error(data)
        raise NetfilterError(errno.EIO, "the kernel did not reply")

    def _exchange(self, request: bytes, first_sequence: int) -> list[tuple[int, int, bytes]]:
        """Send a request and return the type, sequence number and payload of each reply.

        Replies before `first_sequence` belong to abandoned requests and are dropped.
        """
        if self._socket is None:
            self._socket = _open()
        try:
            self._socket.sendto(request, (0, 0))
            return [reply for data in _datagrams(self._socket) for reply in split_messages(data) if reply[1] >= first_sequence]
        except OSError:
            self.close()
            raise


def _open() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, NETLINK_NETFILTER)
    try:
        sock.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
        sock.setblocking(False)  # noqa: FBT003 - the standard library's signature
        sock.bind((0, 0))
    except OSError:
        sock.close()
        raise
    return sock


def _datagrams(sock: socket.socket) -> Iterator[bytes]:
    for _ in range(MAX_REPLIES):
        try:
            yield sock.recv(MAX_REPLY_BYTES)
        except BlockingIOError:
            return


def _pack_message(kind: int, flags: int, sequence: int, body: bytes, resource: int) -> bytes:
    family = FAMILY_INET if kind not in (BATCH_BEGIN, BATCH_END) else 0
    return pack_message(kind, flags, sequence, struct.pack(">BBH", family, 0, resource) + body)


def _raise_on_error(data: bytes) -> None:
    code = error_number(data)
    if code:
        raise NetfilterError(code, os.strerror(code))
