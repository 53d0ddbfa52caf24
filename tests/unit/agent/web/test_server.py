import asyncio
import contextlib
import json
import socket
import ssl
from pathlib import Path

import aiohttp
import pytest
import trustme
from aiohttp import web
from structlog.testing import capture_logs

from agent.configuration.model import ApiTls
from agent.reporting.metrics import Metrics
from agent.toolkit.errors import QuorateError
from agent.web import connections, server
from agent.web.access import Access
from agent.web.server import make_app, serve
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving


@pytest.mark.parametrize(
    ("method", "path", "status", "sentence"),
    [
        ("GET", "/nowhere", 404, "not found"),
        ("DELETE", "/api/v1/status", 405, "not allowed"),
        ("POST", "/groups/pg-main/leader", 405, "not allowed"),
    ],
)
async def test_http_errors_have_a_json_message(method: str, path: str, status: int, sentence: str) -> None:
    async with serving(FakeAgent()) as port:
        response = await http_request(port, path, method)
    assert response.status == status
    assert sentence in json.loads(response.body)["error"]
    assert response.headers["Content-Type"].startswith("application/json")


async def test_every_response_has_the_cache_and_nosniff_headers() -> None:
    async with serving(FakeAgent()) as port:
        for path in ("/livez", "/nowhere", "/"):
            response = await http_request(port, path)
            assert (response.headers["Cache-Control"], response.headers["X-Content-Type-Options"]) == ("no-store", "nosniff")


async def test_internal_error_is_500_without_details() -> None:
    class Broken(FakeAgent):
        def readiness(self) -> tuple[bool, str]:
            raise KeyError("secret detail")

    async with serving(Broken()) as port:
        response = await http_request(port, "/readyz")
    assert response.status == 500
    assert b"secret detail" not in response.body


async def test_port_in_use_raises_a_one_line_error() -> None:
    async with serving(FakeAgent()) as port:
        with pytest.raises(QuorateError, match=rf"^cannot listen on 127.0.0.1 port {port}: .*already in use"):
            await serve(make_app(FakeAgent().sources, Metrics(), Access()), "127.0.0.1", port)


async def test_host_name_that_resolves_to_loopback_logs_a_warning() -> None:
    """With `127.0.1.1 pg1` in /etc/hosts, the agent would listen only on loopback, with no hint why other nodes cannot reach it."""
    for host, warning_count in (("127.1", 1), ("127.0.0.1", 0)):
        with capture_logs() as lines:
            listening = await serve(web.Application(), host, 0)
            await listening.close()
        assert len([line for line in lines if line["event"] == "api.only_here"]) == warning_count


async def test_address_that_this_host_lacks_raises_a_one_line_error() -> None:
    with pytest.raises(QuorateError, match="not assigned"):
        await serve(make_app(FakeAgent().sources, Metrics(), Access()), "203.0.113.1", 0)


# ------------------------------------------------------------------ slow clients


async def ends_within(reader: asyncio.StreamReader, seconds: float) -> None:
    async with asyncio.timeout(seconds):
        try:
            await reader.read()
        except ConnectionError:
            return


