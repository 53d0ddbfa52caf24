"""The HTTP client of all checks: no redirects, no proxy from the environment, bounded bodies and classified failures.

No connection is kept between runs. The caller enforces the deadline and may cancel at any time.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Annotated

import aiohttp
from pydantic import AfterValidator, BeforeValidator, TypeAdapter, ValidationError
from yarl import URL

from agent.toolkit.clients.http_response import BODY_LIMIT_BYTES, HttpResponse
from agent.toolkit.clients.http_session import fetch, open_session
from agent.toolkit.json_validation import validate_json
from agent.toolkit.security.tls import Tls
from checks.network import RESOLVER, ProbeFailed, Progress, Reason, Resolver, explain_os_error
from checks.tls_trust import context_for, explain_certificate, explain_handshake

PAGE_LIMIT_BYTES = 64 << 20
"""How much of a long page `get_lines` reads at most."""
_LINE_LIMIT_BYTES = 64 << 10
CONNECTING = "connecting"
_STATUS = re.compile(r"[1-5](xx|[0-9]{2})")


def _validate_url(value: str) -> str:
    url = URL(value)
    if url.scheme not in {"http", "https"} or not url.host:
        raise ValueError("expected a URL such as http://127.0.0.1:8080/health")
    if url.user or url.password:
        raise ValueError("expected a URL without credentials; set them in their own options")
    return value


def _validate_base_url(value: str) -> str:
    url = URL(_validate_url(value))
    if url.query_string or url.fragment:
        raise ValueError("expected a URL without a query or fragment, such as http://127.0.0.1:8080")
    return value.rstrip("/")


def _normalise_statuses(value: object) -> object:
    statuses = value if isinstance(value, list | tuple) else (value,)
    return tuple(str(status).lower() for status in statuses)


def _validate_statuses(value: tuple[str, ...]) -> tuple[str, ...]:
    if not value or not all(_STATUS.fullmatch(status) for status in value):
        raise ValueError("expected status codes or classes of them, such as 200 or 2xx")
    return value


HttpUrl = Annotated[str, AfterValidator(_validate_url)]
"""A URL without credentials that is requested as it is."""
BaseUrl = Annotated[str, AfterValidator(_validate_base_url)]
"""The base URL of a server's API."""
StatusCodes = Annotated[tuple[str, ...], BeforeValidator(_normalise_statuses), AfterValidator(_validate_statuses)]
"""Status codes or classes, such as 200 or 2xx. A single one may be written without a list."""


class HttpClient:
    """Opens sessions to one server. `name` identifies it in messages, and `connect_to` overrides the host that a URL names."""

    def __init__(self, name: str, url: str, tls: Tls, connect_to: str | None = None) -> None:
        self.name = name
        self._url = url
        self._tls = tls
        self.connect_to = connect_to
        self._context: ssl.SSLContext | None = None

    @property
    def context(self) -> ssl.SSLContext:
        """The TLS context, which is built when it is first needed."""
        self._context = self._context or context_for(self._tls)
        return self._context

    @asynccontextmanager
    async def open(self, progress: Progress, headers: Mapping[str, str] | None = None) -> AsyncIterator[HttpSession]:
        """Open the session of one run. Client errors inside it are raised as ProbeFailed."""
        context = self.context if self._url.lower().startswith("https") else None
        resolve = partial(resolve_as_step, progress, RESOLVER, connect_to=self.connect_to)
        progress.enter(CONNECTING)
        async with open_session(context, resolve=resolve, headers=headers, on_connected=lambda _: note_connected(progress)) as session:
            try:
                yield HttpSession(self.name, self._url, session, progress)
            except aiohttp.ClientError as error:
                raise explain_client_error(error, self.name) from None


