"""quorate's Consul requests as values: path, parameters, body and response parser. Nothing is sent here.

Each function returns a `Request`, which `client.py` sends with its own timeout, address, token and TLS. Few calls of Consul's HTTP API
are needed. A client library (py-consul) would cost each agent 6 MB and bring its own pitfalls in sending. A request never holds a token;
the sender adds it.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypeVar
from urllib.parse import quote, urlencode

from agent.coordination.cluster.coordinator import Voter
from agent.coordination.cluster.request import Request, Response, RetryPolicy
from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_limits import VALUE_WRITING_VERBS, has_writes
from agent.decision.transaction import Entry, Operation, Transaction
from agent.toolkit.errors import CoordinationRefused

SESSION_TTL_S = 10
"""The shortest TTL that Consul accepts. A session ends between one and two TTLs after its last renewal."""
_CONFLICT = 409
_NOT_FOUND = 404

T = TypeVar("T")


def _get(path: str, parse: Callable[[Response], T], **parameters: str | int) -> Request[T]:
    return Request("GET", _path(path, parameters), b"", RetryPolicy.SAFE, parse)


def _put(path: str, body: object, repeat: RetryPolicy, parse: Callable[[Response], T], **parameters: str | int) -> Request[T]:
    return Request("PUT", _path(path, parameters), b"" if body is None else json.dumps(body).encode(), repeat, parse)


def _path(path: str, parameters: Mapping[str, str | int]) -> str:
    return f"/v1/{quote(path, safe='/:')}" + (f"?{urlencode(parameters)}" if parameters else "")


def _parse_json(response: Response) -> Any:
    """Return the decoded JSON body, or None for a 404. Accessing a body of an unexpected shape raises one of PARSE_ERRORS."""
    if response.status == _NOT_FOUND:
        return None
    if not _is_success(response):
        raise ValueError(f"status {response.status}")
    return json.loads(response.body)


def _parse_list(response: Response) -> list[dict[str, Any]]:
    """Return the body as a list. Consul sends null or a 404 for an empty list."""
    body = _parse_json(response)
    if not isinstance(body, list | None):
        raise TypeError("no list")
    return body or []


def _is_success(response: Response) -> bool:
    return 200 <= response.status < 300


# ------------------------------------------------------------------ keys


def list_keys(prefix: str, key_prefix: str, index: int | None = None, wait_s: float = 0.0) -> Request[Snapshot]:
    """Build a request for all entries under a key prefix.

    With `index`, it blocks until the index is higher or about `wait_s` has passed.
    """
    root = f"{prefix}/"
    wait: dict[str, str | int] = {} if index is None else {"index": index, "wait": f"{max(1, round(wait_s * 1000))}ms"}

    def parse_snapshot(response: Response) -> Snapshot:
        entries = {str(item["Key"]).removeprefix(root): _parse_entry(item) for item in _parse_list(response)}
        return Snapshot(int(response.headers["X-Consul-Index"]), entries)

    return _get(f"kv/{root}{key_prefix}", parse_snapshot, **wait, recurse=1, consistent=1)


def get_key(prefix: str, key: str) -> Request[bytes | None]:
    """Build a request for one key's value, which is None if the key does not exist. Unlike a listing, it fails without read access."""

    def parse_value(response: Response) -> bytes | None:
        items = _parse_list(response)
        return _parse_entry(items[0]).value if items else None

    return _get(f"kv/{prefix}/{key}", parse_value, consistent=1)


def _parse_entry(item: dict[str, Any]) -> Entry:
    session = item.get("Session")
    value = item["Value"]
    return Entry(base64.b64decode(value) if value else b"", int(item["ModifyIndex"]), str(session) if session else None)


def transaction(prefix: str, operations: Transaction, stamp: int) -> Request[Committed | Refused]:
    """Build a request that applies all operations or none. A transaction with only checks is sent as a consistent read.

    `stamp` is a number that is unique to this transaction, and is stored in the flags of each written key. Without it, Consul would skip a
    write that changes nothing and keep the key's index. A delayed write that expects that index would then still succeed, so a vote could
    reappear after its withdrawal.
    """
    body = [{"KV": _encode_operation(prefix, operation, stamp)} for operation in operations]
    if not has_writes(operations):
        return _put("txn", body, RetryPolicy.SAFE, _parse_outcome, consistent=1)
    return _put("txn", body, RetryPolicy.NEVER, _parse_outcome)


def _encode_operation(prefix: str, operation: Operation, stamp: int) -> dict[str, Any]:
    raw: dict[str, Any] = {"Verb": operation.verb.value, "Key": f"{prefix}/{operation.key}"}
    if operation.verb in VALUE_WRITING_VERBS:
        raw["Flags"] = stamp
    if operation.index is not None:
        raw["Index"] = operation.index
    if operation.session is not None:
        raw["Session"] = operation.session
    if operation.value is not None:
        raw["Value"] = base64.b64encode(operation.value).decode("ascii")
    return raw


