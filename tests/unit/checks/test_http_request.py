"""HttpRequest must send and report the same as a session, which is aiohttp's complete client."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import pytest

from agent.toolkit.tls import Tls
from checks.base import RunLog
from checks.http_client import HttpClient, HttpResponse
from checks.http_request import HttpRequest
from checks.network import RESOLVER, Failure, Progress, attempt
from tests.servers.misbehaving import refused

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
RESET = b"reset"
RESPONSES = {
    "complete": OK,
    "chunked": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n",
    "ended by closing": b"HTTP/1.0 503 Unavailable\r\n\r\ndown",
    "informational first": b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n" + OK,
    "no content": b"HTTP/1.1 204 No Content\r\n\r\n",
    "redirect": b"HTTP/1.1 302 Found\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n",
    "compressed": b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: 2\r\n\r\nok",
    "beyond the limit": b"HTTP/1.1 200 OK\r\n\r\n" + b"x" * 600_000,
    "half a body": OK[:-1],
    "half a header": OK[:20],
    "invalid chunk": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    "long header": b"HTTP/1.1 200 OK\r\nX: " + b"x" * 9000 + b"\r\n\r\n",
    "not HTTP": b"220 smtp\r\n",
    "nothing": b"",
    "reset": RESET,
}


@asynccontextmanager
async def serving(response: bytes, requests: list[tuple[bytes, list[bytes]]]) -> AsyncIterator[int]:
    """Run a server that records the request line and the sorted headers of each connection's first request."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        line, *headers = (await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")
        requests.append((line, sorted(header.lower() for header in headers)))
        if response is RESET:
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        else:
            writer.write(response)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield server.sockets[0].getsockname()[1]


async def send_both_ways(url: str, method: str = "GET", headers: Mapping[str, str] | None = None) -> list[object]:
    """Send the request through a client session and through HttpRequest. Return the response or failure and logged steps of each."""
    client = HttpClient("the server", url, Tls())
    limit_bytes = 500_000
    reports = list[object]()

    async def in_session(progress: Progress) -> HttpResponse:
        async with client.open(progress, headers) as session:
            return await session.request(method, url, limit_bytes=limit_bytes)

    for send in (in_session, lambda progress: HttpRequest(client, method, url, headers or {}).send(progress, limit_bytes)):
        progress = Progress(RunLog())
        outcome = await attempt("the server", 60, progress, send(progress))
        assert progress.log.error is None
        steps = [line.partition(": ")[2] for line in progress.log.lines]
        reports.append((outcome if isinstance(outcome, Failure) else (outcome.code, outcome.body, dict(outcome.headers)), steps))
    return reports


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS", "POST"])
@pytest.mark.parametrize("response", RESPONSES.values(), ids=RESPONSES)
async def test_direct_request_sends_retries_and_returns_the_same_as_a_client_session(method: str, response: bytes) -> None:
    requests: list[tuple[bytes, list[bytes]]] = []
    async with serving(response, requests) as port:
        expected, actual = await send_both_ways(f"http://127.0.0.1:{port}", method)
    assert actual == expected
    assert requests[: len(requests) // 2] == requests[len(requests) // 2 :] != []


@pytest.mark.parametrize(
    "headers", [{"host": "web.example.test", "User-Agent": "probe", "X-Name": "Zoë"}, {"Accept-Encoding": "gzip", "content-type": "a/b"}]
)
async def test_direct_request_encodes_path_and_headers_like_a_client_session(headers: dict[str, str]) -> None:
    requests: list[tuple[bytes, list[bytes]]] = []
    async with serving(OK, requests) as port:
        await send_both_ways(f"HTTP://127.0.0.1:{port}/a b/../ü%2F?q=1 2&r=%26#fragment", "POST", headers)
    expected, actual = requests
    assert actual == expected


async def test_the_next_address_of_a_name_is_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def addresses_of(_: str) -> list[str]:
        return ["::1", "127.0.0.2", "127.0.0.1"]

    monkeypatch.setattr(RESOLVER, "_addresses_of", addresses_of)
    requests: list[tuple[bytes, list[bytes]]] = []
    async with serving(OK, requests) as port:
        expected, actual = await send_both_ways(f"http://bücher.example.test:{port}/")
    assert actual == expected
    assert requests[0] == requests[1]


@pytest.mark.parametrize("host", ["127.0.0.1", "127.1"])
async def test_direct_request_reports_connection_failures_like_a_client_session(host: str) -> None:
    with refused() as port:
        expected, actual = await send_both_ways(f"http://{host}:{port}/")
    assert actual == expected
