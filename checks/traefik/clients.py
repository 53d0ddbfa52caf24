"""Probe Traefik as a client: the certificate that an entry point serves for a name, and the response of a router's backend.

The response must come from the backend, not from Traefik itself.
"""

from __future__ import annotations

import asyncio
import math
import ssl
from collections.abc import Iterable, Iterator

from yarl import URL

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.security.tls import Tls
from checks.base import CheckOptions
from checks.findings import Cause, Finding, degraded, unhealthy
from checks.http_client import HttpClient, HttpUrl, StatusCodes
from checks.network import RESOLVER, ProbeFailed, Progress, Reason, explain_os_error, split_address
from checks.tls_trust import HOSTNAME_MISMATCH, explain_certificate, explain_handshake, time_left
from checks.traefik.facts import Certificate

DEFAULT_CERTIFICATE_NAME = b"TRAEFIK DEFAULT CERT"
"""The subject of the self-signed certificate that Traefik serves when it has none for a name."""
_NAME_REFUSED = "TLSV1_UNRECOGNIZED_NAME"
"""The TLS alert with which Traefik's `sniStrict` rejects a name that it has no certificate for."""


def parse_server_name(value: str) -> tuple[str, int]:
    """Return the name and port of NAME or NAME:PORT. Raises ValueError with the expected format."""
    return split_address(value if ":" in value else f"{value}:443")


async def fetch_certificate(name: str, port: int, client: HttpClient, progress: Progress) -> Certificate:
    """Return the certificate that the entry point serves for `name`, using the address and the trusted CAs of `client`.

    Raises ProbeFailed with the reason if a client that trusts the same CAs would reject it.
    """
    host = client.connect_to or name
    progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
    address = (await RESOLVER.resolve(host))[0]
    progress.enter(f"requesting the certificate of {name}")
    try:
        fields, _ = await _handshake(address, name, port, client.context)
    except ssl.SSLCertVerificationError as error:
        if error.verify_code == HOSTNAME_MISMATCH:
            raise ProbeFailed(
                Reason.FAILED, f"the certificate served for {name} is not valid for this name", Cause.CERTIFICATE_INVALID
            ) from None
        if await serves_default_certificate(address, name, port):
            raise ProbeFailed(
                Reason.FAILED, f"there is no certificate for {name}, so Traefik serves its default certificate", Cause.CERTIFICATE_INVALID
            ) from None
        raise explain_certificate(error, name).error from None
    except ssl.SSLError as error:
        if error.reason == _NAME_REFUSED:
            raise ProbeFailed(
                Reason.FAILED, f"there is no certificate for {name}, so Traefik refuses the connection", Cause.CERTIFICATE_INVALID
            ) from None
        raise explain_handshake(error.reason, name).error from None
    except OSError as error:
        raise explain_os_error(error, f"the entry point at {host}:{port}").error from None
    return Certificate(name, int(str(fields["serialNumber"]), 16), ssl.cert_time_to_seconds(str(fields["notAfter"])))


async def serves_default_certificate(address: str, name: str, port: int) -> bool:
    """Return whether Traefik has no certificate for `name`. Raises OSError."""
    _, certificate = await _handshake(address, name, port, Tls(verify=False).context())
    return DEFAULT_CERTIFICATE_NAME in certificate


async def _handshake(address: str, name: str, port: int, context: ssl.SSLContext) -> tuple[dict[str, object], bytes]:
    """Make one handshake, and return the certificate's fields (only if it was verified) and its DER bytes."""
    _, writer = await asyncio.open_connection(address, port, ssl=context, server_hostname=name)
    try:
        tls: ssl.SSLObject = writer.get_extra_info("ssl_object")
        return dict(tls.getpeercert() or {}), tls.getpeercert(binary_form=True) or b""
    finally:
        writer.transport.abort()


def expiry_findings(
    certificates: Iterable[Certificate], now_wall_s: float, degraded_before_s: float, unhealthy_before_s: float = -math.inf
) -> Iterator[Finding]:
    """Yield a finding for each certificate that has expired or expires soon."""
    for certificate in certificates:
        remaining_s = certificate.expires_wall_s - now_wall_s
        if remaining_s < degraded_before_s:
            is_urgent = remaining_s < unhealthy_before_s
            report = unhealthy if is_urgent else degraded
            subject = f"the certificate for {certificate.names}"
            key = "unhealthy_before_expiry" if is_urgent else "degraded_before_expiry"
            limit_s = unhealthy_before_s if is_urgent else degraded_before_s
            if remaining_s <= 0:
                yield report(Cause.CERTIFICATE_EXPIRED, f"{subject} has expired")
            else:
                yield report(Cause.CERTIFICATE_EXPIRES_SOON, f"{subject} expires in {time_left(remaining_s)} ({key}: {time_left(limit_s)})")


TRAEFIK_ERROR_RESPONSES = {
    (404, "404 page not found"): "no router matches",
    (502, "Bad Gateway"): "the service's servers are unreachable",
    (503, "no available server"): "no server of the service is up",
    (504, "Gateway Timeout"): "the service's servers timed out",
}
"""The meaning of the responses that Traefik itself sends when no service responds, by status code and body."""
_ERROR_RESPONSE_BYTES = 64
_TEXT_LIMIT_BYTES = 1 << 20


class RequestOptions(CheckOptions):
    """One entry of `requests`."""

    url: HttpUrl
    """The URL as a client would use it. Its host and path select the router, and its port the entry point."""
    expect_status: StatusCodes = ("2xx",)
    """The HTTP status codes or classes that count as healthy. Traefik's own 404, 502, 503 and 504 responses never do."""
    expect_text: str | None = None
    """Text that must occur in the first MiB of the body."""


async def probe_request(request: RequestOptions, client: HttpClient, progress: Progress) -> Finding | None:
    """Send one client request. Return a finding if it fails or the response is wrong, and otherwise None."""
    try:
        async with client.open(progress) as session:
            progress.enter(f"requesting {request.url}")
            limit_bytes = _ERROR_RESPONSE_BYTES if request.expect_text is None else _TEXT_LIMIT_BYTES
            return evaluate(request, await session.request("GET", request.url, limit_bytes=limit_bytes))
    except ProbeFailed as error:
        failure = error.failure
    if failure.reason is Reason.TLS:
        try:
            await fetch_certificate(URL(request.url).host or "", URL(request.url).port or 443, client, progress)
        except ProbeFailed as error:  # this explains Traefik's certificate problems more precisely
            return error.failure.finding
    return failure.finding._replace(sentence=f"{request.url}: {failure.sentence}")


def evaluate(request: RequestOptions, response: HttpResponse) -> Finding | None:
    """Return a finding if the response is not the expected one, and otherwise None.

    If the response is identical to one of Traefik's own error pages, the finding says that it came from Traefik instead of the backend.
    """
    traefik_error = TRAEFIK_ERROR_RESPONSES.get((response.status, response.text.strip()))
    if traefik_error is not None:
        cause = Cause.NOT_FOUND if response.status == 404 else Cause.BACKEND_DOWN
        return unhealthy(cause, f"{request.url} returned HTTP {response.status} from Traefik itself ({traefik_error})")
    if not response.is_one_of(request.expect_status):
        return unhealthy(
            Cause.UNEXPECTED_STATUS, f"{request.url} returned HTTP {response.status}, expected {' or '.join(request.expect_status)}"
        )
    if request.expect_text is not None and request.expect_text.encode() not in response.body:
        return unhealthy(
            Cause.UNEXPECTED_CONTENT, f"{request.url} returned HTTP {response.status}, but the body does not contain expect_text"
        )
    return None
