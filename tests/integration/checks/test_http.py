"""The http check against a real server, TLS included."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import ANY

import pytest
import trustme
from aiohttp import web

from checks.base import Level, Result, RunLog, Status
from checks.http import BODY_LIMIT_BYTES, HttpCheck, HttpFacts, HttpOptions
from tests.servers import misbehaving
from tests.servers.misbehaving import answering, blackhole, hung


async def handle(request: web.Request) -> web.StreamResponse:
    match request.path:
        case "/well":
            return web.Response(text="all is well")
        case "/slow":
            await asyncio.sleep(float(request.query.get("s", "0.05")))
            return web.Response(text="late")
        case "/long-header":
            return web.Response(headers={"Content-Security-Policy": "a" * 20_000})
        case "/it's.txt":
            return web.Response(text=request.raw_path)
        case "/moved":
            raise web.HTTPFound("/well")
        case "/endless":
            response = web.StreamResponse()
            await response.prepare(request)
            while True:
                await response.write(b"x" * 65536)
        case "/half":
            response = web.StreamResponse(headers={"Content-Length": "1000"})
            await response.prepare(request)
            await response.write(b"half")
            assert request.transport is not None
            request.transport.abort()
            return response
        case "/begun":
            response = web.StreamResponse()
            await response.prepare(request)
            await response.write(b".")
            await asyncio.Event().wait()
            raise AssertionError
        case _:
            raise web.HTTPServiceUnavailable


async def redirect(request: web.Request) -> web.Response:
    headers = {"Location": request.query["to"], "Set-Cookie": "session=a/b=; Path=/"}
    return web.Response(status=int(request.query.get("status", "302")), headers=headers)


async def echo_request(request: web.Request) -> web.Response:
    secrets = {"key": request.headers.get("X-Key"), "cookie": request.headers.get("Cookie")}
    return web.json_response({"method": request.method, **secrets, "body": await request.text()})


@asynccontextmanager
async def serving(tls_context: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    app = web.Application()
    app.add_routes([web.route("*", "/redirect", redirect), web.route("*", "/echo", echo_request), web.route("*", "/{path:.*}", handle)])
    runner = web.AppRunner(app, shutdown_timeout=0.1, handler_cancellation=True)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls_context)
    await site.start()
    [address] = runner.addresses
    try:
        yield f"{'http' if tls_context is None else 'https'}://127.0.0.1:{address[1]}"
    finally:
        await runner.cleanup()


async def probe(url: str, timeout_s: float = 60.0, **options: object) -> Result:
    check = HttpCheck(Level.READINESS, HttpOptions.model_validate({"url": url, **options}))
    try:
        return await check.probe(timeout_s, RunLog())
    finally:
        await check.close()


@pytest.mark.parametrize(("slow_after", "expected"), [("10ms", (Status.DEGRADED, ("slow_response",))), ("50s", (Status.HEALTHY, ()))])
async def test_a_slow_response_is_degraded(slow_after: str, expected: object) -> None:
    async with serving() as server:
        result = await probe(f"{server}/slow", slow_after=slow_after)
    assert (result.status, result.causes) == expected


async def test_expected_response_is_healthy() -> None:
    async with serving() as server:
        result = await probe(f"{server}/well", expect_text="is well")
    assert (result.status, result.sentence) == (Status.HEALTHY, f"{server}/well returned HTTP 200")
    assert result.facts == HttpFacts(200, len("all is well"), ANY)


async def test_percent_encoding_is_sent_as_written_and_other_text_is_encoded() -> None:
    async with serving() as server:
        signed = await probe(f"{server}/it%27s%2Etxt?s=q%2FP%3D&e=%7e", expect_text="/it%27s%2Etxt?s=q%2FP%3D&e=%7e")
        typed = await probe(f"{server}/it's.txt?q=100% é", expect_text="?q=100%25+%C3%A9")
    assert (signed.status, typed.status) == (Status.HEALTHY, Status.HEALTHY)


async def test_response_with_a_long_header_is_healthy() -> None:
    async with serving() as server:
        assert (await probe(f"{server}/long-header")).status is Status.HEALTHY


async def test_an_unexpected_code_or_text_is_unhealthy() -> None:
    async with serving() as server:
        code = await probe(f"{server}/ill", expect_status=[200, "3xx"])
        text = await probe(f"{server}/well", expect_text="all is lost")
    assert (code.status, code.sentence) == (Status.UNHEALTHY, f"{server}/ill returned HTTP 503, expected 200 or 3xx")
    assert (text.status, text.sentence) == (Status.UNHEALTHY, f"{server}/well returned HTTP 200, but the body does not contain expect_text")


async def test_response_timeout_is_distinguished_from_connect_timeout() -> None:
    async with hung() as port:
        silent = await probe(f"http://127.0.0.1:{port}/", 0.3)
    with blackhole() as port:
        unreachable = await probe(f"http://127.0.0.1:{port}/", 0.3)
    assert "accepted the connection but did not respond within 0.3 s" in silent.sentence
    assert unreachable.sentence.endswith("did not respond within 0.3 s (connecting)")


async def test_a_redirect_is_not_followed() -> None:
    async with serving() as server:
        assert (await probe(f"{server}/moved")).status is Status.UNHEALTHY
        assert (await probe(f"{server}/moved", expect_status=302)).status is Status.HEALTHY


@pytest.mark.parametrize(
    ("status", "is_other_origin", "echo"),
    [
        (307, False, {"method": "POST", "key": "secret", "cookie": "own=1; session=a/b=", "body": "text"}),
        (302, False, {"method": "GET", "key": "secret", "cookie": "own=1; session=a/b=", "body": ""}),
        (303, True, {"method": "GET", "key": None, "cookie": None, "body": ""}),
        (308, True, None),
    ],
)
async def test_another_origin_receives_neither_headers_nor_body(
    tmp_path: Path, status: int, is_other_origin: bool, echo: dict | None
) -> None:
    ca, context = make_ca(tmp_path)
    async with serving() as server, serving(context) as other:
        options = {
            "method": "POST",
            "body": "text",
            "headers": {"X-Key": "secret", "cookie": "own=1"},
            "ca": ca,
            "expect_json": {"@": echo},
        }
        result = await probe(
            f"{server}/redirect?status={status}&to={other if is_other_origin else ''}/echo", follow_redirects=True, **options
        )
    assert (result.status, result.causes) == ((Status.HEALTHY, ()) if echo else (Status.UNKNOWN, ("probe_failed",)))


async def test_redirects_end_after_ten_or_at_another_scheme() -> None:
    requests, result = await requests_of(
        1, b"HTTP/1.1 302 Found\r\nLocation: /\xe9\r\nContent-Length: 0\r\n\r\n", "/", follow_redirects=True
    )
    assert requests[1][0] == "GET /%E9 HTTP/1.1"
    assert (len(requests), result.status, result.causes) == (11, Status.UNHEALTHY, ("unexpected_status",))
    async with serving() as server:
        for target in ("file:///etc/passwd", "http://[", "http://a:b/"):
            assert (await probe(f"{server}/redirect?to={target}", follow_redirects=True)).causes == ("invalid_response",)


async def requests_of(runs: int, response: bytes, path: str, **options: object) -> tuple[list[list[str]], Result]:
    """Run one check several times. Return the lines of the request on each connection, and the last result."""
    requests = []

    async def record(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append((await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n"))
        writer.write(response)
        if response:
            await reader.read()
        writer.close()

    async with misbehaving.serving(record) as port:
        check = HttpCheck(Level.READINESS, HttpOptions.model_validate({"url": f"http://localhost:{port}{path}", **options}))
        results = [await check.probe(60.0, RunLog()) for _ in range(runs)]
        await check.close()
    return requests, results[-1]


async def test_each_run_sends_the_configured_request_on_a_new_connection_without_cookies() -> None:
    response = b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nSet-Cookie: a=b\r\nContent-Length: 0\r\n\r\n"
    headers = {"host": "web.example.test", "User-Agent": "Zoë", "accept-encoding": "gzip", "content-type": "a/b"}
    (first, second), result = await requests_of(2, response, "/ü%2F?q=1 2&r=%26#part", method="POST", body="{}", headers=headers)
    assert result.status is Status.HEALTHY
    assert first == second
    assert first[0] == "POST /%C3%BC%2F?q=1+2&r=%26 HTTP/1.1"
    assert sorted(line.lower() for line in first[1:]) == [
        *("accept-encoding: identity", "accept: */*", "connection: close", "content-length: 2"),
        *("content-type: a/b", "host: web.example.test", "user-agent: zoë"),
    ]


async def test_request_is_not_repeated_if_the_server_closes_the_connection() -> None:
    requests, result = await requests_of(1, b"", "/")
    assert (len(requests), result.causes) == (1, ("connection_closed",))
    assert result.sentence.endswith("closed the connection without sending any HTTP response")


async def test_proxy_environment_variables_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    async with serving() as server:
        assert (await probe(f"{server}/well")).status is Status.HEALTHY


async def test_endless_body_is_read_only_up_to_the_limit() -> None:
    async with serving() as server:
        result = await probe(f"{server}/endless", 10.0, expect_text="never")
    assert result.status is Status.UNHEALTHY
    assert result.facts == HttpFacts(200, BODY_LIMIT_BYTES, ANY)


async def test_stalled_body_times_out_only_if_text_is_expected() -> None:
    async with serving() as server:
        slow = await probe(f"{server}/begun", 0.3, expect_text="never")
        unread = await probe(f"{server}/begun", 0.3)
    assert (slow.status, unread.status) == (Status.UNHEALTHY, Status.HEALTHY)
    assert "reading the body" in slow.sentence


async def test_truncated_response_is_unhealthy() -> None:
    async with serving() as server:
        result = await probe(f"{server}/half", expect_text="whole")
    assert (result.status, result.sentence) == (Status.UNHEALTHY, f"{server}/half closed the connection before the response was complete")


@pytest.mark.parametrize("response", [b"HTTP/1.1 ???\r\n\r\n", b"HTTP/1.1 200 OK\r\nX: " + b"x" * 100_000 + b"\r\n\r\n", b"220 smtp\r\n"])
async def test_non_http_response_is_unhealthy(response: bytes) -> None:
    async with answering(response) as port:
        result = await probe(f"http://127.0.0.1:{port}/")
    assert (result.status, result.sentence) == (Status.UNHEALTHY, f"http://127.0.0.1:{port}/ did not send a valid HTTP response")


# ------------------------------------------------------------------ TLS


def make_ca(directory: Path, name: str = "ca.pem", **certificate: object) -> tuple[Path, ssl.SSLContext]:
    """Create a CA, and return its certificate file and a server TLS context with a certificate that it signed."""
    ca = trustme.CA()
    ca.cert_pem.write_to_path(str(directory / name))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1", **certificate).configure_cert(context)  # type: ignore[arg-type]
    return directory / name, context


async def test_trusted_certificate_is_healthy(tmp_path: Path) -> None:
    ca, tls_context = make_ca(tmp_path)
    async with serving(tls_context) as server:
        assert (await probe(f"{server}/well", ca=ca)).status is Status.HEALTHY


async def test_an_untrusted_certificate_is_unhealthy_unless_verification_is_off(tmp_path: Path) -> None:
    _, tls_context = make_ca(tmp_path)
    other, _ = make_ca(tmp_path, "other.pem")
    async with serving(tls_context) as server:
        result = await probe(f"{server}/well", ca=other)
        unverified = await probe(f"{server}/well", verify=False)
    assert result.status is Status.UNHEALTHY
    assert result.sentence.startswith(f"the certificate of {server}/well failed verification: ")
    assert unverified.status is Status.HEALTHY


async def test_expired_certificate_is_unhealthy(tmp_path: Path) -> None:
    ca, tls_context = make_ca(tmp_path, not_before=datetime.now(UTC) - timedelta(days=9), not_after=datetime.now(UTC) - timedelta(days=1))
    async with serving(tls_context) as server:
        result = await probe(f"{server}/well", ca=ca)
    assert (result.status, result.sentence) == (Status.UNHEALTHY, f"the certificate of {server}/well has expired")


async def test_plain_http_server_at_an_https_url_is_unhealthy() -> None:
    async with serving() as server:
        result = await probe(server.replace("http:", "https:") + "/well")
    assert result.status is Status.UNHEALTHY
    assert "TLS handshake" in result.sentence


@pytest.mark.parametrize("content", [None, "no certificate"])
async def test_unreadable_ca_file_is_unknown(tmp_path: Path, content: str | None) -> None:
    ca = tmp_path / "ca.pem"
    if content is not None:
        ca.write_text(content)
    result = await probe("https://127.0.0.1:1/", ca=ca)
    assert result.status is Status.UNKNOWN
    assert f"CA certificates from {ca}" in result.sentence
