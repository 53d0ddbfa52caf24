"""Tests the peer client against servers on loopback: real agent APIs, and servers that impersonate one."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
import pytest
import trustme
from aiohttp import web

from agent.configuration.model import ApiTls
from agent.coordination.peers.client import PeerClient, peer_tls_context
from agent.coordination.peers.keys import AcceptedKeys, PeerKeyFile, PeerKeys
from agent.coordination.peers.signing import STAMP_TTL_S, PeerVerifier
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.reporting.metrics import Metrics
from agent.toolkit.codec import dumps
from agent.toolkit.errors import PeerError
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import make_app, serve
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.web.fake_agent import FakeAgent

KEYS = PeerKeys((b"k" * 32, b"o" * 32))
REQUEST = PromiseRequest("pg", 7, "round", "pg1", 2.0)
PROMISED = PromiseReply("pg2", "pg", 7, "round", promised=True)


@dataclass
class FakeVoter:
    requests: list[PromiseRequest] = field(default_factory=list)
    gate: asyncio.Event | None = None

    async def handle_request(self, request: PromiseRequest) -> PromiseReply:
        self.requests.append(request)
        if self.gate is not None:
            await self.gate.wait()
        return PROMISED


@asynccontextmanager
async def agent(voter: FakeVoter, keys: AcceptedKeys = KEYS, node: str = "pg2", tls: ApiTls | None = None) -> AsyncIterator[str]:
    """Serve a real agent API, and yield its HOST:PORT."""
    app = make_app(FakeAgent().sources, Metrics(), Access(None), PeerHandlers(PeerVerifier(node, keys, ShiftedClock()), {"pg": voter}))
    serving = await serve(app, "127.0.0.1", 0, tls)
    try:
        yield f"127.0.0.1:{serving.port}"
    finally:
        await serving.close()


@asynccontextmanager
async def impostor(handle: Callable[[web.Request], Awaitable[web.StreamResponse]]) -> AsyncIterator[str]:
    """Serve `handle` on a server that is not an agent, and yield its HOST:PORT."""
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", handle)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    try:
        yield f"127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@asynccontextmanager
async def client(
    address: str, keys: AcceptedKeys = KEYS, tls: ApiTls | None = None, clock: ShiftedClock | None = None
) -> AsyncIterator[PeerClient]:
    peer_client = PeerClient("pg1", {"pg2": address}, keys, clock or ShiftedClock(), None if tls is None else peer_tls_context(tls))
    try:
        yield peer_client
    finally:
        await peer_client.close()


async def test_signed_reply_is_accepted() -> None:
    voter = FakeVoter()
    async with agent(voter) as address, client(address) as peer_client:
        for _ in range(3):
            assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED
    assert voter.requests == [REQUEST] * 3


async def test_closed_client_opens_no_new_connection() -> None:
    async with agent(FakeVoter()) as address, client(address) as peer_client:
        await peer_client.close()
        with pytest.raises(PeerError, match="this agent is stopping"):
            await peer_client.request_promise("pg2", REQUEST, 5.0)


async def test_request_to_a_restarted_voter_is_retried_with_its_new_stamp() -> None:
    async with agent(FakeVoter()) as address, client(address) as peer_client:
        await peer_client.request_promise("pg2", REQUEST, 5.0)
        peer_client._stamps["pg2"] = "an-earlier-life"
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_proxy_environment_variables_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    async with agent(FakeVoter()) as address, client(address) as peer_client:
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_requests_succeed_despite_a_large_clock_offset() -> None:
    clock = ShiftedClock()
    clock.shift_s = 60 * STAMP_TTL_S
    async with agent(FakeVoter()) as address, client(address, clock=clock) as peer_client:
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_requests_succeed_while_the_two_sides_sign_with_different_keys() -> None:
    old_first = PeerKeys((b"o" * 32, b"k" * 32))
    async with agent(FakeVoter(), old_first) as address, client(address) as peer_client:
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


@pytest.mark.parametrize("first", ["asked.key", "asking.key"])
async def test_key_can_be_rotated_one_host_at_a_time(tmp_path: Path, first: str) -> None:
    """The rotation needs no restart, and no request fails during it."""

    def write(name: str, key: str) -> Path:
        (tmp_path / name).write_text(key * 32)
        (tmp_path / name).chmod(0o600)
        return tmp_path / name

    server_keys, client_keys = (PeerKeyFile(write(name, "k"), ShiftedClock()) for name in ("asked.key", "asking.key"))
    async with agent(FakeVoter(), server_keys) as address, client(address, client_keys) as peer_client:
        for name in (first, *{"asked.key", "asking.key"} - {first}):
            assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED
            write(name, "new")
            assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED
        async with client(address, PeerKeys((b"new" * 32,))) as restarted:
            assert await restarted.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_request_with_an_unknown_key_is_refused() -> None:
    voter = FakeVoter()
    async with agent(voter, PeerKeys((b"x" * 32,))) as address, client(address) as peer_client:
        with pytest.raises(PeerError, match=r"HTTP 401.* pg2.*peer key"):
            await peer_client.request_promise("pg2", REQUEST, 5.0)
    assert voter.requests == []


async def test_reply_from_a_different_node_is_rejected() -> None:
    voter = FakeVoter()
    async with agent(voter, node="pg3") as address, client(address) as peer_client:
        with pytest.raises(PeerError, match="not from the agent of pg2"):
            await peer_client.request_promise("pg2", REQUEST, 5.0)
    assert voter.requests == []


async def test_replayed_signed_reply_is_rejected() -> None:
    """The impostor returns an exact copy of the reply to an earlier request."""
    recorded: list[tuple[int, bytes, dict[str, str]]] = []
    async with agent(FakeVoter()) as address, aiohttp.ClientSession() as session:

        async def replay(request: web.Request) -> web.Response:
            if not recorded:
                url = f"http://{address}{request.path}"
                body = await request.read()
                async with session.post(url, data=body, headers=_signed(request.headers)) as real:
                    recorded.append((real.status, await real.read(), _signed(real.headers)))
            status, reply_body, headers = recorded[0]
            return web.Response(status=status, body=reply_body, headers=headers)

        async with impostor(replay) as impostor_address, client(impostor_address) as peer_client:
            with pytest.raises(PeerError, match="not from the agent of pg2"):
                await peer_client.request_promise("pg2", REQUEST, 5.0)
    assert recorded[0][0] == 409, "the first reply was accepted, because it matched its request"


def _signed(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.startswith("Quorate-")}


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (web.Response(body=dumps(PROMISED)), "not from the agent of pg2"),
        (web.Response(status=302, headers={"Location": "http://192.0.2.1/"}), r"HTTP 302\) is not"),
        (web.Response(status=500), r"HTTP 500\) is not"),
        (web.Response(body=b"x" * 20_000), "too long"),
    ],
    ids=["unsigned", "redirect", "broken", "long"],
)
async def test_response_from_a_server_that_is_not_an_agent_is_rejected(response: web.Response, message: str) -> None:
    async def handle(_: web.Request) -> web.Response:
        return response

    async with impostor(handle) as address, client(address) as peer_client:
        with pytest.raises(PeerError, match=message):
            await peer_client.request_promise("pg2", REQUEST, 5.0)


async def test_request_to_a_hanging_voter_times_out_and_the_next_succeeds() -> None:
    voter = FakeVoter(gate=asyncio.Event())
    async with agent(voter) as address, client(address) as peer_client:
        with pytest.raises(PeerError, match=r"no response within 0.3 s"):
            await peer_client.request_promise("pg2", REQUEST, 0.3)
        assert voter.gate is not None
        voter.gate.set()
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_request_without_a_reply_is_repeated_before_it_times_out() -> None:
    class VoterThatMissesOneRequest(FakeVoter):
        async def handle_request(self, request: PromiseRequest) -> PromiseReply:
            self.gate = None if self.requests else asyncio.Event()
            return await super().handle_request(request)

    async with agent(VoterThatMissesOneRequest()) as address, client(address) as peer_client:
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_unreachable_or_unconfigured_voter_gives_a_clear_error() -> None:
    async with agent(FakeVoter()) as address:
        pass
    async with client(address) as peer_client:
        with pytest.raises(PeerError, match="unreachable"):
            await peer_client.request_promise("pg2", REQUEST, 5.0)
        with pytest.raises(PeerError, match="not configured"):
            await peer_client.request_promise("pg9", REQUEST, 5.0)


async def test_request_for_a_group_the_voter_does_not_know_returns_404() -> None:
    async with agent(FakeVoter()) as address, client(address) as peer_client:
        with pytest.raises(PeerError, match="HTTP 404"):
            await peer_client.request_promise("pg2", PromiseRequest("other", 7, "round", "pg1", 2.0), 5.0)


# ------------------------------------------------------------------ TLS


def certificate(ca: trustme.CA, directory: Path, name: str, *, client_ca: bool) -> ApiTls:
    issued = ca.issue_cert(name)
    for path, pem in (
        (directory / f"{name}.crt", issued.cert_chain_pems[0]),
        (directory / f"{name}.key", issued.private_key_pem),
        (directory / "ca.crt", ca.cert_pem),
    ):
        pem.write_to_path(path)
    return ApiTls(cert=directory / f"{name}.crt", key=directory / f"{name}.key", client_ca=directory / "ca.crt" if client_ca else None)


@pytest.mark.parametrize("client_ca", [True, False])
async def test_request_succeeds_over_tls_with_and_without_client_certificates(tmp_path: Path, client_ca: bool) -> None:
    ca = trustme.CA()
    theirs, ours = (certificate(ca, tmp_path, name, client_ca=client_ca) for name in ("pg2.example.test", "pg1.example.test"))
    async with agent(FakeVoter(), tls=theirs) as address, client(address, tls=ours) as peer_client:
        assert await peer_client.request_promise("pg2", REQUEST, 5.0) == PROMISED


async def test_certificate_from_another_ca_is_refused(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    theirs = certificate(trustme.CA(), tmp_path / "a", "pg2.example.test", client_ca=False)
    ours = certificate(trustme.CA(), tmp_path / "b", "pg1.example.test", client_ca=True)
    async with agent(FakeVoter(), tls=theirs) as address, client(address, tls=ours) as peer_client:
        with pytest.raises(PeerError, match="unreachable"):
            await peer_client.request_promise("pg2", REQUEST, 5.0)


def test_unusable_tls_files_do_not_weaken_the_verification_of_peers(tmp_path: Path) -> None:
    file = tmp_path / "x"
    file.write_text("nothing")
    contexts = [peer_tls_context(ApiTls(cert=file, key=file, client_ca=ca)).latest() for ca in (None, file)]
    assert [(context.verify_mode, context.get_ca_certs()) for context in contexts] == [(ssl.CERT_NONE, []), (ssl.CERT_REQUIRED, [])]