@pytest.mark.parametrize("sent", [b"", b"GET /livez HT", b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Slow: "])
async def test_client_with_incomplete_headers_is_disconnected(sent: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "IDLE_TIMEOUT_S", 0.2)
    async with serving(FakeAgent()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(sent)
        await ends_within(reader, 5)
        writer.close()


async def test_client_with_an_incomplete_body_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "REQUEST_TIMEOUT_S", 0.2)
    async with serving(FakeAgent()) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"POST /api/v1/intents HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{")
        await ends_within(reader, 5)
        writer.close()


async def test_client_that_does_not_read_the_response_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "REQUEST_TIMEOUT_S", 0.3)
    fake_agent = FakeAgent()
    fake_agent.history_entries *= 100_000  # about 10 MB, more than the kernel buffers for a client that does not read
    async with serving(fake_agent) as port:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.sendall(b"GET /api/v1/history/pg-main HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            total = await asyncio.to_thread(read_slowly, client)
    assert total < 10_000_000


def read_slowly(client: socket.socket) -> int:
    """Read one byte at a time until the server disconnects, and return the number of bytes received."""
    import time  # noqa: PLC0415 - only used here

    deadline_s = time.monotonic() + WAIT_LIMIT_S
    total = 0
    while time.monotonic() < deadline_s:
        try:
            client.send(b"x")  # fails once the connection has been aborted
            received = client.recv(1)
        except OSError:
            return total
        if not received:
            return total
        total += len(received)
    raise AssertionError("the server waits for a client that does not read")


# ------------------------------------------------------------------ TLS


@pytest.fixture
def tls(tmp_path: Path) -> tuple[ApiTls, trustme.CA]:
    ca = trustme.CA()
    certificate = ca.issue_cert("127.0.0.1")
    certificate.private_key_pem.write_to_path(tmp_path / "key.pem")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    return ApiTls(cert=tmp_path / "cert.pem", key=tmp_path / "key.pem", client_ca=tmp_path / "ca.pem"), ca


async def https(port: int, context: ssl.SSLContext) -> int:
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=5)) as session,
        session.get(f"https://127.0.0.1:{port}/livez", ssl=context) as response,
    ):
        return response.status


async def test_tls_server_accepts_https_and_rejects_plain_http(tls: tuple[ApiTls, trustme.CA]) -> None:
    configured, ca = tls
    trusting = ssl.create_default_context()
    ca.configure_trust(trusting)
    async with serving(FakeAgent(), tls=configured.model_copy(update={"client_ca": None})) as port:
        assert await https(port, trusting) == 200
        async with aiohttp.request("POST", f"https://127.0.0.1:{port}/api/v1/remediations/pause", json={}, ssl=trusting) as response:
            assert response.status == 202, "the age of a change is read from the socket under TLS too"
        with pytest.raises(aiohttp.ClientError):
            await http_request(port, "/livez")


async def test_client_certificate_is_required_when_client_ca_is_set(tls: tuple[ApiTls, trustme.CA]) -> None:
    configured, ca = tls
    without_certificate = ssl.create_default_context()
    ca.configure_trust(without_certificate)
    with_certificate = ssl.create_default_context()
    ca.configure_trust(with_certificate)
    ca.issue_cert("client.example").configure_cert(with_certificate)
    async with serving(FakeAgent(), tls=configured) as port:
        assert await https(port, with_certificate) == 200
        with pytest.raises((aiohttp.ClientError, OSError)):
            await https(port, without_certificate)


@pytest.mark.parametrize("key", ["cert", "key", "client_ca"])
async def test_port_sends_an_alert_until_its_tls_files_are_usable(tls: tuple[ApiTls, trustme.CA], tmp_path: Path, key: str) -> None:
    configured, ca = tls
    ca.cert_pem.write_to_path(str(tmp_path / "clients.pem"))
    configured = configured.model_copy(update={"client_ca": tmp_path / "clients.pem"})
    client = ssl.create_default_context()
    ca.configure_trust(client)
    ca.issue_cert("client.example.test").configure_cert(client)
    file = getattr(configured, key)
    content = file.read_bytes()
    file.write_text("no pem")
    async with serving(FakeAgent(), tls=configured) as port:
        with pytest.raises(aiohttp.ClientSSLError):  # with any other error, a service's probe would take the agent for dead
            await https(port, client)
        file.write_bytes(content)
        assert await https(port, client) == 200


@pytest.mark.parametrize("iterations", range(6))
async def test_connection_made_during_shutdown_is_closed_too(iterations: int) -> None:
    """This holds however far the event loop has got with accepting the connection."""
    listening = await serve(web.Application(), "127.0.0.1", 0)
    with socket.create_connection(("127.0.0.1", listening.port)) as client:
        client.settimeout(0)
        for _ in range(iterations):
            await asyncio.sleep(0)
        await listening.close()
        async with asyncio.timeout(60):
            with contextlib.suppress(ConnectionResetError):
                assert await asyncio.get_running_loop().sock_recv(client, 1) == b""
