import contextlib
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import trustme
from aiohttp import web

from agent.cli import api_client
from agent.cli.api_client import ApiClient, client_of
from agent.cli.errors import NoAgentReachable, Refused
from agent.cli.operator_requests import leadership
from agent.cli.options import ClientOptions, load_configuration
from agent.configuration.model import Api, ApiTls
from agent.toolkit.errors import ConfigurationError, CoordinationError, CoordinationRefused
from agent.web import conditions, server
from agent.web.access import Access
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.cli.conftest import running_agent, write_config
from tests.unit.agent.web.fake_agent import FakeAgent
from tests.unit.agent.web.test_access import OPERATOR, tokens

PAUSE_REQUEST = {"kind": "pause", "group": "pg-main"}


def client(*ports: int) -> ApiClient:
    return ApiClient(tuple((f"n{number}", "127.0.0.1", port) for number, port in enumerate(ports, start=1)), None, None)


@contextmanager
def raw_server(data: bytes, trickle: bytes = b"") -> Iterator[int]:
    """Run a server that reads a request, sends `data`, and then sends `trickle` repeatedly until the test ends. Yield its port."""
    finished = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            connection, _ = listener.accept()
            with connection, contextlib.suppress(OSError):
                connection.recv(65536)
                connection.sendall(data)
                while not finished.wait(0.05 if trickle else 30):
                    connection.sendall(trickle)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield listener.getsockname()[1]
        finished.set()


def test_read_uses_the_first_reachable_agent(closed_port: int) -> None:
    with running_agent(FakeAgent()) as port:
        response = client(closed_port, port).get("/livez")
    assert (response.node, response.status) == ("n2", 200)


def test_error_lists_each_node_when_no_agent_is_reachable(closed_port: int) -> None:
    with pytest.raises(NoAgentReachable, match=r"any agent \(n1: Connection refused; n2: Connection refused\)"):
        client(closed_port, closed_port).get("/livez")
    with pytest.raises(NoAgentReachable, match="n1: Connection refused"):
        client(closed_port).post("/api/v1/intents", PAUSE_REQUEST)


def test_read_raises_refused_when_an_agent_rejects_it_and_none_accepts() -> None:
    with running_agent(FakeAgent()) as port, pytest.raises(Refused, match=r"n1 .*unknown group"):
        client(port).get("/api/v1/explain/nope")


def test_read_skips_an_agent_that_returns_a_server_error() -> None:
    with (
        running_agent(FakeAgent(error=CoordinationError("the answer was lost"))) as failing_port,
        running_agent(FakeAgent()) as healthy_port,
    ):
        assert client(failing_port, healthy_port).get("/api/v1/history/pg-main").node == "n2"
        with pytest.raises(NoAgentReachable, match="n1: the answer was lost"):
            client(failing_port).get("/api/v1/history/pg-main")


def test_a_write_goes_to_one_node_only(closed_port: int) -> None:
    first = FakeAgent()
    second = FakeAgent()
    with running_agent(first) as first_port, running_agent(second) as second_port:
        assert client(closed_port, first_port, second_port).post("/api/v1/intents", PAUSE_REQUEST).node == "n2"
    assert (len(first.intents), len(second.intents)) == (1, 0)


def test_refused_or_unanswered_write_is_not_sent_to_another_node() -> None:
    other = FakeAgent()
    with (
        running_agent(FakeAgent(error=CoordinationRefused("too many"))) as first_port,
        running_agent(other) as second_port,
        pytest.raises(Refused, match="too many"),
    ):
        client(first_port, second_port).post("/api/v1/intents", PAUSE_REQUEST)
    with running_agent(FakeAgent(hangs=True)) as silent_port, running_agent(other) as second_port, pytest.MonkeyPatch.context() as patch:
        patch.setattr(server, "REQUEST_TIMEOUT_S", 4.0)
        with pytest.raises(NoAgentReachable, match="may have been carried out"):
            client(silent_port, second_port).post("/api/v1/intents", PAUSE_REQUEST)
    assert not other.intents


