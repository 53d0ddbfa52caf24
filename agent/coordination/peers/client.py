"""Sends requests directly to other agents over persistent HTTP connections, bypassing the coordinator.

It uses no proxy from the environment, no redirects and no cookies, and each request has its own timeout. A reply counts only if the
addressed node signed it for this request with the shared key, because an address may have moved to another host.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import aiohttp

from agent.coordination.peers.keys import AcceptedKeys, PeerKeys
from agent.coordination.peers.signing import MAC_HEADER, PEER_HEADER, STAMP_HEADER, SignedReply, SignedRequest, find_signing_key
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.toolkit.clients.http_session import open_session
from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.errors import PeerError
from agent.toolkit.security.tls import ReloadingTlsContext, Tls
from agent.toolkit.waiting import cancel_and_wait

MAX_REPLY_BYTES = 16 << 10
MAX_ATTEMPTS = 5
MIN_REPEAT_INTERVAL_S = 0.2
KEEPALIVE_S = 25.0
"""Shorter than the server's idle timeout, so that the server never closes a connection during a request."""
STALE_STAMP_STATUS = 409
"""The HTTP status that asks the sender to retry with the stamp in the reply."""
UNKNOWN_KEY_STATUS = 401
"""The HTTP status from an agent that does not know the signing key."""


class ApiTls(Protocol):
    """The agents' own certificates (`api.tls`)."""

    @property
    def cert(self) -> Path: ...
    @property
    def key(self) -> Path: ...
    @property
    def client_ca(self) -> Path | None: ...


class _UnknownKey(PeerError):
    """The other agent does not know the key that signed the request."""


def peer_tls_context(tls: ApiTls) -> ReloadingTlsContext:
    """Return the TLS context for connections to other agents. The peer key proves their identity, not the name in a certificate.

    With `client_ca`, both sides must present a certificate from that CA. The files are reloaded when they change. Until they
    are usable, only connections that need no certificate succeed.
    """
    return Tls(tls.client_ca, tls.client_ca is not None, tls.cert, tls.key, verify_name=False).tolerant_context()


@dataclass(frozen=True, slots=True)
class _Reply:
    status: int
    body: bytes


