"""Read-only requests to a Kubernetes API server: pagination, throttling and the meaning of its status codes.

No client library is used: all modules of this check add 2 MB to an agent, whereas lightkube alone adds 5 MB, kr8s 23 MB, and the official
client 37 MB and 1.5 s of start-up time.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from urllib.parse import urlencode

from pydantic import TypeAdapter

from agent.toolkit.clients.http_response import BODY_LIMIT_BYTES, HttpResponse
from checks.cloudspace.api_objects import ObjectList
from checks.cloudspace.credentials import Credentials
from checks.http_client import HttpSession, parse_json, server_time_of
from checks.network import ProbeFailed, Reason

PAGE_SIZE = 250
"""The number of objects in one response. It is reduced whenever a response exceeds the size limit."""
MAX_PAGES = 1000
MAX_ATTEMPTS = 10
"""The number of attempts for one request that the server throttles."""


class RejectedError(ProbeFailed):
    """The cluster rejected the credentials. New ones may be accepted."""


@dataclass(slots=True)
class ApiSession:
    """The requests of one run. `cluster` names the cloudspace in messages."""

    cluster: str
    http: HttpSession
    credentials: Credentials
    first_response: HttpResponse | None = None
    """The first successful response."""
    was_throttled: bool = False

    async def get(self, path: str, permission: str) -> HttpResponse:
        """Send a GET request and return the successful response, or raise ProbeFailed.

        `permission` names the Kubernetes permission that the request needs, for the error message if the request is forbidden.
        """
        response = await self.http.get(path)
        progress = self.http.progress
        for _ in range(MAX_ATTEMPTS - 1):
            if response.status != 429:
                break
            self.was_throttled = True
            delay_s = response.retry_after_s(1)
            if progress.elapsed_s + delay_s >= progress.timeout_s:
                break
            await asyncio.sleep(delay_s)
            response = await self.http.get(path)
        if response.status != 200:
            raise self._error(response, permission)
        self.first_response = self.first_response or response
        return response

    async def items[ItemT](
        self, resource: str, adapter: TypeAdapter[ObjectList[ItemT]], query: Mapping[str, str], *, from_cache: bool = False
    ) -> AsyncGenerator[ItemT]:
        """Yield the Kubernetes objects of type `resource`, with one page in memory at a time.

        With `from_cache`, the API server answers from its cache, which reduces the load on etcd. The cache ignores the page size, so a
        response that is too large is requested again from etcd, in pages.
        """
        size = PAGE_SIZE
        position = {"resourceVersion": "0"} if from_cache else {}
        for _ in range(MAX_PAGES):
            response = await self.get(f"/api/v1/{resource}?{urlencode({**query, **position, 'limit': size})}", f"list {resource}")
            if len(response.body) >= BODY_LIMIT_BYTES and size > 1:
                size = max(1, size // 5)
                position.pop("resourceVersion", None)
                continue
            page = parse_json(adapter, response, self.http.name)
            for item in page.items:
                yield item
            if not page.metadata.following:
                return
            position = {"continue": page.metadata.following}
        raise ProbeFailed(Reason.LOCAL, f"{self.http.name} returned more than {MAX_PAGES} pages of {resource}")

    def _error(self, response: HttpResponse, permission: str) -> ProbeFailed:
        code = response.status
        target = self.http.name
        source = self.credentials.source
        if code in {401, 403} and self.credentials.is_anonymous:
            return ProbeFailed(Reason.LOGIN, f"no credentials for cluster {self.cluster}: {source} has no token and no certificate")
        if code == 401:
            expiry_wall_s = self.credentials.expires_wall_s
            if expiry_wall_s is not None and expiry_wall_s <= server_time_of(response, target):
                problem = f"the credentials for cluster {self.cluster} have expired"
            else:
                problem = f"cluster {self.cluster} rejected the credentials as invalid or revoked"
            return RejectedError(Reason.LOGIN, f"{problem}; renew {source}")
        if code == 403:
            problem = f"the credentials for cluster {self.cluster} are not permitted to {permission}"
            return ProbeFailed(Reason.LOGIN, f"{problem}; bind them to a role with that permission")
        if code == 429:
            message = f"{target} is throttling this account (HTTP 429); raise `timeout` or the account's priority level"
        elif code == 410 and self.first_response is not None:
            message = f"{target} expired a list while it was being read (HTTP 410); the next run starts again"
        elif code == 400 and self.http.url.startswith("http:"):
            message = f"{target} requires TLS; use https:// in its URL"
        elif code == 404 or code < 400:
            message = f"{target} is not a Kubernetes API server: it returned HTTP {code}"
        else:
            return ProbeFailed(Reason.FAILED, f"{target} returned HTTP {code}")
        return ProbeFailed(Reason.LOCAL, message)
