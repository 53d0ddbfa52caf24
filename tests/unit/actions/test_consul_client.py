"""Consul as client routing uses it, with faults that a real one cannot produce on demand."""

import asyncio
import json
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTimeout
from actions.consul_client import ConsulRoutingClient, Entry
from actions.endpoint import RateLimited
from actions.proxies.common import CasConflict
from actions.proxies.options import ConsulAccess
from agent.toolkit.clients.consul_api import kv_operation
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.misbehaving import refused
from tests.unit.agent.coordination.scripted_server import DISCONNECT, GARBAGE, HANG, Reply, scripted_server

SET = (kv_operation("set", "a", b"b"),)
WRITES = {
    "PUT /v1/txn HTTP/1.1": lambda consul: consul.write(SET),
    "POST /v1/query HTTP/1.1": lambda consul: consul.save_query(None, {}),
    "PUT /v1/query/1 HTTP/1.1": lambda consul: consul.save_query("1", {}),
}


def client(*urls: str, timeout_s=WAIT_LIMIT_S, accepts_filtered=False, **options):
    return ConsulRoutingClient(ConsulAccess.model_validate({"url": urls, **options}), timeout_s, accepts_filtered=accepts_filtered)


@pytest.mark.parametrize("line", WRITES)
async def test_write_whose_response_is_lost_is_sent_once_and_has_the_current_token(tmp_path: Path, line: str) -> None:
    token = tmp_path / "token"
    token.write_text("first\n")
    async with scripted_server(Reply(body='{"Results": null}'), DISCONNECT) as first, scripted_server(Reply()) as second:
        consul = client(first.url, second.url, token_file=str(token))
        await WRITES[line](consul)
        token.write_text("second\n")
        with pytest.raises(ActionError):
            await WRITES[line](consul)
    assert (first.requests, second.requests) == ([line, line], [])
    assert [headers.split("X-Consul-Token: ")[1].split()[0] for headers in first.request_headers] == ["first", "second"]


async def test_read_is_consistent_and_tries_the_next_address() -> None:
    async with scripted_server(DISCONNECT) as first, scripted_server(Reply()) as second:
        consul = client(first.url, second.url)
        assert await consul.instances("db") == []
    assert second.requests == ["GET /v1/catalog/service/db?consistent=1 HTTP/1.1"]


async def test_address_that_outlasts_the_callers_deadline_is_not_tried_first_again() -> None:
    async with scripted_server(HANG) as first, scripted_server(Reply()) as second:
        consul = client(first.url, second.url)
        read = asyncio.create_task(consul.instances("db"))
        await eventually_async(lambda: first.requests)
        read.cancel()
        await asyncio.wait([read])
        assert await consul.instances("db") == []
    assert (len(first.requests), len(second.requests)) == (1, 1)


async def test_response_that_the_acls_have_filtered_is_an_error_unless_it_is_accepted() -> None:
    async with scripted_server(Reply(headers=("X-Consul-Index: 7", "X-Consul-Results-Filtered-By-ACLs: true"))) as server:
        consul = client(server.url, accepts_filtered=True)
        assert await consul.instances("db") == []
        consul = client(server.url)
        with pytest.raises(ActionError, match="cannot read everything"):
            await consul.instances("db")


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (Reply(403, "Permission denied: token with AccessorID '1' lacks permission"), "denies access"),
        (Reply(409, json.dumps({"Errors": [{"OpIndex": 0, "What": "Permission denied: lacks 'key:write'"}]})), "denies access"),
        (Reply(409, json.dumps({"Errors": [{"OpIndex": 0, "What": "too\nlarge"}]})), "rejected the update: too large"),
        (Reply(500, "No cluster leader\n"), "HTTP 500 No cluster leader"),
        (Reply(301, ""), "HTTP 301"),
        (Reply(200, "<html>"), "not a valid Consul response"),
        (GARBAGE, "^Consul at http"),
    ],
)
async def test_consul_error_becomes_a_one_line_message(reply: Reply | str, message: str) -> None:
    async with scripted_server(reply) as server:
        consul = client(server.url)
        with pytest.raises(ActionError, match=message) as caught:
            await consul.write(SET)
    assert "\n" not in str(caught.value)


async def test_stale_index_raises_cas_conflict() -> None:
    stale = Reply(409, json.dumps({"Errors": [{"OpIndex": 0, "What": 'failed to set key "a", index is stale'}]}))
    async with scripted_server(stale) as server:
        consul = client(server.url)
        with pytest.raises(CasConflict):
            await consul.write((kv_operation("cas", "a", b"b", 3),))


async def test_connection_failures_are_reported_clearly(tmp_path: Path) -> None:
    async with scripted_server(HANG) as server:
        consul = client(server.url, timeout_s=0.5)
        with pytest.raises(ActionTimeout, match=f"^Consul at {server.url} did not respond within 0.5 s$"):
            await consul.instances("db")
    with refused() as port:
        consul = client(f"http://127.0.0.1:{port}")
        with pytest.raises(ActionError, match="cannot connect"):
            await consul.instances("db")
    consul = client("https://127.0.0.1:1", ca=str(tmp_path / "missing.pem"))
    with pytest.raises(ActionError, match="cannot load CA certificates"):
        await consul.instances("db")


def test_operations_and_entries_use_consuls_json_format() -> None:
    assert kv_operation("cas", "a", b"b", 0) == {"KV": {"Verb": "cas", "Key": "a", "Value": "Yg==", "Index": 0}}
    assert kv_operation("delete", "a") == {"KV": {"Verb": "delete", "Key": "a"}}
    assert Entry.from_json({"Key": "a", "ModifyIndex": 3, "Value": "Yg=="}) == Entry("a", 3, "b")
    assert Entry.from_json({"Key": "a", "ModifyIndex": 0, "Value": None}) == Entry("a", 0, "")


async def test_query_that_is_not_found_does_not_count_as_saved() -> None:
    async with scripted_server(Reply(404, "")) as server:
        with pytest.raises(ActionError, match="HTTP 404"):
            await client(server.url).save_query("1", {})


@pytest.mark.parametrize("reply", [Reply(429, "too many concurrent connections"), Reply(503, "rate limit exceeded, try again later")])
async def test_a_limit_of_consul_is_not_mistaken_for_a_lack_of_access(reply: Reply) -> None:
    async with scripted_server(reply) as server:
        with pytest.raises(RateLimited) as caught:
            await client(server.url).write(SET)
    assert caught.value.wait_s == 1.0


@pytest.mark.parametrize(("options", "names_variable"), [({}, True), ({"token": "own"}, False)])
async def test_denial_names_the_variable_that_has_the_token(monkeypatch: pytest.MonkeyPatch, options, names_variable) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "stale")
    async with scripted_server(Reply(403, "ACL not found")) as server:
        access = ConsulAccess.model_validate({"url": server.url, **options})
        with pytest.raises(ActionError) as caught:
            await ConsulRoutingClient(access, WAIT_LIMIT_S, variable="CONSUL_HTTP_TOKEN").instances("db")
    assert ("CONSUL_HTTP_TOKEN" in str(caught.value)) is names_variable
