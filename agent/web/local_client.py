"""Decides whether a request comes from a user of this host, and from which.

Loopback alone proves nothing, because a proxy or a browser can use it for a third party. The kernel names the proxy's user, which is what
keeps most proxies out. For one that runs as root or as the agent's user, only the request can show where it came from.
"""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from aiohttp import web

from agent.configuration.address import is_ip_address, is_local_only
from agent.toolkit.system.local_peer import is_loopback, uid_of_peer

_UID = web.RequestKey("uid", int)
_OWN_ADDRESS_HEADERS = frozenset({"host", "origin", "referer", "cookie"})
_ADDRESS_LIKE = re.compile(r"(?<![\w/.:])(?:[0-9]{1,3}(?:\.[0-9]{1,3}){3}|[0-9A-Fa-f]{0,4}:[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]{1,40})")


def is_from_this_host(request: web.Request) -> bool:
    """Return whether the request came over loopback, is addressed to loopback, and was not sent for another client or site."""
    peer = _socket_address(request, "peername")
    return peer is not None and is_loopback(peer[0]) and _is_for_loopback(request) and not _names_a_client(request)


async def local_uid(request: web.Request) -> int | None:
    """Return the user at the other end of the request's connection, or None if the kernel does not confirm one."""
    peer = _socket_address(request, "peername")
    local = _socket_address(request, "sockname")
    if _UID not in request and peer is not None and local is not None and (uid := await uid_of_peer(peer, local)) is not None:
        request[_UID] = uid
    return request.get(_UID)


def _is_for_loopback(request: web.Request) -> bool:
    """A proxy passes on its own name or address as Host, and so does DNS rebinding. A page of another site has another Origin."""
    host = request.headers.get("Host", "")
    try:
        return is_local_only(urlsplit(f"//{host}").hostname or "") and urlsplit(request.headers.get("Origin", f"//{host}")).netloc == host
    except ValueError:
        return False


def _names_a_client(request: web.Request) -> bool:
    """Return whether a header of any name has an IP address, as when a proxy says whom it serves."""
    values = (value for name, value in request.headers.items() if name.lower() not in _OWN_ADDRESS_HEADERS)
    return any(is_ip_address(match[0]) for value in values for match in _ADDRESS_LIKE.finditer(value))


def _socket_address(request: web.Request, key: str) -> tuple[str, int] | None:
    address = None if request.transport is None else request.transport.get_extra_info(key)
    return (str(address[0]), int(address[1])) if isinstance(address, tuple) and len(address) >= 2 else None
