"""py-consul, with a transport that returns each request as a value. `consul.py` sends it, and adds the token.

The library's own transports would send a transaction again when a connection drops, and without its token. Its call for transactions is
not used either, because it cannot ask for a consistent read and reports a refusal only in the text of an exception.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partialmethod
from typing import Any

from agent.toolkit.clients.cluster_request import Request, Response, RetryPolicy
from agent.toolkit.clients.consul_api import Operation
from agent.toolkit.deferred_import import deferring
from agent.toolkit.errors import CoordinationRefused

with deferring("consul.std"):  # the library's own transport, whose HTTP client would take 5 MB
    from consul import ConsulException, base
    from consul.callback import CB

_CONFLICT = 409


class _Transport(base.HTTPClient):  # type: ignore[misc]
    """Only a GET may be repeated."""

    def _request(
        self, method: str, callback: Callable[[Any], Any], path: str, params: Any = None, data: str = "", **_: Any
    ) -> Request[Any]:
        def parse(response: Response) -> Any:
            try:
                return callback(base.Response(response.status, response.headers, response.body))
            except ConsulException as error:
                raise ValueError(response.status) from error

        repeat = RetryPolicy.SAFE if method == "GET" else RetryPolicy.NEVER
        return Request(method, self.uri(path, params).removeprefix(self.base_uri), data.encode(), repeat, parse)

    get = partialmethod(_request, "GET")
    put = partialmethod(_request, "PUT")
    post = partialmethod(_request, "POST")
    delete = partialmethod(_request, "DELETE")

    def close(self) -> None:
        """Do nothing, because this transport has no connections."""


class _Consul(base.Consul):  # type: ignore[misc]
    def http_connect(self, *_: object) -> _Transport:
        return _Transport()


CONSUL: Any = _Consul(host="", consistency="consistent")
"""Each call returns a `Request`. Naming a host keeps the library from reading CONSUL_HTTP_ADDR."""


def read_request(path: str) -> Request[Any]:
    """Build a read for which the library has no call."""
    request: Request[Any] = CONSUL.http.get(CB.json(), path)
    return request


def write_request(method: str, path: str, body: object) -> Request[bool]:
    """Build a write for which the library has no suitable call. Its result is False if the object does not exist."""
    request: Request[bool] = getattr(CONSUL.http, method.lower())(CB.boolean(), path, data=json.dumps(body))
    return request


def items_of(result: tuple[str, Any]) -> list[dict[str, Any]]:
    """Return the list from the library's pair of an index and a list. Consul sends null or a 404 for an empty list."""
    items = result[1]
    if not isinstance(items, list | None):
        raise TypeError("no list")
    return items or []


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a transaction."""

    results: Sequence[dict[str, Any]] = ()
    refusal: tuple[int, str] | None = None
    """The number of the first operation that failed, and Consul's reason. Nothing was applied then."""


def transaction_request(operations: Sequence[Operation], *, has_writes: bool) -> Request[Outcome]:
    """Build a request that applies all operations or none. One without writes is a consistent read."""
    path, repeat = ("/v1/txn", RetryPolicy.NEVER) if has_writes else ("/v1/txn?consistent=1", RetryPolicy.SAFE)
    return Request("PUT", path, json.dumps(operations).encode(), repeat, _parse_outcome)


def _parse_outcome(response: Response) -> Outcome:
    raw = json.loads(response.body)
    if response.status != _CONFLICT:
        return Outcome(raw["Results"] or ())
    first_error = raw["Errors"][0]
    reason = str(first_error["What"])
    if reason.startswith("Permission denied"):
        raise CoordinationRefused(f"Consul denies access: {reason}")
    return Outcome(refusal=(int(first_error["OpIndex"]), reason))
