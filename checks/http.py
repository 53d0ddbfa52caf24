"""Check an HTTP endpoint with one request. Redirects are not followed, proxy variables are ignored, and the body is bounded.

All levels send the same request. At deep, or without `level`, a slow response and an expiring certificate are also reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from time import time
from typing import Annotated, ClassVar, Literal

import aiohttp
from pydantic import AfterValidator, Field, SecretStr, model_validator
from yarl import URL

from agent.toolkit.connections import abort
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.headers_file import HEADER_NAME, read_headers_file
from agent.toolkit.http_response import HttpResponse
from agent.toolkit.http_session import fetch, open_session
from agent.toolkit.option_types import Duration
from agent.toolkit.threads import in_thread
from checks.base import CheckOptions, Facts, Level, Measurement, Result, RunLog, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy
from checks.http_body import BODY_LIMIT_BYTES, BodyOptions, body_findings
from checks.http_client import CONNECTING, HttpUrl, StatusCodes, explain_client_error, note_connected, note_status, resolve_as_step
from checks.network import RESOLVER, ProbeFailed, Progress, Reason, TargetCheck, join_some
from checks.tls_trust import DAY_S, TlsCheckOptions, certificate_chain, context_for, not_after, time_left

_PERCENT_ENCODED = re.compile(r"(?=.*%)(?:[\w.~:/?#\[\]@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})+", re.ASCII)
"""Such a URL is sent as it is written, because it may be signed. aiohttp would decode some of it."""


def _validate_headers(value: Mapping[str, SecretStr]) -> Mapping[str, SecretStr]:
    for name, content in value.items():
        if not HEADER_NAME.fullmatch(name) or not content.get_secret_value().isprintable():
            raise ValueError("expected headers as `Name: text` on one line each")
    return value


class HttpOptions(TlsCheckOptions, BodyOptions, DefaultLevelOptions):
    """Options of `type: http`."""

    url: HttpUrl
    """The URL to request."""
    method: Literal["GET", "HEAD", "OPTIONS", "POST"] = "GET"
    expect_status: StatusCodes = ("2xx",)
    """The HTTP status codes or classes that count as healthy."""
    body: str | None = Field(default=None, max_length=64 << 10)
    """The body of a POST request. Its Content-Type is application/json if it is JSON, and otherwise text/plain."""
    headers: Annotated[dict[str, SecretStr], AfterValidator(_validate_headers)] = Field(default_factory=dict)
    """Request headers. Their values are treated as secrets."""
    headers_file: Path | None = None
    """A file of `Name: value` lines with further request headers. It is read on every run, so a token can be rotated."""
    slow_after: Duration | None = None
    """Report degraded if the response takes longer than this. Default: half of `timeout` at deep or without `level`, otherwise no limit."""
    degraded_before_expiry: Duration = 14 * DAY_S
    """deep: report degraded this long before the server's certificate expires, unless `verify` is false."""

    @model_validator(mode="after")
    def _validate_method(self) -> HttpOptions:
        if self.body is not None and self.method != "POST":
            raise ValueError("body requires method: POST")
        if self.method == "HEAD" and (self.expect_json or self.expect_regex or self.reject_text):
            raise ValueError("the response to HEAD has no body to examine; use method: GET")
        return self


@dataclass(frozen=True, slots=True)
class HttpFacts(Facts):
    """The status code, size and duration of the response."""

    status_code: int
    body_bytes: int
    """Bytes of the body that were read."""
    took_s: float = 0.0
    certificate_expires_wall_s: float | None = None


MEASUREMENTS: tuple[Measurement[HttpFacts], ...] = (
    Measurement("status_code", Unit.NONE, "The HTTP status code.", lambda f: f.status_code, is_key=True, title="HTTP"),
    Measurement("response", Unit.SECONDS, "Time from the name lookup to the response.", lambda f: f.took_s, title="response time"),
    Measurement(
        "certificate_expiry", Unit.TIMESTAMP, "When the server's certificate expires.", lambda f: f.certificate_expires_wall_s, is_key=True
    ),
)


