"""Client of the agents' HTTP API. It tries the local node first, then the others, each with a timeout.

It uses plain http.client so that `status` starts quickly, and ignores proxy variables. credentials.py sends the token. No request is
retried on the same node. A write goes only to an agent that has just issued a stamp, with which it expires before this client gives up. A
write that got no response may have been carried out by then, so it is not sent to the next node.
"""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import os
import queue
import socket
import ssl
import threading
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

lazy from pydantic import TypeAdapter, ValidationError

from agent.cli.credentials import Exchange, NotSent, Reply, Token
from agent.cli.defaults import TOKEN_VARIABLE
from agent.cli.errors import NoAgentReachable, Refused
from agent.configuration.address import host_and_port
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_document
from agent.toolkit.decoding import decode
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.secrets import read_secret
from agent.toolkit.security.tls import Tls, TlsError
lazy from agent.configuration.model import ApiTls, Configuration
lazy from agent.reporting.seen import refusal_of

CONNECT_TIMEOUT_S = 2.0
RESPONSE_TIMEOUT_S = 8.0
MAX_RESPONSE_BYTES = 8 << 20


@functools.cache
def _adapter(kind: Any) -> TypeAdapter[Any]:
    """Return the parser of a type. Building one costs far more than using it, and commands that wait poll many times."""
    return TypeAdapter(kind)


@dataclass(frozen=True, slots=True)
class ApiResponse:
    """A node's HTTP response."""

    node: str
    status: int
    body: bytes

    @property
    def sentence(self) -> str:
        """Return the message of an error response."""
        try:
            message = json.loads(self.body)["error"]
        except ValueError, KeyError, TypeError:
            return f"HTTP status {self.status}"
        return str(message)

    def parsed[T](self, kind: type[T]) -> T:
        """Parse the body as `kind`. Raises NoAgentReachable if it comes from an incompatible version, or not from an agent at all."""
        try:
            return cast("T", _adapter(cast("Any", kind)).validate_json(self.body))
        except ValidationError:
            raise NoAgentReachable(f"this version cannot read the response from {self.node}") from None


@dataclass(frozen=True, slots=True)
class Seen:
    """The state on which a write was decided, and the route that returns these fields, if there is one."""

    state: Mapping[str, object]
    path: str = ""


