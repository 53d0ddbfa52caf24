"""The messages between the agent and the holder. Each is one packet of JSON, and the reply to every request is a Status."""

from __future__ import annotations

import errno
import os
import socket
import struct
from typing import Literal, NotRequired, TypedDict

NO_STANDBY = "no standby"
"""A name that no member has. Replies that wait for it wait until it is replaced."""


class TlsFiles(TypedDict):
    """The arguments of `agent.toolkit.security.tls.Tls`."""

    ca: str | None
    cert: str | None
    key: str | None
    verify: bool
    verify_name: bool
    server_name: str | None


class Endpoint(TypedDict):
    """How to reach one Redis server."""

    host: str
    port: int
    socket: str | None
    source: str | None
    user: str
    password: str | None
    tls: TlsFiles | None


class Hold(TypedDict):
    """The replies that the server `run_id` sends from `ports` wait for the member `standby`."""

    run_id: str
    ports: list[int]
    standby: str
    busy_after_s: float
    """How long a script runs before the server refuses other commands."""


class Request(TypedDict):
    """`release` ends a hold by sending the replies, and `discard` so that they can never arrive.

    `observe` queries the servers, whose answers are in the status of a later request, such as `report`.
    From `keep_pause` until `own_pause`, the holder does not end a pause of writes.
    """

    action: Literal["configure", "hold", "release", "discard", "observe", "report", "keep_pause", "own_pause"]
    primary: NotRequired[Endpoint]
    members: NotRequired[dict[str, Endpoint]]
    hold: NotRequired[Hold]


class Standby(TypedDict):
    """A member that replicates the primary's history. `is_complete` if replies wait for it, and it has every write that was replied to."""

    run_id: str
    offset: int
    is_complete: bool


class Status(TypedDict):
    """The state of the holder."""

    hold: Hold | None
    began_at: int | None
    """An offset that includes every write whose reply did not wait for the present standby."""
    confirmed: int | None
    """The offset up to which replies may be sent."""
    standbys: dict[str, Standby]
    problems: dict[str, str]
    """Why a member cannot be queried. The primary has the empty name."""
    is_attached: bool
    """Whether the server has been queried since its replies began to be held."""
    is_waiting: bool
    """Whether writes are paused, because the standby is absent or late."""
    is_empty: bool
    """Whether no reply is being held."""


def socket_name(group: str, node: str) -> str:
    """Return the holder's address. It is abstract, and so belongs to the network namespace, like the packet filter."""
    return f"\0quorate/{group}/{node}"[:107]


def peer_of(connection: socket.socket) -> int:
    """Return the pid at the other end of a Unix socket. Raises PermissionError unless that process has this user or is root."""
    pid, uid, _ = struct.unpack("=3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    if uid not in (0, os.geteuid()):
        raise PermissionError(errno.EACCES, f"user {uid} is at the other end of the holder's socket")
    return int(pid)
