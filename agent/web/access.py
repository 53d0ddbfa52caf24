"""Authorisation of HTTP requests. Access is denied unless a rule grants it.

- PROBE (/livez, /readyz, /groups, /metrics): open on the listening address; like READ if `api.private` is set.
- READ: a token with the role `read`, or root or the agent's user over loopback. Without a tokens file, any user over loopback.
- PEER: another agent, authenticated only by its signature with the shared key (peers.py).
- HEARTBEAT: a scheduled job, authenticated only by the token of its check (heartbeats.py).
- ALERT: like WRITE, but a token with the role `alerts` is also accepted.
- WRITE: a token with the role `operator`, even over loopback. Without a tokens file, root or the agent's user over loopback.

While the tokens file is unusable, READ, ALERT and WRITE are denied to every client.

A client sends its token as Bearer, or signs the request with it (token_signing.py). For reads, a browser may send it as the Basic password.
Writes do not accept that, so that another site cannot use credentials that the browser has cached.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import contextlib
import os
from dataclasses import dataclass, field
from enum import StrEnum

from aiohttp import web

from agent.configuration.tokens import Role, TokenFile
from agent.coordination.peers import token_signing
from agent.coordination.peers.signing import PEER_HEADER, STAMP_HEADER, ReplayGuard
from agent.toolkit.clock import SystemClock
from agent.web.local_client import is_from_this_host, local_uid

RECHECK_INTERVAL_S = 1.0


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
_PROVEN_DIGEST = web.RequestKey("proven_digest", bytes)
"""The hash of the token that signed the request. A signature is admitted only once, but a stream is authorised repeatedly."""


@dataclass(slots=True)
class Access:
    """One agent's access rules. `tokens` is None without a tokens file. `private`: probes need READ. `node` is the agent's name."""

    tokens: TokenFile | None = None
    private: bool = False
    node: str = ""
    replays: ReplayGuard = field(default_factory=lambda: ReplayGuard(SystemClock(), token_signing.STAMP_TTL_S))

    async def authorize(self, request: web.Request, level: AccessLevel) -> str:
        """Return the client's identity for the audit log, or raise HTTP 401 or 403 with a message."""
        if level is AccessLevel.PROBE and not self.private:
            return "anybody"
        if level is AccessLevel.PEER:
            return "a peer"
        if level is AccessLevel.HEARTBEAT:
            return "a scheduled job"
        if request.headers.get("Authorization") == token_signing.SCHEME:
            headers = {"WWW-Authenticate": token_signing.SCHEME, PEER_HEADER: self.node, STAMP_HEADER: self.replays.stamp()}
            raise web.HTTPUnauthorized(text="repeat the request with a signature", headers=headers)
        if self.tokens is not None:
            with contextlib.suppress(web.HTTPUnauthorized, web.HTTPForbidden):
                return await self._authorize_client(request, level)
            await self.tokens.catch_up()  # the token may have just been added
        return await self._authorize_client(request, level)

    async def wait_until_revoked(self, request: web.Request, level: AccessLevel) -> None:
        """Return when a request that was authorised would no longer be."""
        with contextlib.suppress(web.HTTPUnauthorized, web.HTTPForbidden):
            while True:
                await asyncio.sleep(RECHECK_INTERVAL_S)
                await self.authorize(request, level)

    async def _authorize_client(self, request: web.Request, level: AccessLevel) -> str:
        role = _ROLES[level]
        if self.tokens is not None and not self.tokens.is_usable:
            if level is AccessLevel.PROBE and await _is_own_user(request):
                return "this host"
            raise _unauthorized(level, "the API is closed, because this agent cannot use its tokens file; see its log")
        digest = await self._digest(request, level)
        if digest is not None:
            bearer = None if self.tokens is None else self.tokens.current.bearer_with(digest)
            if bearer is None:
                raise _unauthorized(level, "unknown token")
            if not bearer.has_role(role):
                raise web.HTTPForbidden(text=f"the token of {bearer.name} lacks the role {role.value}")
            return f"token {bearer.name}"
        if self.tokens is None:
            return await _authorize_without_tokens(request, level)
        if level not in _WRITE_LEVELS and await _is_own_user(request):
            return "this host"
        raise _unauthorized(level, f"a token with the role {role.value} is required")

    async def _digest(self, request: web.Request, level: AccessLevel) -> bytes | None:
        """Return the hash of the request's token, which is empty if it cannot be a known one, or None if it has no token."""
        scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
        if scheme == token_signing.SCHEME:
            return request.get(_PROVEN_DIGEST) or await self._verify_signature(request, credentials)
        if scheme.lower() == "bearer":
            return token_signing.digest_of(credentials.strip())
        if scheme.lower() == "basic" and level not in _WRITE_LEVELS:
            try:
                return token_signing.digest_of(base64.b64decode(credentials, validate=True).decode("utf-8").partition(":")[2])
            except binascii.Error, ValueError:
                return b""
        return None

    async def _verify_signature(self, request: web.Request, credentials: str) -> bytes:
        parsed = token_signing.parse_credentials(credentials)
        if parsed is None or self.tokens is None:
            return b""
        stamp, nonce, proof = parsed
        signed = token_signing.token_request(request.method, request.raw_path, self.node, stamp, nonce, await request.read())
        digest = token_signing.proven_digest(signed, proof, self.tokens.current.digests)
        if digest is None:
            return b""
        if not self.replays.admit(signed):
            raise web.HTTPServiceUnavailable(text="the request's signature has expired or was already used; try again")
        request[_PROVEN_DIGEST] = digest
        return digest


def _unauthorized(level: AccessLevel, sentence: str) -> web.HTTPUnauthorized:
    headers = [("WWW-Authenticate", "Bearer")]
    if level not in _WRITE_LEVELS:  # in its own header, because Chromium reads only one challenge from each
        headers.append(("WWW-Authenticate", 'Basic realm="quorate: any name, the token as password"'))
    return web.HTTPUnauthorized(text=sentence, headers=headers)


async def _is_own_user(request: web.Request) -> bool:
    return is_from_this_host(request) and await local_uid(request) in {0, os.geteuid()}


async def _authorize_without_tokens(request: web.Request, level: AccessLevel) -> str:
    if level not in _WRITE_LEVELS:
        if is_from_this_host(request):
            return "this host"
        sentence = "requests from other hosts require a token; configure api.tokens_file"
        raise web.HTTPUnauthorized(text=sentence, headers={"WWW-Authenticate": "Bearer"})  # a browser would ask for a Basic password
    if not is_from_this_host(request):
        raise web.HTTPForbidden(text="write requests from other hosts require a token; configure api.tokens_file")
    uid = await local_uid(request)
    if uid is None:
        raise web.HTTPForbidden(text="cannot identify the local user; configure api.tokens_file and send a token")
    if uid not in {0, os.geteuid()}:
        raise web.HTTPForbidden(text=f"permission denied for uid {uid}; run as root or as the agent's user, or configure api.tokens_file")
    return f"uid {uid}"
