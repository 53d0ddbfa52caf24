"""The HTTP client for Consul: its token, its blocking queries and the meaning of its errors."""

from __future__ import annotations

import ssl
from collections.abc import Callable

from agent.toolkit.clients.cluster import MAX_ERROR_LENGTH, AccessDenied, ClusterClient, NotExecuted, OutcomeUnknown
from agent.toolkit.clients.cluster_request import Request, Response
from agent.toolkit.clients.consul_api import is_filtered_by_acls, token_header
from agent.toolkit.clients.consul_requests import CONSUL
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused

_NOT_EXECUTED_MESSAGES = (
    "No cluster leader",
    "Raft leader not found in server lookup mapping",
    "No known Consul servers",
    "rpc error getting client",
)
"""Error messages with which Consul reports that it did not execute a request, so another server can be tried."""
_RATE_LIMIT_MESSAGE = "rate limit exceeded"
_DENIED_STATUSES = frozenset({401, 403})
_PARSED_ERROR_STATUSES = frozenset({404, 409})


class Throttled(NotExecuted):
    """Consul's limit of connections or requests is reached."""


class ConsulClient(ClusterClient):
    """Connections to the servers of one Consul cluster. `token` returns the current token, and must not block.

    A response from which Consul has removed what the token may not read is an error, unless `accepts_filtered`.
    """

    title = "Consul"
    probe = CONSUL.status.leader()
    server_name_hint = " (Consul's own certificates use server.DATACENTER.consul)"

    def __init__(
        self,
        urls: tuple[str, ...],
        tls: ssl.SSLContext | None,
        token: Callable[[], str | None],
        clock: Clock,
        *,
        accepts_filtered: bool = False,
    ) -> None:
        super().__init__(urls, tls, clock)
        self._token = token
        self._accepts_filtered = accepts_filtered
        self._waits = self._connect(max_connections=0)

    async def send_blocking[T](self, request: Request[T], timeout_s: float) -> T:
        """Send a blocking query, which Consul answers when something changes. It uses separate connections and only the first address."""
        return await self._send(self._waits, request, timeout_s, max_addresses=1)

    async def send_once[T](self, request: Request[T], timeout_s: float) -> T:
        """Send a write to the first address only, even if that does not execute it."""
        return await self._send(self._writes, request, timeout_s, max_addresses=1)

    async def close(self) -> None:
        await super().close()
        await self._waits.close()

    def _headers[T](self, request: Request[T]) -> dict[str, str]:
        headers = token_header(self._token())
        if request.method == "GET":
            headers["Accept-Encoding"] = "gzip"  # a group's heartbeats resemble one another
        return headers

    def _raise_for_error(self, url: str, response: Response) -> None:
        if is_filtered_by_acls(response.headers) and not self._accepts_filtered:
            raise CoordinationRefused(f"Consul at {url}: the ACL token cannot read everything that quorate needs")
        if not 200 <= response.status < 300 and response.status not in _PARSED_ERROR_STATUSES:
            raise _http_error(url, response)


def _http_error(url: str, response: Response) -> CoordinationError:
    message = " ".join(response.body.split()).removeprefix("rpc error making call: ")[:MAX_ERROR_LENGTH]
    sentence = f"Consul at {url}: HTTP {response.status} {message}".rstrip()
    if response.status in _DENIED_STATUSES:
        return AccessDenied(f"Consul at {url} denies access: {message}")
    if response.status == 429 or _RATE_LIMIT_MESSAGE in message:
        return Throttled(sentence)
    if any(marker in message for marker in _NOT_EXECUTED_MESSAGES):
        return NotExecuted(sentence)
    if 400 <= response.status < 500:
        return CoordinationRefused(sentence)
    return OutcomeUnknown(sentence)
