"""Check an HTTP endpoint with one request. Redirects are not followed, proxy variables are ignored, and the body is bounded.

All levels send the same request. At deep, or without `level`, a slow response and an expiring certificate are also reported.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from time import time
from typing import Annotated, ClassVar, Literal

from pydantic import AfterValidator, Field, SecretStr

from agent.toolkit.option_types import Duration
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, conclude, degraded, healthy, joined, unhealthy
from checks.http_client import HEADER_NAME, HttpClient, HttpUrl, StatusCodes
from checks.http_request import HttpRequest
from checks.network import Progress, TargetCheck
from checks.tls_trust import DAY_S, TlsCheckOptions, time_left

BODY_LIMIT_BYTES = 1 << 20
"""How much of a response is searched for `expect_text`. The rest is not read."""


def _validate_headers(value: Mapping[str, SecretStr]) -> Mapping[str, SecretStr]:
    for name, content in value.items():
        if not HEADER_NAME.fullmatch(name) or not content.get_secret_value().isprintable():
            raise ValueError("expected headers as `Name: text` on one line each")
    return value


class HttpOptions(TlsCheckOptions, DefaultLevelOptions):
    """Options of `type: http`."""

    url: HttpUrl
    """The URL to request."""
    method: Literal["GET", "HEAD", "OPTIONS", "POST"] = "GET"
    expect_status: StatusCodes = ("2xx",)
    """The HTTP status codes or classes that count as healthy."""
    expect_text: str | None = None
    """Text that must occur in the first MiB of the body."""
    headers: Annotated[dict[str, SecretStr], AfterValidator(_validate_headers)] = Field(default_factory=dict)
    """Request headers. Their values are treated as secrets."""
    slow_after: Duration | None = None
    """Report degraded if the response takes longer than this. Default: half of `timeout` at deep or without `level`, otherwise no limit."""
    degraded_before_expiry: Duration = 14 * DAY_S
    """deep: report degraded this long before the server's certificate expires, unless `verify` is false."""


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
    asks: ClassVar[str] = "an HTTP endpoint: status code, body text, response time and certificate expiry"
    example: ClassVar[str] = """\
web:
  type: http
  url: http://127.0.0.1:8080/health  # the URL to request, without credentials
  method: GET                        # GET, HEAD, OPTIONS or POST
  expect_status: [2xx]               # status codes or classes that count as healthy
  #expect_text: ok                   # must occur in the first MiB of the body
  #slow_after: 1s                    # degraded if the response takes longer; default at deep or without level: half of timeout
  degraded_before_expiry: 336h       # deep: degraded this long before the certificate of an https URL expires
  #headers: {Authorization: "Bearer secret"}   # request headers; their values are treated as secrets
  #ca: /etc/quorate/tls/ca.pem       # CA certificates to trust instead of the system's
  verify: true                       # verify the server's certificate
  #cert: /etc/quorate/tls/client.pem # client certificate, if the server requires one
  #key: /etc/quorate/tls/client.key  # its private key, if it is in a separate file
  #tls_server_name: web.example.test # name to verify in the server's certificate; default: the host in url
"""

    def __init__(self, level: Level, options: HttpOptions) -> None:
        super().__init__(level, options, options.url)
        self._is_deep = level is Level.DEEP or options.has_default_level
        headers = {name: content.get_secret_value() for name, content in options.headers.items()}
        self._request = HttpRequest(HttpClient(options.url, options.url, options.client_tls), options.method, options.url, headers)

    async def _probe_target(self, progress: Progress) -> Result:
        options = self.options
        # Without `expect_text` the body does not matter, so it is not waited for.
        limit_bytes = 0 if options.expect_text is None else BODY_LIMIT_BYTES
        response = await self._request.send(progress, limit_bytes)
        facts = HttpFacts(response.code, len(response.body), response.took_s, response.certificate_expires_wall_s)
        summary = f"{options.url} returned HTTP {response.code}"
        if not response.is_one_of(options.expect_status):
            return unhealthy(Cause.UNEXPECTED_STATUS, f"{summary}, expected {' or '.join(options.expect_status)}").result(facts)
        if options.expect_text is not None and options.expect_text.encode() not in response.body:
            return unhealthy(Cause.UNEXPECTED_CONTENT, f"{summary}, but the body does not contain expect_text").result(facts)
        findings = (healthy(summary), *self._findings(facts, progress.timeout_s))
        return conclude(findings, joined(findings), facts)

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
