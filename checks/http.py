"""Check an HTTP endpoint with one request, and its redirects if they are wanted. Proxy variables are ignored, and the body is bounded.

All levels send the same request. At deep, or without `level`, a slow response and an expiring certificate are also reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from time import time
from typing import Annotated, ClassVar, Literal
from urllib.parse import quote

import aiohttp
from pydantic import AfterValidator, Field, SecretStr, model_validator
from yarl import URL

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.clients.http_session import fetch, open_session
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.option_types import Duration
from agent.toolkit.security.certificates import parse_certificate
from agent.toolkit.security.headers_file import HEADER_NAME, read_headers_file
from agent.toolkit.security.tls import Tls
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from checks.base import CheckOptions, Facts, Level, Measurement, Result, RunLog, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy
from checks.http_body import BODY_LIMIT_BYTES, BodyOptions, body_findings
from checks.http_client import CONNECTING, HttpUrl, StatusCodes, explain_client_error, note_connected, note_status, resolve_as_step
from checks.network import RESOLVER, ProbeFailed, Progress, Reason, TargetCheck, join_some
from checks.tls_trust import DAY_S, TlsCheckOptions, context_for, time_left

MAX_REDIRECTS = 10
_REDIRECTS = (301, 302, 303, 307, 308)
_PERCENT_ENCODED = re.compile(r"(?=.*%)(?:[\w.~:/?#\[\]@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})+", re.ASCII)
"""Such a URL is sent as it is written, because it may be signed. aiohttp would decode some of it."""
_UNDECODED_BYTE = re.compile(r"[\udc80-\udcff]")
_Origin = tuple[str, str | None, int | None]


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
    follow_redirects: bool = False
    """Follow up to 10 redirects. Another origin gets no configured header, body or client certificate."""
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


@dataclass(frozen=True, slots=True)
class _Request:
    method: str
    url: URL
    headers: Mapping[str, str]
    body: str | None
    tls: Tls


class HttpCheck(TargetCheck[HttpOptions]):
    """Probes one URL."""

    kind: ClassVar[str] = "http"
    options_model: ClassVar[type[CheckOptions]] = HttpOptions
    levels: ClassVar[frozenset[Level]] = frozenset(Level)
    option_levels: ClassVar = {Level.DEEP: ("degraded_before_expiry",)}
    adapts_default_level: ClassVar[bool] = True
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "an HTTP endpoint: status code, JSON or text in the body, response time and certificate expiry"
    example: ClassVar[str] = """\
web:
  type: http
  url: http://127.0.0.1:8080/health  # the URL to request, without credentials
  method: GET                        # GET, HEAD, OPTIONS or POST
  expect_status: [2xx]               # status codes or classes that count as healthy
  follow_redirects: false            # up to 10; another origin gets no configured header, body or client certificate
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
        self._url = _parse_url(options.url)
        self._tls = options.client_tls
        self._headers = {name: content.get_secret_value() for name, content in options.headers.items()}
        if options.body is not None:
            self._headers = _merged({"Content-Type": _content_type(options.body)}, self._headers)
        self._sessions: dict[Tls | None, aiohttp.ClientSession] = {}
        """Kept between runs, to save the CPU time of building them. They keep no connection."""
        self._progress = Progress(RunLog())
        """That of the current run, for the session's callbacks."""
        self._transport: asyncio.Transport | None = None
        self._expires_wall_s: float | None = None

    async def close(self) -> None:
        while self._sessions:
            await self._sessions.popitem()[1].close()

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        from_file = {} if options.headers_file is None else await _read_headers(options.headers_file, progress)
        request = _Request(options.method, self._url, _merged(self._headers, from_file), options.body, self._tls)
        self._session_for(request)
        self._expires_wall_s = None
        started_s = progress.elapsed_s
        response = await self._send(request, progress)
        cookies: dict[_Origin, aiohttp.CookieJar] = defaultdict(partial(aiohttp.CookieJar, unsafe=True, quote_cookie=False))
        redirects = 0
        while options.follow_redirects and _is_redirect(response):
            redirects += 1
            if redirects > MAX_REDIRECTS:
                raise ProbeFailed(Reason.FAILED, f"{options.url} redirects more than {MAX_REDIRECTS} times", Cause.UNEXPECTED_STATUS)
            received = [value for name, value in response.headers.items() if name.lower() == "set-cookie" and value.isprintable()]
            cookies[_origin(request.url)].update_cookies_from_headers(received, request.url)
            request = _redirected(request, response)
            response = await self._send(_with_cookies(request, cookies[_origin(request.url)]), progress)
        facts = HttpFacts(response.status, len(response.body), progress.elapsed_s - started_s, self._expires_wall_s)
        summary = f"{self._name_of(request)} returned HTTP {response.status}"
        if not response.is_one_of(options.expect_status):
            sentence = f"{summary}, expected {' or '.join(options.expect_status)}{_redirect_advice(request, response)}"
            return unhealthy(Cause.UNEXPECTED_STATUS, sentence).result(facts)
        if unmet := tuple(body_findings(options, response.body, response.headers)):
            return conclude(unmet, f"{summary}, but {join_some((finding.sentence for finding in unmet), '; ', 3)}", facts)
        findings = (healthy(summary), *self._findings(facts, progress.timeout_s))
        return conclude(findings, joined(findings), facts)

    def _name_of(self, request: _Request) -> str:
        return self.options.url if request.url == self._url else f"{self.options.url} (redirected to {_shown(request.url)})"

    def _session_for(self, request: _Request) -> aiohttp.ClientSession:
        tls = request.tls if request.url.scheme == "https" else None
        if tls not in self._sessions:
            context = None if tls is None else context_for(tls)
            self._sessions[tls] = open_session(context, resolve=self._resolve, keepalive_s=None, on_connected=self._on_connected)
        return self._sessions[tls]

    async def _send(self, request: _Request, progress: Progress) -> HttpResponse:
        self._progress = progress
        name = self._name_of(request)
        progress.enter(CONNECTING)
        try:
            return await fetch(
                self._session_for(request),
                request.method,
                request.url,
                BODY_LIMIT_BYTES if self.options.needs_body else 0,
                partial(note_status, progress),
                headers=_merged(request.headers, {"Accept-Encoding": "identity"}),
                data=None if request.body is None else request.body.encode(),
                middlewares=(partial(_send_once, name),),
            )
        except aiohttp.ClientError as error:
            raise explain_client_error(error, name) from None
        finally:
            if self._transport is not None:
                self._transport.abort()  # closing a TLS connection would wait for the server
                self._transport = None

    async def _resolve(self, host: str) -> list[str]:
        return await resolve_as_step(self._progress, RESOLVER, host)

    def _on_connected(self, transport: asyncio.Transport) -> None:
        note_connected(self._progress)
        if (connection := transport.get_extra_info("ssl_object")) is not None:
            self._transport = transport
            with contextlib.suppress(ValueError):
                own_expiry = parse_certificate(connection.getpeercert(binary_form=True) or b"").not_after_wall_s
                self._expires_wall_s = min(self._expires_wall_s or own_expiry, own_expiry)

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


