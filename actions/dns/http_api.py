"""The client for DNS providers' HTTP APIs: no redirects, no proxy from the environment, bounded responses, no secrets in messages.

A rate limit (429) is passed on with the requested delay. The caller enforces the deadline.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

lazy import aiohttp

from actions.base import ActionError
from actions.endpoint import RateLimited
from agent.toolkit.clients.http_response import SUCCESS_STATUSES
from agent.toolkit.text import as_suffix
from agent.toolkit.threads import in_thread
lazy from actions.http_exchange import Request, exchange_in_session
lazy from agent.toolkit.clients.http_session import open_session
lazy from agent.toolkit.security.tls import Tls

REQUEST_TIMEOUT_S = 10.0
"""An upper limit. The callers that poll or update a record have shorter deadlines."""
DEFAULT_RETRY_AFTER_S = 30.0
"""The delay after a rate limit response that has no usable Retry-After header."""
DENIED_STATUSES = frozenset({401, 403})
TOO_MANY_REQUESTS = 429


@dataclass(frozen=True, slots=True)
class JsonResponse:
    """An API response: its status code and its JSON body, or None if it is not JSON."""

    status: int
    body: Any


class HttpApi:
    """The API at `url`. `headers` returns the current headers, including secrets; `name` identifies the API in messages."""

    def __init__(self, name: str, url: str, headers: Callable[[], Mapping[str, str]], tls: Tls) -> None:
        self.name = name
        self._url = url
        self._tls = tls
        self._headers = headers
        self._session: aiohttp.ClientSession | None = None

    async def request(self, method: str, path: str, body: object = None, query: Mapping[str, str] | None = None) -> JsonResponse:
        """Send a request and return the response, whatever its status.

        Raises ActionError if there is no response or access is denied, and RateLimited on HTTP 429.
        """
        headers = {**await in_thread(self._headers), **({} if body is None else {"Content-Type": "application/json"})}
        target = f"{path}{'?' if query else ''}{urlencode(query or {})}"
        text = "" if body is None else json.dumps(body)
        session = self._session = self._session or open_session()
        request = Request(method, f"{self._url}{target}", text, tls=self._tls)
        response = await exchange_in_session(session, self.name, request, headers, REQUEST_TIMEOUT_S)
        status = response.status
        if status == TOO_MANY_REQUESTS:
            wait_s = response.retry_after_s(DEFAULT_RETRY_AFTER_S)
            raise RateLimited(f"{self.name} is rate limiting requests and asks for a delay of {wait_s:g} s", wait_s)
        if status in DENIED_STATUSES:
            raise ActionError(f"{self.name} denied access (HTTP {status}): the key is invalid or lacks the permission")
        return JsonResponse(status, _parse_json(response.text))

    async def request_json(self, method: str, path: str, body: object = None, query: Mapping[str, str] | None = None) -> Any:
        """Send a request and return the JSON body of a 2xx response. Raises ActionError for any other status."""
        response = await self.request(method, path, body, query)
        if response.status not in SUCCESS_STATUSES:
            raise ActionError(f"{self.name} returned HTTP {response.status}{error_detail(response.body)}")
        return response.body

    async def close(self) -> None:
        """Close the connections."""
        if self._session is not None:
            await self._session.close()
            self._session = None


def _parse_json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return None


def error_detail(body: Any) -> str:
    """Return the API's error message, truncated and printable, or an empty string if there is none.

    It is taken from `{"error": ...}` or `{"errors": [{"message": ...}]}`.
    """
    message = body.get("error") or body.get("errors") if isinstance(body, dict) else None
    if isinstance(message, list):
        message = "; ".join(str(error.get("message", "")) for error in message if isinstance(error, dict))
    return as_suffix(str(message or ""))
