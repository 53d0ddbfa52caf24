"""The conditions of the http check on the body, and its request body and secret headers, against a real server."""

import gzip
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from checks.base import Level, Result, RunLog, Status
from checks.http import HttpCheck, HttpOptions
from tests.integration.checks.test_http import probe as probe_url

HEALTH = b'{"status": "DOWN", "parts": {"db": {"status": "UP", "lag": 0.5}, "x-y": true}, "items": [1, 2], "count": 1}'
UNEXPECTED = (Status.UNHEALTHY, ("unexpected_content",))
HEALTHY = (Status.HEALTHY, ())


@asynccontextmanager
async def serving(body: bytes, headers: dict[str, str] | None = None) -> AsyncIterator[tuple[str, list[tuple[dict[str, str], bytes]]]]:
    """Yield the URL of a server that always sends `body`, and the headers and bodies of the requests that it has received."""
    requests = []

    async def handle(request: web.BaseRequest) -> web.Response:
        requests.append((dict(request.headers), await request.read()))
        return web.Response(body=body, headers=headers)

    async with RawTestServer(handle) as server:
        yield str(server.make_url("/")), requests


async def probe(body: bytes, response_headers: dict[str, str] | None = None, **options: object) -> Result:
    async with serving(body, response_headers) as (url, _):
        return await probe_url(url, **options)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"expect_json": {"parts.db.status": "UP", 'parts."x-y"': True, "length(items) > `1`": True, "absent": None}}, HEALTHY),
        ({"expect_json": {"parts.db.lag": "0.50"}}, HEALTHY),  # the configuration's parser leaves decimal numbers as text
        ({"expect_json": {"status": "UP"}}, UNEXPECTED),
        ({"expect_json": {"count": True}}, UNEXPECTED),
        ({"expect_json": {"length(absent)": 0}}, UNEXPECTED),
        ({"expect_json": {"status > `1`": True}}, UNEXPECTED),
        ({"expect_json": {"lenght(items)": 2}}, (Status.UNKNOWN, ("configuration_error",))),
        ({"expect_text": '"status": "UP"'}, HEALTHY),
        ({"expect_regex": r'(?i)"LAG": 0\.\d'}, HEALTHY),
        ({"expect_regex": r'^\{"status": "UP"'}, UNEXPECTED),
        ({"reject_text": "DOWN"}, UNEXPECTED),
        ({"reject_text": "error"}, HEALTHY),
    ],
)
async def test_conditions_on_the_body(options: dict[str, object], expected: object) -> None:
    result = await probe(HEALTH, **options)
    assert (result.status, result.causes) == expected


async def test_message_has_the_actual_value_but_never_a_whole_object() -> None:
    result = await probe(HEALTH, expect_json={"status": "UP", "parts": 1})
    assert result.sentence.endswith('but status is "DOWN" (expected: "UP"); parts is an object (expected: 1)')


@pytest.mark.parametrize(
    ("body", "headers"),
    [
        ('{"city": "Köln"}'.encode("latin-1"), {"Content-Type": "application/json; charset=ISO-8859-1"}),
        ('{"city": "Köln"}'.encode("utf-8-sig"), {"Content-Type": "application/json; charset=ISO-8859-1"}),
        ('{"city": "Köln"}'.encode("utf-16"), {}),
        ('{"city": "Köln"}'.encode(), {"Content-Type": "application/json; charset=zlib"}),
        (gzip.compress('{"city": "Köln"}'.encode(), mtime=0), {"Content-Encoding": "gzip"}),
        (zlib.compress('{"city": "Köln"}'.encode()), {"Content-Encoding": "deflate"}),
        (zlib.compress('{"city": "Köln"}'.encode(), wbits=-15), {"Content-Encoding": "Deflate"}),
    ],
)
async def test_body_is_decompressed_and_decoded(body: bytes, headers: dict[str, str]) -> None:
    result = await probe(body, headers, expect_text="Köln", expect_regex="K.ln", expect_json={"city": "Köln"})
    assert (result.status, result.causes) == HEALTHY


async def test_character_set_is_not_guessed() -> None:
    body = "Störung in Köln".encode("latin-1")
    for condition in ("expect_text", "reject_text"):
        result = await probe(body, **{condition: "Köln"})
        assert (result.status, "the body is not UTF-8" in result.sentence) == (Status.UNKNOWN, True)
    assert (await probe(body, expect_text="in K")).status is Status.HEALTHY
    assert (await probe("\ufffd in Köln\r\n".encode(), expect_regex="Köln\r")).status is Status.HEALTHY


@pytest.mark.parametrize(
    ("body", "encoding", "expected"),
    [
        (b"<html>", "identity", UNEXPECTED),
        (b"[" * 100_000, "identity", UNEXPECTED),
        (b"\xff" * 10, "gzip", (Status.UNHEALTHY, ("invalid_response",))),
        (b"x", "br", (Status.UNKNOWN, ("probe_failed",))),
        (gzip.compress(b" " * (4 << 20) + b"{}"), "gzip", (Status.UNKNOWN, ("probe_failed",))),
    ],
    ids=["not JSON", "deeply nested", "corrupt", "unsupported", "too large"],
)
async def test_unreadable_body_is_never_healthy(body: bytes, encoding: str, expected: object) -> None:
    result = await probe(body, {"Content-Encoding": encoding}, expect_json={"error": None})
    assert (result.status, result.causes) == expected


async def test_regular_expression_that_would_backtrack_finishes() -> None:
    assert (await probe(b"a" * 100_000 + b"!", expect_regex="^(a+)+$")).causes == ("unexpected_content",)


async def test_request_has_the_body_and_the_current_secret_headers(tmp_path: Path) -> None:
    path = tmp_path / "headers"
    async with serving(b"") as (url, requests):
        check = HttpCheck(Level.LIVENESS, HttpOptions(url=url, method="POST", body='{"q": "ü"}', headers_file=path))
        assert (await check.probe(60.0, RunLog())).status is Status.UNKNOWN
        for token in ("first", "second"):
            path.write_text(f"Authorization: Bearer {token}\n")
            assert token not in repr(await check.probe(60.0, RunLog()))
        await check.close()
    assert [(headers["Authorization"], headers["Content-Type"], body.decode()) for headers, body in requests] == [
        ("Bearer first", "application/json", '{"q": "ü"}'),
        ("Bearer second", "application/json", '{"q": "ü"}'),
    ]
