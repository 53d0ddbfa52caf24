"""Authorisation of HTTP requests. Access is denied unless a rule grants it.

- PROBE (/livez, /readyz, /groups, /metrics): open on the listening address; like READ if `api.private` is set.
- READ: open to local users over loopback; other clients need a token with the role `read`.
- PEER: another agent, authenticated only by its signature with the shared key (peers.py).
- HEARTBEAT: a scheduled job, authenticated only by the token of its check (heartbeats.py).
- ALERT: like WRITE, but a token with the role `alerts` is also accepted.
- WRITE: a token with the role `operator`, even over loopback. Only without a tokens file is loopback enough, if the kernel confirms that
  the client runs as the agent's user or as root.

If the tokens file has been unusable since the start, READ, ALERT and WRITE are denied to every client.

Loopback proves nothing if a third party can use it. A request through a proxy (Forwarded, X-Forwarded-For, Via) or with a foreign Host name
(DNS rebinding) is treated as remote. For reads, a browser may send its token as the Basic password. Writes accept only Bearer, so that
another site cannot use credentials that the browser has cached.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import ipaddress
import os
from dataclasses import dataclass
from enum import StrEnum
from urllib.parse import urlsplit

from aiohttp import web

from agent.configuration.tokens import Bearer, Role, TokenFile
from agent.web.local_peer import is_loopback, uid_of_peer

_PROXY_HEADERS = ("Forwarded", "X-Forwarded-For", "X-Real-IP", "Via")


class AccessLevel(StrEnum):
    """The access level that a route requires."""

    PROBE = "probe"
    READ = "read"
    WRITE = "write"
    ALERT = "alert"
    """An Alertmanager, or a client with at least its privileges."""
    PEER = "peer"
    """Another agent. No token grants this level; the handler itself requires a signature on every request."""
    HEARTBEAT = "heartbeat"
    """A scheduled job. The handler itself requires the token of the check."""


_ROLES = {AccessLevel.PROBE: Role.READ, AccessLevel.READ: Role.READ, AccessLevel.WRITE: Role.OPERATOR, AccessLevel.ALERT: Role.ALERTS}
_WRITE_LEVELS = frozenset({AccessLevel.WRITE, AccessLevel.ALERT})


@dataclass(slots=True)
class Access:
    """One agent's access rules. `tokens` is None without a tokens file. `private`: probes need READ."""

    tokens: TokenFile | None = None
    private: bool = False

    async def authorize(self, request: web.Request, level: AccessLevel) -> str:
        """Return the client's identity for the audit log, or raise HTTP 401 or 403 with a message."""
        if level is AccessLevel.PROBE and not self.private:
            return "anybody"
        if level is AccessLevel.PEER:
            return "a peer"
        if level is AccessLevel.HEARTBEAT:
            return "a scheduled job"
        if self.tokens is not None:
            with contextlib.suppress(web.HTTPUnauthorized, web.HTTPForbidden):
                return await self._authorize_client(request, level)
            await self.tokens.catch_up()  # the token may have just been added
        return await self._authorize_client(request, level)

    async def _authorize_client(self, request: web.Request, level: AccessLevel) -> str:
        if self.tokens is not None and not self.tokens.is_loaded:
            if level is AccessLevel.PROBE and is_from_this_host(request):
                return "this host"
            raise _unauthorized(level, Role.READ, "the API is closed, because this agent cannot use its tokens file; see its log")
        bearer = self._bearer(request, level)
        role = _ROLES[level]
        if bearer is not None:
            if not bearer.has_role(role):
                raise web.HTTPForbidden(text=f"the token of {bearer.name} lacks the role {role.value}")
            return f"token {bearer.name}"
        if level not in _WRITE_LEVELS and is_from_this_host(request):
            return "this host"
        if level in _WRITE_LEVELS and self.tokens is None:
            return await _authorize_local_user(request)
        if self.tokens is None:  # a browser would ask for a token that cannot exist
            sentence = "requests from other hosts require a token; configure api.tokens_file"
            raise web.HTTPUnauthorized(text=sentence, headers={"WWW-Authenticate": "Bearer"})
        raise _unauthorized(level, role)

    def _bearer(self, request: web.Request, level: AccessLevel) -> Bearer | None:
        token = _token(request, level)
        if token is None:
            return None
        bearer = None if self.tokens is None else self.tokens.bearer_of(token)
        if bearer is None:
            raise _unauthorized(level, Role.READ, "unknown token")
        return bearer


def _unauthorized(level: AccessLevel, role: Role, sentence: str = "") -> web.HTTPUnauthorized:
    headers = [("WWW-Authenticate", "Bearer")]
    if level not in _WRITE_LEVELS:  # in its own header, because Chromium reads only one challenge from each
        headers.append(("WWW-Authenticate", 'Basic realm="quorate: any name, the token as password"'))
    return web.HTTPUnauthorized(text=sentence or f"a token with the role {role.value} is required", headers=headers)


def _token(request: web.Request, level: AccessLevel) -> str | None:
    scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
    if scheme.lower() == "bearer":
        return credentials.strip()
    if scheme.lower() == "basic" and level not in _WRITE_LEVELS:
        try:
            return base64.b64decode(credentials, validate=True).decode("utf-8").partition(":")[2]
        except (binascii.Error, UnicodeDecodeError):
            return ""
    return None


def is_from_this_host(request: web.Request) -> bool:
    """Return whether the request comes from a user of this host, and not through a proxy or from a page of another site."""
    peer = _socket_address(request, "peername")
    if peer is None or not is_loopback(peer[0]) or any(name in request.headers for name in _PROXY_HEADERS):
        return False
    return _is_localhost_or_ip(request.headers.get("Host", "")) and _is_same_origin(request)


def _is_localhost_or_ip(host: str) -> bool:
    name = urlsplit(f"//{host}").hostname or ""
    if name == "localhost":
        return True
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def _is_same_origin(request: web.Request) -> bool:
    origin = request.headers.get("Origin")
    return origin is None or urlsplit(origin).netloc == request.headers.get("Host")


async def _authorize_local_user(request: web.Request) -> str:
    """Authorise a write without a tokens file. Only the agent's own user or root on this host is allowed."""
    peer = _socket_address(request, "peername")
    local = _socket_address(request, "sockname")
    if peer is None or local is None or not is_from_this_host(request):
        raise web.HTTPForbidden(text="write requests from other hosts require a token; configure api.tokens_file")
    uid = await uid_of_peer(peer, local)
    if uid is None:
        raise web.HTTPForbidden(text="cannot identify the local user; configure api.tokens_file and send a token")
    if uid not in {0, os.geteuid()}:
        raise web.HTTPForbidden(text=f"permission denied for uid {uid}; run as root or as the agent's user, or configure api.tokens_file")
    return f"uid {uid}"


def _socket_address(request: web.Request, key: str) -> tuple[str, int] | None:
    address = None if request.transport is None else request.transport.get_extra_info(key)
    return (str(address[0]), int(address[1])) if isinstance(address, tuple) and len(address) >= 2 else None
