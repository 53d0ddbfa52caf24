"""Check a server's TLS certificate: its expiry, its names and its chain of trust.

Each name gets its own handshake, as with real clients, because a server may have a certificate for each. PostgreSQL is sent an SSLRequest
first.
"""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import dataclass, replace
from time import time
from typing import ClassVar, Literal, NamedTuple

from agent.toolkit.option_types import Duration
from agent.toolkit.security.certificates import Certificate, ca_name, parse_certificate
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from checks.base import CheckOptions, Facts, Level, Measurement, Result, Unit
from checks.findings import Cause, Finding, degraded, healthy, unhealthy
from checks.network import POSTGRES_SSL_REQUEST, RESOLVER, HostPort, ProbeFailed, Progress, Reason, TargetCheck, split_address
from checks.tls_trust import DAY_S, EXPIRED, HOSTNAME_MISMATCH, TlsCheckOptions, context_for, time_left


class TlsOptions(TlsCheckOptions):
    """Options of `type: tls`."""

    address: HostPort
    """HOST:PORT."""
    names: tuple[str, ...] = ()
    """The names for which the server must have a valid certificate. Defaults to `tls_server_name`, or the host in `address`."""
    protocol: Literal["tls", "postgres"] = "tls"
    """`tls` for a direct handshake, or `postgres` to negotiate TLS as a PostgreSQL client does."""
    degraded_before_expiry: Duration = 14 * DAY_S
    """Report degraded this long before a certificate expires."""
    unhealthy_before_expiry: Duration = 3 * DAY_S
    """Report unhealthy this long before a certificate expires."""


@dataclass(frozen=True, slots=True)
class TlsFacts(Facts):
    """The certificate that expires first."""

    name: str
    expires_wall_s: float


class Expiry(NamedTuple):
    """The first expiry in the chain for `name`. `ca` names the CA, unless the server's own certificate is the first to expire."""

    name: str
    wall_s: float
    ca: str


MEASUREMENTS: tuple[Measurement[TlsFacts], ...] = (
    Measurement(
        "certificate_expiry",
        Unit.TIMESTAMP,
        "The first expiry in the certificate chains of all names.",
        lambda f: f.expires_wall_s,
        is_key=True,
        title="expires",
    ),
)


class TlsCheck(TargetCheck[TlsOptions]):
    """Probes the certificates of one server."""

    kind: ClassVar[str] = "tls"
    options_model: ClassVar[type[CheckOptions]] = TlsOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.READINESS, Level.DEEP})
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a server's TLS certificate, also on a PostgreSQL port: expiry, names and chain of trust"
    example: ClassVar[str] = """\
certificate:
  type: tls                            # a server's TLS certificate
  address: db.example.test:5432
  #names: [db.example.test]            # the names that need a valid certificate; default: the host in address
  protocol: postgres                   # postgres negotiates TLS as a PostgreSQL client does; tls is a direct handshake
  #ca: /etc/quorate/tls/ca.pem         # and the other TLS keys, as for http; with verify: false, only the expiry is checked
  degraded_before_expiry: 336h         # degraded this long before the certificate expires
  unhealthy_before_expiry: 72h
"""

    def __init__(self, level: Level, options: TlsOptions) -> None:
        super().__init__(level, options, options.address)
        self._host, self._port = split_address(options.address)
        self._context: ssl.SSLContext | None = None

    async def _probe_target(self, progress: Progress) -> Result:
        """Make one TLS handshake for each server name, and return the result for the certificate chain that expires first."""
        if self._context is None:
            progress.enter("loading the CA certificates", local_reason=Reason.LOCAL)
            self._context = await in_thread(context_for, replace(self.options.client_tls, server_name=None))
        progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
        address = (await RESOLVER.resolve(self._host))[0]
        names = self.options.names or (self.options.tls_server_name or self._host,)
        first = min([await self._expiry_of(name, address, self._context, progress) for name in names], key=lambda expiry: expiry.wall_s)
        return evaluate(self.options, first.name, first.wall_s - time(), first.ca).result(TlsFacts(first.name, first.wall_s))

    async def _expiry_of(self, name: str, address: str, context: ssl.SSLContext, progress: Progress) -> Expiry:
        """Return when the chain for this name stops being valid. Raises ProbeFailed if clients would reject it now."""
        progress.enter(f"connecting to {address} port {self._port} for the certificate of {name}")
        try:
            chain = await self._chain(name, address, context)
        except ssl.SSLCertVerificationError as error:
            problems = {HOSTNAME_MISMATCH: "is not valid for this name", EXPIRED: "has expired, or a CA certificate in its chain has"}
            problem = problems.get(error.verify_code, f"is not trusted: {clean(error.verify_message)}")
            cause = Cause.CERTIFICATE_EXPIRED if error.verify_code == EXPIRED else Cause.CERTIFICATE_INVALID
            raise ProbeFailed(Reason.FAILED, f"the certificate of {name} {problem}", cause) from None
        except ssl.SSLError as error:
            detail = clean((error.reason or "").replace("_", " ").lower())
            raise ProbeFailed(Reason.GARBAGE, f"{self.options.address} did not send a valid TLS response: {detail}") from None
        first = min(chain, key=lambda certificate: certificate.not_after_wall_s)
        return Expiry(name, first.not_after_wall_s, "" if first is chain[0] else f'"{clean(ca_name(first), 80)}"')

    async def _chain(self, name: str, address: str, context: ssl.SSLContext) -> list[Certificate]:
        reader, writer = await asyncio.open_connection(address, self._port)
        try:
            if self.options.protocol == "postgres":
                writer.write(POSTGRES_SSL_REQUEST)
                reply = await reader.read(1)
                if reply != b"S":
                    problem = "does not support TLS (ssl = off)" if reply == b"N" else "did not send a valid Postgres response"
                    raise ProbeFailed(Reason.FAILED, f"{self.options.address} {problem}", Cause.TLS_ERROR)
            await writer.start_tls(context, server_hostname=name)
            connection = writer.get_extra_info("ssl_object")
            chain = connection.get_verified_chain() if self.options.verify else connection.get_unverified_chain()[:1]
            return [parse_certificate(der) for der in chain]  # without verification, clients may not need the CAs that were sent
        finally:
            writer.transport.abort()


def evaluate(options: TlsOptions, name: str, remaining_s: float, ca: str = "") -> Finding:
    """Return the finding for a certificate that expires in `remaining_s`. Pure."""
    subject = f"the CA certificate {ca} in the chain of {name}" if ca else f"the certificate of {name}"
    if remaining_s <= 0:
        return unhealthy(Cause.CERTIFICATE_EXPIRED, f"{subject} has expired")
    sentence = f"{subject} expires in {time_left(remaining_s)}"
    if remaining_s < options.unhealthy_before_expiry:
        return unhealthy(
            Cause.CERTIFICATE_EXPIRES_SOON, f"{sentence} (unhealthy_before_expiry: {time_left(options.unhealthy_before_expiry)})"
        )
    if remaining_s < options.degraded_before_expiry:
        return degraded(Cause.CERTIFICATE_EXPIRES_SOON, f"{sentence} (degraded_before_expiry: {time_left(options.degraded_before_expiry)})")
    return healthy(sentence)