@dataclass(frozen=True, slots=True)
class ApiClient:
    """A client for the agents of one configuration, in the order in which they are tried."""

    addresses: tuple[tuple[str, str, int], ...]
    """The node name, host and port of each agent."""
    tls: ssl.SSLContext | None
    token: Token | None

    def only(self, node: str) -> ApiClient:
        """Return a copy of this client that contacts only the given node."""
        return self.among((node,))

    def among(self, nodes: Collection[str]) -> ApiClient:
        """Return a copy of this client that contacts only the given nodes."""
        return replace(self, addresses=tuple(address for address in self.addresses if address[0] in nodes))

    def preferring(self, node: str) -> ApiClient:
        """Return a copy of this client that tries the given node first."""
        return replace(self, addresses=tuple(sorted(self.addresses, key=lambda address: address[0] != node)))

    def is_alive(self, node: str, timeout_s: float) -> bool:
        """Return whether the node's agent passes its liveness probe within the timeout, or asks for a token (`api.private`)."""
        anonymous = replace(self.only(node), token=None)
        try:
            _call_with_timeout(timeout_s, lambda: anonymous.get("/livez", also_accept=http.client.UNAUTHORIZED))
        except TimeoutError, NoAgentReachable, Refused:
            return False
        return True

    def get(self, path: str, also_accept: int = http.client.OK) -> ApiResponse:
        """Return the first response with status 200 or `also_accept`.

        Raises Refused if an agent rejected the request, and NoAgentReachable if no agent could serve it.
        """
        failures: list[str] = []
        refusal: ApiResponse | None = None
        for node, host, port in self.addresses:
            try:
                response = self._request(node, host, port, "GET", path, None)
            except (OSError, http.client.HTTPException) as error:
                failures.append(f"{node}: {_describe_error(error)}")
                continue
            if response.status in {http.client.OK, also_accept}:
                return response
            if response.status < http.client.INTERNAL_SERVER_ERROR:
                refusal = refusal or response
            else:
                failures.append(f"{node}: {response.sentence}")
        if refusal is not None:
            raise Refused(f"{refusal.node} refused the request: {refusal.sentence}")
        raise NoAgentReachable("cannot get an answer from any agent (" + "; ".join(failures) + ")")

    def read[T](self, kind: type[T], path: str, also_accept: int = http.client.OK) -> T:
        """Like `get`, but parse the body as `kind`."""
        return self.get(path, also_accept).parsed(kind)

    def post(
        self,
        path: str,
        body: Mapping[str, object],
        *,
        seen: Seen | None = None,
        also_accept: Collection[int] = (),
        is_repeatable: bool = False,
        expires: bool = True,
    ) -> ApiResponse:
        """Send a write to the first node that responds. Raises like `get`, except for the statuses in `also_accept`.

        It is refused if `seen` is no longer the state. A write without a response may have been carried out, so it goes to the next node
        only if it `is_repeatable`.
        """
        failures: list[str] = []
        for node, host, port in self.addresses:
            try:
                conditions = self._conditions(node, host, port, seen) if expires else {}
                response = self._request(node, host, port, "POST", path, json.dumps({**body, **conditions}).encode())
            except (ConnectionRefusedError, NotSent) as error:
                failures.append(f"{node}: {_describe_error(error)}")
                continue
            except (OSError, http.client.HTTPException) as error:
                if is_repeatable:
                    failures.append(f"{node}: {_describe_error(error)}")
                    continue
                raise NoAgentReachable(
                    f"{node} received the request but did not respond ({_describe_error(error)}). It may have been carried out"
                ) from None
            if response.status < http.client.MULTIPLE_CHOICES or response.status in also_accept:
                return response
            if response.status < http.client.INTERNAL_SERVER_ERROR:
                raise Refused(f"{node} refused the request: {response.sentence}")
            if not is_repeatable:
                raise NoAgentReachable(f"{node} reported an error: {response.sentence}")
            failures.append(f"{node}: {response.sentence}")
        raise NoAgentReachable("cannot get an answer from any agent (" + "; ".join(failures) + ")")

    def _conditions(self, node: str, host: str, port: int, seen: Seen | None) -> dict[str, object]:
        """Return the keys that make a write expire and depend on `seen`. An agent of 0.6.0 takes neither, so the state is compared here."""

        def get(path: str) -> ApiResponse:
            try:
                response = self._request(node, host, port, "GET", path, None)
            except (OSError, http.client.HTTPException) as error:
                raise NotSent(_describe_error(error)) from None
            if response.status >= http.client.INTERNAL_SERVER_ERROR:
                raise NotSent(response.sentence)
            return response

        response = get("/api/v1/stamp")
        if response.status == http.client.OK:
            return {"stamp": response.parsed(_Stamp).stamp, "seen": {} if seen is None else seen.state}
        if seen is None or not seen.path or (current := get(seen.path)).status != http.client.OK:
            return {}
        if refusal := refusal_of(seen.state, current.parsed(dict[str, object])):
            raise Refused(refusal)
        return {}

    def _request(self, node: str, host: str, port: int, method: str, path: str, body: bytes | None) -> ApiResponse:
        def request() -> ApiResponse:
            with contextlib.closing(self._connection(host, port)) as connection:
                _connect(connection)
                send = functools.partial(_send, connection, method, path, body)
                reply = (
                    send(None) if self.token is None else self.token.send_with(Exchange(connection, node, method, path, body or b"", send))
                )
                return ApiResponse(node, reply.status, reply.body)

        return _call_with_timeout(RESPONSE_TIMEOUT_S, request)

    def _connection(self, host: str, port: int) -> http.client.HTTPConnection:
        if self.tls is None:
            return http.client.HTTPConnection(host, port, timeout=CONNECT_TIMEOUT_S)
        return http.client.HTTPSConnection(host, port, timeout=CONNECT_TIMEOUT_S, context=self.tls)


@dataclass(frozen=True, slots=True)
class _Stamp:
    stamp: str


class _NoResponse(TimeoutError):
    """The deadline for the whole request has passed."""


def _connect(connection: http.client.HTTPConnection) -> None:
    try:
        connection.connect()
    except OSError as error:
        raise NotSent(_describe_error(error)) from None
    if connection.sock is not None:
        connection.sock.settimeout(RESPONSE_TIMEOUT_S)


def _send(connection: http.client.HTTPConnection, method: str, path: str, body: bytes | None, authorization: str | None) -> Reply:
    if connection.sock is None:
        _connect(connection)
    headers = {} if body is None else {"Content-Type": "application/json"}
    connection.request(method, path, body, headers if authorization is None else headers | {"Authorization": authorization})
    response = connection.getresponse()
    content = response.read(MAX_RESPONSE_BYTES + 1)
    if len(content) > MAX_RESPONSE_BYTES:
        raise http.client.HTTPException("the response is too large")
    return Reply(response.status, response.headers, content)


