"""POST /api/v1/peers/{group}/promise: failsafe requests from other agents. Everything is signed (peers/signing.py).

Only the shared key grants access; tokens and loopback do not. The group's `FailsafeResponder` makes the decision.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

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
from agent.decision.failsafe import PromiseReply, PromiseRequest
from agent.toolkit.codec import CodecError, dumps, loads


class FailsafeResponder(Protocol):
    """Answers the failsafe requests of one group."""

    async def handle_request(self, request: PromiseRequest) -> PromiseReply:
        """Acknowledge the request, or refuse it with a reason."""


class PeerHandlers:
    """The handlers for other agents. `verifier` is None if no peer key is configured; all requests are then rejected."""

    def __init__(self, verifier: PeerVerifier | None, responders: Mapping[str, FailsafeResponder]) -> None:
        self._verifier = verifier
        self._responders = responders

    async def promise(self, request: web.Request) -> web.Response:
        """Handle a leader's request for a failsafe acknowledgement."""
        verifier = self._verifier
        if verifier is None:
            raise web.HTTPNotFound(text="this agent has no peer key, so failsafe mode is unavailable")
        sender, receiver, stamp, nonce = (
            request.headers.get(name, "") for name in (PEER_HEADER, RECEIVER_HEADER, STAMP_HEADER, NONCE_HEADER)
        )
        signed_request = SignedRequest(request.method, request.rel_url.raw_path, sender, receiver, stamp, nonce, await request.read())
        verdict, key = verifier.verify(signed_request, request.headers.get(MAC_HEADER, ""))
        if verdict is Verdict.STRANGER:
            raise web.HTTPUnauthorized(text="the request is not signed with a known peer key, or is addressed to another node")
        if verdict is Verdict.STALE:
            return _signed_response(verifier, signed_request, key, STALE_STAMP_STATUS, b"{}")
        failsafe_request = _parse_request(signed_request, request.match_info["group"])
        responder = None if failsafe_request is None else self._responders.get(failsafe_request.group)
        if failsafe_request is None or responder is None:
            return _signed_response(verifier, signed_request, key, 400 if failsafe_request is None else 404, b"{}")
        return _signed_response(verifier, signed_request, key, 200, dumps(await responder.handle_request(failsafe_request)))


def _parse_request(signed_request: SignedRequest, group: str) -> PromiseRequest | None:
    """Parse the body as a leader's request for a failsafe acknowledgement.

    Return None if the body is invalid, is for another group, or names a leader other than the node that signed the request.
    """
    try:
        failsafe_request = loads(PromiseRequest, signed_request.body)
    except CodecError:
        return None
    return failsafe_request if (failsafe_request.group, failsafe_request.holder) == (group, signed_request.sender) else None


def _signed_response(verifier: PeerVerifier, signed_request: SignedRequest, key: bytes, status: int, body: bytes) -> web.Response:
    signed_response = SignedReply(status, signed_request.sender, verifier.node, verifier.stamp(), signed_request.nonce, body)
    return web.Response(status=status, body=body, headers=signed_response.headers(key), content_type="application/json")
