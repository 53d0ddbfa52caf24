"""The client for DNS providers' HTTP APIs: no redirects, no proxy from the environment, bounded responses, no secrets in messages.

A rate limit (429) is passed on with the requested delay. The caller enforces the deadline.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from actions.base import ActionError
from actions.endpoint import AskedToWait
from actions.url_rotation import UrlRotation
from agent.toolkit.words import quoted

if TYPE_CHECKING:
    import aiohttp

    from agent.toolkit.tls import Tls

ASK_WITHIN_S = 10.0
"""An upper limit. The callers that poll or update a record have shorter deadlines."""
WAIT_S = 30.0
"""The delay after a rate limit response that has no usable Retry-After header."""
GOOD = range(200, 300)
DENIED = frozenset({401, 403})
TOO_MANY = 429


@dataclass(frozen=True, slots=True)
class JsonResponse:
    """An API response: its status code and its JSON body, or None if it is not JSON."""

    status: int
    body: Any


class HttpApi:
    """The API at `url`. `headers` returns the current headers, including secrets; `name` identifies the API in messages."""

    def __init__(self, name: str, url: str | tuple[str, ...], headers: Callable[[], Mapping[str, str]], tls: Tls) -> None:
        self.name = name
        self._urls = UrlRotation(url)
        self._tls = tls
        self._headers = headers
        self._session: aiohttp.ClientSession | None = None

    async def ask(self, method: str, path: str, body: object = None, query: Mapping[str, str] | None = None) -> JsonResponse:
        """Send a request and return the response, whatever its status.

        Raises ActionError if there is no response or access is denied, and RateLimited on HTTP 429.
        """
        from actions.http_exchange import Request, ask  # noqa: PLC0415 - validating a configuration must not import aiohttp
        from agent.toolkit.http_session import open_session  # noqa: PLC0415 - likewise

        headers = {**self._headers(), **({} if body is None else {"Content-Type": "application/json"})}
        target = f"{path}{'?' if query else ''}{urlencode(query or {})}"
        text = "" if body is None else json.dumps(body)
        session = self._session = self._session or open_session()
        answer = await self._urls.send(
            lambda url: ask(session, self.name, Request(method, f"{url}{target}", text, tls=self._tls), headers, ASK_WITHIN_S)
        )
        status = answer.status
        retry_after = answer.headers.get("Retry-After", "")
        if status == TOO_MANY:
            wait_s = float(retry_after) if retry_after.isascii() and retry_after.isdigit() else WAIT_S
            raise AskedToWait(f"{self.name} is rate limiting requests and asks for a delay of {wait_s:g} s", wait_s)
        if status in DENIED:
            raise ActionError(f"{self.name} denied access (HTTP {status}): the key is invalid or lacks the permission")
        return JsonResponse(status, _parsed(answer.text))

    async def want(self, method: str, path: str, body: object = None, query: Mapping[str, str] | None = None) -> Any:
        """Send a request and return the JSON body of a 2xx response. Raises ActionError for any other status."""
        said = await self.ask(method, path, body, query)
        if said.status not in GOOD:
            raise ActionError(f"{self.name} returned HTTP {said.status}{first_words(said.body)}")
        return said.body

    async def close(self) -> None:
        """Close the connections."""
        if self._session is not None:
            await self._session.close()
            self._session = None


def _parsed(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return None


def first_words(body: Any) -> str:
    """Return the API's error message, truncated and printable, or an empty string if there is none.

    It is taken from `{"error": ...}` or `{"errors": [{"message": ...}]}`.
    """
    said = body.get("error") or body.get("errors") if isinstance(body, dict) else None
    if isinstance(said, list):
        said = "; ".join(str(each.get("message", "")) for each in said if isinstance(each, dict))
    return quoted(str(said or ""))
