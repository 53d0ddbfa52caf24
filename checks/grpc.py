"""Check a gRPC server with the standard health service, grpc.health.v1.Health/Check.

The call is made with the h2 library on quorate's own connection, so that names, TLS and failures are handled as in every other check.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from dataclasses import dataclass, field, replace
from typing import ClassVar
from urllib.parse import unquote

import h2.config
import h2.connection
import h2.events
import h2.exceptions
from pydantic import Field

from agent.toolkit.connections import first_reachable
from agent.toolkit.text import as_suffix, clean
from agent.toolkit.threads import in_thread
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.findings import Cause, Finding, healthy, unhealthy, unknown
from checks.network import RESOLVER, HostPort, ProbeFailed, Progress, Reason, TargetCheck, split_address
from checks.tls_trust import TlsCheckOptions, context_for, explain_certificate, explain_handshake

MAX_RESPONSE_BYTES = 64 << 10
_SERVING = b"\x08\x01"
"""The protobuf encoding of a response whose field 1, the status, is SERVING."""
_FRAME_HEADER_BYTES = 5
_NOT_FOUND = "5"
_UNIMPLEMENTED = "12"
_PROXY_ERRORS = {"401": Cause.AUTHENTICATION_FAILED, "403": Cause.PERMISSION_DENIED, "404": Cause.ENDPOINT_NOT_FOUND}
_ACCESS_ERRORS = {"7": Cause.PERMISSION_DENIED, "16": Cause.AUTHENTICATION_FAILED}


class GrpcOptions(TlsCheckOptions):
    """Options of `type: grpc`."""

    address: HostPort
    """HOST:PORT."""
    service: str = Field(default="", max_length=127, pattern="^[ -~]*$")
    """The service whose health is requested. Default: the server as a whole."""
    tls: bool = False
    """Connect with TLS. Any other TLS key implies it."""

    @property
    def uses_tls(self) -> bool:
        return self.tls or not self.verify or any((self.ca, self.cert, self.tls_server_name))


@dataclass(slots=True)
class Response:
    """The headers and trailers of a response, and its body."""

    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""


@dataclass(frozen=True, slots=True)
class GrpcFacts(Facts):
    """The timing of one run."""

    call_s: float


MEASUREMENTS: tuple[Measurement[GrpcFacts], ...] = (
    Measurement("call", Unit.SECONDS, "The duration of the call, without the connection and TLS.", lambda f: f.call_s, is_key=True),
)


class GrpcCheck(TargetCheck[GrpcOptions]):
    """Probes one gRPC server."""

    kind: ClassVar[str] = "grpc"
    options_model: ClassVar[type[CheckOptions]] = GrpcOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS, Level.READINESS})
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a gRPC server: what its standard health service reports"
    example: ClassVar[str] = """\
orders:
  type: grpc                         # needs the extra grpc
  address: 127.0.0.1:50051
  #service: shop.Orders              # default: the server as a whole
  tls: false
  #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; any of them enables TLS
