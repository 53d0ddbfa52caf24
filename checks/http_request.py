"""One fixed HTTP request, sent on a new connection each time.

It sends and reports what a session of `HttpClient` would, and uses aiohttp's response parser. Building a session for a single request takes
about as much CPU time as the request itself. The caller enforces the deadline and may cancel at any time.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import ssl
from collections.abc import Mapping

import aiohappyeyeballs
import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.http import SERVER_SOFTWARE, HttpProcessingError
from yarl import URL

from agent.toolkit.http_session import read_stream
from agent.toolkit.resolver import is_address
from checks.http_client import CONNECTING, HttpClient, HttpResponse, explain_client_error, note_connected, resolve_as_step
from checks.network import RESOLVER, ProbeFailed, Progress, Reason, explain_os_error
from checks.tls_trust import explain_certificate, explain_handshake

HAPPY_EYEBALLS_DELAY_S = 0.25
"""The delay after which a host's next address is tried in parallel (RFC 8305)."""


class HttpRequest:
    """A request to `url`. `client` supplies the TLS context and the name for messages."""

    def __init__(self, client: HttpClient, method: str, url: str, headers: Mapping[str, str], body: str | None = None) -> None:
        parsed = URL(url)
        self._client = client
        self._name = client.name
        self._method = method
        self._host = parsed.raw_host or ""
        self._port = parsed.port or 0
        self._is_tls = parsed.scheme == "https"
        self._is_address = is_address(self._host)
        self._url = parsed
        self._headers = headers
        self._body = body
        self.set_further_headers({})

    def set_further_headers(self, headers: Mapping[str, str]) -> None:
        """Send these headers from now on, in addition to the original ones and instead of those of the same name."""
        self._request_bytes = _encode(self._method, self._url, {**self._headers, **headers}, self._body)

    async def send(self, progress: Progress, limit_bytes: int) -> HttpResponse:
        """Send the request, and return the response with the first `limit_bytes` of its body. Raises ProbeFailed.

        With a limit of 0 the body is not waited for.
        """
        context = self._client.context if self._is_tls else None
        progress.enter(CONNECTING)
        started_s = progress.elapsed_s
        try:
            try:
                return await self._exchange(context, progress, limit_bytes, started_s)
            except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError):
                if self._method == "POST" or not progress.awaited_protocol:
                    raise
            return await self._exchange(context, progress, limit_bytes, started_s)  # closed without a response, and safe to repeat
        except aiohttp.ClientError as error:
            raise explain_client_error(error, self._name) from None

    async def _exchange(self, context: ssl.SSLContext | None, progress: Progress, limit_bytes: int, started_s: float) -> HttpResponse:
        transport, responses = await self._connect(context, progress)
        try:
            note_connected(progress)
            expires_wall_s = _certificate_expiry(transport)
            responses.set_response_params(skip_payload=self._method == "HEAD", read_until_eof=True, auto_decompress=False)
            transport.write(self._request_bytes)
            try:
                head, content = await responses.read()
                while 100 <= head.code < 200 and head.code != 101:  # informational
                    head, content = await responses.read()
            except HttpProcessingError:
                raise ProbeFailed(Reason.GARBAGE, f"{self._name} did not send a valid HTTP response") from None
            progress.awaited_protocol = ""
            progress.enter(f"status {head.code}, reading the body")
            body = await read_stream(content, limit_bytes)
            return HttpResponse(head.code, body, head.headers, progress.elapsed_s - started_s, expires_wall_s)
        finally:
            responses.abort()

    async def _connect(self, context: ssl.SSLContext | None, progress: Progress) -> tuple[asyncio.Transport, ResponseHandler]:
        """Connect to the first address that accepts the connection and completes the TLS handshake."""
        loop = asyncio.get_running_loop()
        server_name = None if context is None else self._host.rstrip(".")
        remaining = [_address_info(address, self._port) for address in await self._addresses(progress)]
        while True:
            try:
                connected = await aiohappyeyeballs.start_connection(remaining, happy_eyeballs_delay=HAPPY_EYEBALLS_DELAY_S, loop=loop)
                return await loop.create_connection(lambda: ResponseHandler(loop), sock=connected, ssl=context, server_hostname=server_name)
            except OSError as error:
                aiohappyeyeballs.pop_addr_infos_interleave(remaining)
                if not remaining:
                    raise _explain_connect(error, self._name) from None

    async def _addresses(self, progress: Progress) -> list[str]:
        if self._is_address:
            return [self._host]
        if self._host.replace(".", "").isdigit():  # the C library would read 192.0.2.010 as 192.0.2.8
            raise explain_client_error(aiohttp.InvalidUrlClientError(self._host), self._name)
        return await resolve_as_step(progress, RESOLVER, self._host)


def _encode(method: str, url: URL, headers: Mapping[str, str], body: str | None) -> bytes:
    content = (body or "").encode()
    defaults = {"Host": url.host_port_subcomponent, "Accept": "*/*", "User-Agent": SERVER_SOFTWARE}
    if method == "POST":
        defaults |= {"Content-Length": str(len(content)), "Content-Type": _content_type(body)}
    fields = {name.lower(): f"{name}: {value}" for name, value in (*defaults.items(), *headers.items(), ("Accept-Encoding", "identity"))}
    return "\r\n".join((f"{method} {url.raw_path_qs} HTTP/1.1", *fields.values(), "", "")).encode() + content


def _content_type(body: str | None) -> str:
    if body is None:
        return "application/octet-stream"
    try:
        json.loads(body)
    except (ValueError, RecursionError):
        return "text/plain; charset=utf-8"
    return "application/json"


def _address_info(address: str, port: int) -> aiohappyeyeballs.AddrInfoType:
    return socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (address, port)


def _certificate_expiry(transport: asyncio.Transport) -> float | None:
    tls = transport.get_extra_info("ssl_object")
    if tls is not None and (chain := tls._sslobj.get_unverified_chain()):  # noqa: SLF001 - the public method (3.13) gives only DER
        with contextlib.suppress(ValueError):
            return float(ssl.cert_time_to_seconds(chain[0].get_info()["notAfter"]))
    return None


def _explain_connect(error: OSError, name: str) -> ProbeFailed:
    if isinstance(error, ssl.CertificateError):
        return explain_certificate(error, name).error
    if isinstance(error, ssl.SSLError):
        return explain_handshake(getattr(error, "reason", None), name).error
    return explain_os_error(error, name).error
