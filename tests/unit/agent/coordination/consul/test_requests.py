"""Tests the path, parameters and body of each Consul request, and the parsing of its response."""

import base64
import json

import pytest

from agent.coordination.consul.requests import (
    SessionInfo,
    cleanup_dead_servers,
    create_session,
    destroy_session,
    get_key,
    list_keys,
    list_sessions,
    raft_multiplier,
    renew_session,
    session_exists,
    transaction,
)
from agent.coordination.coordinator import Committed, Refused
from agent.decision.transaction import Entry, Operation, Verb
from agent.toolkit.clients.cluster_request import PARSE_ERRORS, Response, RetryPolicy
from agent.toolkit.errors import CoordinationRefused

INDEX_HEADER = {"X-Consul-Index": "12"}


def response(body: object, status: int = 200) -> Response:
    return Response(status, INDEX_HEADER, body if isinstance(body, str) else json.dumps(body))


def test_list_keys_builds_a_consistent_read_and_parses_entries() -> None:
    request = list_keys("quorate/dc", "pg/")
    assert (request.method, request.path, request.repeat) == ("GET", "/v1/kv/quorate/dc/pg/?recurse=1&consistent=1", RetryPolicy.SAFE)
    items = [
        {"Key": "quorate/dc/pg/lease", "Value": base64.b64encode(b"\x00record").decode(), "ModifyIndex": 9, "Session": "s1"},
        {"Key": "quorate/dc/pg/empty", "Value": None, "ModifyIndex": 3},
    ]
    snapshot = request.parse(response(items))
    assert snapshot.index == 12
    assert snapshot.entries == {"pg/lease": Entry(b"\x00record", 9, "s1"), "pg/empty": Entry(b"", 3)}
    assert list_keys("quorate", "pg/").parse(response("", 404)).entries == {}


def test_list_keys_with_an_index_is_a_blocking_query() -> None:
    assert list_keys("q", "pg/", 12, 0.9).path == "/v1/kv/q/pg/?index=12&wait=900ms&recurse=1&consistent=1"
    assert "wait=1ms" in list_keys("q", "pg/", 12, 0.0).path, "without a wait time Consul would wait for 5 minutes"


def test_get_key_escapes_special_characters_and_parses_the_value() -> None:
    assert get_key("q", "a b?c#d%/é").path == "/v1/kv/q/a%20b%3Fc%23d%25/%C3%A9?consistent=1"
    assert get_key("q", "k").parse(response([{"Key": "q/k", "Value": "MQ==", "ModifyIndex": 1}])) == b"1"
    assert get_key("q", "k").parse(response("", 404)) is None


def test_transaction_encodes_operations_and_parses_each_outcome() -> None:
    request = transaction(
        "q", (Operation(Verb.CHECK_INDEX, "pg/lease", index=7), Operation(Verb.LOCK, "pg/lease", session="s", value=b"\xff")), 2**64 - 1
    )
    assert (request.method, request.path, request.repeat) == ("PUT", "/v1/txn", RetryPolicy.NEVER)
    assert json.loads(request.body) == [
        {"KV": {"Verb": "check-index", "Key": "q/pg/lease", "Index": 7}},
        {"KV": {"Verb": "lock", "Key": "q/pg/lease", "Session": "s", "Value": "/w==", "Flags": 2**64 - 1}},
    ]
    committed = {"Results": [{"KV": {"ModifyIndex": 7}}, {"KV": {"ModifyIndex": 21}}], "Errors": None}
    assert request.parse(response(committed)) == Committed(21)
    assert request.parse(response({"Results": None, "Errors": None})) == Committed(0)
    failed = {"Results": None, "Errors": [{"OpIndex": 1, "What": "invalid session"}, {"OpIndex": 2, "What": "else"}]}
    assert request.parse(response(failed, 409)) == Refused(1, "invalid session")
    with pytest.raises(CoordinationRefused, match="Permission denied: lacks key:write"):
        request.parse(response({"Errors": [{"OpIndex": 0, "What": "Permission denied: lacks key:write"}]}, 409))


@pytest.mark.parametrize("body", ["", "{}", "[]", '{"Results": [{}]}', '{"Errors": []}', "null", "1"])
@pytest.mark.parametrize("status", [200, 409])
def test_malformed_transaction_response_raises(body: str, status: int) -> None:
    request = transaction("q", (Operation(Verb.SET, "k", value=b""),), 1)
    with pytest.raises(PARSE_ERRORS):
        request.parse(Response(status, {}, body))


def test_session_requests_are_built_and_parsed() -> None:
    create = create_session("quorate x")
    assert (create.method, create.path, create.repeat) == ("PUT", "/v1/session/create", RetryPolicy.NEVER)
    assert json.loads(create.body) == {"name": "quorate x", "checks": [], "lockdelay": "0s", "ttl": "10s"}
    assert create.parse(response({"ID": "s1"})) == "s1"
    assert destroy_session("s1").repeat is renew_session("s1").repeat is RetryPolicy.SAFE
    assert destroy_session("s1").parse(response("true")) is True
    assert renew_session("s1").parse(response([{"ID": "s1"}])) is True
    assert renew_session("s1").parse(response("Session id 's1' not found", 404)) is False
    assert session_exists("s1").parse(response([{"ID": "s1"}])) is True
    assert session_exists("s1").parse(response("[]")) is False
    assert "consistent=1" in session_exists("s1").path
    assert "consistent=1" in list_sessions().path
    assert list_sessions().parse(response([{"ID": "s1", "Name": "n"}, {"ID": "s2"}])) == (SessionInfo("s1", "n"), SessionInfo("s2", ""))
    assert list_sessions().parse(response("null")) == ()


@pytest.mark.parametrize(
    ("election_timeout", "server", "multiplier"),
    [("1s", True, 1), ("5s", True, 5), ("10s", True, 10), ("1s", False, None), ("500ms", True, None), ("", True, None)],
)
def test_raft_multiplier_is_derived_from_the_election_timeout(election_timeout: str, server: bool, multiplier: int | None) -> None:
    body = {"Config": {"Server": server}, "DebugConfig": {"ConsulRaftElectionTimeout": election_timeout}}
    assert raft_multiplier().parse(response(body)) == multiplier
    assert raft_multiplier().parse(response({})) is None


@pytest.mark.parametrize(
    ("config", "expected"), [({"CleanupDeadServers": True}, True), ({"CleanupDeadServers": False}, False), ({}, False)]
)
def test_cleanup_dead_servers_is_read_from_the_autopilot_config(config: dict[str, bool], expected: bool) -> None:
    assert cleanup_dead_servers().parse(response(config)) is expected
