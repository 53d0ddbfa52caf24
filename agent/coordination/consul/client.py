"""The HTTP client for Consul: its token, its blocking queries and the meaning of its errors."""

from __future__ import annotations

from typing import TypeVar

from agent.coordination.cluster.client import MAX_ERROR_LENGTH, AccessDenied, ClusterClient, NotExecuted, OutcomeUnknown
from agent.coordination.cluster.request import Request, Response
from agent.coordination.consul.access import Access
from agent.coordination.consul.requests import current_leader
from agent.toolkit.clients.consul_api import is_filtered_by_acls, token_header
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused

_NOT_EXECUTED_MESSAGES = (
    "No cluster leader",
    "Raft leader not found in server lookup mapping",
    "No known Consul servers",
    "rpc error getting client",
    "rate limit exceeded",
)
"""Error messages with which Consul reports that it did not execute a request, so another server can be tried."""
_DENIED_STATUSES = frozenset({401, 403})
_PARSED_ERROR_STATUSES = frozenset({404, 409})

T = TypeVar("T")


class ConsulClient(ClusterClient):
    """Connections to the servers of one Consul cluster."""

    title = "Consul"
    probe = current_leader()
    server_name_hint = " (Consul's own certificates use server.DATACENTER.consul)"

    def __init__(self, urls: tuple[str, ...], access: Access, clock: Clock) -> None:
        super().__init__(urls, access.tls, clock)
        self._access = access
        self._waits = self._connect(max_connections=0)

    async def send_blocking(self, request: Request[T], timeout_s: float) -> T:
        """Send a blocking query, which Consul answers when something changes. It uses separate connections and only the first address."""
        return await self._send(self._waits, request, timeout_s, max_addresses=1)

    async def close(self) -> None:
        await super().close()
        await self._waits.close()

    def _headers(self, request: Request[T]) -> dict[str, str]:
        headers = token_header(self._access.token())
        if request.method == "GET":
            headers["Accept-Encoding"] = "gzip"  # a group's heartbeats resemble one another
        return headers

    def _raise_for_error(self, url: str, response: Response) -> None:
        if is_filtered_by_acls(response.headers):
            raise CoordinationRefused(f"Consul at {url}: the ACL token cannot read all of quorate's keys")
        if not 200 <= response.status < 300 and response.status not in _PARSED_ERROR_STATUSES:
            raise _http_error(url, response)


def _http_error(url: str, response: Response) -> CoordinationError:
    message = " ".join(response.body.split()).removeprefix("rpc error making call: ")[:MAX_ERROR_LENGTH]
    sentence = f"Consul at {url}: HTTP {response.status} {message}".rstrip()
    if response.status in _DENIED_STATUSES:
        return AccessDenied(f"Consul at {url} denies access: {message}")
    if response.status == 429 or any(marker in message for marker in _NOT_EXECUTED_MESSAGES):
        return NotExecuted(sentence)
    if 400 <= response.status < 500:
        return CoordinationRefused(sentence)
    return OutcomeUnknown(sentence)