def _call_with_timeout[T](timeout_s: float, work: Callable[[], T]) -> T:
    """Run `work` in a thread and wait for a limited time, so that a server that sends one byte per second cannot block the caller."""
    results: queue.Queue[tuple[T | None, Exception | None]] = queue.Queue(1)

    def run() -> None:
        try:
            results.put((work(), None))
        except Exception as error:  # noqa: BLE001 - raised again in the waiting thread
            results.put((None, error))

    threading.Thread(target=run, daemon=True).start()
    try:
        result, error = results.get(timeout=timeout_s)
    except queue.Empty:
        raise _NoResponse(f"no response within {timeout_s:.0f} s") from None
    if error is not None:
        raise error
    assert result is not None
    return result


def _describe_error(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"TLS: {(error.reason or 'failed').replace('_', ' ').lower()}"
    if isinstance(error, TimeoutError):
        return str(error) if isinstance(error, _NoResponse) else "timed out"
    if isinstance(error, OSError):
        return error.strerror or str(error) or type(error).__name__
    return str(error) or type(error).__name__


# ------------------------------------------------------------------ creating a client


def client_of(configuration: Configuration, first: str | None, token_file: Path | None) -> ApiClient:
    """Return a client for the configured agents that tries the node `first` first. Raises ConfigurationError for unusable files."""
    addresses = {name: node.api for name, node in configuration.nodes.items()}
    return client_at(addresses, first, token_file, configuration.api.tls)


def client_at(api: Mapping[str, str], first: str | None, token_file: Path | None, tls: ApiTls | None = None) -> ApiClient:
    """Return a client for the agents in `api`, which maps node names to addresses."""
    names = sorted(api, key=lambda name: (name != first, name))
    addresses = tuple((name, *host_and_port(api[name])) for name in names)
    return ApiClient(addresses, None if tls is None else _tls_context(tls), _token(token_file))


def _token(file: Path | None) -> Token | None:
    if file is not None:
        return Token(read_secret(file, trim=True), file.stat().st_uid)
    secret = os.environ.get(TOKEN_VARIABLE, "").strip()
    return Token(secret) if secret else None


def _tls_context(tls: ApiTls) -> ssl.SSLContext:
    """Return a TLS context that trusts the system's CAs, the configured CA, and the agents' certificate (which may be self-signed)."""
    extra_ca = (tls.cert,) if tls.client_ca is None else (tls.client_ca, tls.cert)
    client = Tls(extra_ca=extra_ca) if tls.client_ca is None else Tls(cert=tls.cert, key=tls.key, extra_ca=extra_ca)
    try:
        return client.load()
    except TlsError as error:
        raise ConfigurationError((f"api.tls: {error}",)) from None


@dataclass(frozen=True, slots=True)
class KnownAgents:
    """The part of quorate.yaml that an API request needs: each agent's address (`api`) and the names of the `groups`.

    Validating the whole file takes half a second, so that is left to the agents and to `config check`.
    """

    api: Mapping[str, str]
    groups: tuple[str, ...]
    splits: tuple[str, ...] = ()

    def preferred_node(self, node: str | None) -> str | None:
        """Return the node to try first: the local node, or None if it cannot be determined."""
        host = socket.gethostname().lower()
        candidates = (node, os.environ.get("QUORATE_NODE"), host, host.partition(".")[0])
        return next((name for name in candidates if name in self.api), None)


def read_known_agents(path: Path) -> KnownAgents | None:
    """Read the agents' addresses without validating the file.

    Return None if the full configuration model is needed: the file uses TLS, omits an address, or contains an error.
    """
    try:
        document = read_document(decode(path.read_bytes()), os.environ, without="checks")
    except OSError, UnicodeDecodeError, UnreadableDocument:
        return None
    nodes, groups, api = (document.values.get(key) or {} for key in ("nodes", "groups", "api"))
    if document.problems or not isinstance(nodes, dict) or not isinstance(groups, dict) or not isinstance(api, dict) or "tls" in api:
        return None
    addresses = {name: _address(node) for name, node in nodes.items()}
    valid_addresses = {name: address for name, address in addresses.items() if address is not None}
    traffic = document.values.get("traffic")
    splits = tuple(traffic) if isinstance(traffic, dict) else ()
    return (
        KnownAgents(valid_addresses, tuple(sorted(groups)), splits) if valid_addresses and len(valid_addresses) == len(addresses) else None
    )


def _address(node: Tree) -> str | None:
    address = node.get("api") if isinstance(node, dict) else None
    try:
        return address if isinstance(address, str) and host_and_port(address) else None
    except ValueError:
        return None