class PeerClient:
    """Implements tools.PeerTransport. `addresses` has each agent's HOST:PORT, and `tls` is the context for https, if it is used."""

    def __init__(
        self, node: str, addresses: Mapping[str, str], keys: AcceptedKeys, clock: Clock, tls: ssl.SSLContext | None = None
    ) -> None:
        self._node = node
        self._addresses = dict(addresses)
        self._keys = keys
        self._clock = clock
        self._tls = tls
        self._stamps: dict[str, str] = {}
        self._working_keys: dict[str, bytes] = {}
        """The key that each node last accepted. During a key rotation, not all nodes have the new one."""
        self._session: aiohttp.ClientSession | None = None
        self._is_closed = False

    async def request_promise(self, node: str, request: PromiseRequest, timeout_s: float) -> PromiseReply:
        """Request a failsafe acknowledgement from `node`, and return its reply. Raises `PeerError` if there is no authentic reply.

        A request that has no reply yet is repeated on another connection. After a network stall, TCP would wait for up to a second before
        it sent the first one again, and the lease may end sooner. An acknowledgement may be requested any number of times.
        """
        path = f"/api/v1/peers/{request.group}/promise"
        attempts: list[asyncio.Task[PromiseReply]] = []
        try:
            while True:
                attempts.append(asyncio.create_task(self.exchange(node, path, request, PromiseReply, timeout_s)))
                pause_s = max(MIN_REPEAT_INTERVAL_S, timeout_s / MAX_ATTEMPTS) if len(attempts) < MAX_ATTEMPTS else None
                done, _ = await asyncio.wait(attempts, timeout=pause_s, return_when=asyncio.FIRST_COMPLETED)
                if done:
                    return done.pop().result()
        finally:
            await cancel_and_wait(*attempts)

    async def ping(self, node: str, group: str, timeout_s: float) -> None:
        """Raise `PeerError` unless `node` would accept a failsafe request as authentic. The request is empty, and so binds no voter."""
        await self._send(node, f"/api/v1/peers/{group}/promise", b"{}", timeout_s)

    async def exchange[T](self, node: str, path: str, request: object, reply_type: type[T], timeout_s: float) -> T:
        """Send a request to `node`, and return its reply. Raises `PeerError` if there is no authentic reply."""
        reply = await self._send(node, path, dumps(request), timeout_s)
        if reply.status != 200:
            raise PeerError(f"the agent responded with HTTP {reply.status}")
        try:
            return loads(reply_type, reply.body)
        except CodecError as error:
            raise PeerError(f"invalid reply from the agent ({error})") from None

    async def close(self) -> None:
        """Close all connections. The client cannot be used afterwards."""
        self._is_closed = True
        if self._session is not None:
            await self._session.close()

    async def _send(self, node: str, path: str, body: bytes, timeout_s: float) -> _Reply:
        if node not in self._addresses:
            raise PeerError("the agent's address is not configured")
        try:
            async with asyncio.timeout(timeout_s):
                return await self._send_with_each_key(node, path, body)
        except TimeoutError:
            raise PeerError(f"no response within {timeout_s:g} s") from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise PeerError(f"the agent is unreachable ({_error_text(error)})") from error

    async def _send_with_each_key(self, node: str, path: str, body: bytes) -> _Reply:
        """Send the request with the key that the node last accepted. If that is rejected, try the other keys."""
        *first_keys, last_key = sorted(self._keys.keys, key=lambda key: key != self._working_keys.get(node))
        for key in first_keys:
            with contextlib.suppress(_UnknownKey):
                return await self._send_with_key(key, node, path, body)
        return await self._send_with_key(last_key, node, path, body)

    async def _send_with_key(self, key: bytes, node: str, path: str, body: bytes) -> _Reply:
        reply = await self._post(key, node, path, body)
        self._working_keys[node] = key
        return reply if reply.status != STALE_STAMP_STATUS else await self._post(key, node, path, body)

    async def _post(self, key: bytes, node: str, path: str, body: bytes) -> _Reply:
        request = SignedRequest("POST", path, self._node, node, self._stamps.get(node, ""), self._clock.nonce(), body)
        url = f"{'http' if self._tls is None else 'https'}://{self._addresses[node]}{path}"
        async with self._http_session().post(url, data=body, headers=request.headers(PeerKeys((key,))), allow_redirects=False) as response:
            if response.content_length is None or response.content_length > MAX_REPLY_BYTES:
                raise PeerError("the agent's reply has no Content-Length or is too long")
            reply = _Reply(response.status, await response.read())
            self._verify_reply(request, reply, response.headers)
        return reply

    def _verify_reply(self, request: SignedRequest, reply: _Reply, headers: Mapping[str, str]) -> None:
        """Raise `PeerError` unless the addressed node signed the reply for this request. Store its stamp for the next request."""
        stamp = headers.get(STAMP_HEADER, "")
        signed_reply = SignedReply(reply.status, request.sender, request.receiver, stamp, request.nonce, reply.body)
        if headers.get(PEER_HEADER) != request.receiver or find_signing_key(signed_reply, headers.get(MAC_HEADER, ""), self._keys) is None:
            error_type = _UnknownKey if reply.status == UNKNOWN_KEY_STATUS else PeerError
            raise error_type(
                f"the reply (HTTP {reply.status}) is not from the agent of {request.receiver}, or that agent has a different peer key"
            )
        self._stamps[request.receiver] = stamp

    def _http_session(self) -> aiohttp.ClientSession:
        if self._is_closed:
            raise PeerError("this agent is stopping")
        if self._session is None:
            self._session = open_session(self._tls, cache_names=True, max_connections=64, keepalive_s=KEEPALIVE_S)
        return self._session


def _error_text(error: Exception) -> str:
    if isinstance(error, aiohttp.ClientConnectorError):
        return error.os_error.strerror or "the connection was refused"
    return str(error) or type(error).__name__
