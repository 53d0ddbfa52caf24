"""The client's connection to an HTTP service. A GET request with a status below 400 takes the place of a write."""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass
from urllib.parse import urlsplit

import aiohttp

from actions.base import ActionError
from agent.toolkit.clients.http_session import fetch, open_session

MAX_BODY_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class HttpServer:
    """One URL, without credentials."""

    url: str
    tls: ssl.SSLContext | None = None

    @property
    def name(self) -> str:
        return urlsplit(self.url).netloc

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[_Requests]:
        async with open_session(self.tls) as session:
            requests = _Requests(session, self.url)
            await requests.write(0)  # a session connects with its first request
            yield requests


class _Requests:
    def __init__(self, session: aiohttp.ClientSession, url: str) -> None:
        self._session = session
        self._url = url

    async def reset(self) -> None:
        """Do nothing, because an HTTP service stores no writes."""

    async def write(self, number: int) -> None:
        del number
        try:
            response = await fetch(self._session, "GET", self._url, MAX_BODY_BYTES)
        except aiohttp.ClientConnectorError as error:
            raise error.os_error from None
        except aiohttp.ClientError as error:  # its text may contain the URL's query
            raise ActionError(f"the request failed ({type(error).__name__})") from None
        if response.status >= 400:
            raise ActionError(f"HTTP {response.status}")

    async def stored(self) -> None:
        return None
