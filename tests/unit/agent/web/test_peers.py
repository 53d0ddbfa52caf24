"""Tests which hand-built requests the failsafe peer endpoint of a real server accepts."""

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
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.reporting.metrics import Metrics
from agent.routing.connection_lists import ConnectionUpdate
from agent.routing.vip_connections import VipConnections
from agent.toolkit.codec import dumps, loads
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.web.fake_agent import FakeAgent

KEYS = PeerKeys((b"k" * 32,))
PATH = "/api/v1/peers/pg/promise"
QUESTION = PromiseRequest("pg", 7, "round", "pg1", 2.0)


@dataclass
class FakeVoter:
    questions: list[PromiseRequest] = field(default_factory=list)

    async def handle_request(self, request: PromiseRequest) -> PromiseReply:
        self.questions.append(request)
        return PromiseReply("pg2", request.group, request.epoch, request.nonce, promised=True)


@dataclass
class Peer:
    """A hand-written client that acts as another agent."""

    server: RunningServer
    voter: FakeVoter
    stamp: str = ""
    count: int = 0

    async def send(
        self, body: bytes, keys: PeerKeys = KEYS, path: str = PATH, **headers: str
    ) -> tuple[int, bytes, SignedRequest, dict[str, str]]:
        self.count += 1
        signed_request = SignedRequest("POST", path, headers.pop("sender", "pg1"), "pg2", self.stamp, f"n{self.count}", body)
        async with (
            aiohttp.ClientSession() as session,
            session.post(
                f"http://127.0.0.1:{self.server.port}{path}", data=body, headers={**signed_request.headers(keys), **headers}
            ) as response,
        ):
            self.stamp = response.headers.get(STAMP_HEADER, self.stamp)
            return response.status, await response.read(), signed_request, dict(response.headers)


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    voter = FakeVoter()
    vips = VipConnections("pg", ["192.0.2.100/24"], ["pg1"], None, ShiftedClock())
    app = make_app(
        FakeAgent().sources,
        Metrics(),
        Access(None),
        PeerHandlers(PeerVerifier("pg2", KEYS, ShiftedClock()), {"pg": voter}, {"pg": vips.receive}),
    )
    server = await serve(app, "127.0.0.1", 0)
    yield Peer(server, voter)
    await server.close()


async def test_first_request_gets_a_stamp_and_the_second_a_signed_acknowledgement(peer: Peer) -> None:
    assert (await peer.send(dumps(QUESTION)))[0] == 409
    assert peer.voter.questions == []
    status, body, signed_request, headers = await peer.send(dumps(QUESTION))
    assert (status, loads(PromiseReply, body)) == (200, PromiseReply("pg2", "pg", 7, "round", promised=True))
    signed_response = SignedReply(200, "pg1", "pg2", headers[STAMP_HEADER], signed_request.nonce, body)
    assert headers[PEER_HEADER] == "pg2"
    assert find_signing_key(signed_response, headers[MAC_HEADER], KEYS) is not None
    assert peer.voter.questions == [QUESTION]


async def test_replayed_request_is_answered_only_once(peer: Peer) -> None:
    await peer.send(dumps(QUESTION))
    signed_request = SignedRequest("POST", PATH, "pg1", "pg2", peer.stamp, "same", dumps(QUESTION))
    url = f"http://127.0.0.1:{peer.server.port}{PATH}"
    statuses = []
    async with aiohttp.ClientSession() as session:
        for _ in range(2):
            async with session.post(url, data=signed_request.body, headers=signed_request.headers(KEYS)) as response:
                statuses.append(response.status)
    assert (statuses, len(peer.voter.questions)) == ([200, 409], 1)


@pytest.mark.parametrize("headers", [{MAC_HEADER: "0" * 64}, {NONCE_HEADER: "other"}, {PEER_HEADER: "pg3"}, {"Quorate-For": "pg3"}])
async def test_request_with_a_tampered_header_is_unauthorised(peer: Peer, headers: dict[str, str]) -> None:
    assert (await peer.send(dumps(QUESTION)))[0] == 409
    status, _, _, response_headers = await peer.send(dumps(QUESTION), **headers)
    assert (status, MAC_HEADER in response_headers, peer.voter.questions) == (401, False, [])


async def test_request_signed_with_another_key_is_unauthorised(peer: Peer) -> None:
    assert (await peer.send(dumps(QUESTION), PeerKeys((b"x" * 32,))))[0] == 401


async def test_unsigned_request_is_unauthorised_even_on_loopback(peer: Peer) -> None:
    async with aiohttp.ClientSession() as session, session.post(f"http://127.0.0.1:{peer.server.port}{PATH}", data=b"{}") as response:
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
async def test_invalid_request_is_rejected_with_a_signed_response(peer: Peer, body: bytes, status: int) -> None:
    await peer.send(body)
    actual, _, _, headers = await peer.send(body)
    assert (actual, MAC_HEADER in headers, peer.voter.questions) == (status, True, [])


async def test_request_for_a_group_in_which_this_node_does_not_vote_is_404(peer: Peer) -> None:
    other = dumps(replace(QUESTION, group="other"))
    await peer.send(other, path="/api/v1/peers/other/promise")
    assert (await peer.send(other, path="/api/v1/peers/other/promise"))[0] == 404


async def test_peer_endpoint_is_404_without_a_peer_key() -> None:
    server = await serve(make_app(FakeAgent().sources, Metrics(), Access(None)), "127.0.0.1", 0)
    try:
        assert (await Peer(server, FakeVoter()).send(dumps(QUESTION)))[0] == 404
    finally:
        await server.close()


@pytest.mark.parametrize(
    ("sender", "keys", "status"),
    [("pg1", KEYS, 200), ("witness", KEYS, 404), ("pg1", PeerKeys((b"x" * 32,)), 401)],
    ids=["member", "witness", "no key"],
)
async def test_connections_are_accepted_only_from_a_member_with_the_key(peer: Peer, sender: str, keys: PeerKeys, status: int) -> None:
    for _ in range(2):
        reply = await peer.send(dumps(ConnectionUpdate(0, (bytes(12),))), keys, "/api/v1/peers/pg/connections", sender=sender)
    assert reply[0] == status
