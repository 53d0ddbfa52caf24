"""The error handling of the HTTP API client, tested against a real server."""

from collections.abc import AsyncIterator

import pytest
from aiohttp import web

from actions.base import ActionError
from actions.dns.http_api import DEFAULT_RETRY_AFTER_S, HttpApi, error_detail
from actions.endpoint import RateLimited
from agent.toolkit.security.tls import Tls

SECRET = "hunter2"


async def answer(request: web.Request) -> web.StreamResponse:
    assert request.headers["X-API-Key"] == SECRET
    match request.path:
        case "/busy":
            return web.Response(status=429, headers={"Retry-After": "12"})
        case "/busy-somehow":
            return web.Response(status=429, headers={"Retry-After": "Wed, 21 Oct 2026 07:28:00 GMT"})
        case "/moved":
            return web.Response(status=302, headers={"Location": "/denied"})
        case "/denied":
            return web.Response(status=403, text=SECRET)
        case "/bad":
            return web.json_response({"error": "Name is not canonical\n"}, status=422)
        case "/cut":
            assert request.transport is not None
            request.transport.abort()
    return web.json_response({"asked": await request.text(), "query": request.query_string})


@pytest.fixture
async def api() -> AsyncIterator[HttpApi]:
    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    client = HttpApi("the keeper", f"http://localhost:{runner.addresses[0][1]}", lambda: {"X-API-Key": SECRET}, Tls())
    yield client
    await client.close()
    await runner.cleanup()


async def test_request_sends_body_and_query_and_returns_json(api: HttpApi) -> None:
    assert await api.request_json("PATCH", "/x", {"a": 1}, {"b": "2"}) == {"asked": '{"a": 1}', "query": "b=2"}


@pytest.mark.parametrize(("path", "wait_s"), [("/busy", 12.0), ("/busy-somehow", DEFAULT_RETRY_AFTER_S)])
async def test_rate_limit_error_carries_the_retry_delay(api: HttpApi, path: str, wait_s: float) -> None:
    with pytest.raises(RateLimited) as caught:
        await api.request_json("GET", path)
    assert caught.value.wait_s == wait_s


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/denied", "the keeper denied access (HTTP 403): the key is invalid or lacks the permission"),
        ("/bad", "the keeper returned HTTP 422: Name is not canonical"),
        ("/moved", "the keeper returned HTTP 302"),
        ("/cut", "the request to the keeper failed (ServerDisconnectedError)"),
    ],
)
async def test_each_failure_has_a_one_line_message_without_the_secret(api: HttpApi, path: str, message: str) -> None:
    with pytest.raises(ActionError) as caught:
        await api.request_json("GET", path)
    assert str(caught.value) == message


async def test_unreachable_api_is_reported() -> None:
    api = HttpApi("the keeper", "http://127.0.0.1:1", dict, Tls())
    with pytest.raises(ActionError, match="the keeper is unreachable"):
        await api.request_json("GET", "/")
    await api.close()


def test_error_detail_joins_the_apis_error_messages() -> None:
    assert error_detail({"errors": [{"message": "one"}, {"message": "two"}]}) == ": one; two"
    assert [error_detail(body) for body in (None, [], {}, {"errors": []})] == [""] * 4
