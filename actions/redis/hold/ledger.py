"""Decides which of a primary's replies may be sent. Pure.

The primary's offset is read after a packet was queued, so it includes every write that the packet can reveal. The packet may be sent once
the standby has that offset in the same history.

While the standby is absent or late, writes are paused, and some connections pass all the same: a replica must be able to connect, and the
primary must not look hung. A connection that was accepted since the last write cannot have written anything. It is *new*, and passes for
as long as it runs no command that reads data.
"""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from ipaddress import ip_address
from typing import NamedTuple

PING_BYTES = len(b"*1\r\n$4\r\nPING\r\n")
"""The primary's PINGs to its replicas advance the offset too. Every write is longer."""
MAX_NEW_CONNECTIONS = 4096
MAX_WAITING_PACKETS = 8192
"""While writes are paused, older packets are dropped, so that the queue has room for a returning standby. TCP sends them again."""
COMMANDS_WITHOUT_DATA = frozenset(
    b"NULL acl auth client command config hello info module ping psync quit replconf role select shutdown slowlog sync time".split()
)
"""NULL is a connection that has not run any command yet, as during a TLS handshake."""

_STREAM = re.compile(rb"master_replid:(\w+).*?master_repl_offset:(\d+).*?repl_backlog_active:(\d)", re.DOTALL)
_REPLICA = re.compile(rb":ip=([^,]+,port=\d+)")
_CHANGES = re.compile(rb"rdb_(?:changes_since_last_save|bgsave_in_progress|saves):(\d+)")
_CLIENT = re.compile(rb"^id=\d+ addr=(\S+):(\d+) laddr=(\S+):(\d+) .*? flags=(\S+) .*? cmd=([^\s|]+)", re.MULTILINE)


class Connection(NamedTuple):
    """A TCP connection as it appears in the server's packets: two packed addresses, and both ports."""

    server: bytes
    client: bytes
    ports: bytes


class Client(NamedTuple):
    """A connection as the server lists it."""

    is_replica: bool
    is_monitor: bool
    last_command: bytes


class Stream(NamedTuple):
    """A server's place in a replication stream."""

    history: bytes
    """The replication ID."""
    offset: int
    has_backlog: bool
    """Without one, a primary's offset does not count its writes, and a replica has discarded its data."""


class Batch(NamedTuple):
    """Packets that wait for `offset`, since the time `since_s`."""

    packets: list[bytes]
    offset: int
    since_s: float


def stream_of(info: bytes) -> Stream:
    """Parse a reply to INFO. Raises ValueError."""
    match = _STREAM.search(info)
    if match is None:
        raise ValueError("INFO has no replication offset")
    return Stream(match[1], int(match[2]), match[3] == b"1")


def replicas_of(info: bytes) -> list[bytes]:
    return _REPLICA.findall(info)


def clients_of(client_list: bytes) -> dict[Connection, Client]:
    """Parse a reply to CLIENT LIST, without the clients on a Unix socket."""
    return {
        Connection(_packed(server), _packed(client), int(server_port).to_bytes(2) + int(client_port).to_bytes(2)): Client(
            b"S" in flags and b"O" not in flags, b"O" in flags, command
        )
        for client, client_port, server, server_port, flags, command in _CLIENT.findall(client_list)
        if b"U" not in flags and not client.startswith((b"?", b"/")) and not server.startswith(b"?")
    }


def _packed(address: bytes) -> bytes:
    return ip_address(address.strip(b"[]").decode()).packed


class BusyScript:
    """The connections that were accepted during a long script. Until it ends, they can neither read nor write any data."""

    def __init__(self) -> None:
        self.asked_at_s = -math.inf
        """When the last request was sent that the server refused because of a script."""
        self._accepted: set[Connection] = set()

    def observe(self, asked_at_s: float, answered_at_s: float, busy_after_s: float) -> None:
        """Record a refusal. It is for the same script if no other can have run for `busy_after_s` since the last one."""
        if answered_at_s - self.asked_at_s >= busy_after_s or len(self._accepted) >= MAX_NEW_CONNECTIONS:
            self._accepted.clear()
        self.asked_at_s = asked_at_s

    def admits(self, connection: Connection, *, is_acceptance: bool) -> bool:
        """Return whether a packet may be sent that was queued before the last refused request."""
        if is_acceptance:
            self._accepted.add(connection)
        return connection in self._accepted


