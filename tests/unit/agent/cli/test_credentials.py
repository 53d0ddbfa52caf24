"""What the command line sends in place of its token, and what someone who captures that can do with it."""

import ctypes
import hashlib
import http.client
import json
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli import credentials
from agent.cli.api_client import ApiClient
from agent.cli.credentials import Token
from agent.cli.errors import NoAgentReachable, Refused
from agent.configuration.tokens import TokenFile
from agent.coordination.peers import token_signing
from agent.coordination.peers.signing import STAMP_HEADER, ReplayGuard
from agent.web.access import Access
from tests.features import require_root
from tests.unit.agent.cli.conftest import running_agent
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.web.fake_agent import FakeAgent

TOKEN = "annas-token-0123456789"
HASH = hashlib.sha256(TOKEN.encode()).hexdigest()
PATH = "/api/v1/intents"
PAUSE = {"kind": "pause", "group": "pg-main"}
BODY = json.dumps(PAUSE).encode()


@pytest.fixture
def tokens(tmp_path: Path) -> TokenFile:
    file = tmp_path / "tokens.yaml"
    file.touch(0o600)
    file.write_text(f"tokens: [{{name: bob, roles: [read], token: {TOKEN[::-1]}}}, {{name: anna, roles: [operator], sha256: {HASH}}}]")
    return TokenFile(file)


@pytest.fixture
def on_another_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(credentials, "_is_on_this_host", lambda _: False)


def client(*ports: int, token: str = TOKEN, owner_uid: int | None = None) -> ApiClient:
    return ApiClient(tuple((f"n{number}", "127.0.0.1", port) for number, port in enumerate(ports, 1)), None, Token(token, owner_uid))


def send(port: int, authorization: str, path: str = PATH, body: bytes = BODY, method: str = "POST") -> http.client.HTTPResponse:
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request(method, path, body, {"Authorization": authorization, "Content-Type": "application/json"})
        response = connection.getresponse()
        response.read()
        return response


def signature(port: int, token: str = TOKEN) -> str:
    stamp = send(port, token_signing.SCHEME).headers[STAMP_HEADER]
    return token_signing.authorization(token_signing.token_request("POST", PATH, "n1", stamp, "ab", BODY), token)


