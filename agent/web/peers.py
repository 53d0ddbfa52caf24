"""/api/v1/peers: requests from other agents. Everything is signed (peers/signing.py).

Only the shared key grants access; tokens and loopback do not.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from aiohttp import web

from agent.coordination.peers.client import STALE_STAMP_STATUS
from agent.coordination.peers.signing import (
    MAC_HEADER,
    NONCE_HEADER,
    PEER_HEADER,
    RECEIVER_HEADER,
    STAMP_HEADER,
    PeerVerifier,
    SignedReply,
    SignedRequest,
    Verdict,
)
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.group.failsafe_voter import FailsafeVoter
from agent.routing.connection_lists import ConnectionUpdate, UpdateReply
from agent.toolkit.codec import CodecError, dumps, loads

ConnectionReceiver = Callable[[str, ConnectionUpdate], UpdateReply | None]
"""Applies a node's update of a group's VIP connections. It returns the reply, or None if that node may not send any."""
_Responder = Callable[[SignedRequest], Awaitable[object | None]]


class PeerHandlers:
    """The handlers for other agents. `verifier` is None if no peer key is configured; all requests are then rejected."""

    def __init__(
        self,
        verifier: PeerVerifier | None,
        responders: Mapping[str, FailsafeVoter],
        receivers: Mapping[str, ConnectionReceiver] | None = None,
    ) -> None:
        self._verifier = verifier
        self._responders = responders
        self._receivers = receivers or {}
        # Updates can be frequent, and must never use up the nonces that failsafe mode needs.
        self._update_verifier = None if verifier is None else verifier.independent_copy()

    async def promise(self, request: web.Request) -> web.Response:
        """Handle a leader's request for a failsafe acknowledgement."""
        group = request.match_info["group"]

        async def respond(signed_request: SignedRequest) -> PromiseReply | None:
            failsafe_request = loads(PromiseRequest, signed_request.body)
            if (failsafe_request.group, failsafe_request.holder) != (group, signed_request.sender):
                raise CodecError("the request is for another group, or names a leader other than its sender")
            responder = self._responders.get(group)
            return None if responder is None else await responder.handle_request(failsafe_request)

        return await _handle(request, self._verifier, respond)

    async def connections(self, request: web.Request) -> web.Response:
        """Handle an update of the connections to a group's VIPs."""
        receive = self._receivers.get(request.match_info["group"])

        async def respond(signed_request: SignedRequest) -> object | None:
            return None if receive is None else receive(signed_request.sender, loads(ConnectionUpdate, signed_request.body))

        return await _handle(request, self._update_verifier, respond)


async def _handle(request: web.Request, verifier: PeerVerifier | None, respond: _Responder) -> web.Response:
    """Authenticate the request, and sign what `respond` returns. None means 404, and CodecError 400."""
    if verifier is None:
        raise web.HTTPNotFound(text="this agent has no peer key, so failsafe mode is unavailable")
    sender, receiver, stamp, nonce = (request.headers.get(name, "") for name in (PEER_HEADER, RECEIVER_HEADER, STAMP_HEADER, NONCE_HEADER))
    signed_request = SignedRequest(request.method, request.rel_url.raw_path, sender, receiver, stamp, nonce, await request.read())
    verdict, key = verifier.verify(signed_request, request.headers.get(MAC_HEADER, ""))
    if verdict is Verdict.STRANGER:
        raise web.HTTPUnauthorized(text="the request is not signed with a known peer key, or is addressed to another node")
    if verdict is Verdict.STALE:
        return _signed_response(verifier, signed_request, key, STALE_STAMP_STATUS, b"{}")
    try:
        reply = await respond(signed_request)
    except CodecError:
        return _signed_response(verifier, signed_request, key, 400, b"{}")
    if reply is None:
        return _signed_response(verifier, signed_request, key, 404, b"{}")
    return _signed_response(verifier, signed_request, key, 200, dumps(reply))


def _signed_response(verifier: PeerVerifier, signed_request: SignedRequest, key: bytes, status: int, body: bytes) -> web.Response:
    signed_response = SignedReply(status, signed_request.sender, verifier.node, verifier.stamp(), signed_request.nonce, body)
    return web.Response(status=status, body=body, headers=signed_response.headers(key), content_type="application/json")
