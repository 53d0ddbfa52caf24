"""Chooses among the URLs of equivalent servers. A request is never repeated here, because its permission to write may have ended."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable

from agent.toolkit.clients.http_response import HttpResponse

SERVER_ERROR = 500


class UrlRotation:
    """Uses one URL until a request to it fails, and then the next."""

    def __init__(self, urls: str | tuple[str, ...]) -> None:
        self._urls = deque((urls,) if isinstance(urls, str) else urls)

    async def send(self, request: Callable[[str], Awaitable[HttpResponse]]) -> HttpResponse:
        """Call `request` with the current URL. A server error, an exception and the caller's timeout all count as failures."""
        url = self._urls[0]
        has_failed = True
        try:
            response = await request(url)
            has_failed = response.status >= SERVER_ERROR
            return response
        finally:
            if has_failed and self._urls[0] == url:
                self._urls.rotate(-1)
