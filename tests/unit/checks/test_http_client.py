import asyncio

import pytest
from pydantic import TypeAdapter, ValidationError

from agent.toolkit.clients.http_response import BODY_LIMIT_BYTES, HttpResponse
from agent.toolkit.security.tls import Tls
from checks import http_client
from checks.base import RunLog
from checks.http_client import BaseUrl, HttpClient, parse_json, server_time_of
from checks.network import ProbeFailed, Progress, Reason
from tests.servers.misbehaving import answering, refused

BASE = TypeAdapter(BaseUrl)
NUMBERS = TypeAdapter(tuple[int, ...])


def client(port: int) -> HttpClient:
    return HttpClient("the server", f"http://127.0.0.1:{port}", Tls())


async def get(port: int, path: str = "/x") -> HttpResponse:
    async with asyncio.timeout(60), client(port).open(Progress(RunLog())) as session:
        return await session.get(path)


@pytest.mark.parametrize(("url", "expected"), [("http://x:1/", "http://x:1"), ("https://x/api/", "https://x/api")])
def test_a_base_url_ends_without_a_slash(url: str, expected: str) -> None:
    assert BASE.validate_python(url) == expected


@pytest.mark.parametrize("url", ["", "x:1", "ftp://x", "http://x/?a=1", "http://x/#a", "http://me:secret@x/", "http:///x"])
def test_invalid_base_url_is_refused(url: str) -> None:
    with pytest.raises(ValidationError):
        BASE.validate_python(url)


async def test_response_has_its_status_body_headers_and_duration() -> None:
    async with answering(b"HTTP/1.1 201 Made\r\nX-Next-Page: 2\r\nContent-Length: 2\r\n\r\n\xffk", after_bytes=20) as port:
        response = await get(port)
    assert (response.status, response.body, response.text, response.headers["X-Next-Page"]) == (201, b"\xffk", "�k", "2")
    assert response.took_s >= 0


async def test_each_connection_failure_has_its_own_message() -> None:
    with refused() as port, pytest.raises(ProbeFailed, match="the server refuses connections") as caught:
        await get(port)
    assert caught.value.failure.reason is Reason.REFUSED
    async with answering(b"220 smtp\r\n") as port:
        with pytest.raises(ProbeFailed, match="the server did not send a valid HTTP response"):
            await get(port)
    async with answering(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", after_bytes=20) as port:
        with pytest.raises(ProbeFailed, match="closed the connection before the response was complete"):
            await get(port)


async def test_body_is_truncated_at_the_limit() -> None:
    async with answering(b"HTTP/1.1 200 OK\r\n\r\n" + b"1" * (BODY_LIMIT_BYTES + 1000), after_bytes=20) as port:
        response = await get(port)
    assert len(response.body) == BODY_LIMIT_BYTES


async def get_lines(page: bytes) -> bytes:
    async with answering(b"HTTP/1.1 200 OK\r\n\r\n" + page, after_bytes=20) as port, client(port).open(Progress(RunLog())) as session:
        return (await session.get_lines("/x", b"a ", b"ab")).body


async def test_get_lines_keeps_only_lines_with_the_given_prefixes() -> None:
    assert await get_lines(b"a 1\n" + b"b 2\n" * 50_000 + b"a 3\nab") == b"a 1\na 3\nab"


@pytest.mark.parametrize(("limit", "page"), [("PAGE_LIMIT_BYTES", b"b 2\n"), ("BODY_LIMIT_BYTES", b"a 1\n"), ("", b"b" * 200_000)])
async def test_oversized_page_or_line_is_rejected(limit: str, page: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    if limit:
        monkeypatch.setattr(http_client, limit, 3)
    with pytest.raises(ProbeFailed, match="too large to read"):
        await get_lines(page)


def response_of(body: bytes) -> HttpResponse:
    return HttpResponse(200, body, {}, 0.0)


def test_json_is_parsed_into_a_type_or_reported_as_invalid() -> None:
    assert parse_json(NUMBERS, response_of(b"[1, 2]"), "x") == (1, 2)
    for body in (b"", b"{}", b'["a"]', b"[1"):
        with pytest.raises(ProbeFailed, match=r"x sent an invalid response$") as caught:
            parse_json(NUMBERS, response_of(body), "x")
        assert caught.value.failure.reason is Reason.GARBAGE
    with pytest.raises(ProbeFailed, match="exceeds the limit"):
        parse_json(NUMBERS, response_of(b"[" * BODY_LIMIT_BYTES), "x")


def test_server_time_is_read_from_the_date_header() -> None:
    assert server_time_of(HttpResponse(200, b"", {"Date": "Thu, 01 Jan 1970 00:01:00 GMT"}, 0.0), "it") == 60
    for headers in ({}, {"Date": "noon"}):
        with pytest.raises(ProbeFailed, match="Date header"):
            server_time_of(HttpResponse(200, b"", headers, 0.0), "it")
