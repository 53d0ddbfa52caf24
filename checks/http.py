"""Check an HTTP endpoint with one request. Redirects are not followed, proxy variables are ignored, and the body is bounded.

Both levels send the same request; the URL determines what is tested.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, ClassVar, Literal

from pydantic import AfterValidator, Field, SecretStr

from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.http_client import HEADER_NAME, HttpClient, HttpUrl, StatusCodes
from checks.network import Progress, TargetCheck
from checks.tls_trust import TlsCheckOptions

BODY_LIMIT_BYTES = 1 << 20
"""How much of an answer is searched for `expect_text`; the rest is not read."""


def _header_names(value: Mapping[str, SecretStr]) -> Mapping[str, SecretStr]:
    for name, content in value.items():
        if not HEADER_NAME.fullmatch(name) or not content.get_secret_value().isprintable():
            raise ValueError("expected headers as `Name: text` on one line each")
    return value


class HttpOptions(TlsCheckOptions):
    """Options of `type: http`."""

    url: HttpUrl
    """The URL to request."""
    method: Literal["GET", "HEAD", "OPTIONS", "POST"] = "GET"
    expect_status: StatusCodes = ("2xx",)
    """The HTTP status codes or classes that count as healthy."""
    expect_text: str | None = None
    """Text that must occur in the first MiB of the body."""
    headers: Annotated[dict[str, SecretStr], AfterValidator(_header_names)] = Field(default_factory=dict)
    """Request headers. Their values are treated as secrets."""


@dataclass(frozen=True, slots=True)
class HttpFacts(Facts):
    """The status code and size of the response."""

    status_code: int
    body_bytes: int
    """Bytes of the body that were read."""


class HttpCheck(TargetCheck[HttpOptions]):
    """Probes one URL."""

    kind: ClassVar[str] = "http"
    options_model: ClassVar[type[CheckOptions]] = HttpOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS, Level.READINESS})
    asks: ClassVar[str] = "an HTTP endpoint: status code and body text"
    example: ClassVar[str] = """\
web:
  type: http
  url: http://127.0.0.1:8080/health  # the URL to request, without credentials
  method: GET                        # GET, HEAD, OPTIONS or POST
  expect_status: [2xx]               # status codes or classes that count as healthy
  #expect_text: ok                   # must occur in the first MiB of the body
  #headers: {Authorization: "Bearer secret"}   # request headers; their values are treated as secrets
  #ca: /etc/quorate/tls/ca.pem       # CA certificates to trust instead of the system's
  verify: true                       # verify the server's certificate
  #cert: /etc/quorate/tls/client.pem # client certificate, if the server requires one
  #key: /etc/quorate/tls/client.key  # its private key, if it is in a separate file
  #tls_server_name: web.example.test # name to verify in the server's certificate; default: the host in url
"""

    def __init__(self, level: Level, options: HttpOptions) -> None:
        super().__init__(level, options, options.url)
        self._client = HttpClient(options.url, options.url, options.client_tls)

    async def _ask(self, progress: Progress) -> Result:
        options = self.options
        headers = {name: content.get_secret_value() for name, content in options.headers.items()}
        # Nothing of the body matters when no text is expected: it is not waited for.
        limit_bytes = 0 if options.expect_text is None else BODY_LIMIT_BYTES
        async with self._client.open(progress, headers) as session:
            answer = await session.ask(options.method, options.url, limit_bytes=limit_bytes)
        facts = HttpFacts(answer.code, len(answer.body))
        answered = f"{options.url} returned HTTP {answer.code}"
        if not answer.is_one_of(options.expect_status):
            return Result(Status.UNHEALTHY, f"{answered}, expected {' or '.join(options.expect_status)}", facts=facts)
        if options.expect_text is not None and options.expect_text.encode() not in answer.body:
            return Result(Status.UNHEALTHY, f"{answered}, but the body does not contain expect_text", facts=facts)
        return Result(Status.HEALTHY, answered, facts=facts)