async def _send_once(name: str, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Convert errors before aiohttp sees them, because it would repeat a request whose connection was closed."""
    try:
        return await send(request)
    except aiohttp.ClientError as error:
        raise explain_client_error(error, name) from None


def _parse_url(text: str) -> URL:
    return URL(text, encoded=_PERCENT_ENCODED.fullmatch(text) is not None)


def _shown(url: URL) -> str:
    """Return a URL from a server for a message, without its query, which may have a token."""
    return clean(str(url.with_query(None).with_fragment(None)), 100)


def _is_redirect(response: HttpResponse) -> bool:
    return response.status in _REDIRECTS and "Location" in response.headers


def _location(request: _Request, response: HttpResponse) -> URL | None:
    """Return the target of a redirect without credentials, or None if it is not an HTTP URL."""
    with contextlib.suppress(ValueError):
        location = _UNDECODED_BYTE.sub(lambda match: quote(match[0], errors="surrogateescape"), response.headers["Location"])
        url = request.url.join(_parse_url(location))
        if url.scheme in ("http", "https") and url.host and url.port:
            return url.with_user(None)
    return None


def _redirected(request: _Request, response: HttpResponse) -> _Request:
    """Return the request that follows a redirect. aiohttp would send every header but Authorization to another origin."""
    url = _location(request, response)
    if url is None:
        raise ProbeFailed(Reason.GARBAGE, f"{_shown(request.url)} redirects to something that is not an HTTP URL")
    if request.method == "POST" and response.status not in (307, 308):
        headers = {name: value for name, value in request.headers.items() if name.lower() != "content-type"}
        request = replace(request, method="GET", headers=headers, body=None)
    if _origin(url) == _origin(request.url):
        return replace(request, url=url)
    if request.body is not None:
        raise ProbeFailed(Reason.LOCAL, f"the body is not sent on to {_shown(url)}, which is another origin; use that URL in the check")
    return _Request(request.method, url, {}, None, replace(request.tls, cert=None, key=None, server_name=None))


def _origin(url: URL) -> _Origin:
    return url.scheme, url.raw_host, url.port


def _with_cookies(request: _Request, jar: aiohttp.CookieJar) -> _Request:
    configured = (value for name, value in request.headers.items() if name.lower() == "cookie")
    pairs = [f"{cookie.key}={cookie.coded_value}" for cookie in jar.filter_cookies(request.url).values()]
    return replace(request, headers=_merged(request.headers, {"Cookie": "; ".join((*configured, *pairs))})) if pairs else request


def _redirect_advice(request: _Request, response: HttpResponse) -> str:
    url = _location(request, response) if _is_redirect(response) else None
    return "" if url is None else f". It redirects to {_shown(url)}; set follow_redirects: true, or add {response.status} to expect_status"


def _merged(*sources: Mapping[str, str]) -> dict[str, str]:
    """Return the headers of all sources. A later one replaces an earlier one of the same name, whatever its case."""
    return dict({name.lower(): (name, value) for source in sources for name, value in source.items()}.values())


def _content_type(body: str) -> str:
    try:
        json.loads(body)
    except ValueError, RecursionError:
        return "text/plain; charset=utf-8"
    return "application/json"


async def _read_headers(path: Path, progress: Progress) -> Mapping[str, str]:
    progress.enter("reading headers_file", local_reason=Reason.LOCAL)
    try:
        return await in_thread(read_headers_file, path)
    except ConfigurationError as error:
        raise ProbeFailed(Reason.LOCAL, f"headers_file: {error}") from None