@pytest.mark.usefixtures("on_another_host")
def test_requests_are_signed_with_a_token_that_is_stored_as_a_hash(tokens: TokenFile, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = []
    sendall = socket.socket.sendall
    monkeypatch.setattr(socket.socket, "sendall", lambda self, data: (sent.append(data), sendall(self, data)))
    agent = FakeAgent()
    with running_agent(agent, Access(tokens, node="n1")) as port:
        assert client(port).post(PATH, PAUSE).status == 202
        assert client(port).get("/api/v1/status?a=%C3%A4+b").status == 200
        with pytest.raises(Refused, match="bob lacks the role operator"):
            client(port, token=TOKEN[::-1]).post(PATH, PAUSE)
        with pytest.raises(Refused, match="unknown token"):
            client(port, token=HASH).post(PATH, PAUSE)
    assert [intent.who for intent in agent.intents.values()] == ["token anna"]
    wire = b"".join(sent).decode()
    assert wire.count("Authorization") == 2 * (4 + 3)  # each POST follows the request for its stamp
    assert [secret for secret in (TOKEN, TOKEN.encode().hex(), HASH, "Bearer") if secret in wire] == []


def test_captured_request_cannot_be_changed_repeated_or_sent_to_another_agent(tokens: TokenFile) -> None:
    agent = FakeAgent()
    with (
        running_agent(agent, Access(tokens, node="n1")) as port,
        running_agent(agent, Access(tokens, node="n2")) as other_node,
        running_agent(agent, Access(tokens, node="n1")) as same_name,
    ):
        captured = signature(port)
        assert send(port, captured, body=BODY.replace(b"pause", b"resume")).status == 401
        assert send(port, captured, f"{PATH}?a").status == 401
        assert send(port, captured, "/api/v1/status", method="GET").status == 401
        assert send(other_node, captured).status == 401
        assert send(same_name, captured).status == 503
        assert not agent.intents
        assert [send(port, captured).status for _ in range(2)] == [202, 503]
    assert len(agent.intents) == 1


def test_signature_expires(tokens: TokenFile) -> None:
    clock = ShiftedClock()
    with running_agent(FakeAgent(), Access(tokens, node="n1", replays=ReplayGuard(clock, token_signing.STAMP_TTL_S))) as port:
        captured = signature(port)
        clock.shift_s = token_signing.STAMP_TTL_S + 1
        assert send(port, captured).status == 503


def test_stored_hash_is_no_credential() -> None:
    digest = bytes.fromhex(HASH)
    request = token_signing.token_request("POST", PATH, "n1", "a-1", "ab", BODY)
    for known in (digest, HASH.encode(), b""):
        assert token_signing.proven_digest(request, token_signing._crypt(known.ljust(64, b"\0"), request, digest), [digest]) is None
    assert token_signing.proven_digest(request, token_signing._crypt(TOKEN.encode(), request, digest), [digest]) == digest


@given(st.text(st.characters(exclude_characters="\0"), min_size=1, max_size=200), st.text())
def test_any_token_can_sign_and_any_header_can_be_parsed(token: str, header: str) -> None:
    request = token_signing.token_request("GET", "/", "n1", "a-1", "ab", b"")
    *fields, proof = token_signing.parse_credentials(token_signing.authorization(request, token).partition(" ")[2])
    digest = token_signing.digest_of(token)
    assert (fields, token_signing.proven_digest(request, proof, [bytes(32), digest])) == (["a-1", "ab"], digest)
    assert token_signing.parse_credentials(f"{header}!") is None


@pytest.mark.usefixtures("on_another_host")
def test_write_is_not_signed_for_another_node_than_the_one_that_was_meant(tokens: TokenFile) -> None:
    agent = FakeAgent()
    with running_agent(agent, Access(tokens, node="n2")) as port, pytest.raises(NoAgentReachable, match="at its address is n2"):
        client(port).post(PATH, PAUSE)
    assert not agent.intents


@contextmanager
def bearer_only_server(uid: int | None = None) -> Iterator[tuple[int, list[str]]]:
    """Answer as an agent of 0.6.0 does, and as anyone who wants the token would. Yield the port and the credentials received."""
    received = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            self.send_response_only(404)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            received.append(self.headers["Authorization"])
            self.send_response_only(202 if received[-1] == f"Bearer {TOKEN}" else 401)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:

        def serve() -> None:
            if uid is not None:
                ctypes.CDLL(None).setfsuid(uid)  # for this thread only; it becomes the owner of the sockets that the thread accepts
            server.serve_forever(0.01)

        threading.Thread(target=serve, daemon=True).start()
        try:
            yield server.server_port, received
        finally:
            server.shutdown()


@pytest.mark.usefixtures("on_another_host")
def test_older_agent_on_another_host_gets_no_token_and_the_next_node_is_tried(tokens: TokenFile) -> None:
    with bearer_only_server() as (older, received), running_agent(FakeAgent(), Access(tokens, node="n2")) as newer:
        with pytest.raises(NoAgentReachable, match="n1: its agent is too old for signed requests"):
            client(older).post(PATH, PAUSE)
        assert client(older, newer).post(PATH, PAUSE).node == "n2"
    assert received == ["Quorate", "Quorate"]


def test_older_agent_on_this_host_gets_the_token() -> None:
    with bearer_only_server() as (port, _):
        assert client(port).post(PATH, PAUSE).status == 202


def test_another_local_user_on_the_agents_port_gets_no_token() -> None:
    require_root()
    with bearer_only_server(uid=65534) as (port, received):
        with pytest.raises(NoAgentReachable, match="too old"):
            client(port).post(PATH, PAUSE)
        assert received == ["Quorate"]
        assert client(port, owner_uid=65534).post(PATH, PAUSE).status == 202