class Ledger:
    """The replies of one run of a server that are being held."""

    def __init__(self) -> None:
        self.batches: deque[Batch] = deque()
        self.stream: Stream | None = None
        """The primary's stream at the last reading, or None unless the server is the primary."""
        self.confirmed: int | None = None
        self._written = 0
        """An offset that includes every write."""
        self.readings_without_write = 0
        self._changes: list[bytes] = []
        self._new: set[Connection] = set()

    def add(self, packets: list[bytes], info: bytes, now_s: float) -> None:
        """Record the server's reply to an INFO that was sent after `packets` were queued. Raises ValueError."""
        previous = self.stream
        stream = self.stream = stream_of(info) if b"role:master" in info else None
        is_continued = previous is not None and stream is not None and stream.has_backlog and previous.history == stream.history
        is_unwritten = is_continued and previous is not None and stream is not None and stream.offset - previous.offset in (0, PING_BYTES)
        self.readings_without_write = self.readings_without_write + bool(packets) if is_unwritten else 0
        if stream is not None and not is_unwritten:
            self._written = stream.offset
        if not is_continued:
            self.confirmed = None
            self.batches = deque(batch._replace(offset=self._written) for batch in self.batches)
        if self._new:
            changes = _CHANGES.findall(info)
            if not is_unwritten and not (changes and changes == self._changes):
                self._new.clear()
        if packets:
            self.batches.append(Batch(packets, self._written, now_s))

    def offset_of(self, standby: Stream | None) -> int | None:
        """Return how much of the primary's stream a standby has, or None if it has another history."""
        is_same = standby is not None and self.stream is not None and standby.history == self.stream.history and standby.has_backlog
        return standby.offset if standby is not None and is_same else None

    def confirm(self, standby: Stream | None) -> None:
        """Record the position of the synchronous standby."""
        if (offset := self.offset_of(standby)) is not None:
            self.confirmed = max(offset, self.confirmed or 0)

    def take_confirmed(self) -> bytes | None:
        """Remove the packets that may be sent, and return the newest of them."""
        newest = None
        while self.batches and self.confirmed is not None and self.batches[0].offset <= self.confirmed:
            newest = self.batches.popleft().packets[-1]
        return newest

    def take_exempt(
        self, info: bytes, clients: Mapping[Connection, Client], describe: Callable[[bytes], tuple[Connection, bool]], *, is_paused: bool
    ) -> Iterator[tuple[bytes, bool]]:
        """Remove and yield the packets that are not to wait, each with whether to send it or to drop it.

        Those to replicas are sent and, while writes are paused, those to new connections. `info` is that of the last `add`, and `clients`
        was read with it.
        """
        self._changes = _CHANGES.findall(info)
        self._new -= {connection for connection, client in clients.items() if client.last_command not in COMMANDS_WITHOUT_DATA}
        if is_paused and len(self._new) >= MAX_NEW_CONNECTIONS:
            self._new.clear()
        excess = sum(len(batch.packets) for batch in self.batches) - MAX_WAITING_PACKETS
        for batch in self.batches:
            remaining = []
            for packet in batch.packets:
                connection, is_acceptance = describe(packet)
                client = clients.get(connection)
                if is_paused and is_acceptance and client is None:
                    self._new.add(connection)
                excess -= 1
                if (client is not None and client.is_replica) or (is_paused and connection in self._new):
                    yield packet, True
                elif is_paused and (client is None or excess >= 0):
                    yield packet, False
                else:
                    remaining.append(packet)
            batch.packets[:] = remaining
        self.batches = deque(batch for batch in self.batches if batch.packets)
