"""The coordinator's requests to Consul as values, each with the parser of its response. Nothing is sent here."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime
from http import HTTPStatus
from typing import Any

from agent.coordination.cluster.coordinator import Voter
from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_limits import VALUE_WRITING_VERBS, has_writes
from agent.decision.transaction import Entry, Transaction
from agent.toolkit.clients.cluster_request import Request, RetryPolicy
from agent.toolkit.clients.consul_api import kv_operation
from agent.toolkit.clients.consul_requests import CONSUL, Outcome, items_of, read_request, transaction_request

SESSION_TTL_S = 10
"""The shortest TTL that Consul accepts. A session ends between one and two TTLs after its last renewal."""


def _parsed[T](request: Request[Any], convert: Callable[[Any], T]) -> Request[T]:
    return request.then(convert)


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError("no text")
    return value


def _idempotent[T](request: Request[T]) -> Request[T]:
    return replace(request, repeat=RetryPolicy.SAFE)


# ------------------------------------------------------------------ keys


def list_keys(prefix: str, key_prefix: str, index: int | None = None, wait_s: float = 0.0) -> Request[Snapshot]:
    """Build a request for all entries under a key prefix.

    With `index`, it blocks until the index is higher or about `wait_s` has passed.
    """
    root = f"{prefix}/"

    def parse_snapshot(result: tuple[str, Any]) -> Snapshot:
        return Snapshot(int(result[0]), {str(item["Key"]).removeprefix(root): _parse_entry(item) for item in items_of(result)})

    return _parsed(CONSUL.kv.get(root + key_prefix, index=index, wait=f"{max(1, round(wait_s * 1000))}ms", recurse=True), parse_snapshot)


def get_key(prefix: str, key: str) -> Request[bytes | None]:
    """Build a request for one key's value, which is None if the key does not exist. Unlike a listing, it fails without read access."""
    return _parsed(CONSUL.kv.get(f"{prefix}/{key}"), lambda result: None if result[1] is None else _parse_entry(result[1]).value)


def _parse_entry(item: dict[str, Any]) -> Entry:
    session = item.get("Session")
    return Entry(item["Value"] or b"", int(item["ModifyIndex"]), str(session) if session else None)


def transaction(prefix: str, operations: Transaction, stamp: int) -> Request[Committed | Refused]:
    """Build a request that applies all operations or none. A transaction with only checks is sent as a consistent read.

    `stamp` is a number that is unique to this transaction, and is stored in the flags of each written key. Without it, Consul would skip a
    write that changes nothing and keep the key's index. A delayed write that expects that index would then still succeed, so a vote could
    reappear after its withdrawal.
    """
    body = [
        kv_operation(
            operation.verb.value,
            f"{prefix}/{operation.key}",
            operation.value,
            operation.index,
            Session=operation.session,
            Flags=stamp if operation.verb in VALUE_WRITING_VERBS else None,
        )
        for operation in operations
    ]
    return transaction_request(body, has_writes=has_writes(operations)).then(_parse_outcome)


def _parse_outcome(outcome: Outcome) -> Committed | Refused:
    if outcome.refusal is not None:
        return Refused(*outcome.refusal)
    return Committed(max((int(result["KV"]["ModifyIndex"]) for result in outcome.results), default=0))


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
    return _parsed(CONSUL.session.create(name, checks=[], lock_delay=0, ttl=SESSION_TTL_S), _text)


def destroy_session(session: str) -> Request[bool]:
    """Build a request that ends the session. It is not an error if the session has already ended."""
    return _idempotent(CONSUL.session.destroy(session))


def renew_session(session: str) -> Request[bool]:
    """Build a request that renews the session. Its result is False if the session has ended."""
    return replace(_idempotent(CONSUL.session.renew(session)), parse=lambda response: response.status != HTTPStatus.NOT_FOUND)


def session_exists(session: str) -> Request[bool]:
    """Build a request that checks whether the session exists."""
    return _parsed(CONSUL.session.info(session), lambda result: result[1] is not None and bool(result[1]["ID"]))


def list_sessions() -> Request[tuple[SessionInfo, ...]]:
    """Build a request for all live sessions in the data centre that the token can read."""

    def parse_sessions(result: tuple[str, Any]) -> tuple[SessionInfo, ...]:
        return tuple(SessionInfo(str(item["ID"]), str(item.get("Name", ""))) for item in items_of(result))

    return _parsed(CONSUL.session.list(), parse_sessions)


# ------------------------------------------------------------------ server status and settings


def server_addresses() -> Request[tuple[str, ...]]:
    """Build a request for the HOST:PORT of each server. It needs no ACL."""
    return _parsed(CONSUL.status.peers(), lambda peers: tuple(map(str, peers)))


def raft_voters() -> Request[tuple[Voter, ...]]:
    """Build a request for the voting servers as autopilot sees them. It needs the ACL `operator = "read"`."""

    def parse_voters(state: dict[str, Any]) -> tuple[Voter, ...]:
        return tuple(
            Voter(str(server["ID"]), str(server["Name"]), server["Address"].rpartition(":")[0].strip("[]"), bool(server["Healthy"]))
            for server in state["Servers"].values()
            if server["Status"] in ("leader", "voter")
        )

    return read_request("/v1/operator/autopilot/state").then(parse_voters)


def token_validity() -> Request[tuple[float, float] | None]:
    """Build a request for the Unix times at which the sender's token was created and expires, if it does. Any token may read itself."""

    def parse_times(token: dict[str, Any]) -> tuple[float, float] | None:
        if not token.get("ExpirationTime"):
            return None
        return datetime.fromisoformat(token["CreateTime"]).timestamp(), datetime.fromisoformat(token["ExpirationTime"]).timestamp()

    return _parsed(CONSUL.acl.token.read_self(), parse_times)


def raft_multiplier() -> Request[int | None]:
    """Build a request for the server's raft_multiplier. Its result is None if the agent is not a server or does not report the setting."""

    def parse_multiplier(raw: dict[str, Any]) -> int | None:
        election_timeout = str(raw.get("DebugConfig", {}).get("ConsulRaftElectionTimeout", ""))
        if not raw.get("Config", {}).get("Server") or not election_timeout.endswith("s") or not election_timeout[:-1].isdecimal():
            return None
        return int(election_timeout[:-1])

    return _parsed(CONSUL.agent.self(), parse_multiplier)


def cleanup_dead_servers() -> Request[bool]:
    """Build a request for autopilot's CleanupDeadServers setting, which is on by default.

    With it, a server that is down for a few seconds loses its vote until it has been back for 10 s.
    """
    return _parsed(CONSUL.operator.autopilot_configuration(), lambda settings: bool(settings.get("CleanupDeadServers")))
