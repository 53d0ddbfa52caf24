"""quorate's Consul requests as values: path, parameters, body and response parser. Nothing is sent here.

Each function returns a `Request`, which `client.py` sends with its own timeout, address, token and TLS. Only ten calls of Consul's HTTP API
are needed. A client library (py-consul) would cost each agent 6 MB and bring its own pitfalls in sending. A request never holds a token;
the sender adds it.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Generic, TypeVar
from urllib.parse import quote, urlencode

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_limits import WRITE_VALUES, writes
from agent.decision.transaction import Entry, Operation, Transaction
from agent.toolkit.errors import CoordinationRefused

SESSION_TTL_S = 10
"""The shortest TTL that Consul accepts. A session ends between one and two TTLs after its last renewal."""
_CONFLICT = 409
_NOT_FOUND = 404

NO_ANSWER_OF_CONSUL = (ValueError, KeyError, TypeError, IndexError, AttributeError)
"""The exceptions that `Request.parse` raises for a response that is not valid for Consul."""

T = TypeVar("T")


class Repeat(Enum):
    """Retry policy of a request whose outcome is unknown."""

    SAFE = auto()
    """The request is read-only or idempotent."""
    NEVER = auto()
    """If repeated, the request could be executed twice, or be refused because the first attempt succeeded."""


@dataclass(frozen=True, slots=True)
class ConsulResponse:
    """An HTTP response: status, headers and body."""

    status: int
    headers: Mapping[str, str]
    body: str


@dataclass(frozen=True, slots=True)
class Request(Generic[T]):
    """One request. `parse` converts the response, and raises one of PARSE_ERRORS if it is invalid."""

    method: str
    path: str
    """The path, including the query string."""
    body: bytes
    repeat: Repeat
    read: Callable[[ConsulResponse], T]


def _get(path: str, read: Callable[[ConsulResponse], T], **parameters: str | int) -> Request[T]:
    return Request("GET", _path(path, parameters), b"", Repeat.SAFE, read)


def _put(path: str, body: object, repeat: Repeat, read: Callable[[ConsulResponse], T], **parameters: str | int) -> Request[T]:
    return Request("PUT", _path(path, parameters), b"" if body is None else json.dumps(body).encode(), repeat, read)


def _path(path: str, parameters: Mapping[str, str | int]) -> str:
    return f"/v1/{quote(path, safe='/:')}" + (f"?{urlencode(parameters)}" if parameters else "")


def _json(answer: ConsulResponse) -> Any:
    """Return the decoded JSON body, or None for a 404. Accessing a body of an unexpected shape raises one of PARSE_ERRORS."""
    if answer.status == _NOT_FOUND:
        return None
    if not _is_done(answer):
        raise ValueError(f"status {answer.status}")
    return json.loads(answer.body)


def _list(answer: ConsulResponse) -> list[dict[str, Any]]:
    """Return the body as a list. Consul sends null or a 404 for an empty list."""
    found = _json(answer)
    if not isinstance(found, list | None):
        raise TypeError("no list")
    return found or []


def _is_done(answer: ConsulResponse) -> bool:
    return 200 <= answer.status < 300


# ------------------------------------------------------------------ keys


def list_folder(prefix: str, folder: str, index: int | None = None, wait_s: float = 0.0) -> Request[Snapshot]:
    """Build a request for all entries under a key prefix.

    With `index`, it blocks until the index is higher or about `wait_s` has passed.
    """
    start = f"{prefix}/"
    wait: dict[str, str | int] = {} if index is None else {"index": index, "wait": f"{max(1, round(wait_s * 1000))}ms"}

    def snapshot(answer: ConsulResponse) -> Snapshot:
        entries = {str(item["Key"]).removeprefix(start): _entry(item) for item in _list(answer)}
        return Snapshot(int(answer.headers["X-Consul-Index"]), entries)

    return _get(f"kv/{start}{folder}", snapshot, **wait, recurse=1, consistent=1)


def get_key(prefix: str, key: str) -> Request[bytes | None]:
    """Build a request for one key's value, which is None if the key does not exist. Unlike a listing, it fails without read access."""

    def value(answer: ConsulResponse) -> bytes | None:
        found = _list(answer)
        return _entry(found[0]).value if found else None

    return _get(f"kv/{prefix}/{key}", value, consistent=1)


def _entry(item: dict[str, Any]) -> Entry:
    session = item.get("Session")
    value = item["Value"]
    return Entry(base64.b64decode(value) if value else b"", int(item["ModifyIndex"]), str(session) if session else None)