@dataclass(frozen=True, slots=True)
class HttpSession:
    """The requests of one run."""

    name: str
    url: str
    session: aiohttp.ClientSession
    progress: Progress

    async def request(
        self, method: str, url: str, *, limit_bytes: int = BODY_LIMIT_BYTES, form: Mapping[str, str] | None = None
    ) -> HttpResponse:
        """Send one request, with the fields of `form` as its body if given, and return the response.

        At most `limit_bytes` of the response body are read. With a limit of 0, this returns without waiting for the body.
        """
        started_s = self.progress.elapsed_s
        response = await fetch(self.session, method, url, limit_bytes, partial(note_status, self.progress), data=form)
        return replace(response, took_s=self.progress.elapsed_s - started_s)

    async def get(self, path: str) -> HttpResponse:
        """Request a path below the server's base URL."""
        self.progress.enter(f"requesting {path}")
        return await self.request("GET", f"{self.url}{path}")

    async def get_lines(self, path: str, *prefixes: bytes) -> HttpResponse:
        """Request a long page, and keep only the lines that start with one of `prefixes`. Raises ProbeFailed(LOCAL) if it is too large."""
        self.progress.enter(f"requesting {path or self.url}")
        started_s = self.progress.elapsed_s
        matching = bytearray()
        partial_line = b""
        read_bytes = 0
        async with self.session.get(f"{self.url}{path}", allow_redirects=False) as response:
            self.progress.awaited_protocol = ""
            async for block in response.content.iter_chunked(_LINE_LIMIT_BYTES):
                read_bytes += len(block)
                *lines, partial_line = (partial_line + block).split(b"\n")
                matching += b"".join(line + b"\n" for line in lines if line.startswith(prefixes))
                if len(partial_line) > _LINE_LIMIT_BYTES or len(matching) > BODY_LIMIT_BYTES or read_bytes > PAGE_LIMIT_BYTES:
                    response.close()
                    raise ProbeFailed(Reason.LOCAL, f"the response of {self.name} is too large to read")
        matching += partial_line if partial_line.startswith(prefixes) else b""
        return HttpResponse(response.status, bytes(matching), response.headers, self.progress.elapsed_s - started_s)


def note_connected(progress: Progress) -> None:
    """Record that the server accepted the connection, so that a later failure is reported accordingly."""
    progress.awaited_protocol = "HTTP"
    if progress.step == CONNECTING:
        progress.enter("waiting for the response")


def note_status(progress: Progress, status: int) -> None:
    """Record that the response has begun."""
    progress.awaited_protocol = ""
    progress.enter(f"status {status}, reading the body")


def parse_json[T](adapter: TypeAdapter[T], response: HttpResponse, name: str) -> T:
    """Return the body as a typed value. Raises ProbeFailed(GARBAGE) if it does not match."""
    try:
        return validate_json(adapter, response.body)
    except ValidationError:
        size_note = f" (it exceeds the limit of {BODY_LIMIT_BYTES >> 20} MiB)" if len(response.body) >= BODY_LIMIT_BYTES else ""
        raise ProbeFailed(Reason.GARBAGE, f"{name} sent an invalid response{size_note}") from None


def server_time_of(response: HttpResponse, name: str) -> float:
    """Return the time of the response by the server's own clock, as a Unix time."""
    try:
        return parsedate_to_datetime(response.headers["Date"]).timestamp()
    except KeyError, ValueError:
        raise ProbeFailed(Reason.GARBAGE, f"{name} sent no valid Date header") from None


def explain_client_error(error: aiohttp.ClientError, name: str) -> ProbeFailed:
    """Convert an aiohttp error into a classified probe failure."""
    match error:
        case aiohttp.ClientConnectorCertificateError():
            failure = explain_certificate(error.certificate_error, name)
        case aiohttp.ClientSSLError():
            failure = explain_handshake(getattr(error.os_error, "reason", None), name)
        case aiohttp.ClientPayloadError() | aiohttp.ServerDisconnectedError():
            return ProbeFailed(Reason.CLOSED, f"{name} closed the connection before the response was complete")
        case aiohttp.ClientResponseError():
            return ProbeFailed(Reason.GARBAGE, f"{name} did not send a valid HTTP response")
        case aiohttp.ClientConnectorError():
            failure = explain_os_error(error.os_error, name)
        case aiohttp.ClientOSError():
            failure = explain_os_error(OSError(error.errno, error.strerror), name)
        case _:
            return ProbeFailed(Reason.LOCAL, f"the request to {name} failed ({type(error).__name__})")
    return failure.error


async def resolve_as_step(progress: Progress, resolver: Resolver, host: str, connect_to: str | None = None) -> list[str]:
    """Resolve `connect_to`, or `host` if that is not set, and return the addresses.

    The lookup is recorded as a separate step in `progress`, so that a timeout during it counts as a local failure instead of a failure of
    the target.
    """
    progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
    addresses = await resolver.resolve(connect_to or host)
    progress.enter(CONNECTING)
    return addresses
