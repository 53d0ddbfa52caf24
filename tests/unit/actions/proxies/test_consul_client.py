from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from actions.base import ActionError, ActionTimeout
from actions.proxies.common import CasConflict
from actions.proxies.consul_client import ConsulRoutingClient, Entry, kv_operation
from actions.proxies.options import ConsulConfig
from tests.servers.misbehaving import answering, hung, refused


@asynccontextmanager
async def consul(status: int, text: str, requests: list[web.Request] | None = None) -> AsyncIterator[str]:
    """Run a server that sends the same response to every request, and yield its URL."""

    async def answer(request: web.Request) -> web.Response:
        if requests is not None:
            requests.append(request)
        return web.Response(status=status, text=text)

    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", answer)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def client(url: str, **overrides: object) -> ConsulRoutingClient:
    return ConsulRoutingClient(ConsulConfig.model_validate({"url": url, "timeout": "60s", **overrides}))


async def test_read_is_consistent_and_sends_the_token(tmp_path: Path) -> None:
    token = tmp_path / "token"
    token.write_text("hunter2\n", encoding="utf-8")
    requests: list[web.Request] = []
    async with consul(200, "[]", requests) as url:
        assert await client(url, token_file=str(token)).read("catalog/service/db") == []
    assert requests[0].path_qs == "/v1/catalog/service/db?consistent=1"
    assert requests[0].headers["X-Consul-Token"] == "hunter2"


@pytest.mark.parametrize(
    ("status", "text", "message"),
    [
        (403, "Permission denied: token with AccessorID '1' lacks permission", "denied access"),
        (409, json.dumps({"Errors": [{"What": "Permission denied: lacks 'key:write'"}]}), "denied access"),
        (500, "No cluster leader\n", "returned HTTP 500: No cluster leader"),
        (301, "", "returned HTTP 301"),
        (200, "<html>", "invalid response"),
    ],
)
async def test_consul_error_becomes_a_one_line_message(status: int, text: str, message: str) -> None:
    async with consul(status, text) as url:
        with pytest.raises(ActionError, match=message) as caught:
            await client(url).write((kv_operation("set", "a", "b"),))
    assert "\n" not in str(caught.value)


async def test_stale_index_raises_cas_conflict() -> None:
    async with consul(409, json.dumps({"Errors": [{"OpIndex": 0, "What": 'failed to set key "a", index is stale'}]})) as url:
        with pytest.raises(CasConflict):
            await client(url).write((kv_operation("cas", "a", "b", 3),))


async def test_connection_failures_are_reported_clearly(tmp_path: Path) -> None:
    async with hung() as port:
        with pytest.raises(ActionTimeout, match=f"^Consul at http://127.0.0.1:{port} did not respond within 0.5 s$"):
            await client(f"http://127.0.0.1:{port}", timeout="500ms").read("x")
    async with answering(b"who is there?") as port:
        with pytest.raises(ActionError, match=r"request to Consul .* failed"):
            await client(f"http://127.0.0.1:{port}").read("x")
    with refused() as port, pytest.raises(ActionError, match="is unreachable: Connection refused"):
        await client(f"http://127.0.0.1:{port}").read("x")
    with pytest.raises(ActionError, match="cannot load CA certificates"):
        await client("https://127.0.0.1:1", ca=str(tmp_path / "missing.pem")).read("x")


def test_operations_and_entries_use_consuls_json_format() -> None:
    assert kv_operation("cas", "a", "b", 0) == {"KV": {"Verb": "cas", "Key": "a", "Value": "Yg==", "Index": 0}}
    assert kv_operation("delete", "a") == {"KV": {"Verb": "delete", "Key": "a"}}
    assert Entry.from_json({"Key": "a", "ModifyIndex": 3, "Value": "Yg=="}) == Entry("a", 3, "b")
    assert Entry.from_json({"Key": "a", "ModifyIndex": 0, "Value": None}) == Entry("a", 0, "")
