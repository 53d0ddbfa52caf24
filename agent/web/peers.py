"""POST /api/v1/peers/{group}/promise: failsafe requests from other agents. Everything is signed (peers/signing.py).

Only the shared key grants access; tokens and loopback do not. The group's `FailsafeResponder` makes the decision.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from aiohttp import web

from agent.coordination.peers.client import STALE
from agent.coordination.peers.signing import MAC, MEANT, NONCE, PEER, STAMP, Answered, Asked, PeerVerifier, Verdict
from agent.decision.failsafe import PromiseReply, Question
from agent.toolkit.codec import CodecError, dumps, loads


class Desk(Protocol):
    """Answers the failsafe requests of one group."""

    async def answer(self, question: Question) -> PromiseReply:
        """Acknowledge the request, or refuse it with a reason."""


class PeerEdge:
    """The handlers for other agents. `verifier` is None if no peer key is configured; all requests are then rejected."""

    def __init__(self, door: PeerVerifier | None, desks: Mapping[str, Desk]) -> None:
        self._door = door
        self._desks = desks

    async def promise(self, request: web.Request) -> web.Response:
        """Handle a leader's request for a failsafe acknowledgement."""
        door = self._door
        if door is None:
            raise web.HTTPNotFound(text="this agent has no peer key, so failsafe mode is unavailable")
        sender, receiver, stamp, nonce = (request.headers.get(name, "") for name in (PEER, MEANT, STAMP, NONCE))
        asked = Asked(request.method, request.rel_url.raw_path, sender, receiver, stamp, nonce, await request.read())
        verdict, key = door.judge(asked, request.headers.get(MAC, ""))
        if verdict is Verdict.STRANGER:
            raise web.HTTPUnauthorized(text="the request is not signed with a known peer key, or is addressed to another node")
        if verdict is Verdict.STALE:
            return _signed(door, asked, key, STALE, b"{}")
        question = _question(asked, request.match_info["group"])
        desk = None if question is None else self._desks.get(question.group)
        if question is None or desk is None:
            return _signed(door, asked, key, 400 if question is None else 404, b"{}")
        return _signed(door, asked, key, 200, dumps(await desk.answer(question)))


def _question(asked: Asked, group: str) -> Question | None:
    """Return the failsafe request in the body, or None unless it is valid, is for this group, and was sent by the leader that it names."""
    try:
        question = loads(Question, asked.body)
    except CodecError:
        return None
    return question if (question.group, question.holder) == (group, asked.sender) else None


def _signed(door: PeerVerifier, asked: Asked, key: bytes, status: int, body: bytes) -> web.Response:
    answered = Answered(status, asked.sender, door.node, door.stamp(), asked.nonce, body)
    return web.Response(status=status, body=body, headers=answered.headers(key), content_type="application/json")