"""

    def __init__(self, level: Level, options: GrpcOptions) -> None:
        super().__init__(level, options, options.address)

    async def _probe_target(self, progress: Progress) -> Result:
        address = self.options.address
        reader, writer = await self._connect(progress)
        try:
            if self.options.uses_tls:
                await self._start_tls(writer, progress)
            progress.enter("calling grpc.health.v1.Health/Check")
            progress.awaited_protocol = "gRPC"
            started_s = time.monotonic()
            response = await self._call(reader, writer)
            facts = GrpcFacts(time.monotonic() - started_s)
        except ssl.SSLCertVerificationError as error:
            raise explain_certificate(error, address).error from None
        except ssl.SSLError as error:
            raise explain_handshake(error.reason, address).error from None
        except h2.exceptions.H2Error:
            raise ProbeFailed(Reason.GARBAGE, f"{address} did not send a valid HTTP/2 response; check the port and `tls`") from None
        finally:
            writer.transport.abort()
        return evaluate(self.options, response).result(facts)

    async def _connect(self, progress: Progress) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to the first of the host's addresses that accepts. Each address gets a share of the time."""
        host, port = split_address(self.options.address)
        progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
        addresses = await RESOLVER.resolve(host)
        progress.enter(f"connecting to port {port}")
        return await first_reachable(
            addresses, lambda address: asyncio.open_connection(address, port), timeout_s=progress.timeout_s, log=progress.log.add
        )

    async def _start_tls(self, writer: asyncio.StreamWriter, progress: Progress) -> None:
        progress.enter("loading the CA certificates", local_reason=Reason.LOCAL)
        context = await in_thread(context_for, replace(self.options.client_tls, alpn=("h2",)))
        progress.enter("making the TLS handshake")
        await writer.start_tls(context, server_hostname=split_address(self.options.address)[0])

    async def _call(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Response:
        connection = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="latin-1"))
        connection.initiate_connection()
        connection.send_headers(1, self._request_headers())
        connection.send_data(1, _request_body(self.options.service), end_stream=True)
        response = Response()
        received_bytes = 0
        while received_bytes < MAX_RESPONSE_BYTES:
            writer.write(connection.data_to_send())
            data = await reader.read(MAX_RESPONSE_BYTES)
            if not data:
                raise ProbeFailed(Reason.CLOSED, f"{self.options.address} closed the connection")
            received_bytes += len(data)
            for event in connection.receive_data(data):
                if isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                    response.headers |= {str(name): str(value) for name, value in event.headers}
                elif isinstance(event, h2.events.DataReceived):
                    response.body += event.data
                elif isinstance(event, h2.events.StreamEnded):
                    return response
                elif isinstance(event, h2.events.StreamReset):
                    raise ProbeFailed(Reason.FAILED, f"{self.options.address} cancelled the call")
        raise ProbeFailed(Reason.GARBAGE, f"{self.options.address} sent too much data for a health response")

    def _request_headers(self) -> list[tuple[str, str]]:
        return [
            (":method", "POST"),
            (":scheme", "https" if self.options.uses_tls else "http"),
            (":authority", self.options.tls_server_name or self.options.address),
            (":path", "/grpc.health.v1.Health/Check"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ]


def _request_body(service: str) -> bytes:
    """Return one uncompressed gRPC message whose field 1 is the service. Its length fits into one byte."""
    message = b"\x0a" + bytes([len(service)]) + service.encode()
    return b"\x00" + len(message).to_bytes(4, "big") + message


def evaluate(options: GrpcOptions, response: Response) -> Finding:
    """Return the finding for a response. Pure."""
    address = options.address
    subject = f"{options.service} on {address}" if options.service else address
    status = response.headers.get("grpc-status")
    if status is None:
        http_status = response.headers.get(":status", "")
        sentence = f"{address} sent HTTP status {clean(http_status)} without gRPC"
        return (
            unknown(_PROXY_ERRORS[http_status], sentence) if http_status in _PROXY_ERRORS else unhealthy(Cause.INVALID_RESPONSE, sentence)
        )
    if status == _UNIMPLEMENTED:
        return unknown(Cause.ENDPOINT_NOT_FOUND, f"{address} has no health service; register grpc.health.v1.Health, or use a tcp check")
    if status == _NOT_FOUND:
        return unhealthy(Cause.NOT_FOUND, f"the health service of {address} does not know the service {options.service!r}")
    if status != "0":
        detail = as_suffix(clean(unquote(response.headers.get("grpc-message", ""))))
        sentence = f"{subject} returned gRPC status {clean(status)}{detail}"
        return unknown(_ACCESS_ERRORS[status], sentence) if status in _ACCESS_ERRORS else unhealthy(Cause.SERVER_ERROR, sentence)
    if response.body[_FRAME_HEADER_BYTES:].startswith(_SERVING):
        return healthy(f"{subject} is serving")
    return unhealthy(Cause.HEALTH_CHECK_FAILED, f"{subject} does not report the status SERVING")