def _parse_outcome(response: Response) -> Committed | Refused:
    raw = json.loads(response.body)
    if response.status == _CONFLICT:
        first_error = raw["Errors"][0]
        reason = str(first_error["What"])
        if reason.startswith("Permission denied"):
            raise CoordinationRefused(f"Consul denies access: {reason}")
        return Refused(int(first_error["OpIndex"]), reason)
    return Committed(max((int(result["KV"]["ModifyIndex"]) for result in raw["Results"] or ()), default=0))


# ------------------------------------------------------------------ sessions


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """The ID and name of a live session."""

    identity: str
    name: str


def create_session(name: str) -> Request[str]:
    """Build a request for a session without node checks or lock delay, which ends one to two TTLs after its last renewal.

    Its locks are released when it ends, which is Consul's default. The other defaults would deny the leader its own key for 15 s after the
    session ends, and would end the session whenever gossip suspects that the host has failed.
    """
    body = {"name": name, "checks": [], "lockdelay": "0s", "ttl": f"{SESSION_TTL_S}s"}
    return _put("session/create", body, RetryPolicy.NEVER, lambda response: str(_parse_json(response)["ID"]))


def destroy_session(session: str) -> Request[bool]:
    """Build a request that ends the session. It is not an error if the session has already ended."""
    return _put(f"session/destroy/{session}", None, RetryPolicy.SAFE, _is_success)


def renew_session(session: str) -> Request[bool]:
    """Build a request that renews the session. Its result is False if the session has ended."""
    return _put(f"session/renew/{session}", None, RetryPolicy.SAFE, lambda response: response.status != _NOT_FOUND)


def session_exists(session: str) -> Request[bool]:
    """Build a request that checks whether the session exists."""
    return _get(f"session/info/{session}", lambda response: bool(_parse_list(response)), consistent=1)


def list_sessions() -> Request[tuple[SessionInfo, ...]]:
    """Build a request for all live sessions in the data centre that the token can read."""

    def parse_sessions(response: Response) -> tuple[SessionInfo, ...]:
        return tuple(SessionInfo(str(item["ID"]), str(item.get("Name", ""))) for item in _parse_list(response))

    return _get("session/list", parse_sessions, consistent=1)


# ------------------------------------------------------------------ server status and settings


def current_leader() -> Request[str]:
    """Build a request for the Consul leader's address, which is empty if there is no leader. It is answered locally and needs no ACL."""
    return _get("status/leader", lambda response: str(_parse_json(response)))


def server_addresses() -> Request[tuple[str, ...]]:
    """Build a request for the HOST:PORT of each server. It needs no ACL."""
    return _get("status/peers", lambda response: tuple(map(str, _parse_json(response))))


def raft_voters() -> Request[tuple[Voter, ...]]:
    """Build a request for the voting servers as autopilot sees them. It needs the ACL `operator = "read"`."""

    def parse_voters(response: Response) -> tuple[Voter, ...]:
        return tuple(
            Voter(str(server["ID"]), str(server["Name"]), server["Address"].rpartition(":")[0].strip("[]"), bool(server["Healthy"]))
            for server in _parse_json(response)["Servers"].values()
            if server["Status"] in ("leader", "voter")
        )

    return _get("operator/autopilot/state", parse_voters)


def token_validity() -> Request[tuple[float, float] | None]:
    """Build a request for the Unix times at which the sender's token was created and expires, if it does. Any token may read itself."""

    def parse_times(response: Response) -> tuple[float, float] | None:
        token = _parse_json(response)
        if not token.get("ExpirationTime"):
            return None
        return datetime.fromisoformat(token["CreateTime"]).timestamp(), datetime.fromisoformat(token["ExpirationTime"]).timestamp()

    return _get("acl/token/self", parse_times)


def raft_multiplier() -> Request[int | None]:
    """Build a request for the server's raft_multiplier. Its result is None if the agent is not a server or does not report the setting."""

    def parse_multiplier(response: Response) -> int | None:
        raw = _parse_json(response)
        election_timeout = str(raw.get("DebugConfig", {}).get("ConsulRaftElectionTimeout", ""))
        if not raw.get("Config", {}).get("Server") or not election_timeout.endswith("s") or not election_timeout[:-1].isdecimal():
            return None
        return int(election_timeout[:-1])

    return _get("agent/self", parse_multiplier)


def cleanup_dead_servers() -> Request[bool]:
    """Build a request for autopilot's CleanupDeadServers setting, which is on by default.

    With it, a server that is down for a few seconds loses its vote until it has been back for 10 s.
    """
    return _get("operator/autopilot/configuration", lambda response: bool(_parse_json(response).get("CleanupDeadServers")))
