"""Consul for client routing, through the same client as the coordinator's, but with a new connection for each request.

A write goes to one address, once, because its permission to write may have ended before a second attempt. The token is read from its file
on every use, and never appears in messages.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from actions.base import ActionError, ActionTimeout
from actions.endpoint import RateLimited
from actions.proxies.common import CasConflict
from actions.proxies.options import ConsulAccess
from actions.secret_file import read_credential
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.clients.cluster_request import Request, RetryPolicy
from agent.toolkit.clients.consul_api import Operation, kv_operation
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.security.tls import TlsError
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
lazy from agent.toolkit.clients.consul import ConsulClient

UNUSED_INDEX = 1 << 52
"""An index that Consul never reaches, so that a compare-and-set with it fails."""
THROTTLE_DELAY_S = 1.0
"""Consul asks for no particular delay, and its limits are per second."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A KV entry."""

    name: str
    index: int
    value: str

    @classmethod
    def from_json(cls, raw: dict[str, Any]) -> Entry:
        """Build an entry from Consul's JSON."""
        return cls(str(raw["Key"]), int(raw["ModifyIndex"]), base64.b64decode(raw["Value"] or "").decode("utf-8", "replace"))


class ConsulRoutingClient:
    """The client for one Consul cluster. Its methods raise ActionError with a message for the operator.

    Without a configured token, the one in the environment `variable` is used. See `ConsulClient` for `accepts_filtered`.
    """

    def __init__(self, options: ConsulAccess, timeout_s: float, *, variable: str = "", accepts_filtered: bool = False) -> None:
        self._options = options
        self._timeout_s = timeout_s
        self._token_variable = variable
        self._accepts_filtered = accepts_filtered
        self._urls = (options.url,) if isinstance(options.url, str) else options.url
        """The address that worked last comes first."""

    async def instances(self, service: str) -> list[dict[str, Any]]:
        """Return the catalogue's entries for a service, read through Consul's leader."""
        requests = await _requests()
        request: Request[list[dict[str, Any]]] = requests.CONSUL.catalog.service(service).then(requests.items_of)
        return await self._send(request)

    async def health(self, service: str) -> list[dict[str, Any]]:
        """Return the instances of a service with their nodes and checks."""
        requests = await _requests()
        request: Request[list[dict[str, Any]]] = requests.CONSUL.health.service(service).then(requests.items_of)
        return await self._send(request)

    async def queries(self) -> dict[str, dict[str, Any]]:
        """Return the prepared queries that have a name."""
        request: Request[Any] = (await _requests()).CONSUL.query.list()
        return await self._send(request.then(lambda queries: {query["Name"]: query for query in queries or () if query.get("Name")}))

    async def save_query(self, identity: str | None, query: dict[str, Any]) -> None:
        """Create or replace a prepared query. py-consul's calls would make it a template, and store a token in it."""
        method, path = ("POST", "/v1/query") if identity is None else ("PUT", f"/v1/query/{identity}")
        if not await self._send((await _requests()).write_request(method, path, query)):
            raise ActionError("Consul did not save the prepared query (HTTP 404)")

    async def read_keys(self, key_name: str, prefix: str) -> tuple[Entry, tuple[Entry, ...]]:
        """Read one key and all keys under a prefix in one transaction. A missing key is returned as an empty entry with index 0."""
        operations = (kv_operation("get-or-empty", key_name), kv_operation("get-tree", prefix))
        request = (await _requests()).transaction_request(operations, has_writes=False)
        entries = await self._send(request.then(lambda outcome: [Entry.from_json(result["KV"]) for result in outcome.results]))
        if not entries:  # without permission, Consul returns nothing instead of an error
            raise ActionError(f"Consul denies access: the token cannot read {key_name}")
        return entries[0], tuple(entries[1:])

    async def write(self, operations: Sequence[Operation]) -> None:
        """Apply all operations atomically. Raises CasConflict if a compare-and-set fails."""
        outcome = await self._send((await _requests()).transaction_request(operations, has_writes=True))
        if outcome.refusal is not None:
            reason = outcome.refusal[1]
            raise CasConflict if "stale" in reason else ActionError(f"Consul rejected the update: {clean(reason)}")

    async def verify_write(self, operations: Sequence[Operation]) -> None:
        """Send a transaction that compares with UNUSED_INDEX. Consul checks all its permissions first, and then applies nothing."""
        with contextlib.suppress(CasConflict):
            await self.write(operations)

    async def _send[T](self, request: Request[T]) -> T:
        module = await import_in_thread("agent.toolkit.clients.consul")
        token = await in_thread(self._read_token)
        tls = await in_thread(self._tls_context)
        client: ConsulClient = module.ConsulClient(self._urls, tls, lambda: token, SystemClock(), accepts_filtered=self._accepts_filtered)
        try:
            send = client.send_once if request.repeat is RetryPolicy.NEVER else client.send
            return await send(request, self._timeout_s)
        except asyncio.CancelledError:  # the caller's deadline may be shorter, and must not always be spent on the same address
            client.addresses.move_to_end(client.addresses.in_order[0])
            raise
        except CoordinationError as error:
            if _is_timeout(error):
                raise ActionTimeout(f"Consul at {client.addresses.in_order[-1]} did not respond within {self._timeout_s:g} s") from None
            if isinstance(error.__cause__, module.Throttled):
                raise RateLimited(clean(str(error)), THROTTLE_DELAY_S) from None
            is_from_variable = token is not None and self._options.token is None and self._options.token_file is None
            names_variable = is_from_variable and isinstance(error, CoordinationRefused)
            hint = f"; the token is that of the environment variable {self._token_variable}" if names_variable else ""
            raise ActionError(clean(str(error)) + hint) from None
        finally:
            self._urls = client.addresses.in_order
            await client.close()

    def _read_token(self) -> str | None:
        token = self._options.token
        return read_credential("token_file", self._options.token_file, self._token_variable) if token is None else token.get_secret_value()

    def _tls_context(self) -> ssl.SSLContext | None:
        try:
            return self._options.client_tls.context() if any(url.lower().startswith("https:") for url in self._urls) else None
        except TlsError as error:
            raise ActionError(f"cannot connect to Consul: {error}") from None


async def _requests() -> Any:
    """Return the module that builds the requests. Validating a configuration must not import py-consul."""
    return await import_in_thread("agent.toolkit.clients.consul_requests")


def _is_timeout(error: BaseException | None) -> bool:
    return error is not None and (isinstance(error, TimeoutError) or _is_timeout(error.__cause__))
