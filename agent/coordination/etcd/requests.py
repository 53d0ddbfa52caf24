"""quorate's requests to etcd's JSON gateway as values, and the parts from which a transaction is built. Nothing is sent here.

The gateway sends bytes in base64 and 64-bit numbers as strings, and omits every field that has its default value. Keys are complete here,
including the configured prefix.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from agent.toolkit.clients.cluster_request import Request, RetryPolicy
from agent.toolkit.clients.etcd_api import ServerMetrics, parse_metrics

LOGIN_PATH = "/v3/auth/authenticate"
WATCH_PATH = "/v3/watch"

Part = Mapping[str, Any]
"""A comparison or a request within a transaction, in the gateway's format."""


@dataclass(frozen=True, slots=True)
class Pair:
    """The value of one etcd key, and the revision of its last write."""

    value: bytes
    revision: int


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """Whether all comparisons held, the store's revision afterwards, and the keys that were read."""

    succeeded: bool
    revision: int
    pairs: Mapping[str, Pair]


def _encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode("ascii")


def _post[T](path: str, body: object, parse: Callable[[Any], T], repeat: RetryPolicy = RetryPolicy.SAFE) -> Request[T]:
    return Request("POST", path, json.dumps(body).encode(), repeat, lambda response: parse(json.loads(response.body)))


# ------------------------------------------------------------------ transactions


def _prefix_range(prefix: str) -> Part:
    """The end is the one that `etcdctl --prefix` computes, so the range lies within a privilege that was granted for that prefix."""
    start = prefix.encode()
    return {"key": _encode(start), "range_end": _encode(start[:-1] + bytes([start[-1] + 1]))}


def get(key: str, *, with_value: bool = True) -> Part:
    return {"request_range": {"key": _encode(key), "keys_only": not with_value}}


def get_prefix(prefix: str) -> Part:
    return {"request_range": _prefix_range(prefix)}


def put(key: str, value: str | bytes) -> Part:
    return {"request_put": {"key": _encode(key), "value": _encode(value)}}


def touch(key: str) -> Part:
    """Give an existing key a new revision, and keep its value."""
    return {"request_put": {"key": _encode(key), "ignore_value": True}}


def delete(key: str) -> Part:
    return {"request_delete_range": {"key": _encode(key)}}


def has_revision(key: str, revision: int) -> Part:
    """A key that does not exist has revision 0."""
    return {"key": _encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}


def has_value(key: str, value: str | bytes) -> Part:
    return {"key": _encode(key), "target": "VALUE", "result": "EQUAL", "value": _encode(value)}


def exists(key: str) -> Part:
    return {"key": _encode(key), "target": "MOD", "result": "GREATER", "mod_revision": "0"}


def transaction(then: Sequence[Part], *, only_if: Sequence[Part] = (), otherwise: Sequence[Part] = ()) -> Request[TransactionResult]:
    """Build a transaction. One that only reads is linearizable too, and is the only kind that may be repeated."""
    is_read = all("request_range" in part for part in then)
    body = {"compare": only_if, "success": then, "failure": otherwise}
    return _post("/v3/kv/txn", body, _parse_result, RetryPolicy.SAFE if is_read else RetryPolicy.NEVER)


def _parse_result(body: Any) -> TransactionResult:
    items = (item for part in body.get("responses", ()) for item in part.get("response_range", {}).get("kvs", ()))
    pairs = {
        base64.b64decode(item["key"]).decode(errors="replace"): Pair(base64.b64decode(item.get("value", "")), int(item["mod_revision"]))
        for item in items
    }
    return TransactionResult(bool(body.get("succeeded")), int(body["header"]["revision"]), pairs)


def watch_body(prefix: str) -> bytes:
    """Return the body of a watch that begins at the current revision, which cannot have been compacted."""
    return json.dumps({"create_request": _prefix_range(prefix)}).encode()


# ------------------------------------------------------------------ the cluster


def login(user: str, password: str) -> Request[str]:
    """Build a request for a token."""
    return _post(LOGIN_PATH, {"name": user, "password": password}, lambda body: str(body["token"]))


def version() -> Request[str]:
    """Build a request that a server answers by itself, without a token."""
    return Request("GET", "/version", b"", RetryPolicy.SAFE, lambda response: str(json.loads(response.body)["etcdserver"]))


def metrics() -> Request[ServerMetrics]:
    """Build a request for one server's view of the cluster and of its storage. It needs no token."""
    return Request("GET", "/metrics", b"", RetryPolicy.SAFE, lambda response: parse_metrics(response.body))


@dataclass(frozen=True, slots=True)
class Member:
    """A voting server. `identity` is hexadecimal, as in etcd's log and in `etcdctl`."""

    identity: str
    name: str
    host: str


def voting_members() -> Request[tuple[Member, ...]]:
    """Build a request for the members that are not learners. One that was added and has never started has no name."""

    def parse_members(body: Any) -> tuple[Member, ...]:
        return tuple(
            Member(f"{int(item['ID']):x}", str(item.get("name", "an unstarted member")), urlsplit(item["peerURLs"][0]).hostname or "")
            for item in body["members"]
            if not item.get("isLearner")
        )

    return _post("/v3/cluster/member/list", {}, parse_members)


def cluster_id() -> Request[str]:
    """Build a request for the ID of the cluster to which a server belongs."""
    return _post("/v3/cluster/member/list", {}, lambda body: str(body["header"]["cluster_id"]))


def alarms() -> Request[frozenset[str]]:
    """Build a request for the types of the active alarms, such as NOSPACE."""
    return _post("/v3/maintenance/alarm", {"action": "GET"}, lambda body: frozenset(str(item["alarm"]) for item in body.get("alarms", ())))
