"""The Consul client for client routing: consistent reads and atomic transactions.

Every write is a compare-and-set, so one whose response was lost can be retried safely: it is rejected because it was applied, and the next
read shows that. The token is read from its file on every use and never appears in messages.
"""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from actions.base import ActionError
from actions.proxies.common import CasConflict
from actions.proxies.options import ConsulAccess, ConsulConfig
from actions.secret_file import read_credential
from actions.url_rotation import UrlRotation
from agent.toolkit.clients.consul_api import is_filtered_by_acls, token_header
from agent.toolkit.clients.http_response import SUCCESS_STATUSES, HttpResponse
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

CONFLICT = 409
FORBIDDEN = 403
UNUSED_INDEX = 1 << 52
"""An index that Consul never reaches, so that a compare-and-set with it fails."""

Operation = dict[str, dict[str, Any]]
"""One operation of /v1/txn."""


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

    Leases use the coordinator's own client instead, which never repeats a transaction and shares one deadline among several addresses.
    """

    def __init__(self, options: ConsulConfig) -> None:
        self._options = options
        self._urls = UrlRotation(options.url)
        self._name = "Consul"
        """The name in messages. It includes the URL of the last request."""

    async def read(self, path: str) -> Any:
        """Read an API path with a consistent read, through Consul's leader."""
        return self._parse_response(await self._request("GET", f"/v1/{quote(path)}?consistent=1", None))

    async def read_keys(self, key_name: str, prefix: str) -> tuple[Entry, tuple[Entry, ...]]:
        """Read one key and all keys under a prefix in one transaction. A missing key is returned as an empty entry with index 0."""
        response = await self._request(
            "PUT", "/v1/txn?consistent=1", (kv_operation("get-or-empty", key_name), kv_operation("get-tree", prefix))
        )
        entries = [Entry.from_json(result["KV"]) for result in self._parse_response(response)["Results"] or ()]
        if not entries:  # without permission, Consul returns nothing instead of an error
            raise self._access_denied()
        return entries[0], tuple(entries[1:])

    async def write(self, operations: Sequence[Operation]) -> None:
        """Apply all operations atomically. Raises CasConflict if a compare-and-set fails."""
        response = await self._request("PUT", "/v1/txn", operations)
        if response.status == CONFLICT and "stale" in response.text:
            raise CasConflict
        self._parse_response(response)

    async def verify_write(self, operations: Sequence[Operation]) -> None:
        """Send a transaction that compares with UNUSED_INDEX. Consul checks all its permissions first, and then applies nothing."""
        with contextlib.suppress(CasConflict):
            await self.write(operations)

    def _access_denied(self) -> ActionError:
        return ActionError(f"{self._name} denied access: the token is invalid or lacks a permission")

    def _parse_response(self, response: HttpResponse) -> Any:
        if response.status == FORBIDDEN or is_filtered_by_acls(response.headers) or "Permission denied" in response.text[:1000]:
            raise self._access_denied()
        if response.status not in SUCCESS_STATUSES:
            raise ActionError(f"{self._name} returned HTTP {response.status}: {clean(response.text)}")
        try:
            return json.loads(response.text)
        except ValueError:
            raise ActionError(f"{self._name} sent an invalid response") from None

    async def _request(self, method: str, path: str, body: object) -> HttpResponse:
        from actions.http_exchange import Request, exchange  # noqa: PLC0415 - validating a configuration must not import aiohttp

        options = self._options
        text = "" if body is None else json.dumps(body)
        headers = await in_thread(current_token_header, options)

        async def send(url: str) -> HttpResponse:
            self._name = f"Consul at {url}"
            return await exchange(self._name, Request(method, f"{url}{path}", text, tls=options.client_tls), headers, options.timeout)

        return await self._urls.send(send)


def current_token_header(options: ConsulAccess, variable: str = "") -> dict[str, str]:
    """Return the header with the current token, from the options or else from the environment variable. Raises ActionError."""
    token = read_credential("token_file", options.token_file, variable) if options.token is None else options.token.get_secret_value()
    return token_header(token)


def kv_operation(verb: str, name: str, value: str | None = None, index: int | None = None) -> Operation:
    """Build one KV operation. `index` is the ModifyIndex to compare with, or 0 for a key that must not exist."""
    raw: dict[str, Any] = {"Verb": verb, "Key": name}
    if value is not None:
        raw["Value"] = base64.b64encode(value.encode()).decode("ascii")
    if index is not None:
        raw["Index"] = index
    return {"KV": raw}