class HttpCheck(TargetCheck[HttpOptions]):
    """Probes one URL."""

    kind: ClassVar[str] = "http"
    options_model: ClassVar[type[CheckOptions]] = HttpOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "an HTTP endpoint: status code, JSON or text in the body, response time and certificate expiry"
    example: ClassVar[str] = """\
web:
  type: http
  url: http://127.0.0.1:8080/health  # the URL to request, without credentials
  method: GET                        # GET, HEAD, OPTIONS or POST
  expect_status: [2xx]               # status codes or classes that count as healthy
  #expect_json: {status: UP}         # JMESPath expressions, each with the value that it must have
  #expect_text: Welcome              # must occur in the body, also as part of a word; prefer expect_json
  #expect_regex: 'version \\d+'       # must match somewhere in the body; RE2 syntax
  #reject_text: Exception            # must not occur in the body
  #body: '{"query": "{ping}"}'       # request body; needs method POST
  #slow_after: 1s                    # degraded if the response takes longer; default at deep or without level: half of timeout
  degraded_before_expiry: 336h       # deep: degraded this long before the certificate of an https URL expires
  #headers: {Authorization: "Bearer secret"}   # request headers; their values are treated as secrets
  #headers_file: /etc/quorate/web.headers      # further headers as `Name: value` lines, read on every run
  #ca: /etc/quorate/tls/ca.pem       # CA certificates to trust instead of the system's
  verify: true                       # verify the server's certificate
  #cert: /etc/quorate/tls/client.pem # client certificate, if the server requires one
  #key: /etc/quorate/tls/client.key  # its private key, if it is in a separate file
  #tls_server_name: web.example.test # name to verify in the server's certificate; default: the host in url
"""

    def __init__(self, level: Level, options: HttpOptions) -> None:
        super().__init__(level, options, options.url)
        self._is_deep = level is Level.DEEP or options.has_default_level
        self._url = URL(options.url, encoded=_PERCENT_ENCODED.fullmatch(options.url) is not None)
        self._headers = {name: content.get_secret_value() for name, content in options.headers.items()}
        if options.body is not None:
            self._headers = _merged({"Content-Type": _content_type(options.body)}, self._headers)
        self._session: aiohttp.ClientSession | None = None
        """Kept between runs, to save the CPU time of building it. It keeps no connection."""
        self._progress = Progress(RunLog())
        """That of the current run, for the session's callbacks."""
        self._transport: asyncio.Transport | None = None
        self._expires_wall_s: float | None = None

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        from_file = {} if options.headers_file is None else await _read_headers(options.headers_file, progress)
        if self._session is None:
            context = context_for(options.client_tls) if self._url.scheme == "https" else None
            self._session = open_session(context, resolve=self._resolve, keepalive_s=None, on_connected=self._on_connected)
        progress.enter(CONNECTING)
        started_s = progress.elapsed_s
        response = await self._send(self._session, _merged(self._headers, from_file, {"Accept-Encoding": "identity"}), progress)
        facts = HttpFacts(response.status, len(response.body), progress.elapsed_s - started_s, self._expires_wall_s)
        summary = f"{options.url} returned HTTP {response.status}"
        if not response.is_one_of(options.expect_status):
            return unhealthy(Cause.UNEXPECTED_STATUS, f"{summary}, expected {' or '.join(options.expect_status)}").result(facts)
        if unmet := tuple(body_findings(options, response.body, response.headers)):
            return conclude(unmet, f"{summary}, but {join_some((finding.sentence for finding in unmet), '; ', 3)}", facts)
        findings = (healthy(summary), *self._findings(facts, progress.timeout_s))
        return conclude(findings, joined(findings), facts)

    async def _send(self, session: aiohttp.ClientSession, headers: Mapping[str, str], progress: Progress) -> HttpResponse:
        options = self.options
        self._progress = progress
        try:
            return await fetch(
                session,
                options.method,
                self._url,
                BODY_LIMIT_BYTES if options.needs_body else 0,
                partial(note_status, progress),
                headers=headers,
                data=None if options.body is None else options.body.encode(),
                middlewares=(self._send_once,),
            )
        except aiohttp.ClientError as error:
            raise explain_client_error(error, options.url) from None
        finally:
            if self._transport is not None:
                abort(self._transport)  # closing a TLS connection would wait for the server
                self._transport = None

    async def _send_once(self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        """Convert errors before aiohttp sees them, because it would repeat a request whose connection was closed."""
        try:
            return await send(request)
        except aiohttp.ClientError as error:
            raise explain_client_error(error, self.options.url) from None

    async def _resolve(self, host: str) -> list[str]:
        return await resolve_as_step(self._progress, RESOLVER, host)

    def _on_connected(self, transport: asyncio.Transport) -> None:
        note_connected(self._progress)
        self._expires_wall_s = None
        if (connection := transport.get_extra_info("ssl_object")) is not None:
            self._transport = transport
            with contextlib.suppress(ValueError):
                self._expires_wall_s = next(map(not_after, certificate_chain(connection, is_verified=False)), None)

    def _findings(self, facts: HttpFacts, timeout_s: float) -> Iterator[Finding]:
        options = self.options
        is_deep = self._is_deep
        slow_after_s = timeout_s / 2 if is_deep and options.slow_after is None else options.slow_after
        if slow_after_s is not None and facts.took_s > slow_after_s:
            yield degraded(Cause.SLOW_RESPONSE, f"the response took {facts.took_s * 1000:.0f} ms (slow_after: {slow_after_s * 1000:g} ms)")
        if is_deep and options.verify and facts.certificate_expires_wall_s is not None:
            remaining_s = facts.certificate_expires_wall_s - time()
            limit_s = options.degraded_before_expiry
            if remaining_s < limit_s:
                message = f"its certificate expires in {time_left(remaining_s)} (degraded_before_expiry: {time_left(limit_s)})"
                yield degraded(Cause.CERTIFICATE_EXPIRES_SOON, message)


def _merged(*sources: Mapping[str, str]) -> dict[str, str]:
    """Return the headers of all sources. A later one replaces an earlier one of the same name, whatever its case."""
    return dict({name.lower(): (name, value) for source in sources for name, value in source.items()}.values())


def _content_type(body: str) -> str:
    try:
        json.loads(body)
    except (ValueError, RecursionError):
        return "text/plain; charset=utf-8"
    return "application/json"


async def _read_headers(path: Path, progress: Progress) -> Mapping[str, str]:
    progress.enter("reading headers_file", local_reason=Reason.LOCAL)
    try:
        return await in_thread(lambda: read_headers_file(path), "file")
    except ConfigurationError as error:
        raise ProbeFailed(Reason.LOCAL, f"headers_file: {error}") from None
