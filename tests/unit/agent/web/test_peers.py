"""Tests which hand-built requests the failsafe peer endpoint of a real server accepts."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace

import aiohttp
import pytest

from agent.coordination.peers.keys import PeerKeys
from agent.coordination.peers.signing import (
    MAC_HEADER,
    NONCE_HEADER,
    PEER_HEADER,
    STAMP_HEADER,
    PeerVerifier,
    SignedReply,
    SignedRequest,
    find_signing_key,
)
from agent.decision.failsafe import PromiseReply, PromiseRequest
from agent.reporting.metrics import Metrics
from agent.toolkit.codec import dumps, loads
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from tests.unit.agent.stage import ShiftedClock
from tests.unit.agent.web.face import Face

KEYS = PeerKeys((b"k" * 32,))
PATH = "/api/v1/peers/pg/promise"
QUESTION = PromiseRequest("pg", 7, "round", "pg1", 2.0)


@dataclass
class Desk:
    asked: list[PromiseRequest] = field(default_factory=list)

    async def handle_request(self, request: PromiseRequest) -> PromiseReply:
        self.asked.append(request)
        return PromiseReply("pg2", request.group, request.epoch, request.nonce, promised=True)


@dataclass
class Peer:
    """A hand-written client that acts as another agent."""

    serving: RunningServer
    desk: Desk
    stamp: str = ""
    count: int = 0

    async def ask(
        self, body: bytes, keys: PeerKeys = KEYS, path: str = PATH, **headers: str
    ) -> tuple[int, bytes, SignedRequest, dict[str, str]]:
        self.count += 1
        asked = SignedRequest("POST", path, headers.pop("sender", "pg1"), "pg2", self.stamp, f"n{self.count}", body)
        async with (
            aiohttp.ClientSession() as session,
            session.post(f"http://127.0.0.1:{self.serving.port}{path}", data=body, headers={**asked.headers(keys), **headers}) as response,
        ):
            self.stamp = response.headers.get(STAMP_HEADER, self.stamp)
            return response.status, await response.read(), asked, dict(response.headers)


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    desk = Desk()
    app = make_app(Face().sources, Metrics(), Access(None), PeerHandlers(PeerVerifier("pg2", KEYS, ShiftedClock()), {"pg": desk}))
    serving = await serve(app, "127.0.0.1", 0)
    yield Peer(serving, desk)
    await serving.close()


async def test_the_first_question_gets_a_stamp_and_the_second_an_answer(peer: Peer) -> None:
    assert (await peer.ask(dumps(QUESTION)))[0] == 409
    assert peer.desk.asked == []
    status, body, asked, headers = await peer.ask(dumps(QUESTION))
    assert (status, loads(PromiseReply, body)) == (200, PromiseReply("pg2", "pg", 7, "round", promised=True))
    answered = SignedReply(200, "pg1", "pg2", headers[STAMP_HEADER], asked.nonce, body)
    assert headers[PEER_HEADER] == "pg2"
    assert find_signing_key(answered, headers[MAC_HEADER], KEYS) is not None
    assert peer.desk.asked == [QUESTION]


async def test_a_question_that_is_sent_twice_is_answered_once(peer: Peer) -> None:
    await peer.ask(dumps(QUESTION))
    asked = SignedRequest("POST", PATH, "pg1", "pg2", peer.stamp, "same", dumps(QUESTION))
    url = f"http://127.0.0.1:{peer.serving.port}{PATH}"
    statuses = []
    async with aiohttp.ClientSession() as session:
        for _ in range(2):
            async with session.post(url, data=asked.body, headers=asked.headers(KEYS)) as response:
                statuses.append(response.status)
    assert (statuses, len(peer.desk.asked)) == ([200, 409], 1)


@pytest.mark.parametrize("headers", [{MAC_HEADER: "0" * 64}, {NONCE_HEADER: "other"}, {PEER_HEADER: "pg3"}, {"Quorate-For": "pg3"}])
async def test_who_is_not_signed_for_does_not_come_in(peer: Peer, headers: dict[str, str]) -> None:
    assert (await peer.ask(dumps(QUESTION)))[0] == 409
    status, _, _, got = await peer.ask(dumps(QUESTION), **headers)
    assert (status, MAC_HEADER in got, peer.desk.asked) == (401, False, [])


async def test_another_key_does_not_open(peer: Peer) -> None:
    assert (await peer.ask(dumps(QUESTION), PeerKeys((b"x" * 32,))))[0] == 401


async def test_no_token_and_no_loopback_opens_it(peer: Peer) -> None:
    async with aiohttp.ClientSession() as session, session.post(f"http://127.0.0.1:{peer.serving.port}{PATH}", data=b"{}") as response:
        assert response.status == 401


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"{}", 400),
        (b"nonsense", 400),
        (dumps(replace(QUESTION, group="other")), 400),
        (dumps(replace(QUESTION, holder="pg3")), 400),
    ],
)
async def test_a_question_that_makes_no_sense_is_refused_in_a_signed_answer(peer: Peer, body: bytes, status: int) -> None:
    await peer.ask(body)
    got, _, _, headers = await peer.ask(body)
    assert (got, MAC_HEADER in headers, peer.desk.asked) == (status, True, [])


async def test_a_group_that_this_node_does_not_vote_in(peer: Peer) -> None:
    other = dumps(replace(QUESTION, group="other"))
    await peer.ask(other, path="/api/v1/peers/other/promise")
    assert (await peer.ask(other, path="/api/v1/peers/other/promise"))[0] == 404


async def test_without_a_key_nobody_comes_in() -> None:
    serving = await serve(make_app(Face().sources, Metrics(), Access(None)), "127.0.0.1", 0)
    try:
        assert (await Peer(serving, Desk()).ask(dumps(QUESTION)))[0] == 404
    finally:
        await serving.close()