def test_write_is_not_sent_to_a_hung_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "RESPONSE_TIMEOUT_S", 0.3)
    with socket.create_server(("127.0.0.1", 0)) as hung:
        with pytest.raises(NoAgentReachable, match="cannot get an answer"):
            client(hung.getsockname()[1]).post("/api/v1/intents", PAUSE_REQUEST)
        hung.settimeout(WAIT_LIMIT_S)
        with hung.accept()[0] as connection:
            assert connection.recv(65536).startswith(b"GET ")


@pytest.mark.parametrize("issues_stamps", [True, False], ids=["current", "0.6.0"])
def test_write_is_refused_if_the_state_has_changed(monkeypatch: pytest.MonkeyPatch, *, issues_stamps: bool) -> None:
    async def not_found(*_arguments: object) -> None:
        raise web.HTTPNotFound

    if not issues_stamps:
        monkeypatch.setattr(conditions, "issue_stamp", not_found)
    agent = FakeAgent()
    seen = leadership(agent.document.groups[0])
    with running_agent(agent) as port:
        client(port).post("/api/v1/intents", PAUSE_REQUEST, seen=seen)
        agent.swap_leader()
        with pytest.raises(Refused, match='leader was "pg1" and is now "pg2"'):
            client(port).post("/api/v1/intents", PAUSE_REQUEST, seen=seen)
    assert len(agent.intents) == 1


@pytest.mark.timeout(30)
@pytest.mark.parametrize("trickle", [b"", b"x"])
@pytest.mark.parametrize("data", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n{", b"HTTP/1.1 200 OK\r\nX-"])
def test_request_times_out_when_the_server_trickles_its_response(data: bytes, trickle: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "RESPONSE_TIMEOUT_S", 0.3)
    with raw_server(data, trickle) as port, pytest.raises(NoAgentReachable, match=r"no response|timed out"):
        client(port).get("/livez")


def test_malformed_response_counts_as_unreachable() -> None:
    with raw_server(b"\x00\xff garbage\r\n\r\n") as port, pytest.raises(NoAgentReachable):
        client(port).get("/livez")


def test_oversized_response_counts_as_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_client, "MAX_RESPONSE_BYTES", 10)
    with running_agent(FakeAgent()) as port, pytest.raises(NoAgentReachable, match="too large"):
        client(port).get("/api/v1/status")


def test_token_is_sent_from_the_file_or_the_environment(tmp_path: Path, closed_port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    token_file = tmp_path / "token"
    token_file.write_text(f"{OPERATOR}\n")
    with running_agent(FakeAgent(), Access(tokens())) as port:
        configuration = load_configuration(write_config(tmp_path, port, closed_port, closed_port))
        with pytest.raises(Refused, match="role operator"):
            client_of(configuration, "pg1", None).post("/api/v1/intents", PAUSE_REQUEST)
        assert client_of(configuration, "pg1", token_file).post("/api/v1/intents", PAUSE_REQUEST).status == 202
        monkeypatch.setenv("QUORATE_TOKEN", OPERATOR)
        assert client_of(configuration, "pg1", None).post("/api/v1/intents", PAUSE_REQUEST).status == 202


def test_local_node_is_tried_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    assert [a[0] for a in ClientOptions(tmp_path, "pg2", None).client(configuration).addresses] == ["pg2", "pg1"]
    monkeypatch.setenv("QUORATE_NODE", "a-desk")
    assert [a[0] for a in ClientOptions(tmp_path, None, None).client(configuration).addresses] == ["pg1", "pg2"], (
        "a workstation is not a node"
    )


def test_tls_client_verifies_certificates_and_rejects_an_unreadable_one(tmp_path: Path) -> None:
    certificate = trustme.CA().issue_cert("127.0.0.1")
    certificate.private_key_pem.write_to_path(tmp_path / "key.pem")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    configuration = load_configuration(write_config(tmp_path, 1, 2, 3))
    with_tls = configuration.model_copy(update={"api": Api(tls=ApiTls(cert=tmp_path / "cert.pem", key=tmp_path / "key.pem"))})
    context = client_of(with_tls, None, None).tls
    assert context is not None
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    (tmp_path / "cert.pem").write_text("garbage")
    with pytest.raises(ConfigurationError, match=r"api\.tls: cannot load"):
        client_of(with_tls, None, None)
