"""Sends a request with the API token, so that the token never crosses the network in the clear.

With TLS it is sent as Bearer. Otherwise the request is signed, which an agent of 0.6.0 cannot verify. Such an agent gets the token only on
this host, and only if it runs as a user who could read the token anyway, because any user can listen on the port of a stopped agent.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import socket
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.parse import quote

from agent.coordination.peers import token_signing
from agent.coordination.peers.signing import PEER_HEADER, STAMP_HEADER
from agent.toolkit.clock import SystemClock
from agent.toolkit.system.local_peer import find_uid, is_loopback
from agent.toolkit.text import clean


class NotSent(OSError):
    """The request was not carried out, so another node can be tried."""


@dataclass(frozen=True, slots=True)
class Reply:
    """An HTTP response that has been read completely."""

    status: int
    headers: http.client.HTTPMessage
    body: bytes


@dataclass(frozen=True, slots=True)
class Exchange:
    """One request to one node. `send` sends it over `connection`, with this value of Authorization."""

    connection: http.client.HTTPConnection
    node: str
    method: str
    target: str
    body: bytes
    send: Callable[[str | None], Reply]


@dataclass(frozen=True, slots=True)
class Token:
    """An API token, and the owner of the file that it was read from."""

    secret: str = field(repr=False)
    owner_uid: int | None = None

    def send_with(self, exchange: Exchange) -> Reply:
        """Send the request. It is signed at most once, because a second signature could have it carried out twice."""
        if isinstance(exchange.connection, http.client.HTTPSConnection):
            return exchange.send(f"Bearer {self.secret}")
        is_on_this_host = _is_on_this_host(exchange.connection.sock)
        reply = exchange.send(token_signing.SCHEME)
        if reply.status != http.client.UNAUTHORIZED:
            return reply
        if STAMP_HEADER not in reply.headers:
            if not is_on_this_host or not self._is_trusted_listener(exchange.connection.sock):
                raise NotSent(
                    "its agent is too old for signed requests, and the token is not sent in the clear. "
                    "Upgrade it, or run the command on its host as its user"
                )
            return exchange.send(f"Bearer {self.secret}")
        node = reply.headers.get(PEER_HEADER, "")
        if node != exchange.node and exchange.method != "GET" and not is_on_this_host:
            raise NotSent(f"the agent at its address is {clean(node)}. Correct the node's name or `api` in the configuration")
        stamp = quote(reply.headers[STAMP_HEADER])
        request = token_signing.token_request(exchange.method, exchange.target, node, stamp, SystemClock().nonce(), exchange.body)
        return exchange.send(token_signing.authorization(request, self.secret))

    def _is_trusted_listener(self, connected: socket.socket | None) -> bool:
        with contextlib.suppress(OSError, ValueError):
            if connected is not None and (uid := find_uid(connected.getpeername()[:2], connected.getsockname()[:2])) is not None:
                return uid in {0, os.geteuid(), self.owner_uid}
        return False


def _is_on_this_host(connected: socket.socket) -> bool:
    address = connected.getpeername()[0]
    return is_loopback(address) or bool(address == connected.getsockname()[0])