def transaction(prefix: str, operations: Transaction, stamp: int) -> Request[Committed | Refused]:
    """Build a request that applies all operations or none. A transaction with only checks is sent as a consistent read.

    `stamp` is a number that is unique to this transaction, and is stored in the flags of each written key. Without it, Consul would skip a
    write that changes nothing and keep the key's index. A delayed write that expects that index would then still succeed, so a vote could
    reappear after its withdrawal.
    """
    body = [{"KV": _operation(prefix, each, stamp)} for each in operations]
    if not writes(operations):
        return _put("txn", body, Repeat.SAFE, _outcome, consistent=1)
    return _put("txn", body, Repeat.NEVER, _outcome)


def _operation(prefix: str, operation: Operation, stamp: int) -> dict[str, Any]:
    raw: dict[str, Any] = {"Verb": operation.verb.value, "Key": f"{prefix}/{operation.key}"}
    if operation.verb in WRITE_VALUES:
        raw["Flags"] = stamp
    if operation.index is not None:
        raw["Index"] = operation.index
    if operation.session is not None:
        raw["Session"] = operation.session
    if operation.value is not None:
        raw["Value"] = base64.b64encode(operation.value).decode("ascii")
    return raw


def _outcome(answer: ConsulResponse) -> Committed | Refused:
    raw = json.loads(answer.body)
    if answer.status == _CONFLICT:
        first = raw["Errors"][0]
        reason = str(first["What"])
        if reason.startswith("Permission denied"):
            raise CoordinationRefused(f"Consul denies access: {reason}")
        return Refused(int(first["OpIndex"]), reason)
    return Committed(max((int(each["KV"]["ModifyIndex"]) for each in raw["Results"] or ()), default=0))


# ------------------------------------------------------------------ sessions


@dataclass(frozen=True, slots=True)
class KnownSession:
    """The ID and name of a live session."""

    identity: str
    name: str


def create_session(name: str) -> Request[str]:
    """Build a request for a session without node checks or lock delay, which ends one to two TTLs after its last renewal.

    Its locks are released when it ends, which is Consul's default. The other defaults would deny the leader its own key for 15 s after the
    session ends, and would end the session whenever gossip suspects that the host has failed.
    """
    body = {"name": name, "checks": [], "lockdelay": "0s", "ttl": f"{SESSION_TTL_S}s"}
    return _put("session/create", body, Repeat.NEVER, lambda answer: str(_json(answer)["ID"]))


def destroy_session(session: str) -> Request[bool]:
    """Build a request that ends the session. It is not an error if the session has already ended."""
    return _put(f"session/destroy/{session}", None, Repeat.SAFE, _is_done)


def renew_session(session: str) -> Request[bool]:
    """Build a request that renews the session. Its result is False if the session has ended."""
    return _put(f"session/renew/{session}", None, Repeat.SAFE, lambda answer: answer.status != _NOT_FOUND)


def session_exists(session: str) -> Request[bool]:
    """Build a request that checks whether the session exists."""
    return _get(f"session/info/{session}", lambda answer: bool(_list(answer)), consistent=1)


def list_sessions() -> Request[tuple[KnownSession, ...]]:
    """Build a request for all live sessions in the data centre that the token can read."""

    def sessions(answer: ConsulResponse) -> tuple[KnownSession, ...]:
        return tuple(KnownSession(str(each["ID"]), str(each.get("Name", ""))) for each in _list(answer))

    return _get("session/list", sessions, consistent=1)


# ------------------------------------------------------------------ server status and settings


def current_leader() -> Request[str]:
    """Build a request for the Consul leader's address, which is empty if there is no leader. It is answered locally and needs no ACL."""
    return _get("status/leader", lambda answer: str(_json(answer)))


def server_addresses() -> Request[tuple[str, ...]]:
    """Build a request for the HOST:PORT of each server. It needs no ACL."""
    return _get("status/peers", lambda answer: tuple(map(str, _json(answer))))


def raft_multiplier() -> Request[int | None]:
    """Build a request for the server's raft_multiplier. Its result is None if the agent is not a server or does not report the setting."""

    def multiplier(answer: ConsulResponse) -> int | None:
        raw = _json(answer)
        said = str(raw.get("DebugConfig", {}).get("ConsulRaftElectionTimeout", ""))
        if not raw.get("Config", {}).get("Server") or not said.endswith("s") or not said[:-1].isdecimal():
            return None
        return int(said[:-1])

    return _get("agent/self", multiplier)


def cleans_up() -> Request[bool]:
    """Build a request for autopilot's CleanupDeadServers setting, which is on by default.

    With it, a server that is down for a few seconds loses its vote until it has been back for 10 s.
    """
    return _get("operator/autopilot/configuration", lambda answer: bool(_json(answer).get("CleanupDeadServers")))
